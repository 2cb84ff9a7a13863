//! The changes of chosen keys as commands, so that a cut-over copies a large key only once.
//!
//! ```text
//! follow ─ the client reads the key ─ take ─ take ─ ...
//! ```
//!
//! The client reads in many steps while the key changes. The commands for a hash, set or sorted set state the value of
//! each element, so they correct any such reading. Other types need the exact state before the first command, their
//! *base*, which is kept from the first change until the next take.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_execute::{Commands, KeyState, describe_content};
use tandem_instance::clock::ClockReading;
use tandem_lock::Mutex;
use tandem_merge::{Kind, Object};
use tandem_proto::StoredDatabase;
use tandem_store::{Changes, read_copies};

/// The state of a key before its first change.
#[derive(Debug)]
pub(crate) struct Base {
    pub(crate) object: Option<Object>,
    pub(crate) time: ClockReading,
}

/// The changes of a key since the last take.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    pub(crate) commands: Vec<u8>,
    /// The expiry of the key after the commands, in Unix milliseconds.
    pub(crate) expiry_ms: Option<u64>,
    /// Whether the client is still reading the key.
    is_new: bool,
    base: Option<Arc<Base>>,
}

/// Entries by key. `None` stands for a key that is no longer followed.
pub(crate) type Entries = BTreeMap<Vec<u8>, Option<Entry>>;

/// The keys that one client follows.
#[derive(Debug, Default)]
struct KeyChanges {
    /// The stored number of their database.
    database: StoredDatabase,
    followed: BTreeSet<Vec<u8>>,
    entries: Entries,
    /// Size of the commands of all entries.
    bytes: usize,
}

impl KeyChanges {
    fn follows(&self, database: StoredDatabase, key: &[u8]) -> bool {
        self.database == database && self.followed.contains(key)
    }

    fn replace(&mut self, key: &[u8], entry: Option<Entry>) {
        let former = self.entries.insert(key.to_vec(), entry).flatten();
        self.bytes -= former.map_or(0, |it| it.commands.len());
    }

    fn give_up(&mut self, key: &[u8]) {
        if self.followed.remove(key) {
            self.replace(key, None);
        }
    }

    fn give_up_all(&mut self) {
        for key in std::mem::take(&mut self.followed) {
            self.replace(&key, None);
        }
    }

    /// Appends commands for a followed key. Gives the key up if they do not fit.
    fn append(&mut self, key: &[u8], commands: &[u8], bytes_max: usize) -> Option<&mut Entry> {
        if self.bytes + commands.len() > bytes_max {
            self.give_up(key);
            return None;
        }
        self.bytes += commands.len();
        let entry = self
            .entries
            .entry(key.to_vec())
            .or_default()
            .get_or_insert_default();
        entry.commands.extend_from_slice(commands);
        Some(entry)
    }
}

/// The key changes of all clients.
#[derive(Debug, Default)]
pub(crate) struct KeyFollowers {
    /// False only if no key is followed. Changes under the lock.
    is_on: AtomicBool,
    by_client: Mutex<BTreeMap<u64, KeyChanges>>,
}

impl KeyFollowers {
    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Begins to keep changes of a stored database, unless the client follows one already. Returns the followed one.
    pub(crate) fn open(&self, client: u64, database: StoredDatabase) -> StoredDatabase {
        let empty = || KeyChanges {
            database,
            ..KeyChanges::default()
        };
        self.by_client
            .lock()
            .entry(client)
            .or_insert_with(empty)
            .database
    }

    pub(crate) fn close(&self, client: u64) {
        let mut by_client = self.by_client.lock();
        let _closed = by_client.remove(&client);
        self.is_on
            .fetch_and(!by_client.is_empty(), Ordering::Relaxed);
        // Writers must not wait while the changes are freed.
        drop(by_client);
    }

    /// Follows a key from its current state. The caller holds the lock of the key.
    pub(crate) fn follow(&self, client: u64, key: &[u8], expiry_ms: Option<u64>) {
        if let Some(changes) = self.by_client.lock().get_mut(&client) {
            self.is_on.store(true, Ordering::Relaxed);
            changes.followed.insert(key.to_vec());
            let entry = Entry {
                expiry_ms,
                is_new: true,
                ..Entry::default()
            };
            changes.replace(key, Some(entry));
        }
    }

    /// Returns the state that the client has to read instead of the current one. The caller holds the lock of the key.
    pub(crate) fn base(&self, client: u64, key: &[u8]) -> Option<Arc<Base>> {
        let by_client = self.by_client.lock();
        by_client
            .get(&client)?
            .entries
            .get(key)?
            .as_ref()?
            .base
            .clone()
    }

    /// Stops following a key. The next take reports that.
    pub(crate) fn give_up(&self, client: u64, key: &[u8]) {
        if let Some(changes) = self.by_client.lock().get_mut(&client) {
            changes.give_up(key);
        }
    }

    pub(super) fn give_up_all(&self) {
        self.by_client
            .lock()
            .values_mut()
            .for_each(KeyChanges::give_up_all);
    }

    /// Takes a client's changes. `database` differs from the followed one after a `SWAPDB`.
    pub(crate) fn take(&self, client: u64, database: StoredDatabase) -> Entries {
        let mut by_client = self.by_client.lock();
        let Some(changes) = by_client.get_mut(&client) else {
            return Entries::new();
        };
        if changes.database != database {
            changes.give_up_all();
            changes.database = database;
        }
        changes.bytes = 0;
        std::mem::take(&mut changes.entries)
    }

    /// Notes a record while its keys are locked. `marker` is a value that no list contains.
    pub(super) fn note(
        &self,
        database: StoredDatabase,
        record: &Changes<'_>,
        time: ClockReading,
        marker: &[u8],
        bytes_max: usize,
    ) {
        if record.is_flush {
            let mut by_client = self.by_client.lock();
            let flushed = by_client.values_mut().filter(|it| it.database == database);
            return flushed.for_each(KeyChanges::give_up_all);
        }
        for change in &record.keys {
            let key = change.key;
            if !self
                .by_client
                .lock()
                .values()
                .any(|it| it.follows(database, key))
            {
                continue;
            }
            let [before, after] = [change.before.as_ref(), change.after].map(|object| KeyState {
                key,
                object,
                origins: record.origins,
                now: time.now,
                wall_ms: time.wall_ms,
            });
            // This may read from the disk, so the changes are not locked.
            let described = read_copies(|| {
                let mut out = Commands::for_tandem(bytes_max);
                if !describe_content(
                    (&before, &after),
                    (&change.effects, record.dot),
                    marker,
                    &mut out,
                ) {
                    return None;
                }
                Some(Described {
                    commands: out.finish()?,
                    expiry_ms: after.expiry_ms(),
                    needs_base: !matches!(after.kind()?, Kind::Hash | Kind::Set | Kind::Zset),
                })
            });
            let mut by_client = self.by_client.lock();
            for changes in by_client
                .values_mut()
                .filter(|it| it.follows(database, key))
            {
                let Ok(Some(described)) = &described else {
                    changes.give_up(key);
                    continue;
                };
                let Some(entry) = changes.append(key, &described.commands, bytes_max) else {
                    continue;
                };
                entry.expiry_ms = described.expiry_ms;
                if described.needs_base && entry.is_new && entry.base.is_none() {
                    let object = change.before.clone();
                    entry.base = Some(Arc::new(Base { object, time }));
                }
            }
        }
    }
}

/// The change of a key by one record.
struct Described {
    commands: Vec<u8>,
    expiry_ms: Option<u64>,
    needs_base: bool,
}
