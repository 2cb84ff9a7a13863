//! Moves the clients of `-rw` between masters, so that they write to one at a time.
//!
//! A Service only decides where new connections go, and nodes apply its changes late. So these clients connect to a
//! dedicated port, which only its *holder* serves. All other instances forward them.
//!
//! ```text
//! TakeRw on the new holder ─▶ it reports the port as open ─┬─▶ the Service moves
//!                                                          └─▶ ForwardRw on all others, as soon as they answer
//! ```
//!
//! For an instance without that port, which `rw-port 0` turns off, only the Service moves.
//!
//! A leader that its voters have elected inherits the route by itself. The plan then begins at the second step.

use std::collections::BTreeMap;

use tandem_api::InstanceName;
use tandem_api::instances::RwTargets;
use tandem_proto::status::quorum::Charter;
use tandem_proto::status::{InstanceStatus, Route};
use tandem_proto::{Epoch, InstanceId};

use super::specification::Fleet;
use crate::observed::{Address, Observed, accepts_writes};
use crate::step::Step;
use crate::suffix::SUFFIX_RW;

/// While an instance may hold a route that this operator has never seen, new revisions are multiples of this number, and
/// skip at least as many.
const BLIND_STRIDE: u64 = 1 << 10;

/// Time in which nodes usually apply a change of a Service. They update their rules at most once a second.
pub(super) const ROUTE_PROPAGATION_MS: u64 = 1200;

/// Whether the port of an instance follows the elections of its group.
pub(super) fn follows_term(status: &InstanceStatus) -> bool {
    status.rw.is_some() && status.charter().is_some_and(Charter::is_binding)
}

/// Returns the instance that the Service points at.
pub(super) fn routed<'o>(fleet: &Fleet, observed: &'o Observed) -> Option<&'o InstanceName> {
    let targets = observed.services.get(&fleet.name.service(SUFFIX_RW));
    targets?.first()
}

fn route_of(status: &InstanceStatus) -> Option<&Route> {
    status.rw.as_ref()?.route.as_ref()
}

/// Returns the latest route that any instance has reported.
fn latest_route(observed: &Observed) -> Option<&Route> {
    let all = observed.instances.values();
    let routes = all.filter_map(|seen| route_of(seen.last_status()?));
    routes.max_by_key(|route| route.rank())
}

/// Whether an instance that has never answered this operator may have a later route from the previous one.
fn may_miss_routes(observed: &Observed) -> bool {
    let mut all = observed.instances.iter();
    all.any(|(name, seen)| seen.predates_operator && seen.answer.is_none() && !name.is_successor())
}

/// Returns the instance that has opened the port under the latest route.
fn holder(observed: &Observed) -> Option<&InstanceName> {
    let latest = latest_route(observed)?.rank();
    let holds = |status: &InstanceStatus| {
        let is_open = status.rw.as_ref().is_some_and(|rw| rw.is_open);
        is_open && route_of(status).map(Route::rank) == Some(latest)
    };
    let mut all = observed.instances.iter();
    let (name, _) = all.find(|(_, seen)| seen.last_status().is_some_and(holds))?;
    Some(name)
}

/// Returns the instance that serves the clients. An instance without the port cannot report that, so the Service
/// decides.
pub(super) fn current<'o>(fleet: &Fleet, observed: &'o Observed) -> Option<&'o InstanceName> {
    let routed = routed(fleet, observed);
    let status = routed.and_then(|name| observed.fresh_status(name, &fleet.timing));
    let lacks_port = status.is_some_and(|status| status.rw.is_none());
    holder(observed).filter(|_| !lacks_port).or(routed)
}

/// Whether a planned move to this instance has failed recently, usually because it lacks writes of the holder.
pub(super) fn has_failed_to_take(name: &InstanceName, observed: &Observed) -> bool {
    observed.attempts.iter().any(|(key, attempt)| {
        let step = key.step();
        matches!(
            step,
            Step::TakeRw {
                is_planned: true,
                ..
            }
        ) && step.instance() == name
            && !attempt.error.is_empty()
    })
}

/// Returns the `rw-port` of each instance that answers.
pub(super) fn ports(fleet: &Fleet, observed: &Observed) -> BTreeMap<InstanceName, Option<u16>> {
    let port = |(name, status): (&InstanceName, &InstanceStatus)| {
        (name.clone(), status.rw.as_ref().map(|rw| rw.port))
    };
    answering(fleet, observed).map(port).collect()
}

fn answering<'o>(
    fleet: &'o Fleet,
    observed: &'o Observed,
) -> impl Iterator<Item = (&'o InstanceName, &'o InstanceStatus)> {
    let all = observed.instances.iter();
    all.filter_map(|(name, seen)| Some((name, seen.fresh_status(&fleet.timing)?)))
}

/// Returns the target of the Service, and the steps that move the clients to `wanted`.
pub(super) fn plan_move(
    fleet: &Fleet,
    wanted: &InstanceName,
    observed: &Observed,
) -> (Option<InstanceName>, Vec<Step>) {
    let seen = observed.instances.get(wanted);
    let Some((seen, status)) = seen.zip(observed.fresh_status(wanted, &fleet.timing)) else {
        return (Some(wanted.clone()), Vec::new());
    };
    if follows_term(status) && !status.role.is_primary() {
        return (routed(fleet, observed).cloned(), Vec::new());
    }
    let latest = latest_route(observed);
    let known = latest.map_or(0, |route| route.revision);
    let is_blind = latest.is_some() && may_miss_routes(observed);
    // If clients moved under an outranked route, the silent holder would return without learning that they had left,
    // and run their old requests.
    let may_be_outranked = is_blind && !known.is_multiple_of(BLIND_STRIDE);
    // An heir has asked the other masters.
    let needs_route = may_be_outranked
        && !latest.is_some_and(Route::is_inherited)
        && routed(fleet, observed) != Some(wanted);
    let is_settled = match status.rw {
        Some(_) => holder(observed) == Some(wanted) && !needs_route,
        None => latest.is_some_and(|route| route.holder == status.instance_id),
    };
    let revision = if is_settled {
        known
    } else if is_blind {
        (known + BLIND_STRIDE).next_multiple_of(BLIND_STRIDE)
    } else {
        known + 1
    };
    let route = Route {
        revision,
        epoch: match latest {
            Some(latest) if is_settled => latest.epoch,
            _ => Epoch::NONE,
        },
        holder: status.instance_id.clone(),
        address: Some(Address {
            host: seen.address.host.clone(),
            port: status.rw.as_ref().map_or(seen.address.port, |rw| rw.port),
        }),
    };
    if status.rw.is_some() && !is_settled {
        let step = take_step(fleet, wanted, route, observed);
        return (routed(fleet, observed).cloned(), Vec::from_iter(step));
    }
    let steps = answering(fleet, observed).filter_map(|(name, status)| {
        let rw = status.rw.as_ref()?;
        let instance = name.clone();
        let route = route.clone();
        if name == wanted {
            None
        } else if rw.route.as_ref() != Some(&route) {
            Some(Step::ForwardRw { instance, route })
        } else if rw.lingering > 0 && !is_selected(name, fleet, observed) {
            Some(Step::ReleaseRw { instance, route })
        } else {
            None
        }
    });
    (Some(wanted.clone()), steps.collect())
}

/// Whether `-rw` may lead to an instance, so that clients which it disconnects would come back. Nodes keep a former
/// target for a moment, or for as long as the API server is down.
fn is_selected(name: &InstanceName, fleet: &Fleet, observed: &Observed) -> bool {
    let serves_slot = |target: &InstanceName| {
        let planned = observed.services.get(&fleet.name.service(target.group()));
        planned.is_some_and(|all| all.contains(target))
    };
    let in_force = observed
        .since_routed_ms
        .iter()
        .filter(|(target, _)| !serves_slot(target));
    let recent = in_force
        .filter(|(_, ms)| **ms < ROUTE_PROPAGATION_MS)
        .map(|(target, _)| target);
    let mut targets = recent.chain(routed(fleet, observed));
    match fleet.rw_targets {
        RwTargets::Primary => targets.any(|target| target == name),
        RwTargets::Voters => targets.any(|target| target.group() == name.group()),
    }
}

/// Returns the step that makes `wanted` the holder, unless it has to wait for another move or for first answers.
fn take_step(
    fleet: &Fleet,
    wanted: &InstanceName,
    route: Route,
    observed: &Observed,
) -> Option<Step> {
    let routed = routed(fleet, observed);
    let is_moving = observed.instances.values().any(|seen| {
        let step = seen.busy.as_ref().map(crate::step::StepKey::step);
        matches!(step, Some(Step::TakeRw { .. })) && seen.fresh_status(&fleet.timing).is_some()
    });
    // The previous operator may have made another instance the holder just before it ended.
    let may_be_held = routed == Some(wanted) && observed.is_incomplete(&fleet.timing);
    if is_moving || may_be_held {
        return None;
    }
    let may_have_clients = |(name, status): &(&InstanceName, &InstanceStatus)| {
        let names_itself = route_of(status).is_some_and(|it| it.holder == status.instance_id);
        // The promotion in a quorum has collected all that counts. The former primary's other writes never arrive.
        let is_deposed =
            status.quorum.is_some() && name.group() == wanted.group() && !status.role.is_primary();
        *name != wanted
            && status.rw.is_some()
            && !is_deposed
            && (names_itself || routed == Some(*name))
    };
    let from: Vec<_> = answering(fleet, observed)
        .filter(may_have_clients)
        .collect();
    let former = current(fleet, observed).map(InstanceName::group);
    let voters = answering(fleet, observed).filter(|(name, status)| {
        // After a failed move, the latest route names another group than the one that serves.
        let is_named = status.charter().zip(latest_route(observed));
        let is_named = is_named.is_some_and(|(charter, it)| charter.voters.contains(&it.holder));
        follows_term(status)
            && name.group() != wanted.group()
            && (is_named || former == Some(name.group()))
            && from.iter().all(|(other, _)| other != name)
    });
    let voters = voters
        .map(|(name, status)| (name.clone(), status.instance_id.clone()))
        .collect();
    let can_stay =
        |(name, status): &(_, &InstanceStatus)| routed == Some(*name) && accepts_writes(status);
    Some(Step::TakeRw {
        instance: wanted.clone(),
        route,
        voters,
        is_planned: from.iter().any(can_stay),
        from: from.into_iter().map(|(name, _)| name.clone()).collect(),
    })
}

/// Whether a move has to keep waiting for a voter, because it may have inherited the former route. `informed` has the
/// statuses of the instances that have taken the new one.
///
/// An heir has the promises of a majority, so a majority that has promised to others rules it out. A move after a
/// failure cannot expect a majority to answer. It waits only for a voter that is known to have a promise.
pub fn may_be_unseen_heir(
    voter: &InstanceId,
    informed: &[InstanceStatus],
    is_planned: bool,
) -> bool {
    let is_informed = |id: &InstanceId| informed.iter().any(|it| it.instance_id == *id);
    if is_informed(voter) {
        return false;
    }
    let mut promises = informed.iter().filter_map(|it| it.quorum.as_ref());
    let has_promise = promises.any(|it| it.promised_to == *voter);
    let mut charters = informed.iter().filter_map(InstanceStatus::charter);
    let is_ruled_out =
        charters.any(|it| it.voters.contains(voter) && it.voters.has_majorities(is_informed));
    has_promise || (is_planned && !is_ruled_out)
}
