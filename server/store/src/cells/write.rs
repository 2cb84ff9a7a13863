//! Writes dirty objects to the tree while commands continue.
//!
//! ```text
//! stripe locked   encode small objects, clone large ones in constant time
//! no lock        write the run: keys and states, stubs, tombstones of replaced pages, new pages
//! stripe locked   mark the new leaves as unloadable, unless they have changed meanwhile
//! ```
//!
//! The states and pages of a run become visible together, so a state in the tree never lists a missing page.

use super::Cells;
use super::snapshots::Snapshots;
use crate::background::yield_core;
use crate::counts::Counts;
use crate::error::StoreError;
use crate::flags;
use crate::hash::{SLICES, STRIPES, SliceId, hash_key, stripe_of};
use crate::span::Span;
use crate::stripe::{LARGE_BYTES, Stripe, begin_flush};
use crate::tree::{ReadScope, Sink, Stubs, Summary, Tree, TreeError};
use lsm_tree::Slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tandem_merge::{NewPage, Object, Origins, PageId, is_paged};

/// Maximum number of leaves that are marked as stored under one lock of their stripe.
const SETTLED_MAX: usize = 256;
/// Number of times per collection that a run frees the leaves that were changed after it had written them. Under
/// random writes, that is soon most of them.
const RELEASES: usize = 16;
/// A string gets a stub from this fraction of the size of a large collection on, by default 512 bytes. The stubs of
/// shorter ones would not stay in memory when the values do not.
const STUB_DIVISOR: usize = 128;

/// Leaves of large collections that a run writes and removes.
#[derive(Default)]
struct Leaves {
    /// Pages of the states that are replaced.
    replaced: Vec<PageId>,
    /// Pages that the new states still list, possibly under another key.
    kept: Vec<PageId>,
    /// New pages, with the hash and key of their object.
    written: Vec<(u64, Slice, Vec<NewPage>)>,
}

impl Leaves {
    /// Encodes a large object, and keeps its new leaves for the end of the run.
    fn encode(&mut self, tree: &Tree, hash: u64, key: &Slice, object: &Object) -> Slice {
        let mut state = Vec::new();
        let mut new_page = tree.new_page();
        let written = object.encode_paged(&mut state, &mut || {
            yield_core();
            new_page()
        });

        self.kept.append(&mut object.pages());
        self.written.push((hash, key.clone(), written));
        state.into()
    }

    /// Notes the pages of the state that the tree currently has for a key.
    fn replace(
        &mut self,
        scope: &ReadScope,
        tree: &Tree,
        hash: u64,
        key: &Slice,
    ) -> Result<(), StoreError> {
        if let Some(state) = tree.get(hash, key)?.filter(|state| is_paged(state)) {
            self.replaced
                .append(&mut tree.load(scope, key, &state)?.pages());
        }
        Ok(())
    }

    /// Writes the page tombstones and then the new pages, whose numbers are higher than all others.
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
    /// Writes all dirty objects to the tree in one sorted run. They stay marked [`flags::FLUSHING`] until
    /// [`Cells::flushed`]. `seal` runs just before the run becomes visible, because a tree must never be ahead of the
    /// log. `counts` is updated even on failure: the flags of the objects already reflect the change, and they become
    /// dirty again.
    pub(crate) fn ingest_dirty(
        &self,
        tree: &Arc<Tree>,
        counts: &mut Counts,
        last_record: &AtomicU64,
        seal: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut leaves = Leaves::default();
        tree.pages().reset_changed();
        let copies = self.begin_run();
        let result = tree.ingest(|scope, sink| {
            let mut stubs = Stubs::new(tree, self.large_bytes / STUB_DIVISOR);
            let mut arena = Vec::new();
            let mut spans: Vec<Span> = Vec::new();
            for id in SliceId::all() {
                self.warm(id);
                *counts += self.take_dirty(scope, id, &mut arena, &mut spans);
                spans
                    .sort_unstable_by(|a, b| (a.hash, a.key(&arena)).cmp(&(b.hash, b.key(&arena))));
                let run: Vec<_> = spans.drain(..).map(|span| span.detach(&arena)).collect();
                arena.clear();
                if arena.capacity() > LARGE_BYTES {
                    // The tree takes another copy of a large object while it writes it.
                    arena = Vec::new();
                }
                for (span, key, mut state) in run {
                    if span.was_paged {
                        leaves.replace(scope, tree, span.hash, &key)?;
                    }
                    if let Some(object) = &span.large {
                        state = Some(leaves.encode(tree, span.hash, &key, object));
                    }
                    let old_bytes = stubs.note(&key, state.as_deref());
                    if span.was_stored {
                        let bytes = old_bytes.or(state.as_deref().map(<[u8]>::len));
                        sink.note_replaced(key.len() + bytes.unwrap_or(0));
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
            let origins = Origins::clone(&self.lock_stripe(0).origins);
            sink.put_summary(&Summary {
                counts: *counts,
                copies,
                origins,
                last_record: last_record.load(Ordering::Acquire),
                keeps_stubs: tree.keeps_stubs(),
                knows_rosters: true,
            })?;
            stubs.write(sink)?;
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

    /// Takes snapshots of the dirty objects in a slice. Returns the change of the tree's counts.
    fn take_dirty(
        &self,
        scope: &ReadScope,
        id: SliceId,
        arena: &mut Vec<u8>,
        spans: &mut Vec<Span>,
    ) -> Counts {
        let mut guard = self.stripes[id.stripe].lock();
        let stripe: &mut Stripe = &mut guard;
        let (mut grown, mut cleaned) = (Counts::default(), 0);
        let early = self.pass(id);
        for object in stripe.slice_mut(scope, id.slice) {
            if object.flags() & flags::DIRTY == 0 || early.iter().any(|one| one.key == object.key())
            {
                continue;
            }
            let was_stored = object.flags() & flags::IN_TREE != 0;
            grown += begin_flush(object);
            cleaned += object.heap_bytes();
            let hash = hash_key(object.key());
            let mut span = Span::copy(hash, object, self.large_bytes, arena);
            span.was_stored = was_stored;
            spans.push(span);
        }
        for one in early {
            let copy = |object| Span::copy(one.hash, object, self.large_bytes, arena);
            spans.extend(one.object.as_ref().map(copy));
        }
        for span in spans {
            span.was_paged = stripe.paged.contains_key(&span.hash);
            if let Some(object) = &span.large {
                self.snapshots.note_taken(object.heap_bytes());
                stripe.paged.entry(span.hash).or_default();
            }
        }
        if id.slice == 0 {
            (stripe.unsaved.read, stripe.unsaved.loaded) = (0, 0);
        }
        stripe.unsaved.drop_dirty(cleaned);
        stripe.unsaved.flushing += cleaned;
        grown
    }

    /// Marks these leaves as stored, so that they can be unloaded.
    fn settle_leaves(&self, tree: &Arc<Tree>, written: &[(u64, Slice, Vec<NewPage>)]) {
        for (hash, key, pages) in written {
            for pages in pages.chunks(SETTLED_MAX) {
                yield_core();
                let mut stripe = self.stripes[stripe_of(*hash)].lock();
                // A flush has replaced this tree.
                if !Arc::ptr_eq(&self.tree(), tree) {
                    return;
                }
                stripe.note_written(*hash, key, pages, tree.pages());
            }
        }
    }

    /// Completes [`Cells::ingest_dirty`], after which its objects can be unloaded.
    pub(crate) fn flushed(&self) {
        self.settle(|flags| flags);
    }

    /// Marks the objects of a run as dirty again, because a flush has replaced its tree with an empty one.
    pub(crate) fn redirty_flushed(&self) {
        let in_tree = flags::IN_TREE | flags::TREE_PRESENT | flags::TREE_EXPIRES;
        self.settle(|flags| (flags & !in_tree) | flags::DIRTY);
    }

    /// Clears [`flags::FLUSHING`] on all objects that have it, and applies `change` to their flags.
    fn settle(&self, change: impl Fn(u8) -> u8) {
        for at in 0..STRIPES {
            for slice in 0..SLICES {
                self.warm(SliceId { stripe: at, slice });
                let mut stripe = self.stripes[at].lock();
                let (mut void, mut again) = (false, 0);
                for mut object in stripe.headers(slice) {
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
                stripe.unsaved.redirty(again);
                if void {
                    stripe.unload(slice, |object| {
                        !object.is_void() || object.flags() & flags::DIRTY != 0
                    });
                }
            }
            let unsaved = &mut self.stripes[at].lock().unsaved;
            (unsaved.flushing, unsaved.copied) = (0, 0);
        }
    }
}

#[cfg(test)]
mod tests;
