//! The fast path for one key: prefetching, locking and applying effects with a single lookup.

use super::{Cells, Guards};
use crate::error::StoreError;
use crate::hash::{SLICES, STRIPES, slice_of, stripe_of, table_hash};
use crate::prefetch::{TableHint, prefetch_address, prefetch_objects, prefetch_whole};
use crate::record_info::RecordInfo;
use crate::stripe::{Bucket, Stripe};
use crate::tree::ReadScope;
use lsm_tree::Slice;
use smallvec::SmallVec;
use tandem_lock::MutexGuard;
use tandem_merge::{EffectReader, Object, Sought};

/// The locked stripe of one key.
#[derive(Debug)]
pub(crate) struct KeyGuard<'c> {
    pub(crate) stripe: MutexGuard<'c, Stripe>,
    /// The bucket of the key's object; `None` if the key does not exist.
    pub(crate) bucket: Option<Bucket>,
    /// Whether locking had to wait for another thread or to read the tree.
    pub(crate) has_waited: bool,
    /// The stub of a string that was not read. The key then has no bucket.
    pub(crate) stub: Option<Slice>,
}

impl<'c> KeyGuard<'c> {
    /// Keeps the lock for a command or record in general.
    pub(crate) fn widen(self, hash: u64) -> Guards<'c> {
        let mut guards = Guards::one(hash, self.stripe);
        guards.stub = self.stub;
        guards
    }
}

impl Cells {
    /// Locks the stripe of one key, and loads its object if it is not in memory.
    #[inline]
    pub(crate) fn lock_key(&self, hash: u64, key: &[u8]) -> Result<KeyGuard<'_>, StoreError> {
        let mut guard = self.lock_resident(hash, key);
        if guard.bucket.is_none() {
            let (bucket, is_read) = self.load_unlocking(&mut guard.stripe, hash, key)?;
            guard.bucket = bucket;
            guard.has_waited |= is_read;
        }
        Ok(guard)
    }

    /// Locks the stripe of one key, and looks for its object only in memory.
    #[inline]
    pub(super) fn lock_resident(&self, hash: u64, key: &[u8]) -> KeyGuard<'_> {
        let mutex = &self.stripes[stripe_of(hash)];
        let (stripe, has_waited) = match mutex.try_lock() {
            Some(stripe) => (stripe, false),
            None => (mutex.lock(), true),
        };
        KeyGuard {
            bucket: stripe.bucket(hash, key),
            stripe,
            has_waited,
            stub: None,
        }
    }

    #[inline]
    fn hint(&self, hash: u64) -> &TableHint {
        let new = || {
            (0..STRIPES * SLICES)
                .map(|_| TableHint::default())
                .collect()
        };
        &self.hints.get_or_init(new)[stripe_of(hash) * SLICES + slice_of(hash)]
    }

    /// Prefetches keys that are needed soon, and their elements: first the hash tables, then the objects. Skips stripes
    /// that are locked.
    #[inline]
    pub fn prefetch(&self, keys: &[(u64, Option<Sought<'_>>)]) {
        Self::prefetch_each(keys, |_| self, false);
    }

    /// Like [`prefetch`](Self::prefetch), for keys of several databases. `cells` returns that of the key at an index.
    /// `is_spread` says that many databases are in use, so that not even stripes and small tables stay in the CPU cache.
    #[inline]
    pub fn prefetch_each<'c>(
        keys: &[(u64, Option<Sought<'_>>)],
        cells: impl Fn(usize) -> &'c Self,
        is_spread: bool,
    ) {
        if is_spread {
            for (at, (hash, _)) in keys.iter().enumerate() {
                prefetch_whole(&cells(at).stripes[stripe_of(*hash)]);
            }
        }
        let addresses = |(at, (hash, _)): (usize, &(u64, _))| {
            cells(at).hints.get()?;
            cells(at).hint(*hash).addresses(table_hash(*hash))
        };
        for [_, tag, _] in keys.iter().enumerate().filter_map(addresses) {
            prefetch_address(tag);
        }
        for [table, _, slot] in keys.iter().enumerate().filter_map(addresses) {
            // A probe often continues in the next slots.
            for address in [table, slot, slot.wrapping_sub(2 * size_of::<Object>())] {
                prefetch_address(address);
            }
        }
        let mut objects: SmallVec<_, 16> = SmallVec::new();
        let mut at = 0;
        for same in keys.chunk_by(|one, other| one.0 == other.0) {
            let (hash, cells) = (same[0].0, cells(at));
            at += same.len();
            let sought = same.iter().filter_map(|one| one.1);
            let hint = |is_large: bool| (is_large || is_spread).then(|| cells.hint(hash));
            if let Some(stripe) = cells.stripes[stripe_of(hash)].try_lock()
                && let Some(memory) = stripe.prefetch(hash, sought, hint)
            {
                objects.push(memory);
            }
        }
        // This comes last, because each lock would wait for earlier prefetches.
        prefetch_objects(&objects);
    }

    /// Applies effects that are all on the locked key.
    #[inline]
    pub(crate) fn apply_key(
        &self,
        guard: &mut KeyGuard<'_>,
        hash: u64,
        key: &[u8],
        effects: &[u8],
        record: RecordInfo<'_>,
    ) -> Result<(), StoreError> {
        let observation = self.observer().map(|(database, observer)| {
            let stripe = |_: u64| Some(&*guard.stripe);
            let has_stub = guard.stub.is_some();
            self.observe(database, observer, effects, record.dot, &stripe, has_stub)
        });
        let applied = self.apply_effects(guard, hash, key, effects, record);
        if let Some(observation) = observation {
            observation.report_key(guard, applied.is_ok());
        }
        applied
    }

    #[inline]
    fn apply_effects(
        &self,
        KeyGuard {
            stripe,
            bucket,
            stub,
            ..
        }: &mut KeyGuard<'_>,
        hash: u64,
        key: &[u8],
        effects: &[u8],
        record: RecordInfo<'_>,
    ) -> Result<(), StoreError> {
        ReadScope::try_run(|scope| {
            let mut reader = EffectReader::new(effects);
            while let Some(effect) = reader.next_effect()? {
                debug_assert!(
                    effect.key() == Some(key),
                    "an effect on a key that is not locked"
                );
                if let Some(stub) = stub.take() {
                    *bucket =
                        self.admit_replaced(stripe, hash, key, &stub, &effect, record.context)?;
                }
                self.note(&effect, record.dot.origin);
                self.announce(stripe, hash, key, &effect);
                (*bucket, _) =
                    stripe.apply(scope, hash, key, *bucket, &effect, &mut reader, record)?;
            }
            self.note_use(scope, stripe, hash, key, record);
            Ok(())
        })
    }
}
