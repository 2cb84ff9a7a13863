//! Terms, and the sets of instances whose majorities count.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, InstanceId};

/// Orders the primaries of a group. A primary that restarts continues its epoch with the next round.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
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

/// Whether more than half of the seats satisfy a condition. A vacant seat never does, and an id counts once.
pub fn is_majority(seats: &[InstanceId], agrees: impl Fn(&InstanceId) -> bool) -> bool {
    taken(seats).filter(|id| agrees(id)).count() >= majority_of(seats.len())
}

/// Whether two sets have the same seats, in any order.
pub fn are_same_seats(one: &[InstanceId], other: &[InstanceId]) -> bool {
    one.len() == other.len()
        && one.iter().all(|id| other.contains(id))
        && other.iter().all(|id| one.contains(id))
}

/// Returns the ids in the seats that are not vacant, each once.
pub(super) fn taken(seats: &[InstanceId]) -> impl Iterator<Item = &InstanceId> {
    let all = seats.iter().enumerate();
    all.filter(|(at, id)| id.as_str() != VACANT && !seats[..*at].contains(id))
        .map(|(_, id)| id)
}

/// The instances whose acknowledgements count.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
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
    /// Returns the earlier sets, and then the current one.
    pub fn sets(&self) -> impl Iterator<Item = &Seats> {
        self.earlier.iter().chain([&self.current])
    }

    /// Returns the ids in all sets, in order and each once.
    pub fn ids(&self) -> Vec<InstanceId> {
        let mut ids: Vec<_> = self.sets().flat_map(|it| taken(it)).cloned().collect();
        ids.sort();
        ids.dedup();
        ids
    }

    /// Whether an instance has a seat in any set.
    pub fn contains(&self, id: &InstanceId) -> bool {
        self.sets().any(|seats| seats.contains(id))
    }

    /// Whether a majority of every set satisfies a condition.
    pub fn has_majorities(&self, agrees: impl Fn(&InstanceId) -> bool) -> bool {
        self.sets().all(|seats| is_majority(seats, &agrees))
    }
}
