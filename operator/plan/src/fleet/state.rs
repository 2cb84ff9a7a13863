//! The working state of each group during a plan: its instances and the decision about its roles.

use tandem_api::InstanceName;
use tandem_proto::status::InstanceStatus;

use super::specification::{Fleet, GroupKind, GroupSpec};
use super::successor::Successor;
use crate::claim::Claim;
use crate::detection::Cause;
use crate::group::{
    Blocked, Clock, Decision, Elections, Group, decide, decide_demoted, pause_elections,
};
use crate::observed::{Observed, Process};
use crate::outcome::Waiting;
use crate::state::State;
use crate::step::{Step, StepKey};

/// Maximum number of other groups' primaries that vote on a silent primary, so that a majority does not depend on
/// distant groups.
const PEER_WITNESSES_MAX: usize = 2;

/// A group with its decision.
#[derive(Debug)]
pub(super) struct GroupState<'a> {
    /// Specification of the group.
    pub(super) spec: &'a GroupSpec,
    is_failover_paused: bool,
    /// Whether writes may flow to and from it.
    pub(super) may_exchange: bool,
    /// Whether clients may write to it now.
    pub(super) takes_clients: bool,
    /// Its desired instances.
    pub(super) instances: Vec<InstanceName>,
    /// Its known instances that should not run.
    pub(super) unwanted: Vec<InstanceName>,
    /// Surplus instances whose votes may still be needed. They are kept running.
    pub(super) voting_surplus: Vec<InstanceName>,
    /// The temporary instance of a replica that moves. It is a participant while it answers.
    pub(super) successor: Option<Successor>,
    /// The stored claim.
    pub(super) claim: Option<&'a Claim>,
    /// Instances that are desired or still running. They vote, and may have data.
    pub(super) participants: Vec<InstanceName>,
    /// Holders of the claims of linked groups, which vote in failure detection.
    pub(super) peer_witnesses: Vec<InstanceName>,
    /// Why its primary steps down. `-rw` moves away first.
    pub(super) step_down_cause: Option<Cause>,
    /// Whether its voters elect, in quorum mode.
    pub(super) elections: Option<Elections>,
    /// Decision about its roles.
    pub(super) decision: Decision,
}

/// Decision that a healthy primary must give up its role or its clients.
#[derive(Debug)]
pub(super) struct StepDown {
    /// Why it steps down.
    pub(super) cause: Cause,
    /// Next action.
    pub(super) next: StepDownAction,
}

/// Next action for a primary that must be replaced.
#[derive(Debug)]
pub(super) enum StepDownAction {
    /// Move its clients to another master.
    MoveClients,
    /// Wait, and go on taking clients, including those of other groups.
    KeepClients(Waiting),
    /// Wait, while its clients move.
    Wait(Waiting),
    /// Switch over.
    SwitchOver(Box<Decision>),
    /// Report that there is no candidate.
    Blocked(Waiting, Blocked),
}

impl GroupState<'_> {
    /// Returns the input for [`crate::group`].
    pub(super) fn group(&self) -> Group<'_> {
        Group {
            name: &self.spec.name,
            server_id: self.spec.server_id,
            instances: &self.participants,
            desired: &self.instances,
            voting_successor: self.successor.as_ref().and_then(Successor::voter),
            is_quorum: self.spec.is_quorum,
            peer_witnesses: &self.peer_witnesses,
            is_failover_paused: self.is_failover_paused,
        }
    }

    /// Whether its primary serves, and reports complete data without damage. Only then can it refill an instance.
    pub(super) fn has_intact_primary(&self, fleet: &Fleet, observed: &Observed) -> bool {
        let primary = self.decision.state.serving();
        let status = primary.and_then(|name| observed.fresh_status(name, &fleet.timing));
        status.is_some_and(|status| status.eligible)
    }

    /// Applies the decision of a later planning stage that the primary steps down.
    pub(super) fn step_down(&mut self, step_down: StepDown) {
        if !matches!(step_down.next, StepDownAction::KeepClients(_)) {
            self.step_down_cause = Some(step_down.cause);
        }
        match step_down.next {
            StepDownAction::MoveClients => {}
            StepDownAction::KeepClients(waiting) | StepDownAction::Wait(waiting) => {
                self.decision.waits_for.push(waiting);
            }
            StepDownAction::SwitchOver(decision) => self.decision = *decision,
            StepDownAction::Blocked(waiting, blocked) => {
                self.decision.waits_for.push(waiting);
                self.decision.blocked = Some(blocked);
            }
        }
    }
}

/// Decides the roles of each group independently.
pub(super) fn decide_groups<'a>(
    fleet: &'a Fleet,
    observed: &'a Observed,
    clock: Clock<'_>,
) -> Vec<GroupState<'a>> {
    let groups = fleet.groups.iter().enumerate();
    groups
        .map(|(index, spec)| decide_group(fleet, index, spec, observed, clock))
        .collect()
}

fn decide_group<'a>(
    fleet: &'a Fleet,
    index: usize,
    spec: &'a GroupSpec,
    observed: &'a Observed,
    clock: Clock<'_>,
) -> GroupState<'a> {
    let claim = observed.claims.get(&spec.name);
    let peer_witnesses: Vec<InstanceName> = fleet
        .neighbours(index)
        .filter_map(|other| observed.claims.get(&fleet.groups.get(other)?.name))
        .take(PEER_WITNESSES_MAX)
        .map(|claim| claim.instance.clone())
        .collect();
    let instances = fleet.instances(spec, claim);
    // When all instances stop, a successor is one more that is unwanted.
    let successor = if spec.kind == GroupKind::Removed || fleet.maintenance.hibernate {
        None
    } else {
        Successor::find(fleet, spec, &instances, observed)
    };
    let successor_name = successor.as_ref().map(|it| &it.name);
    let is_own = |name: &&InstanceName| {
        let group = fleet.group_of(name);
        group.is_some_and(|group| group.name == spec.name)
    };
    let unwanted: Vec<InstanceName> = observed
        .instances
        .keys()
        .filter(|name| is_own(name) && !instances.contains(name) && Some(*name) != successor_name)
        .cloned()
        .collect();
    let participants = participants(&instances, &unwanted, successor_name, observed, clock);
    let group = Group {
        name: &spec.name,
        server_id: spec.server_id,
        instances: &participants,
        desired: &instances,
        voting_successor: successor.as_ref().and_then(Successor::voter),
        is_quorum: spec.is_quorum,
        peer_witnesses: &peer_witnesses,
        is_failover_paused: fleet.maintenance.pause_failover,
    };
    // The hub demotes the primary of a leaving member to fetch its last writes. No other instance may be promoted.
    let demoted = claim.filter(|claim| {
        let status = observed.fresh_status(&claim.instance, clock.timing);
        let is_stopped =
            |status: &InstanceStatus| !status.role.is_primary() && status.epoch >= claim.epoch;
        status.is_some_and(is_stopped) && is_being_removed(spec, observed)
    });
    let mut decision = match (spec.kind, demoted) {
        (GroupKind::Removed, _) => {
            let why = "it was removed from the specification".into();
            Decision::in_state(State::Lost { why })
        }
        _ if fleet.maintenance.hibernate => {
            let why = "The resource is hibernating".into();
            Decision::in_state(State::Lost { why })
        }
        (GroupKind::Leaving, Some(claim)) => decide_demoted(group, claim, observed, clock),
        _ => decide(group, observed, clock),
    };
    // A successor serves no clients, and does not count as a replica.
    decision.followers.retain(|it| Some(it) != successor_name);
    let is_halted = fleet.pause || fleet.maintenance.hibernate;
    if is_halted {
        pause_elections(group, &mut decision, observed, clock);
    }
    let voters = Group {
        is_failover_paused: group.is_failover_paused || is_halted,
        ..group
    };
    GroupState {
        spec,
        is_failover_paused: fleet.maintenance.pause_failover,
        elections: Elections::of(voters, observed, clock),
        may_exchange: may_exchange(fleet, spec, observed),
        takes_clients: spec.takes_clients(),
        voting_surplus: voting_surplus(fleet, spec, &instances, observed),
        instances,
        unwanted,
        successor,
        claim,
        participants,
        peer_witnesses,
        step_down_cause: None,
        decision,
    }
}

/// Returns the desired instances, the unwanted ones that still run, and a successor that answers. A silent successor
/// has no writes of its own, so no failover waits for it.
fn participants(
    desired: &[InstanceName],
    unwanted: &[InstanceName],
    successor: Option<&InstanceName>,
    observed: &Observed,
    clock: Clock<'_>,
) -> Vec<InstanceName> {
    let still_runs = |name: &&InstanceName| {
        let seen = observed.instances.get(*name);
        seen.is_some_and(|seen| !seen.is_gone())
    };
    let answering = successor.filter(|name| observed.fresh_status(name, clock.timing).is_some());
    let running = desired.iter().chain(unwanted.iter().filter(still_runs));
    running.chain(answering).cloned().collect()
}

/// Returns the instances outside `desired` that have a seat, or have crashed while earlier seats count.
fn voting_surplus(
    fleet: &Fleet,
    spec: &GroupSpec,
    desired: &[InstanceName],
    observed: &Observed,
) -> Vec<InstanceName> {
    let claim = observed.claims.get(&spec.name);
    let Some(electorate) = claim.and_then(|claim| claim.electorate.as_ref()) else {
        return Vec::new();
    };
    let crashed = observed.instances.iter().filter(|(name, seen)| {
        matches!(seen.process, Process::Exited { .. })
            && name.group() == spec.name.as_str()
            && !name.is_successor()
            && !electorate.earlier.is_empty()
            && !electorate.seats.contains_key(*name)
    });
    let all = electorate.seats.keys().chain(crashed.map(|(name, _)| name));
    all.filter(|_| spec.is_quorum && spec.kind != GroupKind::Removed)
        .filter(|name| !desired.contains(name) && !fleet.maintenance.stops(name))
        .cloned()
        .collect()
}

/// Whether the hub was recently asked to remove a group.
fn is_being_removed(spec: &GroupSpec, observed: &Observed) -> bool {
    let running = observed
        .instances
        .values()
        .filter_map(|seen| seen.busy.as_ref());
    let mut steps = running.chain(observed.attempts.keys()).map(StepKey::step);
    steps.any(|step| matches!(step, Step::Remove { server_id, .. } if *server_id == spec.server_id))
}

/// Whether writes may flow to and from a group. That is always so in a pair. With a hub, all other groups must know the
/// group first, because metadata of an origin is dropped once every known group has confirmed it (rule 10 of the merge
/// model).
fn may_exchange(fleet: &Fleet, spec: &GroupSpec, observed: &Observed) -> bool {
    let Some(hub) = fleet.hub().and_then(|hub| fleet.groups.get(hub)) else {
        return true;
    };
    let status = |group: &GroupSpec| {
        let claim = observed.claims.get(&group.name);
        claim.and_then(|claim| observed.fresh_status(&claim.instance, &fleet.timing))
    };
    let groups = || {
        fleet
            .groups
            .iter()
            .filter(|group| group.kind != GroupKind::Removed)
    };
    let mut others = groups().filter(|other| other.name != spec.name);
    let is_known = others.all(|other| {
        let status = status(other);
        status.is_none_or(|status| status.members.contains(&spec.server_id))
    });
    // Groups that connect for the first time agree on a cluster id. The hub does so with one member, and the others
    // adopt that id.
    let data_set = |group: &GroupSpec| status(group).map(|status| &status.cluster_id);
    let of_hub = data_set(hub);
    let mut members = groups().filter(|group| group.kind != GroupKind::Hub);
    let is_agreed = members.clone().any(|member| data_set(member) == of_hub);
    let first = members.find(|member| data_set(member).is_some());
    let is_first = first.is_some_and(|first| first.name == spec.name);
    is_known && (of_hub.is_none() || is_agreed || is_first || spec.kind == GroupKind::Hub)
}
