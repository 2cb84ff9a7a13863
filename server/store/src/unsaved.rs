//! Accounting of dirty data, which stays in memory until a checkpoint has written it.

use crate::flags;
use std::ops::AddAssign;

/// Maximum write amplification of a checkpoint that only serves to free memory: bytes written per byte that was
/// changed, or read to be changed, since the last checkpoint.
const WRITTEN_PER_CHANGED: u64 = 8;

/// Number of objects that may be read from the tree and changed between two checkpoints. A lower limit would make runs
/// so small that compactions cost more than the writes.
const LOADED_MAX: usize = 25_000;
/// The same for new keys. Their replay reads nothing, but asks the filters of all runs.
const CREATED_MAX: usize = 1 << 20;

/// Heap bytes of objects that cannot be unloaded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Unsaved {
    /// Bytes of objects that differ from the tree.
    pub dirty: usize,
    /// The part of `dirty` that was read from the tree since the last checkpoint.
    pub read: usize,
    /// Number of objects in `read`. A replay has to read them again.
    pub loaded: usize,
    /// Number of keys that were created since the last checkpoint, and still exist.
    pub created: usize,
    /// Bytes of the hash tables, which shrink only when objects are unloaded.
    pub tables: usize,
    /// Bytes of objects that a checkpoint is writing.
    pub flushing: usize,
    /// Bytes of leaves that were copied on write while a checkpoint shared them.
    pub copied: usize,
}

impl Unsaved {
    /// Accounts for a change of an object from `before` to `after` bytes. `flags` are those from before the change.
    #[inline]
    pub(crate) fn change(&mut self, flags: u8, before: usize, after: usize) {
        if flags & flags::DIRTY != 0 {
            self.dirty = (self.dirty + after).saturating_sub(before);
        } else {
            self.dirty += after;
            if flags & flags::LOADED != 0 {
                self.read += after;
                self.loaded += 1;
            } else if before > 0 {
                // The first patch of a string doubles its memory, and adds little to the log.
                self.read += after.saturating_sub(before);
            }
        }
    }

    /// Adds the object of a key that the tree does not have.
    #[inline]
    pub(crate) fn create(&mut self, bytes: usize) {
        self.dirty += bytes;
        self.created += 1;
    }

    /// Subtracts such an object, which was removed before a checkpoint took it.
    #[inline]
    pub(crate) fn drop_created(&mut self, bytes: usize) {
        self.drop_dirty(bytes);
        self.created = self.created.saturating_sub(1);
    }

    /// Restarts the counts that refer to the last checkpoint.
    pub(crate) fn begin_checkpoint(&mut self) {
        self.read = 0;
        self.loaded = 0;
        self.created = 0;
    }

    /// Subtracts objects that are no longer dirty.
    #[inline]
    pub(crate) fn drop_dirty(&mut self, bytes: usize) {
        self.dirty = self.dirty.saturating_sub(bytes);
    }

    /// Counts bytes as dirty again after a checkpoint failed to write them.
    pub(crate) fn redirty(&mut self, bytes: usize) {
        self.dirty += bytes;
        self.read += bytes;
    }

    /// Whether a restart would spend long on lookups, although the `logged` bytes may be few.
    pub fn is_slow_to_replay(&self, logged: u64) -> bool {
        logged > 0 && (self.loaded > LOADED_MAX || self.created > CREATED_MAX)
    }

    /// Whether a checkpoint is worth its cost in order to free memory: more than `max` bytes are dirty, and the write
    /// amplification is acceptable. Otherwise a large object with frequent small changes would be rewritten for each of
    /// them. `logged` is the growth of the log since the last checkpoint, in bytes.
    pub fn is_worth_writing(&self, max: usize, logged: u64) -> bool {
        let changed = logged.saturating_add(self.read as u64);
        self.dirty > max && self.dirty as u64 <= changed.saturating_mul(WRITTEN_PER_CHANGED)
    }
}

impl AddAssign for Unsaved {
    fn add_assign(&mut self, other: Self) {
        self.dirty += other.dirty;
        self.read += other.read;
        self.loaded += other.loaded;
        self.created += other.created;
        self.tables += other.tables;
        self.flushing += other.flushing;
        self.copied += other.copied;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_large_object_is_written_again_only_when_much_was_changed() {
        let mut unsaved = Unsaved::default();
        unsaved.change(0, 60 * MIB, 60 * MIB);
        assert!(!unsaved.is_worth_writing(20 * MIB, 100));
        assert!(!unsaved.is_worth_writing(20 * MIB, 7 << 20));
        assert!(unsaved.is_worth_writing(20 * MIB, 8 << 20));
    }

    #[test]
    fn objects_that_were_loaded_and_changed_justify_a_checkpoint() {
        let mut unsaved = Unsaved::default();
        for _ in 0..30 {
            unsaved.change(flags::LOADED, MIB, MIB + 10);
        }
        assert!(unsaved.is_worth_writing(20 * MIB, 300));
    }

    #[test]
    fn strings_that_grow_by_their_first_patch_justify_a_checkpoint() {
        let mut unsaved = Unsaved::default();
        unsaved.change(0, 30 * MIB, 60 * MIB);
        assert!(unsaved.is_worth_writing(20 * MIB, 100));
    }

    #[test]
    fn many_new_keys_are_slow_to_replay_unless_they_are_removed_again() {
        let mut unsaved = Unsaved::default();
        for _ in 0..=CREATED_MAX {
            unsaved.create(50);
        }
        assert!(unsaved.is_slow_to_replay(1));
        unsaved.drop_created(50);
        assert!(!unsaved.is_slow_to_replay(1));
    }

    #[test]
    fn a_dirty_object_counts_with_its_current_size() {
        let mut unsaved = Unsaved::default();
        unsaved.change(0, 0, 100);
        unsaved.change(flags::DIRTY, 100, 5_000);
        assert_eq!(unsaved.dirty, 5_000);
        unsaved.change(flags::DIRTY, 5_000, 40);
        unsaved.drop_dirty(40);
        assert_eq!(unsaved, Unsaved::default());
    }
}
