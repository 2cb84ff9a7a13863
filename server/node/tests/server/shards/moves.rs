//! Partitions move between shards of each kind, and come back.

use super::commands::{moved, two_shards};
use super::{Cluster, Follower, SHARD, address, await_cleanup, key_of, keys_of, words};
use crate::quorum::group;
use crate::support::{Site, converged, pair, until};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tandem_link::quorum::LEASE_MS;
use tandem_proto::shards::{ArrivalPhase, Partition};
use tandem_proto::status::LinkState;
use tandem_proto::value::Value;
use tandem_proto::{ShardId, StoredDatabase};
use tandem_support::stop::Stop;

pub(super) fn with_replica(server_id: &str) -> [Site; 2] {
    let primary = Site::start(&short(server_id));
    let replica = primary.start_replica(&SHARD);
    until("the replica is stored", || {
        !primary.status().siblings.is_empty()
    });
    [primary, replica]
}

/// Settings with which the log is soon purged.
const SHORT_LOG: [&str; 4] = ["--binlog-file-size", "1mb", "--expire-logs-nums", "1"];

fn short(server_id: &str) -> Vec<&str> {
    [&words(server_id)[..], &SHORT_LOG].concat()
}

/// Writes to a partition until its log is purged, so that a move begins with a full resync.
fn outgrow_log(site: &Site, partition: u32) {
    let (mut client, value) = (site.client(), "x".repeat(16 << 10));
    for key in keys_of(partition).skip(1).take(100) {
        client.ok(&["SET", &key, &value]);
    }
    let database = site.database(StoredDatabase(partition));
    until("the log is purged", || {
        database.checkpoint().expect("a checkpoint");
        database
            .commit()
            .history
            .base
            .rows()
            .any(|(_, row)| row.high > 0)
    });
}

/// Increments a counter in each of two partitions while `change` runs. Every command must count exactly once.
fn under_load(port: u16, change: impl FnOnce()) {
    let is_over = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        for partition in [0, 1] {
            scope.spawn(move || {
                let (mut client, key) = (Follower::new(port), key_of(partition));
                let mut longest = Duration::ZERO;
                let Value::Integer(before) = client.call(&["INCR", &key]) else {
                    panic!("no counter in partition {partition}");
                };
                for count in before + 1.. {
                    let (is_last, begun) = (is_over.load(Ordering::Relaxed), Instant::now());
                    assert_eq!(client.call(&["INCR", &key]), Value::Integer(count));
                    longest = longest.max(begun.elapsed());
                    if is_last {
                        break;
                    }
                    std::thread::sleep(Duration::from_millis(1));
                }
                eprintln!("longest wait in partition {partition}: {longest:?}");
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
        cluster.relocate(0, ShardId(1));
        cluster.relocate(0, ShardId(0));
    });
    outgrow_log(&home[0], 0);
    under_load(home[0].port, || {
        cluster.relocate(0, ShardId(1));
        cluster.relocate(0, ShardId(0));
    });
    let last = keys_of(0).nth(100).expect("a key");
    assert_eq!(home[0].client().integer(&["STRLEN", &last]), 16 << 10);
    for shard in [home, away] {
        shard[1..]
            .iter()
            .for_each(|other| converged(&shard[0], other));
    }
    for site in away {
        until("the log of the old copy is gone", || {
            site.database(StoredDatabase(0)).log.bytes() < 4096
        });
        assert_eq!(site.database(StoredDatabase(0)).cells.keys(), 0);
    }
}

#[test]
#[ignore = "long"]
fn a_partition_travels_between_primaries_with_replicas() {
    travel(&with_replica("1"), &with_replica("2"));
}

#[test]
#[ignore = "slow"]
fn a_partition_travels_between_quorums() {
    travel(&group(&short("1")), &group(&short("2")));
}

/// The copy is held up until the writes are done, so no timeout is long enough to hide a shard that waits for it.
#[test]
#[ignore = "long"]
fn a_quorum_serves_its_partitions_while_its_replicas_wait_for_a_new_one() {
    let old = Site::start(&short("1"));
    let new = group(&short("2"));
    let mut cluster = Cluster::new(&[&old, &new[0]]);
    outgrow_log(&old, 0);
    let held = new[0].hold("full-resync");
    cluster.order(0, ShardId(1));
    for replica in &new[1..] {
        until("the replica waits for the partition", || {
            let links = replica.status().links;
            links.iter().any(|it| it.state == LinkState::FullResync)
        });
    }
    let (mut client, key, begun) = (new[0].client(), key_of(1), Instant::now());
    // The votes from before the copy last for one lease.
    let is_early =
        |count: &i64| *count < 3 || begun.elapsed() < Duration::from_millis(2 * LEASE_MS);
    for count in (1..).take_while(is_early) {
        // These records reach the new primary, where no majority has them yet.
        assert_eq!(old.client().integer(&["INCR", &key_of(0)]), count);
        assert_eq!(client.integer(&["INCR", &key]), count);
    }
    drop(held);
    cluster.complete(0);
}

#[test]
#[ignore = "slow"]
fn a_partition_travels_between_a_pair_and_a_single_master() {
    let merging = [&SHARD[..], &SHORT_LOG, &["--on-lost-place", "merge"]].concat();
    travel(&<[Site; 2]>::from(pair(&merging)), &with_replica("3"));
}

#[test]
fn a_move_completes_although_the_new_shard_leaves_syncs_to_the_kernel() {
    let old = Site::start(&words("1"));
    let new = Site::start(&[&words("2")[..], &["--appendfsync", "no"]].concat());
    let mut cluster = Cluster::new(&[&old, &new]);
    let key = key_of(0);
    old.client().ok(&["SET", &key, "kept"]);

    cluster.relocate(0, ShardId(1));
    assert_eq!(new.client().text(&["GET", &key]), "kept");
}

#[test]
fn a_partition_that_has_left_is_refused_with_the_old_map_after_a_restart_and_a_failover() {
    let ([mut primary, mut replica], mut other) = (with_replica("1"), Site::start(&words("2")));
    let (mut cluster, key) = (Cluster::new(&[&primary, &other]), key_of(0));
    primary.client().ok(&["SET", &key, "kept"]);
    cluster.order(0, ShardId(1));
    cluster.await_phase(0, ArrivalPhase::Complete);
    primary.restart();
    assert_eq!(
        primary.client().error(&["SET", &key, "1"]),
        moved(&key, &other)
    );
    primary.end();
    replica.restart();
    replica.client().ok(&["REPLICAOF", "NO", "ONE"]);
    assert_eq!(
        replica.client().error(&["SET", &key, "1"]),
        moved(&key, &other)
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
    cluster.order(0, ShardId(1));
    until("the move waits", || {
        cluster.status(ShardId(1)).arrivals[&0]
            .reason
            .contains("waiting for the replica")
    });
    assert_eq!(primary.client().integer(&["INCR", &key]), 2);
    assert_eq!(other.client().error(&["GET", &key]), moved(&key, &primary));
    replica.begin();
    cluster.complete(0);
    assert_eq!(other.client().integer(&["INCR", &key]), 3);
}

#[test]
#[ignore = "long"]
fn a_voter_that_has_missed_a_move_drops_its_copy_and_votes_again() {
    let [primary, second, mut third] = group(&words("1"));
    let other = Site::start(&words("2"));
    let (mut cluster, key) = (Cluster::new(&[&primary, &other]), key_of(0));
    primary.client().ok(&["SET", &key, "1"]);
    converged(&primary, &third);
    cluster.order(0, ShardId(1));
    cluster.await_phase(0, ArrivalPhase::Complete);
    third.end();
    cluster.map.partitions[0] = Partition::new(ShardId(1), 1, None);
    cluster.publish();
    until("the primary's copy is gone", || {
        primary.database(StoredDatabase(0)).cells.keys() == 0
    });
    assert!(cluster.status(ShardId(0)).leftovers.contains(&0));
    third.begin();
    until("its copy is gone", || {
        third.database(StoredDatabase(0)).cells.keys() == 0
    });
    drop(second);
    until("it votes", || {
        primary.client().call(&["SET", &key_of(2), "1"]).as_str() == Some("OK")
    });
}

#[test]
fn a_shard_takes_only_maps_of_its_cluster_and_never_an_older_one() {
    let (one, two) = (Site::start(&words("1")), Site::start(&words("2")));
    let key = key_of(0);
    one.client().fails_with(&["GET", &key], "CLUSTERDOWN");
    let mut cluster = Cluster::new(&[&one, &two]);
    let first = cluster.map.clone();
    cluster.relocate(0, ShardId(1));
    let newest = std::mem::replace(&mut cluster.map, first);
    cluster.send(ShardId(0));
    assert_eq!(one.client().error(&["GET", &key]), moved(&key, &two));

    let refusal = |cluster: &Cluster| format!("{:?}", cluster.send(ShardId(0)));
    cluster.map.epoch = 99;
    assert!(refusal(&cluster).contains("takes back a move"));
    cluster.map.id = "other".to_owned();
    assert!(refusal(&cluster).contains("shard 0 of the cluster test"));
    cluster.map = newest;
    cluster.map.partitions.pop();
    assert!(refusal(&cluster).contains("set `databases`"));
    cluster.map.shards.get_mut(&ShardId(1)).unwrap().primary = address(0);
    assert!(refusal(&cluster).contains("the address"));
}

#[test]
fn a_new_replica_of_a_shard_gets_a_full_resync_during_which_it_cannot_be_promoted() {
    let (primary, replica) = (Site::start(&words("1")), Site::start(&SHARD));
    Cluster::new(&[&primary]);
    primary.client().ok(&["SET", &key_of(0), "1"]);
    replica.follow(&primary);
    converged(&primary, &replica);
    let mut client = primary.client();
    assert_ne!(client.info("stats", "sync_full").unwrap(), "0");
    assert_eq!(client.info("stats", "sync_partial_ok").unwrap(), "0");
}

#[test]
fn counters_and_expiries_of_the_old_shard_are_cleaned_up_in_the_new_one() {
    let (cluster, sites) = two_shards();
    assert_cleanup_after_three_moves(cluster, &sites);
}

#[test]
fn a_shard_cleans_up_after_its_own_earlier_stay_if_the_other_shard_has_not() {
    let (cluster, sites) = two_shards();
    let _heartbeats = sites[0].hold("heartbeat");
    assert_cleanup_after_three_moves(cluster, &sites);
}

/// Moves a partition to the second shard, back, and there again. Each stay writes to a counter and sets an expiry.
fn assert_cleanup_after_three_moves(mut cluster: Cluster, [one, two]: &[Site; 2]) {
    let [counter, expiring] = [0, 1].map(|at| keys_of(0).nth(at).expect("a key"));
    for (count, (shard, site)) in
        (1..).zip([(ShardId(1), one), (ShardId(0), two), (ShardId(1), one)])
    {
        assert_eq!(site.client().integer(&["INCR", &counter]), count);
        site.client().ok(&["SET", &expiring, "1", "EX", "600"]);
        cluster.relocate(0, shard);
    }
    assert_eq!(two.client().integer(&["DEL", &counter]), 1);
    assert_eq!(two.client().integer(&["PEXPIRE", &expiring, "1"]), 1);
    await_cleanup(two);
}
