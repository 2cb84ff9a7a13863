//! The inputs for placement: the nodes to which a replica could move, the state of a successor, and the nodes of the
//! other shards.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::runtime::reflector::ObjectRef;
use tandem_api::{GroupName, InstanceName, labels};
use tandem_operator_core::system::clock::unix_ms;
use tandem_plan::fleet::GroupSpec;
use tandem_plan::placement::{FreeNode, Placement, Room, ShardGroup};

use super::nodes::zone_of;
use super::owned::Owned;
use crate::cache::store::Key;
use crate::cache::{room, slim};
use crate::names;
use crate::observe::diagnosis::{SELECTED_NODE, condition, stranded_since};
use crate::observe::volumes::{self, annotation};
use crate::watch::world::World;

fn node_name(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

/// Returns the room for each group that pauses its moves, or has two instances in one place.
pub(crate) fn room_of_groups(own: Owned<'_>) -> BTreeMap<GroupName, Room> {
    let claims = own.all_volumes();
    let fleet = &own.desired.valid;
    let of_group = |group: &GroupSpec| {
        let instances = fleet.instances(group, None);
        let is_paused = |name: &InstanceName| volumes::is_move_paused(&claims, name, unix_ms());
        let found = if instances.iter().any(is_paused) {
            Room::Paused
        } else {
            Room::Nodes(free_nodes(own, group, &instances)?)
        };
        Some((group.name.clone(), found))
    };
    fleet.groups.iter().filter_map(of_group).collect()
}

/// Returns the nodes that are open to a group with two instances in one place. Only the scheduler knows whether a pod
/// fits, but a cluster without such a node is spared a pod that stays pending.
fn free_nodes(
    own: Owned<'_>,
    group: &GroupSpec,
    instances: &[InstanceName],
) -> Option<Vec<FreeNode>> {
    let nodes = own.world.nodes()?;
    let scheduling = &group.template.scheduling;
    let place_of = |name: &InstanceName| {
        let pod = own.pod(name)?;
        let node = nodes.get(&ObjectRef::new(node_name(&pod)?))?;
        Some(zone_of(&node).unwrap_or_else(|| node.name_any()))
    };
    let places: BTreeSet<String> = instances.iter().filter_map(place_of).collect();
    if places.len() == instances.len() || scheduling.affinity.is_some() {
        return None;
    }
    let all = nodes.state().into_iter();
    let open = all.filter(|it| room::accepts(it, scheduling));
    let free = open.map(|it| FreeNode {
        name: it.name_any(),
        zone: zone_of(&it),
    });
    Some(free.collect())
}

/// Completes the placement of a pod if it is a successor.
///
/// A pending successor takes any room that appears, also that of an instance between two pods. That instance is bound
/// to the node by its volume, so the successor has to leave.
pub(crate) fn describe_successor(
    own: Owned<'_>,
    name: &InstanceName,
    pod: &Pod,
    placement: &mut Placement,
) {
    let Some(predecessor) = name.predecessor() else {
        return;
    };
    let current = volumes::current(&own.all_volumes(), &predecessor);
    placement.is_handed_over = slim::claim_of(pod) == Some(current.as_str());
    if let Some(waiting) = displaced_by(own.world, pod) {
        placement.leaving = Some(format!("{waiting} needs the room on its node"));
    }
}

/// Returns an instance of any resource that has waited for the node of a successor only since that was created.
fn displaced_by(world: &World, successor: &Pod) -> Option<InstanceName> {
    let node = node_name(successor)?;
    let created = successor.metadata.creation_timestamp.as_ref()?.0;
    let stranded = world
        .pods
        .select(|pod| stranded_since(pod).is_some_and(|since| since >= created));
    stranded.iter().find_map(|(key, pod)| {
        let name = InstanceName::parse(&pod.name_any()).ok()?;
        let claim = slim::claim_of(pod).map_or_else(|| names::volume(&name), str::to_owned);
        let claim = world.volumes.get(key, &claim)?;
        (annotation(&claim, SELECTED_NODE) == Some(node) && !name.is_successor()).then_some(name)
    })
}

/// Returns the groups of all shards of the cluster that a resource belongs to, in the order of their names.
pub(crate) fn shard_groups(own: Owned<'_>) -> Vec<ShardGroup> {
    let Some(cluster) = own.desired.cluster() else {
        return Vec::new();
    };
    let leases = own.world.leases.select(|lease| {
        lease.metadata.namespace.as_ref() == Some(&own.desired.key.namespace)
            && lease.labels().get(labels::CLUSTER).map(String::as_str) == Some(cluster)
    });
    let found = leases.iter().filter_map(|(key, lease)| {
        let holder = lease.spec.as_ref()?.holder_identity.as_deref()?;
        shard_group(own, key, InstanceName::parse(holder).ok()?)
    });
    let mut groups: Vec<ShardGroup> = found.collect();
    groups.sort_by(|a, b| a.primary.cmp(&b.primary));
    groups
}

fn shard_group(own: Owned<'_>, shard: &Key, primary: InstanceName) -> Option<ShardGroup> {
    let pods = own.world.pods.of(shard);
    let node = node_name(pods.get(primary.as_str())?)?.to_owned();
    let mut replica_nodes = Vec::new();
    for (name, pod) in &pods {
        let is_replica = InstanceName::parse(name)
            .is_ok_and(|it| it.group() == primary.group() && it != primary && !it.is_successor());
        let is_ready = condition(pod, "Ready").is_some_and(|(is_true, _)| is_true);
        let is_leaving = pod.metadata.deletion_timestamp.is_some()
            || own.node_of(pod).flatten().is_some_and(|it| it.cordoned);
        if is_replica && is_ready && !is_leaving {
            replica_nodes.extend(node_name(pod).map(str::to_owned));
        }
    }
    Some(ShardGroup {
        primary,
        node,
        replica_nodes,
    })
}
