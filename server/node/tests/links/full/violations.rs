//! A source that violates the resync protocol.

use crate::support::{Node, Setup, TIMEOUT, let_in, listen, read_message, until};
use tandem_link::message::WelcomeDatabase;
use tandem_link::{FullMode, Message, Verdict, Welcome};
use tandem_merge::{History, Origins, SparseVector, VersionVector};
use tandem_proto::{Epoch, StoredDatabase};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Answers one hello with a full resync of database 0 in `mode`, and then sends `messages`.
async fn answer_hello(listener: &TcpListener, mode: FullMode, messages: Vec<u8>) {
    let accepted = tokio::time::timeout(TIMEOUT, listener.accept());
    let (mut socket, _) = accepted.await.expect("the replica dials").expect("accepts");
    let_in(&mut socket).await;
    let body = read_message(&mut socket).await;
    let Ok(Message::Hello(hello)) = Message::decode(&body) else {
        panic!("not a hello");
    };
    let welcome = Welcome {
        cluster_id: hello.cluster_id.clone(),
        server_id: hello.server_id,
        instance_id: "0123456789abcdef".into(),
        run: 1,
        epoch: hello.epoch,
        port: 1,
        databases: vec![WelcomeDatabase {
            number: StoredDatabase(0),
            origins: Origins::default(),
            vv: VersionVector::new(),
            verdict: Verdict::Full(mode),
        }],
        lead: tandem_link::message::Lead::Unknown,
    };
    let mut bytes = Vec::new();
    Message::Welcome(Box::new(welcome)).encode(&mut bytes);
    bytes.extend_from_slice(&messages);
    socket.write_all(&bytes).await.expect("writes");
    // Drain the connection until the receiver closes it.
    let mut rest = Vec::new();
    drop(tokio::time::timeout(TIMEOUT, socket.read_to_end(&mut rest)).await);
}

fn full_begin(mode: FullMode) -> Vec<u8> {
    let mut history = Vec::new();
    History::new().encode(&mut history);
    let mut bytes = Vec::new();
    Message::FullBegin {
        database: StoredDatabase(0),
        mode,
        bytes: 0,
        history: &history,
    }
    .encode(&mut bytes);
    bytes
}

async fn ends_with(messages: Vec<u8>, text: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    let (listener, target) = listen().await;
    let node = Node::start(directory.path(), &Setup::small(1)).await;
    node.promote();
    node.set(0, "own", "v");
    node.links.follow(Epoch(1), target).expect("follows");
    answer_hello(&listener, FullMode::Rescue, messages).await;
    until(text, || node.link().reason.contains(text)).await;
    assert_eq!(
        node.get(0, "own").as_deref(),
        Some("v"),
        "the local state is kept"
    );
    assert!(!node.database(0).is_resyncing());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn another_mode_than_agreed_is_refused() {
    ends_with(full_begin(FullMode::Merge), "differs from the agreed one").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_end_without_the_scan_is_refused() {
    let mut messages = full_begin(FullMode::Rescue);
    Message::FullEnd {
        database: StoredDatabase(0),
        vv: SparseVector::default(),
    }
    .encode(&mut messages);
    ends_with(messages, "the scan ended early").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_slice_before_the_start_of_the_resync_is_refused() {
    let mut messages = Vec::new();
    Message::FullSlice {
        database: StoredDatabase(0),
        first: 0,
        last: u64::MAX,
        vv: SparseVector::default(),
        packed: &[],
    }
    .encode(&mut messages);
    ends_with(messages, "before its beginning").await;
}
