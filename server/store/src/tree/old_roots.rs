//! The roots of large collections that a revision leaves in its tree, so that unchanged collections keep their pages.
//!
//! ```text
//! revision ─▶ old root ─┬─ taken: a checkpoint replaces it, and removes the pages that the new root lacks
//!                       └─ settled: it goes with its pages, or gives way to a small state
//! ```
//!
//! At every moment, the tree has either exactly the pages that its roots list, or no page at all. The next attempt can
//! therefore share it in the same way.

use std::collections::BTreeMap;
use std::io;

use lsm_tree::Slice;
use tandem_merge::{PageId, is_paged};

use super::scope::ReadScope;
use super::{Stored, Tree, TreeError};

/// Approximate memory for one root, besides its key and its successor.
const ENTRY_BYTES: usize = 128;
/// Memory for the keys of the roots and the small states that replace them. Beyond that, the tree gives up its pages.
const WAITING_BYTES_MAX: usize = if cfg!(test) { 4 << 10 } else { 64 << 20 };
/// Number of removed pages after which a run takes no further root. Their numbers are sorted in memory.
const STEP_PAGES: usize = if cfg!(test) { 8 } else { 4 << 20 };

/// Rows that are still in a tree, although neither its counts nor its index include them.
pub(crate) struct OldRoots {
    /// The state that replaces each root, by hash and key. `None` removes the key.
    successors: BTreeMap<(u64, Vec<u8>), Option<Slice>>,
    waiting_bytes: usize,
    has_pages: bool,
}

impl OldRoots {
    pub(crate) fn new(tree: &Tree) -> Self {
        Self {
            successors: BTreeMap::new(),
            waiting_bytes: 0,
            has_pages: tree.has_pages(),
        }
    }

    /// Whether the tree still has the pages that its roots list.
    pub(super) fn has_pages(&self) -> bool {
        self.has_pages
    }

    /// Postpones the replacement of a row if it has pages. Returns false if the caller has to replace it.
    pub(super) fn postpone(&mut self, row: &Stored, successor: Option<&[u8]>) -> bool {
        if !self.has_pages || !is_paged(row.state()) {
            return false;
        }
        self.waiting_bytes += ENTRY_BYTES + row.key().len() + successor.map_or(0, <[u8]>::len);
        let place = (row.hash, row.key().to_vec());
        self.successors.insert(place, successor.map(Slice::from));
        true
    }

    /// Gives up the pages if the waiting roots take too much memory.
    pub(super) fn bound_memory(&mut self, tree: &Tree) -> Result<(), TreeError> {
        if self.waiting_bytes > WAITING_BYTES_MAX {
            self.give_up_pages(tree)?;
        }
        Ok(())
    }

    /// Removes all pages from the tree, so that every large collection is written again.
    pub(super) fn give_up_pages(&mut self, tree: &Tree) -> Result<(), TreeError> {
        if self.has_pages {
            tree.drop_pages()?;
            self.has_pages = false;
        }
        Ok(())
    }

    /// Settles the roots if they have lost their pages. Must follow the revision, and precede the first new page.
    pub(crate) fn settle_dangling(&mut self, tree: &Tree) -> Result<(), TreeError> {
        while !self.has_pages && !self.is_empty() {
            self.settle_step(tree)?;
        }
        Ok(())
    }

    /// Returns the old root of a key.
    pub(crate) fn get(
        &self,
        tree: &Tree,
        hash: u64,
        key: &[u8],
    ) -> Result<Option<Slice>, TreeError> {
        if !self.successors.contains_key(&(hash, key.to_vec())) {
            return Ok(None);
        }
        tree.get(hash, key)
    }

    /// Returns whether a key has an old root, which the caller then has to replace.
    pub(crate) fn take(&mut self, hash: u64, key: &[u8]) -> bool {
        self.successors.remove(&(hash, key.to_vec())).is_some()
    }

    /// Whether all roots are taken or settled.
    pub(crate) fn is_empty(&self) -> bool {
        self.successors.is_empty()
    }

    /// Replaces some of the remaining roots, and removes their pages in the same run.
    pub(crate) fn settle_step(&mut self, tree: &Tree) -> Result<(), TreeError> {
        tree.ingest(|scope, sink| {
            let mut pages = Vec::new();
            while pages.len() < STEP_PAGES
                && let Some(((hash, key), successor)) = self.successors.pop_first()
            {
                if self.has_pages {
                    pages.extend(pages_of(scope, tree, hash, &key)?);
                }
                sink.put(hash, &key, successor)?;
            }
            pages.sort_unstable();
            pages
                .into_iter()
                .try_for_each(|page| sink.put_page(page, None))
        })
    }
}

pub(super) fn pages_of(
    scope: &ReadScope,
    tree: &Tree,
    hash: u64,
    key: &[u8],
) -> Result<Vec<PageId>, TreeError> {
    let Some(root) = tree.get(hash, key)? else {
        return Ok(Vec::new());
    };
    match tree.load(scope, key, &root) {
        Ok(object) => Ok(object.pages()),
        Err(error) => Err(tree.error("read", io::Error::other(error).into())),
    }
}
