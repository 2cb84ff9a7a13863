//! The merges that a tree has in progress, and the obstacles that it has met.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Weak;
use std::time::{Duration, Instant};

use super::merge::Merge;
use super::merge_plan::{Availability, Obstacle, RunSize};
use super::version::{Run, RunId, Version};

/// Pause of a merge after a failed step.
const RETRY_PAUSE: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 10 });

/// The state of a tree's compaction between two steps.
#[derive(Default)]
pub(super) struct Compaction {
    /// The merges in progress, in the order of their turns.
    pub(super) merges: VecDeque<Turn>,
    /// Runs that could not be read. The others are merged without them.
    pub(super) damaged: BTreeSet<RunId>,
    /// The results of finished merges, whose tables are as small as they can be.
    pub(super) rewritten: BTreeSet<RunId>,
    /// Found by the last plan without a merge in progress.
    pub(super) obstacle: Option<Obstacle>,
    /// The last version for which nothing was due.
    pub(super) settled: Weak<Version>,
}

/// A merge that waits for its next step.
pub(super) struct Turn {
    pub(super) merge: Merge,
    /// When the last step failed, and why.
    pub(super) failed: Option<(Instant, String)>,
}

impl Turn {
    pub(super) fn is_rested(&self) -> bool {
        (self.failed.as_ref()).is_none_or(|(at, _)| at.elapsed() >= RETRY_PAUSE)
    }
}

impl Compaction {
    pub(super) fn size_of(&self, run: &Run, table_bytes: u64) -> RunSize {
        let sizes = run.tables.iter().map(|table| table.bytes());
        let largest_table_bytes = sizes.max().unwrap_or(0);
        let availability = if self.merges.iter().any(|it| it.merge.involves(run.id)) {
            Availability::Merging
        } else if self.damaged.contains(&run.id) {
            Availability::Damaged
        } else {
            Availability::Free
        };
        RunSize {
            bytes: run.bytes(),
            largest_table_bytes,
            can_be_split: largest_table_bytes > 2 * table_bytes
                && !self.rewritten.contains(&run.id),
            availability,
        }
    }

    pub(super) fn stall(&self) -> Option<String> {
        let failed = self.merges.iter().find_map(|turn| turn.failed.as_ref());
        let obstacle = self.obstacle.map(|obstacle| match obstacle {
            Obstacle::Room => "the volume has too little free space",
            Obstacle::Damage => "a data file is damaged",
        });
        let reason = failed.map(|(_, reason)| reason.as_str()).or(obstacle);
        reason.map(str::to_owned)
    }
}
