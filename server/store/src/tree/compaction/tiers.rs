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
        let is_merging = |run: &RunSize| run.availability == Availability::Merging;
        let arrived = self.runs.iter().position(is_merging).unwrap_or(0);
        count_free(&self.runs) > RUNS_MAX
            || count_free(&self.runs[..arrived]) > RUNS_BESIDE_MERGE_MAX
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

fn count_free(runs: &[RunSize]) -> usize {
    runs.iter()
        .filter(|run| run.availability == Availability::Free)
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_merge_of_new_runs_does_not_make_the_old_ones_due() {
        let run = |availability| RunSize {
            bytes: 1,
            largest_piece_bytes: 1,
            availability,
        };
        let mut tiers = Tiers {
            runs: vec![run(Availability::Merging); 5],
            room_bytes: 100,
            step_bytes: 1,
        };
        tiers.runs.extend([run(Availability::Free); 12]);
        assert!(!tiers.has_too_many_runs());
        tiers.runs.reverse();
        assert!(tiers.has_too_many_runs());
    }
}
