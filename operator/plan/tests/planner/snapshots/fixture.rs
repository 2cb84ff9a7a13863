//! Builds the input of a plan from a few lines of YAML.
//!
//! ```yaml
//! spec: {replicasPerMaster: 1}
//! claims: {a: {epoch: 1, instance: dm-a-0}}
//! services: {dm-rw: [dm-a-0]}
//! instances:
//!   dm-a-0: {exited: 5, role: double_master, epoch: 1, holds: {1: 100, 2: 40}}
//!   dm-a-1: {role: replica, epoch: 1, follows: dm-a-0, holds: {1: 99, 2: 40}}
//! ```

mod instance;

pub(crate) use instance::answering;
use instance::{InstanceFixture, NOW_MS, RUNNING_MS, key, observation, server_id};

use std::collections::BTreeMap;

use serde::Deserialize;
use tandem_api::double_master::ServerIds;
use tandem_api::{
    DoubleMaster, DoubleMasterSpec, GroupName, HubCluster, HubClusterSpec, InstanceName,
    ServiceName, SingleMaster, SingleMasterSpec,
};
use tandem_plan::claim::FailedPromotion;
use tandem_plan::electorate::Electorate;
use tandem_plan::fleet::FleetPlan;
use tandem_plan::placement::{FreeNode, Room};
use tandem_plan::{Attempt, Claim, Kind, Observed, Obstacle, Request, VolumeIdentity};
use tandem_proto::Epoch;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fixture<S> {
    /// Whether the resource is a shard.
    #[serde(default)]
    shard: bool,
    spec: Option<S>,
    #[serde(default)]
    claims: BTreeMap<GroupName, ClaimFixture>,
    #[serde(default)]
    services: BTreeMap<ServiceName, Vec<InstanceName>>,
    #[serde(default)]
    attempts: BTreeMap<String, Attempt>,
    #[serde(default)]
    instances: BTreeMap<InstanceName, InstanceFixture>,
    #[serde(default)]
    requests: Vec<Request>,
    #[serde(default)]
    retained: BTreeMap<InstanceName, VolumeIdentity>,
    #[serde(default)]
    since_routed_ms: BTreeMap<InstanceName, u64>,
    #[serde(default)]
    since_slot_routed_ms: BTreeMap<InstanceName, u64>,
    #[serde(default)]
    obstacles: Vec<Obstacle>,
    /// Nodes with room for slot `a`, each with its zone.
    #[serde(default)]
    free: BTreeMap<String, Option<String>>,
    /// The conditions that were published last.
    #[serde(default)]
    conditions: Vec<tandem_api::Condition>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ClaimFixture {
    epoch: Epoch,
    instance: InstanceName,
    #[serde(default = "minute")]
    age: u64,
    #[serde(default)]
    by_silence: bool,
    from: Option<InstanceName>,
    #[serde(default)]
    passed: Vec<FailedPromotion>,
    /// The instances that vote with their first data directory, in quorum mode.
    voters: Option<Vec<InstanceName>>,
}

fn electorate(voters: &[InstanceName]) -> Electorate {
    let seats = voters
        .iter()
        .map(|name| (name.clone(), name.as_str().into()));
    Electorate {
        version: 1,
        seats: seats.collect(),
        ..Electorate::default()
    }
}

fn minute() -> u64 {
    RUNNING_MS
}

/// Returns the plan for a fixture of a `DoubleMaster`.
pub(crate) fn plan_of(yaml: &str) -> FleetPlan {
    edited_pair_plan_of(yaml, |_| ())
}

/// Returns the plan for a fixture of a `DoubleMaster`, after `edit` has changed the observations.
pub(crate) fn edited_pair_plan_of(yaml: &str, edit: impl FnOnce(&mut Observed)) -> FleetPlan {
    let mut fixture: Fixture<DoubleMasterSpec> = serde_saphyr::from_str(yaml).expect("a fixture");
    let spec = fixture.spec.take();
    let mut spec = spec.unwrap_or_else(|| serde_json::from_str("{}").expect("defaults"));
    spec.server_ids.get_or_insert(ServerIds { a: 1, b: 2 });
    plan_for(&DoubleMaster::new("dm", spec), fixture, edit)
}

/// Returns the plan for a fixture of a `HubCluster`, as text.
pub(crate) fn hub_text_of(yaml: &str) -> String {
    hub_plan_of(yaml, |_| ()).to_string()
}

/// Returns the plan for a fixture of a `HubCluster`, after `edit` has changed the observations.
pub(crate) fn hub_plan_of(yaml: &str, edit: impl FnOnce(&mut Observed)) -> FleetPlan {
    let mut fixture: Fixture<HubClusterSpec> = serde_saphyr::from_str(yaml).expect("a fixture");
    let spec = fixture.spec.take().expect("members");
    plan_for(&HubCluster::new("shop", spec), fixture, edit)
}

/// Returns the plan for a fixture of a `SingleMaster`.
pub(crate) fn single_plan_of(yaml: &str) -> FleetPlan {
    edited_plan_of(yaml, |_| ())
}

/// Returns the plan for a fixture of a `SingleMaster`, after `edit` has changed the observations.
pub(crate) fn edited_plan_of(yaml: &str, edit: impl FnOnce(&mut Observed)) -> FleetPlan {
    let mut fixture: Fixture<SingleMasterSpec> = serde_saphyr::from_str(yaml).expect("a fixture");
    let spec = fixture.spec.take().expect("a specification");
    plan_for(&SingleMaster::new("sm", spec), fixture, edit)
}

fn plan_for<K: Kind, S>(
    object: &K,
    fixture: Fixture<S>,
    edit: impl FnOnce(&mut Observed),
) -> FleetPlan {
    let mut valid = object.validate().expect("a valid specification");
    if fixture.shard {
        valid.config.insert("cluster-enabled".into(), "yes".into());
    }
    let drawn = valid
        .groups
        .iter_mut()
        .filter(|group| group.is_id_generated);
    for group in drawn {
        (group.server_id, group.is_id_generated) = (server_id(group.name.as_str()), false);
    }
    let free = fixture.free.into_iter();
    let free = free.map(|(name, zone)| FreeNode { name, zone });
    let instances = fixture.instances.iter();
    let informed = instances.filter(|(_, it)| it.neighbours.is_none());
    let informed: Vec<InstanceName> = informed.map(|(name, _)| name.clone()).collect();
    let mut observed = Observed {
        instances: fixture
            .instances
            .into_iter()
            .map(|(name, fixture)| {
                let seen = observation(&name, fixture);
                (name, seen)
            })
            .collect(),
        claims: fixture
            .claims
            .into_iter()
            .map(|(group, claim)| {
                let at_ms = NOW_MS - claim.age;
                (
                    group,
                    Claim {
                        epoch: claim.epoch,
                        instance: claim.instance,
                        at_ms,
                        by_silence: claim.by_silence,
                        from: claim.from,
                        passed: claim.passed,
                        electorate: claim.voters.as_deref().map(electorate),
                    },
                )
            })
            .collect(),
        services: fixture.services,
        room: [(GroupName::a(), Room::Nodes(free.collect()))].into(),
        shard_groups: Vec::new(),
        is_filled_remotely: false,
        attempts: fixture
            .attempts
            .into_iter()
            .map(|(step, attempt)| (key(&step), attempt))
            .collect(),
        requests: fixture.requests,
        retained: fixture.retained,
        unmerged: Vec::new(),
        since_routed_ms: fixture.since_routed_ms,
        since_slot_routed_ms: fixture.since_slot_routed_ms,
        obstacles: fixture.obstacles,
    };
    edit(&mut observed);
    tell_addresses(&mut observed, &informed);
    let plan = K::plan(&valid, &observed, &fixture.conditions, NOW_MS);
    assert_eq!(plan.violations(&observed), Vec::<String>::new(), "{plan}");
    plan
}

/// Gives these instances the addresses of all.
fn tell_addresses(observed: &mut Observed, names: &[InstanceName]) {
    let all = observed.instances.values();
    let entries =
        all.filter_map(|it| Some((it.last_status()?.instance_id.clone(), it.address.clone())));
    let addresses: BTreeMap<_, _> = entries.collect();
    for name in names {
        if let Some(answer) = observed
            .instances
            .get_mut(name)
            .and_then(|it| it.answer.as_mut())
        {
            answer.status.neighbours.clone_from(&addresses);
        }
    }
}

/// Returns the plan for a fixture of a `DoubleMaster`, as text.
pub(crate) fn text_of(yaml: &str) -> String {
    plan_of(yaml).to_string()
}
