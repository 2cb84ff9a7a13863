//! State that all links of an instance share.

use super::audit_progress::Audits;
use super::call_state::CallState;
use super::client_state::ClientState;
use super::clones::Runs;
use super::downstream::Downstream;
use super::outbox::Waiting;
use super::peer_table::PeerTable;
use super::repair_state::RepairState;
use super::reservations;
use super::scan;
use super::seen_messages::SeenMessages;
use super::upstream::{Request, Upstream};
use super::voter_links::VoterLinks;
use crate::transport::wire::WireError;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tandem_config::{LinkSecrets, OnLostPlace};
use tandem_instance::Instance;
use tandem_instance::base::background::Task;
use tandem_instance::base::live::LiveSet;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_instance::base::random::random_u64;
use tandem_instance::identity::Target;
use tandem_instance::level;
use tandem_link::Endpoint;
use tandem_link::Message;
use tandem_link::endpoint::Permits;
use tandem_link::message::SYNC_WANTED;
use tandem_link::reservations::PRESENCE_MS;
use tandem_link::source::Receiver;
use tandem_link::source::{BatchSizes, SourceSettings};
use tandem_lock::{Mutex, order};
use tandem_merge::Origin;
use tandem_proto::status::{InstanceStatus, LinkKind};
use tandem_proto::{Backoff, StoredDatabase};
use tandem_store::{Lsn, StoreError};
use tokio::sync::Notify;

/// The pause between attempts to connect.
pub(crate) const REDIAL: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Returns the status of this instance, for the others that call it.
pub type Describe = Box<dyn Fn() -> Option<InstanceStatus> + Send + Sync>;

pub struct Shared {
    pub instance: Arc<Instance>,
    pub(crate) clients: Arc<dyn ClientState>,
    pub endpoint: Arc<Endpoint>,
    pub(crate) runtime: tokio::runtime::Handle,
    pub(crate) receivers: Mutex<Vec<Arc<Downstream>>, order::Receivers>,
    /// Those of the receivers that follow this instance as their leader.
    pub(crate) voter_links: VoterLinks,
    /// The shards that fetch a partition, by its number. The log is kept while their sessions last.
    pub tunnels: Mutex<BTreeMap<StoredDatabase, LiveSet<Receiver>>>,
    pub dials: Mutex<Vec<Arc<Upstream>>, order::Dials>,
    /// The links that are receiving all that they should, also from other clusters.
    pub sources: Mutex<LiveSet<Arc<Upstream>>>,
    /// The request of a running `REPLICAOF`, until a link has taken it.
    pub(crate) requested: Mutex<Option<Request>, order::Requested>,
    /// The comparisons with the data of receivers.
    pub(crate) audits: Arc<Audits>,
    /// Wakes the links that have sent the whole journal of conflicts.
    pub(crate) conflict_added: Arc<Notify>,
    /// Run ids of other masters, for detecting clones.
    pub(crate) runs: Mutex<Runs>,
    /// Ensures that only one link continues an interrupted full resync.
    pub(crate) unfinished: Permits,
    /// Instances from which a handover is in progress, and whether another one must follow.
    pub(crate) pulling: Mutex<Vec<(Target, bool)>>,
    /// Published messages that have arrived.
    pub(crate) seen_messages: Mutex<SeenMessages, order::SeenMessages>,
    /// Number of received records that were present already.
    pub(crate) duplicates: AtomicU64,
    /// Number of links that began a full resync of a database that had keys.
    pub refills: AtomicU64,
    pub(crate) repair: RepairState,
    pub(crate) calls: CallState,
    pub(crate) peer_table: PeerTable,
    /// Not set in the relay of `tandem hub`, which has no status.
    pub describe: OnceLock<Describe>,
    /// Size of the copies that have restored damaged ranges.
    pub repaired_bytes: AtomicU64,
    /// Uptime in milliseconds at which `DEBUG CUT-LINKS` ends; 0 if it was never used.
    pub(crate) cut_until_ms: AtomicU64,
    /// Limits log lines about refused receivers.
    pub(crate) refusals: LogLimiter,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared")
            .field("endpoint", &self.endpoint)
            .finish_non_exhaustive()
    }
}

/// Current settings of links.
#[derive(Debug, Clone)]
pub struct Settings {
    pub(crate) port: u16,
    pub(crate) announce_host: String,
    pub(crate) announce_port: u16,
    pub(crate) secrets: LinkSecrets,
    pub(crate) timeout: Duration,
    pub(crate) source: SourceSettings,
    /// Time for which a source that has caught up collects records before it sends again.
    pub(crate) gather_time: Option<Duration>,
    pub(crate) throttle: u64,
    pub(crate) merges_lost_place: bool,
}

/// Interval of pings in both directions.
pub(crate) const PING_PERIOD: Duration = Duration::from_secs(1);

impl Shared {
    pub fn new(instance: Arc<Instance>, clients: Arc<dyn ClientState>) -> Self {
        let reservations = reservations::load(&instance);
        let full_resyncs_max = instance.config.read().max_rsync_parallel_num as usize;
        let mut endpoint = Endpoint::new(random_u64(), reservations, full_resyncs_max);
        endpoint.full_resyncs.hold_point = instance.work(Task::FullResync).hold_point().clone();
        let endpoint = endpoint.with_quorum(Arc::clone(&instance.quorum));
        let directory = instance.config.read().dir.clone();
        let conflict_added = Arc::new(Notify::new());
        let links = Arc::clone(&conflict_added);
        let journal = instance.store.conflicts();
        journal.set_on_entry(Box::new(move || links.notify_waiters()));
        if instance.meta().level < level::CURRENT {
            let awaited = "the reports of other instances".to_owned();
            instance.level.expect(awaited, uptime_ms());
        }
        Self {
            instance,
            clients,
            endpoint: Arc::new(endpoint),
            runtime: tokio::runtime::Handle::current(),
            receivers: Mutex::default(),
            voter_links: VoterLinks::default(),
            tunnels: Mutex::default(),
            dials: Mutex::default(),
            sources: Mutex::default(),
            requested: Mutex::default(),
            audits: Arc::new(Audits::load(&directory)),
            conflict_added,
            runs: Mutex::default(),
            unfinished: Permits::new(1),
            pulling: Mutex::default(),
            seen_messages: Mutex::new(SeenMessages::new(random_u64())),
            duplicates: AtomicU64::new(0),
            refills: AtomicU64::default(),
            repair: RepairState::default(),
            calls: CallState::new(),
            peer_table: PeerTable::default(),
            describe: OnceLock::new(),
            repaired_bytes: AtomicU64::default(),
            cut_until_ms: AtomicU64::new(0),
            refusals: LogLimiter::new(),
        }
    }

    /// Fails while `DEBUG CUT-LINKS` simulates a network partition.
    pub(crate) fn check_not_cut(&self) -> Result<(), WireError> {
        let until_ms = self.cut_until_ms.load(Ordering::Relaxed);
        if until_ms > 0 && uptime_ms() < until_ms {
            return Err(WireError::Cut);
        }
        Ok(())
    }

    pub(crate) fn settings(&self) -> Settings {
        let config = self.instance.config.read();
        Settings {
            port: config.client_port(),
            announce_host: config.replica_announce_ip.clone().unwrap_or_default(),
            announce_port: config.replica_announce_port.unwrap_or(config.client_port()),
            secrets: config.link_secrets(),
            timeout: config.repl_timeout.max(Duration::from_millis(500)),
            source: SourceSettings {
                window_bytes: config.sync_window(),
                sizes: BatchSizes::default(),
                begin_scan: scan::begin,
            },
            gather_time: None,
            throttle: config.throttle_bytes_per_second,
            merges_lost_place: config.on_lost_place == OnLostPlace::Merge,
        }
    }

    /// Returns the settings for dialling an address, with the password of the peer there.
    pub(crate) fn settings_for(&self, target: &Target) -> Settings {
        let mut settings = self.settings();
        if let Some(password) = self.instance.peer_password(target) {
            settings.secrets.given.insert(0, password);
        }
        settings
    }

    /// Whether this instance calls others. Without an operator, only the instances of a quorum and the masters that they have
    /// called do.
    /// The relay of `tandem hub` finds its members by itself.
    pub(crate) fn seeks_neighbours(&self) -> bool {
        let instance = &self.instance;
        if instance.config.read().hub {
            return tandem_config::deployment::name().is_some();
        }
        instance.is_managed()
            || instance.has_listed_voters()
            || instance.quorum.is_member()
            || (instance.is_shared() && !instance.neighbours.all().is_empty())
    }

    /// Updates and stores the reservations. After an error, the next call tries to store them
    /// again.
    pub(crate) fn review_reservations(&self) -> io::Result<()> {
        let receivers: Vec<_> = {
            let all = self.receivers.lock();
            all.iter().map(|one| Arc::clone(&one.receiver)).collect()
        };
        reservations::review(&self.instance, &self.endpoint, &receivers)
    }

    /// Returns the linked receivers of one kind that have answered lately.
    pub fn present(&self, kind: LinkKind) -> Vec<Arc<Receiver>> {
        let all = self.receivers.lock();
        let all = all.iter().map(|one| Arc::clone(&one.receiver));
        all.filter(|one| one.kind == kind && one.idle_ms(now()) <= PRESENCE_MS)
            .collect()
    }

    /// Asks the replicas and peers to sync databases as soon as they have them up to these LSNs.
    pub fn request_syncs(&self, ends: &[(StoredDatabase, Lsn)]) {
        let mut frame = Vec::new();
        let (clock_ms, asked_ms) = (now().wall_ms, SYNC_WANTED);
        Message::Pong { clock_ms, asked_ms }.encode(&mut frame);
        let frame: Arc<[u8]> = frame.into();
        for downstream in self.receivers.lock().iter().filter(|it| it.outbox.is_open) {
            for &(database, lsn) in ends {
                if downstream.receiver.durable_lsn(database) < lsn {
                    let frame = Arc::clone(&frame);
                    downstream.outbox.add(Waiting {
                        database,
                        lsn,
                        frame,
                    });
                    downstream.wake.notify_one();
                }
            }
        }
    }

    /// Returns the origin under which this instance writes.
    pub fn own(&self) -> Option<Origin> {
        self.instance.current_origin()
    }

    /// Repeats the handshakes that have described local data, after it has changed in another way than by records.
    pub fn restart_links(&self) {
        self.endpoint.begin_run();
        self.instance.bump();
        let receivers = self.receivers.lock();
        for one in receivers
            .iter()
            .filter(|it| it.receiver.kind == LinkKind::Peer)
        {
            one.close("a partition was removed");
        }
    }

    /// Applies the users, duplications and shards in the system database.
    pub(crate) fn load_system_state(&self) -> Result<(), StoreError> {
        let instance = &self.instance;
        instance.refresh_catalog()?;
        instance.import.refresh(&instance.store)?;
        self.clients.load_users(instance)
    }

    /// Stops accepting writes permanently, because this volume or another one is a clone.
    pub(crate) fn stop_cloned(&self, reason: &str) {
        tracing::error!(
            reason,
            "local origin was written elsewhere: this volume was cloned, writing stops; remove one of \
             the two volumes and start with an empty one"
        );
        self.give_up_role();
    }

    /// Stops accepting writes after this group was removed from the data set, unless an operator manages the role.
    pub(crate) fn stop_removed(&self, reason: &str) {
        if tandem_config::deployment::name().is_none() && self.instance.is_writable() {
            tracing::error!(reason, "this master was removed, writing stops");
            self.give_up_role();
        }
    }

    fn give_up_role(&self) {
        let elections = &self.instance.elections;
        elections.is_barred.store(true, Ordering::SeqCst);
        if let Err(error) = self.instance.demote(None) {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "role not persisted"
            );
        }
    }
}
