//! Input and output of the decision about a group.

use std::collections::BTreeMap;

use tandem_api::{GroupName, InstanceName};
use tandem_proto::{InstanceId, ServerId};

use crate::detection::{Cause, Witness};
use crate::failover_start::FailoverStart;
use crate::outcome::{ClaimStep, Waiting};
use crate::state::State;
use crate::step::Step;
use crate::timing::Timing;

/// The description of a group that a decision needs.
#[derive(Debug, Clone, Copy)]
pub struct Group<'a> {
    /// Name of the group.
    pub name: &'a GroupName,
    /// Server id of all its instances.
    pub server_id: ServerId,
    /// All instances that take part in votes and elections.
    pub instances: &'a [InstanceName],
    /// Those of them that should run.
    pub desired: &'a [InstanceName],
    /// A successor that should have the seat of its predecessor.
    pub voting_successor: Option<&'a InstanceName>,
    /// Whether the specification asks for quorum mode.
    pub is_quorum: bool,
    /// Primaries of linked groups, which vote in failure detection.
    pub peer_witnesses: &'a [InstanceName],
    /// Whether only the holder of the claim may be promoted.
    pub is_failover_paused: bool,
}

/// The decision about the roles of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// The state of the group.
    pub state: State,
    /// The claim to make first.
    pub claim: Option<ClaimStep>,
    /// Why the claim is made.
    pub failover: Option<FailoverStart>,
    /// Elections since the stored claim that preceded `failover`, oldest first.
    pub earlier_failovers: Vec<FailoverStart>,
    /// The election behind the current claim, which needs a report if it has none.
    pub recorded_election: Option<FailoverStart>,
    /// Why no instance may be stopped by choice: the voters are storing a change of their charter.
    pub awaits_voters: Option<&'static str>,
    /// The step that changes the primary, if any.
    pub disruptive: Option<Step>,
    /// Non-disruptive steps that follow it, in any order.
    pub repairs: Vec<Step>,
    /// Instances that stream from the primary.
    pub followers: Vec<InstanceName>,
    /// Followers whose writes from earlier epochs have all reached the primary, with the ids of their data directories.
    pub merged: BTreeMap<InstanceName, InstanceId>,
    /// Instances that answer but do not stream from the primary.
    pub not_following: Vec<InstanceName>,
    /// Reasons for waiting.
    pub waits_for: Vec<Waiting>,
    /// Why a necessary failover is impossible.
    pub blocked: Option<Blocked>,
    /// Votes on a primary that does not answer.
    pub witnesses: Vec<Witness>,
}

/// Why a failover is impossible.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blocked {
    /// Reason of the condition `FailoverBlocked`: one CamelCase word, stable across releases.
    pub reason: &'static str,
    /// Human-readable explanation.
    pub message: String,
}

impl Blocked {
    /// Creates a reason with its explanation.
    pub fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
        }
    }
}

impl Decision {
    /// Returns a decision without any action.
    pub(crate) fn in_state(state: State) -> Self {
        Self {
            state,
            claim: None,
            failover: None,
            earlier_failovers: Vec::new(),
            recorded_election: None,
            awaits_voters: None,
            disruptive: None,
            repairs: Vec::new(),
            followers: Vec::new(),
            merged: BTreeMap::new(),
            not_following: Vec::new(),
            waits_for: Vec::new(),
            blocked: None,
            witnesses: Vec::new(),
        }
    }

    pub(super) fn waiting(state: State, what: impl Into<String>, why: impl Into<String>) -> Self {
        let mut decision = Self::in_state(state);
        decision.waits_for.push(Waiting::new(what, why));
        decision
    }
}

/// The current time and the timeouts.
#[derive(Debug, Clone, Copy)]
pub struct Clock<'a> {
    /// Intervals and timeouts.
    pub timing: &'a Timing,
    /// Unix milliseconds.
    pub now_ms: u64,
}

/// The reason why a group needs a new primary.
pub(super) struct Vacancy {
    pub(super) cause: Option<Cause>,
    pub(super) witnesses: Vec<Witness>,
    pub(super) old: Option<InstanceName>,
}
