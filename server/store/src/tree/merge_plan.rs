//! Chooses the next merge from the sizes of the runs. Knows nothing of files or time.
//!
//! Keys are ordered by hash, so each run overlaps the whole tree. There are two reasons to merge:
//!
//! - Too many runs make lookups slow. Adjacent runs of similar sizes are then merged, which rewrites each row rarely.
//! - Garbage takes space. Only a merge of all runs removes all of it.

use std::ops::Range;

/// Number of runs above which some are merged.
pub(super) const RUNS_MAX: usize = 16;
/// The same for the runs that arrive during a merge.
const RUNS_BESIDE_MERGE_MAX: usize = 8;
/// Number of runs above which replaced rows are worth a merge, even if the volume has room for them.
const RUNS_WITH_GARBAGE_MAX: usize = 4;
/// Largest number of runs in one merge. Each has an open file.
const INPUTS_MAX: usize = 32;
/// Least garbage that is worth a merge of all runs.
const GARBAGE_BYTES_MIN: u64 = if cfg!(test) { 32 << 10 } else { 4 << 20 };

/// Whether a run can join a merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Availability {
    Free,
    Merging,
    Damaged,
}

/// The properties of a run that matter for a plan.
#[derive(Debug, Clone, Copy)]
pub(super) struct RunSize {
    pub(super) bytes: u64,
    pub(super) largest_table_bytes: u64,
    /// Whether a rewrite may give it much smaller tables.
    pub(super) can_be_split: bool,
    pub(super) availability: Availability,
}

/// The state of a tree and its volume.
#[derive(Debug)]
pub(super) struct Situation {
    /// The newest run first.
    pub(super) runs: Vec<RunSize>,
    /// Estimated size of the tombstones, and of the rows that they hide.
    pub(super) deleted_bytes: u64,
    /// Estimated size of the rows that newer ones have replaced.
    pub(super) replaced_bytes: u64,
    /// Space that a merge may use.
    pub(super) room_bytes: u64,
    /// Size of a new table.
    pub(super) table_bytes: u64,
}

/// The reason why a merge that is due cannot begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    Room,
    Damage,
}

/// The next merge, and what prevents a better one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Positions of the runs to merge.
    pub(super) merge: Option<Range<usize>>,
    pub(super) obstacle: Option<Obstacle>,
}

impl Situation {
    pub(super) fn plan(&self) -> Plan {
        let is_merging = self.count(Availability::Merging) > 0;
        let mut plan = Plan::default();
        if !is_merging && self.has_much_garbage() {
            match self.merge_towards_one_run() {
                Ok(merge) => plan.merge = Some(merge),
                Err(obstacle) => plan.obstacle = Some(obstacle),
            }
        }
        let runs_max = if is_merging {
            RUNS_BESIDE_MERGE_MAX
        } else {
            RUNS_MAX
        };
        if plan.merge.is_none() && self.count(Availability::Free) > runs_max {
            plan.merge = self.best_merge();
            if plan.merge.is_none() {
                plan.obstacle = Some(Obstacle::Room);
            }
        }
        plan
    }

    fn count(&self, availability: Availability) -> usize {
        let runs = self.runs.iter();
        runs.filter(|run| run.availability == availability).count()
    }

    fn has_much_garbage(&self) -> bool {
        let total: u64 = self.runs.iter().map(|run| run.bytes).sum();
        // On a tight volume, garbage must go before it takes the room that its removal needs.
        let affordable = (self.room_bytes / 4).max(total / 32);
        let deleted_max = affordable.min(total / 3);
        let replaced_max = match self.runs.len() {
            ..=1 => u64::MAX,
            2..=RUNS_WITH_GARBAGE_MAX => affordable,
            _ => affordable.min(total / 4),
        };
        self.deleted_bytes >= deleted_max.max(GARBAGE_BYTES_MIN)
            || self.replaced_bytes >= replaced_max.max(GARBAGE_BYTES_MIN)
    }

    /// Returns the merge of all runs. If that needs too much room, returns a merge after which it needs less.
    fn merge_towards_one_run(&self) -> Result<Range<usize>, Obstacle> {
        if self.count(Availability::Damaged) > 0 {
            return Err(Obstacle::Damage);
        }
        let all = 0..self.runs.len();
        if self.is_possible(&all) {
            return Ok(all);
        }
        let can_ever_join = |run: &RunSize| self.needed_bytes(&[*run]) <= self.room_bytes;
        if !self.runs.iter().all(can_ever_join) || 3 * self.table_bytes > self.room_bytes {
            return Err(Obstacle::Room);
        }
        self.best_merge().ok_or(Obstacle::Room)
    }

    /// Returns the possible merge whose result is largest in proportion to its largest input.
    fn best_merge(&self) -> Option<Range<usize>> {
        let mut best: Option<(f64, Range<usize>)> = None;
        for start in 0..self.runs.len() {
            let merges = (start + 1..=self.runs.len()).map(|end| start..end);
            for merge in merges.take_while(|merge| self.is_possible(merge)) {
                let inputs = &self.runs[merge.clone()];
                if matches!(inputs, [alone] if !alone.can_be_split) {
                    continue;
                }
                let sizes = inputs.iter().map(|run| run.bytes as f64);
                let growth = sizes.clone().sum::<f64>() / sizes.fold(1.0, f64::max);
                if best.as_ref().is_none_or(|(most, _)| growth > *most) {
                    best = Some((growth, merge));
                }
            }
        }
        best.map(|(_, merge)| merge)
    }

    fn is_possible(&self, merge: &Range<usize>) -> bool {
        let inputs = &self.runs[merge.clone()];
        inputs.len() <= INPUTS_MAX
            && (inputs.iter()).all(|run| run.availability == Availability::Free)
            && self.needed_bytes(inputs) <= self.room_bytes
    }

    /// Returns the most space that a merge takes in addition to its inputs.
    fn needed_bytes(&self, inputs: &[RunSize]) -> u64 {
        let copy: u64 = inputs.iter().map(|run| run.bytes).sum();
        let unfinished: u64 = inputs.iter().map(|run| run.largest_table_bytes).sum();
        copy.min(unfinished + self.table_bytes)
    }
}
