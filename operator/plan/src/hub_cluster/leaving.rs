//! Members that were removed from the specification. They stay in the plan until their instances are gone.
//!
//! ```text
//! Leaving ── the hub has taken over its writes, and refuses it ──▶ Removed ── all instances ended ──▶ not planned
//! ```

use std::collections::{BTreeMap, BTreeSet};

use tandem_api::{GroupName, InstanceName};
use tandem_proto::ServerId;

use super::links::edges;
use crate::claim::Claim;
use crate::fleet::{Fleet, GroupKind, GroupSpec, hub_members};
use crate::observed::{InstanceObservation, Observed};
use crate::reach::is_out_of_reach;

/// Returns the fleet with the members that are being removed.
pub(super) fn with_leaving(fleet: &Fleet, observed: &Observed) -> Fleet {
    let mut fleet = fleet.clone();
    let mut unknown: BTreeMap<&str, BTreeSet<&InstanceName>> = BTreeMap::new();
    for name in observed.instances.keys().chain(observed.retained.keys()) {
        if name.resource() == fleet.name.as_str() && fleet.group_of(name).is_none() {
            unknown.entry(name.group()).or_default().insert(name);
        }
    }
    for (name, instances) in unknown {
        let group = leaving(&fleet, name, &instances, observed);
        fleet.groups.extend(group);
    }
    fleet.edges = edges(&fleet.groups);
    fleet
}

/// Returns the group of these instances, or `None` once it has been removed completely.
fn leaving(
    fleet: &Fleet,
    name: &str,
    instances: &BTreeSet<&InstanceName>,
    observed: &Observed,
) -> Option<GroupSpec> {
    let on_volume = |name: &&InstanceName| Some(observed.retained.get(*name)?.server_id);
    let reported = |name: &&InstanceName| {
        let status = observed.instances.get(*name)?.last_status()?;
        Some(status.server_id)
    };
    let server_id = instances.iter().find_map(on_volume);
    // Instances that never answered have nothing to hand over. No instance lists server id 0.
    let server_id = server_id.or_else(|| instances.iter().find_map(reported));
    let server_id = server_id.unwrap_or(ServerId::NONE);
    let is_gone = |name: &&InstanceName| {
        let seen = observed.instances.get(*name);
        seen.is_none_or(InstanceObservation::is_gone)
    };
    let name = GroupName::parse(name).ok()?;
    let claim = observed.claims.get(&name);
    let master = claim.and_then(|claim| observed.fresh_status(&claim.instance, &fleet.timing));
    let members = hub_members(fleet, observed);
    // The hub demotes the primary of a group before it removes the group from its list. A group that still writes is
    // only missing there because the hub was down when it joined.
    let active = claim.filter(|claim| !was_demoted(claim, observed));
    let may_write = active.is_some_and(|it| is_out_of_reach(&it.instance, observed, &fleet.timing));
    let writes = may_write || master.is_some_and(|status| status.role.is_primary());
    let is_removed = members.is_some_and(|members| !members.contains(&server_id)) && !writes;
    // While the hub does not answer, nothing indicates that stopped instances are still needed.
    if (is_removed || members.is_none()) && instances.iter().all(is_gone) {
        return None;
    }
    let lasting = instances.iter().filter(|name| !name.is_successor());
    let highest = lasting.map(|name| name.ordinal()).max();
    Some(GroupSpec {
        name,
        server_id,
        is_id_generated: false,
        replicas: highest.unwrap_or(0),
        is_quorum: false,
        kind: if is_removed {
            GroupKind::Removed
        } else {
            GroupKind::Leaving
        },
        template: fleet.groups.first()?.template.clone(),
    })
}

/// Whether the holder of a claim last reported that it has given up its role. It cannot write without a new claim,
/// although it appears out of reach while it stops.
fn was_demoted(claim: &Claim, observed: &Observed) -> bool {
    let seen = observed.instances.get(&claim.instance);
    let status = seen.and_then(InstanceObservation::last_status);
    status.is_some_and(|status| !status.role.is_primary() && status.epoch >= claim.epoch)
}
