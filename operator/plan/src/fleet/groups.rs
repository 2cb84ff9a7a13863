//! Status of each group: its primary, and the state of its replication with other groups.

use tandem_api::InstanceName;
use tandem_api::instances::GroupStatus;
use tandem_proto::status::{LinkKind, LinkState, LinkStatus};

use super::links::link_between;
use super::specification::GroupKind;
use super::status_input::StatusInput;
use super::steps::BrokenLink;
use crate::group::Elections;

/// Lag from which a group counts as lagging.
pub(crate) const LAGGING_MS: u64 = 10_000;

/// State of the replication between a group and the others. The names appear in the status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SyncState {
    Joining,
    Syncing,
    Active,
    Lagging,
    Isolated,
    LostPlace,
    Leaving,
}

/// Describes all groups.
pub(super) fn groups(input: &StatusInput<'_>) -> Vec<GroupStatus> {
    (0..input.groups.len())
        .filter_map(|index| group_status(input, index))
        .collect()
}

/// Returns the number of active members out of all members, for example `2/3`.
pub(super) fn active_members(input: &StatusInput<'_>, groups: &[GroupStatus]) -> String {
    let members = || {
        let all = input.groups.iter().zip(groups);
        all.filter(|(state, _)| state.spec.takes_clients())
    };
    let active =
        members().filter(|(_, group)| ["Active", "Lagging"].contains(&group.state.as_str()));
    format!("{}/{}", active.count(), members().count())
}

fn group_status(input: &StatusInput<'_>, index: usize) -> Option<GroupStatus> {
    let group = input.groups.get(index)?;
    let state = &group.decision.state;
    let primary = state.serving();
    let status =
        primary.and_then(|primary| input.observed.fresh_status(primary, &input.fleet.timing));
    let links = links(input, index);
    let (sync, reason) = sync_state(input, index, &links);
    let received = status.into_iter().flat_map(|status| &status.links);
    let received = received.filter(|link| link.kind == LinkKind::Peer);
    let elections = group.elections.as_ref();
    Some(GroupStatus {
        name: group.spec.name.to_string(),
        server_id: group.spec.server_id.0,
        primary: primary.map(InstanceName::to_string),
        epoch: group.claim.map_or(0, |claim| claim.epoch.0),
        state: format!("{sync:?}"),
        reason,
        elections: elections.map_or("", Elections::as_str).into(),
        elections_reason: elections.map_or("", Elections::reason).into(),
        lag_records: links
            .iter()
            .map(|link| link.lag_records)
            .chain(status.map(|status| input.backlog(status)))
            .max()
            .unwrap_or(0),
        lag_seconds: links.iter().map(|link| link.lag_ms).max().unwrap_or(0) / 1000,
        full_resyncs: received.map(|link| link.full_resyncs).sum(),
    })
}

/// Returns the links to and from a group.
fn links<'v>(input: &StatusInput<'v>, index: usize) -> Vec<&'v LinkStatus> {
    let edges = input.fleet.edges.iter();
    let adjacent = edges.filter(|edge| edge.receiver == index || edge.source == index);
    adjacent
        .filter_map(|edge| {
            let (receiver, source) = (
                input.groups.get(edge.receiver)?,
                input.groups.get(edge.source)?,
            );
            link_between(input.fleet, receiver, source, input.observed)
        })
        .collect()
}

fn sync_state(input: &StatusInput<'_>, index: usize, links: &[&LinkStatus]) -> (SyncState, String) {
    let Some(group) = input.groups.get(index) else {
        return (SyncState::Isolated, String::new());
    };
    let is_leaving = matches!(group.spec.kind, GroupKind::Leaving | GroupKind::Removed);
    let waits = || group.decision.state.sentence();
    if is_leaving {
        return (
            SyncState::Leaving,
            "It hands its writes over to the hub".into(),
        );
    }
    if group.decision.state.serving().is_none() {
        return (SyncState::Isolated, waits());
    }
    let missing = broken_links(input, index);
    let why = || missing.join(" ");
    let is_any = |state: LinkState| links.iter().any(|link| link.state == state);
    // A hub keeps relaying while some of its members are absent.
    let is_cut = if group.spec.kind == GroupKind::Hub {
        !is_any(LinkState::Streaming)
    } else {
        !missing.is_empty()
    };
    if group.spec.kind == GroupKind::Member && !group.takes_clients {
        (SyncState::Joining, why())
    } else if group.spec.kind != GroupKind::Hub && is_any(LinkState::LostPlace) {
        (SyncState::LostPlace, why())
    } else if group.spec.kind != GroupKind::Hub && is_any(LinkState::FullResync) {
        (SyncState::Syncing, why())
    } else if is_cut {
        (SyncState::Isolated, why())
    } else if links.iter().any(|link| link.lag_ms >= LAGGING_MS) {
        (SyncState::Lagging, String::new())
    } else {
        (SyncState::Active, String::new())
    }
}

/// Returns a sentence for each broken link to or from a group.
fn broken_links(input: &StatusInput<'_>, index: usize) -> Vec<String> {
    let mut found = Vec::new();
    for (receiver, steps) in input.steps.iter().enumerate() {
        let name = |at: usize| {
            input
                .groups
                .get(at)
                .map_or("", |group| group.spec.name.as_str())
        };
        let broken = steps.unpaired.iter();
        let broken = broken.filter(|link| receiver == index || link.source == index);
        found.extend(broken.map(|BrokenLink { source, why }| {
            format!(
                "{} does not receive the writes of {}: {why}.",
                name(receiver),
                name(*source)
            )
        }));
    }
    found
}
