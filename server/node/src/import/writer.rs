//! Writes imported data as ordinary records.
//!
//! An import lags behind its source. A key whose time has passed here may have got a later expiry there, so the
//! drafts of an import see expired keys, as a Redis replica does for its master. Clients do not see them.

use super::error::ImportError;
use crate::notify::unblock::serve;
use crate::state::server::Server;
use std::sync::Arc;
use tandem_execute::Env;
use tandem_instance::import_state::{MARKER_KEY, Marker};
use tandem_merge::{Draft, EffectWriter, NEVER, Stamp};
use tandem_proto::StoredDatabase;
use tandem_store::{Database, Locked, LockedView, SYSTEM, StoreError};

/// Returns the effects of a draft.
pub(super) fn finish(mut draft: Draft<'_>) -> EffectWriter {
    // Content that is written after the expiry would outlive it (rule 11), unless the expiry is written again.
    let expiring = |key: &[u8]| draft.deadline(key).map(|end| (key.to_vec(), end));
    for (key, deadline) in draft.touched().filter_map(expiring).collect::<Vec<_>>() {
        draft.expire(&key, deadline);
    }
    let mut effects = EffectWriter::default();
    draft.finish(&mut effects);
    effects
}

pub(super) struct Writer<'s> {
    pub(super) server: &'s Server,
    /// Bytes of records since the last flush.
    unflushed: usize,
}

impl<'s> Writer<'s> {
    pub(super) fn new(server: &'s Server) -> Self {
        Self {
            server,
            unflushed: 0,
        }
    }

    /// Returns a draft for which nothing has expired.
    pub(super) fn draft<'l>(&self, view: &'l LockedView<'_, '_>) -> Draft<'l> {
        let mut draft = view.draft();
        draft.set_concurrency(self.server.instance.concurrency());
        draft.show_expired();
        draft
    }

    /// Checks the number of a database that the source selects.
    pub(super) fn select(&self, number: u32) -> Result<u32, ImportError> {
        let exists = number < self.server.instance.store.count();
        exists
            .then_some(number)
            .ok_or(ImportError::Database(number))
    }

    /// Returns the stored number of a database of the source.
    pub(super) fn stored(&self, number: u32) -> StoredDatabase {
        let numberings = self.server.instance.store.numberings();
        numberings.current().stored(number)
    }

    fn database(&self, number: u32) -> Result<&'s Arc<Database>, ImportError> {
        let database = self.server.instance.store.database(self.stored(number))?;
        database.ok_or(ImportError::Database(number))
    }

    pub(super) fn lock(&self, number: u32, keys: &[&[u8]]) -> Result<Locked<'s>, ImportError> {
        keys.iter().copied().try_for_each(ImportError::check_key)?;
        let (instance, database) = (&self.server.instance, self.database(number)?);
        instance.prepare_write(database);
        Ok(database.lock_keys(keys.iter().copied(), instance.clock.now())?)
    }

    /// Locks a key of the system database, which has no number that a client could select.
    pub(super) fn lock_system(&self, key: &[u8]) -> Result<Locked<'s>, ImportError> {
        let instance = &self.server.instance;
        let now = instance.clock.now();
        Ok(instance
            .store
            .open_stored(SYSTEM)?
            .lock_keys([key].into_iter(), now)?)
    }

    pub(super) fn lock_all(&self, number: u32) -> Result<Locked<'s>, ImportError> {
        Ok(self
            .database(number)?
            .lock_all(self.server.instance.clock.now()))
    }

    /// Writes the changes to locked keys as one record, or nothing if `change` fails.
    pub(super) fn write(
        &mut self,
        locked: Locked<'s>,
        change: impl FnOnce(&mut Draft<'_>, &mut Env<'_>) -> Result<(), ImportError>,
    ) -> Result<(), ImportError> {
        let effects = self.prepare(&locked, change)?;
        self.commit_and_serve(locked, &effects)
    }

    /// Returns the effects of `change` on locked keys.
    pub(super) fn prepare(
        &self,
        locked: &Locked<'_>,
        change: impl FnOnce(&mut Draft<'_>, &mut Env<'_>) -> Result<(), ImportError>,
    ) -> Result<EffectWriter, ImportError> {
        let present = self.server.instance.clock.present();
        let mut env = Env {
            now: present.now,
            wall_ms: present.wall_ms,
            concurrency: self.server.instance.concurrency(),
            writer: self.server.instance.writer_tag(),
            style: tandem_execute::Style::USUAL,
            random: &mut || fastrand::u64(..),
        };
        locked.read(|view| {
            let mut draft = self.draft(view);
            change(&mut draft, &mut env)?;
            Ok(finish(draft))
        })?
    }

    /// Commits effects, and serves the clients that are blocked on their keys.
    pub(super) fn commit_and_serve(
        &mut self,
        mut locked: Locked<'s>,
        effects: &EffectWriter,
    ) -> Result<(), ImportError> {
        self.commit(&mut locked, effects)?;
        // Only blocked readers are served, and they are answered immediately.
        let database = self.server.instance.store.open_stored(locked.number())?;
        let ready = locked.take_ready();
        serve(
            &self.server.instance,
            &self.server.frontend,
            database,
            locked,
            ready,
        );
        Ok(())
    }

    pub(super) fn commit(
        &mut self,
        locked: &mut Locked<'_>,
        effects: &EffectWriter,
    ) -> Result<(), StoreError> {
        locked.commit(effects)?;
        self.unflushed += effects.bytes().len();
        Ok(())
    }

    /// Deletes all keys of a database.
    pub(super) fn clear(&mut self, number: u32) -> Result<(), ImportError> {
        let mut locked = self.lock_all(number)?;
        locked.load_contributors()?;
        // The watermarks of all counters may not fit in one record.
        let counters: Vec<Vec<u8>> =
            locked.read(|view| view.contributors().map(|one| one.key().to_vec()).collect())?;
        locked.remove_in_batches(counters.iter().map(|key| (key.as_slice(), Stamp::MAX)))?;
        let effects = locked.read(|view| {
            let mut draft = self.draft(view);
            draft.flush(view.contributors());
            finish(draft)
        })?;
        Ok(self.commit(&mut locked, &effects)?)
    }

    pub(super) fn clear_all(&mut self) -> Result<(), ImportError> {
        let store = &self.server.instance.store;
        let (mut databases, numbering) = (store.selectable(), store.numberings().current());
        databases.try_for_each(|database| self.clear(numbering.number_of(database.number)))
    }

    /// Writes the logs, and pauses if writers are throttled.
    pub(super) fn flush(&mut self) -> Result<(), StoreError> {
        let bytes = std::mem::take(&mut self.unflushed);
        if bytes > 0 {
            let instance = &self.server.instance;
            instance
                .store
                .opened()
                .try_for_each(|one| one.flush_all())?;
            self.server.instance.announce_log();
            instance.pressure.wrote(bytes as u64);
        }
        Ok(())
    }

    pub(super) fn sync(&mut self) -> Result<(), StoreError> {
        self.flush()?;
        let instance = &self.server.instance;
        instance.store.make_durable()?;
        instance.logs.announce_durable();
        Ok(())
    }

    /// Writes or removes the marker. It reaches the disk after all earlier writes and before all later ones.
    pub(super) fn set_marker(&mut self, marker: Option<&Marker>) -> Result<(), ImportError> {
        self.sync()?;
        let text = marker.map(serde_json::to_vec).transpose();
        let text = text.map_err(|error| ImportError::System(error.into()))?;
        self.write(self.lock_system(MARKER_KEY)?, |draft, _| {
            match text {
                Some(text) => draft.set(MARKER_KEY, &text, NEVER),
                None => _ = draft.delete(MARKER_KEY),
            }
            Ok(())
        })?;
        self.sync()?;
        let instance = &self.server.instance;
        Ok(instance.import.refresh(&instance.store)?)
    }
}
