//! Faults and user actions.

use tandem_api::InstanceName;
use tandem_plan::{Request, RequestKind};
use tandem_proto::status::{LinkKind, LinkState, Role};

use super::topology::change_members;
use super::world::{Instance, World};

/// Length of a hang that outlasts a run.
const HANG_MS_MAX: u64 = 1_000_000;

/// A seeded source of random choices.
pub(crate) struct Dice(pub(crate) fastrand::Rng);

impl Dice {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0.u64(..bound)
    }

    pub(crate) fn one_in(&mut self, chance: u64) -> bool {
        self.below(chance) == 0
    }

    fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len() as u64) as usize]
    }
}

/// The kinds of disturbance that a run includes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Disturbances {
    pub(crate) user_actions: bool,
    pub(crate) faults: bool,
}

/// Applies a random fault and a random user action, each of which may be none.
pub(crate) fn disturb(world: &mut World, dice: &mut Dice, disturbances: Disturbances) {
    let names: Vec<InstanceName> = world.instances.keys().cloned().collect();
    if names.is_empty() {
        return;
    }
    let name = dice.pick(&names).clone();
    if disturbances.faults {
        fault(world, dice, &names, &name);
    }
    if disturbances.user_actions {
        user_actions(world, dice, &names, &name);
    }
}

fn fault(world: &mut World, dice: &mut Dice, names: &[InstanceName], name: &InstanceName) {
    match dice.below(60) {
        0..=2 => world.kill(name),
        3..=5 => hang(world, name, 100 + dice.below(6000)),
        6 => {
            // A whole group at once.
            let group = dice.pick(&world.fleet.groups).name.clone();
            for name in names.iter().filter(|name| name.group() == group.as_str()) {
                world.kill(name);
            }
        }
        7 => {
            if let Some(instance) = world.instances.get_mut(name) {
                for link in instance
                    .links
                    .values_mut()
                    .filter(|l| l.kind == LinkKind::Peer)
                {
                    link.state = LinkState::LostPlace;
                }
            }
        }
        8 if dice.one_in(4) => names.iter().for_each(|name| world.kill(name)),
        9 => {
            let from = world.now + 100 + dice.below(9000);
            if let Some(instance) = world.instances.get_mut(name) {
                instance.promotable_from = from;
            }
        }
        10 if dice.one_in(2) => world.replace_planner(),
        // Only a restart ends this hang. That of an instance that is starting would take longer than a run.
        11 if dice.one_in(4) && has_started(&world.instances[name]) => {
            hang(world, name, HANG_MS_MAX);
        }
        12 if dice.one_in(2) => blind(world, dice, names, name),
        _ => {}
    }
}

/// Whether the planner knows that an instance has started. A voter can find its role before that.
fn has_started(instance: &Instance) -> bool {
    let answered_at = instance.answer.as_ref().map(|(_, at)| *at);
    instance.role != Role::Waiting
        && (instance.quorum.is_none() || answered_at > instance.running_since)
}

fn hang(world: &mut World, name: &InstanceName, length_ms: u64) {
    let now = world.now;
    let running = world.instances.get_mut(name);
    if let Some(instance) = running.filter(|it| it.running_since.is_some()) {
        instance.hung_until = now + length_ms;
    }
}

/// Cuts the planner off from an instance, its node, its group or all instances, often for longer than `restartHungMs`.
fn blind(world: &mut World, dice: &mut Dice, names: &[InstanceName], name: &InstanceName) {
    let until = world.now + 500 + dice.below(25_000);
    let extent = dice.below(4);
    for other in names {
        let is_hit = match extent {
            0 => other == name,
            1 => world.node(other) == world.node(name),
            2 => other.group() == name.group(),
            _ => true,
        };
        if is_hit {
            world.unseen_until.insert(other.clone(), until);
        }
    }
}

fn user_actions(world: &mut World, dice: &mut Dice, names: &[InstanceName], name: &InstanceName) {
    match dice.below(90) {
        0..=2 => {
            let until = world.now + 500 + dice.below(8000);
            // Cordons a random set of instances, as if they shared a node.
            for name in names {
                if dice.one_in(2)
                    && let Some(instance) = world.instances.get_mut(name)
                {
                    instance.cordoned_until = until;
                }
            }
        }
        3..=5 => {
            let now = world.now;
            if let Some(instance) = world.instances.get_mut(name)
                && instance.running_since.is_some()
            {
                instance.ends_at.get_or_insert(now + 2000);
            }
        }
        6 => world.revision += 1,
        7 => world.revision += 2 - world.revision % 2,
        8 => {
            let replicas = dice.below(3) as u8;
            for group in &mut world.fleet.groups {
                group.replicas = replicas + u8::from(group.is_quorum);
            }
        }
        9..=12 => ask(world, dice, name),
        13 => change_members(world),
        14 | 15 => world.fleet.maintenance.fenced.push(name.to_string()),
        16 => world.fleet.maintenance.fenced.clear(),
        17 => world.fleet.maintenance.hibernate = dice.one_in(4),
        18 => world.fleet.maintenance.pause_failover ^= true,
        _ => {}
    }
}

fn ask(world: &mut World, dice: &mut Dice, name: &InstanceName) {
    let slot = dice.pick(&world.fleet.groups).name.clone();
    let (kind, text) = match dice.below(4) {
        0 => (RequestKind::Switchover, slot.to_string()),
        1 => (RequestKind::Switchover, format!("{slot}={name}")),
        2 => (RequestKind::Failover, slot.to_string()),
        _ => (RequestKind::Resync, name.to_string()),
    };
    world.requests.retain(|request| request.kind != kind);
    world.requests.push(Request { kind, text });
}
