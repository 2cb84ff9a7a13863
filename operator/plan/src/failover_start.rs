//! The facts behind the decision to promote an instance.

use serde::{Deserialize, Serialize};
use tandem_api::{GroupName, InstanceName};
use tandem_proto::{Epoch, InstanceId};

use crate::detection::{Cause, Witness};
use crate::election::Candidate;

/// Why a claim is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailoverKind {
    /// The group's first primary.
    First,
    /// The primary was lost and another instance takes over.
    Failover,
    /// The same instance takes its role again, under a new epoch.
    Resume,
    /// A healthy primary hands its role over. No write is lost.
    Switchover,
}

/// Writes that may be missing on the new primary until the old one's disk is back. An upper bound is known only up
/// to the last answer of the old primary.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Loss {
    /// Records that the old primary was seen to hold and the new one was not.
    pub known_missing_records: u64,
    /// Milliseconds before the failure from which writes may be missing: the time since the last answer of the old
    /// primary, or the lag of the new one.
    pub unseen_ms: u64,
}

/// The facts behind a new claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailoverStart {
    /// The group.
    pub group: GroupName,
    /// Why the claim is made.
    pub kind: FailoverKind,
    /// The reason for replacing the old primary.
    pub cause: Option<Cause>,
    /// Votes on the old primary.
    pub witnesses: Vec<Witness>,
    /// All candidates, with the reasons for their rejection.
    pub candidates: Vec<Candidate>,
    /// The old primary.
    pub old: Option<InstanceName>,
    /// Id of the old primary's data directory. If it returns with another id, its volume was lost. Not
    /// set in quorum mode, where no acknowledged write depends on that volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_instance_id: Option<InstanceId>,
    /// Epoch of the previous claim.
    pub old_epoch: Epoch,
    /// The new primary.
    pub new: InstanceName,
    /// The claimed epoch.
    pub epoch: Epoch,
    /// Milliseconds since the last sign of life of the old primary, or since it lost its majority.
    pub lost_ms_ago: u64,
    /// After an election: milliseconds in which the group accepted no writes, as its voters have measured them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage_ms: Option<u64>,
    /// Writes that may be missing.
    pub loss: Loss,
}
