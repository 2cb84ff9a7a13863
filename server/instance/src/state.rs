//! The instance: its identity, its databases, and the state that belongs to them.

use crate::base::background::{Background, Task, Work};
use crate::base::machine::{Machine, uptime_ms};
use crate::base::memory::Pressure;
use crate::base::names::Names;
use crate::base::random::random_hex;
use crate::base::tls::Tls;
use crate::catalog::StoredCatalog;
use crate::clock::InstanceClock;
use crate::elections::Elections;
use crate::first_copy_state::FirstCopy;
use crate::freshness::Freshness;
use crate::identity::{Meta, MetaFile, Peer, StoredRole, Target};
use crate::import_state::Import;
use crate::level::{self, Level};
use crate::log_progress::LogNotifier;
use crate::neighbours::SharedNeighbours;
use crate::routing::SharedRouting;
use crate::succession::Succession;
use crate::syncer::Syncer;
use crate::tenure::SharedTenure;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Instant;
use tandem_config::deployment::name as deployment_name;
use tandem_config::{Config, Secret};
use tandem_link::duplication::Catalog;
use tandem_link::quorum::{Quorum, StandingFile};
use tandem_link::role::RoleMachine;
use tandem_link::routing::Routing;
use tandem_link::shards::Shards;
use tandem_lock::{Mutex, RwLock, RwLockUpgradableReadGuard, order};
use tandem_merge::Concurrency;
use tandem_merge::stamp::ms_of;
use tandem_proto::{Epoch, ServerId, StoredDatabase};
use tandem_store::reserve::Reserve;
use tandem_store::{Database, Lsn, Store, StoreError};

/// Identity and data of a server process.
pub struct Instance {
    pub store: Store,
    /// Active configuration.
    pub config: RwLock<Config, order::Config>,
    /// Time at which the process was ready.
    pub started: Instant,
    /// State of an import from Redis.
    pub import: Import,
    pub first_copy: FirstCopy,
    pub succession: Succession,
    pub clock: InstanceClock,
    /// Memory pressure, which throttles writers.
    pub pressure: Pressure,
    /// The points at which tests hold background tasks.
    background: Background,
    /// Certificates for clients and links.
    pub tls: Tls,
    /// Notifications about the progress of the logs.
    pub logs: LogNotifier,
    /// Syncs the logs.
    pub syncer: Syncer,
    /// Duplications to other clusters.
    pub catalog: StoredCatalog,
    /// The map and the partitions of a sharded cluster.
    pub shards: Shards,
    /// Held by `SWAPDB` and by `DUP`, which exclude each other.
    pub swapping: Mutex<(), order::Swap>,
    /// Evidence that this instance has not been replaced.
    pub tenure: SharedTenure,
    pub level: Level,
    /// How current its copy of the writes of other sites is.
    pub freshness: Freshness,
    /// State of the `rw-port`.
    pub routing: SharedRouting,
    /// Addresses and cards of the other instances.
    pub neighbours: SharedNeighbours,
    /// The IP addresses of the hosts in `sync-voters`.
    pub(crate) names: Names,
    /// State of quorum mode.
    pub quorum: Arc<Quorum>,
    pub elections: Elections,
    /// Why the process has to end.
    pub failure: tokio::sync::SetOnce<String>,
    /// Held during a promotion in quorum mode.
    pub promoting: tokio::sync::Mutex<()>,
    /// The setting `quorum-timeout`; 0 if it is not set.
    pub(crate) quorum_timeout_ms: AtomicU64,
    /// Uptime at which a replica began to apply its current records; 0 between them.
    pub applying_since_ms: AtomicU64,
    /// Whether this instance is the primary, and whether it writes or leads.
    pub role: RoleMachine,
    /// Readable while a change is stored, so that a slow disk does not keep the instance from reporting its status.
    pub(crate) meta: RwLock<Meta, order::Identity>,
    /// Space for a full volume.
    pub reserve: OnceLock<Arc<Reserve>>,
    /// Files for the identity and other small files.
    pub file: MetaFile,
    /// Whether the cluster has other groups.
    has_members: AtomicBool,
    /// Whether the group may have instances that the identity does not list: an operator runs it, or a replica has
    /// connected since the start.
    expects_failover: AtomicBool,
    /// A non-zero number derived from the incarnation.
    writer_tag: AtomicU32,
    /// Incremented by every change of role, peers or primary, so that links notice it.
    generation: AtomicU64,
    changed: tokio::sync::Notify,
}

impl std::fmt::Debug for Instance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Instance").finish_non_exhaustive()
    }
}

impl Instance {
    /// Loads the identity from `directory`, or creates it.
    pub fn new(
        store: Store,
        mut config: Config,
        machine: Machine,
        directory: &Path,
    ) -> io::Result<Arc<Self>> {
        let standing = StandingFile::new(Arc::clone(&machine.disk), directory)
            .among(super::home::identify_files(directory));
        let file = MetaFile::new(machine.disk, directory);
        super::deployment::enter(&file)?;
        let mut meta = if let Some(meta) = file.load()? {
            meta
        } else {
            let meta = new_identity(&store, config.server_id);
            file.store(&meta)?;
            meta
        };
        meta.deployment = Some(deployment_name().unwrap_or_default());
        super::addresses::settle(&file, &mut meta, &mut config, &store, directory)?;
        // Only a policy that is already configured at this start can be a leftover.
        meta.may_evict |= config.eviction.policy.order().is_none() || config.eviction.maxdata > 0;
        let latest = |database: &Arc<Database>| {
            let commit = database.commit();
            commit.history.latest_stamp(|group| group == meta.server_id)
        };
        let latest = store.opened().map(latest).max().unwrap_or(0);
        let id = meta.instance_id.clone();
        let boot_id = machine.clocks.boot_id();
        let quorum = Quorum::open(standing, &store, id.clone(), boot_id, uptime_ms())?;
        #[cfg(debug_assertions)]
        let quorum = quorum.without(omitted_rule());
        let quorum = Arc::new(quorum);
        let clock = InstanceClock::begin(machine.clocks, meta.clock.as_ref(), ms_of(latest));
        meta.settings_begin.get_or_insert_with(|| clock.now());
        let routing = Routing::resume(meta.instance_id.clone(), meta.route.clone());
        let listed = config.sync_voters.clone();
        let instance = Arc::new(Self {
            level: Level::default(),
            // Only the operator sets this port.
            tenure: SharedTenure::new(config.rw_port.is_some()),
            expects_failover: AtomicBool::new(config.rw_port.is_some()),
            freshness: Freshness::default(),
            routing: SharedRouting::new(routing, &config, meta.epoch),
            role: RoleMachine::new(id, meta.role, Arc::clone(&quorum)),
            names: Names::default(),
            quorum,
            elections: Elections::default(),
            failure: tokio::sync::SetOnce::new(),
            promoting: tokio::sync::Mutex::default(),
            quorum_timeout_ms: AtomicU64::default(),
            applying_since_ms: AtomicU64::default(),
            store,
            shards: Shards::new(
                config.databases * u32::from(config.cluster_enabled),
                tandem_config::deployment::name(),
            ),
            config: RwLock::new(config),
            started: Instant::now(),
            import: Import::default(),
            first_copy: FirstCopy::resume(meta.unfinished_copy),
            succession: Succession::default(),
            clock,
            pressure: Pressure::default(),
            background: Background::default(),
            tls: Tls::default(),
            catalog: StoredCatalog::default(),
            logs: LogNotifier::default(),
            syncer: Syncer::new(machine.sync_period),
            swapping: Mutex::default(),
            has_members: AtomicBool::default(),
            writer_tag: AtomicU32::default(),
            neighbours: SharedNeighbours::new(meta.neighbours.clone(), listed),
            meta: RwLock::new(meta),
            reserve: OnceLock::new(),
            file,
            generation: AtomicU64::new(0),
            changed: tokio::sync::Notify::new(),
        });
        instance.mirror_meta();
        instance.routing.mirror_role(&instance.role);
        Ok(instance)
    }

    /// Returns a copy of the identity.
    pub fn meta(&self) -> Meta {
        self.meta.read().clone()
    }

    /// Returns the configuration with the current primary as `replicaof`, which commands may have changed.
    pub fn current_config(&self) -> Config {
        let (mut config, meta) = (self.config.read().clone(), self.meta());
        let marker = self.import.marker();
        let marker = marker.filter(|marker| marker.instance_id == meta.instance_id);
        let primary = match meta.role {
            StoredRole::Replica => meta.follow,
            StoredRole::Writer => marker.map(|marker| marker.source),
            StoredRole::Waiting => config.replicaof.take(),
        };
        // A configuration with both is invalid. The stored role persists without the key.
        config.replicaof = primary.filter(|_| config.double_master().is_none());
        config
    }

    /// Returns the password for another instance: that of the peer at this address, or `masterauth`.
    pub fn password_of(&self, target: &Target) -> Option<Secret> {
        let of_peer = self.peer_password(target);
        of_peer.or_else(|| self.config.read().given_password())
    }

    /// Returns the password of the peer at this address, if it has its own.
    pub fn peer_password(&self, target: &Target) -> Option<Secret> {
        let meta = self.meta.read();
        let peer = meta.peers.iter().find(|peer| peer.target == *target);
        peer.and_then(|peer| peer.password.clone())
    }

    /// Whether clients can write.
    #[inline]
    pub fn is_writable(&self) -> bool {
        self.role.is_writable()
    }

    /// Wakes the tasks that send new log, and the threads that make it durable.
    pub fn announce_log(&self) {
        self.logs.written.announce();
        self.logs.readable.announce();
        self.syncer
            .note_growth(&self.store, self.quorum.is_durable());
    }

    /// Whether other groups write to the data set.
    #[inline]
    pub fn is_shared(&self) -> bool {
        self.has_members.load(Ordering::Relaxed) || self.catalog.is_in_use()
    }

    /// Decides which concurrent writes the writes of this instance can meet. A promoted replica still lists its former
    /// primary, and so expects that one's last writes.
    #[inline]
    pub fn concurrency(&self) -> Concurrency {
        let can_fail_over =
            self.tenure.is_replaceable() || self.expects_failover.load(Ordering::Relaxed);
        if self.is_shared() {
            Concurrency::Always
        } else if can_fail_over && !self.quorum.is_member() {
            Concurrency::AfterFailover
        } else {
            Concurrency::Excluded
        }
    }

    /// Precedes a client's write. If that can meet concurrent ones, it may name generations once the level has risen.
    #[inline]
    pub fn prepare_write(&self, database: &Database) {
        if !database.admits_generations() && self.concurrency().is_possible() && self.is_writable()
        {
            // If the log takes no mark, the write reports the cause.
            drop(self.level.admits_new_records(database, self.clock.now()));
        }
    }

    /// Notes that a replica is about to receive data, with which it can be promoted.
    pub fn expect_failover(&self) {
        self.expects_failover.store(true, Ordering::Relaxed);
    }

    /// Returns a number that distinguishes the current origin from other writers.
    #[inline]
    pub fn writer_tag(&self) -> u32 {
        self.writer_tag.load(Ordering::Relaxed)
    }

    /// Returns the server ids of all groups whose writes arrive in a database, in any cluster.
    pub fn members_of(&self, database: StoredDatabase) -> Vec<ServerId> {
        let remote = self.catalog.known().remote_members(database);
        let meta = self.meta.read();
        let own = (meta.members.is_empty() && !remote.is_empty()).then_some(meta.server_id);
        meta.members
            .iter()
            .copied()
            .chain(own)
            .chain(remote)
            .collect()
    }

    /// Whether this instance is the one at which clients write to its shard. Other shards deal only with that one.
    pub fn is_entrance(&self) -> bool {
        if self.routing.status().is_some_and(|rw| rw.route.is_some()) {
            return self.routing.is_open();
        }
        let meta = self.meta();
        meta.groups().first() == Some(&meta.server_id)
    }

    /// Whether a stored database, which a client has selected by this number, was swapped or has left for another shard.
    pub fn has_moved(&self, selected: u32, stored: StoredDatabase) -> bool {
        if self.shards.is_enabled() {
            return !self.shards.serves(stored);
        }
        self.store.numberings().current().stored(selected) != stored
    }

    /// Reads the map and the marks of moves, and closes the partitions that another shard writes.
    pub fn refresh_shards(&self) -> Result<(), StoreError> {
        let server_id = self.meta.read().server_id;
        self.shards
            .refresh(&self.store, &self.quorum, server_id, self.clock.now())
    }

    /// Reads the catalog of duplications and the map of shards, and closes the databases that others write.
    pub fn refresh_catalog(&self) -> Result<Arc<Catalog>, StoreError> {
        self.refresh_shards()?;
        self.succession.refresh(&self.store)?;
        self.catalog.refresh(&self.store, self.clock.now())
    }

    /// Returns the number of changes of role, primary or peers.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Waits for the next change after `seen`.
    pub async fn changed(&self, seen: u64) {
        loop {
            let notified = self.changed.notified();
            if self.generation() != seen {
                return;
            }
            notified.await;
        }
    }

    /// Returns a background task.
    pub fn work(&self, task: Task) -> Work<'_> {
        self.background.work(task, &self.config)
    }

    /// Changes the identity, except for the role. The change is stored before other threads see it.
    pub fn update(&self, change: impl FnOnce(&mut Meta)) -> io::Result<()> {
        self.store_identity(|meta| {
            let role = meta.role;
            change(meta);
            assert_eq!(meta.role, role, "only the role machine changes the role");
        })
    }

    pub(crate) fn store_identity(&self, change: impl FnOnce(&mut Meta)) -> io::Result<()> {
        let meta = self.meta.upgradable_read();
        let mut next = meta.clone();
        change(&mut next);
        if next != *meta {
            next.assert_valid_after(&meta);
            self.elections.watch_disk(|| self.file.store(&next))?;
            *RwLockUpgradableReadGuard::upgrade(meta) = next;
            self.bump();
        }
        Ok(())
    }

    /// Stops `maxmemory` from bounding the data, because it comes from a backup, or another instance has had it
    /// without a bound.
    pub fn keep_data(&self) {
        let eviction = self.config.read().eviction;
        if eviction.policy.order().is_some()
            && eviction.maxdata == 0
            && let Err(error) = self.update(|meta| meta.may_evict = false)
        {
            let error = &error as &dyn std::error::Error;
            tracing::debug!(error, "failed to store that no key may be evicted");
        }
    }

    /// Updates the copies of the identity that are read without its lock.
    fn mirror_meta(&self) {
        let meta = self.meta.read();
        self.writer_tag
            .store(writer_tag_of(&meta), Ordering::Relaxed);
        self.has_members
            .store(meta.members.len() > 1, Ordering::Relaxed);
        let is_alone = meta.siblings.is_empty() && meta.peers.is_empty();
        self.tenure.set_replaceable(!is_alone);
        self.routing.mirror_epoch(meta.epoch);
    }

    pub fn bump(&self) {
        self.mirror_meta();
        self.generation.fetch_add(1, Ordering::AcqRel);
        self.changed.notify_waiters();
    }

    /// Sets or removes the other master of a pair that is managed manually.
    pub fn pair(&self, peer: Option<Peer>) -> io::Result<()> {
        self.update(|meta| {
            let other = peer.as_ref().map(|peer| peer.server_id);
            meta.members = [meta.server_id].into_iter().chain(other).collect();
            meta.peers = peer.into_iter().collect();
        })
    }

    /// Whether the volume is full, so that commands which add data are refused.
    #[inline]
    pub fn is_short_of_space(&self) -> bool {
        self.reserve.get().is_some_and(|it| it.is_short())
    }

    /// Returns the reason and its remedy, if a full volume keeps this instance from becoming a primary or following one.
    pub fn lack_of_room_for_role(&self) -> Option<&'static str> {
        let is_stuck = !self.is_writable() && self.reserve.get().is_some_and(|it| it.is_used_up());
        is_stuck.then_some(
            "no space left to store the role of this instance; enlarge the volume, or remove other files from it",
        )
    }

    /// Writes the identity and the state of quorum mode again if their files are damaged or missing.
    pub fn mend_files(&self) -> io::Result<()> {
        self.file.mend(&self.meta.upgradable_read())?;
        self.quorum.mend()
    }

    /// Stores the state of the clock and which files exist, if that has changed. To be called once a second.
    pub fn persist_state(&self) -> io::Result<()> {
        let clock = self.clock.stored();
        // Until its first sync, a power loss can take all files of a database.
        let lasting = self
            .store
            .opened()
            .filter(|one| one.log.synced() > Lsn::ZERO);
        let databases: Vec<StoredDatabase> = lasting.map(|one| one.number).collect();
        let has_promised = self.quorum.has_promised();
        let meta = self.meta.upgradable_read();
        let is_near = meta.clock.as_ref().is_some_and(|kept| kept.is_near(&clock));
        if is_near && databases == meta.databases && has_promised == meta.has_promised {
            return Ok(());
        }
        let mut next = meta.clone();
        next.clock = Some(clock);
        next.databases = databases;
        next.has_promised = has_promised;
        self.file.store(&next)?;
        *RwLockUpgradableReadGuard::upgrade(meta) = next;
        Ok(())
    }
}

/// Returns the identity for a directory that has none. `server_id` is the configured one.
fn new_identity(store: &Store, server_id: ServerId) -> Meta {
    Meta {
        format: 1,
        instance_id: random_hex(16).into(),
        cluster_id: random_hex(40),
        cluster_agreed: false,
        server_id: ServerId::NONE,
        // If the identity was lost, its epochs can be recovered from the data.
        epoch: store
            .opened()
            .map(|one| known_epoch(one, server_id))
            .max()
            .unwrap_or(Epoch::NONE),
        writer_epoch: Epoch::NONE,
        incarnation: 0,
        lives: Vec::new(),
        role: StoredRole::Waiting,
        follow: None,
        configured_primaries: None,
        configured_masters: Vec::new(),
        peers: Vec::new(),
        members: Vec::new(),
        siblings: Vec::new(),
        expects_late_writes: false,
        filling: super::identity::Filling::Over,
        writes_set_aside_ms: None,
        neighbours: Vec::new(),
        group_peers: Vec::new(),
        listed_address: None,
        home: None,
        suspends_duplication: false,
        clock: None,
        databases: Vec::new(),
        lost_databases: std::collections::BTreeSet::new(),
        unfinished_resync: false,
        unfinished_copy: false,
        discards_for: None,
        may_evict: store.selectable().all(|one| one.cells.keys() == 0),
        level: level::CURRENT,
        settings_begin: Some(0),
        route: None,
        has_promised: false,
        deployment: tandem_config::deployment::name(),
    }
}

/// Returns the highest epoch of a group in the records of a database.
pub(crate) fn known_epoch(database: &Arc<Database>, server_id: ServerId) -> Epoch {
    let commit = database.commit();
    let origins = commit.history.origins.iter();
    let epochs = origins.filter(|(_, origin)| origin.server_id == server_id);
    epochs
        .map(|(_, origin)| origin.epoch)
        .max()
        .unwrap_or(Epoch::NONE)
}

/// Returns the rule of quorum mode that a test has left out. Release builds do not read the variable.
#[cfg(debug_assertions)]
fn omitted_rule() -> Option<tandem_link::Rule> {
    use tandem_link::Rule;
    let rule = match std::env::var("TANDEM_WITHOUT_RULE").ok()?.as_str() {
        "commit" => Rule::Commit,
        "lease" => Rule::Lease,
        "seal" => Rule::Seal,
        "discard" => Rule::Discard,
        _ => return None,
    };
    tracing::warn!(?rule, "TANDEM_WITHOUT_RULE has made quorum mode unsafe");
    Some(rule)
}

/// See [`Instance::writer_tag`].
fn writer_tag_of(meta: &Meta) -> u32 {
    (meta.incarnation as u32).max(1)
}
