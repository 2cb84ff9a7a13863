//! Decides which primaries switch over: because of their node or disk, after a scale-down, or for an update. At
//! most one group switches at a time, and a blocked switchover is reported.

use std::collections::BTreeSet;

use tandem_api::InstanceName;
use tandem_proto::status::InstanceStatus;

use super::archive::is_restoring;
use super::drain::{awaits_turn, client_drain};
use super::health::health_problems;
use super::moves;
use super::phrases;
use super::rollout::Rollout;
use super::specification::Fleet;
use super::spreading;
use super::state::{GroupState, StepDown, StepDownAction};
use crate::detection::Cause;
use crate::election::{Candidate, records_from};
use crate::group::{Blocked, Clock, Switchover, switch_over};
use crate::observed::Observed;
use crate::observed::defect;
use crate::outcome::Waiting;
use crate::placement::Placement;
use crate::state::State;
use crate::suffix::SUFFIX_RW;

/// Reason for the wait that [`awaits_first_write`] asks for.
pub(super) const FIRST_WRITE: &str = "its replica has not reported the first write yet";

/// Whether a candidate is empty only because the first write of its group is on its way.
///
/// An empty instance is never promoted, but instances are not probed at the same moment, so a healthy replica can look
/// empty. The wait is short: a replica that stores nothing soon counts as stalled, and is then no candidate.
pub(super) fn awaits_first_write(
    state: &GroupState<'_>,
    switchover: &Switchover,
    observed: &Observed,
    clock: Clock<'_>,
) -> bool {
    let has_records = |name: &InstanceName| {
        let status = observed.fresh_status(name, clock.timing);
        status.is_some_and(|it| records_from(it, state.spec.server_id) > 0)
    };
    let primary = state.decision.state.serving();
    let mut connected = state.decision.followers.iter().chain(primary);
    connected.any(has_records) && !switchover.candidates.iter().all(has_records)
}

/// Free space that is enough for a new primary on a volume of any size.
const ROOM_BYTES: u64 = 256 << 20;

/// Objects to a replica that would soon have to hand back the role of a primary with a defect.
fn lacks_room(status: &InstanceStatus, cause: &Cause) -> Option<&'static str> {
    let volume = status
        .volume
        .as_ref()
        .filter(|_| matches!(cause, Cause::Defect { .. }))?;
    (volume.free_bytes < (volume.total_bytes / 8).min(ROOM_BYTES))
        .then_some("has an almost full volume")
}

/// Returns the candidates for a switchover of the group at `index`, and why other instances are not.
pub(super) fn candidates(
    groups: &[GroupState<'_>],
    index: usize,
    cause: Cause,
    is_forced: bool,
    observed: &Observed,
    clock: Clock<'_>,
) -> Switchover {
    let mut wanted = Switchover {
        is_forced,
        candidates: Vec::new(),
        refused: Vec::new(),
        cause,
    };
    let Some(group) = groups.get(index) else {
        return wanted;
    };
    let holder = group.claim.map(|claim| &claim.instance);
    let in_backoff = |name: &InstanceName| {
        let passed = group
            .claim?
            .passed
            .iter()
            .find(|passed| passed.instance == *name)?;
        let left_ms = passed.backoff_left_ms(clock.now_ms, clock.timing);
        (left_ms > 0).then(|| {
            format!("was chosen before and was not promoted in time; next attempt in {left_ms} ms")
        })
    };
    let taken = nodes_of_primaries(groups, observed);
    for name in group
        .participants
        .iter()
        .filter(|name| Some(*name) != holder)
    {
        let placement = observed.instances.get(name).map(|seen| &seen.placement);
        let going = placement.and_then(|placement| placement.leaving_reason());
        let outdated = placement.and_then(|placement| placement.outdated.as_deref());
        let refused = if placement.is_some_and(|placement| placement.fenced) {
            Some("is fenced".to_string())
        } else if !is_forced && !group.decision.followers.contains(name) {
            Some("has not caught up with the primary".to_string())
        } else if let Some(defect) = observed
            .fresh_status(name, clock.timing)
            .and_then(|status| defect(status).or_else(|| lacks_room(status, &wanted.cause)))
            .filter(|_| !is_forced)
        {
            Some(defect.to_string())
        } else if let Some(going) = going {
            Some(format!("must leave its node too: {going}"))
        } else if !matches!(wanted.cause, Cause::Requested)
            && let Some(why) = in_backoff(name)
        {
            Some(why)
        } else if matches!(wanted.cause, Cause::Outdated { .. }) {
            outdated.map(|what| format!("must be replaced too (changed: {what})"))
        } else if matches!(wanted.cause, Cause::Surplus) && name.ordinal() > group.spec.replicas {
            Some("will be removed too".into())
        } else if let Cause::Together { node } = &wanted.cause {
            let assigned = holder.and_then(|it| spreading::better_node(it, &observed.shard_groups));
            let is_better = placement.is_some_and(|it| {
                is_on_free_node(it, &taken)
                    && (assigned.is_none() || it.node.as_deref() == assigned)
            });
            (!is_better).then(|| format!("does not run on a better node than {node}"))
        } else {
            None
        };
        match refused {
            None => wanted.candidates.push(name.clone()),
            Some(refused) => wanted.refused.push(Candidate {
                instance: name.clone(),
                own_records: 0,
                total_records: 0,
                refused,
            }),
        }
    }
    wanted
}

/// Plans the switchovers that are due, one group at a time.
pub(super) fn plan_switchovers(
    fleet: &Fleet,
    groups: &mut [GroupState<'_>],
    rollout: &Rollout,
    observed: &Observed,
    clock: Clock<'_>,
) {
    for index in 0..groups.len() {
        let step_down = plan_step_down(fleet, groups, index, rollout, observed, clock);
        if let (Some(step_down), Some(state)) = (step_down, groups.get_mut(index)) {
            state.step_down(step_down);
        }
    }
}

/// Returns the next action if the primary of the group at `index` must be replaced.
fn plan_step_down(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    rollout: &Rollout,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<StepDown> {
    let cause = step_down_cause(fleet, groups, index, rollout, observed, clock)?;
    let state = groups.get(index)?;
    let claim = state.claim?;
    let what = format!("the switchover of {}: {cause}", claim.instance);
    let is_elsewhere = groups.iter().enumerate().any(|(other, state)| {
        other != index
            && matches!(
                state.decision.state,
                State::Opening { .. } | State::Electing { .. }
            )
    });
    let next = if awaits_turn(fleet, groups, index, observed, clock.now_ms) {
        let why = format!("{} changes its primary first", phrases::another(fleet));
        StepDownAction::KeepClients(Waiting::new(what, why))
    } else if is_elsewhere || state.decision.disruptive.is_some() {
        let why = format!("{} is changing its primary", phrases::another(fleet));
        StepDownAction::Wait(Waiting::new(what, why))
    } else {
        let wanted = candidates(groups, index, cause.clone(), false, observed, clock);
        let is_early = awaits_first_write(state, &wanted, observed, clock);
        match switch_over(state.group(), claim, wanted, observed, clock) {
            Ok(decision) => match client_drain(fleet, groups, index, observed).wait_reason() {
                Some(why) => StepDownAction::Wait(Waiting::new(what, why)),
                None => StepDownAction::SwitchOver(Box::new(decision)),
            },
            // Spreading is optional, so the lack of a candidate is not reported.
            Err(_) if matches!(cause, Cause::Together { .. }) => return None,
            // The condition `Ready` reports the defect. Another master can still take the clients.
            Err(_) if matches!(cause, Cause::Defect { .. }) => {
                let is_sound = |other: &GroupState<'_>| {
                    let primary = other
                        .decision
                        .state
                        .serving()
                        .filter(|_| other.takes_clients);
                    let status = primary.and_then(|it| observed.fresh_status(it, clock.timing));
                    status.is_some_and(|it| defect(it).is_none())
                };
                groups
                    .iter()
                    .any(is_sound)
                    .then_some(StepDownAction::MoveClients)?
            }
            Err(_) if is_early => StepDownAction::Wait(Waiting::new(what, FIRST_WRITE)),
            Err(why) => {
                let blocked = Blocked::new("NoSwitchoverCandidate", why.clone());
                StepDownAction::Blocked(Waiting::new(what, why), blocked)
            }
        }
    };
    Some(StepDown { cause, next })
}

/// Returns why a healthy primary must be replaced.
fn step_down_cause(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    rollout: &Rollout,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Cause> {
    let state = groups.get(index)?;
    let primary = state.decision.state.serving()?;
    if state.decision.claim.is_some() {
        return None;
    }
    let placement = &observed.instances.get(primary)?.placement;
    if let Some(why) = placement.leaving_reason() {
        return Some(Cause::Leaving { why: why.into() });
    }
    let found = observed
        .fresh_status(primary, clock.timing)
        .and_then(defect);
    if let Some(found) = found.filter(|_| !fleet.maintenance.pause_failover) {
        return Some(Cause::Defect {
            why: format!("it {found}"),
        });
    }
    if let Some((at, cause)) = &rollout.switch_over
        && *at == index
    {
        return Some(cause.clone());
    }
    let is_surplus = primary.ordinal() > state.spec.replicas;
    let is_healthy = || health_problems(fleet, groups, observed, None).is_empty();
    if is_surplus {
        return is_healthy().then_some(Cause::Surplus);
    }
    // A rollout moves primaries itself, and a switchover could cancel a move. So spreading waits for both.
    if !rollout.outdated.is_empty() || moves::under_way(groups).is_some() {
        return None;
    }
    let node = if spreading::is_due(state, observed, clock) && !is_restoring(observed) {
        placement.node.as_deref()?
    } else {
        shared_node(fleet, groups, index, observed, clock)?
    };
    is_healthy().then(|| Cause::Together { node: node.into() })
}

fn node_of<'o>(state: &GroupState<'_>, observed: &'o Observed) -> Option<&'o str> {
    let primary = state.decision.state.serving()?;
    let placement = &observed.instances.get(primary)?.placement;
    placement.node.as_deref()
}

fn nodes_of_primaries<'o>(groups: &[GroupState<'_>], observed: &'o Observed) -> BTreeSet<&'o str> {
    let nodes = groups.iter().filter_map(|state| node_of(state, observed));
    nodes.collect()
}

/// Whether an instance runs on a node without a primary.
fn is_on_free_node(placement: &Placement, taken: &BTreeSet<&str>) -> bool {
    let node = placement.node.as_deref();
    node.is_some_and(|node| !taken.contains(node))
}

/// Returns the node that the primary of the group at `index` shares with another one, if this primary is the one to
/// move. The primary that `-rw` routes to moves only if no other can. All roles must have been stable for the spread
/// delay.
fn shared_node<'o>(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    observed: &'o Observed,
    clock: Clock<'_>,
) -> Option<&'o str> {
    let spread_delay_ms = clock.timing.spread_delay_ms;
    let is_stable = |state: &GroupState<'_>| {
        let claimed_ms = state.claim.map(|claim| claim.at_ms);
        claimed_ms.is_some_and(|at_ms| clock.now_ms.saturating_sub(at_ms) >= spread_delay_ms)
    };
    let node = node_of(groups.get(index)?, observed)?;
    let on_node = groups.iter().enumerate();
    let on_node: Vec<_> = on_node
        .filter(|(_, state)| node_of(state, observed) == Some(node))
        .collect();
    if on_node.len() < 2 || spread_delay_ms == 0 || !groups.iter().all(is_stable) {
        return None;
    }
    let rw = observed.services.get(&fleet.name.service(SUFFIX_RW));
    let is_writer = |state: &GroupState<'_>| {
        let primary = state.decision.state.serving();
        primary.is_some_and(|primary| rw.is_some_and(|rw| rw.contains(primary)))
    };
    let taken = nodes_of_primaries(groups, observed);
    let can_move = |state: &GroupState<'_>| {
        state.decision.followers.iter().any(|name| {
            let seen = observed.instances.get(name);
            seen.is_some_and(|seen| is_on_free_node(&seen.placement, &taken))
        })
    };
    let able = on_node.into_iter().filter(|(_, state)| can_move(state));
    let first = able.min_by_key(|(at, state)| (is_writer(state), std::cmp::Reverse(*at)));
    first
        .is_some_and(|(first, _)| first == index)
        .then_some(node)
}
