//! The catalog of duplications as a hash in the system database, which is replicated within the cluster and never sent
//! to another one. Reading the catalog closes and opens databases accordingly.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_link::Frontier;
use tandem_link::duplication::Catalog;
use tandem_lock::Mutex;
use tandem_merge::{Kind, Stamp, VersionVector};
use tandem_store::{Database, Locked, SYSTEM, Store, StoreError};
use tokio::sync::Notify;

const KEY: &[u8] = b"duplications";

/// Access to the catalog.
#[derive(Debug, Default)]
pub struct StoredCatalog {
    /// The catalog as it was read last, with the version vector of the database at that time.
    cached: Mutex<(VersionVector, Arc<Catalog>)>,
    is_in_use: AtomicBool,
    is_standby: AtomicBool,
    /// Signalled when the catalog has changed.
    pub changed: Notify,
    /// Signalled when [`Self::is_standby`] or `rw-port-writer-only` may have changed.
    pub standby_changed: Notify,
}

impl StoredCatalog {
    /// Returns the catalog as it was read last.
    pub fn known(&self) -> Arc<Catalog> {
        Arc::clone(&self.cached.lock().1)
    }

    /// Whether any database is duplicated.
    #[inline]
    pub fn is_in_use(&self) -> bool {
        self.is_in_use.load(Ordering::Relaxed)
    }

    /// Whether there are duplicated databases, and all of them are closed.
    pub fn is_standby(&self) -> bool {
        self.is_standby.load(Ordering::Acquire)
    }

    /// Returns the current catalog. The databases that it closes accept no write after this call.
    pub(crate) fn refresh(&self, store: &Store, now: Stamp) -> Result<Arc<Catalog>, StoreError> {
        match store.get(SYSTEM) {
            Some(system) => self.enforce(store, system, &system.lock_one(KEY, now)?),
            None => Ok(self.known()),
        }
    }

    /// Changes the catalog with one record, unless `change` fails. The record is not synced.
    pub fn change<T, E>(
        &self,
        store: &Store,
        now: Stamp,
        change: impl FnOnce(&mut Catalog) -> Result<T, E>,
    ) -> Result<Result<T, E>, StoreError> {
        let system = store.database(SYSTEM)?.ok_or(StoreError::NotWriter)?;
        let mut locked = system.lock_one(KEY, now)?;
        let before = self.enforce(store, system, &locked)?;
        let mut after = Catalog::clone(&before);
        let result = change(&mut after);
        if result.is_err() || after == *before {
            return Ok(result);
        }
        locked.own().ok_or(StoreError::NotWriter)?;
        let changes = after.changes_since(&before);
        let ((), effects) = locked.draft(|draft| {
            for (field, value) in &changes {
                if let Some(value) = value {
                    draft.put(KEY, Kind::Hash, field.as_bytes(), value);
                } else {
                    draft.remove(KEY, Kind::Hash, field.as_bytes());
                }
            }
        })?;
        locked.commit(&effects)?;
        self.enforce(store, system, &locked)?;
        drop(locked);
        system.flush_all()?;
        Ok(result)
    }

    /// Reads the catalog if it has changed, and closes and opens databases accordingly.
    fn enforce(
        &self,
        store: &Store,
        system: &Database,
        locked: &Locked<'_>,
    ) -> Result<Arc<Catalog>, StoreError> {
        let vv = system.commit().history.vv.clone();
        if self.cached.lock().0 != vv {
            let catalog = locked.read(|view| {
                Catalog::decode(
                    view.draft()
                        .elements(KEY, Kind::Hash)
                        .map(|(_, value)| value),
                )
            })?;
            let is_in_use = !catalog.databases().is_empty();
            self.is_in_use.store(is_in_use, Ordering::Relaxed);
            *self.cached.lock() = (vv, Arc::new(catalog));
            self.changed.notify_one();
        }
        let catalog = self.known();
        let mut closed = catalog.databases();
        let count = closed.len();
        closed.retain(|number| {
            let held = || store.get(*number).map_or_default(|one| Frontier::of(one));
            catalog.is_closed(*number, |frontier| held().lacks(frontier) == 0)
        });
        let is_standby = count > 0 && closed.len() == count;
        store.set_closed(closed);
        if self.is_standby.swap(is_standby, Ordering::AcqRel) != is_standby {
            self.standby_changed.notify_one();
        }
        Ok(catalog)
    }
}
