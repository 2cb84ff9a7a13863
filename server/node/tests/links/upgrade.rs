//! New records wait for the previous release, which never receives them. Older releases are refused.

use crate::support::{Node, Setup, converged, read_message, send, until};
use crate::unauthenticated::{dial, hello, refusal};
use tandem_instance::level::CURRENT;
use tandem_link::proof::Greeting;
use tandem_link::{Message, RefuseCode, Version};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

async fn greet(node: &Node, version: Version) -> TcpStream {
    let mut socket = dial(node).await;
    let mut bytes = Vec::new();
    let nonce = [0; 32];
    Greeting { version, nonce }.encode(&mut bytes);
    socket.write_all(&bytes).await.expect("sends");
    socket
}

/// Sends the hello of a replica of the previous release.
async fn link_previous(node: &Node) -> TcpStream {
    let mut socket = greet(node, Version::PREVIOUS).await;
    read_message(&mut socket).await;
    send(&mut socket, &Message::Proofs(Vec::new())).await;
    read_message(&mut socket).await;
    send(&mut socket, &Message::Hello(Box::new(hello()))).await;
    socket
}

/// Starts a primary and its replica.
async fn start_group(directories: &[tempfile::TempDir; 2]) -> [Node; 2] {
    let primary = Node::start(directories[0].path(), &Setup::new(1)).await;
    let replica = Node::start(directories[1].path(), &Setup::new(1)).await;
    primary.promote();
    replica.slaveof(&primary);
    primary.set(0, "first", "1");
    converged(0, &[&primary, &replica]).await;
    [primary, replica]
}

fn admits_new_records(node: &Node) -> bool {
    let (level, now) = (&node.instance.level, node.instance.clock.now());
    level
        .admits_new_records(&node.database(0), now)
        .expect("is a writer")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_older_release_is_refused_with_the_remedy() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(directory.path(), &Setup::new(1)).await;
    for version in 1..Version::PREVIOUS.0 {
        let refusal = refusal(&mut greet(&node, Version(version)).await).await;
        assert_eq!(refusal.code, RefuseCode::Format);
        assert!(refusal.reason.contains("upgrade the older instance"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_previous_release_behind_another_instance_is_awaited_by_name_and_across_a_restart() {
    let directories = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let [primary, replica] = start_group(&directories).await;
    let _link = link_previous(&replica).await;
    until("has heard of it", || {
        primary.instance.meta().level < CURRENT
    })
    .await;
    assert_eq!(primary.instance.level.status(0).awaited, "127.0.0.1:1");
    assert!(!admits_new_records(&primary));
    replica.stop();
    primary.stop();
    let primary = Node::start(directories[0].path(), &Setup::new(1)).await;
    assert!(primary.instance.level.is_waiting());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_learns_the_wait_from_its_primary() {
    let directories = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let [primary, replica] = start_group(&directories).await;
    let _link = link_previous(&primary).await;
    until("has heard of it", || replica.instance.level.is_waiting()).await;
    assert_eq!(replica.instance.level.status(0).awaited, "127.0.0.1:1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn every_copy_of_a_new_record_refuses_the_previous_release() {
    let directories = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let [primary, replica] = start_group(&directories).await;
    assert!(admits_new_records(&primary));
    primary.set(0, "second", "2");
    converged(0, &[&primary, &replica]).await;
    for node in [&primary, &replica] {
        let refusal = refusal(&mut link_previous(node).await).await;
        assert!(refusal.reason.contains("cannot read; upgrade it"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_link_to_the_previous_release_ends_before_a_new_record() {
    let directories = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let [primary, replica] = start_group(&directories).await;
    let mut link = link_previous(&replica).await;
    read_message(&mut link).await;
    // As a master does that has not heard of the wait.
    let (now, mark) = (
        primary.instance.clock.now(),
        tandem_store::mark::Mark::Level(CURRENT),
    );
    primary
        .database(0)
        .append_mark(now, mark)
        .expect("is a writer");
    primary.set(0, "second", "unreadable");
    loop {
        let frame = read_message(&mut link).await;
        assert!(!frame.array_windows().any(|it| it == b"unreadable"));
        if let Ok(Message::Bye { reason }) = Message::decode(&frame) {
            return assert!(reason.contains("upgrade it"), "{reason}");
        }
    }
}
