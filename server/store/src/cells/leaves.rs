//! Decides which pages of large collections a run writes and removes.
//!
//! Pages are immutable, and each has one parent. A new state that keeps a page therefore keeps all pages below it. The
//! run descends from the old states, stops at the kept pages, and removes those that it has passed. It reads only the
//! old roots and the inner pages that it removes, many at a time, because writers cannot be faster than these reads.

use super::Cells;
use super::snapshots::Snapshots;
use crate::background::yield_core;
use crate::direct::await_on_threads;
use crate::error::StoreError;
use crate::hash::stripe_of;
use crate::tree::{Lookup, ReadScope, RowKey, Sink, Tree, TreeError};
use lsm_tree::Slice;
use std::sync::Arc;
use tandem_merge::{NewPage, Object, PageId, Subtree, is_paged};

/// Maximum number of leaves that are marked as stored under one lock of their stripe.
const SETTLED_MAX: usize = 256;
/// Number of times per collection that a run frees the leaves that were changed after it had written them. Under
/// random writes, that is soon most of them.
const RELEASES: usize = 16;
/// Number of rows that are read ahead together. The tree keeps only a few hundred until they are used.
const READ_AHEAD_ROWS: usize = 64;

/// Pages of large collections that a run writes and removes.
#[derive(Default)]
pub(super) struct Leaves {
    /// Hashes and keys whose states are replaced, but were not read yet.
    unread: Vec<(u64, Slice)>,
    /// Subtrees of the other states that are replaced.
    replaced: Vec<Subtree>,
    /// Topmost pages of the subtrees that the new states keep, possibly under another key.
    kept: Vec<PageId>,
    /// New pages, with the hash and key of their object.
    written: Vec<(u64, Slice, Vec<NewPage>)>,
}

impl Leaves {
    /// Encodes a large object, and keeps its new pages for the end of the run.
    pub(super) fn encode(&mut self, tree: &Tree, hash: u64, key: &Slice, object: &Object) -> Slice {
        let mut state = Vec::new();
        let mut new_page = tree.new_page();
        let written = object.encode_paged(&mut state, &mut || {
            yield_core();
            new_page()
        });

        self.kept
            .extend(object.subtrees().iter().map(|subtree| subtree.id));
        self.written.push((hash, key.clone(), written));
        state.into()
    }

    /// Notes that the run replaces the state that the tree currently has for a key.
    pub(super) fn replace(&mut self, hash: u64, key: &Slice) {
        self.unread.push((hash, key.clone()));
    }

    /// Like [`replace`](Self::replace), but reads that state at once. Returns [its size](Object::whole_bytes).
    pub(super) fn replace_now(
        &mut self,
        scope: &ReadScope,
        tree: &Tree,
        hash: u64,
        key: &Slice,
    ) -> Result<usize, StoreError> {
        let Some(state) = tree.get(hash, key)?.filter(|state| is_paged(state)) else {
            return Ok(0);
        };
        let old = tree.load(scope, key, &state)?;
        self.replaced.append(&mut old.subtrees());
        Ok(old.whole_bytes())
    }

    /// Returns the pages that only the replaced states have, in ascending order.
    fn take_removed(
        &mut self,
        scope: &ReadScope,
        tree: &Arc<Tree>,
    ) -> Result<Vec<PageId>, StoreError> {
        self.kept.sort_unstable();
        let mut removed = Vec::new();
        self.descend(tree, &mut removed)?;
        for keys in std::mem::take(&mut self.unread).chunks(READ_AHEAD_ROWS) {
            let rows = keys.iter().map(|(hash, key)| RowKey::of_key(*hash, key));
            read_ahead(tree, rows);
            for (hash, key) in keys {
                yield_core();
                self.replace_now(scope, tree, *hash, key)?;
            }
            self.descend(tree, &mut removed)?;
        }
        removed.sort_unstable();
        Ok(removed)
    }

    /// Empties the replaced subtrees, and appends their pages that are not kept.
    fn descend(&mut self, tree: &Arc<Tree>, removed: &mut Vec<PageId>) -> Result<(), TreeError> {
        while !self.replaced.is_empty() {
            let mut inner = Vec::new();
            while inner.len() < READ_AHEAD_ROWS
                && let Some(subtree) = self.replaced.pop()
            {
                if self.kept.binary_search(&subtree.id).is_ok() {
                    continue;
                }
                removed.push(subtree.id);
                if !subtree.is_leaf() {
                    inner.push(subtree);
                }
            }
            read_ahead(tree, inner.iter().map(|it| RowKey::of_page(it.id)));
            for subtree in &inner {
                yield_core();
                self.replaced.append(&mut intact_children(subtree)?);
            }
        }
        Ok(())
    }

    /// Writes the page tombstones and then the new pages, whose numbers are higher than all others.
    pub(super) fn write(
        &mut self,
        scope: &ReadScope,
        tree: &Arc<Tree>,
        sink: &mut Sink<'_>,
        snapshots: &Snapshots,
    ) -> Result<(), StoreError> {
        for page in self.take_removed(scope, tree)? {
            sink.put_page(page, None)?;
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

/// Reads rows in parallel if the disk is slow, so that their lookups need not wait for it one by one.
fn read_ahead(tree: &Arc<Tree>, rows: impl ExactSizeIterator<Item = RowKey>) {
    if rows.len() > 1 && tree.readers().is_disk_slow() {
        await_on_threads(tree, rows.map(|row| Lookup { row, stub: None }).collect());
    }
}

/// Reads the children of a replaced page. A damaged one has none, or deleting its collection would stop all checkpoints.
fn intact_children(subtree: &Subtree) -> Result<Vec<Subtree>, TreeError> {
    match ReadScope::run(|_| subtree.read_children()) {
        Err(error) if error.marks_tree() => {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                page = subtree.id.get(),
                "a replaced page is damaged; the pages below it take space until a full resync"
            );
            Ok(Vec::new())
        }
        read => read,
    }
}

impl Cells {
    /// Marks the new pages as stored, so that they can be unloaded.
    pub(super) fn settle_leaves(&self, tree: &Arc<Tree>, leaves: &Leaves) {
        for (hash, key, pages) in &leaves.written {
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
}

#[cfg(test)]
mod tests;
