//! Removes clean objects from memory, and leaves those that are due to the index by time.

use super::header::Header;
use super::{FREED_INLINE_MAX, Stripe, due_of, rehash};
use crate::background::free;
use crate::due::Due;
use crate::flags;
use crate::hash::{hash_key, slice_of, table_hash};
use tandem_merge::Object;

/// Number of expired keys per stripe beyond which those on disk count as keys until they are removed.
const ENDED_MAX: usize = 14_000;

impl Stripe {
    /// Unloads the objects of a slice for which `keep` returns false. They must not be dirty.
    pub(crate) fn unload(&mut self, slice: usize, mut keep: impl FnMut(Header<'_>) -> bool) {
        let Some(held) = self.slices.get_mut(slice) else {
            return;
        };
        let mut table = std::mem::take(&mut held.table);
        for object in table.extract_if(|object| !keep(Header::new(object))) {
            self.drop_clean(slice, object);
        }
        *self.slices.table_for(slice) = table;
        self.shrink(slice);
    }

    /// Unloads a key if it is clean.
    pub(crate) fn unload_key(&mut self, hash: u64, key: &[u8]) {
        let Some(slice) = self.slices.get_mut(slice_of(hash)) else {
            return;
        };
        let is_it = |object: &Object| object.key() == key;
        let Ok(slot) = slice.table.find_entry(table_hash(hash), is_it) else {
            return;
        };
        let flags = slot.get().flags();
        if flags & (flags::IN_TREE | flags::DIRTY | flags::FLUSHING) == flags::IN_TREE {
            let (object, _) = slot.remove();
            self.drop_clean(slice_of(hash), object);
        }
    }

    /// Frees an object that was removed from its table.
    fn drop_clean(&mut self, slice: usize, object: Object) {
        assert!(
            object.flags() & flags::DIRTY == 0,
            "a dirty object is never unloaded"
        );
        if !object.is_void() {
            self.whole &= !(1 << slice);
        }
        match due_of(&object) {
            Some(Due::NEVER) => {}
            Some(due) => {
                let hash = hash_key(object.key());
                self.missed.note(due, hash);
                self.limit_ended(hash);
            }
            None => self.missed.note_all(),
        }
        let bytes = object.heap_bytes();
        self.bytes -= bytes;
        if bytes > FREED_INLINE_MAX || object.has_many_pages() {
            free(object);
        }
    }

    /// Forgets that a key on disk has expired, if there are too many such keys to remember.
    pub(crate) fn limit_ended(&mut self, hash: u64) {
        if self.ended.len() > ENDED_MAX {
            self.ended.remove(&hash);
        }
    }

    /// Frees the memory of a slice that has become sparse or empty.
    pub(super) fn shrink(&mut self, slice: usize) {
        if let Some(table) = self.slices.get_mut(slice).map(|slice| &mut slice.table)
            && table.num_buckets() > 64
            && table.len() * 4 < table.num_buckets()
        {
            table.shrink_to_fit(rehash);
        }
        self.slices.release(slice);
    }
}
