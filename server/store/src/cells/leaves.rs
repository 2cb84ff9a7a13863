//! Decides which pages of large collections a run writes and removes.
//!
//! Pages are immutable, and each has one parent. A new state that keeps a page therefore keeps all pages below it. The
//! run descends from the old states, stops at the kept pages, and removes those that it has passed. It reads only the
//! inner pages that it removes.

use super::Cells;
use super::snapshots::Snapshots;
use crate::background::yield_core;
use crate::error::StoreError;
use crate::hash::stripe_of;
use crate::tree::{ReadScope, Sink, Tree, TreeError};
use lsm_tree::Slice;
use std::sync::Arc;
use tandem_merge::{NewPage, Object, PageId, Subtree, is_paged};

/// Maximum number of leaves that are marked as stored under one lock of their stripe.
const SETTLED_MAX: usize = 256;
/// Number of times per collection that a run frees the leaves that were changed after it had written them. Under
/// random writes, that is soon most of them.
const RELEASES: usize = 16;

/// Pages of large collections that a run writes and removes.
#[derive(Default)]
pub(super) struct Leaves {
    /// Subtrees of the states that are replaced.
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

    /// Notes the pages of the state that the tree currently has for a key. Returns [its size](Object::whole_bytes).
    pub(super) fn replace(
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
    fn take_removed(&mut self) -> Result<Vec<PageId>, TreeError> {
        self.kept.sort_unstable();
        let mut removed = Vec::new();
        while let Some(subtree) = self.replaced.pop() {
            if self.kept.binary_search(&subtree.id).is_ok() {
                continue;
            }
            yield_core();
            removed.push(subtree.id);
            match ReadScope::run(|_| subtree.read_children()) {
                Ok(mut children) => self.replaced.append(&mut children),
                // Otherwise, deleting a damaged collection would stop all checkpoints.
                Err(error) if error.marks_tree() => tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    page = subtree.id.get(),
                    "a replaced page is damaged; the pages below it take space until a full resync"
                ),
                Err(error) => return Err(error),
            }
        }
        removed.sort_unstable();
        Ok(removed)
    }

    /// Writes the page tombstones and then the new pages, whose numbers are higher than all others.
    pub(super) fn write(
        &mut self,
        sink: &mut Sink<'_>,
        snapshots: &Snapshots,
    ) -> Result<(), TreeError> {
        for page in self.take_removed()? {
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
