//! Writing what has changed to the tree, while commands go on.
//!
//! ```text
//! with a shard locked   small objects are encoded, large ones are copied in constant time
//! without               the run: keys and states, leaves that are gone, new leaves
//! with a shard locked   new leaves may be forgotten from now on, except those that have changed since
//! ```
//! States and leaves of a run become visible together, so that a state in the tree never lists a leaf that is not there.

use super::Cells;
use super::snapshots::Snapshots;
use crate::background::give_way;
use crate::counts::Counts;
use crate::error::StoreError;
use crate::flags;
use crate::hash::{SHARDS, SLICES, SliceId, hash_key, shard_of};
use crate::shard::{LARGE_BYTES, Shard, begin_flush};
use crate::span::Span;
use crate::tree::{ReadScope, Sink, Summary, Tree, TreeError};
use lsm_tree::Slice;
use std::sync::Arc;
use tandem_merge::{NewPage, Object, Origins, PageId, is_paged};

/// Leaves that are settled while their shard is locked.
const SETTLED_MAX: usize = 256;
/// Number of times per collection that a run frees the leaves that were changed after it had written them. Under
/// random writes, that is soon most of them.
const RELEASES: usize = 16;

/// Leaves of large collections that a run writes and removes.
#[derive(Default)]
struct Leaves {
    /// Pages of the states that are replaced.
    replaced: Vec<PageId>,
    /// Those that new states have still, maybe under another key.
    kept: Vec<PageId>,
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
        let mut new_page = tree.new_page()?;
        let written = object.encode_paged(&mut state, &mut || {
            give_way();
            new_page()
        });

        self.kept.append(&mut object.pages());
        self.written.push((hash, key.clone(), written));
        Ok(state.into())
    }

    /// Notes the leaves of the state that the tree has of a key.
    fn replace(
        &mut self,
        scope: &ReadScope,
        tree: &Tree,
        (hash, key): (u64, &Slice),
    ) -> Result<(), StoreError> {
        if let Some(state) = tree.get(hash, key)?.filter(|state| is_paged(state)) {
            self.replaced
                .append(&mut tree.load(scope, key, &state)?.pages());
        }
        Ok(())
    }

    /// Ends the run. Numbers of new pages are higher than those of all others.
    fn write(&mut self, sink: &mut Sink<'_>, snapshots: &Snapshots) -> Result<(), TreeError> {
        self.replaced.sort_unstable();
        self.kept.sort_unstable();
        for page in &self.replaced {
            if self.kept.binary_search(page).is_err() {
                sink.put_page(*page, None)?;
            }
        }
        for (_, _, pages) in &mut self.written {
            let part = (pages.len() / RELEASES).max(SETTLED_MAX);
            for (count, new) in (1..).zip(std::mem::take(pages)) {
                sink.put_page(new.id, Some(new.bytes()))?;
                snapshots.note_written(new.bytes().len());
                if new.is_in_use() {
                    pages.push(new);
                }
                if count % part == 0 {
                    pages.retain(NewPage::is_in_use);
                }
            }
        }
        Ok(())
    }
}

impl Cells {
    /// Hands every dirty object to the tree in one sorted run; the tree's `counts` are raised by the
    /// keys that it gains (also on failure: their flags say so already, and they stay dirty).
    /// Objects stay marked [`flags::FLUSHING`] until [`Cells::flushed`]. `seal` runs when all is
    /// written and before any of it counts: a tree in force must never be ahead of the log.
    pub(crate) fn ingest_dirty(
        &self,
        tree: &Arc<Tree>,
        counts: &mut Counts,
        seal: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut leaves = Leaves::default();
        tree.pages().reset_changed();
        let copies = self.begin_run();
        let result = tree.ingest(|scope, sink| {
            let mut arena = Vec::new();
            let mut spans: Vec<Span> = Vec::new();
            for id in SliceId::all() {
                self.warm(id);
                *counts += self.take_dirty(scope, id, &mut arena, &mut spans);
                spans
                    .sort_unstable_by(|a, b| (a.hash, a.key(&arena)).cmp(&(b.hash, b.key(&arena))));
                let run: Vec<_> = spans.drain(..).map(|span| span.apart(&arena)).collect();
                arena.clear();
                if arena.capacity() > LARGE_BYTES {
                    // The tree takes another copy of a large object while it writes it.
                    arena = Vec::new();
                }
                for (span, key, mut state) in run {
                    if span.was_paged {
                        leaves.replace(scope, tree, (span.hash, &key))?;
                    }
                    if let Some(object) = &span.large {
                        state = Some(leaves.encode(tree, (span.hash, &key), object)?);
                    }
                    sink.put(span.hash, &key, state)?;
                }
            }
            *counts += self.end_run();
            if !Arc::ptr_eq(tree, &self.tree()) {
                // A flush of the whole database has overtaken the run, which may have one half of a copy.
                sink.discard();
                return Ok(());
            }
            let origins = Origins::clone(&self.lock_shard(0).origins);
            sink.put_summary(&Summary {
                counts: *counts,
                copies,
                origins,
            })?;
            leaves.write(sink, &self.snapshots)?;
            seal()
        });
        self.snapshots.release();
        if result.is_ok() {
            self.settle_leaves(tree, &leaves.written);
        } else {
            *counts += self.end_run();
            self.settle(|flags| flags | flags::DIRTY);
        }
        result
    }

    /// Takes what is dirty in a slice. Returns what the tree gains by it.
    fn take_dirty(
        &self,
        scope: &ReadScope,
        id: SliceId,
        arena: &mut Vec<u8>,
        spans: &mut Vec<Span>,
    ) -> Counts {
        let mut guard = self.shards[id.shard].lock();
        let shard: &mut Shard = &mut guard;
        let (mut grown, mut cleaned) = (Counts::default(), 0);
        let early = self.pass(id);
        for object in shard.slice_mut(scope, id.slice) {
            if object.flags() & flags::DIRTY == 0 || early.iter().any(|one| one.key == object.key())
            {
                continue;
            }
            grown += begin_flush(object);
            cleaned += object.heap_bytes();
            let hash = hash_key(object.key());
            spans.push(Span::copy(hash, object, self.large_bytes, arena));
        }
        for one in early {
            let copy = |object| Span::copy(one.hash, object, self.large_bytes, arena);
            spans.extend(one.object.as_ref().map(copy));
        }
        for span in spans {
            span.was_paged = shard.paged.contains_key(&span.hash);
            if let Some(object) = &span.large {
                self.snapshots.note_taken(object.heap_bytes());
                shard.paged.entry(span.hash).or_default();
            }
        }
        if id.slice == 0 {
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
                give_way();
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
    pub(crate) fn flushed(&self) {
        self.settle(|flags| flags);
    }

    /// The run went to a tree that has been replaced meanwhile. The tree in force is empty, so nothing
    /// of what is here lies in it: all has to be written once more.
    pub(crate) fn flushed_in_vain(&self) {
        let in_tree = flags::IN_TREE | flags::TREE_PRESENT | flags::TREE_EXPIRES;
        self.settle(|flags| (flags & !in_tree) | flags::DIRTY);
    }

    /// Ends the flushing of every object; `change` gives its flags.
    fn settle(&self, change: impl Fn(u8) -> u8) {
        for at in 0..SHARDS {
            for slice in 0..SLICES {
                self.warm(SliceId { shard: at, slice });
                let mut shard = self.shards[at].lock();
                let (mut void, mut again) = (false, 0);
                for mut object in shard.headers(slice) {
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
            let unsaved = &mut self.shards[at].lock().unsaved;
            (unsaved.flushing, unsaved.copied) = (0, 0);
        }
    }
}

#[cfg(test)]
mod tests;
