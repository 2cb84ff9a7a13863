//! Writes dirty objects to the tree while commands continue.
//!
//! ```text
//! stripe locked   encode small objects, clone large ones in constant time
//! no lock        write the run: keys and states, stubs, index by time, tombstones of replaced pages, new pages
//! stripe locked   mark the new leaves as unloadable, unless they have changed meanwhile
//! ```
//!
//! The states and pages of a run become visible together, so a state in the tree never lists a missing page.

use super::Cells;
use super::leaves::Leaves;
use crate::background::yield_core;
use crate::counts::Counts;
use crate::error::StoreError;
use crate::flags;
use crate::hash::{SliceId, hash_key};
use crate::lsn::AtomicLsn;
use crate::span::Span;
use crate::stripe::{Changes, LARGE_BYTES, Stripe, begin_flush};
use crate::tree::{IndexEdits, ReadScope, Stubs, Summary, Tree, read_due};
use lsm_tree::Slice;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_merge::Origins;

/// A string gets a stub from this fraction of the size of a large collection on, by default 512 bytes. The stubs of
/// shorter ones would not stay in memory when the values do not.
const STUB_DIVISOR: usize = 128;

/// Largest size of an object's rows, as a multiple of its memory. Its stub and the index by time repeat its key.
const ROWS_GROWTH: u64 = 3;
/// Least size of a page, as a multiple of its tombstone.
const BYTES_PER_TOMBSTONE_BYTE: u64 = 32;

/// The dirty objects that a run has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    Whole,
    /// Only those of the first slices, so the log is still needed.
    Part,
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
        last_record: &AtomicLsn,
        seal: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.ingest_part(tree, counts, last_record, None, seal)
            .map(drop)
    }

    /// Like [`Cells::ingest_dirty`], but takes no further slice once the run may have `bytes_max`.
    pub(crate) fn ingest_part(
        &self,
        tree: &Arc<Tree>,
        counts: &mut Counts,
        last_record: &AtomicLsn,
        bytes_max: Option<u64>,
        seal: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<Extent, StoreError> {
        let mut leaves = Leaves::default();
        tree.pages().reset_changed();
        let copies = self.begin_run();
        // A run that lists a copy must have its source and its target.
        let bytes_max = bytes_max.filter(|_| copies.is_empty());
        let mut run_bytes: u64 = 0;
        let mut extent = Extent::Whole;
        let mut index_state = None;
        let mut ahead = tree.counts_ahead.lock().clone();
        let result = tree.ingest(|scope, sink| {
            let mut stubs = Stubs::new(tree, self.large_bytes / STUB_DIVISOR);
            let mut index = IndexEdits::new(tree);
            let has_room = tree.has_room_to_double();
            let mut arena = Vec::new();
            let mut spans: Vec<Span> = Vec::new();
            for id in SliceId::all() {
                if bytes_max.is_some_and(|max| run_bytes >= max) && self.skip(id) {
                    extent = Extent::Part;
                    ahead.skip(id);
                    continue;
                }
                let (grown, changes, bytes) =
                    self.take_dirty(scope, id, has_room, &mut arena, &mut spans);
                run_bytes = run_bytes.saturating_add(ROWS_GROWTH * bytes as u64);
                *counts += grown;
                ahead.take(id, grown);
                for span in &spans {
                    for former in changes.former_of(span.hash) {
                        index.remove(span.hash, span.key(&arena), former);
                    }
                }
                if !changes.is_empty() {
                    self.taken.lock().push((id, changes));
                }
                for (span, key, mut state) in detach_sorted(&mut spans, &mut arena) {
                    if span.was_paged && span.paged.is_none() && bytes_max.is_some() {
                        // The tombstones of its pages count towards the limit.
                        let old_bytes = leaves.replace_now(scope, tree, span.hash, &key)?;
                        let removal_bytes = old_bytes as u64 / BYTES_PER_TOMBSTONE_BYTE;
                        run_bytes = run_bytes.saturating_add(removal_bytes);
                    } else if span.was_paged {
                        leaves.replace(span.hash, &key);
                    }
                    if let Some(object) = &span.paged {
                        state = Some(leaves.encode(tree, span.hash, &key, object));
                    }
                    stubs.note(&key, state.as_deref());
                    let due = span.paged.as_ref().map_or(Ok(span.due), read_due)?;
                    index.add(
                        span.hash,
                        &key,
                        due,
                        state.as_deref().map_or(0, <[u8]>::len),
                    );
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
                counts: ahead.stored(*counts),
                copies,
                origins,
                last_record: last_record.load(Ordering::Acquire),
                keeps_stubs: tree.keeps_stubs(),
                knows_rosters: true,
            })?;
            stubs.write(sink)?;
            index_state = Some(index.write(sink)?);
            leaves.write(scope, tree, sink, &self.snapshots)?;
            seal()
        });
        self.snapshots.release();
        if result.is_ok() {
            ahead.forget_written();
            if let Some(state) = index_state {
                tree.set_index(state);
            }
            self.settle_leaves(tree, &leaves);
        } else {
            *counts += self.end_run();
            self.redirty(0);
        }
        *tree.counts_ahead.lock() = ahead;
        result.map(|()| extent)
    }

    /// Takes snapshots of the dirty objects in a slice. Returns the change of the tree's counts, the changed keys, and
    /// the size of the objects.
    fn take_dirty(
        &self,
        scope: &ReadScope,
        id: SliceId,
        has_room: bool,
        arena: &mut Vec<u8>,
        spans: &mut Vec<Span>,
    ) -> (Counts, Changes, usize) {
        yield_core();
        let has_many = self.lock_stripe(id.stripe).has_many_changes(id.slice);
        if has_many {
            self.warm(id);
        }
        let mut guard = self.stripes[id.stripe].lock();
        let stripe: &mut Stripe = &mut guard;
        let (mut grown, mut cleaned) = (Counts::default(), 0);
        let early = self.pass(id);
        let changes = stripe.take_changes(scope, id.slice, |object| {
            if early.iter().any(|one| one.key == object.key()) {
                return;
            }
            grown += begin_flush(object);
            cleaned += object.heap_bytes();
            let hash = hash_key(object.key());
            spans.push(Span::copy(hash, object, self.large_bytes, has_room, arena));
        });
        for one in early {
            stripe.keep_change(one.hash, &changes);
            let copy = |object| Span::copy(one.hash, object, self.large_bytes, has_room, arena);
            spans.extend(one.object.as_ref().map(copy));
        }
        for span in spans {
            span.was_paged = stripe.paged.contains_key(&span.hash);
            if let Some(object) = &span.paged {
                self.snapshots.note_taken(object.heap_bytes());
                stripe.paged.entry(span.hash).or_default();
            }
        }
        if id.slice == 0 {
            stripe.unsaved.begin_checkpoint();
        }
        stripe.unsaved.drop_dirty(cleaned);
        stripe.unsaved.flushing += cleaned;
        (grown, changes, cleaned)
    }

    /// Completes [`Cells::ingest_dirty`], after which its objects can be unloaded.
    pub(crate) fn flushed(&self) {
        let taken = std::mem::take(&mut *self.taken.lock());
        for (id, changes) in taken {
            yield_core();
            if changes.is_all() {
                self.warm(id);
            }
            self.lock_stripe(id.stripe).settle(id.slice, &changes);
        }
        self.end_flushing();
    }

    /// Marks the objects of a run as dirty again, because a flush has replaced its tree with an empty one.
    pub(crate) fn redirty_flushed(&self) {
        self.redirty(flags::IN_TREE | flags::TREE_PRESENT | flags::TREE_EXPIRES);
    }

    /// Makes all objects with [`flags::FLUSHING`] dirty again, and clears the flags `lost` on them.
    fn redirty(&self, lost: u8) {
        let taken = std::mem::take(&mut *self.taken.lock());
        for (id, changes) in taken {
            self.lock_stripe(id.stripe).restore_changes(changes);
        }
        for id in SliceId::all() {
            self.warm(id);
            self.lock_stripe(id.stripe).redirty(id.slice, lost);
        }
        self.end_flushing();
    }

    fn end_flushing(&self) {
        for stripe in &self.stripes {
            let unsaved = &mut stripe.lock().unsaved;
            unsaved.flushing = 0;
            unsaved.copied = 0;
        }
    }
}

/// Empties the spans and their arena. Returns each span with its key and state, in the order of the tree.
fn detach_sorted(spans: &mut Vec<Span>, arena: &mut Vec<u8>) -> Vec<(Span, Slice, Option<Slice>)> {
    spans.sort_unstable_by(|a, b| (a.hash, a.key(arena)).cmp(&(b.hash, b.key(arena))));
    let rows = spans.drain(..).map(|span| span.detach(arena)).collect();
    arena.clear();
    if arena.capacity() > LARGE_BYTES {
        // The tree takes another copy of a large object while it writes it.
        *arena = Vec::new();
    }
    rows
}

#[cfg(test)]
mod tests;
