//! Keys that are locked for a command or transaction: read them through a view, then commit.
//!
//! ```text
//! lock ─▶ read(|view| reply and effects) ─▶ Ok ─▶ commit(effects)
//!                                           Err: an object was unreadable; discard reply and effects
//! ```

use super::append::Extras;
use super::{Database, Receipt};
use crate::cells::Guards;
use crate::cold::ColdObjects;
use crate::error::StoreError;
use crate::hash::hash_key;
use std::cell::Cell;
use std::sync::LazyLock;
use tandem_merge::effect::has_copies;
use tandem_merge::{EffectWriter, OriginIndex, Origins, Stamp, VersionVector};
use tandem_proto::StoredDatabase;

static EMPTY_ORIGINS: LazyLock<Origins> = LazyLock::new(Origins::default);

/// Keys locked for one command or transaction. Their objects are only accessible within [`read`](Self::read).
#[derive(Debug)]
pub struct Locked<'d> {
    pub(super) database: &'d Database,
    pub(super) guards: Guards<'d>,
    pub(super) own: Option<OriginIndex>,
    pub(super) now: Stamp,
    /// Objects that a view has read from the tree. The next commit moves them into their stripes.
    pub(super) cold: ColdObjects,
    /// The outlines of keys on disk. They never enter a stripe.
    pub(super) outlines: ColdObjects,
    /// Whether views return outlines for keys on disk.
    pub(super) shows_outlines: Cell<bool>,
}

/// A local record that is in the log, and whose effects are not applied yet.
pub(super) struct Appended {
    receipt: Receipt,
    /// The records held before it, if it copies a key.
    seen: Option<VersionVector>,
}

impl Database {
    /// Locks one key for a command.
    #[inline]
    pub fn lock_one<'d>(&'d self, key: &[u8], now: Stamp) -> Result<Locked<'d>, StoreError> {
        let guards = self.cells.lock_one(hash_key(key), key)?;
        Ok(self.locked(guards, now))
    }

    /// Locks several keys for a command or transaction. If they are large together, some are read on first use.
    pub fn lock_keys<'d, 'k>(
        &'d self,
        keys: impl Iterator<Item = &'k [u8]>,
        now: Stamp,
    ) -> Result<Locked<'d>, StoreError> {
        let (guards, _) = self.cells.lock_keys(keys)?;
        Ok(self.locked(guards, now))
    }

    /// Locks the first of these keys, as many as are small together and at least one. Also returns their number.
    pub fn lock_first<'d>(
        &'d self,
        keys: &[&[u8]],
        now: Stamp,
    ) -> Result<(Locked<'d>, usize), StoreError> {
        let (guards, count) = self.cells.lock_keys(keys.iter().copied())?;
        Ok((self.locked(guards, now), count))
    }

    /// Locks the whole database. Keys are loaded on first use, or by [`Locked::load`].
    pub fn lock_all(&self, now: Stamp) -> Locked<'_> {
        self.locked(self.cells.lock_all(), now)
    }

    #[inline]
    fn locked<'d>(&'d self, guards: Guards<'d>, now: Stamp) -> Locked<'d> {
        Locked::new(self, guards, self.own(), now)
    }
}

impl<'d> Locked<'d> {
    #[inline]
    pub(super) fn new(
        database: &'d Database,
        guards: Guards<'d>,
        own: Option<OriginIndex>,
        now: Stamp,
    ) -> Self {
        Self {
            database,
            guards,
            own,
            now,
            cold: ColdObjects::default(),
            outlines: ColdObjects::default(),
            shows_outlines: Cell::new(false),
        }
    }

    /// Sets whether views return only the [outline](tandem_merge::Object::into_outline) of a key that is still on disk.
    /// That is enough to see its type and expiry, and to remove or replace all of it.
    #[inline]
    pub fn show_outlines(&self, is_enough: bool) {
        self.shows_outlines.set(is_enough);
    }

    /// Returns the number of the database.
    pub fn number(&self) -> StoredDatabase {
        self.database.number
    }

    /// Returns the time that the command sees.
    #[inline]
    pub fn now(&self) -> Stamp {
        self.now
    }

    /// Returns the origin table, which does not change while the lock is held.
    #[inline]
    pub fn origins(&self) -> &Origins {
        self.guards
            .origins()
            .map_or(&EMPTY_ORIGINS, |origins| origins)
    }

    /// Returns the local origin, or `None` if this instance is not a writer.
    pub fn own(&self) -> Option<OriginIndex> {
        self.own
    }

    /// Loads a key whose stripe is locked.
    pub fn load(&mut self, key: &[u8]) -> Result<(), StoreError> {
        self.database.cells.load_into(&mut self.guards, key)
    }

    /// Loads keys whose stripes are locked, as far as they are small together. The others are read on first use.
    pub fn load_first(&mut self, keys: &[&[u8]]) -> Result<(), StoreError> {
        let hashed = keys.iter().map(|key| (hash_key(key), *key));
        let loaded = self.database.cells.load_first(&mut self.guards, hashed);
        loaded.map(drop)
    }

    /// Logs the effects as one record and applies them. Returns `None` if there are no effects.
    #[inline]
    pub fn commit(&mut self, effects: &EffectWriter) -> Result<Option<Receipt>, StoreError> {
        self.admit_cold();
        if effects.is_empty() {
            return Ok(None);
        }
        let appended = self.append(effects, Extras::default())?;
        self.apply(effects, appended).map(Some)
    }

    #[inline]
    pub(super) fn append(
        &self,
        effects: &EffectWriter,
        extras: Extras<'_>,
    ) -> Result<Appended, StoreError> {
        let database = self.database;
        let seen = has_copies(effects.bytes()).then(|| database.commit().history.vv.clone());
        let receipt = database.append_own(self.own, effects, self.now, extras)?;
        Ok(Appended { receipt, seen })
    }

    #[inline]
    pub(super) fn apply(
        &mut self,
        effects: &EffectWriter,
        appended: Appended,
    ) -> Result<Receipt, StoreError> {
        let Appended { receipt, seen } = appended;
        // The key of an outline is loaded when its effects are applied.
        self.guards.is_partial |= !self.outlines.is_empty();
        let database = self.database;
        let fresh = &mut || database.fresh_tree();
        let applied = database.cells.apply(
            &mut self.guards,
            effects.bytes(),
            receipt.record(),
            seen.as_ref(),
            fresh,
            None,
        );
        if let Some(old) = applied.inspect_err(|error| database.poison(error))? {
            database.retire(old);
        }
        Ok(receipt)
    }

    /// Moves the objects that views have read from the tree into their stripes, where effects find them.
    pub(super) fn admit_cold(&mut self) {
        for (hash, object) in self.cold.take() {
            if let Some(stripe) = self.guards.stripe_mut(hash)
                && stripe.bucket(hash, object.key()).is_none()
            {
                self.database.cells.admit(stripe, hash, object);
            }
        }
    }
}
