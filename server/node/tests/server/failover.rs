//! FAILOVER: a planned switch without a lost write.

use super::gate::Gate;
use super::support::{
    Client, Site, bulk, converged, primary_with_replica, simple, until, wait_for_replica,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_proto::value::Value;
use tandem_proto::{Epoch, StoredDatabase};

pub(crate) fn phase(site: &Site) -> String {
    let mut client = site.client();
    client
        .info("replication", "master_failover_state")
        .expect("a state")
}

fn is_master(site: &Site) -> bool {
    site.client().info("replication", "role").as_deref() == Some("master")
}

fn wait_for_switch(old: &Site, new: &Site) {
    until("the roles have changed", || {
        is_master(new) && !is_master(old)
    });
}

pub(crate) fn wait_for_end(site: &Site) {
    until("no failover is under way", || phase(site) == "no-failover");
}

#[test]
fn no_acknowledged_write_is_lost_under_load() {
    let (primary, replica) = primary_with_replica(&[]);
    let stop = Arc::new(AtomicBool::new(false));
    let port = primary.port;
    let writers: Vec<_> = (0..3)
        .map(|writer| {
            let stop = Arc::clone(&stop);
            std::thread::spawn(move || {
                let mut client = Client::connect(port);
                let mut acknowledged = 0u64;
                while !stop.load(Ordering::Relaxed) {
                    let key = format!("w{writer}:{acknowledged}");
                    match client.call(&["SET", &key, "v"]) {
                        Value::Simple(_) => acknowledged += 1,
                        Value::Error(text) => {
                            assert!(text.starts_with("READONLY"), "{text}");
                            break;
                        }
                        other => panic!("{other:?}"),
                    }
                }
                acknowledged
            })
        })
        .collect();
    until("some writes", || {
        primary.client().integer(&["DBSIZE"]) > 200
    });
    primary.client().ok(&["FAILOVER"]);
    wait_for_switch(&primary, &replica);
    stop.store(true, Ordering::Relaxed);
    let acknowledged: u64 = writers
        .into_iter()
        .map(|w| w.join().expect("a writer"))
        .sum();
    assert!(acknowledged > 200);
    let mut client = replica.client();
    assert_eq!(client.integer(&["DBSIZE"]), acknowledged as i64);
    client.ok(&["SET", "after", "1"]);
    primary.client().wait_for_value("after", "1");
    converged(&primary, &replica);
    assert_eq!(phase(&primary), "no-failover");
    assert_eq!(replica.status().epoch, Epoch(2));
}

/// Clients reconnect to the new target, and no write is refused or left without its answer.
#[test]
fn clients_that_write_are_disconnected_between_two_commands() {
    let site = Site::start(&[]);
    let gone_ms = || site.status().clients_gone_ms;
    assert!(gone_ms() > 0, "nobody has written");
    let mut reader = site.client();
    reader.call(&["GET", "k"]);
    let mut idle = site.client();
    idle.ok(&["SET", "idle", "1"]);
    let mut busy = site.client();
    busy.ok(&["SET", "0", "v"]);
    let mut careful = site.client();
    careful.ok(&["SET", "careful", "1"]);
    careful.ok(&["MULTI"]);
    assert_eq!(gone_ms(), 0);

    site.client().ok(&["TANDEM", "DISCONNECT"]);
    let mut acknowledged = 1_i64;
    loop {
        busy.ask(&["SET", &acknowledged.to_string(), "v"]);
        match busy.next_reply() {
            Some(Value::Simple(_)) => acknowledged += 1,
            None => break,
            other => panic!("{other:?}"),
        }
        // Act as a client that checks its connection before it sends.
        if busy.is_closed() {
            break;
        }
    }
    assert_eq!(careful.text(&["SET", "careful", "2"]), "QUEUED");
    let done = careful.call(&["EXEC"]);
    assert_eq!(done.as_elements().map(<[Value]>::len), Some(1));
    assert_eq!(careful.next_reply(), None);
    assert_eq!(idle.next_reply(), None);
    until("they are gone", || gone_ms() > 0);
    assert_eq!(reader.integer(&["DBSIZE"]), acknowledged + 2);
    // A client that reconnects is served as before.
    site.client().ok(&["SET", "again", "1"]);
}

#[test]
fn a_named_target_takes_over() {
    let (primary, replica) = primary_with_replica(&[]);
    let second = primary.start_replica(&[]);
    let mut client = primary.client();
    client.ok(&["SET", "k", "v"]);
    client.ok(&[
        "FAILOVER",
        "TO",
        "127.0.0.1",
        &second.port_text(),
        "TIMEOUT",
        "10000",
    ]);
    wait_for_switch(&primary, &second);
    assert!(!is_master(&replica));
    second.client().ok(&["SET", "k", "w"]);
    for site in [&primary, &replica] {
        site.client().wait_for_value("k", "w");
    }
}

#[test]
fn priority_decides_between_replicas_that_are_up_to_date() {
    let (primary, never) = primary_with_replica(&["--replica-priority", "0"]);
    let follower = |priority: &str| primary.start_replica(&["--replica-priority", priority]);
    let mut client = primary.client();
    client.ok(&["SET", "k", "v"]);
    client.ok(&["FAILOVER"]);
    wait_for_end(&primary);
    assert!(is_master(&primary), "the only replica has priority 0");
    client.ok(&["SET", "k", "w"]);
    let (late, early) = (follower("90"), follower("20"));
    assert_eq!(client.integer(&["WAIT", "3", "10000"]), 3);
    client.ok(&["FAILOVER", "TIMEOUT", "10000"]);
    wait_for_switch(&primary, &early);
    assert!(!is_master(&late) && !is_master(&never));
    for site in [&primary, &late, &never] {
        site.client().wait_for_value("k", "w");
    }
}

#[test]
fn a_bad_target_or_none_is_refused() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    client.fails_saying(&["FAILOVER", "ABORT"], "No failover in progress");
    client.fails_saying(&["FAILOVER", "TO", "127.0.0.1", "1"], "is not a replica");
    client.fails_saying(
        &["FAILOVER", "TO", "127.0.0.1", "1", "FORCE"],
        "requires both a timeout",
    );
    client.fails_saying(&["FAILOVER", "TIMEOUT", "0"], "greater than 0");
    replica.client().fails_saying(&["FAILOVER"], "is a replica");
    let alone = Site::start(&[]);
    alone
        .client()
        .fails_saying(&["FAILOVER"], "requires connected replicas");
}

#[test]
fn an_abort_releases_the_waiting_writes() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    client.ok(&["SET", "k", "0"]);
    assert_eq!(client.integer(&["WAIT", "1", "10000"]), 1);
    let database = replica.database(StoredDatabase(0));
    // The replica applies nothing as long as its stripes are locked.
    let held = database.lock_all(0);
    client.ok(&["SET", "k", "1"]);
    client.ok(&["FAILOVER", "TIMEOUT", "60000"]);
    assert_eq!(phase(&primary), "waiting-for-sync");
    client.fails_saying(&["FAILOVER"], "already in progress");
    let mut waiting = primary.client();
    waiting.ask(&["SET", "k", "2"]);
    let mut queued = primary.client();
    queued.ok(&["MULTI"]);
    assert_eq!(queued.text(&["SET", "m", "1"]), "QUEUED");
    queued.ask(&["EXEC"]);
    assert_eq!(
        client.call(&["GET", "k"]),
        bulk("1"),
        "reads are served while the write waits"
    );
    client.ok(&["FAILOVER", "ABORT"]);
    assert_eq!(waiting.reply(), simple("OK"));
    assert_eq!(queued.reply().as_elements().map(<[Value]>::len), Some(1));
    drop(held);
    wait_for_end(&primary);
    assert!(is_master(&primary));
    converged(&primary, &replica);
}

/// Asserts that a failover without a timeout ends although its replica applies nothing. `meanwhile` gets the primary.
fn assert_gives_up(meanwhile: impl FnOnce(&mut Client)) {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    client.ok(&["SET", "k", "0"]);
    assert_eq!(client.integer(&["WAIT", "1", "10000"]), 1);
    let database = replica.database(StoredDatabase(0));
    let held = database.lock_all(0);
    client.ok(&["SET", "k", "1"]);
    client.ok(&["FAILOVER", "TO", "127.0.0.1", &replica.port_text()]);
    meanwhile(&mut client);
    wait_for_end(&primary);
    client.ok(&["SET", "k", "2"]);
    drop(held);
    client.ok(&["DEBUG", "CUT-LINKS", "0"]);
    converged(&primary, &replica);
    assert!(is_master(&primary) && !is_master(&replica));
}

#[test]
#[ignore = "long"]
fn a_replica_that_is_gone_does_not_pause_writes_for_good() {
    assert_gives_up(|primary| primary.ok(&["DEBUG", "CUT-LINKS", "600000"]));
}

#[test]
#[ignore = "slow"]
fn a_replica_that_makes_no_progress_does_not_pause_writes_for_good() {
    assert_gives_up(|_| ());
}

/// Returns a primary that has given up on its failover, and the replica, which takes over when the gate opens.
fn fail_over_in_vain(gate: &Gate) -> (Site, Site) {
    let primary = Site::start(&[]);
    let replica = Site::start_on(&[], gate.machine());
    replica.follow(&primary);
    let mut client = primary.client();
    client.ok(&["SET", "early", "1"]);
    wait_for_replica(&primary, &replica);
    gate.hold_syncs("/instance");
    client.ok(&["FAILOVER", "TO", "127.0.0.1", &replica.port_text()]);
    until("the replica stores its role", || gate.is_reached());
    wait_for_end(&primary);
    (primary, replica)
}

#[test]
#[ignore = "long"]
fn a_primary_that_has_given_up_follows_a_replica_that_takes_over_late() {
    let gate = Gate::default();
    let (primary, replica) = fail_over_in_vain(&gate);
    primary.client().ok(&["SET", "late", "1"]);
    gate.open(None);
    wait_for_switch(&primary, &replica);
    replica.client().wait_for_value("late", "1");
    converged(&primary, &replica);
}

#[test]
#[ignore = "long"]
fn a_replica_that_takes_over_late_ends_the_next_failover() {
    let gate = Gate::default();
    let (primary, replica) = fail_over_in_vain(&gate);
    let other = primary.start_replica(&[]);
    other.client().wait_for_value("early", "1");
    wait_for_replica(&primary, &other);
    let database = other.database(StoredDatabase(0));
    let held = database.lock_all(0);
    let mut client = primary.client();
    client.ok(&["SET", "late", "1"]);
    client.expect(&[(
        &format!("FAILOVER TO 127.0.0.1 {} TIMEOUT 600000", other.port),
        "OK",
    )]);
    gate.open(None);
    wait_for_switch(&primary, &replica);
    drop(held);
    replica.client().wait_for_value("late", "1");
    converged(&primary, &replica);
    assert!(!is_master(&other));
}

#[test]
fn a_timeout_gives_up_unless_forced() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    client.ok(&["SET", "k", "0"]);
    assert_eq!(client.integer(&["WAIT", "1", "10000"]), 1);
    let database = replica.database(StoredDatabase(0));
    let held = database.lock_all(0);
    client.ok(&["SET", "k", "1"]);
    client.ok(&["FAILOVER", "TIMEOUT", "50"]);
    wait_for_end(&primary);
    assert!(is_master(&primary));
    client.ok(&["SET", "k", "2"]);
    let port = replica.port_text();
    client.ok(&[
        "FAILOVER",
        "TO",
        "127.0.0.1",
        &port,
        "FORCE",
        "TIMEOUT",
        "50",
    ]);
    until("the promotion begins", || {
        phase(&primary) == "failover-in-progress" || !is_master(&primary)
    });
    drop(held);
    wait_for_switch(&primary, &replica);
    converged(&primary, &replica);
    assert_eq!(
        replica.client().call(&["GET", "k"]),
        bulk("2"),
        "the missing writes were handed over"
    );
}
