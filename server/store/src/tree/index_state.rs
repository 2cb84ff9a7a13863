//! The row that says where the index by time begins, and which keys it lacks.

use crate::due::Interval;

/// The stored facts about the index of a tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexState {
    /// For each lane, a position below which it has only tombstones.
    pub(super) floors: [u64; 2],
    /// Hashes of the keys that may still lack their rows.
    pub(super) unindexed: Interval,
    /// Hashes of the keys that were left out because of damage. They are tried again after a restart.
    pub(super) skipped: Interval,
}

impl Default for IndexState {
    fn default() -> Self {
        Self {
            floors: [u64::MAX; 2],
            unindexed: Interval::default(),
            skipped: Interval::default(),
        }
    }
}

impl IndexState {
    /// Replaces a state that cannot be read.
    pub(super) const UNKNOWN: Self = Self {
        floors: [0; 2],
        unindexed: Interval::ALL,
        skipped: Interval::new(0, 0),
    };

    pub(super) fn encode(&self) -> Vec<u8> {
        let intervals = [self.unindexed, self.skipped].map(|it| [it.start, it.end]);
        let numbers = self.floors.iter().chain(intervals.as_flattened());
        numbers.flat_map(|number| number.to_le_bytes()).collect()
    }

    pub(super) fn decode(row: &[u8]) -> Option<Self> {
        let numbers = row
            .as_chunks()
            .0
            .first_chunk::<6>()?
            .map(u64::from_le_bytes);
        Some(Self {
            floors: [numbers[0], numbers[1]],
            unindexed: Interval::new(numbers[2], numbers[3]),
            skipped: Interval::new(numbers[4], numbers[5]),
        })
    }
}
