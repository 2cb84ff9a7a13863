//! Spreads the primaries of a `ShardedCluster` over the nodes.
//!
//! Each shard plans for itself. All derive the same switchovers from the same list of groups, so they do not rush to
//! one empty node. A shard that cannot switch over leaves only its own part undone.

use std::collections::BTreeMap;

use tandem_api::InstanceName;

use super::state::GroupState;
use crate::group::Clock;
use crate::observed::Observed;
use crate::placement::ShardGroup;

/// Number of primaries on each node.
type Load<'a> = BTreeMap<&'a str, usize>;

/// Whether the primary of a group should switch over now, to even out the nodes.
pub(super) fn is_due(group: &GroupState<'_>, observed: &Observed, clock: Clock<'_>) -> bool {
    let delay_ms = clock.timing.spread_delay_ms;
    group.claim.is_some_and(|claim| {
        delay_ms > 0
            && clock.now_ms.saturating_sub(claim.at_ms) >= delay_ms
            && better_node(&claim.instance, &observed.shard_groups).is_some()
    })
}

/// Returns the node whose replica should take over from a primary.
pub(super) fn better_node<'a>(primary: &InstanceName, groups: &'a [ShardGroup]) -> Option<&'a str> {
    let mut actual = Load::new();
    for group in groups {
        *actual.entry(group.node.as_str()).or_default() += 1;
    }
    let mut planned = actual.clone();
    for group in groups {
        // The masters of one shard stay apart.
        let has_peer = |node: &str| {
            let mut there = groups.iter().filter(|it| it.node == node);
            there.any(|it| it.primary.resource() == group.primary.resource())
        };
        // A switchover must help whether or not the earlier ones happen.
        let helps = |node: &&str| {
            let evens_out = |load: &Load<'_>| count(load, node) + 1 < count(load, &group.node);
            evens_out(&actual) && evens_out(&planned) && !has_peer(node)
        };
        let nodes = group.replica_nodes.iter().map(String::as_str);
        let best = nodes.filter(helps).min_by_key(|node| count(&planned, node));
        if group.primary == *primary {
            return best;
        }
        if let Some(node) = best {
            *planned.entry(node).or_default() += 1;
            *planned.entry(group.node.as_str()).or_default() -= 1;
        }
    }
    None
}

fn count(load: &Load<'_>, node: &str) -> usize {
    load.get(node).copied().unwrap_or(0)
}
