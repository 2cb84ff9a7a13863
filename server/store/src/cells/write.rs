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
use super::leaves::Leaves;
use crate::counts::Counts;
use crate::error::StoreError;
use crate::flags;
use crate::hash::{SLICES, STRIPES, SliceId, hash_key};
use crate::span::Span;
use crate::stripe::{LARGE_BYTES, Stripe, begin_flush};
use crate::tree::{ReadScope, Stubs, Summary, Tree};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tandem_merge::Origins;

/// A string gets a stub from this fraction of the size of a large collection on, by default 512 bytes. The stubs of
/// shorter ones would not stay in memory when the values do not.
const STUB_DIVISOR: usize = 128;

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
                    stubs.note(&key, state.as_deref());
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
            self.settle_leaves(tree, &leaves);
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
