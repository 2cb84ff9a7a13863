//! Moves a replica that works to another node or volume. It gives up its volume only when its
//! [successor](super::successor) has all data and, in quorum mode, its seat.

use tandem_api::InstanceName;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::quorum::majority_of;

use super::exposure;
use super::health::health_problems;
use super::specification::Fleet;
use super::state::GroupState;
use super::successor::{Stage, Successor};
use crate::group::has_merged;
use crate::observed::{Observed, Process};
use crate::outcome::Waiting;
use crate::placement::{FreeNode, Place, Room};
use crate::reach::is_out_of_reach;
use crate::state::State;
use crate::step::Step;

/// Returns the step that begins the move of a replica, unless its group has a successor or pauses after a failed move.
pub(super) fn begin(
    group: &GroupState<'_>,
    replica: &InstanceName,
    avoid: Vec<Place>,
    observed: &Observed,
) -> Option<Step> {
    let is_paused = observed.room.get(&group.spec.name) == Some(&Room::Paused);
    (group.successor.is_none() && !is_paused).then(|| Step::Move {
        instance: replica.clone(),
        avoid,
    })
}

/// Returns the successor of a move that is under way in any group.
pub(super) fn under_way<'g>(groups: &'g [GroupState<'_>]) -> Option<&'g Successor> {
    let mut successors = groups.iter().filter_map(|it| it.successor.as_ref());
    successors.find(|it| it.is_under_way())
}

/// Plans the move of one replica out of a place that its group cannot lose. Everything must be healthy, and the roles
/// stable for the spread delay.
pub(super) fn of_exposed(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
    now_ms: u64,
) -> Option<Step> {
    let delay_ms = fleet.timing.spread_delay_ms;
    if delay_ms == 0 || under_way(groups).is_some() {
        return None;
    }
    let plan = |group: &GroupState<'_>| {
        let Room::Nodes(free) = observed.room.get(&group.spec.name)? else {
            return None;
        };
        let crowd = exposure::of(fleet, groups, group, observed)?;
        let helps = |node: &FreeNode| crowd.is_relieved_by(&node.name, node.zone.as_deref());
        let is_stable = now_ms.saturating_sub(group.claim?.at_ms) >= delay_ms
            && group.step_down_cause.is_none();
        let can_spare_one = crowd.instances.len() > 1
            && group.instances.len() > exposure::needed(group)
            && group.has_intact_primary(fleet, observed);
        if !(is_stable && can_spare_one && free.iter().any(helps)) {
            return None;
        }
        let mut instances = crowd.instances.iter().copied();
        let replica = instances.rfind(|it| group.decision.merged.contains_key(*it))?;
        begin(group, replica, crowd.avoid.clone(), observed)
    };
    let step = groups.iter().find_map(plan)?;
    health_problems(fleet, groups, observed, None)
        .is_empty()
        .then_some(step)
}

/// Whether a step would start a replica on the volume that its successor still uses.
pub(super) fn is_premature(step: &Step, group: &GroupState<'_>) -> bool {
    group.successor.as_ref().is_some_and(|it| {
        it.stage == Stage::HandedOver
            && matches!(step, Step::Start { instance } if *instance == it.predecessor)
    })
}

/// Returns the next step of the move in a group, if one is due.
pub(super) fn advance(
    fleet: &Fleet,
    group: &GroupState<'_>,
    observed: &Observed,
    waits_for: &mut Vec<Waiting>,
) -> Option<Step> {
    let successor = group.successor.as_ref()?;
    let what = format!("the move of {}", successor.predecessor);
    waits_for.push(Waiting::new(what, successor.progress()));
    let new = observed.instances.get(&successor.name)?;
    let old = observed.instances.get(&successor.predecessor);
    // A cancellation must not overlap with a switchover, because each retires one of the two volumes.
    if new.busy.is_some() || old.is_some_and(|it| it.busy.is_some()) {
        return None;
    }
    let may_stop = match successor.stage {
        Stage::Unplaced(_) | Stage::Filling(_) => false,
        Stage::Filled => return switch_over(fleet, group, successor, observed),
        Stage::HandedOver => old.is_none() && !is_vote_needed(fleet, group, successor, observed),
        Stage::Cancelled(_) => {
            new.placement.node.is_none() || !may_vote(group, successor, observed)
        }
    };
    // A pod on a lost node stays terminating until it is deleted by force.
    let is_stopping = new.placement.terminating && new.process != Process::Unknown;
    let is_unseen = is_out_of_reach(&successor.name, observed, &fleet.timing);
    (may_stop && !is_stopping && !is_unseen).then(|| Step::Stop {
        instance: successor.name.clone(),
    })
}

/// Retires the volume of the replica, once no write depends on it.
fn switch_over(
    fleet: &Fleet,
    group: &GroupState<'_>,
    successor: &Successor,
    observed: &Observed,
) -> Option<Step> {
    let claim = group.claim?;
    let primary = observed.fresh_status(group.decision.state.serving()?, &fleet.timing)?;
    let new = observed.fresh_status(&successor.name, &fleet.timing)?;
    let old = observed.instances.get(&successor.predecessor)?;
    let is_dispensable = if let Some(electorate) = &claim.electorate {
        electorate.has_seat(&successor.predecessor, new)
            && electorate.earlier.is_empty()
            && primary.leader()?.in_sync.contains(&new.instance_id)
    } else {
        let status = old.fresh_status(&fleet.timing)?;
        let has_its_writes =
            |other: &InstanceStatus| has_merged(other, status, group.spec.server_id, claim.epoch);
        !status.role.is_primary() && has_its_writes(primary) && has_its_writes(new)
    };
    let is_steady = group.decision.claim.is_none() && primary.eligible;
    // A pod that was evicted meanwhile may have no node.
    let node = old.placement.node.as_deref().unwrap_or("unknown");
    (is_dispensable && is_steady).then(|| Step::Relocate {
        instance: successor.predecessor.clone(),
        from: Place::Node(node.into()),
    })
}

/// Whether the other voters lack a majority for now. Two voters never have one without both, so they do not wait.
fn is_vote_needed(
    fleet: &Fleet,
    group: &GroupState<'_>,
    successor: &Successor,
    observed: &Observed,
) -> bool {
    let electorate = group.claim.and_then(|it| it.electorate.as_ref());
    let status = observed.fresh_status(&successor.name, &fleet.timing);
    let Some((electorate, status)) = electorate.zip(status) else {
        return false;
    };
    let seats = electorate.seats.len();
    if seats == majority_of(seats) || !electorate.has_seat(&successor.predecessor, status) {
        return false;
    }
    match &group.decision.state {
        State::Serving { primary, .. } => {
            let primary = observed.fresh_status(primary, &fleet.timing);
            let leader = primary.and_then(InstanceStatus::leader);
            let in_sync = leader.iter().flat_map(|it| &it.in_sync);
            in_sync.filter(|id| **id != status.instance_id).count() < majority_of(seats)
        }
        State::Opening { .. } | State::Suspect { .. } | State::Electing { .. } => true,
        // The volume becomes a candidate only under the name of the replica.
        State::Assembling { .. } | State::Lost { .. } => false,
    }
}

/// Whether the volume of a successor may belong to a set of voters that still counts.
fn may_vote(group: &GroupState<'_>, successor: &Successor, observed: &Observed) -> bool {
    let Some(electorate) = group.claim.and_then(|it| it.electorate.as_ref()) else {
        return false;
    };
    if let Some(status) = observed.last_status(&successor.name) {
        return electorate.voters().contains(&status.instance_id);
    }
    // It may have got the seat from an earlier operator.
    let seat = electorate.seats.get(&successor.predecessor);
    let old = observed.last_status(&successor.predecessor);
    let is_seat_taken = seat.is_some_and(|id| old.is_none_or(|it| it.instance_id != *id));
    is_seat_taken || !electorate.earlier.is_empty()
}
