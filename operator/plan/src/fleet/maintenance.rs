//! Stops instances that are fenced or hibernate. They stay members of their groups, and their volumes stay in use.
//!
//! ```text
//! fenced master  ─▶ switchover ─▶ its last writes are merged ─▶ stopped
//! without others ─▶ its clients move to another master       ─▶ stopped
//! hibernation    ─▶ elections pause ─▶ the master is stopped ─▶ its replicas, which have its last writes, are stopped
//! ```

use std::borrow::Cow;

use tandem_api::InstanceName;

use super::drain::client_drain;
use super::rw;
use super::services::has_fallback_master;
use super::specification::Fleet;
use super::state::GroupState;
use crate::group::has_merged;
use crate::observed::{InstanceObservation, Observed, Process};
use crate::outcome::Waiting;
use crate::placement::ONLY_COPY;
use crate::reach::is_out_of_reach;
use crate::state::State;
use crate::step::Step;

/// Marks the instances that must not run, including those that have no process or pod.
pub(super) fn mark_fenced<'o>(fleet: &Fleet, observed: &'o Observed) -> Cow<'o, Observed> {
    let groups = fleet.groups.iter();
    let wanted = groups.flat_map(|group| fleet.instances(group, observed.claims.get(&group.name)));
    let all = wanted.chain(observed.instances.keys().cloned());
    let mut marked = Cow::Borrowed(observed);
    for name in all.filter(|name| fleet.maintenance.stops(name)) {
        marked
            .to_mut()
            .instances
            .entry(name)
            .or_default()
            .placement
            .fenced = true;
    }
    marked
}

/// Reports fenced names that match no instance. They are not invalid, because a scale-down can cause them.
pub(super) fn unknown_fences(fleet: &Fleet, groups: &[GroupState<'_>]) -> Vec<Waiting> {
    let members = || groups.iter().flat_map(|group| &group.participants);
    let fenced = fleet.maintenance.fenced.iter();
    fenced
        .filter(|name| !members().any(|member| member.as_str() == *name))
        .map(|name| {
            Waiting::new(
                "a correction of spec.maintenance.fenced",
                format!("there is no instance {name}"),
            )
        })
        .collect()
}

/// Returns the steps that stop the fenced instances of the group at `index`.
pub(super) fn plan_stops(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    observed: &Observed,
    waits_for: &mut Vec<Waiting>,
) -> Vec<Step> {
    let is_due = |name: &&InstanceName| {
        observed.instances.get(*name).is_some_and(|seen| {
            seen.placement.fenced && !seen.placement.terminating && seen.process != Process::Absent
        })
    };
    let group = groups.get(index).into_iter();
    let mut steps = Vec::new();
    for name in group
        .flat_map(|group| group.instances.iter().chain(&group.unwanted))
        .filter(is_due)
    {
        match why_needed(fleet, groups, index, name, observed) {
            Some(why) => waits_for.push(Waiting::new(format!("the stop of {name}"), why)),
            None => steps.push(Step::Stop {
                instance: name.clone(),
            }),
        }
    }
    steps
}

/// Returns why a fenced instance has to keep running for now.
fn why_needed(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    name: &InstanceName,
    observed: &Observed,
) -> Option<&'static str> {
    let (group, seen) = (groups.get(index)?, observed.instances.get(name)?);
    // A new operator waits for a first answer before it considers an instance unreachable.
    if seen.predates_operator
        && seen.answer.is_none()
        && seen.silent_ms < fleet.timing.startup_grace_ms
    {
        return Some("it has not answered yet");
    }
    if fleet.maintenance.hibernate && group.decision.awaits_voters.is_some() {
        return group.decision.awaits_voters;
    }
    let is_deleted = |seen: &InstanceObservation| seen.placement.volume_deleted;
    if fleet.maintenance.hibernate && observed.instances.values().any(is_deleted) {
        return Some("a volume was deleted; resume until its instance is rebuilt");
    }
    let has_copy =
        group.decision.merged.contains_key(name) && group.has_intact_primary(fleet, observed);
    if is_deleted(seen) && !has_copy {
        return Some(ONLY_COPY);
    }
    if !fleet.maintenance.hibernate && is_out_of_reach(name, observed, &fleet.timing) {
        return Some("it works, and the operator cannot see whether it is still needed");
    }
    let (status, holder) = (seen.fresh_status(&fleet.timing)?, &group.claim?.instance);
    let of_holder = observed.fresh_status(holder, &fleet.timing);
    if fleet.maintenance.hibernate {
        // The claim does not record an election that came with the hibernation.
        let mut all = observed.fresh_statuses(&group.participants, &fleet.timing);
        let is_replica = if all.any(|it| it.leader().is_some()) {
            status.leader().is_none()
        } else {
            holder != name && of_holder.is_some()
        };
        return is_replica.then_some("its primary stops first");
    }
    match &group.decision.state {
        State::Serving { primary, .. } if primary == name => {
            if group
                .instances
                .iter()
                .all(|other| fleet.maintenance.stops(other))
            {
                let has_clients = rw::routed(fleet, observed) == Some(name)
                    && has_fallback_master(fleet, groups, index, observed);
                let awaited = client_drain(fleet, groups, index, observed).wait_reason();
                awaited.or(has_clients.then_some("the other master lacks its last writes"))
            } else {
                Some("it hands over its role first")
            }
        }
        State::Serving { epoch, .. } => {
            let is_merged = of_holder
                .is_some_and(|primary| has_merged(primary, status, group.spec.server_id, *epoch));
            (status.role.is_primary() || !is_merged)
                .then_some("its primary has not merged its last writes yet")
        }
        State::Opening { .. }
        | State::Assembling { .. }
        | State::Suspect { .. }
        | State::Electing { .. } => Some("its group may need its writes for a new primary"),
        State::Lost { .. } => None,
    }
}
