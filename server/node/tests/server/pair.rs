//! Pairs of masters that are formed, moved and dissolved at run time.

use super::support::{Site, bulk, converged, pair, primary_with_replica, until, wait_for_link};
use tandem_proto::status::Role;
use tandem_proto::value::Value;
use tandem_proto::{ServerId, StoredDatabase};

fn state(site: &Site) -> Option<String> {
    site.client().info("doublemaster", "repl_state")
}

#[test]
fn two_servers_become_a_pair_by_config_set() {
    let one = Site::start(&["--server-id", "1"]);
    let two = Site::start(&["--server-id", "2"]);
    one.client().ok(&["SET", "a", "1"]);
    one.set_peer(two.port, "2", &[]);
    two.set_peer(one.port, "1", &[]);
    one.wait_for_peer();
    two.wait_for_peer();
    two.client().ok(&["SET", "b", "2"]);
    until("both have both", || {
        one.client().call(&["GET", "b"]) == bulk("2")
            && two.client().call(&["GET", "a"]) == bulk("1")
    });
    converged(&one, &two);
    assert_eq!(one.status().members, [1, 2].map(ServerId));
}

/// One master is gone for good; a new replica of the other one becomes its new peer.
#[test]
fn a_pair_is_rebuilt_from_a_new_replica_without_a_restart() {
    let (one, mut two) = pair(&[]);
    two.client().ok(&["SET", "theirs", "2"]);
    one.client().ok(&["SET", "ours", "1"]);
    converged(&one, &two);
    two.end();
    let three = Site::start(&[]);
    three.follow(&one);
    wait_for_link(&three);
    for n in 0..100 {
        one.client().ok(&["SET", &format!("k{n}"), "v"]);
    }
    converged(&one, &three);
    three.client().ok(&["REPLICAOF", "NO", "ONE"]);
    three.set_peer(one.port, "1", &["server-id", "3"]);
    one.set_peer(three.port, "3", &[]);
    one.wait_for_peer();
    three.wait_for_peer();
    one.client().ok(&["SET", "from", "one"]);
    three.client().ok(&["SET", "back", "three"]);
    converged(&one, &three);
    assert_eq!(three.client().integer(&["DBSIZE"]), 104);
    let status = three.status();
    assert_eq!(
        (status.server_id, status.role),
        (ServerId(3), Role::DoubleMaster)
    );
    assert_eq!(one.status().members, [1, 3].map(ServerId));
}

#[test]
fn slaveof_no_one_dissolves_the_pair_and_both_masters_continue() {
    let (one, two) = pair(&[]);
    one.client().ok(&["SET", "a", "1"]);
    converged(&one, &two);
    for site in [&one, &two] {
        site.client().ok(&["SLAVEOF", "NO", "ONE"]);
    }
    one.client().ok(&["SET", "a", "2"]);
    two.client().ok(&["SET", "a", "3"]);
    assert_eq!(one.client().call(&["GET", "a"]), bulk("2"));
    assert_eq!(two.client().call(&["GET", "a"]), bulk("3"));
    assert_eq!(state(&one).as_deref(), Some("0"));
    assert_eq!(one.status().members, [1].map(ServerId));
}

#[test]
fn invalid_pair_settings_are_refused() {
    let site = Site::start(&["--server-id", "1"]);
    let mut client = site.client();
    client.fails_saying(
        &["CONFIG", "SET", "double-master-ip", "127.0.0.1"],
        "set all three",
    );
    let port = site.port_text();
    let own = [
        "CONFIG",
        "SET",
        "double-master-ip",
        "127.0.0.1",
        "double-master-port",
    ];
    let to_itself = [own.as_slice(), &[&port, "double-master-server-id", "2"]].concat();
    client.fails_saying(&to_itself, "name this server itself");
    let same = [own.as_slice(), &["1", "double-master-server-id", "1"]].concat();
    client.fails_saying(&same, "are both 1");
}

#[test]
fn a_handover_inside_a_pair_keeps_the_pair() {
    let (one, two) = pair(&[]);
    let replica = Site::start(&[]);
    replica.follow(&one);
    wait_for_link(&replica);
    one.client().ok(&["SET", "a", "1"]);
    // The links of replicas reconnect briefly when the pair agrees on its data set.
    until("the handover begins", || {
        one.client().call(&["FAILOVER"]).as_error().is_none()
    });
    replica
        .client()
        .wait_for_info("replication", "role", "master");
    until("the pair is linked again", || {
        state(&replica).as_deref() == Some("3") && state(&two).as_deref() == Some("3")
    });
    replica.client().ok(&["SET", "b", "2"]);
    two.client().ok(&["SET", "c", "3"]);
    converged(&replica, &two);
    one.client().wait_for_value("c", "3");
}

#[test]
fn a_chained_replica_joins_the_group_of_its_primary() {
    let (_primary, replica) = primary_with_replica(&[]);
    let chained = Site::start(&[]);
    chained.follow(&replica);
    wait_for_link(&chained);
    assert_eq!(chained.status().server_id, ServerId(1));
}

#[test]
fn a_rename_from_before_the_pair_reaches_the_other_master() {
    let one = Site::start(&["--server-id", "1"]);
    let two = Site::start(&["--server-id", "2"]);
    let mut client = one.client();
    for field in 0..100 {
        client.integer(&["HSET", "a", &field.to_string(), &"v".repeat(1_000)]);
    }
    let head = || one.database(StoredDatabase(0)).commit().head();
    let before = head();
    client.ok(&["RENAME", "a", "b"]);
    assert!(head() - before < 1_000, "the record refers to the source");
    two.client().integer(&["HSET", "a", "theirs", "v"]);
    one.set_peer(two.port, "2", &[]);
    two.set_peer(one.port, "1", &[]);
    converged(&one, &two);
    let lengths = ["a", "b"].map(|key| two.client().integer(&["HLEN", key]));
    assert_eq!(lengths, [1, 100]);
}

#[test]
fn a_master_takes_over_the_bitmap_of_an_idle_peer() {
    let (one, two) = pair(&[]);
    one.client().ok(&["SET", "k", ""]);
    converged(&one, &two);
    let mut client = two.client();
    for byte in 0..500 {
        client.call(&["SETBIT", "k", &(8 * byte + 1).to_string(), "1"]);
    }
    until("the patches are folded", || {
        client.call(&["SETBIT", "k", "1", "1"]);
        let usage = client.call(&["MEMORY", "USAGE", "k"]);
        matches!(usage, Value::Integer(..1_000))
    });
    converged(&one, &two);
    assert_eq!(one.client().call(&["GET", "k"]), bulk(&"@".repeat(500)));
}

#[test]
#[ignore = "long"]
fn a_master_that_has_missed_many_deletions_of_users_undoes_none() {
    let (mut one, mut two) = pair(&["--return-timeout", "0"]);
    one.client().ok(&["ACL", "SETUSER", "bob", "on", ">word"]);
    until("both have the user", || two.knows_user("bob"));
    two.end();
    one.client().ok(&["ACL", "SETUSER", "bob", "+ping"]);
    one.end();
    two.begin();
    let mut client = two.client();
    client.expect(&[("ACL DELUSER bob", "1")]);
    for number in 0..13_000 {
        let name = format!("user-{number}");
        client.ok(&["ACL", "SETUSER", &name]);
        client.integer(&["ACL", "DELUSER", &name]);
    }
    one.begin();
    one.client().ok(&["ACL", "SETUSER", "later"]);
    until("the edit has arrived", || two.knows_user("later"));
    assert!(!two.knows_user("bob"));
    until("the deletion has arrived", || !one.knows_user("bob"));
}
