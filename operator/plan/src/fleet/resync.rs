//! Plans a requested full resync: of a replica from its primary, or of a primary from a peer.

use tandem_api::InstanceName;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState};

use super::links::link_between;
use super::specification::Fleet;
use super::state::GroupState;
use crate::group::Clock;
use crate::observed::{Observed, link_to};
use crate::step::{Resync, Step};

/// Why a request for a full resync needs no step, with the message for the user.
pub(super) enum NoResync {
    AlreadyRunning(String),
    Refused(String),
}

/// Returns the step that resyncs an instance, or why none is planned.
pub(super) fn resync(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    name: &InstanceName,
    observed: &Observed,
    clock: Clock<'_>,
) -> Result<Step, NoResync> {
    let mut all = groups.iter().enumerate();
    let found = all.find(|(_, group)| group.participants.contains(name));
    let refuse = |why: String| Err(NoResync::Refused(why));
    let Some((index, group)) = found else {
        return refuse(format!("there is no instance {name}"));
    };
    let state = &group.decision.state;
    let (Some(primary), Some(epoch)) = (state.serving(), state.epoch()) else {
        return refuse(format!("group {}: {state}", group.spec.name));
    };
    let Some(status) = observed.fresh_status(name, clock.timing) else {
        return refuse(format!("{name} does not answer"));
    };
    let (source, kind, mode) = if primary == name {
        let others = || fleet.sources(index).filter_map(|at| groups.get(at));
        let lost_place = |other: &&GroupState<'_>| {
            let link = link_between(fleet, group, other, observed);
            link.is_some_and(|link| link.state == LinkState::LostPlace)
        };
        let mut first = others().filter(lost_place).chain(others());
        let Some(peer) = first.find_map(|other| other.decision.state.serving()) else {
            let each = others()
                .map(|other| format!("group {}: {}", other.spec.name, other.decision.state));
            return refuse(format!(
                "{name} is the primary of group {}, and there is no other writer whose state it \
                 could take: {}",
                group.spec.name,
                each.collect::<Vec<_>>().join("; ")
            ));
        };
        (peer, LinkKind::Peer, Resync::Merge)
    } else {
        (primary, LinkKind::Replica, Resync::Replace)
    };
    let link = observed
        .instances
        .get(source)
        .and_then(|seen| link_to(status, kind, seen));
    let Some(link) = link else {
        return refuse(format!(
            "{name} is not connected to {source} yet; try again"
        ));
    };
    if link.state == LinkState::FullResync {
        return Err(NoResync::AlreadyRunning(format!(
            "a full resync of {name} from {source} is already running"
        )));
    }
    if mode == Resync::Replace {
        let source_status = observed.fresh_status(source, clock.timing);
        if status.role.is_primary() || status.epoch > epoch {
            return refuse(format!(
                "{name} is not a replica of {source} yet; try again"
            ));
        }
        let alone = source_status.map_or(0, |source| records_missing_from(status, source));
        // The records after a hole never reach the primary. Only this request gives them up.
        let is_stranded = link.state == LinkState::Streaming && !status.is_complete();
        if alone > 0 && !is_stranded && !group.decision.followers.contains(name) {
            return refuse(format!(
                "{name} holds {alone} records that {source} is not known to hold, and does not \
                 stream from it ({}); they would be lost",
                if link.reason.is_empty() {
                    "connecting"
                } else {
                    &link.reason
                }
            ));
        }
    }
    Ok(Step::FullResync {
        instance: name.clone(),
        source: source.clone(),
        epoch,
        mode,
    })
}

/// Returns the number of records that `status` reports and `other` does not.
fn records_missing_from(status: &InstanceStatus, other: &InstanceStatus) -> u64 {
    status
        .rows_to_compare(other)
        .map(|(row, held)| row.high.saturating_sub(held.map_or(0, |held| held.high)))
        .sum()
}
