//! Rolling updates: one at a time over the whole resource, replicas before primaries, each only while all others are
//! healthy.
//!
//! ```text
//! outdated and unable to run ─▶ replaced first, without a health check (a newer specification can fix it)
//! only resources differ      ─▶ health check ─▶ resized in place, in any role
//! outdated replica           ─▶ health check ─▶ replaced
//! outdated primary           ─▶ health check ─▶ switchover, then replaced as a replica
//! the same, without replicas ─▶ health check ─▶ -rw moves to another group, if there is one ─▶ replaced
//! its volume was deleted     ─▶ as above, but only a replica whose writes the primary has is replaced
//! ```

use tandem_api::InstanceName;
use tandem_api::instances::RwTargets;

use super::drain::client_drain;
use super::health::health_problems;
use super::specification::Fleet;
use super::state::GroupState;
use crate::detection::Cause;
use crate::observed::{Observed, Process};
use crate::outcome::Waiting;
use crate::placement::ONLY_COPY;
use crate::reach::is_out_of_reach;
use crate::step::Step;
use crate::suffix::SUFFIX_RW;

/// Time without clients after which a former primary can be replaced without refusing a connection.
const QUIET_MS: u64 = 1200;
/// The same for the time since its Services have left it. A node that is three seconds late may only then begin to
/// route to it, so the absence of clients proves nothing earlier.
const SLOW_ROUTE_MS: u64 = 3500;
const MAY_BE_ROUTED: &str = "a node may still route clients to it";
/// Longest time after a claim for which the label of the former primary delays its replacement.
const LABEL_WAIT_MS: u64 = 60_000;

/// The next action of a rolling update.
///
/// Invariant: at most one of `replace` and `switch_over` is set.
#[derive(Debug, Default)]
pub(super) struct Rollout {
    /// Step that replaces an instance.
    pub(super) replace: Option<Step>,
    /// Index of the group that must switch over before its primary is replaced.
    pub(super) switch_over: Option<(usize, Cause)>,
    /// Index of the group whose primary must lose `-rw` before it is replaced.
    pub(super) vacate: Option<usize>,
    /// Reasons for waiting.
    pub(super) waits_for: Vec<Waiting>,
    /// Instances that are outdated.
    pub(super) outdated: Vec<InstanceName>,
}

/// An outdated instance that can be replaced.
struct Outdated<'a> {
    /// Index of its group.
    index: usize,
    name: &'a InstanceName,
    /// The parts of the specification that have changed.
    what: &'a str,
}

pub(super) fn plan_rollout(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
    now_ms: u64,
) -> Rollout {
    let mut rollout = Rollout::default();
    let outdated = to_replace(fleet, groups, observed, &mut rollout.waits_for);
    // A terminating pod still runs the old specification.
    let is_outdated = |name: &&InstanceName| {
        let seen = observed.instances.get(*name);
        seen.is_some_and(|seen| seen.placement.outdated.is_some())
    };
    let instances = groups.iter().flat_map(|group| &group.instances);
    rollout.outdated = instances.filter(is_outdated).cloned().collect();
    let replace = |name: &InstanceName, what: &str| Step::Replace {
        instance: name.clone(),
        reason: what.into(),
    };
    if let Some(stuck) = (outdated.iter()).find(|it| is_stuck(fleet, groups, it, observed)) {
        rollout.replace = Some(replace(stuck.name, stuck.what));
        return rollout;
    }
    let primary = |index: usize| {
        groups
            .get(index)
            .and_then(|group| group.decision.state.primary())
    };
    let is_primary = |instance: &Outdated<'_>| primary(instance.index) == Some(instance.name);
    let Some(Outdated { index, name, what }) = outdated.into_iter().min_by_key(is_primary) else {
        return rollout;
    };
    let mut found = health_problems(fleet, groups, observed, Some(name));
    found.extend(rollout_pause(fleet, observed));
    if is_out_of_reach(name, observed, &fleet.timing) {
        found.push(format!("the operator cannot reach {name}"));
    }
    if !found.is_empty() {
        let what = format!("the replacement of {name} (changed: {what})");
        rollout.waits_for.push(Waiting::new(what, found.join("; ")));
        return rollout;
    }
    let has_replicas = groups
        .get(index)
        .is_some_and(|group| group.spec.replicas > 0);
    if observed
        .instances
        .get(name)
        .is_some_and(|seen| seen.placement.resizable)
    {
        rollout.replace = Some(Step::Resize {
            instance: name.clone(),
        });
    } else if primary(index) != Some(name) {
        if let Some(why) = why_replica_stays(fleet, name, observed, now_ms) {
            let what = format!("the replacement of {name} (changed: {what})");
            rollout.waits_for.push(Waiting::new(what, why));
        } else {
            rollout.replace = Some(replace(name, what));
        }
    } else if has_replicas {
        rollout.switch_over = Some((index, Cause::Outdated { what: what.into() }));
    } else if fleet.is_single() {
        rollout.replace = Some(replace(name, what));
    } else {
        rollout.vacate = Some(index);
        let rw = observed.services.get(&fleet.name.service(SUFFIX_RW));
        let is_target = rw.is_some_and(|targets| targets.contains(name));
        let client_drain = client_drain(fleet, groups, index, observed).wait_reason();
        // A Service that still selects it has no other target, so waiting would gain nothing.
        let left_ms = observed.since_routed_ms.get(name);
        let has_just_left = left_ms.is_some_and(|ms| (1..SLOW_ROUTE_MS).contains(ms));
        let awaited = client_drain
            .or(is_target.then_some("-rw routes to it"))
            .or(has_just_left.then_some(MAY_BE_ROUTED));
        match awaited {
            Some(why) => rollout.waits_for.push(Waiting::new(
                format!("the replacement of {name} (changed: {what})"),
                why,
            )),
            None => rollout.replace = Some(replace(name, what)),
        }
    }
    rollout
}

/// Whether an instance cannot run, so that its replacement costs nothing.
fn is_stuck(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    instance: &Outdated<'_>,
    observed: &Observed,
) -> bool {
    let Some(seen) = observed.instances.get(instance.name) else {
        return false;
    };
    if seen.placement.trouble.is_none() || seen.fresh_status(&fleet.timing).is_some() {
        return false;
    }
    // On a node that does not report, it may still work. Only a primary that misses it shows otherwise.
    let group = groups.get(instance.index);
    let has_primary = group.is_some_and(|group| group.decision.state.serving().is_some());
    seen.process != Process::Unknown
        || (has_primary && !is_out_of_reach(instance.name, observed, &fleet.timing))
}

/// Returns why a replica that has just been the primary cannot be replaced yet.
///
/// Until the label has moved, the disruption budget of the replicas would not notice that this one is away, and would
/// release a second voter. If the label cannot be written, the wait ends after [`LABEL_WAIT_MS`].
fn why_replica_stays(
    fleet: &Fleet,
    name: &InstanceName,
    observed: &Observed,
    now_ms: u64,
) -> Option<&'static str> {
    if is_still_routed(fleet, name, observed) {
        return Some(MAY_BE_ROUTED);
    }
    let has_label = observed.instances.get(name)?.placement.has_primary_label;
    let claim = observed.claims.get(&fleet.group_of(name)?.name)?;
    let is_recent = now_ms.abs_diff(claim.at_ms) < LABEL_WAIT_MS;
    (has_label && is_recent).then_some("its pod still has the label of a primary")
}

/// Whether a former primary still forwards clients, or left its Services so recently that more may arrive.
fn is_still_routed(fleet: &Fleet, name: &InstanceName, observed: &Observed) -> bool {
    let status = observed.fresh_status(name, &fleet.timing);
    let both = observed.since_routed_ms.get(name).zip(status);
    both.is_some_and(|(left_ms, status)| {
        // Clients never leave a voter that `-rw` selects.
        let is_draining =
            fleet.rw_targets == RwTargets::Primary && status.clients_gone_ms < QUIET_MS;
        *left_ms < SLOW_ROUTE_MS || is_draining
    })
}

/// Returns the outdated instances that can be replaced.
fn to_replace<'a>(
    fleet: &Fleet,
    groups: &'a [GroupState<'_>],
    observed: &'a Observed,
    waits_for: &mut Vec<Waiting>,
) -> Vec<Outdated<'a>> {
    let mut found = Vec::new();
    for (index, group) in groups.iter().enumerate() {
        for name in &group.instances {
            let placement = observed.instances.get(name).map(|seen| &seen.placement);
            let staying = placement.filter(|it| !it.terminating && !it.fenced);
            match staying.and_then(|it| it.outdated.as_deref()) {
                Some(_) if is_only_copy(fleet, group, name, observed) => {
                    waits_for.push(Waiting::new(format!("the rebuild of {name}"), ONLY_COPY));
                }
                what => found.extend(what.map(|what| Outdated { index, name, what })),
            }
        }
    }
    found
}

/// Whether an instance has to keep running, because its deleted volume has writes that exist nowhere else.
fn is_only_copy(
    fleet: &Fleet,
    group: &GroupState<'_>,
    name: &InstanceName,
    observed: &Observed,
) -> bool {
    let hands_over = group.decision.state.primary() == Some(name) && group.spec.replicas > 0;
    let is_deleted = observed
        .instances
        .get(name)
        .is_some_and(|seen| seen.placement.volume_deleted);
    let has_copy =
        group.decision.merged.contains_key(name) && group.has_intact_primary(fleet, observed);
    is_deleted && !hands_over && !has_copy
}

/// Returns why the rollout pauses: an updated instance has not run long enough. A crash restarts the pause.
fn rollout_pause(fleet: &Fleet, observed: &Observed) -> Option<String> {
    let seconds = u64::from(fleet.maintenance.rollout_pause_seconds?);
    let (name, _) = observed.instances.iter().find(|(_, seen)| {
        let status = seen.fresh_status(&fleet.timing);
        seen.placement.outdated.is_none()
            && status.is_some_and(|status| status.uptime_ms < seconds * 1000)
    })?;
    Some(format!(
        "{name} has not run for {seconds} s yet (rolloutPauseSeconds)"
    ))
}
