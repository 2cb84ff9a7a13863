//! Writing what has changed to the tree, while commands go on.
//!
//! ```text
//! with a shard locked   small objects are encoded, large ones are copied in constant time
//! without               the run: keys and states, leaves that are gone, new leaves
//! with a shard locked   new leaves may be forgotten from now on, except those that have changed since
//! ```
//! States and leaves of a run become visible together, so that a state in the tree never lists a leaf that is not there.

use super::Cells;
use crate::counts::Counts;
use crate::error::StoreError;
use crate::flags;
use crate::hash::{SHARDS, SLICES, hash_key, shard_of};
use crate::shard::{LARGE_BYTES, Shard, tree_flags};
use crate::span::Span;
use crate::tree::{Sink, Tree, TreeError, check_read};
use lsm_tree::Slice;
use std::sync::Arc;
use tandem_merge::{NewPage, Object, PageId, is_paged};

/// Leaves that are settled while their shard is locked.
const SETTLED_MAX: usize = 256;

/// Leaves of large collections that a run writes and removes.
#[derive(Default)]
struct Leaves {
    removed: Vec<PageId>,
    /// By hash and key of their object.
    written: Vec<(u64, Slice, Vec<NewPage>)>,
}

impl Leaves {
    /// The state of a large object. Its new leaves are kept for the end of the run.
    fn encode(
        &mut self,
        tree: &Tree,
        (hash, key): (u64, &Slice),
        object: &Object,
    ) -> Result<Slice, StoreError> {
        let mut state = Vec::new();
        let written = object.encode_paged(&mut state, &mut tree.new_page()?);
        check_read()?;
        self.written.push((hash, key.clone(), written));
        Ok(state.into())
    }

    /// Removes the leaves of the state that the tree has of an object, except those that the object has still.
    fn replace(
        &mut self,
        tree: &Tree,
        (hash, key): (u64, &Slice),
        object: Option<&Object>,
    ) -> Result<(), StoreError> {
        let Some(state) = tree.get(hash, key)?.filter(|state| is_paged(state)) else {
            return Ok(());
        };
        let mut kept = object.map_or_else(Vec::new, Object::pages);
        kept.sort_unstable();
        let old = tree.load(key, &state)?.pages().into_iter();
        self.removed
            .extend(old.filter(|page| kept.binary_search(page).is_err()));
        Ok(())
    }

    /// Ends the run. Numbers of new pages are higher than those of all others.
    fn write(&mut self, sink: &mut Sink<'_>) -> Result<(), TreeError> {
        self.removed.sort_unstable();
        for page in &self.removed {
            sink.put_page(*page, None)?;
        }
        for (_, _, pages) in &mut self.written {
            let mut done = Ok(());
            pages.retain(|new| {
                if done.is_ok() {
                    done = sink.put_page(new.id, Some(new.bytes()));
                }
                // One that only this run still has was changed meanwhile.
                new.is_in_use()
            });
            done?;
        }
        Ok(())
    }
}

impl Cells {
    /// Hands every dirty object to the tree in one sorted run; the tree's `counts` are raised by the
    /// keys that it gains (also on failure: their flags say so already, and they stay dirty).
    /// Objects stay marked [`flags::FLUSHING`] until [`Cells::flushed`]. `seal` runs when all is
    /// written and before any of it counts: a tree in force must never be ahead of the log.
    pub fn ingest_dirty(
        &self,
        tree: &Arc<Tree>,
        counts: &mut Counts,
        seal: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut leaves = Leaves::default();
        tree.pages().reset_changed();
        let result = tree.ingest(|sink| {
            let mut arena = Vec::new();
            let mut spans: Vec<Span> = Vec::new();
            for (at, slice) in (0..SHARDS).flat_map(|at| (0..SLICES).map(move |slice| (at, slice)))
            {
                self.warm(at, slice);
                *counts += self.take_dirty((at, slice), &mut arena, &mut spans);
                spans
                    .sort_unstable_by(|a, b| (a.hash, a.key(&arena)).cmp(&(b.hash, b.key(&arena))));
                let run: Vec<_> = spans.drain(..).map(|span| span.apart(&arena)).collect();
                arena.clear();
                if arena.capacity() > LARGE_BYTES {
                    // The tree takes another copy of a large object while it writes it.
                    arena = Vec::new();
                }
                for (span, key, mut state) in run {
                    let place = (span.hash, &key);
                    if span.was_paged {
                        leaves.replace(tree, place, span.large.as_ref())?;
                    }
                    if let Some(object) = &span.large {
                        state = Some(leaves.encode(tree, place, object)?);
                    }
                    sink.put(span.hash, &key, state)?;
                }
            }
            sink.put_counts(*counts)?;
            leaves.write(sink)?;
            seal()
        });
        if result.is_ok() {
            self.settle_leaves(tree, &leaves.written);
        } else {
            self.settle(|flags| flags | flags::DIRTY);
        }
        result
    }

    /// Takes what is dirty in a slice. Returns what the tree gains by it.
    fn take_dirty(
        &self,
        (at, slice): (usize, usize),
        arena: &mut Vec<u8>,
        spans: &mut Vec<Span>,
    ) -> Counts {
        let mut guard = self.shards[at].lock();
        let shard: &mut Shard = &mut guard;
        let (mut grown, mut cleaned) = (Counts::default(), 0);
        for object in shard.slice_mut(slice) {
            let flags = object.flags();
            if flags & flags::DIRTY == 0 {
                continue;
            }
            grown += Counts::of(object);
            grown -= Counts {
                keys: i64::from(flags & flags::TREE_PRESENT != 0),
                expires: i64::from(flags & flags::TREE_EXPIRES != 0),
            };
            let bytes = object.heap_bytes();
            cleaned += bytes;
            // A small object that is not used again is evicted as soon as memory is short.
            let cooled = if bytes > LARGE_BYTES {
                0
            } else {
                flags::TOUCHED
            };
            let hash = hash_key(object.key());
            spans.push(Span::copy(hash, object, self.large_bytes, arena));
            object.set_flags(
                (flags & !(flags::DIRTY | cooled | flags::TREE_PRESENT | flags::TREE_EXPIRES))
                    | flags::FLUSHING
                    | flags::IN_TREE
                    | tree_flags(object),
            );
        }
        for span in spans {
            span.was_paged = shard.paged.contains_key(&span.hash);
            if span.large.is_some() {
                shard.paged.entry(span.hash).or_default();
            }
        }
        if slice == 0 {
            shard.unsaved.read = 0;
        }
        shard.unsaved.drop_dirty(cleaned);
        shard.unsaved.flushing += cleaned;
        grown
    }

    /// The tree has these leaves.
    fn settle_leaves(&self, tree: &Arc<Tree>, written: &[(u64, Slice, Vec<NewPage>)]) {
        for (hash, key, pages) in written {
            for pages in pages.chunks(SETTLED_MAX) {
                let mut shard = self.shards[shard_of(*hash)].lock();
                // After a flush of the whole database this tree is out of force.
                if !Arc::ptr_eq(&self.tree(), tree) {
                    return;
                }
                shard.note_written((*hash, key), pages, tree.pages());
            }
        }
    }

    /// The run that [`Cells::ingest_dirty`] wrote is in force.
    pub fn flushed(&self) {
        self.settle(|flags| flags);
    }

    /// The run went to a tree that has been replaced meanwhile. The tree in force is empty, so nothing
    /// of what is here lies in it: all has to be written once more.
    pub fn flushed_in_vain(&self) {
        let in_tree = flags::IN_TREE | flags::TREE_PRESENT | flags::TREE_EXPIRES;
        self.settle(|flags| (flags & !in_tree) | flags::DIRTY);
    }

    /// Ends the flushing of every object; `change` gives its flags.
    fn settle(&self, change: impl Fn(u8) -> u8) {
        for at in 0..SHARDS {
            for slice in 0..SLICES {
                self.warm(at, slice);
                let mut shard = self.shards[at].lock();
                let (mut void, mut again) = (false, 0);
                for object in shard.slice_mut(slice) {
                    let flags = object.flags();
                    if flags & flags::FLUSHING != 0 {
                        let changed = change(flags & !flags::FLUSHING);
                        if changed & !flags & flags::DIRTY != 0 {
                            again += object.heap_bytes();
                        }
                        object.set_flags(changed);
                        void |= object.is_void();
                    }
                }
                shard.unsaved.take_back(again);
                if void {
                    shard.evict(slice, |object| {
                        !object.is_void() || object.flags() & flags::DIRTY != 0
                    });
                }
            }
            self.shards[at].lock().unsaved.flushing = 0;
        }
    }
}

#[cfg(test)]
mod tests;
