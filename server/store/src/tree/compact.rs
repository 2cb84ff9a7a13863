//! Compaction, which keeps reads cheap and the size on disk bounded. It runs in steps of about one table.
//!
//! Several merges can be in progress, on different runs. They take turns, so that new runs are merged during a long
//! merge of the old ones.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Instant;

use super::Tree;
use super::compaction::{Compaction, Turn};
use super::error::TreeError;
use super::files::Files;
use super::merge::{Failure, Merge, Progress};
use super::merge_plan::{Plan, Situation};
use super::rows::Rows;
use super::run_writer::{SPARE_BYTES, table_bytes};
use super::version::{RunId, Version};
use crate::disk::Space;

impl Tree {
    /// Runs the next step of compaction, and returns whether there was one. `space` measures the volume. Blocks; for a
    /// background thread.
    pub fn compact_step(&self, space: impl FnOnce() -> Space) -> Result<bool, TreeError> {
        let Some(Rows::Files { files, .. }) = self.rows.get() else {
            return Ok(false);
        };
        let mut compaction = self.compaction.lock();
        let version = files.version();
        if compaction.settled.as_ptr() == Arc::as_ptr(&version) {
            return Ok(false);
        }
        let space = space();
        self.begin_merge(&mut compaction, files, &version, space);
        // The step removes tables only when nothing holds their version.
        drop(version);
        let stepped = self.take_turn(&mut compaction, files, space);
        self.note_stall(compaction.stall());
        stepped
    }

    /// Begins a merge if one is due.
    fn begin_merge(
        &self,
        compaction: &mut Compaction,
        files: &Files,
        version: &Arc<Version>,
        space: Space,
    ) {
        if self.damage().is_none() {
            compaction.damaged.clear();
        }
        let exists = |id: &RunId| version.runs.iter().any(|run| run.id == *id);
        compaction.rewritten.retain(exists);
        let table_bytes = table_bytes(space);
        let size_of = |run| compaction.size_of(run, table_bytes);
        // The log keeps growing during a merge.
        let spare_bytes = SPARE_BYTES.max(space.free_bytes / 3);
        let situation = Situation {
            runs: version.runs.iter().map(size_of).collect(),
            deleted_bytes: self.turnover.lock().deleted_bytes(version),
            replaced_bytes: version.replaced_bytes,
            room_bytes: space.free_bytes.saturating_sub(spare_bytes),
            table_bytes,
        };
        let plan = situation.plan();
        if compaction.merges.is_empty() {
            compaction.obstacle = plan.obstacle;
            if plan == Plan::default() {
                compaction.settled = Arc::downgrade(version);
            }
        }
        if let Some(runs) = plan.merge {
            compaction.merges.push_front(Turn {
                merge: Merge::new(files, version, runs),
                failed: None,
            });
        }
    }

    fn take_turn(
        &self,
        compaction: &mut Compaction,
        files: &Files,
        space: Space,
    ) -> Result<bool, TreeError> {
        let next = compaction.merges.iter().position(Turn::is_rested);
        let Some(mut turn) = next.and_then(|next| compaction.merges.remove(next)) else {
            return Ok(false);
        };
        match turn.merge.step(files, table_bytes(space)) {
            Ok(Progress::Finished) => {
                compaction.rewritten.insert(turn.merge.output());
                Ok(true)
            }
            Ok(Progress::Unfinished) => {
                turn.failed = None;
                compaction.merges.push_back(turn);
                Ok(true)
            }
            Err(Failure { run, source }) => {
                let error = self.error("compact", source);
                if let Some(run) = run.filter(|_| error.marks_tree()) {
                    compaction.damaged.insert(run);
                } else {
                    turn.failed = Some((Instant::now(), error.describe()));
                    compaction.merges.push_back(turn);
                }
                Err(error)
            }
        }
    }

    fn note_stall(&self, stall: Option<String>) {
        let directory = self.directory.display();
        let before = std::mem::replace(&mut *self.stall.lock(), stall.clone());
        match (before, stall) {
            (None, Some(reason)) => tracing::error!(
                reason,
                %directory,
                runs = self.run_count(),
                "compaction is stalled, so reads get slower and old values keep their space"
            ),
            (Some(_), None) => tracing::info!(%directory, "compaction has resumed"),
            _ => {}
        }
    }

    /// Returns the reason if compaction is due but cannot run, so that waiting for it is of no use.
    pub fn compaction_stall(&self) -> Option<String> {
        self.stall.lock().clone()
    }
}
