//! Decides when a primary that steps down has no clients left whose writes it would refuse as a replica.

use super::rw::{self, ROUTE_PROPAGATION_MS, has_failed_to_take};
use super::services::{fallback_masters, has_fallback_master};
use super::specification::Fleet;
use super::state::GroupState;
use crate::detection::Cause;
use crate::observed::{InstanceObservation, Observed, defect};
use crate::state::State;

/// Time in which a disconnected client returns if its node still routes it to the same instance.
const RECONNECT_MS: u64 = 500;
/// Time after which a terminating pod stops waiting for slow nodes, because it is about to be killed.
const TERMINATING_MS: u64 = ROUTE_PROPAGATION_MS + 300;
/// Longest wait for another master that is silent, or that was just promoted and accepts no writes yet.
const PEER_WAIT_MS: u64 = 10_000;

/// Progress of moving the clients away from a primary that steps down. It accepts their writes until they are gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientDrain {
    /// The master that would take them is late with its answers.
    AwaitsPeer,
    /// A Service routes to it, or did until just now.
    Routed,
    /// Clients are connected or have reconnected, so a node still routes to it.
    Connected,
    /// The clients have left, or no other master can take them.
    Done,
}

impl ClientDrain {
    /// Returns why the change of roles has to wait, if it does.
    pub(super) fn wait_reason(self) -> Option<&'static str> {
        match self {
            Self::AwaitsPeer => Some("the master that would take its clients does not answer"),
            Self::Routed => Some("its clients are moved to the other master first"),
            Self::Connected => {
                Some("a node still routes clients to it, and it still accepts their writes")
            }
            Self::Done => None,
        }
    }
}

/// Returns how far the primary of the group at `index` is drained of clients.
pub(super) fn client_drain(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    observed: &Observed,
) -> ClientDrain {
    if !has_fallback_master(fleet, groups, index, observed) {
        let has_late_peer = other_masters(groups, index).any(|it| is_late(it, observed));
        return if has_late_peer && can_wait(groups, index, observed) {
            ClientDrain::AwaitsPeer
        } else {
            ClientDrain::Done
        };
    }
    let primary = groups.get(index).and_then(|it| it.decision.state.serving());
    let Some((primary, seen)) = primary.and_then(|it| observed.instances.get_key_value(it)) else {
        return ClientDrain::Done;
    };
    let has_port = seen.last_status().is_some_and(|it| it.rw.is_some());
    let left_ms = if has_port && rw::routed(fleet, observed) == Some(primary) {
        let mut peers = fallback_masters(fleet, groups, index, observed);
        if peers.any(|peer| !has_failed_to_take(peer, observed)) {
            return ClientDrain::Routed;
        }
        // The clients of `-rw` stay until a replica is promoted. Those of the group's Service still have to leave.
        observed.since_slot_routed_ms.get(primary)
    } else {
        observed.since_routed_ms.get(primary)
    };
    left_ms.map_or(ClientDrain::Done, |ms| progress(fleet, seen, *ms))
}

/// Returns the progress of a primary whose Services have left it `left_ms` ago.
fn progress(fleet: &Fleet, seen: &InstanceObservation, left_ms: u64) -> ClientDrain {
    if left_ms < ROUTE_PROPAGATION_MS {
        return ClientDrain::Routed;
    }
    let status = seen.fresh_status(&fleet.timing);
    let is_ending = seen.placement.terminating && left_ms >= TERMINATING_MS;
    match status.map(|status| status.drained_ms) {
        Some(gone_ms) if gone_ms < RECONNECT_MS && !is_ending => ClientDrain::Connected,
        _ => ClientDrain::Done,
    }
}

/// Whether the primary of the group at `index` must not step down yet, because another group is changing its own.
///
/// If both stepped down, as when their node is drained, neither could take the clients of the other. So this one serves
/// all clients until the other group's new primary accepts writes.
pub(super) fn awaits_turn(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    observed: &Observed,
    now_ms: u64,
) -> bool {
    let is_changing = |other: &GroupState<'_>| match &other.step_down_cause {
        Some(Cause::Defect { .. }) => false,
        Some(_) => other.decision.blocked.is_none(),
        None => match other.decision.state {
            State::Opening { .. } | State::Electing { .. } => true,
            _ => other
                .claim
                .is_some_and(|it| now_ms.abs_diff(it.at_ms) < PEER_WAIT_MS),
        },
    };
    can_wait(groups, index, observed)
        && !has_fallback_master(fleet, groups, index, observed)
        && other_masters(groups, index).any(is_changing)
}

/// Whether a Service may have led clients to the primary of the group at `index`, and it can go on serving them.
fn can_wait(groups: &[GroupState<'_>], index: usize, observed: &Observed) -> bool {
    let primary = groups.get(index).and_then(|it| it.decision.state.serving());
    let routed = primary.filter(|it| observed.since_routed_ms.contains_key(*it));
    let seen = routed.and_then(|it| observed.instances.get(it));
    seen.is_some_and(|it| !it.placement.terminating && it.last_status().and_then(defect).is_none())
}

/// Whether the primary of a group has only just fallen silent, as a healthy one does on a busy node.
fn is_late(group: &GroupState<'_>, observed: &Observed) -> bool {
    let State::Suspect { primary, .. } = &group.decision.state else {
        return false;
    };
    let seen = observed.instances.get(primary);
    seen.is_some_and(|it| it.silent_ms < PEER_WAIT_MS)
}

fn other_masters<'g, 'a>(
    groups: &'g [GroupState<'a>],
    index: usize,
) -> impl Iterator<Item = &'g GroupState<'a>> {
    let others = groups
        .iter()
        .take(index)
        .chain(groups.iter().skip(index + 1));
    others.filter(|it| it.takes_clients)
}
