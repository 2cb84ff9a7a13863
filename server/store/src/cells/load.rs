//! Loads objects from the tree into their stripes, without letting them fill the memory.
//!
//! A command or record on many keys loads only the first ones in advance. The others are read when they are needed, so
//! a removal has one of them in memory at a time. Between two checks of the memory, a thread that loads more than there
//! is room for unloads what was loaded before.

use super::recent::Recent;
use super::{Cells, Guards};
use crate::error::StoreError;
use crate::flags;
use crate::hash::{SLICES, hash_key, slice_of, stripe_of};
use crate::loading::{LoadLimits, weight};
use crate::stripe::{Bucket, Stripe};
use crate::tree::{ReadScope, RowKey, Tree};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tandem_lock::MutexGuard;
use tandem_merge::{Effect, EffectReader, Object};

/// Size of the objects after which a command or record loads no more in advance.
const ADVANCE_BYTES_MAX: usize = if cfg!(test) { 1 << 10 } else { 4 << 20 };
/// Size from which objects can be loaded faster than the checks of the memory notice.
const LISTED_BYTES_MIN: usize = 4 << 10;

impl Cells {
    /// Sets the limits. Must be called after each check of the memory, which has counted all that was loaded so far.
    pub fn limit_loads(&self, limits: LoadLimits) {
        self.loads.key_bytes.store(limits.key_bytes, Relaxed);
        self.loads.keys_bytes.store(limits.keys_bytes, Relaxed);
        self.loads.reply_bytes.store(limits.reply_bytes, Relaxed);
        *self.loads.recent.lock() = Recent {
            room_bytes: Some(limits.room_bytes),
            ..Recent::default()
        };
    }

    /// Returns how much a command on one key may load.
    #[inline]
    pub fn key_load_bytes_max(&self) -> usize {
        self.loads.key_bytes.load(Relaxed)
    }

    /// Returns how much a command on several keys, a transaction or a script may load.
    #[inline]
    pub fn keys_load_bytes_max(&self) -> usize {
        self.loads.keys_bytes.load(Relaxed)
    }

    /// Returns how large the reply to a command on several keys may be.
    #[inline]
    pub(crate) fn reply_bytes_max(&self) -> usize {
        self.loads.reply_bytes.load(Relaxed)
    }

    /// Caches an object from the tree whose key is not in memory.
    pub(crate) fn admit(&self, stripe: &mut Stripe, hash: u64, object: Object) -> Bucket {
        let bytes = object.heap_bytes();
        if bytes >= LISTED_BYTES_MIN {
            let mut recent = self.loads.recent.lock();
            if recent.room_bytes.is_some() {
                recent.objects.push_back((hash, bytes));
                recent.bytes += bytes;
            }
        }
        stripe.admit(hash, object)
    }

    /// Unloads recently loaded objects for which there is no room. Skips stripes that are locked, also by this thread.
    pub(super) fn unload_excess(&self) {
        loop {
            let Some(hash) = self.loads.recent.lock().take_excess() else {
                return;
            };
            if let Some(mut stripe) = self.stripes[stripe_of(hash)].try_lock() {
                unload_hash(&mut stripe, hash);
            }
        }
    }

    /// Loads locked keys, as far as they are small together. Returns the number of those keys.
    pub(crate) fn load_first<'k>(
        &self,
        guards: &mut Guards<'_>,
        keys: impl Iterator<Item = (u64, &'k [u8])>,
    ) -> Result<usize, StoreError> {
        let (mut count, mut bytes) = (0, 0);
        for (hash, key) in keys {
            if bytes > ADVANCE_BYTES_MAX {
                guards.is_partial = true;
                break;
            }
            count += 1;
            let is_cold = |stripe: &Stripe| is_on_disk(stripe, hash, key);
            if !guards.stripe(hash).is_some_and(is_cold) {
                continue;
            }
            if bytes == 0 {
                self.unload_excess_under(guards);
            }
            if let Some(stripe) = guards.stripe_mut(hash) {
                bytes += self.load_cold(stripe, hash, key)?;
            }
        }
        Ok(count)
    }

    /// Like [`unload_excess`](Self::unload_excess), but also in the locked stripes. Keys of the command may be
    /// among the objects, so the guards then become partial.
    fn unload_excess_under(&self, guards: &mut Guards<'_>) {
        loop {
            let Some(hash) = self.loads.recent.lock().take_excess() else {
                return;
            };
            if let Some(stripe) = guards.stripe_mut(hash) {
                unload_hash(stripe, hash);
                guards.is_partial = true;
            } else if let Some(mut stripe) = self.stripes[stripe_of(hash)].try_lock() {
                unload_hash(&mut stripe, hash);
            }
        }
    }

    /// Prepares partial guards for a record, which must not fail once it is in the log. Checks that its keys on disk can
    /// be read, and makes room for those that it changes without removing them.
    pub(crate) fn prepare_partial(
        &self,
        guards: &mut Guards<'_>,
        effects: &[u8],
    ) -> Result<(), StoreError> {
        let mut reader = EffectReader::new(effects);
        let (mut last, mut kept_bytes) = (None, 0);
        while let Some(effect) = reader.next_effect()? {
            let Some(key) = effect.key().filter(|key| last != Some(*key)) else {
                continue;
            };
            last = Some(key);
            let hash = hash_key(key);
            let is_cold = |stripe: &Stripe| is_on_disk(stripe, hash, key);
            if !guards.stripe(hash).is_some_and(is_cold) {
                continue;
            }
            let object = ReadScope::try_run(|scope| self.read(scope, hash, key))?;
            if !matches!(
                effect,
                Effect::Clear { .. } | Effect::SetString { .. } | Effect::Expire { .. }
            ) {
                kept_bytes += object.map_or(0, |object| object.heap_bytes());
            }
        }
        let room_bytes = self.loads.recent.lock().room_bytes;
        let mut wanted = kept_bytes.saturating_sub(room_bytes.unwrap_or(usize::MAX));
        for stripe in guards.stripes_mut() {
            for slice in 0..SLICES {
                if wanted == 0 {
                    return Ok(());
                }
                let before = stripe.bytes;
                stripe.unload(slice, |it| {
                    it.flags() & (flags::DIRTY | flags::FLUSHING) != 0
                });
                wanted = wanted.saturating_sub(before - stripe.bytes);
            }
        }
        Ok(())
    }

    /// Loads the sources and targets of the copies at the start of a record.
    pub(super) fn load_copied(
        &self,
        guards: &mut Guards<'_>,
        effects: &[u8],
    ) -> Result<(), StoreError> {
        let mut reader = EffectReader::new(effects);
        while let Some(Effect::Copy { key, source, .. }) = reader.next_effect()? {
            self.load_into(guards, key)?;
            self.load_into(guards, source)?;
        }
        Ok(())
    }

    #[inline]
    pub(super) fn load(
        &self,
        stripe: &mut Stripe,
        hash: u64,
        key: &[u8],
    ) -> Result<(), StoreError> {
        if stripe.bucket(hash, key).is_none() {
            self.load_cold(stripe, hash, key)?;
        }
        Ok(())
    }

    /// Like `load`, while only this stripe is locked. Releases the lock during the tree read. Returns the bucket of the
    /// object, and whether the tree was read.
    pub(super) fn load_unlocking(
        &self,
        stripe: &mut MutexGuard<'_, Stripe>,
        hash: u64,
        key: &[u8],
    ) -> Result<(Option<Bucket>, bool), StoreError> {
        let mut is_read = false;
        loop {
            let bucket = stripe.bucket(hash, key);
            if bucket.is_some() || stripe.is_whole(slice_of(hash)) {
                return Ok((bucket, is_read));
            }
            let tree = self.tree();
            let version = tree.version();
            let stored = MutexGuard::unlocked(stripe, || {
                let stored = ReadScope::try_run(|scope| self.read_from(scope, &tree, hash, key))?;
                if (stored.as_ref()).is_some_and(|it| it.heap_bytes() >= LISTED_BYTES_MIN) {
                    self.unload_excess();
                }
                Ok::<_, StoreError>(stored)
            })?;
            is_read = true;
            // Meanwhile another thread may have loaded, changed, checkpointed and unloaded the key.
            let is_current = Arc::ptr_eq(&tree, &self.tree()) && tree.version() == version;
            if is_current && stripe.bucket(hash, key).is_none() {
                return Ok((stored.map(|object| self.admit(stripe, hash, object)), true));
            }
        }
    }

    /// Loads a key from the tree into its stripe. Returns the memory that this takes.
    pub(super) fn load_cold(
        &self,
        stripe: &mut Stripe,
        hash: u64,
        key: &[u8],
    ) -> Result<usize, StoreError> {
        if !stripe.is_whole(slice_of(hash))
            && let Some(object) = ReadScope::try_run(|scope| self.read(scope, hash, key))?
        {
            let bytes = weight(&object);
            self.admit(stripe, hash, object);
            return Ok(bytes);
        }
        Ok(0)
    }

    /// Reads the tree's version of a key without caching it.
    pub(crate) fn read(
        &self,
        scope: &ReadScope,
        hash: u64,
        key: &[u8],
    ) -> Result<Option<Object>, StoreError> {
        self.read_from(scope, &self.tree(), hash, key)
    }

    fn read_from(
        &self,
        scope: &ReadScope,
        tree: &Tree,
        hash: u64,
        key: &[u8],
    ) -> Result<Option<Object>, StoreError> {
        let state = if self.reads_refused_keys {
            tree.row(&RowKey::of_key(hash, key))?
        } else {
            tree.get(hash, key)?
        };
        Ok(state
            .map(|state| tree.load(scope, key, &state))
            .transpose()?)
    }

    /// Makes sure that a key's object is in memory; its stripe must be among the guards.
    pub(crate) fn load_into(&self, guards: &mut Guards<'_>, key: &[u8]) -> Result<(), StoreError> {
        let hash = hash_key(key);
        if let Some(stripe) = guards.stripe_mut(hash) {
            self.load(stripe, hash, key)?;
        }
        Ok(())
    }
}

/// Whether a key can only be in the tree.
#[inline]
pub(super) fn is_on_disk(stripe: &Stripe, hash: u64, key: &[u8]) -> bool {
    !stripe.is_whole(slice_of(hash)) && stripe.bucket(hash, key).is_none()
}

fn unload_hash(stripe: &mut Stripe, hash: u64) {
    if let Some(key) = stripe.key_of(hash).map(<[u8]>::to_vec) {
        stripe.unload_key(hash, &key);
    }
}
