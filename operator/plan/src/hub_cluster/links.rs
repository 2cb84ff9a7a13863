//! Replication links: each member exchanges writes with the hub.

use crate::fleet::{Edge, GroupKind, GroupSpec};

/// Returns the links between the groups. A removed group has none.
pub(super) fn edges(groups: &[GroupSpec]) -> Vec<Edge> {
    let Some(hub) = groups.iter().position(|group| group.kind == GroupKind::Hub) else {
        return Vec::new();
    };
    let linked = groups.iter().enumerate();
    let linked =
        linked.filter(|(_, group)| matches!(group.kind, GroupKind::Member | GroupKind::Leaving));
    let both = |(member, _)| {
        let of = |receiver, source| Edge { receiver, source };
        [of(hub, member), of(member, hub)]
    };
    linked.flat_map(both).collect()
}
