//! Reading and changing a part of a string without copying the rest (merge-model.md, rule 18).

use super::Draft;
use super::folding::{Patcher, StoredString};
use super::pending::Pending;
use crate::concurrency::Concurrency;
use crate::effect::Kind;
use crate::origin::Origins;
use crate::patch::{self, LONG_BYTES, Name, Patch, Place};
use crate::record::TooLarge;
use std::borrow::Cow;
use std::ops::Range;

/// Maximum number of pending patches that a read in the transaction scans.
const SCANNED_PATCHES_MAX: usize = 1_024;

/// Number of patches from which a writer without the right to fold names them by their place.
const PLACED_PATCHES_MIN: usize = 1_024;

/// A writer takes over a string whose patches take more memory than both this and the string.
const FOREIGN_BYTES_MAX: usize = 1 << 10;

/// Any writer folds patches that take more memory than this, plus four times the length of the string.
const PATCH_BYTES_MAX: usize = 64 << 20;

/// Any writer folds if the patches of a transaction exceed both this size and the string, so that its record fits.
const PENDING_BYTES_MAX: usize = 1 << 20;

/// Length from which the owner sends patches to other masters, whose links are dearer than those to replicas.
const SHARED_BYTES_MIN: usize = 128;

/// The patches of such a string, up to [`LONG_BYTES`], may take this multiple of its size.
const SHARED_GROWTH: usize = 2;

/// Length up to which a string needs no padding, however small its patches are.
const UNPADDED_BYTES_MAX: usize = 512;

impl Draft<'_> {
    /// Returns a string, and the pending patches that have yet to be applied to it.
    fn unpatched(&self, key: &[u8]) -> Option<(Cow<'_, [u8]>, impl Iterator<Item = Patch<'_>>)> {
        let mut unapplied = None;
        let pending = self.keys.get(key);
        let text = pending.and_then(|pending| pending.patches.text.as_deref());
        let string = match (text, pending) {
            (Some(text), _) => Cow::Borrowed(text),
            (None, Some(pending)) if pending.has_paintable_patches() => {
                unapplied = Some(pending.patches());
                if pending.is_cleared {
                    Cow::default()
                } else {
                    pending.base?.string(self.now, self.origins)?
                }
            }
            (None, _) => self.string(key)?,
        };
        Some((string, unapplied.into_iter().flatten()))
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
        let objects = self.objects;
        let is_confirmed = |dot| objects.is_confirmed(dot);
        let is_dated = self.author(None).names_new_keys();
        let concurrency = match patch {
            Patch::Write { .. } | Patch::Bits { .. } => self.concurrency,
            // Two values of one generation have no order, so only the owner may write one.
            Patch::Append(_) if is_dated => self.concurrency,
            // An append names no part of the string, and concurrent HyperLogLogs are united.
            Patch::Append(_) | Patch::Raise(_) => Concurrency::Excluded,
        };
        let patcher = self.origin().map(|own| Patcher {
            own,
            concurrency,
            is_dated,
            origins,
            is_confirmed: &is_confirmed,
        });
        if before.is_some() || concurrency.is_possible() {
            let mut pending = self.pending(key);
            pending.adds_members = matches!(patch, Patch::Raise(_));
            if pending.prepare_write(Kind::String, origins)
                && (pending.patch_written(patch)
                    || patcher.is_some_and(|patcher| pending.patch_base(patch, length, patcher)))
            {
                return Ok(length);
            }
        }
        let mut value = self.string(key).unwrap_or_default().into_owned();
        patch.apply(&mut value);
        self.change_string(key, &value);
        Ok(length)
    }
}

impl Pending<'_> {
    /// Whether there are patches, and all of them can be applied to a part of the string.
    fn has_paintable_patches(&self) -> bool {
        !self.patches.is_empty() && !self.patches().any(|patch| matches!(patch, Patch::Raise(_)))
    }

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
    fn patch_base(&mut self, patch: Patch<'_>, length: usize, patcher: Patcher<'_>) -> bool {
        let is_shared = patcher.is_dated && patcher.concurrency == Concurrency::Always;
        let is_short = length
            < if is_shared {
                SHARED_BYTES_MIN
            } else {
                LONG_BYTES
            };
        if (is_short && !patcher.concurrency.is_possible())
            || (self.hide.has_expired() && !self.is_cleared)
            || self.is_replaced
            || !self.cells[Kind::String as usize].is_empty()
        {
            return false;
        }
        let base = self.base_of(Kind::String);
        let stored = base.map_or_default(|base| StoredString::of(base, patcher));
        let may_fold = stored.may_fold(patcher);
        if may_fold && (is_short || self.patches.len() >= SCANNED_PATCHES_MAX) {
            return false;
        }
        let encoded = patch.encode();
        let patch_bytes = stored.patch_bytes + self.bytes + encoded.len();
        let grown = patch_bytes.max(length.saturating_sub(stored.value_bytes));
        let grown_max = if length < LONG_BYTES {
            SHARED_GROWTH * stored.value_bytes
        } else {
            stored.value_bytes / 2
        };
        if (may_fold && grown > grown_max)
            || patch_bytes > PATCH_BYTES_MAX + 4 * length
            || self.bytes > length.max(PENDING_BYTES_MAX)
        {
            return false;
        }
        // The memory of a string is estimated from its cells, so a distant offset must not leave them much smaller.
        let held = stored.value_bytes + patch_bytes;
        if length > UNPADDED_BYTES_MAX.max(2 * held) {
            let name = self.name_by_time(&stored, patcher);
            self.insert_patch(name, patch::padding(length * 3 / 4 - held));
        }
        let mut name = self.name_by_time(&stored, patcher);
        if !may_fold {
            if patch_bytes > length.max(FOREIGN_BYTES_MAX)
                && let Some(takeover) = stored.next_takeover(patcher, self.now)
            {
                self.insert_patch(patch::TAKEOVER, takeover.encode());
            }
            if stored.patch_count + self.patches.len() >= PLACED_PATCHES_MIN {
                name = self
                    .name_by_place(patch, &stored, patcher.origins)
                    .unwrap_or(name);
            }
        }
        self.insert_patch(name, encoded);
        if let Some(text) = &mut self.patches.text {
            patch.apply(text);
        } else if self.patches.len() > SCANNED_PATCHES_MAX {
            self.patches.text = self
                .read(Kind::String, &[], patcher.origins)
                .map(Cow::into_owned);
        }
        true
    }

    fn insert_patch(&mut self, name: Name, encoded: Vec<u8>) {
        self.bytes += encoded.len();
        self.bytes -= self.patches.insert(name, encoded);
    }

    /// Returns a name after those of all patches.
    fn name_by_time(&self, stored: &StoredString<'_>, patcher: Patcher<'_>) -> Name {
        // Of concurrent patches to the same bits, the later one wins.
        let number_min = if patcher.concurrency.is_possible() {
            self.now
        } else {
            0
        };
        let last = self.patches.last_name().max(stored.last_name());
        patch::name_after(
            last.unwrap_or_default(),
            number_min,
            patcher.own.incarnation,
        )
    }

    /// Returns a name after those of all patches that overlap this one, or the name of one that it replaces.
    fn name_by_place(
        &self,
        patch: Patch<'_>,
        stored: &StoredString<'_>,
        origins: &Origins,
    ) -> Option<Name> {
        let last = self.patches.last_name().max(stored.last_name())?;
        let place = Place::of(patch, last)?;
        let name = place.name();
        let later = [
            self.patches.next_name(name),
            stored.next_name(&name, origins),
        ];
        if place.is_on_top(later.into_iter().flatten().min(), last) {
            Some(name)
        } else {
            Some(place.in_next_layer().name())
        }
    }
}
