//! A peer without the secret cannot affect an instance.

use crate::support::{Node, Setup, converged, let_in, listen, read_message, send, until};
use std::net::Ipv4Addr;
use std::time::Duration;
use tandem_client::anonymous;
use tandem_config::{Config, LINK_PORT_OFFSET, Secret, password_hash};
use tandem_instance::identity::StoredRole;
use tandem_instance::socket::{self, Socket};
use tandem_link::message::WelcomeDatabase;
use tandem_link::proof::{Greeting, Side, Transcript};
use tandem_link::{Hello, HelloDatabase, Message, Refusal, RefuseCode, Verdict, Version, Welcome};
use tandem_merge::{Origin, OriginIndex, Origins, VersionVector};
use tandem_proto::status::LinkKind;
use tandem_proto::status::LinkState::Refused;
use tandem_proto::{Epoch, ServerId, StoredDatabase};
use tandem_store::SYSTEM;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

pub(crate) fn hello() -> Hello {
    Hello {
        version: Version::PREVIOUS,
        kind: LinkKind::Replica,
        cluster_id: "f".repeat(40),
        cluster_agreed: false,
        server_id: ServerId(1),
        instance_id: "0123456789abcdef".into(),
        run: 1,
        own: None,
        epoch: Epoch::NONE,
        by_hand: false,
        merges_lost_place: false,
        host: String::new(),
        port: 1,
        databases: Vec::new(),
        compares: false,
    }
}

pub(crate) async fn dial(node: &Node) -> TcpStream {
    let address = (Ipv4Addr::LOCALHOST, node.port + LINK_PORT_OFFSET);
    TcpStream::connect(address).await.expect("connects")
}

/// Sends a greeting, and returns it with the challenge.
async fn greet(socket: &mut TcpStream, version: Version) -> Transcript {
    let nonce = [0; 32];
    let greeting = Greeting { version, nonce };
    let mut bytes = Vec::new();
    greeting.encode(&mut bytes);
    socket.write_all(&bytes).await.expect("sends");
    let Ok(Message::Challenge(challenge)) = Message::decode(&read_message(socket).await) else {
        panic!("no challenge");
    };
    Transcript {
        greeting,
        challenge,
        binding: None,
    }
}

/// Proves a secret in a version without encryption, and returns the connection before the answer.
async fn prove_in_clear(node: &Node, version: Version, secret: &str) -> TcpStream {
    let mut socket = dial(node).await;
    let said = greet(&mut socket, version).await;
    let proof = said.prove(Side::Receiver, secret.as_bytes());
    send(&mut socket, &Message::Proofs(vec![proof])).await;
    socket
}

/// Like [`prove_in_clear`], with encryption.
async fn prove(node: &Node, secret: &str) -> Socket {
    let mut socket = dial(node).await;
    let mut said = greet(&mut socket, Version::CURRENT).await;
    let socket = socket::encrypt_dialled(Socket::Left(socket)).await;
    let mut socket = socket.expect("is encrypted");
    said.binding = socket::binding(&socket).expect("has a session");
    let proof = said.prove(Side::Receiver, secret.as_bytes());
    send(&mut socket, &Message::Proofs(vec![proof])).await;
    socket
}

async fn expect_proof(socket: &mut (impl AsyncRead + Unpin)) {
    let answer = read_message(socket).await;
    let answer = Message::decode(&answer);
    assert!(matches!(answer, Ok(Message::Proved(Some(_)))), "{answer:?}");
}

pub(crate) async fn refusal(socket: &mut (impl AsyncRead + Unpin)) -> Refusal {
    match Message::decode(&read_message(socket).await).expect("a message") {
        Message::Refuse(refusal) => refusal,
        other => panic!("not refused: {other:?}"),
    }
}

async fn node(directory: &std::path::Path, change: fn(&mut Config)) -> Node {
    let node = Node::start(directory, &Setup::new(1).with(change)).await;
    node.promote();
    node
}

fn with_password(config: &mut Config) {
    config.requirepass = Secret::new("right");
    config.masterauth = Secret::new("right");
}

fn with_link_secret(config: &mut Config) {
    with_password(config);
    config.link_secret = Secret::new("of the links");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_oversized_hello_is_refused_by_its_header() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), with_password).await;
    let mut frame = Vec::new();
    let mut long = hello();
    long.databases = vec![HelloDatabase {
        number: StoredDatabase(0),
        origins: Origins::default(),
        vv: VersionVector::new(),
        requested_resync: None,
    }];
    Message::Hello(Box::new(long)).encode(&mut frame);
    // The frame announces 15 MB, which are never sent.
    frame[..4].copy_from_slice(&15_000_000_u32.to_le_bytes());
    let mut socket = dial(&node).await;
    socket.write_all(&frame).await.expect("sends");
    let ended = tokio::time::timeout(Duration::from_secs(4), socket.read(&mut [0])).await;
    assert!(matches!(ended, Ok(Ok(0) | Err(_))), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_wrong_proof_counts_as_a_failed_login() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), with_password).await;
    let mut socket = prove(&node, "wrong").await;
    assert_eq!(refusal(&mut socket).await.code, RefuseCode::Auth);
    assert!(node.frontend.failures.count() > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_hello_with_the_secret_may_list_all_databases_with_many_origins() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), with_password).await;
    let mut origins = Origins::default();
    for incarnation in 0..3_100 {
        origins.intern(Origin {
            server_id: ServerId(1 << 30),
            epoch: Epoch(1 << 60),
            incarnation,
        });
    }
    let database = |number| HelloDatabase {
        number,
        origins: origins.clone(),
        vv: VersionVector::new(),
        requested_resync: None,
    };
    let mut long = hello();
    long.databases = (0..=SYSTEM.0).map(StoredDatabase).map(database).collect();
    let mut frame = Vec::new();
    Message::Hello(Box::new(long)).encode(&mut frame);
    assert!(frame.len() > 16 << 20);
    let mut socket = prove(&node, "right").await;
    expect_proof(&mut socket).await;
    socket.write_all(&frame).await.expect("sends");
    socket.flush().await.expect("sends");
    let answer = read_message(&mut socket).await;
    let answer = Message::decode(&answer);
    assert!(matches!(answer, Ok(Message::Welcome(_))), "{answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn idle_connections_do_not_lock_out_a_receiver() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let source = node(dirs[0].path(), with_password).await;
    source.set(0, "k", "v");
    let mut silent = Vec::new();
    for _ in 0..400 {
        silent.push(dial(&source).await);
    }
    let setup = Setup::new(1).with(with_password);
    let receiver = Node::start(dirs[1].path(), &setup).await;
    receiver.slaveof(&source);
    converged(0, &[&source, &receiver]).await;
    drop(silent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_link_secret_replaces_the_password_and_both_sides_prove_it() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let source = node(dirs[0].path(), with_link_secret).await;
    source.set(0, "k", "v");
    let setup = Setup::new(1).with(with_password);
    let receiver = Node::start(dirs[1].path(), &setup).await;
    let refused = |text| receiver.wait_for_reason(Refused, text);
    receiver.slaveof(&source);
    refused("wrong or no `link-secret`").await;
    // Conversely, the receiver rejects a source that knows only the client password.
    with_link_secret(&mut receiver.instance.config.write());
    source.instance.config.write().link_secret = None;
    refused("the source's `requirepass`").await;
    assert_eq!(receiver.get(0, "k"), None);
    // During a rotation, either secret is accepted.
    {
        let mut config = source.instance.config.write();
        config.link_secret = Secret::new("another");
        config.link_secret_previous = Secret::new("of the links");
    }
    converged(0, &[&source, &receiver]).await;
}

/// During a rolling upgrade, the previous release dials this one.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_previous_release_is_linked_without_encryption() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), with_password).await;
    let mut socket = prove_in_clear(&node, Version::PREVIOUS, "right").await;
    expect_proof(&mut socket).await;
    send(&mut socket, &Message::Hello(Box::new(hello()))).await;
    let answer = read_message(&mut socket).await;
    assert!(matches!(Message::decode(&answer), Ok(Message::Welcome(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_source_that_refuses_the_greeting_never_gets_the_password() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), with_password).await;
    let (listener, target) = listen().await;
    node.links.follow(Epoch(1), target).expect("follows");
    for _ in 0..2 {
        let (mut socket, _) = listener.accept().await.expect("is dialled");
        let first = read_message(&mut socket).await;
        assert!(!first.windows(5).any(|it| it == b"right"));
        let refusal = Refusal::new(RefuseCode::Format, "link protocol 1 only");
        send(&mut socket, &Message::Refuse(refusal)).await;
    }
    node.wait_for_reason(Refused, "link protocol 1 only").await;
}

/// A party between two instances could otherwise pass their proofs on, and read everything after them.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_proof_is_invalid_in_another_session() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let source = node(dirs[0].path(), with_link_secret).await;
    let receiver = node(dirs[1].path(), with_link_secret).await;
    let (listener, target) = listen().await;
    receiver.links.follow(Epoch(1), target).expect("follows");
    let (mut near, _) = listener.accept().await.expect("is dialled");
    let mut far = dial(&source).await;
    let mut bytes = Vec::new();
    let greeting = Greeting::decode(&read_message(&mut near).await);
    greeting.expect("a greeting").encode(&mut bytes);
    far.write_all(&bytes).await.expect("sends");
    let challenge = read_message(&mut far).await;
    send(&mut near, &Message::decode(&challenge).expect("a message")).await;
    let mut near = anonymous::accept(near).await.expect("is encrypted");
    let mut far = anonymous::connect(far).await.expect("is encrypted");
    let proofs = read_message(&mut near).await;
    send(&mut far, &Message::decode(&proofs).expect("a message")).await;
    assert_eq!(refusal(&mut far).await.code, RefuseCode::Auth);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_hash_of_a_password_does_not_replace_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), |_| {}).await;
    let config =
        Config::load(&["--user", "default", "on", ">right", "~*", "+@all"].map(String::from));
    node.frontend.users.configure(&config.expect("is valid"));
    let hash = password_hash(b"right");
    let mut socket = prove_in_clear(&node, Version::PREVIOUS, &hash).await;
    assert_eq!(refusal(&mut socket).await.code, RefuseCode::Auth);
    let mut socket = prove(&node, &hash).await;
    expect_proof(&mut socket).await;
    let guess = Secret::new(&hash).expect("is not empty");
    send(&mut socket, &Message::Password(guess)).await;
    assert_eq!(refusal(&mut socket).await.code, RefuseCode::Auth);
}

/// An unauthenticated source cannot stop a master by claiming that a clone has written under its origin.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_clone_is_believed_only_from_a_side_that_proved_the_secret() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), with_password).await;
    let life = node.promote();
    node.set(0, "k", "v");
    let (listener, target) = listen().await;
    let peer = tandem_instance::identity::Peer {
        target,
        server_id: ServerId(2),
        password: None,
    };
    node.links.set_peers(vec![peer]).expect("has a peer");
    let (mut socket, _) = listener.accept().await.expect("is dialled");
    let_in(&mut socket).await;
    let Ok(Message::Hello(hello)) = Message::decode(&read_message(&mut socket).await) else {
        panic!("not a hello");
    };
    let (mut origins, mut vv) = (Origins::default(), VersionVector::new());
    origins.intern(life);
    vv.raise(OriginIndex(0), 1_000_000);
    let welcome = Welcome {
        cluster_id: hello.cluster_id,
        server_id: ServerId(2),
        instance_id: "fedcba9876543210".into(),
        run: 1,
        epoch: Epoch(1),
        port: 1,
        databases: vec![WelcomeDatabase {
            number: StoredDatabase(0),
            origins,
            vv,
            verdict: Verdict::Partial,
        }],
        lead: tandem_link::message::Lead::Unknown,
    };
    send(&mut socket, &Message::Welcome(Box::new(welcome))).await;
    until("is refused", || node.link().reason.contains("clone")).await;
    assert!(node.instance.is_writable());
    assert_eq!(node.instance.meta().role, StoredRole::Writer);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_proof_cannot_be_replayed() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), with_link_secret).await;
    let mut nonces = Vec::new();
    for _ in 0..2 {
        let challenge = greet(&mut dial(&node).await, Version::CURRENT)
            .await
            .challenge;
        assert!(challenge.is_required);
        nonces.push(challenge.nonce);
    }
    assert_ne!(nonces[0], nonces[1]);
}
