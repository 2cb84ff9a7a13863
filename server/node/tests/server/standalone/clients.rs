//! A former primary closes its connections, so that Sentinel clients ask for its successor.

use crate::elections::{await_group, await_primary, prepare, start, wipe};
use crate::quorum::{cut_links, promote};
use crate::support::{Client, Site, assert_error, free_port, until, wait_for_replica};

/// Returns a client that has read, one that listens, and one that has only connected.
fn applications(primary: &Site) -> [Client; 3] {
    let mut clients = [(); 3].map(|()| primary.client());
    clients[0].expect(&[("GET key", "1")]);
    clients[1].expect(&[("SUBSCRIBE news", "[subscribe news 1]")]);
    clients[2].expect(&[("PING", "PONG")]);
    clients
}

fn await_closed(clients: &[Client]) {
    for client in clients {
        until("the connection is closed", || client.is_closed());
    }
}

#[test]
fn a_switchover_closes_applications_and_keeps_tools() {
    let sites = start(prepare::<3>());
    let clients = applications(&sites[0]);
    let mut tool = sites[0].tool();
    let mut administrator = sites[0].client();
    administrator.ok(&["FAILOVER"]);
    await_closed(&clients);
    assert_ne!(await_group(&sites), 0);

    assert_error(&sites[0].client().call_line("SET key 2"), "READONLY");
    tool.expect(&[("GET key", "1")]);
    administrator.wait_for_info("replication", "role", "slave");
    administrator.ask_line("GET key");
    assert_eq!(administrator.next_reply(), None);
    until("a new client may read from the replica", || {
        let mut reader = sites[0].client();
        reader.ask_line("GET key");
        reader.next_reply().is_some()
    });
}

#[test]
fn a_primary_that_was_replaced_during_a_cut_closes_its_clients() {
    let sites = start(prepare::<3>());
    let clients = applications(&sites[0]);
    cut_links(&sites[0], "60000");
    promote(&sites[1]);
    cut_links(&sites[0], "0");
    await_closed(&clients);
}

#[test]
fn a_primary_that_returns_too_late_answers_no_waiting_read() {
    let mut sites = start(prepare::<3>());
    sites[0].end();
    let winner = 1 + await_primary(&sites[1..]);
    sites[winner].client().ok(&["SET", "key", "2"]);
    sites[1..].iter_mut().for_each(Site::end);
    sites[0].begin();
    let mut reader = sites[0].client();
    reader.ask_line("GET key");
    sites[1..].iter_mut().for_each(Site::begin);
    assert_eq!(reader.next_reply(), None);
}

#[test]
fn an_async_primary_closes_its_clients_only_if_it_is_a_sentinel_too() {
    for is_sentinel in [true, false] {
        let port = if is_sentinel { free_port() } else { 0 };
        let primary = Site::start(&["--sentinel-port", &port.to_string()]);
        let replica = primary.start_replica(&[]);
        let mut client = primary.client();
        client.ok(&["SET", "key", "1"]);
        wait_for_replica(&primary, &replica);
        let mut administrator = primary.client();
        administrator.ok(&["FAILOVER"]);
        administrator.wait_for_info("replication", "role", "slave");
        if is_sentinel {
            await_closed(&[client]);
        } else {
            client.expect(&[("GET key", "1")]);
        }
    }
}

#[test]
fn a_switchover_ends_a_wait_for_replicas() {
    let sites = start(prepare::<3>());
    let mut waiter = sites[0].client();
    waiter.ok(&["SET", "key", "2"]);
    waiter.ask_line("WAIT 5 0");
    promote(&sites[1]);
    while waiter.next_reply().is_some() {}
}

#[test]
fn a_new_directory_at_the_address_of_the_primary_shows_no_missing_keys() {
    let mut sites = start(prepare::<3>());
    sites.iter_mut().rev().for_each(Site::end);
    wipe(&mut sites[0]);
    sites[0].begin();
    let mut reader = sites[0].client();
    assert_error(&reader.call_line("GET key"), "MASTERDOWN");

    sites[1..].iter_mut().for_each(Site::begin);
    await_group(&sites);
    await_closed(&[reader]);
}
