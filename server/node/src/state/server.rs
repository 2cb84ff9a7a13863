//! State that all client sessions share.

use super::accept_health::AcceptHealth;
use super::arrivals::Arrivals;
use super::clients::Clients;
use super::failover::Failover;
use super::functions::Functions;
use super::loads::Loads;
use super::pause::{CutOverPause, Pause};
use super::rate_limits::RateLimits;
use super::scripts::Scripts;
use super::sharing::{Edit, Sharing};
use super::site_hold::SiteHold;
use super::tuning::Tuning;
use super::turn::OutputLimits;
use super::upkeep::Upkeep;
use crate::feed::source::Feed;
use crate::notify::Frontend;
use crate::notify::monitor::Monitors;
use crate::notify::relay::Relay;
use crate::notify::tracking::Tracker;
use crate::state::eviction::EvictionState;
use crate::state::read_slots::ReadSlots;
use crate::stats::Stats;
use crate::stats::command_log::CommandLogs;
use crate::stats::latency::{Latency, LatencyEvent};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tandem_config::CommandNames;
use tandem_instance::base::inbox::{Inbox, Message, Ticket};
use tandem_instance::base::machine::wall_ms;
use tandem_instance::base::memory;
use tandem_instance::base::tasks::boxed;
use tandem_instance::base::writes::Durability;
use tandem_instance::{Instance, RoleError};
use tandem_proto::ServerId;
use tandem_proto::status::LinkKind;
use tandem_replication::Links;
use tandem_replication::Node;
use tandem_replication::duplication::{self, Gateway};
use tandem_replication::links::heartbeats;
use tandem_replication::peers::Peers;
use tandem_store::Lsn;
use tandem_store::disk::{Disk, RealDisk};

/// Size of messages that wait for a worker above which publishing clients are throttled.
const PUBLICATION_BYTES_MAX: usize = 32 << 20;

/// Interval for polling whether all workers have begun a new turn.
const WORKERS_PERIOD: Duration = Duration::from_micros(100);

/// State that all client sessions share.
#[derive(Debug)]
pub struct Server {
    pub instance: Arc<Instance>,
    pub frontend: Arc<Frontend>,
    /// Names under which clients reach commands.
    pub names: CommandNames,
    /// Connected clients.
    pub clients: Clients,
    /// Whether clients can connect.
    pub accepting: Arc<AcceptHealth>,
    pub stats: Stats,
    /// The maintenance thread.
    pub upkeep: Upkeep,
    pub command_logs: CommandLogs,
    pub latency: Latency,
    /// Clients that have sent `MONITOR`.
    pub monitors: Monitors,
    /// Scripts that clients have sent.
    pub scripts: Scripts,
    /// Libraries of functions.
    pub functions: Functions,
    /// Keys that clients have cached.
    pub tracker: Arc<Tracker>,
    pub(crate) feed: Arc<Feed>,
    pub(crate) arrivals: Arrivals,
    pub(crate) loads: Loads,
    pub(crate) read_slots: ReadSlots,
    pub(crate) sharing: Sharing,
    pub(crate) cut_over: tandem_lock::Mutex<Option<CutOverPause>>,
    pub(crate) relay: Relay,
    /// The reasons for which commands wait.
    pub pause: Pause,
    pub(crate) rate_limits: RateLimits,
    pub(crate) site_hold: SiteHold,
    pub(crate) eviction: EvictionState,
    /// State of `FAILOVER`.
    pub failover: Failover,
    links: OnceLock<Arc<Links>>,
    gateway: OnceLock<Arc<Gateway>>,
    pub(crate) runtime: tokio::runtime::Handle,
    inboxes: Vec<Arc<Inbox>>,
    /// Number of messages that [`Server::send_next`] has sent.
    assigned: AtomicUsize,
    pub(super) tuning: Tuning,
    stop: tokio::sync::Notify,
}

impl Server {
    /// Creates the state of a server. Commands that wait run on `runtime`.
    pub fn new(
        instance: Arc<Instance>,
        frontend: Arc<Frontend>,
        runtime: tokio::runtime::Handle,
        inboxes: Vec<Arc<Inbox>>,
    ) -> Arc<Self> {
        let names = instance.config.read().command_names.clone();
        let server = Arc::new(Self {
            feed: Arc::new(Feed::new(&instance)),
            read_slots: ReadSlots::default(),
            loads: Loads::new(instance.store.count()),
            instance,
            frontend,
            names,
            clients: Clients::default(),
            accepting: Arc::default(),
            stats: Stats::default(),
            upkeep: Upkeep::default(),
            command_logs: CommandLogs::default(),
            latency: Latency::default(),
            monitors: Monitors::default(),
            scripts: Scripts::default(),
            functions: Functions::default(),
            tracker: Arc::default(),
            arrivals: Arrivals::default(),
            sharing: Sharing::default(),
            cut_over: tandem_lock::Mutex::default(),
            relay: Relay::default(),
            pause: Pause::default(),
            rate_limits: RateLimits::default(),
            site_hold: SiteHold::default(),
            eviction: EvictionState::default(),
            failover: Failover::default(),
            links: OnceLock::new(),
            gateway: OnceLock::new(),
            runtime,
            inboxes,
            assigned: AtomicUsize::new(0),
            tuning: Tuning::default(),
            stop: tokio::sync::Notify::new(),
        });
        let now = wall_ms() / 1000;
        server.stats.last_save.store(now, Ordering::Relaxed);
        let directory = server.instance.config.read().dir.clone();
        server.upkeep.compact_requests.load(&directory);
        tandem_store::loading::watch_memory(memory::free_bytes);
        // Clients can arrive before the first check of the memory.
        let total = memory::total_bytes(server.instance.config.read().maxmemory);
        for database in server.instance.store.opened() {
            database.cells.limit_loads(memory::load_limits(total, 0));
        }
        server.retune();
        server.follow_numbering();
        let held = Arc::downgrade(&server);
        let wake = move || {
            if let Some(server) = held.upgrade() {
                server.wake_workers();
            }
        };
        server.frontend.users.set_on_change(Box::new(wake.clone()));
        let held = Arc::downgrade(&server.instance);
        server.instance.logs.set_on_progress(Box::new(move || {
            if let Some(instance) = held
                .upgrade()
                .filter(|it| it.quorum.count_synced(&it.store))
            {
                instance.logs.readable.announce();
            }
            wake();
        }));
        server
    }

    /// Returns the condition for sending replies to writes. A quorum has its own, for which the disks of any majority
    /// will do.
    #[inline]
    pub fn durability(&self) -> Durability {
        if self.instance.syncer.syncs_always() && !self.instance.quorum.is_member() {
            Durability::Durable
        } else {
            Durability::Written
        }
    }

    /// Ends a `CLIENT PAUSE`. Keys that have expired meanwhile are removed at once.
    pub fn end_pause(&self) {
        self.pause.end();
        self.wake_workers();
        self.upkeep.wake();
    }

    /// Records the duration of a round of syncs, and announces it.
    pub(crate) fn synced(&self, event: LatencyEvent, took: Duration) {
        self.latency.note(event, took);
        self.instance.logs.announce_durable();
    }

    /// Whether scripts and settings are stored: in a shard, and in a group whose primary changes by itself.
    pub(crate) fn stores_definitions(&self) -> bool {
        let instance = &self.instance;
        let is_group = instance.is_managed() || instance.has_listed_voters();
        instance.shards.is_enabled() || (is_group && !instance.config.read().hub)
    }

    /// Runs a change of the definitions, and passes on the edits that it adds if those are stored.
    pub(crate) fn define<T>(&self, change: impl FnOnce(&mut Vec<Edit>) -> T) -> T {
        if !self.stores_definitions() {
            return change(&mut Vec::new());
        }
        let result = change(&mut self.sharing.edits.lock());
        self.sharing.changed.notify_one();
        result
    }

    /// Whether protected mode rejects clients from this address.
    pub fn denies(&self, address: IpAddr) -> bool {
        let is_open = self.frontend.users.default_account().user.is_open();
        self.instance.config.read().denies(address, !is_open)
    }

    /// Returns the largest number of clients.
    pub fn clients_max(&self) -> usize {
        self.tuning.clients_max.load(Ordering::Relaxed)
    }

    /// Returns the configured style of a client's command.
    pub fn style(&self) -> tandem_execute::Style {
        self.tuning.style.get()
    }

    /// Returns the limits for ordinary clients and for clients with subscriptions.
    pub fn output_limits(&self) -> (OutputLimits, OutputLimits) {
        let [normal, pubsub] = &self.tuning.output;
        (normal.get(), pubsub.get())
    }

    /// Whether too many messages wait for a worker, so that publishing clients have to wait.
    pub fn has_publication_backlog(&self) -> bool {
        let mut inboxes = self.inboxes.iter();
        inboxes.any(|inbox| inbox.publication_bytes() > PUBLICATION_BYTES_MAX)
    }

    /// Returns the largest size of an incomplete request or a queued transaction.
    pub fn request_bytes_max(&self) -> usize {
        self.tuning.request_bytes_max.load(Ordering::Relaxed)
    }

    /// Returns the idle time after which TCP keepalive probes are sent; `None` to disable them.
    pub fn keepalive(&self) -> Option<Duration> {
        let seconds = self.tuning.keepalive_s.load(Ordering::Relaxed);
        (seconds > 0).then(|| Duration::from_secs(seconds))
    }

    /// Returns the largest size of an argument.
    pub fn bulk_bytes_max(&self) -> usize {
        self.tuning.bulk_bytes_max.load(Ordering::Relaxed)
    }

    /// Returns the idle time after which clients are disconnected; zero for never.
    pub fn idle_timeout(&self) -> Duration {
        Duration::from_secs(self.tuning.idle_timeout_s.load(Ordering::Relaxed))
    }

    /// Returns the server as replication sees it.
    pub(crate) fn as_node(self: &Arc<Self>) -> Arc<dyn Node> {
        Arc::<Self>::clone(self)
    }

    /// Runs a background task.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(boxed(task));
    }

    /// Applies changed settings.
    pub fn reconfigured(&self, effect: &tandem_config::Effect) {
        self.retune();
        if effect.has("maxmemory") || effect.has("maxdata") {
            let counts = super::eviction::key_counts(&self.instance);
            *self.eviction.keys_at_change.lock() = Some(counts);
        }
        self.refresh_link_health();
        self.instance.catalog.standby_changed.notify_one();
        if effect.has("duplication-enabled")
            && let Err(error) = self.instance.update(|it| it.suspends_duplication = false)
        {
            tracing::warn!(%error, "failed to store that this copy may duplicate");
        }
        let (group, pair) = (effect.has("server-id"), effect.has("double-master-"));
        if group || pair {
            self.rejoin(group, pair);
        }
    }

    /// Applies changes of the server id and of the other master.
    fn rejoin(&self, group_too: bool, pair_too: bool) {
        let (server_id, peer) = {
            let config = self.instance.config.read();
            (config.server_id, config.double_master())
        };
        let joined = if group_too && server_id != ServerId::NONE {
            self.join_group(server_id)
        } else {
            Ok(())
        };
        let paired = joined.and_then(|()| {
            if pair_too || peer.is_some() {
                self.instance.pair(peer).map_err(RoleError::Persist)?;
            }
            Ok(())
        });
        if let Err(error) = paired {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "failed to apply the changed settings of the pair"
            );
        }
    }

    /// Changes the server id. If possible, the origins of the group are closed first, because afterwards only those of
    /// this instance are recognised.
    fn join_group(&self, server_id: ServerId) -> Result<(), RoleError> {
        let mut replicas = Vec::new();
        if let Some(links) = self.links() {
            let counts = &self.upkeep.counts;
            if heartbeats::write(&self.instance, links, &BTreeSet::new(), counts) {
                self.instance.announce_log();
            }
            let (_, receivers) = links.status();
            replicas.extend(
                receivers
                    .into_iter()
                    .filter(|one| one.kind == LinkKind::Replica)
                    .map(|one| one.instance_id),
            );
        }
        self.instance.join_group(server_id, &replicas)
    }

    /// Runs `CONFIG REWRITE`.
    pub fn rewrite_config(&self) -> std::io::Result<()> {
        let config = self.instance.current_config();
        let Some(path) = &config.file else {
            return Err(std::io::Error::other(
                "the server is running without a config file; start it with --config FILE",
            ));
        };
        let present = RealDisk.read(path)?.unwrap_or_default();
        let text = config.rewrite(&present)?;
        self.instance.update(|meta| meta.note_applied(&config))?;
        RealDisk.replace_keeping_permissions(path, &text)
    }

    /// Updates the atomics from the configuration.
    pub fn retune(&self) {
        self.instance.apply_fsync_policy();
        let config = self.instance.config.read();
        let tuning = &self.tuning;
        self.instance.syncer.configure(config.fsync_policy());
        self.instance.set_quorum_timeout(config.quorum_timeout);
        tuning.is_hub.store(config.hub, Ordering::Relaxed);
        self.frontend.users.configure(&config);
        self.rate_limits.configure(&config);
        self.feed.set_bytes_max(config.repl_backlog_size);
        self.tracker.set_keys_max(config.tracking_table_max_keys);
        self.scripts.set_threshold(config.busy_reply_threshold);
        self.command_logs.configure(&config);
        let journal = self.instance.store.conflicts();
        journal.configure(tandem_instance::conflicts::settings(&config));
        self.latency.set_threshold(config.latency_monitor_threshold);
        let classes = config.notify_keyspace_events;
        self.frontend.notifier.set_classes(classes);
        tuning.style.set(&config);
        let output = config.client_output_buffer_limit;
        let client_max = memory::client_bytes(memory::total_bytes(config.maxmemory));
        tuning.output[0].set(output.normal, client_max);
        tuning.output[1].set(output.pubsub, client_max);
        self.clients.buffers.configure(&config);
        let request_max = config.client_query_buffer_limit.min(client_max);
        tuning
            .request_bytes_max
            .store(request_max as usize, Ordering::Relaxed);
        let keepalive = config.tcp_keepalive.map_or(0, |idle| idle.as_secs());
        tuning.keepalive_s.store(keepalive, Ordering::Relaxed);
        tuning
            .clients_max
            .store(config.maxclients as usize, Ordering::Relaxed);
        tuning
            .bulk_bytes_max
            .store(config.proto_max_bulk_len as usize, Ordering::Relaxed);
        tuning.idle_timeout_s.store(
            config.timeout.map_or(0, |timeout| timeout.as_secs()),
            Ordering::Relaxed,
        );
    }

    /// Returns the number of I/O threads.
    pub fn workers(&self) -> usize {
        self.inboxes.len()
    }

    /// Returns the links, or `None` before they are started.
    pub fn links(&self) -> Option<&Arc<Links>> {
        self.links.get()
    }

    /// Returns the table of the other instances.
    pub(crate) fn peers(&self) -> Peers {
        self.links()
            .expect("links start before clients are served")
            .peers()
    }

    /// Returns the gateway to other clusters, or `None` before the links are started.
    pub(crate) fn gateway(&self) -> Option<&Arc<Gateway>> {
        self.gateway.get()
    }

    /// Returns the LSN from which other instances or clusters need the log of a database, or `None` if none does.
    pub(crate) fn log_needed_from(&self, database: &tandem_store::Database) -> Option<Lsn> {
        let reserved = self.links().and_then(|links| links.horizon(database));
        let duplicated = self.gateway().and_then(|it| it.horizon(database));
        reserved.into_iter().chain(duplicated).min()
    }

    /// Takes the links, and starts the gateway on them. Called once, at start.
    pub(crate) fn set_links(&self, links: Arc<Links>) {
        self.gateway.get_or_init(|| duplication::start(&links));
        self.links.get_or_init(|| links);
    }

    /// Resolves when a shutdown is requested.
    pub(crate) async fn asked_to_stop(&self) {
        self.stop.notified().await;
    }

    /// Runs a command in the background and sends its reply.
    pub fn spawn_job(
        &self,
        job: Pin<Box<dyn Future<Output = Vec<u8>> + Send>>,
        ticket: Ticket,
        inbox: Arc<Inbox>,
    ) {
        self.runtime.spawn(async move {
            let reply = job.await;
            inbox.send(Message::Reply(ticket, reply, Vec::new()));
        });
    }

    /// Starts an orderly shutdown: closes client connections and syncs the logs.
    pub fn shut_down(&self) {
        if let Some(busy) = self.scripts.busy() {
            busy.is_killed.store(true, Ordering::Relaxed);
        }
        self.stop.notify_one();
    }

    /// Sends a message to every worker.
    pub(crate) fn send_all(&self, message: &dyn Fn() -> Message) {
        for inbox in &self.inboxes {
            inbox.send(message());
        }
    }

    /// Sends a message to the next worker, in round-robin order.
    pub(crate) fn send_next(&self, message: Message) {
        let next = self.assigned.fetch_add(1, Ordering::Relaxed);
        self.inboxes[next % self.inboxes.len()].send(message);
    }

    /// Applies a change of the routing to the clients of the `rw-port`, and stores it. Clients do not wait for the
    /// disk: an instance that restarts with an old route learns the new one before it runs a write.
    pub(crate) fn rerouted(&self) {
        self.send_all(&|| Message::Rerouted);
        let instance = Arc::clone(&self.instance);
        self.runtime.spawn_blocking(move || {
            let stored = instance.update(|meta| {
                meta.route = instance
                    .routing
                    .with(|it| it.stored())
                    .or(meta.route.take());
            });
            if let Err(error) = stored {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, "failed to store the route of -rw");
            }
        });
    }

    /// Waits until each worker has begun a new turn, or until `is_over` returns true.
    pub(crate) fn await_workers(&self, is_over: impl Fn() -> bool) {
        let turned = Arc::new(AtomicUsize::new(0));
        self.send_all(&|| Message::Echo(Arc::clone(&turned)));
        while turned.load(Ordering::Acquire) < self.workers() && !is_over() {
            std::thread::sleep(WORKERS_PERIOD);
        }
    }

    /// Makes all workers check their waiting replies.
    pub(crate) fn wake_workers(&self) {
        for inbox in &self.inboxes {
            inbox.wake();
        }
    }
}
