//! An instance that has lost its data, at the moment at which its operator introduces it.

use crate::support::{Site, assert_error};

#[test]
fn a_rebuilt_master_answers_no_read_directly_after_it_is_told_its_members() {
    let site = Site::start(&["--boot-role", "resume", "--server-id", "1"]);
    let mut client = site.client();
    client.call_line("TANDEM PROMOTE 3");
    assert!(site.status().writable);
    client.ok(&["TANDEM", "MEMBERS", "1", "2"]);
    assert_error(&client.call_line("GET k"), "LOADING");
}
