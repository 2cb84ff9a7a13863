//! Clients that wait for content in keys, and transactions that watch them.

use super::{Database, Locked};
use crate::error::StoreError;
use crate::hash::{STRIPES, hash_key, stripe_of};
use crate::interests::{in_order, next_number};
use crate::key_history::End;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

impl Locked<'_> {
    /// Watches a locked key. The next visible change sets the flag; expiry does not.
    pub fn watch(&mut self, key: &[u8]) -> Arc<AtomicBool> {
        let hash = hash_key(key);
        let stripe = self.guards.stripe_mut(hash);
        stripe.map_or_else(Arc::default, |stripe| stripe.interests.watch(hash))
    }

    /// Returns the fields of a locked hash that were written since the last call. Returns `None` at the first call, and
    /// if they are many or anything was removed.
    pub fn take_written_fields(&mut self, key: &[u8]) -> Option<BTreeSet<Vec<u8>>> {
        let hash = hash_key(key);
        self.guards.stripe_mut(hash)?.interests.fields.take(hash)
    }

    /// Lets [`Database::take_ends`] report the next end of a locked key.
    pub fn await_end(&mut self, key: &[u8]) {
        let hash = hash_key(key);
        if let Some(stripe) = self.guards.stripe_mut(hash) {
            stripe.interests.ends.awaited.insert(hash);
        }
    }

    /// Queues a client for content in locked keys, and with `sees_removals` also for removals. Returns its turn, which
    /// is after those of all other clients.
    pub fn wait(&mut self, keys: &[Vec<u8>], client: u64, sees_removals: bool) -> u64 {
        let turn = next_number();
        for key in keys {
            if let Some(stripe) = self.guards.stripe_mut(hash_key(key)) {
                stripe.interests.wait(key, turn, client);
                if sees_removals {
                    stripe.interests.wake_on_removal(key);
                }
            }
        }
        turn
    }

    /// Returns the turn and id of the first client in the queue of a key whose turn is at least `from`.
    pub fn waiter(&self, key: &[u8], from: u64) -> Option<(u64, u64)> {
        self.guards
            .stripe(hash_key(key))?
            .interests
            .waiter(key, from)
    }

    /// Takes the keys with waiting clients that have received content.
    pub fn take_ready(&mut self) -> Vec<Vec<u8>> {
        let stripes = self.guards.stripes_mut();
        let ready = stripes.filter(|stripe| stripe.interests.has_ready());
        in_order(ready.map(|stripe| stripe.interests.take_ready()))
    }

    /// Leaves the ready keys to [`Database::take_ready`].
    pub fn leave_ready(&self) {
        if self
            .guards
            .stripes()
            .any(|stripe| stripe.interests.has_ready())
        {
            self.database.cells.has_ready.store(true, Ordering::Release);
        }
    }

    /// Loads a key if its stripe is locked. Returns whether it is.
    pub fn reach(&mut self, key: &[u8]) -> Result<bool, StoreError> {
        let is_locked = self.guards.stripe(hash_key(key)).is_some();
        if is_locked {
            self.load(key)?;
        }
        Ok(is_locked)
    }

    /// Returns whether the stripes of all these keys are locked. The keys can then be read.
    pub fn reach_all(&mut self, keys: &[Vec<u8>]) -> Result<bool, StoreError> {
        let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
        let are_locked = (keys.iter()).all(|key| self.guards.stripe(hash_key(key)).is_some());
        if are_locked {
            self.load_first(&keys)?;
        }
        Ok(are_locked)
    }
}

impl Database {
    /// Takes the [awaited](Locked::await_end) ends, with the hashes of their keys. Stops awaiting those of keys for which
    /// `is_needed` is false.
    pub fn take_ends(&self, is_needed: impl Fn(u64) -> bool) -> Vec<(u64, End)> {
        let mut all = Vec::new();
        for at in 0..STRIPES {
            let ends = &mut self.cells.lock_stripe(at).interests.ends;
            ends.awaited.retain(|hash| is_needed(*hash));
            all.append(&mut ends.noted);
        }
        all
    }

    /// Removes the client with this turn from the queues of these keys.
    pub fn end_wait(&self, keys: &[Vec<u8>], turn: u64) {
        for key in keys {
            let hash = hash_key(key);
            let mut stripe = self.cells.lock_stripe(stripe_of(hash));
            stripe.interests.end_wait(key, turn);
        }
    }

    /// Takes the keys with waiting clients that other instances or background work have changed.
    pub fn take_ready(&self) -> Vec<Vec<u8>> {
        if !self.cells.has_ready.swap(false, Ordering::AcqRel) {
            return Vec::new();
        }
        let stripes = (0..STRIPES).map(|at| self.cells.lock_stripe(at));
        in_order(stripes.map(|mut stripe| stripe.interests.take_ready()))
    }
}
