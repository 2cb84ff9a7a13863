//! Keys whose value recovery cannot determine, because one of their records needs a damaged part of the tree.
//!
//! Such a record is left out, and reads of its keys fail. All other keys keep their exact values. The database takes no
//! records and writes no checkpoint until a repair or a full resync has healed it, so the log keeps the record.

use crate::cells::Cells;
use crate::error::StoreError;
use crate::flags;
use crate::hash::{hash_key, slice_of, stripe_of};
use std::collections::BTreeSet;
use tandem_merge::{Effect, EffectReader};

/// The keys of the records that a replay has left out.
#[derive(Debug, Default)]
pub(super) struct UnknownKeys(BTreeSet<Vec<u8>>);

impl UnknownKeys {
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// Whether a record uses one of the keys.
    pub(super) fn are_used_by(&self, effects: &[u8]) -> Result<bool, StoreError> {
        if self.0.is_empty() {
            return Ok(false);
        }
        Ok(keys_of(effects)?.iter().any(|key| self.0.contains(*key)))
    }

    /// Adds all keys of a record, so that no part of a transaction is shown.
    pub(super) fn add(&mut self, effects: &[u8]) -> Result<(), StoreError> {
        let keys = keys_of(effects)?;
        self.0.extend(keys.into_iter().map(<[u8]>::to_vec));
        Ok(())
    }

    /// Drops the keys from memory, and makes the tree refuse them.
    pub(super) fn hide_in(self, cells: &Cells) {
        let hashes = self.0.iter().map(|key| hash_key(key));
        let slices: BTreeSet<_> = hashes.map(|it| (stripe_of(it), slice_of(it))).collect();
        for (stripe, slice) in slices {
            cells.lock_stripe(stripe).unload(slice, |mut object| {
                let is_unknown = self.0.contains(object.key());
                if is_unknown {
                    object.set_flags(object.flags() & !flags::DIRTY);
                }
                !is_unknown
            });
        }
        cells.tree().refuse_keys(self.0);
    }
}

fn keys_of(effects: &[u8]) -> Result<Vec<&[u8]>, StoreError> {
    let mut reader = EffectReader::new(effects);
    let mut keys = Vec::new();
    while let Some(effect) = reader.next_effect()? {
        if let Effect::Copy { source, .. } = effect {
            keys.push(source);
        }
        keys.extend(effect.key());
    }
    keys.dedup();
    Ok(keys)
}
