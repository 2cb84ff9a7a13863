//! Decides whether each group would survive the loss of its primary, by planning that failover.

use super::exposure;
use super::specification::{Fleet, GroupKind};
use super::state::GroupState;
use super::status_input::StatusInput;
use crate::group::{Clock, rehearse_failover};

/// The reason and the message of a false condition `Redundant`.
type Weakness = (&'static str, String);

/// Returns why a failure would stop a group whose replicas are all in sync.
pub(super) fn weakness(input: &StatusInput<'_>) -> Option<Weakness> {
    let staying = || {
        let all = input.groups.iter();
        all.filter(|it| matches!(it.spec.kind, GroupKind::Member | GroupKind::Hub))
    };
    staying()
        .find_map(|group| blocked_failover(input, group))
        .or_else(|| exposure::describe(input.fleet, input.groups, input.observed))
        .or_else(|| staying().find_map(|group| too_few_replicas(input.fleet, group)))
}

fn blocked_failover(input: &StatusInput<'_>, group: &GroupState<'_>) -> Option<Weakness> {
    let primary = group.decision.state.serving()?;
    if group.spec.replicas == 0 {
        return None;
    }
    let clock = Clock {
        timing: &input.fleet.timing,
        now_ms: input.now_ms,
    };
    let new_claim = group.decision.claim.as_ref().map(|step| &step.claim);
    let claim = new_claim.or(group.claim)?;
    let blocked = rehearse_failover(group.group(), claim, input.observed, clock)?;
    let why = if input.fleet.maintenance.pause_failover {
        "no replica is promoted, because spec.maintenance.pauseFailover is set"
    } else {
        &blocked.message
    };
    Some((blocked.reason, format!("If {primary} fails, {why}.")))
}

/// A master without replicas relies on the other masters.
fn too_few_replicas(fleet: &Fleet, group: &GroupState<'_>) -> Option<Weakness> {
    let replicas = usize::from(group.spec.replicas);
    let has_other_master = group.spec.kind == GroupKind::Member && !fleet.is_single();
    if replicas >= exposure::needed(group) || (replicas == 0 && has_other_master) {
        return None;
    }
    let slot = &group.spec.name;
    let message = format!("Group {slot} stops if one of its instances fails. Add a replica.");
    Some(("TooFewReplicas", message))
}
