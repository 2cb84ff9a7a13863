//! The state of quorum mode in `TANDEM STATUS`.

use serde::{Deserialize, Serialize};

use super::charter::{Charter, Preferences};
use super::voters::{Term, Voters};
use crate::ids::InstanceId;

/// Number of elections that an instance remembers.
pub const ELECTIONS_MAX: usize = 8;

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
    /// The latest charter that the instance knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub charter: Option<Box<Charter>>,
    /// The last [`ELECTIONS_MAX`] elections that it knows, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub elections: Vec<Election>,
    /// Instance id of the candidate or primary of `promised`.
    #[serde(default)]
    pub promised_to: InstanceId,
    /// Milliseconds since it last voted, heard a majority as the primary, or started.
    #[serde(default)]
    pub unheard_ms: u64,
    /// The evidence that its volume was restored from an older copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<String>,
    /// The reason why this voter does not stand, although it has no primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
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
    /// Whether majorities have stored its charter and its records, and no further change is due. False without a charter.
    #[serde(default)]
    pub is_settled: bool,
    /// Preferences that it has accepted, and that its charter does not meet yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending: Option<Box<Preferences>>,
}

/// An election that gave the group a primary.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Election {
    /// Term of the winner.
    pub term: Term,
    /// Instance id of the previous primary; empty if it is unknown.
    pub from: InstanceId,
    /// Instance id of the winner.
    pub to: InstanceId,
    /// Reason why the winner stood.
    pub cause: ElectionCause,
    /// When the previous primary last served, in Unix milliseconds of the winner's clock; absent if that is unknown.
    pub last_served_ms: Option<u64>,
    /// When the winner began to accept writes, on the same clock.
    pub opened_ms: u64,
}

/// Reason for an election.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ElectionCause {
    /// The primary refused connections.
    Crashed,
    /// The primary did not answer.
    Silent,
    /// The primary had lost its majority.
    Isolated,
    /// The primary had a failed or hung disk, or hung workers.
    Unfit,
    /// The primary had restarted, or no longer led for another reason.
    Resigned,
    /// The primary handed over before it shut down.
    Shutdown,
    /// A command asked for the promotion.
    Transfer,
    /// The primary stood again, because a voter had promised a later term to a candidate that lost.
    Outbid,
    /// The reason is unknown, or from a later release.
    #[default]
    #[serde(other)]
    Unknown,
}
