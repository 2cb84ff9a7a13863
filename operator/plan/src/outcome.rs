//! The contents of a plan: claims, steps, service targets, status, events, and what it waits for.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use tandem_api::{FleetStatus, GroupName, InstanceName, ServiceName};
use tandem_proto::{Epoch, InstanceId, ServerId};

use crate::claim::Claim;
use crate::events::Event;
use crate::explanation::Explanation;
use crate::failover_start::FailoverStart;
use crate::reach::Reach;
use crate::request::Reply;
use crate::state::State;
use crate::step::Step;

/// All actions of one reconcile. Executing a plan takes no further decisions. An idle plan has no claims, steps or
/// events, and its Services equal the observed ones.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FleetPlan {
    /// Instances that should exist.
    pub instances: Vec<DesiredInstance>,
    /// One entry per group, in the order of their names.
    pub groups: Vec<GroupPlan>,
    /// Targets of each Service. They were observed to be usable, so switching to them needs no claim and comes first.
    pub services: BTreeMap<ServiceName, Vec<InstanceName>>,
    /// The instances that answer, each with its port for the clients of `-rw` if it has one.
    pub rw_ports: BTreeMap<InstanceName, Option<u16>>,
    /// Status to publish.
    pub status: FleetStatus,
    /// Announcements of the planned changes.
    pub events: Vec<Event>,
    /// Outcomes of user requests, which the runtime removes after executing this plan. Pending requests are absent.
    pub replies: Vec<Reply>,
    /// Reasons for waiting.
    pub waits_for: Vec<Waiting>,
    /// Evidence for the decision about each group.
    pub explanations: Vec<Explanation>,
    /// Milliseconds until the next reconcile, at the latest.
    pub requeue_after_ms: u64,
    /// Whether a pending restore may start or end, because all instances answer and hold the same data.
    pub is_restore_settled: bool,
    /// Whether the operator reaches the instances.
    pub reach: Reach,
    /// Whether an instance is too old to be managed. The status is then published, and nothing else is changed.
    pub is_halted: bool,
}

/// An instance that should exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredInstance {
    /// Name of the instance.
    pub name: InstanceName,
    /// Its group.
    pub group: GroupName,
    /// Server id of the group.
    pub server_id: ServerId,
}

/// The plan for one group.
///
/// Invariants:
/// - At most one step is disruptive, and that step comes first.
/// - At most one instance is promoted: the holder of the new claim or, without one, of the stored claim.
/// - A new claim expects the stored one, and has a higher epoch unless it records a leader or its voters.
/// - `failover` describes the new claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPlan {
    /// The group.
    pub group: GroupName,
    /// Its server id.
    pub server_id: ServerId,
    /// The observed state, or the one that `claim` leads to.
    pub state: State,
    /// The claim to make before any step.
    pub claim: Option<ClaimStep>,
    /// Why that claim is made.
    pub failover: Option<FailoverStart>,
    /// Elections since the stored claim that preceded `failover`, oldest first.
    pub earlier_failovers: Vec<FailoverStart>,
    /// The election behind the current claim, which needs a report if it has none.
    pub recorded_election: Option<FailoverStart>,
    /// Commands to its instances, in order.
    pub steps: Vec<Step>,
    /// Instances that follow the primary and stream from it.
    pub followers: Vec<InstanceName>,
    /// Followers whose writes from earlier epochs have all reached the primary, with the ids of their data directories.
    pub merged: BTreeMap<InstanceName, InstanceId>,
    /// Instances that answer but do not stream from the primary yet.
    pub not_following: Vec<InstanceName>,
    /// Whether the primary streams from all its peers.
    pub paired: bool,
    /// Primaries that no disruption budget has to protect: they have no replica, and a peer serves their clients.
    pub released: Vec<InstanceName>,
    /// A larger size for its volumes, if less than a quarter of one is free.
    pub wanted_volume_bytes: Option<u64>,
}

impl GroupPlan {
    /// Checks the invariants of the plan. They hold for any observation, so a failure is a bug in the planner.
    ///
    /// # Panics
    /// If the plan could create two primaries of one epoch. Debug builds also check the other invariants.
    pub(crate) fn assert_invariants(&self, stored: Option<&Claim>) {
        let group = &self.group;
        let new = self.claim.as_ref().map(|step| &step.claim);
        let is_claimed = |instance: &InstanceName, epoch: Epoch| {
            let claim = new.or(stored);
            claim.is_some_and(|claim| claim.instance == *instance && claim.epoch == epoch)
        };
        for step in &self.steps {
            if let Step::Promote {
                instance, epoch, ..
            } = step
            {
                assert!(
                    is_claimed(instance, *epoch),
                    "{instance} is promoted without a claim for epoch {epoch}"
                );
            }
        }
        debug_assert!(
            self.steps.iter().skip(1).all(|step| !step.is_disruptive()),
            "group {group} has a disruptive step that is not its first"
        );
        debug_assert!(
            self.claim
                .as_ref()
                .is_none_or(|step| step.expected.as_ref() == stored),
            "the new claim of group {group} does not expect the stored one"
        );
        debug_assert!(
            self.failover
                .as_ref()
                .is_none_or(|start| is_claimed(&start.new, start.epoch)),
            "the failover of group {group} does not describe its claim"
        );
    }
}

/// A compare-and-swap of a group's claim.
///
/// Invariant: `expected.epoch` < `claim.epoch`, unless only the voters change or the claim records a leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimStep {
    /// The group.
    pub group: GroupName,
    /// The claim at planning time. The update fails if it has changed.
    pub expected: Option<Claim>,
    /// The new claim.
    pub claim: Claim,
}

impl ClaimStep {
    /// Plans to replace the claim `expected`.
    pub(crate) fn new(group: &GroupName, expected: Option<&Claim>, claim: Claim) -> Self {
        let step = Self {
            group: group.clone(),
            expected: expected.cloned(),
            claim,
        };
        debug_assert!(
            step.claim.epoch > expected.map_or(Epoch::NONE, |claim| claim.epoch)
                || step.keeps_primary(),
            "the epoch of group {group} does not grow with its claim"
        );
        step
    }

    /// Whether only the voters change.
    pub fn keeps_primary(&self) -> bool {
        let Claim {
            epoch, instance, ..
        } = &self.claim;
        self.expected
            .as_ref()
            .is_some_and(|it| (&it.epoch, &it.instance) == (epoch, instance))
    }
}

/// Something that a plan waits for: an event, or an action of the user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiting {
    /// The awaited event, as a phrase that follows "waits for".
    pub what: String,
    /// The reason for waiting.
    pub why: String,
}

impl Waiting {
    /// Creates a reason for waiting.
    pub fn new(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            what: what.into(),
            why: why.into(),
        }
    }
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.what, self.why)
    }
}

impl FleetPlan {
    /// Whether the plan has no claims, steps or events.
    pub fn is_idle(&self) -> bool {
        self.events.is_empty()
            && self
                .groups
                .iter()
                .all(|group| group.claim.is_none() && group.steps.is_empty())
    }

    /// Returns the steps of all groups.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.groups.iter().flat_map(|group| &group.steps)
    }
}

impl fmt::Display for FleetPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for group in &self.groups {
            writeln!(f, "group {}: {}", group.group, group.state)?;
            if let Some(step) = &group.claim {
                let expected = step
                    .expected
                    .as_ref()
                    .map_or(Epoch::NONE, |claim| claim.epoch);
                let Claim {
                    epoch, instance, ..
                } = &step.claim;
                writeln!(f, "  claim epoch {expected} => {epoch} {instance}")?;
            }
            if let Some(start) = &group.failover {
                for witness in &start.witnesses {
                    writeln!(f, "  witness {witness}")?;
                }
                for candidate in &start.candidates {
                    let word = if candidate.instance == start.new {
                        "chosen".into()
                    } else {
                        format!("not chosen: {}", candidate.refused)
                    };
                    writeln!(
                        f,
                        "  candidate {} own {} total {} {word}",
                        candidate.instance, candidate.own_records, candidate.total_records
                    )?;
                }
            }
            for step in &group.steps {
                let mark = if step.is_disruptive() {
                    "step!"
                } else {
                    "step "
                };
                writeln!(f, "  {mark} {step}")?;
            }
        }
        for (service, targets) in &self.services {
            let names: Vec<&str> = targets.iter().map(InstanceName::as_str).collect();
            let names = if names.is_empty() {
                "none".into()
            } else {
                names.join(" ")
            };
            writeln!(f, "service {service} -> {names}")?;
        }
        for reply in &self.replies {
            let word = if reply.done { "done" } else { "refused" };
            writeln!(f, "request {}: {word}: {}", reply.request, reply.message)?;
        }
        for event in &self.events {
            writeln!(f, "event {event}")?;
        }
        for waiting in &self.waits_for {
            writeln!(f, "waits for {waiting}")?;
        }
        writeln!(f, "requeue after {} ms", self.requeue_after_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(instance: &str, epoch: u64) -> Claim {
        Claim::new(Epoch(epoch), InstanceName::parse(instance).unwrap(), 0)
    }

    /// Returns a plan that promotes the holder of `claim` and makes no claim itself.
    fn promotion(claim: Claim) -> GroupPlan {
        let (instance, epoch) = (claim.instance, claim.epoch);
        GroupPlan {
            group: GroupName::a(),
            server_id: ServerId(1),
            wanted_volume_bytes: None,
            state: State::Opening {
                primary: instance.clone(),
                epoch,
            },
            claim: None,
            failover: None,
            earlier_failovers: Vec::new(),
            recorded_election: None,
            steps: vec![Step::Promote {
                instance,
                epoch,
                collect_from: Vec::new(),
                quorum: None,
            }],
            followers: Vec::new(),
            merged: BTreeMap::new(),
            not_following: Vec::new(),
            paired: false,
            released: Vec::new(),
        }
    }

    #[test]
    #[should_panic(expected = "dm-a-1 is promoted without a claim for epoch 2")]
    fn promoting_another_instance_than_the_holder_panics() {
        promotion(claim("dm-a-1", 2)).assert_invariants(Some(&claim("dm-a-0", 2)));
    }

    #[test]
    #[should_panic(expected = "dm-a-0 is promoted without a claim for epoch 3")]
    fn promoting_the_holder_under_another_epoch_panics() {
        promotion(claim("dm-a-0", 3)).assert_invariants(Some(&claim("dm-a-0", 2)));
    }
}
