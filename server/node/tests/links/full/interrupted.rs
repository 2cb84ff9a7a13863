//! Full resyncs that are interrupted on either side.

use super::{SLOW, fill, loaded, slowly, took};
use crate::support::{Node, Setup, TIMEOUT, converged, listen, until};
use std::net::Ipv4Addr;
use tandem_config::LINK_PORT_OFFSET;
use tandem_proto::status::LinkState::{Connecting, FullResync, LostPlace, Streaming};
use tandem_proto::{Epoch, StoredDatabase};
use tandem_store::tree::{Engine, Tree};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// Waits until a part of the state has arrived, and slows the rest down so that it outlasts the stop of a node.
async fn begun(node: &Node) {
    node.wait_for_reason(FullResync, "bytes received").await;
    node.instance.config.write().throttle_bytes_per_second = SLOW / 4;
    assert!(node.database(0).is_resyncing());
    assert!(node.link().transfer.is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "long"]
async fn a_resync_continues_after_its_source_stops() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let primary = loaded(dirs[0].path(), 1).await;
    let again = Setup::small(1).on(primary.port);
    let slow = Setup::small(0).with(slowly);
    let replica = Node::start(dirs[1].path(), &slow).await;
    let (listener, relayed) = listen().await;
    replica.links.follow(Epoch(1), relayed).expect("follows");
    let port = primary.port;
    cut_in_the_middle(&listener, port, &replica).await;
    primary.stop();
    replica.wait_for(Connecting).await;
    assert_eq!(replica.link().transfer, None);
    assert!(replica.all(0).is_empty(), "the old state is intact");
    replica.instance.config.write().throttle_bytes_per_second = 0;
    let primary = Node::start(dirs[0].path(), &again).await;
    let relaying = tokio::spawn(async move { relay(&listener, port, u64::MAX).await });
    primary.set(0, "back", "v");
    converged(0, &[&primary, &replica]).await;
    assert_eq!(primary.digest(0), replica.digest(0));
    took(&replica, 1).await;
    assert_eq!(primary.links.served().0, 0, "no scan has begun again");
    relaying.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_receiver_that_stops_during_a_resync_keeps_its_old_state() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let primary = loaded(dirs[0].path(), 1).await;
    let mut setup = Setup::small(2);
    setup.change = slowly;
    let other = Node::start(dirs[1].path(), &setup).await;
    other.promote();
    fill(&other, 0, 100, "own");
    let old = other.all(0);
    primary.pair_with(&other);
    other.pair_with(&primary);
    other.wait_for(LostPlace).await;
    other.slaveof(&primary);
    begun(&other).await;
    other.stop();
    setup.change = |_| {};
    let other = Node::start(dirs[1].path(), &setup).await;
    assert_eq!(other.all(0), old);
    assert!(other.instance.is_writable(), "it goes on as it was");
    other.wait_for(LostPlace).await;
    other.slaveof(&primary);
    converged(0, &[&primary, &other]).await;
    assert_eq!(primary.digest(0), other.digest(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_partly_discarded_state_is_replaced_after_a_restart() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let a = loaded(dirs[0].path(), 1).await;
    let setup = Setup::small(2);
    let b = Node::start(dirs[1].path(), &setup).await;
    b.promote();
    b.set(0, "own", "b");
    let before = b.instance.meta().incarnation;
    a.pair_with(&b);
    b.pair_with(&a);
    b.wait_for(LostPlace).await;
    a.full_resyncs().hold();
    // Simulate a crash between the switches of two databases.
    b.instance
        .update(|meta| meta.unfinished_resync = true)
        .expect("is stored");
    b.stop();
    let b = Node::start_as_it_may(dirs[1].path(), &setup).await;
    assert!(!b.instance.is_writable(), "its data is incomplete");
    a.full_resyncs().release();
    converged(0, &[&a, &b]).await;
    until("it writes again", || b.instance.is_writable()).await;
    assert!(!b.instance.meta().unfinished_resync);
    b.wait_for(Streaming).await;
    assert_ne!(b.instance.meta().incarnation, before);
    took(&b, 1).await;
    b.set(0, "new", "b");
    converged(0, &[&a, &b]).await;
    assert_eq!(a.digest(0), b.digest(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_promotion_during_a_resync_keeps_the_old_state() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let primary = Node::start(dirs[0].path(), &Setup::small(1)).await;
    primary.promote();
    let mut setup = Setup::small(0);
    let replica = Node::start(dirs[1].path(), &setup).await;
    replica
        .links
        .follow(Epoch(1), primary.target())
        .expect("follows");
    primary.set(0, "old", "v");
    converged(0, &[&primary, &replica]).await;
    replica.stop();
    fill(&primary, 0, 1_500, "k");
    primary.lose_log(0);
    setup.change = slowly;
    let replica = Node::start(dirs[1].path(), &setup).await;
    begun(&replica).await;
    primary.stop();
    replica.instance.become_writer(Epoch(9)).expect("writes");
    replica.set(0, "alive", "v");
    until("the resync is given up", || {
        !replica.database(0).is_resyncing()
    })
    .await;
    assert_eq!(
        replica.all(0).into_keys().collect::<Vec<_>>(),
        ["alive", "old"]
    );
    assert!(replica.instance.is_writable());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_instance_without_data_is_not_promoted_during_a_resync() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let primary = loaded(dirs[0].path(), 1).await;
    let slow = Setup::small(0).with(slowly);
    let replica = Node::start(dirs[1].path(), &slow).await;
    replica
        .links
        .follow(Epoch(1), primary.target())
        .expect("follows");
    begun(&replica).await;
    let refused = replica
        .instance
        .become_writer(Epoch(9))
        .expect_err("is refused");
    assert!(
        refused.to_string().contains("resync is incomplete"),
        "{refused}"
    );
    replica.instance.config.write().throttle_bytes_per_second = 0;
    converged(0, &[&primary, &replica]).await;
    until("the replica is eligible for promotion", || {
        replica.instance.not_eligible().is_none()
    })
    .await;
}

/// Passes links on to the source with this client port, until it has cut one after `bytes_max` from the source.
async fn relay(listener: &TcpListener, port: u16, bytes_max: u64) {
    loop {
        let (mut receiver, _) = listener.accept().await.expect("accepts");
        let address = (Ipv4Addr::LOCALHOST, port + LINK_PORT_OFFSET);
        let mut source = TcpStream::connect(address).await.expect("connects");
        let (mut from_receiver, mut to_receiver) = receiver.split();
        let (from_source, mut to_source) = source.split();
        let mut from_source = from_source.take(bytes_max);
        let answering = async {
            drop(copy(&mut from_source, &mut to_receiver).await);
            drop(to_receiver.shutdown().await);
            // Closing before the receiver could discard bytes that it has not read.
            std::future::pending::<()>().await;
        };
        tokio::select! {
            ended = copy(&mut from_receiver, &mut to_source) => drop(ended),
            () = answering => {}
        }
        if from_source.limit() == 0 {
            return;
        }
    }
}

/// Relays a part of a full resync, and waits until the receiver has paused it.
async fn cut_in_the_middle(listener: &TcpListener, port: u16, receiver: &Node) {
    let cut = timeout(TIMEOUT, relay(listener, port, 400_000)).await;
    cut.expect("the transfer is cut");
    let paused = &receiver.links.endpoint().paused;
    until("the resync is paused", || {
        paused.moved_ms(StoredDatabase(0)).is_some()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_refill_continues_after_its_source_stops() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let primary = loaded(dirs[0].path(), 1).await;
    let again = Setup::small(1).on(primary.port);
    let replica = Node::start(dirs[1].path(), &Setup::small(0)).await;
    replica
        .links
        .follow(Epoch(1), primary.target())
        .expect("follows");
    converged(0, &[&primary, &replica]).await;
    replica.wait_for(Streaming).await;
    until("the copy is complete", || {
        replica.instance.not_eligible().is_none()
    })
    .await;
    let name = replica.database(0).cells.tree().name();
    let (listener, relayed) = listen().await;
    let stored = replica.instance.update(|meta| meta.follow = Some(relayed));
    stored.expect("is stored");
    replica.stop();
    // No table is left to repair, and the refill has to transfer all keys.
    let tree = dirs[1].path().join("db0").join(name);
    std::fs::remove_dir_all(&tree).expect("removes");
    Tree::create(&Engine::new(1 << 20, 8), &tree).expect("creates");
    std::fs::write(tree.join("DAMAGED"), "lost").expect("writes");

    let replica = Node::start(dirs[1].path(), &Setup::small(0).with(slowly)).await;
    let port = primary.port;
    cut_in_the_middle(&listener, port, &replica).await;
    assert!(replica.instance.damage().is_some());
    primary.stop();
    replica.instance.config.write().throttle_bytes_per_second = 0;
    let primary = Node::start(dirs[0].path(), &again).await;
    let relaying = tokio::spawn(async move { relay(&listener, port, u64::MAX).await });
    until("it is refilled", || replica.instance.damage().is_none()).await;
    assert_eq!(primary.digest(0), replica.digest(0));
    assert_eq!(primary.links.served().0, 0, "no scan has begun again");
    relaying.abort();
}
