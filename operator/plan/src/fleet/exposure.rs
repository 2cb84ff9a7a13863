//! Finds the node or zone whose failure a group would not survive.

use tandem_api::InstanceName;

use super::crowd::{self, Crowd};
use super::specification::{Fleet, GroupKind};
use super::state::GroupState;
use crate::observed::Observed;
use crate::placement::{Place, Room};

/// Returns how many instances a group needs to accept writes.
pub(super) fn needed(group: &GroupState<'_>) -> usize {
    crowd::needed(group.spec, group.instances.len())
}

/// Returns the place that a group cannot lose. A master without replicas relies on the other masters.
pub(super) fn of<'a>(
    fleet: &Fleet,
    groups: &'a [GroupState<'_>],
    group: &'a GroupState<'_>,
    observed: &'a Observed,
) -> Option<Crowd<'a>> {
    let names: Vec<&InstanceName> = match group.spec.kind {
        GroupKind::Leaving | GroupKind::Removed => return None,
        GroupKind::Member if group.spec.replicas == 0 && !fleet.is_single() => {
            let members = groups.iter().filter(|it| it.spec.takes_clients());
            members.flat_map(|it| &it.instances).collect()
        }
        GroupKind::Member | GroupKind::Hub => group.instances.iter().collect(),
    };
    Crowd::among(&names, needed(group), observed)
}

/// Returns the reason and the message for the condition `Redundant`, if a group is exposed.
pub(super) fn describe(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
) -> Option<(&'static str, String)> {
    let (group, found) = groups
        .iter()
        .find_map(|it| Some((it, of(fleet, groups, it, observed)?)))?;
    let names: Vec<&str> = found.instances.iter().map(|it| it.as_str()).collect();
    let is_too_small =
        group.spec.replicas == 0 || (group.spec.is_quorum && group.instances.len() == 2);
    let place = found.place;
    let (reason, remedy) = match place {
        _ if is_too_small => ("TooFewReplicas", "Add a replica.".into()),
        Place::Zone(_) => (
            "SharedZone",
            remedy(fleet, group, "a node in another zone", observed),
        ),
        _ => ("SharedNode", remedy(fleet, group, "another node", observed)),
    };
    let names = names.join(", ");
    Some((
        reason,
        format!("Writes stop if {place} fails, which runs {names}. {remedy}"),
    ))
}

/// Says how a replica gets to `target`, or why none does.
fn remedy(fleet: &Fleet, group: &GroupState<'_>, target: &str, observed: &Observed) -> String {
    if let Some(successor) = &group.successor {
        let progress = successor.progress();
        let progress = progress.trim_end_matches('.');
        return format!("{} is moving: {progress}.", successor.predecessor);
    }
    let why = match observed.room.get(&group.spec.name) {
        _ if fleet.timing.spread_delay_ms == 0 => "spec.failover.spreadDelayMs is 0",
        _ if group.spec.template.scheduling.affinity.is_some() => "scheduling.affinity is set",
        None => "the operator cannot read the nodes",
        Some(Room::Nodes(_)) => return format!("A replica moves when {target} is free."),
        Some(Room::Paused) => {
            return "The last move has not solved this. The next one begins after a pause, which deleting the \
                    claims in status.unusedVolumes shortens."
                .into();
        }
    };
    format!(
        "No replica moves, because {why}. Make room on {target}, and run `kubectl tandem rebuild` for a replica."
    )
}
