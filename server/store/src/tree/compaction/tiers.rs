//! Chooses runs to merge when there are too many. Knows nothing of files or time.
//!
//! Keys are ordered by hash, so each run overlaps the whole tree, and costs a lookup one filter. Merging adjacent runs
//! of similar sizes rewrites each row rarely.

use std::ops::Range;

/// Number of runs above which some are merged.
pub(super) const RUNS_MAX: usize = 16;
/// The same for the runs that arrive during a merge.
const RUNS_BESIDE_MERGE_MAX: usize = 8;
/// Largest number of runs in one step. Each has a block in memory.
pub(super) const INPUTS_MAX: usize = 64;

/// Whether a run can join a merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Availability {
    Free,
    Merging,
    Damaged,
}

/// The properties of a run that matter for a merge.
#[derive(Debug, Clone, Copy)]
pub(super) struct RunSize {
    pub(super) bytes: u64,
    pub(super) largest_piece_bytes: u64,
    pub(super) availability: Availability,
}

/// The runs of a tree, and the room on its volume.
#[derive(Debug)]
pub(super) struct Tiers {
    /// The newest run first.
    pub(super) runs: Vec<RunSize>,
    pub(super) room_bytes: u64,
    pub(super) step_bytes: u64,
}

impl Tiers {
    pub(super) fn has_too_many_runs(&self) -> bool {
        let runs_max = match self.count(Availability::Merging) {
            0 => RUNS_MAX,
            _ => RUNS_BESIDE_MERGE_MAX,
        };
        self.count(Availability::Free) > runs_max
    }

    fn count(&self, availability: Availability) -> usize {
        let runs = self.runs.iter();
        runs.filter(|run| run.availability == availability).count()
    }

    /// Returns the possible merge whose result is largest in proportion to its largest input.
    pub(super) fn best_merge(&self) -> Option<Range<usize>> {
        let mut best: Option<(f64, Range<usize>)> = None;
        for start in 0..self.runs.len() {
            let merges = (start + 2..=self.runs.len()).map(|end| start..end);
            for merge in merges.take_while(|merge| self.is_possible(merge)) {
                let sizes = self.runs[merge.clone()].iter().map(|run| run.bytes as f64);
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
        let copy: u64 = inputs.iter().map(|run| run.bytes).sum();
        // Each input has one table that is partly merged, and still takes all its space.
        let trimmed: u64 = inputs.iter().map(|run| run.largest_piece_bytes).sum();
        inputs.len() <= INPUTS_MAX
            && (inputs.iter()).all(|run| run.availability == Availability::Free)
            && copy.min(trimmed + self.step_bytes) < self.room_bytes
    }
}
