//! Hands the dirty objects of a slice to a checkpoint, and settles them afterwards.

use super::changes::Changes;
use super::{KEY_PREFETCH_BYTES, Stripe, due_of};
use crate::due::Due;
use crate::flags;
use crate::hash::hash_key;
use crate::prefetch::prefetch;
use crate::tree::ReadScope;
use hashbrown::HashTable;
use tandem_merge::Object;

/// Returns the buckets of the objects that may have changed. Prefetches listed ones, so that their cache misses overlap.
fn prefetched(table: &HashTable<Object>, changes: &Changes) -> Vec<usize> {
    let buckets = changes.buckets(table);
    if !changes.is_all() {
        for object in buckets.iter().filter_map(|at| table.get_bucket(*at)) {
            prefetch(object.memory().0, KEY_PREFETCH_BYTES);
        }
    }
    buckets
}

impl Stripe {
    /// Whether the next checkpoint has to visit all objects of a slice.
    pub(crate) fn has_many_changes(&self, slice: usize) -> bool {
        self.slices
            .get(slice)
            .is_some_and(|slice| slice.changes.is_all())
    }

    /// Takes the changes of a slice, and calls `each` with its dirty objects. The caller keeps the counts and sizes of
    /// the stripe up to date.
    pub(crate) fn take_changes(
        &mut self,
        _: &ReadScope,
        slice: usize,
        mut each: impl FnMut(&mut Object),
    ) -> Changes {
        let Some(slice) = self.slices.resize(slice) else {
            return Changes::default();
        };
        let mut changes = std::mem::take(&mut slice.changes);
        changes.sort();
        for bucket in prefetched(&slice.table, &changes) {
            if let Some(object) = slice.table.get_bucket_mut(bucket)
                && object.flags() & flags::DIRTY != 0
            {
                each(object);
            }
        }
        changes
    }

    /// Leaves a key of the `taken` changes to the next run, too.
    pub(crate) fn keep_change(&mut self, hash: u64, taken: &Changes) {
        for former in taken.former_of(hash).chain([Due::NEVER]) {
            self.slices.note_change(hash, former);
        }
    }

    /// Makes the objects that a run has written unloadable, and drops its tombstones.
    pub(crate) fn settle(&mut self, slice: usize, written: &Changes) {
        let Some(table) = self.slices.get_mut(slice).map(|slice| &mut slice.table) else {
            return;
        };
        let count = table.len();
        for bucket in prefetched(table, written) {
            let Ok(mut slot) = table.get_bucket_entry(bucket) else {
                continue;
            };
            let object = slot.get_mut();
            let flags = object.flags();
            if flags & flags::FLUSHING == 0 {
                continue;
            }
            object.set_flags(flags & !flags::FLUSHING);
            if flags & flags::DIRTY == 0 && object.is_void() {
                self.bytes -= object.heap_bytes();
                slot.remove();
            }
        }
        if table.len() < count {
            self.shrink(slice);
        }
    }

    /// Takes back the former states that a failed run has not removed from the index by time.
    pub(crate) fn restore_changes(&mut self, taken: Changes) {
        for (hash, former) in taken.into_former() {
            self.slices.note_change(hash, former);
        }
    }

    /// Makes the objects of a slice dirty again that a run has taken in vain, and clears the flags `lost` on them.
    pub(crate) fn redirty(&mut self, slice: usize, lost: u8) {
        let Some(slice) = self.slices.resize(slice) else {
            return;
        };
        let count = slice.table.len();
        for object in &mut slice.table {
            let flags = object.flags();
            if flags & flags::FLUSHING == 0 {
                continue;
            }
            if flags & flags::DIRTY == 0 {
                self.unsaved.redirty(object.heap_bytes());
                // The tree has this state if only a manifest has failed.
                let former = due_of(object).unwrap_or(Due::ALWAYS);
                slice.changes.note(hash_key(object.key()), former, count);
            }
            object.set_flags((flags & !(flags::FLUSHING | lost)) | flags::DIRTY);
        }
    }
}
