//! The configuration that the voters of a group store, so that they can elect a primary by themselves.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::voters::{Seats, Term, Voters, are_same_seats, taken};
use crate::ids::InstanceId;

/// Smallest number of voters that can elect.
pub const ELECTORS_MIN: usize = 3;
/// Largest number of voters that can elect.
pub const ELECTORS_MAX: usize = 64;
/// The default of `replica-priority`.
const PRIORITY_DEFAULT: u32 = 100;

/// Orders the charters of a group. The default stands for no charter.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct CharterStamp {
    /// Term of the primary that issued the charter.
    pub term: Term,
    /// Counts the charters of that term.
    pub version: u64,
}

impl CharterStamp {
    /// Returns the stamp of a charter that may be absent.
    pub fn of(charter: Option<&Charter>) -> Self {
        charter.map_or_else(Self::default, |it| it.stamp)
    }
}

impl fmt::Display for CharterStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.version)
    }
}

/// The way in which a group gets its next primary.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum ElectionMode {
    /// The operator or an administrator names the primary and its voters.
    #[default]
    Appointed,
    /// The charter names the voters. Only the last primary stands without a command.
    Paused,
    /// The charter names the voters, and they replace a failed primary.
    Automatic,
}

impl ElectionMode {
    /// Whether the charter decides who votes.
    pub fn is_binding(self) -> bool {
        self != Self::Appointed
    }
}

impl fmt::Display for ElectionMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Appointed => "appointed",
            Self::Paused => "paused",
            Self::Automatic => "automatic",
        })
    }
}

/// The timeouts of elections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct ElectionTiming {
    /// Silence of the primary after which the voters replace it.
    pub election_timeout_ms: u64,
    /// Duration of a sync after which a disk counts as hung.
    pub disk_timeout_ms: u64,
    /// Time after an election in which the voters are more patient with its winner.
    pub cooldown_ms: u64,
}

impl Default for ElectionTiming {
    fn default() -> Self {
        Self {
            election_timeout_ms: 600,
            disk_timeout_ms: 10_000,
            cooldown_ms: 3_000,
        }
    }
}

/// The configuration of a group. Only a primary issues one, and a later stamp replaces an earlier one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Charter {
    /// Identifies the charter.
    pub stamp: CharterStamp,
    /// Instance id of the primary that issued it.
    pub leader: InstanceId,
    /// The voters. They have a meaning only while the charter [is in force](Self::is_in_force).
    pub voters: Voters,
    /// The way in which the group gets its next primary.
    pub mode: ElectionMode,
    /// Whether the group is between `Appointed`, which is then its mode, and a binding mode. Promotions and commits
    /// need both the appointed voters and those of the charter.
    #[serde(default)]
    pub is_transitional: bool,
    /// See [`priority_of`](Self::priority_of).
    #[serde(default)]
    pub priorities: BTreeMap<InstanceId, u32>,
    /// The timeouts of elections.
    #[serde(default)]
    pub timing: ElectionTiming,
}

impl Charter {
    /// Whether the charter alone decides who votes.
    pub fn is_binding(&self) -> bool {
        self.mode.is_binding()
    }

    /// Whether promotions, commits and leases need majorities of all its sets.
    pub fn is_in_force(&self) -> bool {
        self.is_binding() || self.is_transitional
    }

    /// Returns the priority of a voter, by default 100. Lower is preferred, and with 0 it never stands by itself.
    pub fn priority_of(&self, id: &InstanceId) -> u32 {
        self.priorities.get(id).copied().unwrap_or(PRIORITY_DEFAULT)
    }

    /// Returns the preferences that would change nothing.
    pub fn preferences(&self) -> Preferences {
        Preferences {
            voters: self.voters.current.clone(),
            mode: self.mode,
            priorities: self.priorities.clone(),
            timing: self.timing,
        }
    }
}

/// The charter that the operator or `sync-voters` asks for. With the mode `Appointed`, the other fields are ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Preferences {
    /// The voters, in any order.
    pub voters: Seats,
    /// See [`Charter::mode`].
    pub mode: ElectionMode,
    /// See [`Charter::priority_of`].
    #[serde(default)]
    pub priorities: BTreeMap<InstanceId, u32>,
    /// The timeouts of elections.
    #[serde(default)]
    pub timing: ElectionTiming,
}

impl Preferences {
    /// Whether a primary accepts them. A binding mode needs enough different voters, no vacant seat, and timeouts.
    pub fn are_valid(&self) -> bool {
        if !self.mode.is_binding() {
            return true;
        }
        (ELECTORS_MIN..=ELECTORS_MAX).contains(&self.voters.len())
            && taken(&self.voters).count() == self.voters.len()
            && self.priorities.len() <= 2 * ELECTORS_MAX
            && self.timing.election_timeout_ms > 0
    }

    /// Whether a group with this charter needs no further change.
    pub fn are_met_by(&self, charter: Option<&Charter>) -> bool {
        if !self.mode.is_binding() {
            return !charter.is_some_and(Charter::is_in_force);
        }
        charter.is_some_and(|it| {
            it.mode == self.mode
                && it.priorities == self.priorities
                && it.timing == self.timing
                && it.voters.earlier.is_empty()
                && are_same_seats(&it.voters.current, &self.voters)
        })
    }
}
