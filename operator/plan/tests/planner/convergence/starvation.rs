//! CPU starvation: instances and the planner stall repeatedly, although nothing has failed.

use tandem_api::InstanceName;
use tandem_plan::detection::Testimony;
use tandem_plan::fleet::{Fleet, FleetPlan};
use tandem_plan::stalls::Stalls;

use super::chaos::make_plan;
use super::disturb::Dice;
use super::topology::{pair, star};
use super::world::{Scope, World};

const TICK_MS: u64 = 100;

impl World {
    /// Returns a resource with default timeouts and one replica per group, ready.
    fn formed(make: fn(serde_json::Value) -> Fleet) -> Self {
        let spec = serde_json::json!({"replicasPerMaster": 1, "failover": {"spreadDelayMs": 0}});
        let mut world = Self::new(make(spec));
        world.stalls = Some(Stalls::default());
        world.run_for(10_000);
        assert!(world.tick().unwrap().status.holds("Ready"));
        world
    }

    /// Lets one tick pass. Returns the plan, unless the planner is stalled.
    fn tick(&mut self) -> Option<FleetPlan> {
        self.advance(TICK_MS).unwrap();
        let is_catching_up = |stalls: &Stalls| stalls.is_catching_up(self.now, &self.fleet.timing);
        if self.now < self.planner_stalled_until || self.stalls.as_ref().is_some_and(is_catching_up)
        {
            return None;
        }
        let plan = make_plan(self, &self.observe()).unwrap();
        self.apply(&plan, Scope::Whole).unwrap();
        Some(plan)
    }

    fn run_for(&mut self, ms: u64) {
        for _ in 0..ms / TICK_MS {
            self.tick();
        }
    }

    fn stall(&mut self, name: &InstanceName, ms: u64) {
        self.instances.get_mut(name).unwrap().hung_until = self.now + ms;
    }

    /// Returns the master and the replica of the group with this index.
    fn group(&self, index: usize) -> [InstanceName; 2] {
        let group = &self.fleet.groups[index];
        let mut names = self.fleet.instances(group, None);
        names.sort_by_key(|name| *name != self.claims[&group.name].instance);
        names.try_into().unwrap()
    }

    fn epochs(&self) -> u64 {
        self.claims.values().map(|claim| claim.epoch.0).sum()
    }

    /// Returns the milliseconds until the next claim.
    fn time_to_claim(&mut self) -> u64 {
        let (begun, epochs) = (self.now, self.epochs());
        while self.epochs() == epochs {
            assert!(self.now < begun + 60_000, "no failover");
            self.tick();
        }
        self.now - begun
    }

    /// Returns the milliseconds that it takes to replace the master of a group if it hangs now.
    fn time_to_replace_hung(&mut self, index: usize) -> u64 {
        let [master, _] = self.group(index);
        self.stall(&master, 3_600_000);
        self.time_to_claim()
    }

    /// Stalls every process about every two seconds: mostly briefly, sometimes for four seconds. The stalls reach
    /// that length after `ramp_ms`. Returns the number of failovers, and of plans that were not ready.
    fn starve(&mut self, seed: u64, ramp_ms: u64, ms: u64) -> (u64, u64) {
        let mut dice = Dice(fastrand::Rng::with_seed(seed));
        let (begun, epochs, mut unready) = (self.now, self.epochs(), 0);
        while self.now < begun + ms {
            let percent = (100 * (self.now - begun)).checked_div(ramp_ms);
            let percent = percent.unwrap_or(100).min(100);
            let instances = self.instances.values_mut().map(|one| &mut one.hung_until);
            for until in instances.chain([&mut self.planner_stalled_until]) {
                if *until + 2 * TICK_MS < self.now && dice.one_in(20) {
                    let longest_ms = if dice.one_in(8) { 4000 } else { 1000 };
                    *until = self.now + dice.below(longest_ms) * percent / 100;
                }
            }
            unready += u64::from(self.tick().is_some_and(|plan| !plan.status.holds("Ready")));
        }
        (self.epochs() - epochs, unready)
    }
}

#[test]
fn sudden_cpu_starvation_causes_failovers_only_at_its_start() {
    // The first run outlasts the memory of stalls.
    for (seed, ms) in [(0, 250_000), (1, 10_000), (2, 10_000), (3, 10_000)] {
        let mut world = World::formed(if seed % 2 == 0 { pair } else { star });
        let (failovers, unready) = world.starve(seed, 0, 20_000);
        println!("seed {seed}: {failovers} failovers and {unready} unready plans at the beginning");
        let groups = world.fleet.groups.len() as u64;
        assert!(failovers <= groups, "seed {seed}: {failovers} failovers");
        assert_eq!(world.starve(seed + 100, 0, ms), (0, 0), "seed {seed}");
    }
}

#[test]
fn growing_cpu_starvation_causes_at_most_one_failover() {
    for seed in 0..4 {
        let mut world = World::formed(if seed % 2 == 0 { pair } else { star });
        let (failovers, unready) = world.starve(seed, 20_000, 30_000);
        println!("seed {seed}: {failovers} failovers and {unready} unready plans");
        assert!(failovers <= 1, "seed {seed}: {failovers} failovers");
    }
}

#[test]
fn cpu_starvation_causes_a_failover_storm_with_fixed_timeouts() {
    let mut world = World::formed(pair);
    world.stalls = None;
    let (failovers, _) = world.starve(0, 0, 60_000);
    println!("{failovers} failovers");
    assert!(failovers > 5, "{failovers} failovers");
}

#[test]
fn a_master_that_refuses_connections_gets_no_grace_period() {
    let calm_ms = World::formed(pair).time_to_replace_hung(0);
    let mut world = World::formed(pair);
    world.starve(0, 0, 30_000);
    world.run_for(5000);
    // The kubelet has not reported the exit yet.
    let [master, _] = world.group(0);
    world.stalls.as_mut().unwrap().refused(&master);
    assert!(world.time_to_replace_hung(0) <= calm_ms);
}

#[test]
fn the_backoff_is_bounded_stays_in_its_group_and_ends() {
    let calm_ms = World::formed(pair).time_to_replace_hung(0);
    let after_stalls_in_first_group = |count: usize, rest_ms: u64, hung_group: usize| {
        let mut world = World::formed(pair);
        let [_, replica] = world.group(0);
        for _ in 0..count {
            world.stall(&replica, 5000);
            world.run_for(6000);
        }
        world.run_for(rest_ms);
        world.time_to_replace_hung(hung_group)
    };
    assert_eq!(after_stalls_in_first_group(1, 0, 0), calm_ms + 1800);
    assert_eq!(after_stalls_in_first_group(5, 0, 0), calm_ms + 9000);
    assert_eq!(after_stalls_in_first_group(5, 0, 1), calm_ms);
    assert_eq!(after_stalls_in_first_group(5, 240_000, 0), calm_ms);
}

#[test]
fn instances_that_were_stalled_themselves_do_not_vote() {
    let mut world = World::formed(pair);
    let ([master, replica], [peer, its_replica]) = (world.group(0), world.group(1));
    world.stall(&master, 60_000);
    for name in [replica, peer, its_replica] {
        world.stall(&name, 5000);
    }
    world.run_for(5000);
    let resumed = world.now;
    let failover = std::iter::repeat_with(|| world.tick().unwrap())
        .take(100)
        .find_map(|plan| plan.groups[0].failover.clone());
    let votes = failover.unwrap().witnesses.into_iter();
    let votes = votes.filter(|witness| matches!(witness.testimony, Testimony::Dead { .. }));
    assert_eq!(votes.count(), 3);
    assert_eq!(world.now - resumed, world.fleet.timing.link_ms);
}

#[test]
fn a_planner_that_was_stalled_itself_does_not_vote() {
    let mut world = World::formed(pair);
    let ([master, _], epochs) = (world.group(0), world.epochs());
    world.planner_stalled_until = world.now + 5000;
    world.stall(&master, 5400);
    for _ in 0..100 {
        assert!(world.tick().is_none_or(|plan| plan.status.holds("Ready")));
    }
    assert_eq!(world.epochs(), epochs);
}
