//! Full resyncs: their triggers, their results, and concurrent events.

mod interrupted;
mod modes;
mod stepwise;
mod violations;

use crate::support::{Node, Setup, converged, start_diverged, until};
use std::path::Path;
use tandem_config::Config;
use tandem_instance::base::writes::Write;
use tandem_proto::status::LinkState::{FullResync, Streaming};
use tandem_proto::{Epoch, StoredDatabase};
use tandem_store::Lsn;

/// Bytes per second at which a throttled receiver accepts a state.
const SLOW: u64 = 400_000;

fn slowly(config: &mut Config) {
    config.throttle_bytes_per_second = SLOW;
}

/// Writes this many values of 1,000 bytes.
fn fill(node: &Node, number: u32, count: u32, word: &str) {
    for n in 0..count {
        node.set(
            number,
            &format!("{word}{n}"),
            &format!("{word}-{n}-").repeat(100),
        );
    }
}

/// Starts a master with 1,500 keys whose log has been purged.
async fn loaded(directory: &Path, server_id: u32) -> Node {
    let node = Node::start(directory, &Setup::small(server_id)).await;
    node.promote();
    fill(&node, 0, 1_500, "k");
    node.lose_log(0);
    node
}

/// Waits until the link has completed `count` full resyncs.
async fn took(node: &Node, count: u64) {
    until("so many full resyncs", || node.link().full_resyncs == count).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_new_replica_gets_a_full_resync_when_the_log_is_purged() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let primary = loaded(dirs[0].path(), 1).await;
    let replica = Node::start(dirs[1].path(), &Setup::small(0)).await;
    replica
        .links
        .follow(Epoch(1), primary.target())
        .expect("follows");
    let dot = primary.set(0, "later", "v");
    converged(0, &[&primary, &replica]).await;
    assert_eq!(primary.digest(0), replica.digest(0));
    took(&replica, 1).await;
    assert_eq!(primary.links.served(), (1, 0));
    let write = Write {
        database: StoredDatabase(0),
        dot,
        lsn: Lsn::ZERO,
    };
    until("the replica has it", || {
        primary.links.count_applied(&[write]) == 1
    })
    .await;
    let write = Write {
        lsn: primary.database(0).commit().head(),
        ..write
    };
    until("the data is durable at the replica", || {
        primary.links.count_durable(&[write]) == 1
    })
    .await;
    primary.set(0, "streamed", "v");
    converged(0, &[&primary, &replica]).await;
    took(&replica, 1).await;
    until("the replica is eligible for promotion", || {
        replica.instance.not_eligible().is_none()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_that_needs_purged_log_replaces_its_state_automatically() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let primary = Node::start(dirs[0].path(), &Setup::small(1)).await;
    primary.promote();
    let setup = Setup::small(0);
    let replica = Node::start(dirs[1].path(), &setup).await;
    replica
        .links
        .follow(Epoch(1), primary.target())
        .expect("follows");
    fill(&primary, 0, 200, "k");
    converged(0, &[&primary, &replica]).await;
    replica.stop();
    for n in 0..100 {
        primary.delete(0, &format!("k{n}"));
    }
    primary.lose_log(0);
    primary.full_resyncs().hold();
    let replica = Node::start(dirs[1].path(), &setup).await;
    assert!(replica.get(0, "k0").is_some(), "the old data serve");
    primary.full_resyncs().release();
    converged(0, &[&primary, &replica]).await;
    assert_eq!(primary.digest(0), replica.digest(0));
    assert_eq!(replica.get(0, "k0"), None);
    took(&replica, 1).await;
    // The resynced data survives a restart, and replication continues from the log.
    replica.stop();
    primary.set(0, "afterwards", "v");
    let replica = Node::start(dirs[1].path(), &setup).await;
    converged(0, &[&primary, &replica]).await;
    took(&replica, 0).await;
    assert_eq!(primary.digest(0), replica.digest(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "long"]
async fn chained_replicas_of_a_resynced_replica_are_resynced_too() {
    let dirs = [0, 1, 2].map(|_| tempfile::tempdir().expect("a directory"));
    let primary = Node::start(dirs[0].path(), &Setup::small(1)).await;
    primary.promote();
    primary.set(0, "first", "v");
    let setup = Setup::small(0);
    let middle = Node::start(dirs[1].path(), &setup).await;
    let last = Node::start(dirs[2].path(), &Setup::small(0)).await;
    middle
        .links
        .follow(Epoch(1), primary.target())
        .expect("follows");
    last.links
        .follow(Epoch(1), middle.target())
        .expect("follows");
    converged(0, &[&primary, &middle, &last]).await;
    middle.stop();
    fill(&primary, 0, 300, "k");
    primary.lose_log(0);
    let middle = Node::start(dirs[1].path(), &setup).await;
    converged(0, &[&primary, &middle, &last]).await;
    took(&middle, 1).await;
    took(&last, 1).await;
    primary.set(0, "again", "v");
    converged(0, &[&primary, &middle, &last]).await;
    assert_eq!(primary.digest(0), last.digest(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_tail_of_a_replica_is_handed_over_before_its_state_is_replaced() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let [a, b] = start_diverged(&dirs, Setup::small).await;
    fill(&a, 0, 100, "k");
    a.lose_log(0);
    a.instance.become_writer(Epoch(3)).expect("a higher claim");
    b.links.follow(Epoch(3), a.target()).expect("follows again");
    converged(0, &[&a, &b]).await;
    assert_eq!(a.get(0, "alone").as_deref(), Some("2"));
    assert_eq!(b.get(0, "alone").as_deref(), Some("2"));
    assert_eq!(a.digest(0), b.digest(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_tail_that_was_purged_from_the_log_is_handed_over_as_a_state() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let [a, b] = start_diverged(&dirs, Setup::small).await;
    b.lose_log(0);
    a.instance.become_writer(Epoch(3)).expect("a higher claim");
    b.links.follow(Epoch(3), a.target()).expect("follows again");
    converged(0, &[&a, &b]).await;
    assert_eq!(a.get(0, "alone").as_deref(), Some("2"));
    a.set(0, "more", "3");
    converged(0, &[&a, &b]).await;
    assert_eq!(a.digest(0), b.digest(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn replicas_beyond_the_limit_of_concurrent_resyncs_take_turns() {
    let dirs = [0, 1, 2, 3].map(|_| tempfile::tempdir().expect("a directory"));
    let one_place = Setup::small(1).with(|config| config.max_rsync_parallel_num = 1);
    let primary = Node::start(dirs[0].path(), &one_place).await;
    primary.promote();
    fill(&primary, 0, 300, "k");
    primary.lose_log(0);
    let mut replicas = Vec::new();
    for dir in &dirs[1..] {
        let replica = Node::start(dir.path(), &Setup::small(0)).await;
        replica
            .links
            .follow(Epoch(1), primary.target())
            .expect("follows");
        replicas.push(replica);
    }
    for replica in &replicas {
        converged(0, &[&primary, replica]).await;
        took(replica, 1).await;
    }
    assert_eq!(primary.links.served().0, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn several_databases_and_a_large_value_are_transferred() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let primary = Node::start(dirs[0].path(), &Setup::small(1)).await;
    primary.promote();
    let large = "large".repeat(2 << 20);
    for number in [0, 3, 15] {
        fill(&primary, number, 50, "k");
        primary.lose_log(number);
    }
    primary.set(3, "large", &large);
    primary.lose_log(3);
    let replica = Node::start(dirs[1].path(), &Setup::small(0)).await;
    replica
        .links
        .follow(Epoch(1), primary.target())
        .expect("follows");
    primary.set(7, "by the log alone", "v");
    for number in [0, 3, 7, 15] {
        converged(number, &[&primary, &replica]).await;
        assert_eq!(primary.digest(number), replica.digest(number));
    }
    assert_eq!(
        replica.get(3, "large").map(|value| value.len()),
        Some(10 << 20)
    );
    took(&replica, 1).await;
    replica.wait_for(Streaming).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_link_shows_the_time_left_until_its_full_resync_ends() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let primary = loaded(dirs[0].path(), 1).await;
    let replica = Node::start(dirs[1].path(), &Setup::small(0)).await;
    replica.instance.config.write().throttle_bytes_per_second = SLOW / 10;
    replica
        .links
        .follow(Epoch(1), primary.target())
        .expect("follows");
    replica.wait_for_reason(FullResync, " left").await;
    let transfer = replica.link().transfer.expect("a transfer");
    assert!((1..transfer.total_bytes).contains(&transfer.done_bytes));
    replica.instance.config.write().throttle_bytes_per_second = 0;
    replica.wait_for(Streaming).await;
    assert_eq!(replica.link().transfer, None);
}
