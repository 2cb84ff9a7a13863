//! Partitions move between shards of each kind, and come back.

use super::{Cluster, Follower, SHARD, address, key_of, keys_of, words};
use crate::quorum::group;
use crate::support::{Site, converged, pair, until, wait_for_replica};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tandem_proto::shards::{ArrivalPhase, slot_of};
use tandem_proto::value::Value;

fn with_replica(server_id: &str) -> [Site; 2] {
    let (primary, replica) = (Site::start(&words(server_id)), Site::start(&SHARD));
    replica
        .client()
        .ok(&["REPLICAOF", "127.0.0.1", &primary.port_text()]);
    wait_for_replica(&primary, &replica);
    [primary, replica]
}

fn moved_to(site: &Site, key: &str) -> String {
    format!("MOVED {} 127.0.0.1:{}", slot_of(key.as_bytes()), site.port)
}

/// Writes so much to a partition that a move begins with a full resync.
fn lengthen_log(site: &Site, partition: u32) {
    let (mut client, value) = (site.client(), "x".repeat(1 << 20));
    for key in keys_of(partition).skip(1).take(34) {
        client.ok(&["SET", &key, &value]);
    }
}

/// Increments a counter in each of two partitions while `change` runs. Every command must count exactly once.
fn under_load(port: u16, change: impl FnOnce()) {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let is_over = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        for partition in [0, 1] {
            scope.spawn(move || {
                let (mut client, key) = (Follower::new(port), key_of(partition));
                let mut longest = Duration::ZERO;
                for count in 1.. {
                    let (is_last, begun) = (is_over.load(Ordering::Relaxed), Instant::now());
                    assert_eq!(client.call(&["INCR", &key]), Value::Integer(count));
                    longest = longest.max(begun.elapsed());
                    if is_last {
                        break;
                    }
                    std::thread::sleep(Duration::from_millis(1));
                }
                println!("longest wait in partition {partition}: {longest:?}");
            });
        }
        let _stop = Stop(is_over);
        change();
    });
}

/// Moves partition 0 away and back, first by its log and then by a full resync.
fn travel(home: &[Site], away: &[Site]) {
    let mut cluster = Cluster::new(&[&home[0], &away[0]]);
    under_load(home[0].port, || {
        cluster.relocate(0, 1);
        cluster.relocate(0, 0);
        lengthen_log(&home[0], 0);
        cluster.relocate(0, 1);
        cluster.relocate(0, 0);
    });
    let last = keys_of(0).nth(34).expect("a key");
    assert_eq!(home[0].client().integer(&["STRLEN", &last]), 1 << 20);
    for shard in [home, away] {
        shard[1..]
            .iter()
            .for_each(|other| converged(&shard[0], other));
    }
    for site in away {
        until("the old copy is gone", || {
            site.database(0).log.bytes() < 4096
        });
        assert_eq!(site.database(0).cells.keys(), 0);
    }
}

#[test]
fn a_partition_travels_between_primaries_with_replicas() {
    travel(&with_replica("1"), &with_replica("2"));
}

#[test]
fn a_partition_travels_between_quorums() {
    travel(&group(&words("1")), &group(&words("2")));
}

#[test]
fn a_partition_travels_between_a_pair_and_a_single_master() {
    let merging = [&SHARD[..], &["--on-lost-place", "merge"]].concat();
    travel(&<[Site; 2]>::from(pair(&merging)), &with_replica("3"));
}

#[test]
fn a_partition_that_has_left_is_refused_with_the_old_map_after_a_restart_and_a_failover() {
    let ([mut primary, mut replica], mut other) = (with_replica("1"), Site::start(&words("2")));
    let (mut cluster, key) = (Cluster::new(&[&primary, &other]), key_of(0));
    primary.client().ok(&["SET", &key, "kept"]);
    cluster.order(0, 1);
    cluster.await_phase(0, ArrivalPhase::Complete);
    primary.restart();
    assert_eq!(
        primary.client().error(&["SET", &key, "1"]),
        moved_to(&other, &key)
    );
    primary.end();
    replica.restart();
    replica.client().ok(&["REPLICAOF", "NO", "ONE"]);
    assert_eq!(
        replica.client().error(&["SET", &key, "1"]),
        moved_to(&other, &key)
    );
    other.restart();
    assert_eq!(other.client().text(&["GET", &key]), "kept");
}

#[test]
fn a_move_waits_for_a_replica_that_could_be_promoted_without_knowing_of_it() {
    let ([primary, mut replica], other) = (with_replica("1"), Site::start(&words("2")));
    let (mut cluster, key) = (Cluster::new(&[&primary, &other]), key_of(0));
    primary.client().ok(&["SET", &key, "1"]);
    converged(&primary, &replica);
    replica.end();
    until("the replica is gone", || {
        primary.status().receivers.is_empty()
    });
    cluster.order(0, 1);
    until("the move waits", || {
        cluster.status(1).arrivals[&0]
            .reason
            .contains("waiting for the replica")
    });
    assert_eq!(primary.client().integer(&["INCR", &key]), 2);
    assert_eq!(
        other.client().error(&["GET", &key]),
        moved_to(&primary, &key)
    );
    replica.begin();
    cluster.complete(0);
    assert_eq!(other.client().integer(&["INCR", &key]), 3);
}

#[test]
fn a_voter_that_has_missed_a_move_drops_its_copy_and_votes_again() {
    let ([primary, second, mut third], other) = (group(&words("1")), Site::start(&words("2")));
    let (mut cluster, key) = (Cluster::new(&[&primary, &other]), key_of(0));
    primary.client().ok(&["SET", &key, "1"]);
    converged(&primary, &third);
    cluster.order(0, 1);
    cluster.await_phase(0, ArrivalPhase::Complete);
    third.end();
    cluster.complete(0);
    third.begin();
    until("its copy is gone", || third.database(0).cells.keys() == 0);
    drop(second);
    until("it votes", || {
        primary.client().call(&["SET", &key_of(2), "1"]).as_str() == Some("OK")
    });
}

#[test]
fn a_shard_takes_only_maps_of_its_cluster_and_never_an_older_one() {
    let (one, two) = (Site::start(&words("1")), Site::start(&words("2")));
    let key = key_of(0);
    assert!(
        one.client()
            .error(&["GET", &key])
            .starts_with("CLUSTERDOWN")
    );
    let mut cluster = Cluster::new(&[&one, &two]);
    let first = cluster.map.clone();
    cluster.relocate(0, 1);
    let newest = std::mem::replace(&mut cluster.map, first);
    cluster.send(0);
    assert_eq!(one.client().error(&["GET", &key]), moved_to(&two, &key));

    let refusal = |cluster: &Cluster| format!("{:?}", cluster.send(0));
    cluster.map.id = "other".to_owned();
    assert!(refusal(&cluster).contains("shard 0 of the cluster test"));
    cluster.map = newest;
    cluster.map.partitions.pop();
    assert!(refusal(&cluster).contains("set `databases`"));
    cluster.map.shards.get_mut(&1).unwrap().primary = address(0);
    assert!(refusal(&cluster).contains("the address"));
}
