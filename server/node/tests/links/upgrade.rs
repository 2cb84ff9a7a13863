//! Release 0.1.0 never receives packed JSON, and does not stop the writes.

use crate::support::{Node, Setup, converged, read_message, send, until};
use crate::unauthenticated::{dial, hello, refusal};
use tandem_link::backup::Export;
use tandem_link::proof::Greeting;
use tandem_link::{Hello, Message, Version};
use tandem_merge::Kind;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

/// Writes a document, and returns whether it was allowed to be packed.
fn save(node: &Node) -> bool {
    let database = node.database(0);
    let mut locked = database
        .lock_one(b"k", node.instance.clock.now())
        .expect("locks");
    let drafted = locked.draft(|draft| {
        draft.put(b"k", Kind::Json, b"", b"\x001");
        draft.packs_json()
    });
    let (is_packed, effects) = drafted.expect("drafts");
    locked.commit(&effects).expect("commits");
    is_packed
}

/// Sends the hello of a replica of release 0.1.0.
async fn link_earlier(node: &Node) -> TcpStream {
    let version = Version::MODULE_TYPES;
    let mut socket = dial(node).await;
    let mut bytes = Vec::new();
    Greeting {
        format: version.format(),
        nonce: [0; 32],
    }
    .encode(&mut bytes);
    socket.write_all(&bytes).await.expect("sends");
    read_message(&mut socket).await;
    send(&mut socket, &Message::Proofs(Vec::new())).await;
    read_message(&mut socket).await;
    let hello = Hello { version, ..hello() };
    send(&mut socket, &Message::Hello(Box::new(hello))).await;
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

fn has_barrier_in_backup(node: &Node) -> bool {
    let mut frames = Vec::new();
    let mut export = Export::begin(&node.database(0), &mut frames).expect("begins");
    while export.step(&mut frames).expect("reads") {}
    String::from_utf8_lossy(&frames).contains("packed JSON")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_new_group_packs_at_once_and_all_of_it_refuses_the_earlier_release() {
    let directories = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let [primary, replica] = start_group(&directories).await;
    assert!(save(&primary));
    primary.set(0, "last", "1");
    until("has arrived", || replica.get(0, "last").is_some()).await;
    for node in [&primary, &replica] {
        let refused = refusal(&mut link_earlier(node).await).await;
        assert!(refused.reason.contains("packed JSON"), "{refused}");
        assert!(has_barrier_in_backup(node));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_earlier_release_behind_another_instance_defers_packing_across_a_restart() {
    let directories = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let [primary, replica] = start_group(&directories).await;
    let _socket = link_earlier(&replica).await;
    until("has heard of it", || !primary.instance.meta().is_upgraded).await;
    assert!(!save(&primary));
    assert!(!has_barrier_in_backup(&primary));
    replica.stop();
    primary.stop();
    let primary = Node::start(directories[0].path(), &Setup::new(1)).await;
    assert!(primary.instance.store.packing().is_deferred());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_link_to_the_earlier_release_ends_before_a_packed_record() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(directory.path(), &Setup::new(1)).await;
    node.promote();
    let mut socket = link_earlier(&node).await;
    read_message(&mut socket).await;
    // This stands for another master that has not heard of the receiver.
    node.instance.store.packing().allow();
    assert!(save(&node));
    node.set(0, "last", "1");
    loop {
        match Message::decode(&read_message(&mut socket).await).expect("decodes") {
            Message::Bye { reason } => break assert!(reason.contains("packed JSON"), "{reason}"),
            message => assert!(!matches!(message, Message::Records { .. })),
        }
    }
}
