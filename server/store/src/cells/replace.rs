//! Replaces or expires a string that is not in memory, without reading its value.
//!
//! The key is locked with only its stub, and appears absent. The stand-in for the string enters the stripe directly
//! before the effect is applied to it, so nothing else ever sees the stand-in.

use super::{Cells, KeyGuard};
use crate::error::StoreError;
use crate::hash::slice_of;
use crate::stripe::{Bucket, Stripe};
use lsm_tree::Slice;
use std::sync::Arc;
use tandem_lock::MutexGuard;
use tandem_merge::{Context, Effect, Object};

impl Cells {
    /// Like [`lock_key`](Self::lock_key), but reads only the stub of a key that has one.
    #[inline]
    pub(crate) fn lock_to_replace(
        &self,
        hash: u64,
        key: &[u8],
    ) -> Result<KeyGuard<'_>, StoreError> {
        let mut guard = self.lock_resident(hash, key);
        if guard.bucket.is_none() && !guard.stripe.is_whole(slice_of(hash)) {
            if self.is_new_beside_stubs(hash, key) {
                return Ok(guard);
            }
            guard.has_waited = true;
            guard.stub = self.read_stub(&mut guard.stripe, hash, key);
            if guard.stub.is_none() {
                guard.bucket = self.load_unlocking(&mut guard.stripe, hash, key)?.0;
            }
        }
        Ok(guard)
    }

    /// Whether the filters show that a key is new, which saves the search for its stub.
    fn is_new_beside_stubs(&self, hash: u64, key: &[u8]) -> bool {
        if self.readers.is_disk_slow() {
            // The key has been read ahead, so nothing is left to search.
            return false;
        }
        let tree = self.tree();
        tree.may_have_stub(key) && tree.is_known_missing(hash, key)
    }

    /// Returns the stub of a key that is not in memory. Releases the lock meanwhile.
    fn read_stub(
        &self,
        stripe: &mut MutexGuard<'_, Stripe>,
        hash: u64,
        key: &[u8],
    ) -> Option<Slice> {
        let tree = Some(self.tree()).filter(|tree| tree.may_have_stub(key))?;
        let version = tree.version();
        let stub = MutexGuard::unlocked(stripe, || tree.stub(key)).ok()??;
        let is_current = Arc::ptr_eq(&tree, &self.tree()) && tree.version() == version;
        (is_current && stripe.bucket(hash, key).is_none()).then_some(stub)
    }

    /// Prepares a key that was locked with its stub for an effect. Reads the string after all, unless the effect removes
    /// all of it.
    #[cold]
    pub(super) fn admit_replaced(
        &self,
        stripe: &mut Stripe,
        hash: u64,
        key: &[u8],
        stub: &[u8],
        effect: &Effect<'_>,
        context: Context<'_>,
    ) -> Result<Option<Bucket>, StoreError> {
        let removes_all = match effect {
            Effect::Expire { end, .. } => {
                Object::expiry_of_stub(stub).is_some_and(|(deadline, _)| deadline <= *end)
            }
            _ => true,
        };
        if removes_all
            && is_replacement(effect)
            && let Some(stand_in) = Object::from_stub(key, stub, context)
        {
            return Ok(Some(stripe.admit_as(hash, stand_in, 0)));
        }
        self.load_cold(stripe, hash, key)?;
        Ok(stripe.bucket(hash, key))
    }
}

/// Whether the stub of a string can be enough to apply an effect to it.
#[inline]
pub(crate) fn is_replacement(effect: &Effect<'_>) -> bool {
    matches!(effect, Effect::SetString { .. } | Effect::Expire { .. })
        && effect.watermarks().is_empty()
}

#[cfg(test)]
mod tests;
