//! No write is acknowledged before it is in the log.

use crate::gate::Gate;
use crate::quorum::{NEVER_RESTING, group_on};
use crate::support::{Client, Site, converged, simple, until, wait_for_replica};
use std::io::{ErrorKind, Read as _};
use std::time::Duration;
use tandem_config::deployment::IDENTITY_FILE;
use tandem_instance::base::machine::Machine;
use tandem_proto::StoredDatabase;
use tandem_proto::value::{Value, encode_command};
use tandem_store::disk::SYNC_STEP_BYTES;

/// Starts a site on a gated disk. It has one I/O thread, so that a test can observe the thread's turns.
pub(crate) fn on_gate(words: &[&str]) -> (Site, Gate) {
    let gate = Gate::default();
    let site = Site::start_on(&[&["--io-threads", "1"], words].concat(), gate.machine());
    (site, gate)
}

/// Fails if `client` has received anything. `other` is served by the same thread.
#[track_caller]
pub(crate) fn assert_silent(client: &Client, other: &mut Client) {
    // By the first reply, the turn that could have sent a reply to `client` has ended.
    for _ in 0..2 {
        other.text(&["PING"]);
    }
    client.socket().set_nonblocking(true).expect("not blocking");
    let read = client.socket().read(&mut [0; 16]);
    assert_eq!(
        read.expect_err("a reply left early").kind(),
        ErrorKind::WouldBlock
    );
    client.socket().set_nonblocking(false).expect("blocking");
}

#[test]
fn a_full_disk_holds_back_every_reply_of_a_connection_that_is_served_twice_in_a_turn() {
    // A sync would take the one write for which there is room.
    let (site, gate) = on_gate(&["--appendfsync", "no"]);
    let (mut client, mut other) = (site.client(), site.client());
    client.ok(&["SET", "k", "before"]);

    // A full buffer of writes arrives while the thread is blocked. It is read at once, and the connection is served
    // again because more input might follow.
    gate.hold_writes("log");
    other.ask(&["SET", "busy", "1"]);
    until("a write to the log", || gate.is_reached());
    let value = "v".repeat(992);
    let burst: Vec<u8> = (10..74)
        .flat_map(|number| encode_command(["SET", &format!("key{number}"), &value]))
        .collect();
    assert_eq!(burst.len(), 64 << 10);
    client.send(&burst);
    gate.open(Some(1));
    assert_eq!(other.reply(), simple("OK"));

    until("a full disk", || {
        site.database(StoredDatabase(0)).log.is_full()
    });
    assert_silent(&client, &mut other);
    gate.open(None);
    for _ in 0..64 {
        assert_eq!(client.reply(), simple("OK"));
    }
}

#[test]
fn with_always_a_reply_waits_for_all_databases_that_were_written_to() {
    let (site, gate) = on_gate(&["--appendfsync", "always"]);
    let (mut client, mut other) = (site.client(), site.client());
    for database in ["1", "0"] {
        client.ok(&["SELECT", database]);
        client.ok(&["SET", "k", "before"]);
    }

    gate.hold_logs("db1");
    let [last, held] = [0, 1].map(|number| site.database(StoredDatabase(number)));
    let before = last.log.written();
    // In one piece, because the server runs no further input while it withholds a reply.
    client.send(b"SELECT 1\r\nSET k after\r\nSELECT 0\r\nSET k after\r\n");
    until("both writes", || {
        gate.is_reached() && last.log.written() > before
    });
    assert!(last.sync().expect("syncs") > before);
    assert!(held.log.durable() < held.log.written());
    assert_silent(&client, &mut other);
    gate.open(None);
    for _ in 0..4 {
        assert_eq!(client.reply(), simple("OK"));
    }
}

#[test]
fn an_offloaded_command_does_not_release_earlier_replies() {
    let (site, gate) = on_gate(&["--appendfsync", "always"]);
    let (mut client, mut other) = (site.client(), site.client());
    client.ok(&["SET", "k", "before"]);

    gate.hold_logs("log");
    client.ask(&["SET", "k", "after"]);
    client.ask(&["WAIT", "0", "0"]);
    until("a sync", || gate.is_reached());
    assert_silent(&client, &mut other);
    gate.open(None);
    assert_eq!(client.reply(), simple("OK"));
    assert_eq!(client.reply(), Value::Integer(0));
}

/// A duplication writes to that database every second, so a slow disk would otherwise stop the group.
#[test]
fn voters_acknowledge_writes_while_they_sync_the_system_database() {
    let gate = Gate::default();
    let machines = [Machine::default(), gate.machine(), gate.machine()];
    let [primary, second, third] = group_on(NEVER_RESTING, &machines);
    let mut client = primary.client();
    client.ok(&["ACL", "SETUSER", "first"]);
    client.ok(&["SET", "k", "before"]);
    converged(&primary, &second);
    converged(&primary, &third);

    gate.hold_logs("/db256/log/");
    client.ask(&["ACL", "SETUSER", "app"]);
    until("a sync", || gate.is_reached());
    client.ask(&["SET", "k", "after"]);
    let replies = [(); 2].map(|()| client.next_reply());
    gate.open(None);
    assert_eq!(replies, [Some(simple("OK")), Some(simple("OK"))]);
}

#[test]
fn other_clients_are_served_while_a_change_of_the_role_is_synced() {
    let (site, gate) = on_gate(&[]);
    let primary = Site::start(&[]);
    let port = primary.port_text();
    let (mut client, mut other) = (site.client(), site.client());
    for command in [
        &["REPLICAOF", "127.0.0.1", &port][..],
        &["TANDEM", "FOLLOW", "9", "127.0.0.1", &port],
        &["TANDEM", "MEMBERS", "1", "2"],
        &["TANDEM", "LATEWRITES", "ON"],
    ] {
        gate.hold_syncs(IDENTITY_FILE);
        client.ask(command);
        until(&command.join(" "), || gate.is_reached());
        other.ask(&["PING"]);
        let answer = other.next_reply();
        gate.open(None);
        assert_eq!(answer, Some(simple("PONG")), "{command:?}");
        assert_eq!(client.reply(), simple("OK"), "{command:?}");
    }
}

#[test]
fn waitaof_waits_for_all_databases_that_were_written_to() {
    let (site, gate) = on_gate(&["--appendfsync", "everysec"]);
    let mut client = site.client();
    for database in ["1", "0"] {
        client.ok(&["SELECT", database]);
        client.ok(&["SET", "k", "before"]);
    }
    gate.hold_logs("db1");
    for database in ["1", "0"] {
        client.ok(&["SELECT", database]);
        client.ok(&["SET", "k", "after"]);
    }
    let waited = client.call(&["WAITAOF", "1", "0", "200"]);
    assert_eq!(
        waited,
        Value::Array(vec![Value::Integer(0), Value::Integer(0)])
    );
    gate.open(None);
    let waited = client.call(&["WAITAOF", "1", "0", "0"]);
    assert_eq!(
        waited,
        Value::Array(vec![Value::Integer(1), Value::Integer(0)])
    );
}

#[test]
fn a_log_that_grows_quickly_is_synced_ahead_of_the_timer() {
    let machine = Machine {
        sync_period: Duration::from_secs(10_000),
        ..Machine::default()
    };
    let primary = Site::start_on(
        &["--server-id", "1", "--appendfsync", "everysec"],
        machine.clone(),
    );
    let replica = Site::start_on(&["--appendfsync", "everysec"], machine);
    replica.follow(&primary);
    wait_for_replica(&primary, &replica);
    let value = vec![b'x'; SYNC_STEP_BYTES as usize];
    for site in [&replica, &primary] {
        let log = &site.database(StoredDatabase(0)).log;
        let written = log.written();
        primary.client().ok(&[&b"SET"[..], b"k", &value]);
        until("the sync", || log.synced() >= written + SYNC_STEP_BYTES);
    }
}

#[test]
#[should_panic(expected = "the failure")]
fn a_test_fails_instead_of_hanging_while_its_server_waits_at_the_gate() {
    let (site, gate) = on_gate(&[]);
    gate.hold_writes("log");
    site.client().ask(&["SET", "k", "v"]);
    until("a write to the log", || gate.is_reached());
    panic!("the failure");
}

#[test]
fn the_status_does_not_wait_while_the_identity_is_stored() {
    let (site, gate) = on_gate(&[]);
    gate.hold_syncs("/instance");
    // The identity lists the databases that exist.
    let mut client = site.client();
    client.expect(&[("SELECT 3", "OK"), ("SET k v", "OK")]);
    until("the identity is being stored", || gate.is_reached());
    assert!(site.status().writable);
    gate.open(None);
}
