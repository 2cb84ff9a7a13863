//! Keeps clients away from a new member of a hub until it has received the data of the others.

use tandem_proto::Epoch;
use tandem_proto::status::LinkState;

use super::links::link_between;
use super::specification::Fleet;
use super::state::GroupState;
use crate::election::total_records;
use crate::observed::Observed;

/// Number of records that a new member may lack when it accepts its first clients, besides one percent of all.
const MISSING_MAX: u64 = 1000;

/// Clears `takes_clients` of the members that have not caught up yet.
pub(super) fn hold_back_clients(fleet: &Fleet, groups: &mut [GroupState<'_>], observed: &Observed) {
    let Some(hub) = fleet.hub() else {
        return;
    };
    let has_joined: Vec<bool> = groups
        .iter()
        .map(|member| {
            member.takes_clients
                && groups
                    .get(hub)
                    .is_none_or(|hub| has_joined(fleet, member, hub, observed))
        })
        .collect();
    for (group, has_joined) in groups.iter_mut().zip(has_joined) {
        group.takes_clients = has_joined;
    }
}

fn has_joined(
    fleet: &Fleet,
    member: &GroupState<'_>,
    hub: &GroupState<'_>,
    observed: &Observed,
) -> bool {
    // A member whose Service has a target has already joined.
    let service = fleet.name.service(member.spec.name.as_str());
    if observed
        .services
        .get(&service)
        .is_some_and(|targets| !targets.is_empty())
    {
        return true;
    }
    let has_data = holds_writes_of_others(fleet, member, observed);
    // So has a member that has had a failover.
    if has_data && member.claim.is_some_and(|claim| claim.epoch > Epoch::FIRST) {
        return true;
    }
    match link_between(fleet, member, hub, observed) {
        Some(link) if link.state == LinkState::Streaming => {
            has_caught_up(fleet, member, hub, observed)
        }
        Some(link) if link.state == LinkState::FullResync => false,
        // A member with data of others has joined and is only disconnected, for example after a full restart.
        _ => has_data,
    }
}

/// Whether the primary of a member has the records of the hub, except for the latest few.
fn has_caught_up(
    fleet: &Fleet,
    member: &GroupState<'_>,
    hub: &GroupState<'_>,
    observed: &Observed,
) -> bool {
    let records = |group: &GroupState<'_>| {
        let primary = group.decision.state.serving()?;
        let status = observed.fresh_status(primary, &fleet.timing)?;
        Some(total_records(status))
    };
    let (Some(held), Some(all)) = (records(member), records(hub)) else {
        return false;
    };
    all.saturating_sub(held) <= MISSING_MAX + all / 100
}

/// Whether the primary of a member has ever received writes of others.
fn holds_writes_of_others(fleet: &Fleet, member: &GroupState<'_>, observed: &Observed) -> bool {
    let primary = member.decision.state.serving();
    let status = primary.and_then(|primary| observed.fresh_status(primary, &fleet.timing));
    let databases = status.into_iter().flat_map(|status| &status.databases);
    let mut rows = databases.flat_map(|database| &database.version_vector);
    rows.any(|row| row.server_id != member.spec.server_id)
}
