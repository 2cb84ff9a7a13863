//! Clients that wait for content in keys, and transactions that watch them.

use super::{Database, Locked};
use crate::error::StoreError;
use crate::hash::{SHARDS, hash_key, shard_of};
use crate::interests::{in_order, next_number};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

impl Locked<'_> {
    /// Watches a key, which must be locked: the flag is set by the next change that clients see, except
    /// that the key expires.
    pub fn watch(&mut self, key: &[u8]) -> Arc<AtomicBool> {
        let hash = hash_key(key);
        let shard = self.guards.shard_mut(hash);
        shard.map_or_else(Arc::default, |shard| shard.interests.watch(hash))
    }

    /// Has a client wait for content in keys, which must be locked. With `sees_removals`, it also waits for removals.
    /// Returns its place in their queues, which is behind all others.
    pub fn wait(&mut self, keys: &[Vec<u8>], client: u64, sees_removals: bool) -> u64 {
        let turn = next_number();
        for key in keys {
            if let Some(shard) = self.guards.shard_mut(hash_key(key)) {
                shard.interests.wait(key, turn, client);
                if sees_removals {
                    shard.interests.wake_on_removal(key);
                }
            }
        }
        turn
    }

    /// Returns the first place from this one on in the queue of a key, and its client.
    pub fn waiter(&self, key: &[u8], from: u64) -> Option<(u64, u64)> {
        self.guards
            .shard(hash_key(key))?
            .interests
            .waiter(key, from)
    }

    /// Takes the keys that content was written to while clients wait for them.
    pub fn take_ready(&mut self) -> Vec<Vec<u8>> {
        let shards = self.guards.shards_mut();
        let ready = shards.filter(|shard| shard.interests.has_ready());
        in_order(ready.map(|shard| shard.interests.take_ready()))
    }

    /// Leaves those keys to [`Database::take_ready`].
    pub fn leave_ready(&self) {
        if self
            .guards
            .shards()
            .any(|shard| shard.interests.has_ready())
        {
            self.database.cells.has_ready.store(true, Ordering::Release);
        }
    }

    /// Whether a key is locked. It is in memory then.
    pub fn reach(&mut self, key: &[u8]) -> Result<bool, StoreError> {
        let is_locked = self.guards.shard(hash_key(key)).is_some();
        if is_locked {
            self.load(key)?;
        }
        Ok(is_locked)
    }
}

impl Database {
    /// Ends the wait at this place in the queues of these keys.
    pub fn end_wait(&self, keys: &[Vec<u8>], turn: u64) {
        for key in keys {
            let hash = hash_key(key);
            let mut shard = self.cells.lock_shard(shard_of(hash));
            shard.interests.end_wait(key, turn);
        }
    }

    /// Takes the keys that records of other instances wrote content to while clients wait for them.
    pub fn take_ready(&self) -> Vec<Vec<u8>> {
        if !self.cells.has_ready.swap(false, Ordering::AcqRel) {
            return Vec::new();
        }
        let shards = (0..SHARDS).map(|at| self.cells.lock_shard(at));
        in_order(shards.map(|mut shard| shard.interests.take_ready()))
    }
}
