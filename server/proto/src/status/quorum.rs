//! The part of the status that describes quorum mode, and the rule for promotions that servers and the planner share.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, InstanceId};

/// Orders the primaries of a group. A primary that restarts continues its epoch with the next round.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Term {
    /// Epoch of the primary; 0 if there was none.
    pub epoch: Epoch,
    /// Number of times that the primary has resumed this epoch.
    pub round: u64,
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.round)
    }
}

/// One instance id for each instance of a group, or [`VACANT`].
pub type Seats = Vec<InstanceId>;

/// Placeholder for an instance that has never answered, and so has acknowledged nothing.
pub const VACANT: &str = "-";

/// Returns the size of a majority.
pub fn majority_of(count: usize) -> usize {
    count / 2 + 1
}

/// The instances whose acknowledgements count.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Voters {
    /// Increases with each change of `current`.
    pub version: u64,
    /// A write is committed when a majority of these instances has it.
    pub current: Seats,
    /// Previous voters. They may have the only copies of a write until the primary has confirmed `version`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Seats>,
}

impl Voters {
    /// Whether a primary that collects from the instances with these ballots has every committed write, and no earlier
    /// primary can commit another one. That is so if they intersect every majority of the current and the earlier
    /// voters.
    pub fn are_covered_by(&self, ballots: &[Ballot]) -> bool {
        let covers = |seats: &Seats| {
            let taken: BTreeSet<&str> = seats.iter().map(InstanceId::as_str).collect();
            let absent = |counts: fn(&Ballot) -> bool| {
                let has_voted =
                    |id: &str| ballots.iter().any(|it| it.id.as_str() == id && counts(it));
                let others = taken.iter().filter(|id| **id != VACANT && !has_voted(id));
                others.count()
            };
            // If all have answered, no other instance can have what one of them has lost.
            absent(|it| it.is_complete && !it.is_doubtful) < majority_of(seats.len())
                || absent(|_| true) == 0
        };
        self.earlier.iter().chain([&self.current]).all(covers)
    }
}

/// The answer of a voter to a candidate.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ballot {
    /// Instance id of the voter.
    pub id: InstanceId,
    /// Identifies the voter's process and data: a restart or discarded records give it a new value.
    pub run: u64,
    /// See [`QuorumStatus::synced`].
    pub synced: Term,
    /// See [`QuorumStatus::is_doubtful`].
    pub is_doubtful: bool,
    /// Whether its data is undamaged, and no full resync has discarded a part of it.
    pub is_complete: bool,
    /// Whether it holds any record.
    pub has_records: bool,
    /// Instance id of the last primary that it has granted a lease.
    pub lease_holder: InstanceId,
    /// Milliseconds until that lease ends.
    pub lease_left_ms: u64,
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

/// State of an instance in quorum mode.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumStatus {
    /// Latest term that the instance has promised. It accepts no records from a primary of an earlier one.
    pub promised: Term,
    /// Latest term in which the instance has caught up with the primary, as a voter.
    pub synced: Term,
    /// Whether its machine has crashed since then, so that it may have lost writes that it acknowledged.
    pub is_doubtful: bool,
    /// Present on the primary.
    pub leader: Option<LeaderStatus>,
}

/// State of the primary of a quorum.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderStatus {
    /// Its voters. `earlier` is empty once a majority of the current ones has all writes.
    pub voters: Voters,
    /// Ids of the voters that have answered recently, including the primary.
    pub in_sync: Vec<InstanceId>,
    /// Whether it refuses commands, because no majority has answered for `quorum-timeout`.
    pub has_lost_majority: bool,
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
