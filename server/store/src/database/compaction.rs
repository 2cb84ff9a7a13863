//! The compaction of a database's current tree.

use super::Database;
use crate::disk::Space;
use crate::error::StoreError;
use crate::reserve::Reserve;
use crate::tree::{CompactionReport, Tree};

/// Garbage for which a stalled compaction gets the reserve of a full volume.
const RESERVE_GARBAGE_BYTES_MIN: u64 = 128 << 10;

impl Database {
    /// Runs the next step of compaction, and returns whether there was one. Blocks; for a background thread.
    pub fn compact_step(&self) -> Result<bool, StoreError> {
        self.compact_step_of(&self.cells.tree())
    }

    /// The same for any tree of this database.
    pub(crate) fn compact_step_of(&self, tree: &Tree) -> Result<bool, StoreError> {
        let space = || self.disk.space(&self.directory).unwrap_or(Space::UNBOUNDED);
        Ok(tree.compact_step(space)?)
    }

    /// Requests a pass that removes all garbage of the checkpoints so far. Blocks until the request is durable.
    pub fn request_compaction(&self) -> Result<(), StoreError> {
        Ok(self.cells.tree().request_compaction()?)
    }

    /// Describes the state of compaction, without waiting for a step.
    pub fn compaction_report(&self) -> CompactionReport {
        self.cells.tree().compaction_report()
    }

    /// Returns the reason if compaction is due but cannot run.
    pub fn compaction_stall(&self) -> Option<String> {
        self.cells.tree().compaction_stall()
    }

    /// Whether work that adds a run, and that the throttle does not hold back, should let compaction catch up first.
    pub fn has_backlog_of_runs(&self) -> bool {
        /// Just below the number of runs from which writers are throttled.
        const RUNS_MAX: u64 = 28;
        self.compaction_report().runs > RUNS_MAX && self.compaction_stall().is_none()
    }

    /// Whether compaction could free space on a full volume if it had the reserve.
    pub fn has_stuck_garbage(&self, reserve: &Reserve) -> bool {
        let is_full = |space: Space| space.free_bytes < reserve.bytes(space);
        self.compaction_stall().is_some()
            && self.damage().is_none()
            && self.compaction_report().garbage_bytes >= RESERVE_GARBAGE_BYTES_MIN
            && self.disk.space(&self.directory).is_ok_and(is_full)
    }

    /// Returns the bytes per second that compaction can follow, if it has fallen behind.
    pub fn write_rate_max(&self) -> Option<u64> {
        self.cells.tree().write_rate_max()
    }

    /// Whether compaction has work, and is not stalled.
    pub fn is_compacting(&self) -> bool {
        self.compaction_report().pending_bytes > 0 && self.compaction_stall().is_none()
    }
}
