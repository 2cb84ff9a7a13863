//! Operations on large collections, whose leaves may be on disk.

use super::{Stripe, begin_flush, next_look_at};
use crate::counts::Counts;
use crate::due::Due;
use crate::flags;
use crate::hash::{SliceId, hash_key, slice_of, stripe_of, table_hash};
use crate::tree::ReadScope;
use std::sync::Arc;
use tandem_merge::{NewPage, Object, Origins, Pages};

impl Stripe {
    /// Iterates over the hashes of a slice's objects that may have leaves on disk.
    pub(crate) fn paged_in(&self, slice: usize) -> impl Iterator<Item = u64> {
        let stripe = self.paged.keys().next().map_or(0, |hash| stripe_of(*hash));
        let id = SliceId { stripe, slice };
        self.paged
            .range(id.first()..=id.last())
            .map(|(hash, _)| *hash)
    }

    /// Forgets that a key has pages once it has left memory. Returns whether it is still there.
    pub(crate) fn keep_paged(&mut self, hash: u64) -> bool {
        let is_resident = self.key_of(hash).is_some();
        if !is_resident {
            self.paged.remove(&hash);
        }
        is_resident
    }

    /// Advances the unloading cursor of an object by about `count` elements, and unloads the stored leaves that were not
    /// used since its last round. Returns the bytes freed and the number of elements in a round.
    pub(crate) fn cool(&mut self, hash: u64, count: usize) -> Option<(usize, usize)> {
        let from = *self.paged.get(&hash)?;
        let is_it = |object: &Object| hash_key(object.key()) == hash;
        let slice = self.slices.get_mut(slice_of(hash));
        let object = slice?.table.find_mut(table_hash(hash), is_it)?;
        let (range, end) = (from..from + count, object.element_bound());
        let gained = object.cool(&range);
        let next = if range.end < end { range.end } else { 0 };
        self.paged.insert(hash, next);
        Some((gained, end))
    }

    /// Notes that the tree has these leaves of an object.
    pub(crate) fn note_written(
        &mut self,
        hash: u64,
        key: &[u8],
        written: &[NewPage],
        pages: &Arc<Pages>,
    ) {
        let origins = Arc::clone(&self.origins);
        let Some(object) = self.get_mut(hash, key) else {
            return;
        };
        let (before, flags) = (object.heap_bytes(), object.flags());
        for new in written {
            object.note_written(new, pages, &origins);
        }
        let after = object.heap_bytes();
        self.bytes = self.bytes + after - before;
        if flags & flags::DIRTY != 0 {
            self.unsaved.change(flags, before, after);
        }
    }

    /// Hands an object to a checkpoint if it is dirty, and returns a copy of it.
    pub(crate) fn take_if_dirty(
        &mut self,
        _: &ReadScope,
        hash: u64,
        key: &[u8],
        grown: &mut Counts,
    ) -> Option<Object> {
        let object = self
            .get_mut(hash, key)
            .filter(|object| object.flags() & flags::DIRTY != 0)?;
        *grown += begin_flush(object);
        let copy = object.clone();
        self.unsaved.drop_dirty(copy.heap_bytes());
        self.unsaved.flushing += copy.heap_bytes();
        Some(copy)
    }

    /// Inserts a dirty object whose key has a root in the tree, which neither the counts nor the index include.
    pub(crate) fn replace_root(&mut self, _: &ReadScope, hash: u64, object: Object) {
        let key = object.key().to_vec();
        assert!(
            self.bucket(hash, &key).is_none(),
            "an old root is never loaded"
        );
        self.insert(hash, object);
        let object = self.get_mut(hash, &key).expect("inserted above");
        // A removal has to leave a tombstone.
        object.set_flags(object.flags() | flags::IN_TREE);
        self.paged.entry(hash).or_default();
    }

    /// Adds `part` to the resident object of its key with `join`, or inserts it if there is none.
    pub(crate) fn join(
        &mut self,
        scope: &ReadScope,
        hash: u64,
        part: Object,
        join: fn(&mut Object, Object, &Origins),
    ) {
        if self.bucket(hash, part.key()).is_none() {
            return self.insert(hash, part);
        }
        let key = part.key().to_vec();
        self.revise(scope, hash, &key, |object, origins| {
            join(object, part, origins);
        });
    }

    /// Changes the object of a key, which is in memory if it exists.
    pub(crate) fn revise(
        &mut self,
        _: &ReadScope,
        hash: u64,
        key: &[u8],
        change: impl FnOnce(&mut Object, &Origins),
    ) {
        let origins = Arc::clone(&self.origins);
        let Some(object) = self.get_mut(hash, key) else {
            let mut object = Object::new(key);
            change(&mut object, &origins);
            if !object.is_void() {
                self.insert(hash, object);
            }
            return;
        };
        let (had, before, flags) = (Counts::of(object), object.heap_bytes(), object.flags());
        let former = (flags & flags::DIRTY == 0).then(|| Due::of(object.summary()));
        change(object, &origins);
        object.set_flags((flags & !flags::LOADED) | flags::DIRTY | flags::TOUCHED);
        let (has, after) = (Counts::of(object), object.heap_bytes());
        let next = next_look_at(object);
        self.counts += has;
        self.counts -= had;
        self.bytes = self.bytes + after - before;
        self.unsaved.change(flags, before, after);
        if let Some(former) = former {
            self.slices.note_change(hash, former);
        }
        self.enter(next, hash);
    }
}
