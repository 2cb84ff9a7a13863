//! Accounting of dirty data, which stays in memory until a checkpoint has written it.

use crate::flags;
use std::ops::AddAssign;

/// Bytes that a checkpoint may write for each byte that was changed, or read to be changed, since the
/// last one, when it is written only to have memory.
const WRITTEN_PER_CHANGED: u64 = 8;

/// Heap bytes of objects that cannot be forgotten.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Unsaved {
    /// Of those that differ from the tree.
    pub dirty: usize,
    /// Of those among them that were read from the tree to be changed since the last checkpoint.
    pub read: usize,
    /// Of those that a checkpoint is writing.
    pub flushing: usize,
    /// Of the leaves among those that were copied to be changed.
    pub copied: usize,
}

impl Unsaved {
    /// An object with these flags was changed; it had `before` bytes and has `after`.
    #[inline]
    pub(crate) fn change(&mut self, flags: u8, before: usize, after: usize) {
        if flags & flags::DIRTY != 0 {
            self.dirty = (self.dirty + after).saturating_sub(before);
        } else {
            self.dirty += after;
            if flags & flags::LOADED != 0 {
                self.read += after;
            } else if before > 0 {
                // The first patch of a string doubles its memory, and adds little to the log.
                self.read += after.saturating_sub(before);
            }
        }
    }

    /// Subtracts dirty objects that were removed.
    #[inline]
    pub(crate) fn drop_dirty(&mut self, bytes: usize) {
        self.dirty = self.dirty.saturating_sub(bytes);
    }

    /// A checkpoint has failed to write this many bytes.
    pub(crate) fn take_back(&mut self, bytes: usize) {
        self.dirty += bytes;
        self.read += bytes;
    }

    /// Whether memory gains by a checkpoint: more than `max` bytes are dirty, and they are not the same
    /// ones that the last checkpoint wrote. A large object that is changed all the time, a little each
    /// time, would be written whole for each change. `logged`: bytes that the log has grown by since then.
    pub fn is_worth_writing(&self, max: usize, logged: u64) -> bool {
        let changed = logged.saturating_add(self.read as u64);
        self.dirty > max && self.dirty as u64 <= changed.saturating_mul(WRITTEN_PER_CHANGED)
    }
}

impl AddAssign for Unsaved {
    fn add_assign(&mut self, other: Self) {
        self.dirty += other.dirty;
        self.read += other.read;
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
    fn what_was_read_to_be_changed_makes_room_at_once() {
        let mut unsaved = Unsaved::default();
        for _ in 0..30 {
            unsaved.change(flags::LOADED, MIB, MIB + 10);
        }
        assert!(unsaved.is_worth_writing(20 * MIB, 300));
    }

    #[test]
    fn strings_that_grow_by_their_first_patch_make_room_at_once() {
        let mut unsaved = Unsaved::default();
        unsaved.change(0, 30 * MIB, 60 * MIB);
        assert!(unsaved.is_worth_writing(20 * MIB, 100));
    }

    #[test]
    fn an_object_counts_with_the_bytes_that_it_has_now() {
        let mut unsaved = Unsaved::default();
        unsaved.change(0, 0, 100);
        unsaved.change(flags::DIRTY, 100, 5_000);
        assert_eq!(unsaved.dirty, 5_000);
        unsaved.change(flags::DIRTY, 5_000, 40);
        unsaved.drop_dirty(40);
        assert_eq!(unsaved, Unsaved::default());
    }
}
