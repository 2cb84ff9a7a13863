//! The answer of a voter to a candidate, and the ballots that prove that no committed write is missing.

use serde::{Deserialize, Serialize};

use super::charter::Charter;
use super::voters::{Seats, Term, Voters, majority_of, taken};
use crate::ids::InstanceId;

/// The answer of a voter to a candidate.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ballot {
    /// Instance id of the voter.
    pub id: InstanceId,
    /// Identifies the voter's process and data: a restart or discarded records give it a new value.
    pub run: u64,
    /// See [`QuorumStatus::synced`](super::QuorumStatus::synced).
    pub synced: Term,
    /// See [`QuorumStatus::is_doubtful`](super::QuorumStatus::is_doubtful).
    pub is_doubtful: bool,
    /// Whether its data is undamaged, and no full resync has discarded a part of it.
    pub is_complete: bool,
    /// Whether it holds any record.
    pub has_records: bool,
    /// Instance id of the last primary that it has granted a lease.
    pub lease_holder: InstanceId,
    /// Milliseconds until that lease ends.
    pub lease_left_ms: u64,
    /// The charter that it had stored when it made the promise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub charter: Option<Box<Charter>>,
}

impl Ballot {
    /// Returns the ballot as it counts for a candidate that is synced in the term `candidate`. A voter that is synced in
    /// a later term does not count: the candidate may have records that were discarded in that term.
    ///
    /// A voter that was never synced has acknowledged nothing. A synced candidate needs only its promise, so it counts
    /// as complete even during its first full resync.
    pub fn counted_for(mut self, candidate: Term) -> Option<Self> {
        self.is_complete |= self.synced == Term::default() && self.synced < candidate;
        (self.synced <= candidate).then_some(self)
    }
}

impl Voters {
    /// Whether a primary that collects from the instances with these ballots has every committed write, and no earlier
    /// primary can commit another one. That is so if they intersect every majority of the current and the earlier
    /// voters.
    pub fn are_covered_by(&self, ballots: &[Ballot]) -> bool {
        let covers = |seats: &Seats| {
            let absent = |counts: fn(&Ballot) -> bool| {
                let has_voted =
                    |id: &InstanceId| ballots.iter().any(|it| it.id == *id && counts(it));
                taken(seats).filter(|id| !has_voted(id)).count()
            };
            // If all have answered, no other instance can have what one of them has lost.
            absent(|it| it.is_complete && !it.is_doubtful) < majority_of(seats.len())
                || absent(|_| true) == 0
        };
        self.sets().all(covers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `sets` has one word for each set of voters, the current one last. Capital ballots are doubtful.
    fn covers(sets: &str, ballots: &str) -> bool {
        let seats = |word: &str| word.chars().map(|id| id.to_string().into()).collect();
        let mut earlier: Vec<Seats> = sets.split(' ').map(seats).collect();
        let voters = Voters {
            version: 1,
            current: earlier.pop().unwrap(),
            earlier,
        };
        let ballot = |id: char| Ballot {
            id: id.to_lowercase().to_string().into(),
            is_doubtful: id.is_uppercase(),
            is_complete: true,
            ..Ballot::default()
        };
        let ballots: Vec<Ballot> = ballots.chars().map(ballot).collect();
        voters.are_covered_by(&ballots)
    }

    #[test]
    fn ballots_must_intersect_every_majority() {
        for (sets, enough, too_few) in [
            ("ab", "b", "x"),
            ("abc", "bc", "bbx"),
            ("abcd", "ad", "a"),
            ("abcde", "ace", "ab"),
            ("ab-", "b", "c"),
            ("abc abd", "ab", "bd"),
            ("abc", "ABC", "aB"),
        ] {
            assert!(covers(sets, enough), "{sets}: {enough}");
            assert!(!covers(sets, too_few), "{sets}: {too_few}");
        }
    }
}
