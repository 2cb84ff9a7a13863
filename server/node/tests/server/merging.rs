//! The replicas of a master repeat its merge, and keep voting meanwhile.

use std::time::Duration;

use tandem_proto::status::{LinkKind, LinkState};

use crate::gate::Gate;
use crate::quorum::{PATIENT, PAUSED, await_voters, group, list_voters, promote};
use crate::support::{Site, converged, until, until_within, wait_for_link};

const EAST: &[&str] = &[
    "--server-id",
    "1",
    "--on-lost-place",
    "merge",
    "--cluster-id",
    CLUSTER,
];
const WEST: &[&str] = &[
    "--server-id",
    "2",
    "--on-lost-place",
    "merge",
    "--cluster-id",
    CLUSTER,
];
const CLUSTER: &str = "0000000000000000000000000000000000000000";
const KEYS: i64 = 300;

/// Returns a master with keys that its log no longer has.
fn west() -> Site {
    let west = Site::start(WEST);
    let mut client = west.client();
    for key in 0..KEYS {
        client.ok(&["SET", &format!("west:{key}"), &"x".repeat(1_000)]);
    }
    let database = west.database(tandem_proto::StoredDatabase(0));
    assert!(database.commit().history.purge_all());
    west
}

fn connect(east: &Site, west: &Site) {
    east.set_peer(west.port, "2", &[]);
    west.set_peer(east.port, "1", &[]);
}

fn wait_for_reason(site: &Site, part: &str) {
    until(part, || {
        let mut links = site.status().links.into_iter();
        links.any(|it| it.kind == LinkKind::Peer && it.reason.contains(part))
    });
}

fn has_merged(site: &Site) -> bool {
    site.client().line("EXISTS west:0") == "1"
}

fn full_resyncs(replica: &Site) -> u64 {
    let links = replica.status().links.into_iter();
    links
        .filter(|it| it.kind == LinkKind::Replica)
        .map(|it| it.full_resyncs)
        .sum()
}

#[test]
fn the_voters_of_a_master_need_no_full_resync_after_its_merge() {
    let (east, west) = (group(EAST), west());
    let mut client = east[0].client();
    client.ok(&["SET", "east", "1"]);
    connect(&east[0], &west);
    until("the primary has merged", || {
        client.integer(&["INCR", "during"]);
        has_merged(&east[0])
    });
    for replica in &east[1..] {
        converged(&east[0], replica);
        assert_eq!(full_resyncs(replica), 0);
    }
    converged(&east[0], &west);
    assert_eq!(client.integer(&["DBSIZE"]), KEYS + 2);
}

#[test]
fn a_primary_waits_for_a_majority_to_prepare_and_commits_writes_meanwhile() {
    let (east, west) = (group(EAST), west());
    east[0].client().ok(&["SET", "east", "1"]);
    let (quick, _slow) = (east[1].hold("merge"), east[2].hold("merge"));
    connect(&east[0], &west);
    wait_for_reason(&east[0], "waiting for the replicas");
    east[0].client().ok(&["SET", "during", "1"]);
    assert!(!has_merged(&east[0]));

    // The other one has to do all of its work at the switch.
    drop(quick);
    until_within(Duration::from_mins(1), "the primary has merged", || {
        has_merged(&east[0])
    });
    for replica in &east[1..] {
        converged(&east[0], replica);
        assert_eq!(full_resyncs(replica), 0);
    }
}

#[test]
fn a_group_fails_over_while_a_merge_is_prepared() {
    // Only a voter without `replicaof` can have a peer.
    let words = [PAUSED, PATIENT, EAST].concat();
    let mut voters = [(); 3].map(|()| Site::prepare(&words));
    list_voters(&mut voters);
    voters.iter_mut().for_each(Site::begin);
    await_voters(&voters[0], 3);
    let ([mut first, second, third], west) = (voters, west());
    first.client().ok(&["SET", "east", "1"]);
    let resyncs = full_resyncs(&third);
    let holds = [second.hold("merge"), third.hold("merge")];
    connect(&first, &west);
    wait_for_reason(&first, "waiting for the replicas");
    first.end();
    drop(holds);
    promote(&second);
    await_voters(&second, 2);
    second.client().ok(&["SET", "after", "1"]);

    connect(&second, &west);
    until("the new primary has merged", || has_merged(&second));
    converged(&second, &third);
    converged(&second, &west);
    assert_eq!(full_resyncs(&third), resyncs);
}

#[test]
fn the_successor_fetches_a_merge_whose_switch_ends_after_the_demotion() {
    let gate = Gate::default();
    let former = Site::start_on(EAST, gate.machine());
    let mut west = west();
    let successor = former.start_replica(EAST);
    former.client().ok(&["SET", "east", "1"]);
    let preparation = successor.hold("merge");
    connect(&former, &west);
    wait_for_reason(&former, "waiting for the replicas");
    gate.hold_syncs("MANIFEST");
    drop(preparation);
    until("the switch stores its manifest", || gate.is_reached());

    // Otherwise, the successor would merge by itself.
    west.end();
    let failover = format!("FAILOVER TO 127.0.0.1 {} FORCE TIMEOUT 100", successor.port);
    former.client().expect(&[(&failover, "OK")]);
    wait_for_link(&former);
    assert!(!has_merged(&former));

    gate.open(None);
    until("the successor has the merged state", || {
        has_merged(&successor)
    });
    converged(&successor, &former);
}

#[test]
fn a_replica_that_was_absent_repeats_the_merge_from_the_log() {
    let (east, west) = (Site::start(EAST), west());
    let mut replica = east.start_replica(EAST);
    east.client().ok(&["SET", "east", "1"]);
    converged(&east, &replica);
    replica.end();
    connect(&east, &west);
    until("the primary has merged", || has_merged(&east));
    // The reservations are reviewed as often as the logs are purged.
    let mut purge = east.hold("purge");
    for _ in 0..3 {
        purge.step().expect("a step");
    }
    let reservations = east.status().reservations;
    assert!(
        reservations.iter().all(|it| !it.needs_full_resync),
        "{reservations:?}"
    );
    replica.begin();
    converged(&east, &replica);
    assert_eq!(full_resyncs(&replica), 0);
}

#[test]
fn a_replica_that_restarts_within_a_merge_gets_a_full_resync() {
    let (east, west) = (Site::start(EAST), west());
    let mut replica = east.start_replica(EAST);
    east.client().ok(&["SET", "east", "1"]);
    let hold = replica.hold("merge");
    connect(&east, &west);
    wait_for_reason(&east, "waiting for the replicas");
    converged(&east, &replica);
    replica.end();
    drop(hold);
    replica.begin();
    until("the replica has the merged state", || has_merged(&replica));
    converged(&east, &replica);
    assert_eq!(full_resyncs(&replica), 1);
    assert_eq!(replica.status().links[0].state, LinkState::Streaming);
}

#[test]
fn a_merge_begins_again_if_both_replicas_have_restarted_within_it() {
    let (mut east, west) = (group(EAST), west());
    east[0].client().ok(&["SET", "east", "1"]);
    let holds = [east[1].hold("merge"), east[2].hold("merge")];
    connect(&east[0], &west);
    wait_for_reason(&east[0], "waiting for the replicas");
    for replica in &east[1..] {
        converged(&east[0], replica);
    }
    east[1..].iter_mut().for_each(Site::end);
    drop(holds);
    east[1..].iter_mut().for_each(Site::begin);
    for replica in &east[1..] {
        until("the replica has the merged state", || has_merged(replica));
    }
    // One of them may return too late for the new start.
    assert!(full_resyncs(&east[1]) + full_resyncs(&east[2]) <= 1);
}
