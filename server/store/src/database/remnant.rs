//! Keeps the [`Remnant`] of a full resync until the next attempt, unless it is in the way.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Database;
use crate::background::free;
use crate::disk::Space;
use crate::remnant::Remnant;
use crate::reserve::spare_bytes;
use crate::tree::Tree;

/// Time for which a remnant waits for the next attempt.
const KEPT_TIME: Duration = Duration::from_hours(6);
/// Fraction of a small volume that a full resync leaves free.
const SPARE_PART: u64 = 8;

impl Database {
    /// Returns the space that a full resync leaves free when it has added this many bytes.
    pub(crate) fn resync_spare_bytes(&self, space: Space, added_bytes: u64) -> u64 {
        let table_bytes = self.engine.table_bytes().saturating_add(added_bytes);
        spare_bytes(table_bytes).min(space.total_bytes / SPARE_PART)
    }

    pub(crate) fn remnant(&self) -> Option<Arc<Tree>> {
        self.remnant.lock().as_ref().map(|it| Arc::clone(&it.tree))
    }

    /// Returns the size of the rows that an interrupted full resync has left. The database may share some of them.
    pub fn remnant_bytes(&self) -> u64 {
        self.remnant.lock().as_ref().map_or(0, |it| it.bytes)
    }

    /// Keeps the tree of an interrupted full resync, unless that of an earlier one has come further.
    pub(crate) fn keep_remnant(&self, tree: Arc<Tree>) {
        let new = Remnant::new(tree);
        let mut slot = self.remnant.lock();
        let unwanted = match &mut *slot {
            Some(earlier) if earlier.is_ahead_of(&new) => {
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

    /// Whether the volume is so full that an interrupted full resync has to give up its files.
    pub fn needs_space_of_resync(&self) -> bool {
        let space = self.disk.space(&self.directory);
        space.is_ok_and(|it| it.free_bytes < self.resync_spare_bytes(it, 0) / 2)
    }

    /// Removes the remnant if no attempt has followed for long, or if the volume needs its space. To be called regularly.
    pub fn review_remnant(&self, now: Instant) {
        let Some(since) = self.remnant.lock().as_ref().map(|it| it.since) else {
            return;
        };
        let is_old = now > since + KEPT_TIME && !self.is_resyncing();
        let bytes = self.remnant_bytes();
        if is_old || self.needs_space_of_resync() {
            tracing::info!(
                database = self.number.0,
                bytes,
                is_old,
                "removing the files of an interrupted full resync"
            );
            free(self.release_remnant());
        }
    }
}
