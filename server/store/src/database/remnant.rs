//! The *remnant*: the tree that an interrupted full resync has left, so that the next one need not begin again.
//!
//! No client reads it, and nothing relies on its contents. It can therefore be removed at any time.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Database;
use crate::background::free;
use crate::disk::Space;
use crate::reserve::spare_bytes;
use crate::tree::{Engine, Tree};

/// Time for which a remnant waits for the next attempt.
const KEPT_TIME: Duration = Duration::from_hours(6);
/// Fraction of a small volume that a full resync leaves free.
const SPARE_PART: u64 = 8;

#[derive(Debug)]
pub(super) struct Remnant {
    pub(super) tree: Arc<Tree>,
    bytes: u64,
    has_pages: bool,
    since: Instant,
}

impl Remnant {
    fn new(tree: Arc<Tree>) -> Self {
        Self {
            bytes: tree.disk_bytes(),
            has_pages: tree.has_pages(),
            since: Instant::now(),
            tree,
        }
    }

    /// Opens the largest remnant among these trees, which must be newer than that of the manifest.
    pub(super) fn find<'p>(
        engine: &Engine,
        trees: impl Iterator<Item = &'p PathBuf>,
    ) -> Option<Self> {
        let opened = trees.filter_map(|path| Tree::open(engine, path).ok());
        let remnants = opened.filter(|tree| tree.is_remnant() && !tree.is_empty());
        let largest = remnants.max_by_key(Tree::disk_bytes)?;
        Some(Self::new(Arc::new(largest)))
    }
}

impl Database {
    /// Returns the space that a full resync leaves free when it has added this many bytes.
    pub(crate) fn resync_spare_bytes(&self, space: Space, added_bytes: u64) -> u64 {
        let table_bytes = self.engine.table_bytes().saturating_add(added_bytes);
        spare_bytes(table_bytes).min(space.total_bytes / SPARE_PART)
    }

    pub(crate) fn remnant(&self) -> Option<Arc<Tree>> {
        self.remnant.lock().as_ref().map(|it| Arc::clone(&it.tree))
    }

    /// Returns the size of the files that an interrupted full resync has left. The database may share some of them.
    pub fn remnant_bytes(&self) -> u64 {
        self.remnant.lock().as_ref().map_or(0, |it| it.bytes)
    }

    /// Keeps the tree of an interrupted full resync, unless that of an earlier one has come further.
    pub(crate) fn keep_remnant(&self, tree: Arc<Tree>) {
        let is_intact = tree.damage().is_none();
        let new = Remnant::new(tree);
        let mut slot = self.remnant.lock();
        let unwanted = match &mut *slot {
            // An attempt starts with the earlier one's keys, but has to copy its large collections again.
            Some(earlier) if is_intact && earlier.bytes > new.bytes && earlier.has_pages => {
                earlier.since = new.since;
                Some(new)
            }
            _ if new.bytes == 0 => Some(new),
            _ => slot.replace(new),
        };
        drop(slot);
        if let Some(unwanted) = unwanted {
            unwanted.tree.delete_when_unused();
        }
    }

    /// Gives up the remnant. Dropping the result removes its files.
    pub(crate) fn release_remnant(&self) -> Option<Arc<Tree>> {
        let remnant = self.remnant.lock().take()?;
        remnant.tree.delete_when_unused();
        Some(remnant.tree)
    }

    /// Removes the remnant if no attempt has followed for long, or if the volume needs its space. To be called regularly.
    pub fn review_remnant(&self, now: Instant) {
        let Some(since) = self.remnant.lock().as_ref().map(|it| it.since) else {
            return;
        };
        let is_old = now > since + KEPT_TIME && !self.is_resyncing();
        let bytes = self.remnant_bytes();
        let space = self.disk.space(&self.directory);
        let is_in_the_way =
            space.is_ok_and(|it| it.free_bytes < self.resync_spare_bytes(it, 0) / 2);
        if is_old || is_in_the_way {
            tracing::info!(
                database = self.number,
                bytes,
                is_old,
                "removing the files of an interrupted full resync"
            );
            free(self.release_remnant());
        }
    }
}
