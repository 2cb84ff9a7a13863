//! Finds the node or zone whose failure a group would not survive.

use std::collections::{BTreeMap, BTreeSet};

use tandem_api::InstanceName;
use tandem_proto::status::quorum::majority_of;

use super::specification::{Fleet, GroupKind};
use super::state::GroupState;
use crate::observed::Observed;
use crate::placement::Placement;
use crate::step::Place;

/// A place with so many instances of a group that the others are too few.
#[derive(Debug)]
pub(super) struct Exposure<'a> {
    pub(super) place: Place,
    pub(super) instances: Vec<&'a InstanceName>,
    /// The names of all places of this kind that the group uses.
    pub(super) used: BTreeSet<&'a str>,
}

/// Returns how many instances a group needs to accept writes.
pub(super) fn needed(group: &GroupState<'_>) -> usize {
    if group.spec.is_quorum {
        majority_of(group.instances.len())
    } else {
        1
    }
}

/// Returns the exposure of a group. Zones count only if it spans several. A master without replicas relies on the other
/// masters.
pub(super) fn of<'a>(
    fleet: &Fleet,
    groups: &'a [GroupState<'_>],
    group: &'a GroupState<'_>,
    observed: &'a Observed,
) -> Option<Exposure<'a>> {
    let names: Vec<&InstanceName> = match group.spec.kind {
        GroupKind::Leaving | GroupKind::Removed => return None,
        GroupKind::Member if group.spec.replicas == 0 && !fleet.is_single() => {
            let members = groups.iter().filter(|it| it.spec.takes_clients());
            members.flat_map(|it| &it.instances).collect()
        }
        GroupKind::Member | GroupKind::Hub => group.instances.iter().collect(),
    };
    let find = |place_of: fn(&Placement) -> Option<&str>, place: fn(String) -> Place| {
        let mut places: BTreeMap<&str, Vec<&InstanceName>> = BTreeMap::new();
        for name in &names {
            let found = place_of(&observed.instances.get(*name)?.placement)?;
            places.entry(found).or_default().push(name);
        }
        let used = places.keys().copied().collect();
        let (name, instances) = places.into_iter().max_by_key(|(_, there)| there.len())?;
        let place = place(name.to_owned());
        (names.len() - instances.len() < needed(group)).then_some(Exposure {
            place,
            instances,
            used,
        })
    };
    let zone = || find(|it| it.zone.as_deref(), Place::Zone).filter(|it| it.used.len() > 1);
    find(|it| it.node.as_deref(), Place::Node).or_else(zone)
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
    let moves =
        fleet.timing.spread_delay_ms > 0 && observed.free_nodes.contains_key(&group.spec.name);
    let is_too_small =
        group.spec.replicas == 0 || (group.spec.is_quorum && group.instances.len() == 2);
    let (reason, remedy) = match (&found.place, moves) {
        _ if is_too_small => ("TooFewReplicas", "Add a replica."),
        (Place::Zone(_), true) => (
            "SharedZone",
            "A replica moves when a node in another zone is free.",
        ),
        (Place::Zone(_), false) => (
            "SharedZone",
            "Make room in another zone, and run `kubectl tandem rebuild` for a replica.",
        ),
        (_, true) => ("SharedNode", "A replica moves when another node is free."),
        (_, false) => (
            "SharedNode",
            "Make room on another node, and run `kubectl tandem rebuild` for a replica.",
        ),
    };
    let (place, names) = (found.place, names.join(", "));
    Some((
        reason,
        format!("Writes stop if {place} fails, which runs {names}. {remedy}"),
    ))
}
