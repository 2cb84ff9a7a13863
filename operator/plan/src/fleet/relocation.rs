//! Moves instances to other nodes: those whose node is lost, and those that would fail together. A moved instance may
//! start on an empty volume, so the others must have every write that it has acknowledged.

use tandem_api::InstanceName;
use tandem_proto::status::quorum::{Charter, is_majority};

use super::exposure;
use super::health::health_problems;
use super::specification::Fleet;
use super::state::GroupState;
use crate::group::has_merged;
use crate::observed::Observed;
use crate::outcome::Waiting;
use crate::placement::{FreeNode, Trouble};
use crate::reach::is_out_of_reach;
use crate::step::{Place, Step};

/// Plans the replacement of the instances of a group whose nodes have been lost for long enough.
pub(super) fn of_lost(
    fleet: &Fleet,
    group: &GroupState<'_>,
    observed: &Observed,
    waits_for: &mut Vec<Waiting>,
) -> Vec<Step> {
    let after_ms = fleet.timing.replace_lost_after_ms;
    let plan = |name: &InstanceName| {
        let seen = observed.instances.get(name)?;
        let Some(Trouble::NodeLost { node, .. }) = &seen.placement.trouble else {
            return None;
        };
        let is_due = (1..=seen.placement.away_ms).contains(&after_ms);
        if !is_due || seen.placement.fenced || seen.fresh_status(&fleet.timing).is_some() {
            return None;
        }
        // A node that has lost only the control plane still runs its instances.
        if is_out_of_reach(name, observed, &fleet.timing) {
            return None;
        }
        if !is_dispensable(fleet, group, name, observed) {
            let why = "its volume may have writes that no other instance has";
            waits_for.push(Waiting::new(format!("a new volume for {name}"), why));
            return None;
        }
        Some(Step::Relocate {
            instance: name.clone(),
            from: Place::LostNode(node.clone()),
        })
    };
    group.instances.iter().filter_map(plan).collect()
}

/// Whether a primary that serves has all acknowledged writes of a lost instance.
fn is_dispensable(
    fleet: &Fleet,
    group: &GroupState<'_>,
    name: &InstanceName,
    observed: &Observed,
) -> bool {
    let primary = group
        .decision
        .state
        .serving()
        .filter(|it| *it != name && group.decision.claim.is_none());
    let primary = primary.and_then(|it| observed.fresh_status(it, &fleet.timing));
    let Some((primary, claim)) = primary.filter(|it| it.eligible).zip(group.claim) else {
        return false;
    };
    if let Some(leader) = primary.leader() {
        // A majority that is cut off may have elected another primary. Its volumes count for as long as they exist.
        let mut sets = leader.voters.sets();
        let may_be_deposed = primary.charter().is_some_and(Charter::is_in_force)
            && sets.any(|seats| is_majority(seats, |id| !leader.in_sync.contains(id)));
        let seen = observed.instances.get(name);
        return !may_be_deposed || seen.is_some_and(|it| it.placement.away_ms == u64::MAX);
    }
    // In Async mode, a primary acknowledges writes that no replica has yet.
    let was_primary = claim.from.as_ref() == Some(name);
    match observed.instances.get(name).and_then(|it| it.last_status()) {
        Some(last) => {
            let has_followed = last.epoch >= claim.epoch || !was_primary;
            has_followed
                && !last.role.is_primary()
                && has_merged(primary, last, group.spec.server_id, claim.epoch)
        }
        // The claim names only the last of the former primaries.
        None => claim.from.is_none(),
    }
}

/// Plans the move of one replica out of a place that its group cannot lose. Everything must be healthy, and the roles
/// stable for the spread delay.
pub(super) fn of_exposed(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
    now_ms: u64,
) -> Option<Step> {
    let delay_ms = Some(fleet.timing.spread_delay_ms).filter(|it| *it > 0)?;
    let plan = |group: &GroupState<'_>| {
        let free = observed.free_nodes.get(&group.spec.name)?;
        let found = exposure::of(fleet, groups, group, observed)?;
        let is_new_place = |node: &FreeNode| match found.place {
            Place::Zone(_) => node
                .zone
                .as_deref()
                .is_some_and(|it| !found.used.contains(it)),
            _ => !found.used.contains(node.name.as_str()),
        };
        let is_stable = now_ms.saturating_sub(group.claim?.at_ms) >= delay_ms
            && group.step_down_cause.is_none();
        let can_spare_one = found.instances.len() > 1
            && group.instances.len() > exposure::needed(group)
            && group.has_intact_primary(fleet, observed);
        let replica = found
            .instances
            .iter()
            .rfind(|it| group.decision.merged.contains_key(**it))?;
        (is_stable && can_spare_one && free.iter().any(is_new_place)).then(|| Step::Relocate {
            instance: (*replica).clone(),
            from: found.place.clone(),
        })
    };
    let step = groups.iter().find_map(plan)?;
    health_problems(fleet, groups, observed, None)
        .is_empty()
        .then_some(step)
}
