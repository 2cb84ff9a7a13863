//! The health check before any voluntary disruption. A resource is healthy if every instance answers, has its role and
//! streams, and the groups replicate to each other.

use tandem_api::InstanceName;

use super::links::streams_from;
use super::phrases;
use super::specification::{Fleet, GroupKind};
use super::state::GroupState;
use crate::diagnosis::why_silent;
use crate::group::Elections;
use crate::observed::Observed;
use crate::step::Step;

/// Returns the problems of all instances other than `except`.
pub(super) fn health_problems(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
    except: Option<&InstanceName>,
) -> Vec<String> {
    let mut found = Vec::new();
    for (index, group) in groups.iter().enumerate() {
        if group.spec.kind == GroupKind::Removed {
            continue;
        }
        let state = &group.decision.state;
        let Some(primary) = state.serving() else {
            found.push(format!("group {}: {}", group.spec.name, state.sentence()));
            continue;
        };
        if group.decision.claim.is_some() || group.decision.disruptive.is_some() {
            found.push(format!("group {} is changing its primary", group.spec.name));
        }
        // A rollback must not take away the voters that have to store the end of the elections.
        if matches!(group.elections, Some(Elections::Ending(_))) {
            found.push(format!("group {} is ending its elections", group.spec.name));
        }
        if let Some(why) = group.decision.awaits_voters {
            found.push(format!("group {}: {why}", group.spec.name));
        }
        for name in group.instances.iter().filter(|name| Some(*name) != except) {
            if let Some(why) = instance_problem(fleet, group, name, primary, observed) {
                found.push(format!("{name}: {why}"));
            }
        }
        let sources = fleet.sources(index).filter_map(|at| groups.get(at));
        let silent = sources.filter(|source| {
            let peer = source.decision.state.serving();
            except != Some(primary)
                && peer.is_some_and(|peer| Some(peer) != except)
                && !streams_from(fleet, group, source, observed)
        });
        found.extend(silent.map(|source| {
            format!(
                "group {} does not receive the writes of {}",
                group.spec.name,
                phrases::other(fleet, source.spec)
            )
        }));
    }
    found
}

fn instance_problem(
    fleet: &Fleet,
    group: &GroupState<'_>,
    name: &InstanceName,
    primary: &InstanceName,
    observed: &Observed,
) -> Option<String> {
    if let Some(why) = why_silent(observed, name, &fleet.timing) {
        return Some(why);
    }
    let seen = observed.instances.get(name)?;
    if seen.is_late(&fleet.timing) {
        return Some("does not answer".into());
    }
    if let Some(trouble) = &seen.placement.trouble {
        return Some(trouble.to_string());
    }
    if seen.placement.terminating {
        return Some("is being deleted".into());
    }
    if let Some(going) = seen.placement.leaving_reason() {
        return Some(format!("must leave its node: {going}"));
    }
    // A switchover begins by moving `-rw`. If those steps were a problem, it would cancel itself, and send the clients
    // of the group's Service back.
    if let Some(busy) = &seen.busy
        && !matches!(
            busy.step(),
            Step::TakeRw { .. } | Step::ForwardRw { .. } | Step::ReleaseRw { .. }
        )
    {
        return Some(format!("is busy: {busy}"));
    }
    if let Some(wait) = seen.last_status().and_then(|it| it.returning()) {
        return Some(format!("is not current: {wait}"));
    }
    if seen.placement.ready == Some(false) {
        return Some("is not ready".into());
    }
    (name != primary && !group.decision.followers.contains(name))
        .then(|| format!("has not caught up with {primary}"))
}
