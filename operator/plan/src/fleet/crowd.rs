//! Finds the node or zone that runs too many of some instances, and the places to which none of them should move.

use std::collections::BTreeMap;

use tandem_api::InstanceName;
use tandem_proto::status::quorum::majority_of;

use super::specification::GroupSpec;
use crate::observed::Observed;
use crate::placement::{Place, Placement};

/// A node or zone whose failure would leave a group with fewer instances than it needs.
#[derive(Debug)]
pub(super) struct Crowd<'a> {
    pub(super) place: Place,
    pub(super) instances: Vec<&'a InstanceName>,
    /// The places in which one of those instances would be no better off.
    ///
    /// A move between nodes evens out the nodes. A move between zones evens out the zones, and takes an unused node. So
    /// no series of moves returns to where it began.
    pub(super) avoid: Vec<Place>,
}

/// Instances by the name of their node or zone.
type Occupancy<'a> = BTreeMap<&'a str, Vec<&'a InstanceName>>;

/// Returns how many of `count` instances a group needs to accept writes.
pub(super) fn needed(spec: &GroupSpec, count: usize) -> usize {
    if spec.needs_majority() {
        majority_of(count)
    } else {
        1
    }
}

impl<'a> Crowd<'a> {
    /// Returns the place whose failure leaves fewer than `needed` of `names`. Zones count only if there are several.
    /// Returns `None` while an instance has no node.
    pub(super) fn among(
        names: &[&'a InstanceName],
        needed: usize,
        observed: &'a Observed,
    ) -> Option<Self> {
        let nodes = occupancy(names, |it| it.node.as_deref(), observed)?;
        if let Some(crowd) = Self::largest(&nodes, Place::Node, needed) {
            return Some(crowd);
        }
        let zones = occupancy(names, |it| it.zone.as_deref(), observed)?;
        if zones.len() < 2 {
            return None;
        }
        let mut crowd = Self::largest(&zones, Place::Zone, needed)?;
        let used = nodes.into_keys().map(|name| Place::Node(name.into()));
        crowd.avoid.extend(used);
        Some(crowd)
    }

    fn largest(places: &Occupancy<'a>, place: fn(String) -> Place, needed: usize) -> Option<Self> {
        let total: usize = places.values().map(Vec::len).sum();
        let (name, instances) = places.iter().max_by_key(|(_, there)| there.len())?;
        if total - instances.len() >= needed {
            return None;
        }
        let no_better = places
            .iter()
            .filter(|(_, there)| there.len() + 1 >= instances.len());
        Some(Self {
            place: place((*name).into()),
            instances: instances.clone(),
            avoid: no_better.map(|(name, _)| place((*name).into())).collect(),
        })
    }

    /// Whether it helps to move one of the instances to this node.
    pub(super) fn is_relieved_by(&self, node: &str, zone: Option<&str>) -> bool {
        self.avoid.iter().all(|place| match place {
            Place::Zone(avoided) => zone.is_some_and(|it| it != avoided),
            Place::Node(avoided) | Place::LostNode(avoided) | Place::LostWithWrites(avoided) => {
                node != avoided
            }
        })
    }
}

fn occupancy<'a>(
    names: &[&'a InstanceName],
    place_of: fn(&Placement) -> Option<&str>,
    observed: &'a Observed,
) -> Option<Occupancy<'a>> {
    let mut places = Occupancy::new();
    for &name in names {
        let place = place_of(&observed.instances.get(name)?.placement)?;
        places.entry(place).or_default().push(name);
    }
    Some(places)
}
