//! Instances in one process, linked over loopback, without client connections.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant as Moment};
use tandem_config::{Config, LINK_PORT_OFFSET, OnLostPlace};
use tandem_instance::Instance;
use tandem_instance::base::background::Task;
use tandem_instance::base::machine::Machine;
use tandem_instance::identity::{Meta, Peer, StoredRole, Target};
use tandem_link::Message;
use tandem_link::message::{FRAME_BYTES_MAX, FRAME_HEAD, frame_length};
use tandem_link::proof::Challenge;
use tandem_merge::{Dot, Effect, EffectWriter, NEVER, Objects, Origin, Watermarks};
use tandem_node::notify::Frontend;
use tandem_proto::status::{LinkState, LinkStatus};
use tandem_proto::{Epoch, ServerId, StoredDatabase};
use tandem_replication::Links;
use tandem_store::database::Retention;
use tandem_store::disk::{Disk, RealDisk};
use tandem_store::hold::HoldPoint;
use tandem_store::tree::Engine;
use tandem_store::{Database, Lsn, Options, Store};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Timeout for every wait.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(1);

/// Waits until `holds`; fails with `what` after [`TIMEOUT`].
pub(crate) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Moment::now() + TIMEOUT;
    while !holds() {
        assert!(Moment::now() < deadline, "timed out waiting for: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// A client port whose link port is free.
pub(crate) fn free_port() -> u16 {
    tandem_support::ports::free().expect("a free port")
}

/// The configuration of a test instance.
pub(crate) struct Setup {
    pub(crate) server_id: u32,
    pub(crate) port: u16,
    pub(crate) segment_bytes: u64,
    pub(crate) change: fn(&mut Config),
    pub(crate) disk: Arc<dyn Disk>,
}

impl Setup {
    pub(crate) fn new(server_id: u32) -> Self {
        Self {
            server_id,
            port: free_port(),
            segment_bytes: 1 << 20,
            change: |_| {},
            disk: Arc::new(RealDisk),
        }
    }

    /// Returns a setup with small segments, so that log can be purged early.
    pub(crate) fn small(server_id: u32) -> Self {
        Self {
            segment_bytes: 64 << 10,
            ..Self::new(server_id)
        }
    }

    /// Changes the configuration with this function.
    pub(crate) fn with(self, change: fn(&mut Config)) -> Self {
        Self { change, ..self }
    }

    /// Uses this port, as for a restart.
    pub(crate) fn on(self, port: u16) -> Self {
        Self { port, ..self }
    }
}

/// The thread that makes the logs of an instance durable.
struct Committer(Arc<Instance>, Option<JoinHandle<()>>);

impl Committer {
    fn start(instance: &Arc<Instance>) -> Self {
        let own = Arc::clone(instance);
        let commit = move || (own.syncer).commit(&own.store, |_| own.logs.announce_durable());
        Self(Arc::clone(instance), Some(std::thread::spawn(commit)))
    }
}

impl Drop for Committer {
    fn drop(&mut self) {
        self.0.syncer.stop();
        drop(self.1.take().map(JoinHandle::join));
    }
}

/// An instance with its links.
pub(crate) struct Node {
    pub(crate) instance: Arc<Instance>,
    pub(crate) frontend: Arc<Frontend>,
    pub(crate) links: Arc<Links>,
    pub(crate) port: u16,
    _committer: Committer,
}

impl Node {
    /// Starts the instance in `directory`. A former writer must be able to resume.
    pub(crate) async fn start(directory: &Path, setup: &Setup) -> Self {
        let node = Self::start_as_it_may(directory, setup).await;
        let is_writer = node.instance.meta().role == StoredRole::Writer;
        assert_eq!(node.instance.is_writable(), is_writer);
        node
    }

    /// Starts the instance in `directory`. A former writer resumes only if its data is intact.
    pub(crate) async fn start_as_it_may(directory: &Path, setup: &Setup) -> Self {
        let disk = Arc::clone(&setup.disk);
        let mut config = Config {
            port: setup.port,
            // The tests say when a merge begins.
            on_lost_place: OnLostPlace::Report,
            ..Config::default()
        };
        (setup.change)(&mut config);
        let options = Options {
            segment_bytes: setup.segment_bytes,
            ..Options::default()
        };
        let engine = Engine::new(8 << 20, 64);
        let store = Store::open(directory, 16, Arc::clone(&disk), engine, options, |_, _| {})
            .expect("the store opens");
        let instance = Instance::new(store, config, Machine::default(), directory)
            .expect("the identity loads");
        let server_id = ServerId(setup.server_id);
        instance
            .update(|meta| {
                if meta.server_id == ServerId::NONE {
                    meta.server_id = server_id;
                }
            })
            .expect("the identity is stored");
        if instance.meta().role == StoredRole::Writer {
            let epoch = instance.meta().epoch;
            drop(instance.resume_writer(epoch));
        }
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, setup.port + LINK_PORT_OFFSET));
        // After a restart, the aborted task of the old listener may not have ended yet.
        until("the link port is free", || {
            TcpListener::bind(address).is_ok()
        })
        .await;
        let frontend = Arc::<Frontend>::default();
        frontend.users.configure(&instance.config.read().clone());
        let links = Links::start(
            Arc::clone(&instance),
            Arc::<Frontend>::clone(&frontend),
            &[(address, false)],
        )
        .expect("listens");
        Self {
            _committer: Committer::start(&instance),
            instance,
            frontend,
            links,
            port: setup.port,
        }
    }

    pub(crate) fn target(&self) -> Target {
        Target {
            host: "127.0.0.1".to_owned(),
            port: self.port,
        }
    }

    /// Makes it a writer of the next epoch.
    pub(crate) fn promote(&self) -> Origin {
        self.instance
            .become_writer(self.instance.meta().epoch.next())
            .expect("writes")
    }

    /// Runs `SLAVEOF`. A master of a pair thereby asks for a full resync that merges.
    #[track_caller]
    pub(crate) fn slaveof(&self, source: &Self) {
        let done = self.links.slaveof("127.0.0.1", source.port, false);
        done.expect("is accepted");
    }

    /// Runs `SLAVEOF` with `force`, which discards its own data.
    #[track_caller]
    pub(crate) fn slaveof_force(&self, source: &Self) {
        let done = self.links.slaveof("127.0.0.1", source.port, true);
        done.expect("is accepted");
    }

    /// Returns the point at which it can be kept from beginning to send a full resync.
    pub(crate) fn full_resyncs(&self) -> &HoldPoint {
        self.instance.work(Task::FullResync).hold_point()
    }

    /// Makes `other` its peer.
    pub(crate) fn pair_with(&self, other: &Self) {
        self.exchange_with(&[other]);
    }

    /// Makes these the groups that it exchanges with.
    pub(crate) fn exchange_with(&self, others: &[&Self]) {
        let peer = |other: &&Self| Peer {
            target: other.target(),
            server_id: other.instance.meta().server_id,
            password: None,
        };
        let peers = others.iter().map(peer).collect();
        self.links.set_peers(peers).expect("has peers");
    }

    pub(crate) fn database(&self, number: u32) -> Arc<Database> {
        let database = self
            .instance
            .store
            .database(StoredDatabase(number))
            .expect("opens");
        Arc::clone(database.expect("exists"))
    }

    /// Runs a plain SET, appends it to the log, and notifies the links.
    pub(crate) fn set(&self, number: u32, key: &str, value: &str) -> Dot {
        let database = self.database(number);
        let mut effects = EffectWriter::default();
        effects.push(&Effect::SetString {
            key: key.as_bytes(),
            value: value.as_bytes(),
            deadline: NEVER,
            generation: 0,
            watermarks: Watermarks::default(),
        });
        let wall = self.instance.clock.now();
        let receipt = {
            let mut locked = database.lock_one(key.as_bytes(), wall).expect("locks");
            locked
                .commit(&effects)
                .expect("commits")
                .expect("is a record")
        };
        database.flush(receipt.lsn).expect("flushes");
        self.instance.logs.written.announce();
        receipt.dot
    }

    /// Runs a DEL, appends it to the log, and notifies the links.
    pub(crate) fn delete(&self, number: u32, key: &str) {
        let database = self.database(number);
        let wall = self.instance.clock.now();
        let mut locked = database.lock_one(key.as_bytes(), wall).expect("locks");
        let (existed, effects) = locked
            .draft(|draft| draft.delete(key.as_bytes()))
            .expect("reads");
        assert!(existed, "{key} is there");
        let receipt = locked.commit(&effects).expect("commits");
        drop(locked);
        database
            .flush(receipt.expect("is a record").lsn)
            .expect("flushes");
        self.instance.logs.written.announce();
    }

    /// Writes until the log is long, then removes all of it that is not needed for a restart, ignoring reservations.
    pub(crate) fn lose_log(&self, number: u32) {
        let database = self.database(number);
        let keep = Retention {
            segments_min: 1,
            bytes_max: 1,
            old_before: None,
        };
        let value = "x".repeat(4_096);
        let mut round = 0;
        loop {
            for _ in 0..32 {
                self.set(number, "filler", &value);
            }
            while !database.checkpoint().expect("checkpoints") {}
            let (removed, _) = database.purge(Lsn::MAX, keep).expect("purges");
            round += 1;
            assert!(round < 1_000, "the log never ends a segment");
            if removed > 0 && round > 1 {
                return;
            }
        }
    }

    /// Returns the digest of a database's visible content.
    pub(crate) fn digest(&self, number: u32) -> (u128, u64) {
        let database = self.database(number);
        let now = self.instance.clock.now();
        database.digest(now).expect("digests")
    }

    pub(crate) fn get(&self, number: u32, key: &str) -> Option<String> {
        let database = self.instance.store.get(StoredDatabase(number))?;
        let wall = self.instance.clock.now();
        let locked = database.lock_one(key.as_bytes(), wall).expect("locks");
        let value = locked.read(|view| {
            let value = view
                .object(key.as_bytes())?
                .string(view.now(), view.origins())?;
            Some(String::from_utf8_lossy(&value).into_owned())
        });
        value.expect("reads")
    }

    /// Every visible string of a database.
    pub(crate) fn all(&self, number: u32) -> BTreeMap<String, String> {
        let mut out = BTreeMap::new();
        let Some(database) = self.instance.store.get(StoredDatabase(number)) else {
            return out;
        };
        let origins = database.commit().history.origins.clone();
        let now = self.instance.clock.now();
        let visited = database.cells.visit_all(|_, object| {
            if let Some(value) = object.string(now, &origins) {
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                out.insert(text(object.key()), text(&value));
            }
            true
        });
        visited.expect("visits");
        out
    }

    /// Returns the highest sequence by origin.
    pub(crate) fn vector(&self, number: u32) -> BTreeMap<Origin, u64> {
        let Some(database) = self.instance.store.get(StoredDatabase(number)) else {
            return BTreeMap::new();
        };
        let commit = database.commit();
        let history = &commit.history;
        let row = |(index, row): (_, &tandem_merge::Row)| {
            Some((history.origins.origin(index)?, row.high))
        };
        history.vv.rows().filter_map(row).collect()
    }

    /// Returns the status of its only outgoing link.
    pub(crate) fn link(&self) -> LinkStatus {
        let (links, _) = self.links.status();
        links.into_iter().next().expect("it dials")
    }

    /// Waits until its outgoing link is in this state.
    pub(crate) async fn wait_for(&self, state: LinkState) {
        self.wait_for_reason(state, "").await;
    }

    /// Waits until its outgoing link is in this state, for a reason that contains `part`.
    pub(crate) async fn wait_for_reason(&self, state: LinkState, part: &str) {
        let is_so = |link: &LinkStatus| link.state == state && link.reason.contains(part);
        let what = format!("the link is {state:?} {part}");
        until(&what, || self.links.status().0.first().is_some_and(is_so)).await;
    }

    /// Returns the number of records that were sent back to their origin.
    pub(crate) fn echoes(&self) -> u64 {
        self.links
            .status()
            .1
            .iter()
            .map(|receiver| receiver.echoes)
            .sum()
    }

    /// Makes all data durable, and stops the instance.
    pub(crate) fn stop(self) {
        for database in self.instance.store.opened() {
            database.flush_all().expect("flushes");
            database.log.sync().expect("syncs");
        }
    }
}

/// Starts two masters in the first two directories, and makes each the peer of the other.
pub(crate) async fn start_pair(dirs: &[TempDir], setups: [Setup; 2]) -> [Node; 2] {
    let a = Node::start(dirs[0].path(), &setups[0]).await;
    let b = Node::start(dirs[1].path(), &setups[1]).await;
    a.promote();
    b.promote();
    a.pair_with(&b);
    b.pair_with(&a);
    [a, b]
}

/// Starts a master in each directory, with server ids from 1. They are members of one data set, but not linked.
pub(crate) async fn start_members(dirs: &[TempDir], setup: fn(u32) -> Setup) -> Vec<Node> {
    let mut nodes = Vec::new();
    for (dir, server_id) in dirs.iter().zip(1..) {
        let node = Node::start(dir.path(), &setup(server_id)).await;
        node.promote();
        let join = |meta: &mut Meta| {
            meta.members = (1..=dirs.len() as u32).map(ServerId).collect();
            meta.cluster_id = "1".repeat(40);
            meta.cluster_agreed = true;
        };
        node.instance.update(join).expect("is stored");
        nodes.push(node);
    }
    nodes
}

/// Starts a primary and its former replica, which has been promoted and has written `alone` without replicating it.
pub(crate) async fn start_diverged(dirs: &[TempDir], setup: fn(u32) -> Setup) -> [Node; 2] {
    let a = Node::start(dirs[0].path(), &setup(1)).await;
    let b = Node::start(dirs[1].path(), &setup(1)).await;
    a.promote();
    a.set(0, "shared", "1");
    b.links.follow(Epoch(1), a.target()).expect("follows");
    converged(0, &[&a, &b]).await;
    b.promote();
    b.set(0, "alone", "2");
    [a, b]
}

/// Listens in place of another instance. Returns the listener, and the target that leads to it.
pub(crate) async fn listen() -> (tokio::net::TcpListener, Target) {
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
    let listener = listener.expect("a free port");
    let port = listener.local_addr().expect("an address").port() - LINK_PORT_OFFSET;
    let host = "127.0.0.1".to_owned();
    (listener, Target { host, port })
}

/// Waits until all nodes have the same records, and checks that their visible data is equal.
pub(crate) async fn converged(number: u32, nodes: &[&Node]) {
    let deadline = Moment::now() + TIMEOUT;
    let equal = || {
        nodes
            .windows(2)
            .all(|pair| pair[0].vector(number) == pair[1].vector(number))
    };
    while !equal() {
        if Moment::now() > deadline {
            for node in nodes {
                eprintln!("{:?}\n{:?}", node.vector(number), node.links.status());
            }
            panic!("never held the same");
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    for pair in nodes.windows(2) {
        assert_eq!(pair[0].all(number), pair[1].all(number));
    }
}

/// Type and body of the next frame.
pub(crate) async fn read_message(socket: &mut (impl AsyncRead + Unpin)) -> Vec<u8> {
    let mut head = [0; FRAME_HEAD];
    socket.read_exact(&mut head).await.expect("a head");
    let mut body = vec![0; frame_length(head, FRAME_BYTES_MAX).expect("a length")];
    socket.read_exact(&mut body).await.expect("a body");
    body
}

/// Sends one message.
pub(crate) async fn send(socket: &mut (impl AsyncWrite + Unpin), message: &Message<'_>) {
    let mut bytes = Vec::new();
    message.encode(&mut bytes);
    socket.write_all(&bytes).await.expect("sends");
    socket.flush().await.expect("sends");
}

/// Accepts any peer, as a source without a secret does.
pub(crate) async fn let_in(socket: &mut TcpStream) {
    read_message(socket).await;
    let challenge = Challenge {
        version: tandem_link::Version::CURRENT,
        nonce: [0; 32],
        is_required: false,
    };
    send(socket, &Message::Challenge(challenge)).await;
    read_message(socket).await;
    send(socket, &Message::Proved(None)).await;
}
