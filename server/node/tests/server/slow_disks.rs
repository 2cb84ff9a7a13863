//! A disk that is slow to sync delays only the replies that need it.

use crate::acknowledged::{assert_silent, on_gate};
use crate::gate::Gate;
use crate::quorum::{NEVER_RESTING, await_voters, group, group_on, promote};
use crate::support::{Site, assert_error, converged, simple, until};
use std::time::{Duration, Instant};
use tandem_instance::base::machine::Machine;
use tandem_link::quorum::LEASE_MS;
use tandem_proto::StoredDatabase;

/// Starts a group in which both replicas are behind the gate.
fn group_with_gate(words: &[&str]) -> ([Site; 3], Gate) {
    let gate = Gate::default();
    let machines = [Machine::default(), gate.machine(), gate.machine()];
    let sites = group_on(&[&["--io-threads", "1"], words].concat(), &machines);
    (sites, gate)
}

/// Reads for longer than a lease lasts.
fn assert_keeps_reading(primary: &Site, key: &str, value: &str) {
    let (mut reader, begun) = (primary.client(), Instant::now());
    while begun.elapsed() < Duration::from_millis(3 * LEASE_MS) {
        assert_eq!(reader.text(&["GET", key]), value);
    }
}

#[test]
fn by_default_a_write_waits_for_the_disk_unless_the_server_is_a_cache() {
    let (site, gate) = on_gate(&[]);
    let (mut client, mut other) = (site.client(), site.client());
    other.expect(&[("CONFIG GET appendfsync", "[appendfsync always]")]);
    gate.hold_syncs("");
    client.ask(&["SET", "k", "v"]);
    until("a sync", || gate.is_reached());
    assert_silent(&client, &mut other);
    gate.open(None);
    assert_eq!(client.reply(), simple("OK"));

    other.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    other.expect(&[("CONFIG GET appendfsync", "[appendfsync everysec]")]);
    gate.hold_logs("/log/");
    client.ok(&["SET", "k", "w"]);
    gate.open(None);
}

#[test]
fn a_write_that_finds_its_work_done_waits_until_that_is_durable() {
    let (site, gate) = on_gate(&[]);
    let [mut first, mut retry, mut other] = [(); 3].map(|()| site.client());
    first.ok(&["SET", "session", "1"]);
    gate.hold_logs("/log/");
    first.ask(&["DEL", "session"]);
    until("the key is gone", || other.line("EXISTS session") == "0");
    retry.ask(&["DEL", "session"]);
    assert_silent(&retry, &mut other);
    gate.open(None);
    assert_eq!([first.next_line(), retry.next_line()], ["1", "0"]);
}

#[test]
fn the_first_use_of_a_database_needs_no_sync() {
    let gate = Gate::default();
    let sites = group_on(NEVER_RESTING, &[(); 3].map(|()| gate.machine()));
    let mut client = sites[0].client();
    gate.hold_syncs("/db3/");
    client.expect(&[("SELECT 3", "OK"), ("GET k", "nil"), ("SET k v", "OK")]);
    gate.open(None);
}

#[test]
fn a_read_waits_only_for_writes_to_its_own_keys() {
    let ([primary, _second, _third], gate) = group_with_gate(&[]);
    let [mut writer, mut reader, mut other] = [(); 3].map(|()| primary.client());
    writer.ok(&["MSET", "quiet", "1", "busy", "1"]);
    gate.hold_logs("/log/");
    let database = primary.database(StoredDatabase(0));
    let members = (0..1_000).map(|it| it.to_string()).collect::<Vec<_>>();
    other.ask_line(&format!("SADD wide {}", members.join(" ")));
    until("the set is there", || !database.is_key_committed(b"wide"));
    let mut other = primary.client();
    writer.ask(&["INCR", "busy"]);
    until("the write has run", || !database.is_key_committed(b"busy"));
    assert_keeps_reading(&primary, "quiet", "1");
    reader.ask(&["MGET", "quiet", "busy"]);
    assert_silent(&reader, &mut other);
    assert_silent(&writer, &mut other);
    gate.open(None);
    assert_eq!([writer.next_line(), reader.next_line()], ["2", "[1 2]"]);
}

#[test]
fn a_read_waits_for_a_write_that_does_not_name_its_key_first() {
    for write in ["FLUSHDB", "RENAME key other", "MOVE key 1", "DEL other key"] {
        let ([primary, _second, _third], gate) = group_with_gate(&[]);
        let [mut writer, mut reader, mut other] = [(); 3].map(|()| primary.client());
        writer.ok(&["MSET", "key", "1", "other", "1"]);
        gate.hold_logs("/log/");
        writer.ask_line(write);
        let database = primary.database(StoredDatabase(0));
        until("the write has run", || database.cells.keys() < 2);
        reader.ask(&["GET", "key"]);
        assert_silent(&reader, &mut other);
        gate.open(None);
        assert_eq!(reader.next_line(), "nil", "{write}");
    }
}

#[test]
fn a_flush_after_a_joint_write_stops_no_lease() {
    let gate = Gate::default();
    let machines = [Machine::default(), gate.machine(), gate.machine()];
    let [primary, second, _third] = group_on(&[], &machines);
    let mut writer = primary.client();
    writer.ok(&["SET", "quiet", "1"]);
    writer.expect(&[("SELECT 1", "OK"), ("SET k v", "OK")]);
    gate.hold_logs("/log/");
    writer.send(b"MOVE k 2\r\nFLUSHDB\r\n");
    let source = second.database(StoredDatabase(1));
    until("the replica holds its log", || source.log.is_held());
    assert_keeps_reading(&primary, "quiet", "1");
    gate.open(None);
    assert_eq!([writer.next_line(), writer.next_line()], ["1", "OK"]);
}

#[test]
fn two_replicas_commit_a_write_while_the_disk_of_the_primary_is_busy() {
    let gate = Gate::default();
    let machines = [gate.machine(), Machine::default(), Machine::default()];
    let [primary, _second, _third] = group_on(&[], &machines);
    gate.hold_logs("/log/");
    primary.client().ok(&["SET", "k", "v"]);
    gate.open(None);
}

#[test]
fn voters_grant_leases_while_they_store_that_writes_go_unsynced() {
    let ([primary, _second, _third], gate) = group_with_gate(&[]);
    let mut client = primary.client();
    client.ok(&["SET", "quiet", "1"]);
    gate.hold_syncs("/quorum");
    client.ok(&["CONFIG", "SET", "appendfsync", "no"]);
    until("a voter stores its boot id", || gate.is_reached());
    assert_keeps_reading(&primary, "quiet", "1");

    // Until that is stored, a power loss would not make them doubtful.
    gate.hold_syncs("");
    let mut writer = primary.client();
    writer.ask(&["SET", "k", "v"]);
    assert_keeps_reading(&primary, "quiet", "1");
    assert_silent(&writer, &mut client);
    gate.open(None);
    assert_eq!(writer.reply(), simple("OK"));
}

#[test]
fn a_replica_without_a_primary_answers_every_read() {
    let ([mut primary, second, _third], gate) = group_with_gate(&[]);
    let mut writer = primary.client();
    writer.ok(&["SET", "quiet", "1"]);
    second.client().wait_for_value("quiet", "1");
    second.tool().ok(&["CONFIG", "SET", "quorum-timeout", "0"]);
    gate.hold_logs("/log/");
    writer.ask(&["SET", "open", "1"]);
    let database = second.database(StoredDatabase(0));
    until("the write has arrived", || database.cells.keys() == 2);
    primary.end();
    gate.open(None);
    for _ in 0..2 {
        assert_error(&second.client().call_line("GET open"), "MASTERDOWN");
        second.client().expect(&[("GET quiet", "1")]);
    }
}

#[test]
fn a_restarted_primary_is_no_master_before_it_has_a_majority() {
    let [mut old, mut new, mut third] = group(&[]);
    converged(&old, &new);
    old.end();
    promote(&new);
    await_voters(&new, 2);
    new.end();
    third.end();
    old.begin();
    let mut tool = old.tool();
    assert!(tool.line("ROLE").starts_with("[slave"));
    tool.wait_for_info("replication", "role", "slave");
}
