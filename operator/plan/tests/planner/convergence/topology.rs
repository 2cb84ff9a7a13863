//! The simulated topologies: a pair, a pair of quorums, and a hub whose third member is added and removed.

use tandem_api::{DoubleMaster, GroupName};
use tandem_plan::Kind as _;
use tandem_plan::fleet::{Fleet, GroupKind, GroupSpec};
use tandem_proto::ServerId;

use super::world::World;

/// Successive names of the third member.
const NAMES: [&str; 4] = ["c", "d", "e", "f"];
/// Server id of the hub; those of the third member follow.
const HUB_ID: u32 = 7;

/// Returns a `DoubleMaster` with this specification.
pub(crate) fn pair(spec: serde_json::Value) -> Fleet {
    let spec = serde_json::from_value(spec).unwrap();
    DoubleMaster::new("dm", spec).validate().unwrap()
}

/// Returns a pair whose groups begin with three or four voters.
pub(crate) fn quorums(spec: serde_json::Value) -> Fleet {
    let mut fleet = pair(spec);
    for group in &mut fleet.groups {
        group.is_quorum = true;
        group.replicas = 2 + group.replicas / 2;
    }
    fleet
}

/// Returns a hub and two members with the rest of the specification of a pair.
pub(crate) fn star(spec: serde_json::Value) -> Fleet {
    let mut fleet = pair(spec);
    let hub = group(&fleet, "hub", HUB_ID, GroupKind::Hub);
    fleet.groups.push(hub);
    fleet
}

/// Returns the same with a hub of three voters.
pub(crate) fn electing_star(spec: serde_json::Value) -> Fleet {
    let mut fleet = star(spec);
    let hub = fleet.groups.last_mut().unwrap();
    hub.is_quorum = true;
    hub.replicas = 2;
    fleet
}

fn group(fleet: &Fleet, name: &str, server_id: u32, kind: GroupKind) -> GroupSpec {
    GroupSpec {
        name: GroupName::parse(name).unwrap(),
        server_id: ServerId(server_id),
        is_id_generated: false,
        kind,
        ..fleet.groups[0].clone()
    }
}

/// Adds a third member, or removes it. A name is never reused.
pub(crate) fn change_members(world: &mut World) {
    let fleet = &mut world.fleet;
    if fleet.hub().is_none() {
        return;
    }
    if fleet.groups.len() > 3 {
        fleet.groups.pop();
    } else if let Some(name) = NAMES.get(world.members_added) {
        world.members_added += 1;
        let id = HUB_ID + world.members_added as u32;
        let member = group(fleet, name, id, GroupKind::Member);
        fleet.groups.push(member);
    }
}
