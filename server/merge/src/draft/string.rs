//! Reading and changing a part of a string without copying the rest (merge-model.md, rule 18).

use super::Draft;
use super::folding::StoredString;
use super::pending::Pending;
use crate::concurrency::Concurrency;
use crate::effect::Kind;
use crate::origin::{Origin, Origins};
use crate::patch::{self, LONG_BYTES, Patch};
use crate::record::TooLarge;
use std::borrow::Cow;
use std::ops::Range;

/// Maximum number of patches to one string in a record. Each read in the transaction scans all of them.
const PATCHES_MAX: usize = 1_024;

/// Any writer folds patches that take more memory than this, plus four times the length of the string.
const PATCH_BYTES_MAX: usize = 1 << 20;

/// Length up to which a string needs no padding, however small its patches are.
const UNPADDED_BYTES_MAX: usize = 512;

impl Draft<'_> {
    /// Returns a string, and the pending patches that have yet to be applied to it.
    fn unpatched(&self, key: &[u8]) -> Option<(Cow<'_, [u8]>, impl Iterator<Item = Patch<'_>>)> {
        let pending = self.keys.get(key).filter(|pending| {
            !pending.patches.is_empty()
                && !pending
                    .patches()
                    .any(|patch| matches!(patch, Patch::Raise(_)))
        });
        let string = match pending {
            Some(pending) if pending.is_cleared => Cow::default(),
            Some(pending) => pending.base?.string(self.now, self.origins)?,
            None => self.string(key)?,
        };
        Some((
            string,
            pending
                .map(|pending| pending.patches())
                .into_iter()
                .flatten(),
        ))
    }

    /// Returns the length of a key that is a string.
    pub fn string_length(&self, key: &[u8]) -> Option<usize> {
        let (string, patches) = self.unpatched(key)?;
        Some(patches.fold(string.len(), |length, patch| patch.length_after(length)))
    }

    /// Returns a byte range of a string, padded with zeros past its end. Any other key reads as empty.
    pub fn substring(&self, key: &[u8], range: Range<usize>) -> Vec<u8> {
        let mut window = vec![0; range.len()];
        if let Some((string, patches)) = self.unpatched(key) {
            Patch::Append(&string).paint(0, range.start, &mut window);
            let mut length = string.len();
            for patch in patches {
                patch.paint(length, range.start, &mut window);
                length = patch.length_after(length);
            }
        }
        window
    }

    /// Changes a part of a string and returns the new length. Any other key becomes a string.
    pub fn patch(&mut self, key: &[u8], patch: Patch<'_>) -> Result<usize, TooLarge> {
        let before = self.string_length(key);
        let length = patch.length_after(before.unwrap_or(0));
        // The whole value must fit into a record, because a later change will write it.
        self.admit(key, length)?;
        let origins = self.origins;
        let own = self.origin();
        let concurrency = match patch {
            Patch::Write { .. } | Patch::Bits { .. } => self.concurrency,
            // An append names no part of the string, and concurrent HyperLogLogs are united.
            Patch::Append(_) | Patch::Raise(_) => Concurrency::Excluded,
        };
        if before.is_some() || concurrency.is_possible() {
            let mut pending = self.pending(key);
            if pending.prepare_write(Kind::String, origins)
                && (pending.patch_written(patch)
                    || own.is_some_and(|own| {
                        pending.patch_base(patch, length, own, concurrency, origins)
                    }))
            {
                return Ok(length);
            }
        }
        let mut value = self.string(key).unwrap_or_default().into_owned();
        patch.apply(&mut value);
        self.replace(key, &value);
        Ok(length)
    }
}

impl Pending<'_> {
    /// Patches the value that this transaction has written. Returns false if it has not written one.
    fn patch_written(&mut self, patch: Patch<'_>) -> bool {
        let cell = self.cells[Kind::String as usize].get_mut(&[]);
        let cell = cell.filter(|cell| cell.addition.is_none());
        let Some(value) = cell.and_then(|cell| cell.put.as_mut()) else {
            return false;
        };
        self.bytes -= value.len();
        patch.apply(value);
        self.bytes += value.len();
        true
    }

    /// Adds a patch that gives the stored string this length. Returns false if the whole value has to be written
    /// instead. That is due if the string is short, or has grown by half since it was last written, in length or in the
    /// size of its patches. If concurrent writes are possible, it also takes the right to fold.
    fn patch_base(
        &mut self,
        patch: Patch<'_>,
        length: usize,
        own: Origin,
        concurrency: Concurrency,
        origins: &Origins,
    ) -> bool {
        let is_short = length < LONG_BYTES;
        if (is_short && !concurrency.is_possible())
            || self.has_removed_expired
            || !self.cells[Kind::String as usize].is_empty()
            || self.patches.len() >= PATCHES_MAX
        {
            return false;
        }
        let base = self.base_of(Kind::String);
        let stored = base
            .map(|base| StoredString::of(base, origins))
            .unwrap_or_default();
        let may_fold = !concurrency.is_possible() || stored.may_fold(own, concurrency, origins);
        if may_fold && is_short {
            return false;
        }
        let encoded = patch.encode();
        let patch_bytes = stored.patch_bytes + self.bytes + encoded.len();
        let grown = patch_bytes.max(length.saturating_sub(stored.value_bytes));
        if (may_fold && grown > stored.value_bytes / 2)
            || patch_bytes > PATCH_BYTES_MAX + 4 * length
            || self.bytes > length.max(PATCH_BYTES_MAX)
        {
            return false;
        }
        // The memory of a string is estimated from its cells, so a distant offset must not leave them much smaller.
        let held = stored.value_bytes + patch_bytes;
        let is_sparse = length > UNPADDED_BYTES_MAX.max(2 * held);
        let padding = is_sparse.then(|| patch::padding(length * 3 / 4 - held));
        // Of concurrent patches to the same bits, the later one wins.
        let number_min = if concurrency.is_possible() {
            self.now
        } else {
            0
        };
        for bytes in padding.into_iter().chain([encoded]) {
            let last = self.patches.last().map(|(name, _)| &name[..]);
            let last = last.or_else(|| stored.last_name()).unwrap_or_default();
            let name = patch::name_after(last, number_min, own.incarnation);
            self.bytes += bytes.len();
            self.patches.push((name, bytes));
        }
        true
    }
}
