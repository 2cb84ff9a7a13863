//! `MIGRATE` between two servers. A pause at the target holds a transfer while the source changes.

use super::support::{Client, Site, free_port, primary_with_replica, until};

/// Returns the command for a target and the words from the key on. `_` stands for the empty key.
fn migrate(port: u16, rest: &str) -> Vec<String> {
    let line = format!("MIGRATE 127.0.0.1 {port} {rest}");
    line.split(' ').map(|word| word.replace('_', "")).collect()
}

/// Starts a migration that waits at the target. Returns its client, and a client of the target.
fn held(source: &Site, target: &Site, rest: &str) -> (Client, Client) {
    let (mut mover, mut there) = (source.client(), target.client());
    there.expect(&[("CLIENT PAUSE 600000 WRITE", "OK")]);
    mover.ask(&migrate(target.port, rest));
    until("the target holds RESTORE", || {
        there
            .text(&["CLIENT", "LIST", "FLAGS", "b"])
            .contains("cmd=restore")
    });
    (mover, there)
}

#[test]
fn keys_move_with_their_expiry_and_leave_the_replica() {
    let ((source, replica), target) = (primary_with_replica(&[]), Site::start(&[]));
    let (mut here, mut there) = (source.client(), target.client());
    here.expect(&[
        ("SET a 1 EX 1000", "OK"),
        ("RPUSH l x y", "2"),
        ("SET c 3", "OK"),
    ]);
    here.ok(&migrate(target.port, "c 2 60000 COPY"));
    here.ok(&migrate(target.port, "_ 2 60000 KEYS a missing l a"));
    assert_eq!(here.text(&migrate(target.port, "a 2 60000")), "NOKEY");
    here.expect(&[("KEYS *", "[c]")]);
    let calls = here
        .info("commandstats", "cmdstat_migrate")
        .expect("statistics");
    assert!(calls.starts_with("calls=3,"), "{calls}");
    there.expect(&[
        ("SELECT 2", "OK"),
        ("MGET a c", "[1 3]"),
        ("LRANGE l 0 -1", "[x y]"),
        ("TTL l", "-1"),
    ]);
    assert!((900..=1000).contains(&there.integer(&["TTL", "a"])));
    until("the replica follows", || {
        replica.client().line("KEYS *") == "[c]"
    });
}

#[test]
fn a_key_stays_unless_the_target_acknowledges_it() {
    let (source, target) = (Site::start(&[]), Site::start(&["--requirepass", "keys"]));
    let (mut here, mut there) = (source.client(), target.client());
    here.expect(&[("MSET a 1 b 2", "OK")]);
    there.expect(&[("AUTH keys", "OK"), ("SET a old", "OK")]);
    for (rest, refusal) in [
        ("a 0 60000", "replied with error: NOAUTH"),
        ("b 99 60000 AUTH keys", "replied with error: ERR DB index"),
        ("a x 60000", "not an integer"),
        ("a 0 60000 AUTH2 default", "syntax error"),
        ("a 0 60000 KEYS b", "must be set to the empty string"),
        (
            "_ 0 60000 AUTH keys KEYS a b",
            "replied with error: BUSYKEY",
        ),
    ] {
        let answer = here.error(&migrate(target.port, rest));
        assert!(answer.contains(refusal), "{rest}: {answer}");
    }
    here.fails_with(&migrate(free_port(), "a 0 60000"), "IOERR");
    there.expect(&[("MGET a b", "[old 2]"), ("CLIENT PAUSE 600000 WRITE", "OK")]);
    here.fails_with(&migrate(target.port, "a 0 50 AUTH keys"), "IOERR");
    here.expect(&[("KEYS *", "[a]")]);
    there.expect(&[("CLIENT UNPAUSE", "OK")]);
    here.ok(&migrate(
        target.port,
        "a 0 60000 REPLACE AUTH2 default keys",
    ));
    there.expect(&[("GET a", "1")]);
}

#[test]
fn a_key_that_changes_during_the_transfer_stays() {
    let (source, target) = (Site::start(&["--io-threads", "1"]), Site::start(&[]));
    let mut here = source.client();
    here.expect(&[("MSET a 1 b 2 c 3", "OK")]);
    let (mut mover, mut there) = held(&source, &target, "_ 0 60000 KEYS a b c");
    mover.ask(&["EXISTS", "b"]);
    here.expect(&[("SET a new", "OK"), ("EXPIRE c 1000", "1"), ("GET b", "2")]);
    there.expect(&[("CLIENT UNPAUSE", "OK")]);
    let answer = mover.next_line();
    assert!(answer.starts_with("TRYAGAIN 2 of the keys"), "{answer}");
    assert_eq!(mover.next_line(), "0");
    here.expect(&[("MGET a c", "[new 3]")]);
    // The server's own RESTORE is such a change.
    here.fails_with(&migrate(source.port, "a 0 60000 REPLACE"), "TRYAGAIN");
    here.expect(&[("GET a", "new")]);
}

#[test]
fn a_refused_removal_is_not_resumed_by_the_next_command() {
    let (source, target) = (Site::start(&[]), Site::start(&[]));
    let mut here = source.client();
    here.expect(&[("SET a 1", "OK")]);
    let (mut mover, mut there) = held(&source, &target, "a 0 60000");
    here.expect(&[("CONFIG SET min-replicas-to-write 1", "OK")]);
    there.expect(&[("CLIENT UNPAUSE", "OK")]);
    assert!(mover.next_line().starts_with("NOREPLICAS"));
    here.expect(&[("GET a", "1"), ("CONFIG SET min-replicas-to-write 0", "OK")]);
    there.expect(&[("DEL a", "1")]);
    mover.ok(&migrate(target.port, "a 0 60000"));
    there.expect(&[("GET a", "1")]);
}

#[test]
fn a_refusal_after_a_change_of_the_role_says_that_the_target_has_the_key() {
    let (source, target) = (Site::start(&[]), Site::start(&[]));
    let mut here = source.client();
    here.expect(&[("SET a 1", "OK")]);
    let (mut mover, mut there) = held(&source, &target, "a 0 60000");
    here.ok(&["REPLICAOF", "127.0.0.1", &free_port().to_string()]);
    there.expect(&[("CLIENT UNPAUSE", "OK")]);
    let answer = mover.next_line();
    let note = "replica. The target already has 1 of the keys, first 'a'";
    assert!(
        answer.starts_with("READONLY") && answer.contains(note),
        "{answer}"
    );
    there.expect(&[("GET a", "1")]);
    let early = mover.error(&migrate(target.port, "a 0 60000"));
    assert!(!early.contains("target"), "{early}");
}

#[test]
fn every_key_needs_permission_and_transactions_are_refused() {
    let (source, target) = (Site::start(&[]), Site::start(&[]));
    let mut here = source.client();
    here.expect(&[
        ("ACL SETUSER app on >pw +@all ~a*", "OK"),
        ("AUTH app pw", "OK"),
    ]);
    for rest in ["b 0 1", "_ 0 1 KEYS a b"] {
        here.fails_with(&migrate(target.port, rest), "NOPERM");
    }
    assert_eq!(
        here.text(&migrate(target.port, "_ 0 1 AUTH2 keys b KEYS a")),
        "NOKEY"
    );
    here.expect(&[("MULTI", "OK")]);
    let answer = here.error(&migrate(target.port, "a 0 1"));
    assert_eq!(answer, "ERR Command not allowed inside a transaction");
}

#[test]
fn the_command_that_a_node_of_redis_cluster_migrates_with_restores_a_key() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.ok(&["SET", "k", "v"]);
    let dump = client.call(&["DUMP", "k"]);
    client.ok(&[
        b"RESTORE-ASKING",
        &b"copy"[..],
        b"0",
        dump.as_bytes().expect("a payload"),
    ]);
    client.expect(&[("GET copy", "v")]);
}
