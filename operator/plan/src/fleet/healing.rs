//! Gives new volumes to instances that cannot recover: those whose node is lost, and replicas that stay full. The old
//! volumes are kept, and [`crate::salvage`] merges the writes that only they have.

use tandem_api::InstanceName;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::quorum::{Charter, is_majority};

use super::moves;
use super::specification::{Fleet, GroupKind};
use super::state::GroupState;
use crate::election::total_records;
use crate::group::has_merged;
use crate::observed::{Observed, is_nearly_full};
use crate::outcome::Waiting;
use crate::placement::{Place, Trouble};
use crate::reach::is_out_of_reach;
use crate::step::Step;

/// The value of a lost volume for its group.
enum LostVolume {
    /// The primary has all its acknowledged writes.
    Redundant,
    /// It may have writes that no other instance has. Waiting would not make them safer, and they can be merged later.
    Unmerged,
    /// It cannot be replaced, for this reason.
    Needed(&'static str),
}

/// Plans the new volumes of the group at `index`.
pub(super) fn plan_new_volumes(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    observed: &Observed,
    waits_for: &mut Vec<Waiting>,
) -> Vec<Step> {
    let mut steps = Vec::new();
    let Some(group) = groups.get(index) else {
        return steps;
    };
    for name in &group.instances {
        let mut wait = |why: &str| {
            waits_for.push(Waiting::new(format!("a new volume for {name}"), why));
        };
        if let Some(node) = lost_node(fleet, name, observed) {
            let mut sources = fleet.sources(index).filter_map(|at| groups.get(at));
            let volume = if sources.any(|it| can_refill_group(fleet, it, group, observed)) {
                LostVolume::Unmerged
            } else {
                assess(fleet, group, name, observed)
            };
            let relocate = |from| Step::Relocate {
                instance: name.clone(),
                from,
            };
            match volume {
                LostVolume::Redundant => steps.push(relocate(Place::LostNode(node.into()))),
                LostVolume::Unmerged => steps.push(relocate(Place::LostWithWrites(node.into()))),
                LostVolume::Needed(why) => wait(why),
            }
        } else if let Some(status) = full_replica(fleet, name, observed) {
            match why_full_volume_stays(fleet, group, status, observed) {
                Some(why) => wait(why),
                None => steps.extend(moves::begin(group, name, Vec::new(), observed)),
            }
        }
    }
    steps
}

/// Returns the node of an instance, if both have been lost for long enough.
pub(super) fn lost_node<'o>(
    fleet: &Fleet,
    name: &InstanceName,
    observed: &'o Observed,
) -> Option<&'o str> {
    let timing = &fleet.timing;
    let seen = observed.instances.get(name)?;
    let Some(Trouble::NodeLost { node, .. }) = &seen.placement.trouble else {
        return None;
    };
    // A node that has lost only the control plane still runs its instances.
    let works = seen.fresh_status(timing).is_some() || is_out_of_reach(name, observed, timing);
    let is_due = timing.is_replacement_due(seen.placement.away_ms);
    (is_due && !works && !seen.placement.fenced).then_some(node.as_str())
}

/// Returns the status of the primary, if that is undisputed and can refill an instance.
pub(super) fn intact_primary<'o>(
    fleet: &Fleet,
    group: &GroupState<'_>,
    observed: &'o Observed,
) -> Option<&'o InstanceStatus> {
    let status = observed.fresh_status(group.decision.state.serving()?, &fleet.timing)?;
    (status.eligible && group.decision.claim.is_none()).then_some(status)
}

/// Whether a group in Async mode has lost all its volumes, and `source` has the data set.
///
/// The volumes are replaced one at a time, so an empty one counts as lost. Its instance is not promoted before the
/// others have answered. The voters of a quorum may still be serving, so this does not apply to them.
fn can_refill_group(
    fleet: &Fleet,
    source: &GroupState<'_>,
    group: &GroupState<'_>,
    observed: &Observed,
) -> bool {
    let is_lost = |name: &InstanceName| match observed.fresh_status(name, &fleet.timing) {
        Some(status) => total_records(status) == 0 && !status.role.is_primary(),
        None => lost_node(fleet, name, observed).is_some(),
    };
    let has_joined = source.takes_clients || source.spec.kind == GroupKind::Hub;
    has_joined
        && !fleet.maintenance.pause_failover
        && group.claim.is_some_and(|it| it.electorate.is_none())
        && group.participants.iter().all(is_lost)
        && intact_primary(fleet, source, observed).is_some_and(|it| total_records(it) > 0)
}

/// Compares the volume of a lost instance with the primary of its group.
fn assess(
    fleet: &Fleet,
    group: &GroupState<'_>,
    name: &InstanceName,
    observed: &Observed,
) -> LostVolume {
    let Some((primary, claim)) = intact_primary(fleet, group, observed).zip(group.claim) else {
        return LostVolume::Needed("its group has no intact primary to refill it");
    };
    if let Some(leader) = primary.leader() {
        // A majority that is cut off may have elected another primary. Its volumes count for as long as they exist.
        let mut sets = leader.voters.sets();
        let may_be_deposed = primary.charter().is_some_and(Charter::is_in_force)
            && sets.any(|seats| is_majority(seats, |id| !leader.in_sync.contains(id)));
        let seen = observed.instances.get(name);
        let is_gone = seen.is_some_and(|it| it.placement.away_ms == u64::MAX);
        if may_be_deposed && !is_gone {
            return LostVolume::Needed("its volume may have writes that no other instance has");
        }
        return LostVolume::Redundant;
    }
    // In Async mode, a primary acknowledges writes that no replica has yet.
    let was_primary = claim.from.as_ref() == Some(name);
    let is_merged = match observed.last_status(name) {
        Some(last) => {
            let has_followed = last.epoch >= claim.epoch || !was_primary;
            has_followed
                && !last.role.is_primary()
                && has_merged(primary, last, group.spec.server_id, claim.epoch)
        }
        // The claim names only the last of the former primaries.
        None => claim.from.is_none(),
    };
    if is_merged {
        LostVolume::Redundant
    } else {
        LostVolume::Unmerged
    }
}

/// Returns the status of a replica that has been out of space for long enough. A runtime without nodes has no other
/// volume to offer.
fn full_replica<'o>(
    fleet: &Fleet,
    name: &InstanceName,
    observed: &'o Observed,
) -> Option<&'o InstanceStatus> {
    let seen = observed.instances.get(name)?;
    let status = seen.fresh_status(&fleet.timing)?;
    let can_move = seen.placement.node.is_some() && seen.placement.leaving_reason().is_none();
    let is_due = fleet.timing.is_replacement_due(seen.full_ms);
    (is_due && can_move && !status.role.is_primary()).then_some(status)
}

/// Returns why a new volume would not help a full replica, or would leave writes behind.
fn why_full_volume_stays(
    fleet: &Fleet,
    group: &GroupState<'_>,
    replica: &InstanceStatus,
    observed: &Observed,
) -> Option<&'static str> {
    let Some(primary) = intact_primary(fleet, group, observed) else {
        return Some("its group has no intact primary to refill it");
    };
    if is_nearly_full(primary) {
        return Some("the volume of its primary is nearly full too; raise spec.storage.size");
    }
    let is_merged = primary.leader().is_some()
        || has_merged(primary, replica, group.spec.server_id, primary.epoch);
    (!is_merged).then_some("its primary has not merged its last writes yet")
}
