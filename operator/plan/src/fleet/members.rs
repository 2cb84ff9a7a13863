//! Membership lists that each instance receives: the groups of the data set, and the instances of its own group. While
//! one of those is absent, the instance keeps the metadata that it needs to merge that one's writes.

use std::collections::BTreeSet;

use tandem_api::InstanceName;
use tandem_proto::status::InstanceStatus;
use tandem_proto::{InstanceId, ServerId};

use super::specification::Fleet;
use super::state::GroupState;
use super::surplus::awaits_stopped;
use crate::observed::Observed;
use crate::salvage::EXPECTED_FOR_MS;
use crate::step::Step;

pub(super) fn plan_members(
    fleet: &Fleet,
    group: &GroupState<'_>,
    observed: &Observed,
) -> Vec<Step> {
    let (server_ids, hub) = (fleet.server_ids(), hub_master(fleet, observed));
    let ids_of_group = all_instance_ids(fleet, group, observed);
    let mut steps = Vec::new();
    let successor = group.successor.as_ref().map(|it| &it.name);
    for name in group.instances.iter().chain(successor) {
        let Some(status) = observed.fresh_status(name, &fleet.timing) else {
            continue;
        };
        let mut listed = status.members.clone();
        listed.sort_unstable();
        // A member that has left stays listed while its last writes are on their way from the hub.
        let is_awaited = |id: &&ServerId| hub.is_some_and(|hub| hub.missing_at(status, **id) > 0);
        let mut wanted = server_ids.clone();
        let others = listed.iter().filter(|id| !server_ids.contains(id));
        wanted.extend(others.filter(is_awaited));
        wanted.sort_unstable();
        wanted.dedup();
        // A member that has left a hub is not just dropped from the list, but refused from then on.
        let left = listed
            .iter()
            .filter(|id| fleet.hub().is_some() && !wanted.contains(id));
        let left: Vec<Step> = left
            .map(|id| Step::Remove {
                instance: name.clone(),
                server_id: *id,
            })
            .collect();
        if !left.is_empty() {
            // Only the master of the hub knows whether a member that no longer runs has handed over its writes.
            if hub_members(fleet, observed).is_some() {
                steps.extend(left);
            }
            continue;
        }
        let complete = ids_of_group.clone();
        let instances = complete
            .or_else(|| extended_ids(status, group, observed))
            .filter(|ids| needs_list(fleet, status, ids));
        let is_expected = expects_late_writes(fleet, group, observed, status.now_ms);
        let late_writes = (status.expects_late_writes != is_expected).then_some(is_expected);
        if listed != wanted || instances.is_some() || late_writes.is_some() {
            steps.push(Step::Members {
                instance: name.clone(),
                server_ids: wanted,
                instances: instances.unwrap_or_default(),
                late_writes,
            });
        }
    }
    steps
}

/// Whether a volume that the group no longer lists may return with writes: one that was replaced with its node, or that
/// of the last primary, if a scale-down has stopped it.
///
/// Listing such a volume would hold up expiry, moves of partitions and switches of a duplication. So the instances only
/// keep the watermarks of counters for it. Replicas are told too, because they may be promoted.
fn expects_late_writes(
    fleet: &Fleet,
    group: &GroupState<'_>,
    observed: &Observed,
    now_ms: u64,
) -> bool {
    let has_replaced = observed.unmerged.iter().any(|(name, age_ms)| {
        let owner = fleet.group_of(name);
        owner.is_some_and(|it| it.name == group.spec.name) && *age_ms < EXPECTED_FOR_MS
    });
    let is_stopped = |name: &InstanceName| {
        observed.retained.contains_key(name) && !group.participants.contains(name)
    };
    let has_stopped = group.claim.is_some_and(|claim| {
        claim.electorate.is_none()
            && claim.from.as_ref().is_some_and(is_stopped)
            && now_ms.saturating_sub(claim.at_ms) < EXPECTED_FOR_MS
    });
    has_replaced || has_stopped
}

/// Whether an instance has to be told that its group consists of `ids`.
///
/// A replica learns only of the primaries that it has followed. Once it is promoted, it has to wait for all the others
/// too. One of them may have been the primary meanwhile, and its origin must stay open until its writes have arrived
/// (rule 10).
///
/// An instance is told after its first link, which completes the list in a group of two. A shard does not wait for
/// that, because its moves depend on the list too.
fn needs_list(fleet: &Fleet, status: &InstanceStatus, ids: &[InstanceId]) -> bool {
    let is_unknown = |id: &InstanceId| *id != status.instance_id && !status.siblings.contains(id);
    let is_due = fleet.is_shard() || !status.siblings.is_empty();
    (is_due && ids.iter().any(is_unknown)) || status.siblings.iter().any(|id| !ids.contains(id))
}

/// Returns the siblings of an instance and the last known ids of its group. While a volume is silent, the list only grows.
fn extended_ids(
    status: &InstanceStatus,
    group: &GroupState<'_>,
    observed: &Observed,
) -> Option<Vec<InstanceId>> {
    // An instance that has never linked waits for the complete list.
    if status.siblings.is_empty() {
        return None;
    }
    let mut ids: BTreeSet<&InstanceId> = status.siblings.iter().collect();
    for name in &group.participants {
        ids.insert(&observed.instances.get(name)?.last_status()?.instance_id);
    }
    Some(ids.into_iter().cloned().collect())
}

/// Returns the server ids that the master of the hub lists, if it answers and has a list.
pub(crate) fn hub_members<'o>(fleet: &Fleet, observed: &'o Observed) -> Option<&'o [ServerId]> {
    let members = &hub_master(fleet, observed)?.members;
    (!members.is_empty()).then_some(members)
}

fn hub_master<'o>(fleet: &Fleet, observed: &'o Observed) -> Option<&'o InstanceStatus> {
    let hub = fleet.groups.get(fleet.hub()?)?;
    observed.fresh_status(&observed.claims.get(&hub.name)?.instance, &fleet.timing)
}

/// Returns the ids of all instances of a group, if every instance that has a volume answers. Any other id belongs to a
/// volume that was lost and replaced.
fn all_instance_ids(
    fleet: &Fleet,
    group: &GroupState<'_>,
    observed: &Observed,
) -> Option<Vec<InstanceId>> {
    // A move waits for every listed instance, and a quorum merges no writes of one that returns. So neither lists an
    // instance that a scale-down has stopped.
    let lists_stopped =
        !fleet.is_shard() && !group.spec.is_quorum && awaits_stopped(fleet, group, observed);
    let volumes = observed.retained.keys().filter(|name| {
        let owner = fleet.group_of(name);
        owner.is_some_and(|owner| owner.name == group.spec.name) && lists_stopped
    });
    let names: BTreeSet<&InstanceName> = group.participants.iter().chain(volumes).collect();
    names
        .into_iter()
        .map(|name| {
            let status = observed.fresh_status(name, &fleet.timing)?;
            Some(status.instance_id.clone())
        })
        .collect()
}
