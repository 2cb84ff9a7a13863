//! Membership lists that each instance receives: the groups of the data set, and the instances of its own group. While
//! one of those is absent, the instance keeps the metadata that it needs to merge that one's writes.

use std::collections::BTreeSet;

use tandem_api::InstanceName;

use super::specification::Fleet;
use super::state::GroupState;
use crate::observed::Observed;
use crate::step::Step;

pub(super) fn plan_members(fleet: &Fleet, own: &GroupState<'_>, observed: &Observed) -> Vec<Step> {
    let wanted = fleet.server_ids();
    let group = whole_group(fleet, own, observed);
    let mut steps = Vec::new();
    for name in &own.instances {
        let Some(status) = observed.heard(name, &fleet.timing) else {
            continue;
        };
        let mut told = status.members.clone();
        told.sort_unstable();
        // A member that has left a hub is not just dropped from the list, but refused from then on.
        let left = told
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
        let is_gone = |id: &String| group.as_ref().is_some_and(|ids| !ids.contains(id));
        let knows_gone = status.siblings.iter().any(is_gone);
        if told != wanted || knows_gone {
            steps.push(Step::Members {
                instance: name.clone(),
                server_ids: wanted.clone(),
                instances: group.clone().filter(|_| knows_gone).unwrap_or_default(),
            });
        }
    }
    steps
}

/// Returns the server ids that the master of the hub lists, if it answers and has a list.
pub(crate) fn hub_members<'o>(fleet: &Fleet, observed: &'o Observed) -> Option<&'o [u32]> {
    let hub = fleet.groups.get(fleet.hub()?)?;
    let claim = observed.claims.get(&hub.name)?;
    let members = &observed.heard(&claim.instance, &fleet.timing)?.members;
    (!members.is_empty()).then_some(members)
}

/// Returns the ids of all instances of a group, if every instance that has a volume answers. Any other id belongs to a
/// volume that was lost and replaced.
fn whole_group(fleet: &Fleet, own: &GroupState<'_>, observed: &Observed) -> Option<Vec<String>> {
    let volumes = observed.retained.keys().filter(|name| {
        let group = fleet.group_of(name);
        group.is_some_and(|group| group.name == own.spec.name)
    });
    let names: BTreeSet<&InstanceName> = own.members.iter().chain(volumes).collect();
    names
        .into_iter()
        .map(|name| {
            let status = observed.heard(name, &fleet.timing)?;
            Some(status.instance_id.clone())
        })
        .collect()
}
