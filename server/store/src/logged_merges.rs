//! The merges that a replica can repeat from the log.
//!
//! A merge raises the base of the log, because it brings writes without their records. If its steps are in the log, a
//! replica below that base still needs no full resync. This knowledge is kept in memory only.

use tandem_merge::{Dot, VersionVector};

/// Largest number of merges that are remembered.
const MERGES_MAX: usize = 8;

/// A merge whose steps are in the log.
#[derive(Debug)]
pub(crate) struct LoggedMerge {
    /// The record with its last step.
    pub(crate) switch: Dot,
    /// The base that the log would have without this merge and later ones.
    pub(crate) former_base: VersionVector,
    /// The rows of the version vector that it has raised.
    pub(crate) gained: VersionVector,
}

/// The latest such merges, oldest first.
#[derive(Debug, Default)]
pub(crate) struct LoggedMerges(Vec<LoggedMerge>);

impl LoggedMerges {
    pub(crate) fn push(&mut self, merge: LoggedMerge) {
        if self.0.len() == MERGES_MAX {
            self.0.remove(0);
        }
        self.0.push(merge);
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Notes that these records can no longer be sent.
    pub(crate) fn raise_bases(&mut self, purged: &VersionVector) {
        for merge in &mut self.0 {
            merge.former_base.join(purged);
        }
    }

    /// Returns `held` with the gains of the merges that its holder has yet to meet in the log.
    pub(crate) fn add_gains(&self, held: &VersionVector) -> VersionVector {
        let mut reached = held.clone();
        for merge in &self.0 {
            if !held.covers(merge.switch) && merge.former_base.reached_by(&reached) {
                reached.join(&merge.gained);
            }
        }
        reached
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_merge::OriginIndex;

    fn vector(own: u64, other: u64) -> VersionVector {
        let mut vector = VersionVector::new();
        vector.raise(OriginIndex(0), own);
        vector.raise(OriginIndex(1), other);
        vector
    }

    #[test]
    fn a_merge_counts_only_for_a_replica_that_can_get_the_log_up_to_its_switch() {
        let mut merges = LoggedMerges::default();
        merges.push(LoggedMerge {
            switch: Dot {
                origin: OriginIndex(0),
                sequence: 50,
            },
            former_base: vector(10, 0),
            gained: vector(0, 900),
        });
        let gains =
            |merges: &LoggedMerges, own| merges.add_gains(&vector(own, 7)).high(OriginIndex(1));
        assert_eq!(
            [9, 10, 49, 50].map(|own| gains(&merges, own)),
            [7, 900, 900, 7]
        );
        merges.raise_bases(&vector(30, 7));
        assert_eq!([29, 30].map(|own| gains(&merges, own)), [7, 900]);
    }
}
