//! Read access to locked keys. A view exists only within [`Locked::read`], which reports unreadable objects.

use super::locked::Locked;
use crate::counts::Counts;
use crate::error::StoreError;
use crate::flags;
use crate::hash::{SLICES, SliceId, hash_key, slice_of};
use crate::loading;
use crate::loading::weight;
use crate::tree::ReadScope;
use smallvec::SmallVec;
use std::sync::atomic::Ordering;
use tandem_merge::draft::DueField;
use tandem_merge::{Dot, Draft, EffectWriter, Object, Objects, OriginIndex, Origins, Stamp};
use tandem_proto::StoredDatabase;

/// Memory that a draft takes for each key that it writes to, besides the names and values.
const DRAFTED_KEY_BYTES: usize = 700;

/// The objects of locked keys. An unreadable object or leaf appears to be absent, and fails [`Locked::read`].
#[derive(Debug)]
pub struct LockedView<'v, 'd> {
    locked: &'v Locked<'d>,
    scope: &'v ReadScope,
}

impl<'d> Locked<'d> {
    /// Runs `read` on the locked keys and returns its result.
    ///
    /// ```
    /// # use {tandem_merge::Objects, tandem_store::{Locked, StoreError}};
    /// fn exists(locked: &Locked<'_>) -> Result<bool, StoreError> {
    ///     locked.read(|view| view.object(b"key").is_some())
    /// }
    /// ```
    ///
    /// An object cannot leave the closure:
    ///
    /// ```compile_fail
    /// # use {tandem_merge::Objects, tandem_store::{Locked, StoreError}};
    /// fn exists(locked: &Locked<'_>) -> Result<bool, StoreError> {
    ///     Ok(locked.read(|view| view.object(b"key"))?.is_some())
    /// }
    /// ```
    ///
    /// # Errors
    /// An object or one of its leaves could not be read. The caller must discard all output of `read`.
    #[inline]
    pub fn read<T>(&self, read: impl FnOnce(&LockedView<'_, 'd>) -> T) -> Result<T, StoreError> {
        let result = ReadScope::run(|scope| {
            read(&LockedView {
                locked: self,
                scope,
            })
        });
        self.check_reads()?;
        Ok(result?)
    }

    #[inline]
    fn check_reads(&self) -> Result<(), StoreError> {
        self.cold.check().and(self.outlines.check())
    }

    /// Like [`read`](Self::read), for locks on several databases. The views are in the order of the locks.
    pub fn read_all<'l, T>(
        locks: impl Iterator<Item = &'l Self> + Clone,
        read: impl FnOnce(&[LockedView<'_, 'd>]) -> T,
    ) -> Result<T, StoreError>
    where
        'd: 'l,
    {
        let result = ReadScope::run(|scope| {
            let views = locks.clone().map(|locked| LockedView { locked, scope });
            read(&views.collect::<SmallVec<_, 2>>())
        });
        for locked in locks {
            locked.check_reads()?;
        }
        Ok(result?)
    }

    /// Runs `change` on a draft of the locked keys, and returns its result with the effects to commit.
    pub fn draft<T>(
        &self,
        change: impl FnOnce(&mut Draft<'_>) -> T,
    ) -> Result<(T, EffectWriter), StoreError> {
        self.read(|view| {
            let (mut draft, mut effects) = (view.draft(), EffectWriter::default());
            let result = change(&mut draft);
            draft.finish(&mut effects);
            (result, effects)
        })
    }

    /// Whether a locked key is visible to clients.
    pub fn is_shown(&self, key: &[u8]) -> Result<bool, StoreError> {
        self.read(|view| view.is_shown(key))
    }
}

impl Objects for LockedView<'_, '_> {
    /// Returns the object of a locked key. Reads it from the tree if it was not loaded in advance.
    #[inline]
    fn object(&self, key: &[u8]) -> Option<&Object> {
        self.find(key, self.locked.shows_outlines.get())
    }

    fn is_confirmed(&self, dot: Dot) -> bool {
        self.locked.database.commit().history.is_confirmed(dot)
    }

    /// Whether the object is large, and a reference to it would neither cause a full resync nor interrupt one.
    fn may_refer_to(&self, object: &Object) -> bool {
        let Locked {
            database, guards, ..
        } = self.locked;
        let is_sent = guards.stripes().any(|stripe| stripe.unsent.is_none());
        let is_scanned = database.scans.load(Ordering::Acquire) > 0;
        object.is_large(database.options.large_bytes)
            && !(is_sent || is_scanned || database.is_resyncing() || database.has_holes())
    }
}

impl LockedView<'_, '_> {
    #[inline]
    fn find(&self, key: &[u8], is_outline_enough: bool) -> Option<&Object> {
        let guards = &self.locked.guards;
        let hash = hash_key(key);
        let stripe = guards.stripe(hash)?;
        let found = stripe.find(self.scope, hash, key);
        let is_loaded = !(guards.is_partial || guards.is_whole());
        if found.is_some() || is_loaded || stripe.is_whole(slice_of(hash)) {
            return found;
        }
        self.find_on_disk(hash, key, is_outline_enough)
    }

    fn find_on_disk(&self, hash: u64, key: &[u8], is_outline_enough: bool) -> Option<&Object> {
        let read = || self.locked.database.cells.read(self.scope, hash, key);
        if is_outline_enough {
            let outline = |object: Object| object.into_outline(self.now(), self.origins());
            return (self.locked.outlines).get(hash, key, || Ok(read()?.map(outline)));
        }
        self.locked.cold.get(hash, key, || {
            loading::admit()?;
            let mut object = read()?;
            if let Some(object) = &mut object {
                object.set_flags(flags::KNOWN);
            }
            loading::note_object(object.as_ref().map_or(0, weight));
            Ok(object)
        })
    }

    /// See [`Locked::show_outlines`]. A draft has to [forget](Draft::forget_lookups) an outline before it reads content.
    #[inline]
    pub fn show_outlines(&self, is_enough: bool) {
        self.locked.show_outlines(is_enough);
    }

    /// Returns how much a command on several keys, a transaction or a script may load.
    #[inline]
    pub fn keys_load_bytes_max(&self) -> usize {
        self.locked.database.cells.keys_load_bytes_max()
    }

    /// Returns how large the reply to a command on several keys may be.
    #[inline]
    pub fn reply_bytes_max(&self) -> usize {
        self.locked.database.cells.reply_bytes_max()
    }

    /// Fails if a draft that writes to this many keys would take too much memory.
    #[inline]
    pub fn admit_written_keys(&self, count: usize) -> Result<(), StoreError> {
        let keys_max = self.locked.database.cells.key_load_bytes_max() / DRAFTED_KEY_BYTES;
        if count > keys_max {
            return Err(StoreError::TooManyKeys { keys_max });
        }
        Ok(())
    }

    /// Returns the number of the database.
    pub fn number(&self) -> StoredDatabase {
        self.locked.number()
    }

    /// Returns the time that the command sees.
    #[inline]
    pub fn now(&self) -> Stamp {
        self.locked.now
    }

    /// Returns the origin table.
    #[inline]
    pub fn origins(&self) -> &Origins {
        self.locked.origins()
    }

    /// Returns the local origin, or `None` if this instance is not a writer.
    #[inline]
    pub fn own(&self) -> Option<OriginIndex> {
        self.locked.own
    }

    /// Starts a draft on top of the locked keys.
    #[inline]
    pub fn draft(&self) -> Draft<'_> {
        Draft::new(self, self.origins(), self.own(), self.now())
    }

    /// Whether the value of a field was never sent to another group, which therefore cannot have extended it.
    pub fn is_only_here(&self, key: &[u8], field: &DueField) -> bool {
        let Some(stripe) = self.locked.guards.stripe(hash_key(key)) else {
            return false;
        };
        let Some((origin, sequence)) = stripe.unsent else {
            return false;
        };
        field.is_written_after(origin, sequence)
            || self
                .object(key)
                .is_some_and(|hash| stripe.is_only_here(hash))
    }

    /// Whether a locked key is visible to clients.
    pub fn is_shown(&self, key: &[u8]) -> bool {
        let object = self.find(key, true);
        object.is_some_and(|object| object.kind(self.now(), self.origins()).is_some())
    }

    /// Returns the key counts of the locked stripes.
    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for stripe in self.locked.guards.stripes() {
            counts += stripe.shown();
        }
        counts
    }

    /// Whether [`counts`](Self::counts) includes a locked key.
    pub fn is_counted(&self, key: &[u8]) -> bool {
        let hash = hash_key(key);
        let stripe = self.locked.guards.stripe(hash);
        stripe.is_some_and(|stripe| !stripe.has_ended(hash))
            && self.find(key, true).is_some_and(Object::has_content)
    }

    /// Calls `each` with the objects from hash `from` on, in order of (hash, key), until it returns false. The whole
    /// database must be locked.
    pub fn visit_from(
        &self,
        from: u64,
        mut each: impl FnMut(u64, &Object) -> bool,
    ) -> Result<(), StoreError> {
        let Locked {
            database, guards, ..
        } = self.locked;
        debug_assert!(guards.is_whole(), "a scan holds every stripe");
        for id in SliceId::of(from).onwards() {
            if let Some(stripe) = guards.stripe(id.first())
                && !database
                    .cells
                    .visit_locked(self.scope, stripe, id, from, &mut each)?
            {
                break;
            }
        }
        Ok(())
    }

    /// Iterates over the counters that [`Locked::load_contributors`] has loaded.
    pub fn contributors(&self) -> impl Iterator<Item = &Object> {
        let (guards, scope) = (&self.locked.guards, self.scope);
        let growing = self.origins().growing();
        let owes = self.locked.database.cells.contributors().meets(growing);
        let surveyed = guards.surveyed.as_deref();
        let named = surveyed.into_iter().flatten().filter_map(move |key| {
            let hash = hash_key(key);
            guards.stripe(hash)?.find(scope, hash, key)
        });
        guards
            .stripes()
            .filter(move |_| owes && surveyed.is_none())
            .flat_map(move |stripe| (0..SLICES).flat_map(move |slice| stripe.slice(scope, slice)))
            .chain(named)
            .filter(move |object| object.is_counted_by(growing))
    }
}
