//! Tests the guarantees about replication to other sites.

use crate::quorum::group;
use crate::support::{Site, converged, pair, until};

#[test]
fn a_quorum_confirms_a_write_of_another_master_only_when_it_has_committed_it() {
    let [primary, mut second, mut third] = group(&["--server-id", "2"]);
    let mut writer = Site::prepare(&["--server-id", "1"]);
    writer.configure_peer(primary.port, "2");
    writer.begin();
    primary.set_peer(writer.port, "1", &[]);
    writer.wait_for_peer();
    let mut client = writer.client();
    until("it serves", || client.line("SET k 1") == "OK");
    client.expect(&[("WAITSITES 1 0", "1")]);
    second.end();
    third.end();
    // The primary of the quorum applies the write, and reports its position within a second.
    client.expect(&[("SET k 2", "OK"), ("WAITSITES 1 1500", "0")]);
    second.begin();
    third.begin();
    client.expect(&[("WAITSITES 1 0", "1")]);
}

#[test]
fn a_restart_does_not_reset_the_limit_on_lag() {
    let words = [
        "--max-site-lag",
        "1",
        "--on-absent-site",
        "stop",
        "--return-timeout",
        "0",
    ];
    let (mut one, mut two) = pair(&words);
    converged(&one, &two);
    two.end();
    let is_refused = |site: &Site| site.client().line("INCR k").contains("max-site-lag");
    until("writes are refused", || is_refused(&one));
    one.restart();
    assert!(is_refused(&one));
    two.begin();
    until("writes are accepted", || !is_refused(&one));
}
