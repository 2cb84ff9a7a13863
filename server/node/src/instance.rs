//! The instance: identity, role and databases.
//!
//! Only this module changes roles. Every change is stored before it takes effect.

use crate::blocked::Blocked;
use crate::catalog::StoredCatalog;
use crate::clock::InstanceClock;
use crate::failures::Failures;
use crate::import::state::Import;
use crate::keyspace_events::Notifier;
use crate::log_notifier::LogNotifier;
use crate::machine::{Machine, wall_ms};
use crate::memory::Pressure;
use crate::meta::{Meta, MetaFile, Peer, Sibling, StoredRole, Target};
use crate::pubsub::PubSub;
use crate::routing::SharedRouting;
use crate::syncer::Syncer;
use crate::tenure::SharedTenure;
use crate::tls::Tls;
use crate::users::Users;
use parking_lot::{RwLock, RwLockUpgradableReadGuard};
use std::fmt::Write as _;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Instant;
use tandem_config::{Config, Secret};
use tandem_link::duplication::Catalog;
use tandem_link::routing::Routing;
use tandem_link::tenure::Tenure;
use tandem_merge::Origin;
use tandem_merge::stamp::ms_of;
use tandem_store::log::LogError;
use tandem_store::{Database, Store, StoreError};

/// Reason why a change of role was rejected.
#[derive(Debug, thiserror::Error)]
pub enum RoleError {
    /// The epoch is too low.
    #[error(
        "STALE epoch {asked} is not above {seen}, the highest this group has seen; claim a higher one"
    )]
    Stale {
        /// Requested epoch.
        asked: u64,
        /// Highest known epoch.
        seen: u64,
    },
    /// The data is incomplete.
    #[error("NOTELIGIBLE {0}")]
    NotEligible(String),
    /// The identity could not be stored.
    #[error("ERR failed to persist the role")]
    Persist(#[source] io::Error),
}

/// Identity and data of a server process.
pub struct Instance {
    pub store: Store,
    /// Active configuration.
    pub config: RwLock<Config>,
    /// Time at which the process was ready.
    pub started: Instant,
    /// Failed authentications of clients and links.
    pub failures: Failures,
    pub users: Users,
    /// Clients that are blocked on keys.
    pub blocked: Blocked,
    /// State of an import from Redis.
    pub(crate) import: Import,
    pub clock: InstanceClock,
    /// Memory pressure, which throttles writers.
    pub(crate) pressure: Pressure,
    /// Subscriptions of clients. They also receive messages from other instances.
    pub pubsub: Arc<PubSub>,
    /// Publisher of keyspace events.
    pub notifier: Notifier,
    /// Certificates for clients and links.
    pub(crate) tls: Tls,
    /// Notifications about the progress of the logs.
    pub logs: LogNotifier,
    /// Syncs the logs.
    pub syncer: Syncer,
    /// Duplications to other clusters.
    pub(crate) catalog: StoredCatalog,
    /// Evidence that this instance has not been replaced.
    pub(crate) tenure: SharedTenure,
    /// State of the `rw-port`.
    pub(crate) routing: SharedRouting,
    /// Readable while a change is stored, so that a slow disk does not keep the instance from reporting its status.
    meta: RwLock<Meta>,
    /// Files for the identity and other small files.
    pub file: MetaFile,
    writable: AtomicBool,
    /// Whether the cluster has other groups.
    has_members: AtomicBool,
    /// Part of the incarnation; never 0.
    life: AtomicU32,
    /// Incremented by every change of role, peers or primary, so that links notice it.
    generation: AtomicU64,
    changed: tokio::sync::Notify,
}

impl std::fmt::Debug for Instance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Instance").finish_non_exhaustive()
    }
}

/// Returns 64 random bits.
pub fn random_u64() -> u64 {
    let mut bytes = [0; 8];
    // The random generator of the kernel only fails before it is initialised at boot.
    if getrandom::fill(&mut bytes).is_err() {
        return wall_ms().rotate_left(32) ^ u64::from(std::process::id());
    }
    u64::from_le_bytes(bytes)
}

pub(crate) fn random_hex(digits: usize) -> String {
    let mut text = String::new();
    while text.len() < digits {
        // Writing to a String cannot fail.
        let _ = write!(text, "{:016x}", random_u64());
    }
    text.truncate(digits);
    text
}

impl Instance {
    /// Loads the identity from `directory`, or creates it.
    pub fn new(
        store: Store,
        config: Config,
        machine: Machine,
        directory: &Path,
    ) -> io::Result<Arc<Self>> {
        let file = MetaFile::new(machine.disk, directory);
        crate::deployment::enter(&file)?;
        let meta = if let Some(meta) = file.load()? {
            meta
        } else {
            let own = config.server_id;
            let meta = Meta {
                format: 1,
                instance_id: random_hex(16),
                cluster_id: random_hex(40),
                cluster_agreed: false,
                server_id: 0,
                // If the identity was lost, its epochs can be recovered from the data.
                epoch: store
                    .opened()
                    .map(|one| known_epoch(one, own))
                    .max()
                    .unwrap_or(0),
                writer_epoch: 0,
                incarnation: 0,
                lives: Vec::new(),
                role: StoredRole::Waiting,
                follow: None,
                configured_primaries: None,
                peers: Vec::new(),
                members: Vec::new(),
                siblings: Vec::new(),
                clock: None,
                databases: Vec::new(),
                unfinished_resync: false,
                route: None,
            };
            file.store(&meta)?;
            meta
        };
        let latest = |database: &Arc<Database>| {
            let commit = database.commit();
            commit.history.latest_stamp(|group| group == meta.server_id)
        };
        let latest = store.opened().map(latest).max().unwrap_or(0);
        let clock = InstanceClock::begin(machine.clocks, meta.clock.as_ref(), ms_of(latest));
        let pubsub = Arc::<PubSub>::default();
        let routing = Routing::resume(meta.instance_id.clone(), meta.route.clone());
        let instance = Arc::new(Self {
            // Only the operator sets this port.
            tenure: SharedTenure::new(config.rw_port.is_some()),
            routing: SharedRouting::new(routing),
            store,
            config: RwLock::new(config),
            started: Instant::now(),
            failures: Failures::default(),
            users: Users::default(),
            blocked: Blocked::default(),
            import: Import::default(),
            clock,
            pressure: Pressure::default(),
            notifier: Notifier::new(Arc::clone(&pubsub)),
            pubsub,
            tls: Tls::default(),
            catalog: StoredCatalog::default(),
            logs: LogNotifier::default(),
            syncer: Syncer::default(),
            has_members: AtomicBool::default(),
            life: AtomicU32::default(),
            meta: RwLock::new(meta),
            file,
            writable: AtomicBool::new(false),
            generation: AtomicU64::new(0),
            changed: tokio::sync::Notify::new(),
        });
        instance.mirror_meta();
        Ok(instance)
    }

    /// Returns a copy of the identity.
    pub fn meta(&self) -> Meta {
        self.meta.read().clone()
    }

    /// Returns the configuration with the current primary as `replicaof`, which commands may have changed.
    pub(crate) fn current_config(&self) -> Config {
        let (mut config, meta) = (self.config.read().clone(), self.meta());
        let marker = self.import.marker();
        let marker = marker.filter(|marker| marker.instance_id == meta.instance_id);
        let primary = match meta.role {
            StoredRole::Replica => meta.follow,
            StoredRole::Writer => marker.map(|marker| marker.source),
            StoredRole::Waiting => config.replicaof.take(),
        };
        // A configuration with both is refused. The stored role lasts without the key.
        config.replicaof = primary.filter(|_| config.double_master().is_none());
        config
    }

    /// Returns the password for another instance: that of the peer at this address, or `masterauth`.
    pub(crate) fn password_of(&self, target: &Target) -> Option<Secret> {
        let of_peer = self.peer_password(target);
        of_peer.or_else(|| self.config.read().masterauth.clone())
    }

    /// Returns the password of the peer at this address, if it has its own.
    pub(crate) fn peer_password(&self, target: &Target) -> Option<Secret> {
        let meta = self.meta.read();
        let peer = meta.peers.iter().find(|peer| peer.target == *target);
        peer.and_then(|peer| peer.password.clone())
    }

    /// Whether clients can write.
    #[inline]
    pub fn is_writable(&self) -> bool {
        self.writable.load(Ordering::Acquire)
    }

    /// Wakes the tasks that send new log, and the thread that syncs it if there is much.
    pub fn announce_log(&self) {
        self.logs.written.announce();
        self.syncer.note_growth(&self.store);
    }

    /// Whether other groups write to the data set.
    #[inline]
    pub fn is_shared(&self) -> bool {
        self.has_members.load(Ordering::Relaxed) || self.catalog.is_in_use()
    }

    /// Where another group writes to the same data, a number that tells this life of the writer from others;
    /// else 0.
    #[inline]
    pub fn life(&self) -> u32 {
        if self.is_shared() {
            self.life.load(Ordering::Relaxed)
        } else {
            0
        }
    }

    /// Returns the server ids of all groups whose writes arrive in a database, in any cluster.
    pub(crate) fn members_of(&self, database: u32) -> Vec<u32> {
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

    /// Reads the catalog of duplications, and closes the databases that another cluster writes.
    pub(crate) fn refresh_catalog(&self) -> Result<Arc<Catalog>, StoreError> {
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

    /// Changes the identity. The change is stored before other threads see it.
    pub fn update(&self, change: impl FnOnce(&mut Meta)) -> io::Result<()> {
        let meta = self.meta.upgradable_read();
        let mut next = meta.clone();
        change(&mut next);
        if next != *meta {
            self.file.store(&next)?;
            *RwLockUpgradableReadGuard::upgrade(meta) = next;
            self.bump();
        }
        Ok(())
    }

    /// Updates the copies of the identity that are read without its lock.
    fn mirror_meta(&self) {
        let meta = self.meta.read();
        self.life.store(life_of(&meta), Ordering::Relaxed);
        self.has_members
            .store(meta.members.len() > 1, Ordering::Relaxed);
        let is_alone = meta.siblings.is_empty() && meta.peers.is_empty();
        self.tenure.set_replaceable(!is_alone);
        self.routing.set_primary(meta.role == StoredRole::Writer);
    }

    fn bump(&self) {
        self.mirror_meta();
        self.generation.fetch_add(1, Ordering::AcqRel);
        self.changed.notify_waiters();
    }

    /// Returns why this instance must not be promoted, or `None` if it may be.
    pub fn not_eligible(&self) -> Option<String> {
        if self.meta.read().unfinished_resync {
            return Some("a full resync is incomplete".to_owned());
        }
        for database in self.store.opened() {
            if database.has_holes() {
                return Some(format!("database {} has holes", database.number));
            }
            if let Some(error) = database.log.check().err().filter(LogError::is_final) {
                return Some(format!("database {}: {error}", database.number));
            }
        }
        None
    }

    /// Becomes a writer with the given epoch and a new incarnation. Has no effect if the instance
    /// already writes with this epoch.
    pub fn become_writer(&self, epoch: u64) -> Result<Origin, RoleError> {
        if let Some(reason) = self.not_eligible() {
            return Err(RoleError::NotEligible(reason));
        }
        self.refresh_catalog()
            .map_err(|error| RoleError::NotEligible(error.to_string()))?;
        let mut meta = self.meta.write();
        if self.is_writable() && meta.writer_epoch == epoch {
            return Ok(origin_of(&meta));
        }
        if epoch < meta.epoch || (epoch == meta.epoch && meta.writer_epoch != epoch) {
            return Err(RoleError::Stale {
                asked: epoch,
                seen: meta.epoch,
            });
        }
        let mut next = meta.clone();
        next.end_life();
        next.lives.retain(|life| self.is_open(&Origin::from(*life)));
        next.epoch = epoch;
        next.writer_epoch = epoch;
        next.incarnation = random_u64();
        next.role = StoredRole::Writer;
        next.follow = None;
        next.clock = Some(self.clock.stored());
        self.file.store(&next).map_err(RoleError::Persist)?;
        let origin = origin_of(&next);
        *meta = next;
        self.store.begin_life(origin);
        self.tenure.with(Tenure::promoted);
        self.writable.store(true, Ordering::Release);
        drop(meta);
        self.bump();
        Ok(origin)
    }

    /// Continues to write after a restart, with the given epoch and a new incarnation.
    pub fn resume_writer(&self, epoch: u64) -> Result<Origin, RoleError> {
        {
            let mut meta = self.meta.write();
            if !self.is_writable() {
                meta.end_life();
            }
            if meta.epoch <= epoch {
                meta.epoch = epoch;
                meta.writer_epoch = epoch;
            }
        }
        self.become_writer(epoch)
    }

    /// Whether the instance has records of a life that no settled record has closed.
    fn is_open(&self, life: &Origin) -> bool {
        self.store.opened().any(|database| {
            let commit = database.commit();
            let history = &commit.history;
            let index = history.origins.get(life);
            index.is_some_and(|index| history.vv.high(index) > 0)
                && !history.ends.contains_key(life)
        })
    }

    /// Stops accepting writes, then stores the change.
    pub fn stop_writing(&self, change: impl FnOnce(&mut Meta)) -> io::Result<()> {
        self.routing.set_primary(false);
        self.suspend();
        let stored = self.update(change);
        self.mirror_meta();
        stored
    }

    /// Follows a primary of the own group.
    pub fn follow(&self, epoch: u64, target: Target) -> Result<(), RoleError> {
        let seen = self.meta.read().epoch;
        if epoch < seen {
            return Err(RoleError::Stale { asked: epoch, seen });
        }
        self.stop_writing(|meta| {
            meta.epoch = meta.epoch.max(epoch);
            meta.role = StoredRole::Replica;
            meta.follow = Some(target);
            meta.peers.clear();
        })
        .map_err(RoleError::Persist)
    }

    /// Stops accepting writes during a failover, without giving up the role.
    /// [`resume_writer`](Self::resume_writer) continues.
    pub fn suspend(&self) {
        self.writable.store(false, Ordering::Release);
        self.store.end_life();
    }

    /// Joins another group, or changes the server id of the own group. A writer begins a new life.
    /// `replicas` are the instances of the old group that join the new one, too.
    pub fn join_group(&self, server_id: u32, replicas: &[String]) -> Result<(), RoleError> {
        let was_writer = self.is_writable();
        let epoch = self
            .change_group(server_id, replicas)
            .map_err(RoleError::Persist)?;
        match epoch {
            Some(epoch) if was_writer => self.become_writer(epoch + 1).map(drop),
            _ => Ok(()),
        }
    }

    /// Changes the server id and stops accepting writes. Returns the highest known epoch of the new
    /// group, or `None` if the instance already belongs to it.
    pub fn change_group(&self, server_id: u32, replicas: &[String]) -> io::Result<Option<u64>> {
        if self.meta.read().server_id == server_id {
            return Ok(None);
        }
        let known = self.store.opened().map(|one| known_epoch(one, server_id));
        let epoch = known.max().unwrap_or(0);
        self.stop_writing(|meta| {
            meta.end_life();
            for member in &mut meta.members {
                if *member == meta.server_id {
                    *member = server_id;
                }
            }
            meta.server_id = server_id;
            meta.epoch = epoch;
            meta.writer_epoch = 0;
            meta.incarnation = 0;
            meta.siblings
                .retain(|sibling| replicas.contains(&sibling.instance_id));
        })?;
        Ok(Some(epoch))
    }

    /// Sets the other instances of the own group. Instances that are not listed no longer exist.
    pub fn set_siblings(&self, ids: &[String]) -> io::Result<()> {
        self.update(|meta| {
            let own = meta.instance_id.clone();
            let known = std::mem::take(&mut meta.siblings);
            let others = ids.iter().filter(|id| **id != own);
            meta.siblings = others
                .map(|id| Sibling {
                    instance_id: id.clone(),
                    target: known
                        .iter()
                        .find(|sibling| sibling.instance_id == *id)
                        .and_then(|sibling| sibling.target.clone()),
                })
                .collect();
        })
    }

    /// Adds or updates the address of another instance of the own group.
    pub fn meet(&self, instance_id: &str, target: Target) -> io::Result<()> {
        let sibling = Sibling {
            instance_id: instance_id.to_owned(),
            target: Some(target),
        };
        let known = self.meta.read().siblings.contains(&sibling);
        if known {
            return Ok(());
        }
        self.update(|meta| {
            meta.siblings
                .retain(|known| known.instance_id != sibling.instance_id);
            meta.siblings.push(sibling);
        })
    }

    /// Sets or removes the other master of a pair that is managed manually.
    pub fn pair(&self, peer: Option<Peer>) -> io::Result<()> {
        self.update(|meta| {
            let other = peer.as_ref().map(|peer| peer.server_id);
            meta.members = [meta.server_id].into_iter().chain(other).collect();
            meta.peers = peer.into_iter().collect();
        })
    }

    /// Stores the state of the clock and the list of databases if they have changed. To be called
    /// once a second.
    pub fn keep_notes(&self) -> io::Result<()> {
        let clock = self.clock.stored();
        let databases: Vec<u32> = self.store.opened().map(|one| one.number).collect();
        let meta = self.meta.upgradable_read();
        let is_near = meta.clock.as_ref().is_some_and(|kept| kept.is_near(&clock));
        if is_near && databases == meta.databases {
            return Ok(());
        }
        let mut next = meta.clone();
        next.clock = Some(clock);
        next.databases = databases;
        self.file.store(&next)?;
        *RwLockUpgradableReadGuard::upgrade(meta) = next;
        Ok(())
    }
}

/// Returns the highest epoch of a group in the records of a database.
fn known_epoch(database: &Arc<Database>, server_id: u32) -> u64 {
    let commit = database.commit();
    let origins = commit.history.origins.iter();
    let epochs = origins.filter(|(_, origin)| origin.server_id == server_id);
    epochs.map(|(_, origin)| origin.epoch).max().unwrap_or(0)
}

/// See [`Instance::life`].
fn life_of(meta: &Meta) -> u32 {
    (meta.incarnation as u32).max(1)
}

fn origin_of(meta: &Meta) -> Origin {
    Origin {
        server_id: meta.server_id,
        epoch: meta.writer_epoch,
        incarnation: meta.incarnation,
    }
}
