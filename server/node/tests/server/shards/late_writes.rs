//! A removed primary returns with writes to a partition that has moved.

use super::{Cluster, SHARD, address, key_of, words};
use crate::support::{Site, until};
use tandem_proto::ShardId;

#[test]
fn late_writes_to_a_moved_partition_are_set_aside_and_reported() {
    let mut failed = Site::start(&words("1"));
    let mut successor = Site::start(&SHARD);
    successor.follow(&failed);
    let other = Site::start(&words("2"));
    let mut cluster = Cluster::new(&[&failed, &other]);
    let key = key_of(0);
    let mut client = failed.client();
    client.ok(&["SET", &key, "early"]);
    client.expect(&[("WAIT 1 60000", "1")]);
    until("the replica has the map", || {
        successor.client().line("CLUSTER INFO").contains("state:ok")
    });
    successor.end();
    client.ok(&["SET", &key, "late"]);
    failed.end();

    successor.begin();
    successor
        .client()
        .expect(&[("REPLICAOF NO ONE", "OK"), ("TANDEM INSTANCES", "OK")]);
    cluster
        .map
        .shards
        .get_mut(&ShardId(0))
        .expect("a shard")
        .primary = address(successor.port);
    cluster.relocate(0, ShardId(1));
    assert_eq!(successor.status().writes_set_aside_ms, None);

    failed.begin();
    failed.follow(&successor);
    until("the status shows the writes", || {
        failed.status().writes_set_aside_ms.is_some()
    });
    until("the old copy is gone", || {
        cluster.status(ShardId(0)).leftovers.is_empty()
    });
    let text = crate::quorum::set_aside(&failed);
    assert!(text.contains(&format!("\"{key}\" set \"late\"")), "{text}");
}
