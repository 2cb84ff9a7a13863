//! Observes the store while there are followers, and fills their backlog and snapshots.

use super::backlog::Backlog;
use super::key_changes::KeyFollowers;
use super::snapshot::{Place, Snapshot};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tandem_execute::{Commands, KeyState, describe_change, describe_libraries};
use tandem_instance::Instance;
use tandem_instance::base::random::random_hex;
use tandem_instance::clock::ClockReading;
use tandem_lock::{Condvar, Mutex};
use tandem_merge::Object;
use tandem_proto::StoredDatabase;
use tandem_store::{Changes, Numbering, Observer, SYSTEM, Store, StoreError};

/// Key of the hash in the system database that has the libraries of functions. No other key of it is sent.
pub(crate) const LIBRARIES_KEY: &[u8] = b"functions";

/// Time for which the backlog is kept after the last follower has left.
const BACKLOG_TTL: Duration = Duration::from_mins(10);
/// Smallest backlog, as in Redis.
const BACKLOG_BYTES_MIN: usize = 16 << 10;
/// Most bytes that a follower takes from the backlog at once.
const READ_BYTES: usize = 256 << 10;

/// The reason why a follower is disconnected.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("the follower has left, or has read nothing for `repl-timeout`")]
    Gone,
    #[error("the follower has sent no `REPLCONF ACK` for `repl-timeout`")]
    Silent,
    #[error("the writes that it has not received exceed `repl-backlog-size`; raise that")]
    Behind,
    #[error("the data was replaced or emptied; it needs a new snapshot")]
    Replaced,
    #[error("no majority has confirmed the data within `repl-timeout`")]
    Unconfirmed,
    #[error("an import has begun, which could copy the follower's data back to it")]
    Importing,
    #[error(
        "failed to write the snapshot to a file; free some space, or let the follower send `REPLCONF capa eof`"
    )]
    Spool(#[source] std::io::Error),
    #[error("failed to read the data")]
    Read(#[from] StoreError),
}

/// The start of a snapshot.
#[derive(Debug)]
pub(super) struct Start {
    /// The replication id and offset from which the backlog continues the snapshot, if there is a backlog.
    pub(super) position: Option<(String, u64)>,
    pub(super) numbering: Arc<Numbering>,
    pub(super) time: ClockReading,
}

#[derive(Debug, Default)]
struct State {
    backlog: Option<Backlog>,
    /// The offset at which the next backlog begins. It exceeds every offset of the earlier ones.
    next_start: u64,
    /// Snapshots in progress, or why they have failed, by client id.
    snapshots: BTreeMap<u64, Result<Snapshot, Error>>,
    /// Number of connected clients.
    clients: usize,
    /// Number of those that read the backlog.
    followers: usize,
    /// When the last of those has left.
    left_at: Option<Instant>,
    snapshots_begun: u64,
}

/// Figures for `INFO`.
#[derive(Debug)]
pub(crate) struct FeedStatus {
    pub(crate) followers: usize,
    /// Never decreases. A follower that has reached it has all writes.
    pub(crate) offset: u64,
    pub(crate) snapshots: u64,
}

/// The state that writers and followers share. Its lock comes after those of the store.
#[derive(Debug)]
pub(crate) struct Feed {
    instance: Weak<Instance>,
    /// Whether there is a client or a backlog. Changes under the lock.
    is_on: AtomicBool,
    /// Whether there is a backlog. Changes under the lock.
    has_backlog: AtomicBool,
    /// Limit of the backlog, and of the memory of each snapshot and each client's key changes.
    bytes_max: AtomicUsize,
    /// A random value that no list contains, for `describe_change`.
    marker: String,
    state: Mutex<State>,
    appended: Condvar,
    pub(crate) key_followers: KeyFollowers,
}

impl Feed {
    pub(crate) fn new(instance: &Arc<Instance>) -> Self {
        Self {
            instance: Arc::downgrade(instance),
            is_on: AtomicBool::new(false),
            has_backlog: AtomicBool::new(false),
            bytes_max: AtomicUsize::new(BACKLOG_BYTES_MIN),
            marker: format!("tandem-marker-{}", random_hex(32)),
            state: Mutex::default(),
            appended: Condvar::new(),
            key_followers: KeyFollowers::default(),
        }
    }

    /// Applies `repl-backlog-size`.
    pub(crate) fn set_bytes_max(&self, bytes: u64) {
        let bytes = (bytes as usize).max(BACKLOG_BYTES_MIN);
        let mut state = self.state.lock();
        self.bytes_max.store(bytes, Ordering::Relaxed);
        if let Some(backlog) = &mut state.backlog {
            backlog.bytes_max = bytes;
        }
    }

    pub(crate) fn status(&self) -> FeedStatus {
        let instance = self.instance.upgrade();
        let mut state = self.state.lock();
        // The offset must include a `SWAPDB` even if no follower has read since.
        if let Some((backlog, instance)) = state.backlog.as_mut().zip(instance) {
            backlog.renumber(
                instance.store.numberings().current(),
                instance.store.count(),
            );
        }
        FeedStatus {
            followers: state.followers,
            offset: state
                .backlog
                .as_ref()
                .map_or(state.next_start, Backlog::end),
            snapshots: state.snapshots_begun,
        }
    }

    /// Updates the flags that writers read without the lock.
    fn publish(&self, state: &State) {
        let has_backlog = state.backlog.is_some();
        self.has_backlog.store(has_backlog, Ordering::Relaxed);
        let is_on = has_backlog || state.clients > 0;
        self.is_on.store(is_on, Ordering::Relaxed);
    }

    /// Registers a client, which must [`leave`](Self::leave) later.
    pub(super) fn enter(self: &Arc<Self>, store: &Store, follows: bool) {
        store.observe(Arc::clone(self) as Arc<dyn Observer>);
        let mut state = self.state.lock();
        state.clients += 1;
        state.followers += usize::from(follows);
        if follows && state.backlog.is_none() {
            let bytes_max = self.bytes_max.load(Ordering::Relaxed);
            let numbering = store.numberings().current();
            // RedisShake acknowledges no offset of 0.
            let start = state.next_start.max(1);
            state.backlog = Some(Backlog::new(start, numbering, bytes_max));
        }
        self.publish(&state);
    }

    pub(super) fn leave(&self, client: u64, follows: bool) {
        let mut state = self.state.lock();
        state.snapshots.remove(&client);
        state.clients -= 1;
        if follows {
            state.followers -= 1;
            state.left_at = Some(Instant::now());
        }
        self.publish(&state);
    }

    /// Begins the snapshot of a client that has entered.
    pub(super) fn begin_snapshot(&self, instance: &Instance, client: u64, has_keys: bool) -> Start {
        let (store, time) = (&instance.store, instance.clock.present());
        let id = self.state.lock().backlog.as_ref().map(|it| it.id.clone());
        // Waits for writes in progress, so that all later ones see `is_on` and `has_backlog`, and a time after `time`.
        for database in store.opened() {
            database.cells.await_records();
        }
        let current = store.numberings().current();
        let mut state = self.state.lock();
        state.snapshots.insert(client, Ok(Snapshot::new(has_keys)));
        state.snapshots_begun += 1;
        let backlog = state.backlog.as_mut();
        let backlog = backlog.filter(|it| id.as_ref() == Some(&it.id));
        let (position, numbering) = backlog.map_or((None, current), |backlog| {
            backlog.renumber(store.numberings().current(), store.count());
            let numbering = Arc::clone(&backlog.numbering);
            (Some((backlog.id.clone(), backlog.join())), numbering)
        });
        Start {
            position,
            numbering,
            time,
        }
    }

    /// Calls [`Snapshot::advance`] for a client.
    pub(super) fn advance(
        &self,
        client: u64,
        scanned: Vec<(StoredDatabase, Object)>,
        next: Place,
    ) -> Result<Vec<(StoredDatabase, Object)>, Error> {
        let snapshots = &mut self.state.lock().snapshots;
        let mut snapshot = snapshots.remove(&client).ok_or(Error::Replaced)??;
        let objects = snapshot.advance(scanned, next);
        snapshots.insert(client, Ok(snapshot));
        Ok(objects)
    }

    /// Ends the snapshot of a client. Fails if its data was discarded meanwhile.
    pub(super) fn end_snapshot(&self, client: u64) -> Result<(), Error> {
        let snapshot = self.state.lock().snapshots.remove(&client);
        snapshot.ok_or(Error::Replaced)?.map(drop)
    }

    /// Checks that a follower can continue from this position.
    pub(super) fn check(&self, id: &str, offset: u64) -> Result<(), Error> {
        self.state.lock().backlog_at(id, offset).map(drop)
    }

    /// Returns the next commands from a position. Waits up to `timeout` if there are none.
    pub(super) fn read(
        &self,
        instance: &Instance,
        id: &str,
        offset: u64,
        timeout: Duration,
    ) -> Result<Vec<u8>, Error> {
        let (store, ping_period) = (
            &instance.store,
            instance.config.read().repl_ping_replica_period,
        );
        let mut state = self.state.lock();
        let backlog = state.backlog_at(id, offset)?;
        backlog.renumber(store.numberings().current(), store.count());
        backlog.ping(ping_period);
        if backlog.end() == offset {
            self.appended.wait_for(&mut state, timeout);
        }
        Ok(state.backlog_at(id, offset)?.read(offset, READ_BYTES))
    }

    /// Returns the commands for a record, or `None` if they exceed the backlog.
    fn describe(
        &self,
        database: StoredDatabase,
        record: &Changes<'_>,
        time: ClockReading,
    ) -> Option<Vec<u8>> {
        let mut out = Commands::new(self.bytes_max.load(Ordering::Relaxed));
        if record.is_flush && database != SYSTEM {
            out.push(&[b"FLUSHDB"]);
        }
        for change in &record.keys {
            let [before, after] = [change.before.as_ref(), change.after].map(|object| KeyState {
                key: change.key,
                object,
                origins: record.origins,
                now: time.now,
                wall_ms: time.wall_ms,
            });
            if database != SYSTEM {
                let marker = self.marker.as_bytes();
                describe_change(
                    (&before, &after),
                    (&change.effects, record.dot),
                    marker,
                    &mut out,
                );
            } else if change.key == LIBRARIES_KEY {
                describe_libraries(&before, &after, &mut out);
            }
        }
        out.finish()
    }
}

impl State {
    /// Discards the backlog. The offset advances by one, so that its followers appear to be behind.
    fn end_backlog(&mut self) {
        if let Some(backlog) = self.backlog.take() {
            self.next_start = backlog.end() + 1;
        }
    }

    fn backlog_at(&mut self, id: &str, offset: u64) -> Result<&mut Backlog, Error> {
        let backlog = self.backlog.as_mut().filter(|it| it.id == id);
        let backlog = backlog.ok_or(Error::Replaced)?;
        let is_held = backlog.holds(offset);
        is_held.then_some(backlog).ok_or(Error::Behind)
    }
}

impl Observer for Feed {
    fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed) || self.key_followers.is_on()
    }

    fn changed(&self, database: StoredDatabase, record: &Changes<'_>) {
        let Some(instance) = self.instance.upgrade() else {
            return;
        };
        if self.key_followers.is_on() {
            let time = instance.clock.present();
            let bytes_max = self.bytes_max.load(Ordering::Relaxed);
            self.key_followers
                .note(database, record, time, self.marker.as_bytes(), bytes_max);
        }
        let commands = if self.has_backlog.load(Ordering::Relaxed) {
            let time = instance.clock.present();
            let described = tandem_store::read_copies(|| self.describe(database, record, time));
            let Ok(commands) = described else {
                return self.lost_track();
            };
            commands
        } else {
            Some(Vec::new())
        };
        let (store, mut state) = (&instance.store, self.state.lock());
        for entry in state.snapshots.values_mut() {
            let Ok(snapshot) = entry else { continue };
            for change in &record.keys {
                snapshot.save(database, change.key, change.before.as_ref());
            }
            if record.is_flush && snapshot.needs(database) {
                *entry = Err(Error::Replaced);
            } else if snapshot.bytes() > self.bytes_max.load(Ordering::Relaxed) {
                *entry = Err(Error::Behind);
            }
        }
        let is_unused =
            state.followers == 0 && state.left_at.is_some_and(|at| at.elapsed() > BACKLOG_TTL);
        match (&mut state.backlog, commands) {
            (None, _) => return,
            (Some(_), None) => {
                tracing::warn!(
                    "followers need a new snapshot: a write exceeds `repl-backlog-size`"
                );
                state.end_backlog();
            }
            _ if is_unused => state.end_backlog(),
            (_, Some(commands)) if commands.is_empty() => return,
            (Some(backlog), Some(commands)) => {
                backlog.renumber(store.numberings().current(), store.count());
                backlog.append((database != SYSTEM).then_some(database), &commands);
            }
        }
        self.publish(&state);
        self.appended.notify_all();
    }

    fn lost_track(&self) {
        self.key_followers.give_up_all();
        let mut state = self.state.lock();
        state.end_backlog();
        state.snapshots.clear();
        self.publish(&state);
        self.appended.notify_all();
    }
}
