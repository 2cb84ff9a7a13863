//! The work of a cache on one database: filling the [index of uses](crate::usage), and removing the chosen keys.

use super::{Database, Locked};
use crate::error::StoreError;
use crate::hash::{SliceId, hash_key, stripe_of};
use crate::usage::counted;
use tandem_merge::{Objects, Stamp};

/// Number of keys that the index takes under one lock.
const INDEXED_PER_STEP: usize = 256;
/// Number of keys that one step measures.
const MEASURED_PER_STEP: usize = 32;

impl Database {
    /// Adds some more keys to the index, as last used at `now`. Returns false if it was complete already.
    pub fn index_more(&self, now: Stamp) -> Result<bool, StoreError> {
        let usage = &self.cells.usage;
        let scan = usage.scan();
        let Some(from) = scan.from else {
            return Ok(false);
        };
        let slice = SliceId::of(from);
        let (mut count, mut next) = (0, slice.last().checked_add(1));
        self.cells.visit_slice(slice, from, |hash, object| {
            if count >= INDEXED_PER_STEP && hash > from {
                next = Some(hash);
                return false;
            }
            count += 1;
            usage.note(hash, Some(object), now, false);
            true
        })?;
        usage.advance(scan, next);
        Ok(true)
    }

    /// Runs one step of a [scan](Self::scan), without the index. Returns the next cursor, and the size with which each
    /// visited key would count.
    pub fn measure_some(&self, cursor: u64, now: Stamp) -> Result<(u64, Vec<u64>), StoreError> {
        let (mut sizes, mut paged) = (Vec::new(), Vec::new());
        let next = self.scan(cursor, MEASURED_PER_STEP, &|| true, |object, _| {
            let is_shown = object.shows_any(now);
            if is_shown && object.has_pages() {
                paged.push(object.key().to_vec());
            } else if is_shown {
                sizes.push(counted(object.heap_bytes()).into());
            }
            is_shown
        })?;
        for key in paged {
            let locked = self.lock_one(&key, now)?;
            let bytes = locked.read(|view| view.draft().memory_bytes(&key))?;
            sizes.extend(bytes.map(|bytes| u64::from(counted(bytes))));
        }
        Ok((next, sizes))
    }

    /// Updates the size of a large collection that has changed. This reads some of its leaves, so writes leave it to a
    /// background thread.
    pub fn measure_large(&self, hash: u64, now: Stamp) -> Result<(), StoreError> {
        let usage = &self.cells.usage;
        let measure = || {
            if let Some(key) = self.key_of(hash)? {
                let locked = self.lock_one(&key, now)?;
                match locked.read(|view| view.draft().memory_bytes(&key))? {
                    Some(bytes) => usage.resize(hash, bytes),
                    None => usage.forget(hash),
                }
            }
            Ok(())
        };
        measure().inspect_err(|_| usage.skip_measuring(hash))
    }

    /// Removes the keys with these hashes as `DEL` does. With `only_expiring`, a key that has lost its expiry since it
    /// was chosen stays. `removed` is called with the keys while they are still locked.
    pub fn evict_keys(
        &self,
        hashes: impl Iterator<Item = u64>,
        only_expiring: bool,
        now: Stamp,
        mut removed: impl FnMut(&[&[u8]]),
    ) -> Result<(), StoreError> {
        let mut keys = Vec::new();
        for hash in hashes {
            if let Some(key) = self.key_of(hash)? {
                // Reads the key now, so that the batch does not wait for the disk with many stripes locked.
                drop(self.lock_one(&key, now)?);
                keys.push(key);
            }
        }
        let mut locked = self.lock_keys(keys.iter().map(Vec::as_slice), now)?;
        locked.show_outlines(true);
        let mut keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
        locked.read(|view| {
            keys.retain(|key| {
                let Some(object) = view.object(key).filter(|_| view.is_shown(key)) else {
                    // An expired key may only be removed by the rules for expiry.
                    self.cells.usage.forget(hash_key(key));
                    return false;
                };
                !only_expiring || object.visible_deadline(now).is_some()
            });
        })?;
        match locked.delete(&keys) {
            Err(StoreError::TooLarge { .. }) => {
                for key in keys {
                    locked.remove_in_batches([(key, Stamp::MAX)])?;
                    locked.delete(&[key])?;
                    removed(&[key]);
                }
            }
            done => done.map(|()| removed(&keys))?,
        }
        locked.leave_ready();
        Ok(())
    }

    /// Returns the key with this hash. If there is none, the index forgets the hash.
    fn key_of(&self, hash: u64) -> Result<Option<Vec<u8>>, StoreError> {
        if let Some(key) = self.cells.lock_stripe(stripe_of(hash)).key_of(hash) {
            return Ok(Some(key.to_vec()));
        }
        let tree = self.cells.tree();
        let stored = tree.scan(hash, hash).next().transpose()?;
        let key = stored.map(|stored| stored.key().to_vec());
        if key.is_none() {
            let stripe = self.cells.lock_stripe(stripe_of(hash));
            if stripe.key_of(hash).is_none() {
                self.cells.usage.forget(hash);
            }
        }
        Ok(key)
    }
}

impl Locked<'_> {
    /// Removes keys with one record.
    fn delete(&mut self, keys: &[&[u8]]) -> Result<(), StoreError> {
        let ((), effects) = self.draft(|draft| {
            for key in keys {
                draft.sweep(key);
            }
        })?;
        self.commit(&effects).map(drop)
    }
}
