//! Instances find each other after a change of address or an election, without an operator.

use crate::quorum::group;
use crate::support::{Site, free_port, until};

/// The arguments with which an operator starts an instance.
const MANAGED: [&str; 4] = ["--boot-role", "resume", "--server-id", "1"];

fn promoted(epoch: &str) -> Site {
    let site = Site::start(&MANAGED);
    site.client().call(&["TANDEM", "PROMOTE", epoch]);
    assert!(site.status().writable);
    site
}

/// Starts a primary with epoch 2, and its replica.
fn managed_group() -> [Site; 2] {
    let primary = promoted("2");
    let replica = Site::start(&MANAGED);
    replica
        .client()
        .ok(&["TANDEM", "FOLLOW", "2", "127.0.0.1", &primary.port_text()]);
    await_neighbours(&primary, 1);
    await_neighbours(&replica, 1);
    [primary, replica]
}

fn await_neighbours(site: &Site, count: usize) {
    until("the addresses are stored", || {
        site.status().neighbours.len() == count
    });
}

fn move_to(site: &mut Site, port: u16) {
    site.end();
    site.port = port;
    site.begin();
}

fn assert_replicates(from: &Site, to: &Site) {
    let key = from.port_text();
    from.client().ok(&["SET", &key, "1"]);
    to.client().wait_for_value(&key, "1");
}

#[test]
fn a_replica_refuses_a_stranger_and_finds_its_primary_at_a_new_address() {
    let [mut primary, replica] = managed_group();
    let mut stranger = promoted("1");
    primary.end();
    move_to(&mut stranger, primary.port);
    until("the stranger is noticed", || {
        let links = replica.status().links;
        links
            .iter()
            .any(|it| it.reason.contains("has taken this address"))
    });
    move_to(&mut primary, free_port());
    assert_replicates(&primary, &replica);
    assert_eq!(stranger.status().epoch.0, 1);
    await_neighbours(&stranger, 0);
}

#[test]
fn a_primary_ignores_the_epoch_of_a_stranger_and_one_hint_reunites_its_group() {
    let [mut primary, mut replica] = managed_group();
    until("the replica is recorded", || {
        !primary.status().siblings.is_empty()
    });
    let mut stranger = promoted("9");
    primary.end();
    replica.end();
    move_to(&mut stranger, replica.port);
    move_to(&mut primary, free_port());
    move_to(&mut replica, free_port());
    primary
        .client()
        .ok(&["TANDEM", "MEET", "127.0.0.1", &replica.port_text()]);
    assert_replicates(&primary, &replica);
}

#[test]
fn the_links_between_masters_follow_new_primaries_on_both_sides() {
    let cluster_id = "c".repeat(40);
    let mut groups = ["1", "2"].map(|id| group(&["--server-id", id, "--cluster-id", &cluster_id]));
    for (own, other, id) in [(0, 1, "2"), (1, 0, "1")] {
        let port = groups[other][0].port_text();
        groups[own][0]
            .client()
            .ok(&["TANDEM", "PEERS", "127.0.0.1", &port, id]);
    }
    for [_, successor, _] in &groups {
        await_neighbours(successor, 5);
        successor.wait_for_stored("group_peers");
    }
    for [primary, ..] in &mut groups {
        primary.end();
    }
    for [_, successor, _] in &groups {
        until("the successor leads", || {
            successor.client().call(&["REPLICAOF", "NO", "ONE"]);
            successor.status().writable
        });
    }
    assert_replicates(&groups[0][1], &groups[1][1]);
    assert_replicates(&groups[1][1], &groups[0][1]);
}
