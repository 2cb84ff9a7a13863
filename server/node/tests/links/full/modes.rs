//! The merge and force modes of a full resync, and when they need a command.

use super::{fill, loaded, slowly, took};
use crate::support::{Node, Setup, converged, start_members, start_pair, until};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tandem_proto::ServerId;
use tandem_proto::status::LinkState;
use tandem_proto::status::LinkState::{FullResync, LostPlace, Streaming};

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_empty_master_resyncs_automatically() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let a = loaded(dirs[0].path(), 1).await;
    let b = Node::start(dirs[1].path(), &Setup::small(2)).await;
    b.promote();
    a.pair_with(&b);
    b.pair_with(&a);
    converged(0, &[&a, &b]).await;
    took(&b, 1).await;
    took(&a, 0).await;
    b.set(0, "of b", "1");
    a.set(0, "of a", "2");
    converged(0, &[&a, &b]).await;
    assert_eq!(a.digest(0), b.digest(0));
    assert_eq!((a.echoes(), b.echoes()), (0, 0));
}

/// Returns two masters that have written separately until each has purged log that the other needs.
async fn apart(dirs: &[tempfile::TempDir; 2]) -> [Node; 2] {
    let [a, b] = start_pair(dirs, [1, 2].map(Setup::small)).await;
    fill(&a, 0, 200, "k");
    converged(0, &[&a, &b]).await;
    a.links.set_peers(Vec::new()).expect("is cut off");
    b.links.set_peers(Vec::new()).expect("is cut off");
    a.delete(0, "k1");
    b.delete(0, "k2");
    for (node, word) in [(&a, "a"), (&b, "b")] {
        fill(node, 0, 100, word);
        node.set(0, "both", word);
        node.lose_log(0);
    }
    a.pair_with(&b);
    b.pair_with(&a);
    [a, b]
}

async fn lost(node: &Node) {
    node.wait_for_reason(LostPlace, "TANDEM RESYNC").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "long"]
async fn masters_that_need_purged_log_wait_and_merge_on_request() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let [a, b] = apart(&dirs).await;
    lost(&a).await;
    lost(&b).await;
    assert_eq!((a.get(0, "b1"), b.get(0, "a1")), (None, None));
    b.slaveof(&a);
    b.wait_for(Streaming).await;
    assert!(b.get(0, "a1").is_some() && b.get(0, "b1").is_some());
    assert_eq!(
        (b.get(0, "k1"), b.get(0, "k2")),
        (None, None),
        "both deletes hold"
    );
    assert!(b.instance.is_writable());
    assert_eq!(a.get(0, "b1"), None, "nobody asked for the other direction");
    a.slaveof(&b);
    converged(0, &[&a, &b]).await;
    took(&a, 1).await;
    took(&b, 1).await;
    assert_eq!(a.digest(0), b.digest(0));
    a.set(0, "on", "a");
    b.set(0, "and on", "b");
    converged(0, &[&a, &b]).await;
    assert_eq!((a.echoes(), b.echoes()), (0, 0));
    a.wait_for(Streaming).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn both_masters_may_merge_at_the_same_time() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let [a, b] = apart(&dirs).await;
    for (one, other) in [(&a, &b), (&b, &a)] {
        one.slaveof(other);
    }
    converged(0, &[&a, &b]).await;
    a.wait_for(Streaming).await;
    b.wait_for(Streaming).await;
    assert_eq!(a.digest(0), b.digest(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn force_discards_the_local_state_and_starts_a_new_origin() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let [a, b] = apart(&dirs).await;
    lost(&b).await;
    // Keep the writes that will be discarded from reaching the other master.
    a.links.set_peers(Vec::new()).expect("pulls no more");
    b.set(5, "in another database", "goes too");
    let before = b.instance.meta();
    b.slaveof_force(&a);
    until("its own writes are gone", || b.get(0, "b1").is_none()).await;
    b.wait_for(Streaming).await;
    until("it writes again", || b.instance.is_writable()).await;
    let after = b.instance.meta();
    assert_ne!(after.incarnation, before.incarnation);
    assert_eq!(after.epoch, before.epoch);
    assert!(!after.unfinished_resync);
    assert_eq!(b.get(5, "in another database"), None);
    assert_eq!(b.get(0, "both").as_deref(), Some("a"));
    took(&b, 1).await;
    a.pair_with(&b);
    b.set(0, "new life", "b");
    a.set(0, "old life", "a");
    converged(0, &[&a, &b]).await;
    assert_eq!(a.digest(0), b.digest(0));
    assert_eq!(a.get(0, "new life").as_deref(), Some("b"));
    assert_eq!(a.get(0, "b1"), None);
}

/// All databases are switched together, so a finished one must not block one that is waiting to be sent.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn force_discards_more_databases_than_are_sent_at_a_time() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let one_at_a_time = Setup::small(1).with(|config| config.max_rsync_parallel_num = 1);
    let a = Node::start(dirs[0].path(), &one_at_a_time).await;
    let b = Node::start(dirs[1].path(), &Setup::small(2)).await;
    for (node, word) in [(&a, "a"), (&b, "b")] {
        node.promote();
        for number in 0..3 {
            node.set(number, word, "its own");
        }
    }
    // Only one master has a peer, so the other never receives the writes that will be discarded.
    a.instance
        .update(|meta| meta.members = vec![ServerId(1), ServerId(2)])
        .expect("knows of it");
    b.pair_with(&a);
    b.slaveof_force(&a);
    took(&b, 1).await;
    b.wait_for(Streaming).await;
    for number in 0..3 {
        assert_eq!(b.all(number), a.all(number), "database {number}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_primary_with_foreign_data_follows_only_by_force() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let a = loaded(dirs[0].path(), 1).await;
    let b = Node::start(dirs[1].path(), &Setup::small(2)).await;
    b.promote();
    b.set(0, "foreign", "b");
    let cluster = b.instance.meta().cluster_id;
    b.slaveof(&a);
    let refused = || b.link().state == LinkState::Refused && b.link().reason.contains("force");
    until("it is refused", refused).await;
    // Try repeatedly: the data must still count as foreign after the first refusal.
    b.links
        .request_full(&a.target(), tandem_link::FullMode::Rescue)
        .expect("dials again");
    until("the requested_resync is refused, too", || {
        a.links.served() == (0, 0) && refused()
    })
    .await;
    assert_eq!(b.instance.meta().cluster_id, cluster);
    assert_eq!(
        (b.get(0, "foreign").as_deref(), a.get(0, "foreign")),
        (Some("b"), None)
    );
    b.slaveof_force(&a);
    converged(0, &[&a, &b]).await;
    assert_eq!((b.get(0, "foreign"), a.get(0, "foreign")), (None, None));
    until("the instance belongs to the new primary's data set", || {
        let meta = b.instance.meta();
        meta.cluster_id == a.instance.meta().cluster_id
            && (meta.server_id, meta.unfinished_resync) == (ServerId(1), false)
    })
    .await;
    a.set(0, "streamed", "v");
    converged(0, &[&a, &b]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "long"]
async fn both_masters_keep_writing_and_no_acknowledged_write_is_lost() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let a = Arc::new(loaded(dirs[0].path(), 1).await);
    a.set(0, "only a", "v");
    let slow = Setup::small(2).with(slowly);
    let b = Arc::new(Node::start(dirs[1].path(), &slow).await);
    b.promote();
    for n in 0..100 {
        b.set(0, &format!("k{n}"), "b was here before");
    }
    a.pair_with(&b);
    b.pair_with(&a);
    lost(&b).await;
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = [(&a, "a"), (&b, "b")]
        .map(|(node, word)| {
            let (node, stop) = (Arc::clone(node), Arc::clone(&stop));
            let count = Arc::new(AtomicU64::new(0));
            let counted = Arc::clone(&count);
            let thread = std::thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let n = counted.load(Ordering::Relaxed);
                    node.set(0, &format!("ledger-{word}-{n}"), word);
                    node.set(0, &format!("k{}", n % 1_500), &format!("{word}{n}"));
                    counted.store(n + 1, Ordering::Relaxed);
                    std::thread::sleep(std::time::Duration::from_micros(300));
                }
            });
            (word, count, thread)
        })
        .into();
    b.slaveof(&a);
    b.wait_for_reason(FullResync, "bytes received").await;
    assert_eq!(b.get(0, "only a"), None, "the old state serves");
    b.wait_for(Streaming).await;
    let at_switch: Vec<u64> = writers
        .iter()
        .map(|one| one.1.load(Ordering::Relaxed))
        .collect();
    until("both have written on", || {
        let now = writers.iter().map(|one| one.1.load(Ordering::Relaxed));
        now.zip(&at_switch).all(|(now, then)| now > then + 50)
    })
    .await;
    stop.store(true, Ordering::Relaxed);
    let mut ledger = Vec::new();
    for (word, count, thread) in writers {
        thread.join().expect("wrote to the end");
        ledger.push((word, count.load(Ordering::Relaxed)));
    }
    assert!(ledger.iter().all(|(_, count)| *count > 200), "{ledger:?}");
    converged(0, &[&a, &b]).await;
    for (word, count) in ledger {
        for n in 0..count {
            assert_eq!(
                b.get(0, &format!("ledger-{word}-{n}")).as_deref(),
                Some(word)
            );
        }
    }
    assert_eq!(a.digest(0), b.digest(0));
    assert_eq!((a.echoes(), b.echoes()), (0, 0));
}

/// The source's view of a receiver is reset when the receiver discards its data.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn records_discarded_by_force_are_sent_again_by_the_others() {
    let dirs = [0, 1, 2].map(|_| tempfile::tempdir().expect("a directory"));
    let nodes = start_members(&dirs, Setup::small).await;
    let (a, b, c) = (&nodes[0], &nodes[1], &nodes[2]);
    a.set(0, "of a", "1");
    c.set(0, "of c", "1");
    // Only `b` receives, so that `a` never has the writes of `c`.
    b.exchange_with(&[a, c]);
    until("it holds both", || b.all(0).len() == 2).await;
    let life = b.instance.meta().incarnation;
    b.slaveof_force(a);
    let has_new_life = || b.instance.meta().incarnation != life;
    until("the instance discards its data", has_new_life).await;
    until("it holds both again", || b.all(0).len() == 2).await;
}
