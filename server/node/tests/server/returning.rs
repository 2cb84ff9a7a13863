//! An instance that has lost its data.

use crate::support::{Site, assert_error, converged, pair, until};

#[test]
fn a_rebuilt_master_answers_no_read_directly_after_it_is_told_its_members() {
    let site = Site::start(&["--boot-role", "resume", "--server-id", "1"]);
    let mut client = site.client();
    client.call_line("TANDEM PROMOTE 3");
    assert!(site.status().writable);
    client.ok(&["TANDEM", "MEMBERS", "1", "2"]);
    assert_error(&client.call_line("GET k"), "LOADING");
}

#[test]
fn an_empty_master_serves_nothing_until_it_has_the_data_of_the_other() {
    let (mut one, mut two) = pair(&["--return-timeout", "1"]);
    one.client().ok(&["SET", "lock", "first"]);
    converged(&one, &two);
    one.end();
    two.end();
    std::fs::remove_dir_all(two.directory()).expect("the disk is lost");
    two.begin();
    // A restart does not make it forget that.
    two.restart();
    let replica = Site::start(&["--replicaof", &format!("127.0.0.1 {}", two.port)]);
    until("its replica waits", || {
        replica
            .client()
            .line("GET lock")
            .contains("its primary waits")
    });
    let mut client = two.client();
    client.fails_saying(&["SET", "lock", "second", "NX"], "has lost its data");
    one.begin();
    until("it serves", || client.line("PING") == "PONG");
    client.expect(&[("GET lock", "first")]);
    until("its replica serves", || {
        replica.client().line("GET lock") == "first"
    });
}
