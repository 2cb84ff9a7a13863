//! Membership lists that each instance receives: the groups of the data set, and the instances of its own group. While
//! one of those is absent, the instance keeps the metadata that it needs to merge that one's writes.

use std::collections::BTreeSet;

use tandem_api::InstanceName;
use tandem_proto::status::InstanceStatus;
use tandem_proto::{InstanceId, ServerId};

use super::specification::Fleet;
use super::state::GroupState;
use crate::observed::Observed;
use crate::step::Step;

pub(super) fn plan_members(
    fleet: &Fleet,
    group: &GroupState<'_>,
    observed: &Observed,
) -> Vec<Step> {
    let (server_ids, hub) = (fleet.server_ids(), hub_master(fleet, observed));
    let ids_of_group = all_instance_ids(fleet, group, observed);
    let mut steps = Vec::new();
    for name in &group.instances {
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
        let is_gone = |id: &InstanceId| ids_of_group.as_ref().is_some_and(|ids| !ids.contains(id));
        // A replica learns only of its primaries. Once it is promoted, a move has to wait for all the others too.
        let is_unknown =
            |id: &InstanceId| *id != status.instance_id && !status.siblings.contains(id);
        let lacks_any = fleet.is_shard() && ids_of_group.iter().flatten().any(is_unknown);
        let is_outdated = lacks_any || status.siblings.iter().any(is_gone);
        if listed != wanted || is_outdated {
            steps.push(Step::Members {
                instance: name.clone(),
                server_ids: wanted,
                instances: ids_of_group
                    .clone()
                    .filter(|_| is_outdated)
                    .unwrap_or_default(),
            });
        }
    }
    steps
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
    let volumes = observed.retained.keys().filter(|name| {
        let owner = fleet.group_of(name);
        // A move waits for every listed instance, so a shard does not list one that a scale-down has stopped.
        owner.is_some_and(|owner| owner.name == group.spec.name) && !fleet.is_shard()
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
