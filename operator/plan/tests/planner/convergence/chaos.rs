//! One seeded run: a period of random faults, then a calm period after which the resource must have recovered.

use std::collections::{BTreeMap, BTreeSet};

use tandem_api::instances::Maintenance;
use tandem_api::{DoubleMaster, HubCluster, InstanceName};
use tandem_plan::fleet::{Fleet, FleetPlan};
use tandem_plan::stalls::Stalls;
use tandem_plan::state::State;
use tandem_plan::{Kind as _, Observed};

use super::blindness::check_harmless;
use super::disturb::{Dice, Disturbances, disturb};
use super::world::{Origin, Scope, World};

const TICK_MS: u64 = 100;
const CHAOS_TICKS: u64 = 150;
const CALM_TICKS: u64 = 800;

/// Longest time that `-rw` may lack a target although a primary is available and all witnesses answer: detection plus
/// the failover cooldown.
const RW_OUTAGE_MS_MAX: u64 = 4000;

/// Runs one seed on the fleet that `make` builds from a specification.
pub(crate) fn run(seed: u64, make: fn(serde_json::Value) -> Fleet) -> Result<(), String> {
    let mut dice = Dice(fastrand::Rng::with_seed(seed));
    let replicas = dice.below(3);
    let spread_delay_ms = 3000 * dice.below(2);
    let mut world = World::new(make(serde_json::json!({
        "replicasPerMaster": replicas,
        "failover": { "spreadDelayMs": spread_delay_ms },
    })));
    world.lingers = dice.one_in(2);
    if world.lingers {
        world.route_delay_ms = 1000 * dice.below(6);
    }
    world.shift = dice.below(3);
    let disturbances = Disturbances {
        user_actions: !dice.one_in(4),
        faults: !dice.one_in(4),
    };
    world.stalls = (seed % 2 == 1).then(Stalls::default);
    let mut rw_outage_ms = 0;
    let mut late: Option<FleetPlan> = None;
    let mut written: BTreeMap<Origin, u64> = BTreeMap::new();
    for tick in 0..CHAOS_TICKS + CALM_TICKS {
        let is_chaos = tick < CHAOS_TICKS;
        if is_chaos {
            disturb(&mut world, &mut dice, disturbances);
        }
        if tick == CHAOS_TICKS {
            end_faults(&mut world);
        }
        let at = |error: String| format!("at {}: {error}", world_time(tick));
        world.advance(TICK_MS).map_err(at)?;
        note_writes(&world, &mut written);
        let observed = world.observe();
        let planned = make_plan(&world, &observed)?;
        check_plan(&planned, &observed)?;
        let at = |error: String| format!("at {}: {error}\n{planned}", world_time(tick));
        check_harmless(&world, &observed, &planned).map_err(at)?;
        if is_chaos && dice.one_in(12) {
            // The planner dies after its claims.
            world.apply(&planned, Scope::ClaimsOnly).map_err(at)?;
        } else {
            world.apply(&planned, Scope::Whole).map_err(at)?;
        }
        if is_chaos && let Some(plan) = late.take_if(|_| dice.one_in(3)) {
            // A second planner was slow, and executes a stale plan.
            world.apply(&plan, Scope::Whole)?;
        }
        if is_chaos && late.is_none() && dice.one_in(10) {
            late = Some(planned);
        }
        rw_outage_ms = if is_rw_down(&world) {
            rw_outage_ms + TICK_MS
        } else {
            0
        };
        if rw_outage_ms > RW_OUTAGE_MS_MAX + longest_grace_ms(&observed) {
            let plan = make_plan(&world, &world.observe())?;
            return Err(format!(
                "at {}: -rw has no target\n{plan}",
                world_time(tick)
            ));
        }
        if let Some(error) = world.epoch_conflict() {
            return Err(format!("at {}: {error}", world_time(tick)));
        }
    }
    check_recovered(&world, &written)
}

fn longest_grace_ms(observed: &Observed) -> u64 {
    let all = observed.instances.values();
    all.map(|seen| seen.allowance.grace_ms).max().unwrap_or(0)
}

fn world_time(tick: u64) -> String {
    format!("{} ms", tick * TICK_MS)
}

/// Ends all faults, and makes every instance that ever existed desired again.
fn end_faults(world: &mut World) {
    world.fleet.maintenance = Maintenance::default();
    world.revision += world.revision % 2;
    let most = world.instances.keys().map(InstanceName::ordinal).max();
    for group in &mut world.fleet.groups {
        group.replicas = most.unwrap_or(0).max(group.replicas);
    }
    for instance in world.instances.values_mut() {
        instance.cordoned_until = 0;
        instance.promotable_from = 0;
    }
}

/// Whether `-rw` has no writable target although one exists and all other instances answer.
fn is_rw_down(world: &World) -> bool {
    let target = world
        .services
        .iter()
        .find(|(name, _)| name.as_str() == "dm-rw")
        .and_then(|(_, targets)| targets.first());
    let writes = |name: &InstanceName| {
        let instance = &world.instances[name];
        world.takes_clients(name)
            && world.is_up(name)
            && instance.role.is_primary()
            && world.claim_is(name, instance.epoch)
    };
    let known = || {
        let all = world.instances.keys();
        all.filter(|name| world.fleet.group_of(name).is_some())
    };
    let others = || known().filter(|name| Some(*name) != target);
    let all_answer = others().all(|name| world.answers(name));
    !target.is_some_and(writes) && all_answer && others().any(writes)
}

pub(crate) fn make_plan(world: &World, observed: &Observed) -> Result<FleetPlan, String> {
    let plan = match world.fleet.hub() {
        Some(_) => HubCluster::plan,
        None => DoubleMaster::plan,
    };
    let first = plan(&world.fleet, observed, &[], world.now);
    let second = plan(&world.fleet, observed, &[], world.now);
    if first == second {
        Ok(first)
    } else {
        Err("the same input gave two plans".into())
    }
}

fn check_plan(plan: &FleetPlan, observed: &Observed) -> Result<(), String> {
    let violations = plan.violations(observed);
    if violations.is_empty() {
        Ok(())
    } else {
        Err(format!("{}:\n{plan}", violations.join("; ")))
    }
}

fn note_writes(world: &World, written: &mut BTreeMap<Origin, u64>) {
    for (origin, high) in world.instances.values().flat_map(|instance| &instance.data) {
        let most = written.entry(*origin).or_insert(0);
        *most = (*most).max(*high);
    }
}

fn check_recovered(world: &World, written: &BTreeMap<Origin, u64>) -> Result<(), String> {
    let observed = world.observe();
    let plan = make_plan(world, &observed)?;
    let wanted = world.fleet.groups.iter().map(|group| group.replicas);
    let is_complete = plan.groups.len() == world.fleet.groups.len();
    let is_healthy = is_complete
        && plan.groups.iter().zip(wanted).all(|(group, wanted)| {
            matches!(group.state, State::Serving { .. })
                && group.followers.len() == usize::from(wanted)
                && group.not_following.is_empty()
                && group.paired
        });
    let is_served = plan.services.values().all(|targets| !targets.is_empty());
    if !plan.is_idle() || !is_healthy || !is_served || plan.services != observed.services {
        return Err(format!("not recovered:\n{plan}"));
    }
    if plan.status.conditions.iter().any(|condition| {
        let is_bad_when_true = matches!(condition.kind.as_str(), "Progressing" | "FailoverBlocked");
        // This world places its pods at random.
        let is_exposed = condition.message.starts_with("Writes stop if node");
        (condition.status.as_str() == "True") == is_bad_when_true && !is_exposed
    }) {
        return Err(format!("conditions: {:?}", plan.status.conditions));
    }
    let mut groups = world.fleet.groups.iter().zip(&plan.status.groups);
    if groups.any(|(spec, status)| spec.is_quorum && status.elections != "Automatic") {
        return Err(format!("a quorum does not elect:\n{plan}"));
    }
    let primaries = || plan.groups.iter().filter_map(|group| group.state.serving());
    let nodes: BTreeSet<String> = primaries().map(|primary| world.node(primary)).collect();
    let has_free_node = plan.groups.iter().any(|group| {
        let primary = group.state.serving().map(|primary| world.node(primary));
        let sharing = primaries().filter(|other| Some(world.node(other)) == primary);
        let mut followers = group.followers.iter();
        sharing.count() > 1 && followers.any(|name| !nodes.contains(&world.node(name)))
    });
    if world.fleet.timing.spread_delay_ms > 0 && has_free_node {
        return Err(format!("masters share one of the nodes {nodes:?}:\n{plan}"));
    }
    // Writes continue, so replicas and peers may lag a few records behind an active origin.
    for (name, instance) in &world.instances {
        if instance.running_since.is_none() {
            continue;
        }
        for (origin, high) in written {
            let held = instance.data.get(origin).copied().unwrap_or(0);
            if held + 3 < *high {
                return Err(format!(
                    "{name} holds {held} of {high} records of {origin:?}"
                ));
            }
        }
    }
    Ok(())
}
