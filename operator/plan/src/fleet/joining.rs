//! Keeps clients away from a new or returning master until it has received the data of the others.

use tandem_proto::Epoch;
use tandem_proto::status::{InstanceStatus, LinkState};

use super::links::link_between;
use super::specification::Fleet;
use super::state::GroupState;
use crate::election::{records_from, total_records};
use crate::observed::Observed;

/// Number of records that a new member may lack when it accepts its first clients, besides one percent of all.
const MISSING_MAX: u64 = 1000;

/// Clears `takes_clients` of the members that have not caught up yet.
pub(super) fn hold_back_clients(fleet: &Fleet, groups: &mut [GroupState<'_>], observed: &Observed) {
    let hub = fleet.hub().and_then(|hub| groups.get(hub));
    let is_open = |member: &GroupState<'_>| {
        if let Some(hub) = hub {
            return has_joined(fleet, member, hub, observed);
        }
        let mut peers = groups.iter().filter(|it| it.spec.name != member.spec.name);
        !peers.any(|peer| is_filling(fleet, member, peer, observed))
    };
    let has_joined: Vec<bool> = groups
        .iter()
        .map(|it| it.takes_clients && is_open(it))
        .collect();
    for (group, has_joined) in groups.iter_mut().zip(has_joined) {
        group.takes_clients = has_joined;
    }
    pass_over_returning(fleet, groups, observed);
}

/// Clears `takes_clients` of the members whose primary answers `LOADING`, if another one serves. Otherwise the Services
/// stay, so that clients see the reason and need no new route afterwards.
fn pass_over_returning(fleet: &Fleet, groups: &mut [GroupState<'_>], observed: &Observed) {
    let status = |group: &GroupState<'_>| {
        observed.fresh_status(group.decision.state.serving()?, &fleet.timing)
    };
    // A primary that has not been told its members cannot know that it is behind them.
    let is_returning = |it: &InstanceStatus| it.returning().is_some() || it.members.is_empty();
    // New masters wait for each other for a moment, which is no reason to move clients.
    let is_new = |it: &InstanceStatus| it.epoch <= Epoch::FIRST && total_records(it) == 0;
    let serves = |group: &GroupState<'_>| {
        group.takes_clients && status(group).is_some_and(|it| !is_returning(it) && !is_new(it))
    };
    if !groups.iter().any(serves) {
        return;
    }
    for group in groups {
        group.takes_clients &= !status(group).is_some_and(is_returning);
    }
}

/// Whether one master of a pair is still copying the data of the other.
///
/// Once its Service has a target, it keeps its clients however far it lags. Before that, only the master that has
/// written less waits, so that two never wait for each other.
fn is_filling(
    fleet: &Fleet,
    member: &GroupState<'_>,
    peer: &GroupState<'_>,
    observed: &Observed,
) -> bool {
    let service = fleet.name.service(member.spec.name.as_str());
    if !observed.services.get(&service).is_some_and(Vec::is_empty) {
        return false;
    }
    let primary = member.decision.state.primary();
    let Some(status) = primary.and_then(|it| observed.last_status(it)) else {
        return false;
    };
    let is_new = status.epoch <= Epoch::FIRST;
    let sources = peer
        .participants
        .iter()
        .filter_map(|it| observed.last_status(it));
    let Some(source) = sources.max_by_key(|it| total_records(it)) else {
        return is_new && observed.is_incomplete(&fleet.timing);
    };
    let own_id = member.spec.server_id;
    if records_from(status, own_id) >= records_from(source, peer.spec.server_id) {
        return false;
    }
    let received = |it: &InstanceStatus| total_records(it) - records_from(it, own_id);
    let all = received(source);
    // A replica must not keep clients from the only master that works.
    let held = match peer.decision.state.serving() {
        Some(_) => readers(member, observed).map(received).min().unwrap_or(0),
        None => received(status),
    };
    let link = link_between(fleet, member, peer, observed);
    let is_copying = link.is_some_and(|it| it.state == LinkState::FullResync);
    held == 0 || (is_copying && held < all) || (is_new && !is_nearly_all(held, all))
}

/// Returns the statuses of the instances of a group to which Services would lead. A replica can count as in sync just
/// after its primary has received a copy of the data.
fn readers<'o>(
    group: &'o GroupState<'_>,
    observed: &'o Observed,
) -> impl Iterator<Item = &'o InstanceStatus> {
    let followers = group.decision.followers.iter();
    let all = followers.chain(group.decision.state.primary());
    all.filter_map(|it| observed.last_status(it))
}

fn is_nearly_all(held: u64, all: u64) -> bool {
    all.saturating_sub(held) <= MISSING_MAX + all / 100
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

/// Whether a member has the records of the hub, except for the latest few.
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
    let least = readers(member, observed)
        .map(total_records)
        .fold(held, u64::min);
    is_nearly_all(least, all)
}

/// Whether the primary of a member has ever received writes of others.
fn holds_writes_of_others(fleet: &Fleet, member: &GroupState<'_>, observed: &Observed) -> bool {
    let primary = member.decision.state.serving();
    let status = primary.and_then(|primary| observed.fresh_status(primary, &fleet.timing));
    let databases = status.into_iter().flat_map(|status| &status.databases);
    let mut rows = databases.flat_map(|database| &database.version_vector);
    rows.any(|row| row.server_id != member.spec.server_id)
}
