//! Replication links between the primaries of different groups.

use tandem_api::InstanceName;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, LinkStatus};

use super::phrases::other;
use super::specification::{Fleet, ON_LOST_PLACE_KEY};
use super::state::GroupState;
use crate::observed::{Observed, link_to};
use crate::outcome::Waiting;
use crate::step::{Peer, Resync, Step};

/// State of one link, and the step that it needs.
#[derive(Debug, Default)]
pub(super) struct LinkPlan {
    /// Why the link is not streaming; `None` if it is.
    pub(super) missing: Option<String>,
    /// Full resync, needed if the source has purged the log that the receiver needs.
    pub(super) resync: Option<Step>,
    /// Reason for waiting.
    pub(super) waits_for: Option<Waiting>,
}

impl LinkPlan {
    fn missing(why: impl Into<String>) -> Self {
        Self {
            missing: Some(why.into()),
            ..Self::default()
        }
    }
}

/// Returns the link over which the primary of `receiver` gets the writes of `source`.
pub(super) fn link_between<'o>(
    fleet: &Fleet,
    receiver: &GroupState<'_>,
    source: &GroupState<'_>,
    observed: &'o Observed,
) -> Option<&'o LinkStatus> {
    let status = observed.fresh_status(receiver.decision.state.serving()?, &fleet.timing)?;
    let peer = observed.instances.get(source.decision.state.serving()?)?;
    link_to(status, LinkKind::Peer, peer)
}

/// Plans the link over which the primary of `receiver` gets the writes of `source`.
pub(super) fn plan_link(
    fleet: &Fleet,
    receiver: &GroupState<'_>,
    source: &GroupState<'_>,
    observed: &Observed,
) -> LinkPlan {
    let timing = &fleet.timing;
    let Some(writer) = receiver.decision.state.serving() else {
        return LinkPlan::missing("it has no primary");
    };
    let Some(peer) = source.decision.state.serving() else {
        return LinkPlan::missing(format!("{} has no primary", other(fleet, source.spec)));
    };
    if observed.fresh_status(writer, timing).is_none() || !observed.instances.contains_key(peer) {
        return LinkPlan::missing(format!("{writer} does not answer"));
    }
    let Some(link) = link_between(fleet, receiver, source, observed) else {
        return LinkPlan::missing(format!("{writer} is not connected to {peer} yet"));
    };
    let answer_age_ms = observed
        .instances
        .get(writer)
        .and_then(|seen| seen.answer.as_ref())
        .map_or(0, |answer| answer.age_ms);
    let silent_ms = link.last_contact_ms.unwrap_or(0) + answer_age_ms;
    let ends = [writer, peer].into_iter();
    let ends = ends.filter_map(|name| observed.instances.get(name));
    let timeout_ms = ends.fold(timing.link_silent_ms(), |ms, seen| seen.with_grace(ms));
    let why = match link.state {
        LinkState::Streaming if silent_ms < timeout_ms => return LinkPlan::default(),
        LinkState::Streaming => "the connection is open, but no data arrives",
        LinkState::Connecting if link.reason.is_empty() => "connecting",
        LinkState::Connecting => &link.reason,
        LinkState::FullResync => "a full resync is running",
        LinkState::Refused => &format!("{peer} refuses the connection: {}", link.reason),
        LinkState::LostPlace if needs_manual_resync(fleet) => &format!(
            "the log no longer contains all the writes that it missed; `kubectl tandem resync` of {writer} \
             merges all data"
        ),
        LinkState::LostPlace => {
            let step = Step::FullResync {
                instance: writer.clone(),
                source: peer.clone(),
                epoch: receiver.decision.state.epoch().unwrap_or_default(),
                mode: Resync::Mend,
            };
            return LinkPlan {
                resync: Some(step),
                ..LinkPlan::missing("the log no longer contains all the writes that it missed")
            };
        }
    };
    let what = format!("{writer} to receive the writes of {peer}");
    LinkPlan {
        waits_for: Some(Waiting::new(what, why)),
        ..LinkPlan::missing(why)
    }
}

/// Whether a link that needs purged log waits for `kubectl tandem resync`.
fn needs_manual_resync(fleet: &Fleet) -> bool {
    let stated = fleet.derived_config.get(ON_LOST_PLACE_KEY);
    stated.is_some_and(|stated| stated == "report")
}

/// Plans the command that sets the peers of the primary of a group: all groups whose writes it should
/// receive. It names every peer, because it replaces the whole list.
pub(super) fn plan_peers(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    observed: &Observed,
) -> Option<Step> {
    let receiver = groups.get(index)?;
    let writer = receiver.decision.state.serving()?;
    let status = observed.fresh_status(writer, &fleet.timing)?;
    let links = status.links.iter();
    let links = links.filter(|link| link.kind == LinkKind::Peer);
    let present: Vec<&InstanceName> = links
        .filter_map(|link| source_of(status, link, observed))
        .collect();
    let mut peers = Vec::new();
    for source in fleet.sources(index).filter_map(|at| groups.get(at)) {
        let serving = source.decision.state.serving();
        let serving = serving.filter(|_| receiver.may_exchange && source.may_exchange);
        // Until the group has another primary, the link to the old one stays.
        let mut linked = present.iter().copied();
        let linked = linked.find(|name| source.participants.contains(name));
        // The instance may have followed an election that the operator has not seen yet.
        let is_silent =
            serving.is_some_and(|name| observed.fresh_status(name, &fleet.timing).is_none());
        let peer = if is_silent {
            linked.or(serving)
        } else {
            serving.or(linked)
        };
        peers.extend(peer.map(|peer| Peer {
            instance: peer.clone(),
            server_id: source.spec.server_id,
        }));
    }
    let is_set = peers.iter().all(|peer| present.contains(&&peer.instance))
        && present
            .iter()
            .all(|name| peers.iter().any(|peer| peer.instance == **name));
    (!is_set).then(|| Step::Peer {
        instance: writer.clone(),
        peers,
    })
}

/// Returns the instance at the other end of a link.
fn source_of<'o>(
    status: &InstanceStatus,
    link: &LinkStatus,
    observed: &'o Observed,
) -> Option<&'o InstanceName> {
    let mut all = observed.instances.iter();
    let by_id = all.find(|(_, seen)| {
        seen.last_status()
            .is_some_and(|it| it.instance_id == link.instance_id)
            && link_to(status, link.kind, seen) == Some(link)
    });
    by_id
        .map(|(name, _)| name)
        .or_else(|| observed.name_at(&link.host, link.port))
}

/// Whether the primary of `receiver` streams from that of `source`.
pub(super) fn streams_from(
    fleet: &Fleet,
    receiver: &GroupState<'_>,
    source: &GroupState<'_>,
    observed: &Observed,
) -> bool {
    plan_link(fleet, receiver, source, observed)
        .missing
        .is_none()
}
