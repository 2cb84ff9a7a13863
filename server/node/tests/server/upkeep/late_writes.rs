//! A removed primary returns with writes that its group lacks.

use super::wait_until_forgotten;
use crate::support::{Site, converged, primary_with_replica, until};

#[test]
fn late_writes_of_a_removed_primary_undo_no_reset_or_removal() {
    let (mut failed, mut successor) = primary_with_replica(&["--hz", "50"]);
    let mut client = failed.client();
    client.expect(&[
        ("INCRBY reset 100", "100"),
        ("INCRBY deleted 100", "100"),
        ("INCRBY gone 100", "100"),
        ("HINCRBY hash field 100", "100"),
        ("ZINCRBY scores 100 member", "100"),
        ("SADD set old", "1"),
        ("SET lease x", "OK"),
        ("WAIT 1 60000", "1"),
    ]);
    successor.client().ok(&["TANDEM", "LATEWRITES", "ON"]);
    successor.end();
    client.expect(&[
        ("INCR reset", "101"),
        ("INCR deleted", "101"),
        ("HINCRBY hash field 1", "101"),
        ("ZINCRBY scores 1 member", "101"),
        ("SADD set late", "1"),
    ]);
    failed.end();
    successor.begin();
    let mut client = successor.client();
    client.expect(&[
        ("REPLICAOF NO ONE", "OK"),
        ("TANDEM INSTANCES", "OK"),
        ("SET reset 0", "OK"),
        ("DEL deleted gone set", "3"),
        ("HDEL hash field", "1"),
        ("ZREM scores member", "1"),
    ]);
    // With a replica, the expiry needs a settled heartbeat, which would close the old origin.
    let replacement = Site::start(&[]);
    replacement.follow(&successor);
    until("the replacement is known", || {
        !successor.status().siblings.is_empty()
    });
    client.expect(&[("PEXPIRE lease 1", "1")]);
    wait_until_forgotten(&[&successor], "lease");
    assert_eq!(successor.number("tandem", "lives_closed"), 0);

    failed.begin();
    failed.follow(&successor);
    converged(&failed, &successor);
    for site in [&successor, &replacement, &failed] {
        let mut reader = site.client();
        until("the last write arrives", || {
            reader.line("SISMEMBER set late") == "1"
        });
        reader.expect(&[
            ("GET reset", "1"),
            ("GET deleted", "1"),
            ("HGET hash field", "1"),
            ("ZSCORE scores member", "1"),
            ("SCARD set", "1"),
            ("EXISTS gone lease", "0"),
        ]);
    }
    client.ok(&["TANDEM", "LATEWRITES", "OFF"]);
    wait_until_forgotten(&[&successor], "gone");
}

#[test]
fn a_primary_that_returns_after_its_origin_was_closed_agrees_with_its_successor() {
    let (mut failed, mut successor) = primary_with_replica(&["--hz", "50"]);
    let mut client = failed.client();
    client.expect(&[("INCRBY visits 100", "100"), ("WAIT 1 60000", "1")]);
    successor.end();
    client.expect(&[("INCR visits", "101"), ("SET last write", "OK")]);
    failed.end();
    successor.begin();
    successor.client().expect(&[
        ("REPLICAOF NO ONE", "OK"),
        ("DEL visits", "1"),
        ("SET newer write", "OK"),
        ("TANDEM INSTANCES", "OK"),
    ]);
    wait_until_forgotten(&[&successor], "visits");

    failed.begin();
    failed.follow(&successor);
    // The counter is also 101 before the deletion arrives, and a digest is not a snapshot.
    until("the deletion has arrived", || {
        failed.client().line("EXISTS newer") == "1"
    });
    converged(&failed, &successor);
    for site in [&successor, &failed] {
        site.client()
            .expect(&[("GET visits", "101"), ("EXISTS last newer", "2")]);
    }
}
