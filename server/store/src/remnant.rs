//! The *remnant*: the tree that an interrupted full resync has left, so that the next one need not begin again.
//!
//! No client reads it, and nothing relies on its contents. It can therefore be removed at any time.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use crate::tree::{Engine, Tree};

#[derive(Debug)]
pub(crate) struct Remnant {
    pub(crate) tree: Arc<Tree>,
    /// Size of its rows, as a measure of progress.
    pub(crate) bytes: u64,
    /// When an attempt last ended.
    pub(crate) since: Instant,
    has_pages: bool,
    is_damaged: bool,
}

impl Remnant {
    pub(crate) fn new(tree: Arc<Tree>) -> Self {
        Self {
            bytes: tree.row_bytes(),
            since: Instant::now(),
            has_pages: tree.has_pages(),
            is_damaged: tree.damage().is_some(),
            tree,
        }
    }

    /// Opens the largest remnant among these trees, which must be newer than that of the manifest.
    pub(crate) fn find<'p>(
        engine: &Engine,
        trees: impl Iterator<Item = &'p PathBuf>,
    ) -> Option<Self> {
        let opened = trees.filter_map(|path| Tree::open(engine, path).ok());
        let remnants = opened.filter(|tree| tree.is_remnant() && !tree.is_empty());
        let largest = remnants.max_by_key(Tree::row_bytes)?;
        Some(Self::new(Arc::new(largest)))
    }

    /// Whether it stays in place of that of a later attempt, which may lack its large collections.
    /// A damaged one always takes its place, so that the next attempt does not fail in the same way.
    pub(crate) fn is_ahead_of(&self, later: &Self) -> bool {
        self.has_pages && self.bytes > later.bytes && !later.is_damaged
    }
}
