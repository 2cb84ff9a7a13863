//! A move is cancelled before its first mark, or not at all.

use super::moves::with_replica;
use super::{Cluster, key_of, words};
use crate::support::{Site, until};
use tandem_proto::shards::{ArrivalPhase, Partition};
use tandem_proto::{ShardId, StoredDatabase};
use tandem_store::Lsn;

#[test]
fn a_cancelled_move_leaves_no_copy_and_can_be_ordered_again() {
    let (old, [new, mut replica]) = (Site::start(&words("1")), with_replica("2"));
    let mut cluster = Cluster::new(&[&old, &new]);
    old.client().ok(&["SET", &key_of(0), "before"]);
    // The new shard copies the partition, but does not ask for it without its replica.
    replica.end();
    cluster.order(0, ShardId(1));
    until("it has a copy", || {
        new.database(StoredDatabase(0)).last_record() > Lsn::ZERO
    });
    cluster.map.partitions[0].is_cancelled = true;
    cluster.publish();
    replica.begin();
    until("the old shard refuses", || {
        cluster.status(ShardId(1)).arrivals[&0]
            .reason
            .ends_with("being cancelled")
    });
    assert_eq!(cluster.status(ShardId(0)).kept, [0].into());

    cluster.map.partitions[0] = Partition {
        cancelled: 1,
        ..Partition::new(ShardId(0), 0, None)
    };
    cluster.publish();
    old.client().ok(&["SET", &key_of(0), "after"]);
    until("the copies are gone", || {
        cluster.status(ShardId(1)).leftovers.is_empty()
            && new.database(StoredDatabase(0)).cells.keys() == 0
    });
    cluster.order(0, ShardId(1));
    let cancelled = ["TANDEM", "SHARDS", "SIZE", "test", "0", "1"];
    old.client()
        .fails_saying(&cancelled, "does not order the move");
    cluster.complete(0);
    assert_eq!(new.client().text(&["GET", &key_of(0)]), "after");
}

#[test]
fn a_partition_that_has_left_is_not_reported_as_kept() {
    let (old, new) = (Site::start(&words("1")), Site::start(&words("2")));
    let mut cluster = Cluster::new(&[&old, &new]);
    cluster.order(0, ShardId(1));
    cluster.await_phase(0, ArrivalPhase::Complete);
    cluster.map.partitions[0].is_cancelled = true;
    cluster.publish();
    assert!(cluster.status(ShardId(0)).kept.is_empty());

    // If the order is taken back all the same, the marks decide.
    let ordered = cluster.map.partitions[0];
    cluster.map.partitions[0] = Partition {
        cancelled: 1,
        to: None,
        ..ordered
    };
    cluster.publish();
    assert_eq!(
        cluster.status(ShardId(0)).departures,
        [(0, ShardId(1))].into()
    );
    new.client().ok(&["SET", &key_of(0), "v"]);
    cluster.relocate(0, ShardId(1));
}
