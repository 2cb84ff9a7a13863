//! A run of the simulator: the instances take their roles, faults occur for a random number of steps, the world heals,
//! and the checkers examine the result. A sharded cluster has a world for each shard.

use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::report::Report;
use crate::sabotage::Sabotage;
use crate::settings::Settings;
use crate::world::World;
use tandem_link::Rule;
use tandem_proto::ShardId;
use tandem_sim::random::Random;
use tandem_support::tier;

/// The seeds from this one up to [`FIRST_ELECTING`] are sharded clusters.
pub(crate) const FIRST_SHARDED: u64 = 1_000_000_000;
/// The seeds from this one on add the faults that concern elections.
pub(crate) const FIRST_ELECTING: u64 = 2_000_000_000;
/// Time within which a world without faults has to converge. With the smallest batches, a full resync takes
/// 15 s, and each one can cause the next along a line of groups.
const HEALING_MS_MAX: u64 = 300_000;
/// Interval at which the simulated administrator repairs a world that does not converge.
const PATIENCE_MS: u64 = 4_000;

pub(crate) struct Run {
    worlds: Vec<World>,
    cluster: Option<Cluster>,
}

/// Returns the settings of a seed without running it.
pub(crate) fn settings(seed: u64) -> Settings {
    Settings::draw(seed, &mut Random::new(seed))
}

/// Runs a seed, and returns its trace with its result.
pub(crate) fn trace(seed: u64, sabotage: Sabotage) -> (String, Result<Report, Failure>) {
    let mut run = Run::new(seed, sabotage);
    for world in &mut run.worlds {
        world.trace = Some(String::new());
    }
    let ended = run.run();
    let mut lines: Vec<&str> = run
        .worlds
        .iter()
        .flat_map(|it| &it.trace)
        .flat_map(|it| it.lines())
        .collect();
    lines.sort_by_key(|line| line.split(' ').next());
    (format!("{:?}\n{}", settings(seed), lines.join("\n")), ended)
}

impl Run {
    pub(crate) fn new(seed: u64, sabotage: Sabotage) -> Self {
        let mut random = Random::new(seed);
        let settings = Settings::draw(seed, &mut random);
        if settings.shard.is_none() {
            let worlds = vec![World::new(settings, random, sabotage)];
            return Self {
                worlds,
                cluster: None,
            };
        }
        let shards = (0..random.pick(&[2, 2, 3]).min(settings.databases)).map(|number| {
            let settings = Settings {
                shard: Some(ShardId(number)),
                ..settings.clone()
            };
            World::new(settings, Random::new(random.bits()), sabotage)
        });
        let worlds = shards.collect();
        Self {
            worlds,
            cluster: Some(Cluster::new(settings.databases, random)),
        }
    }

    pub(crate) fn run(&mut self) -> Result<Report, Failure> {
        if self.worlds[0].settings.forms_first {
            self.converge()?;
        }
        if let Some(script) = self.worlds[0].settings.script {
            self.worlds[0].play(script)?;
        }
        for _ in 0..self.worlds[0].settings.steps {
            self.worlds.iter_mut().try_for_each(World::fault)?;
            if let Some(cluster) = &mut self.cluster {
                cluster.fault(&mut self.worlds)?;
            }
            self.step()?;
        }
        for world in &mut self.worlds {
            world.say(|| "healing".to_owned());
            world.pause_failover(false);
            for instance in &world.instances {
                instance.disk.fail_syncs(0);
                instance.disk.die_after(None);
            }
        }
        self.worlds[0].report.healing_steps = self.converge()?;
        for shard in 0..self.worlds.len() {
            let world = &mut self.worlds[shard];
            if !(0..world.instances.len()).all(|at| world.is_desired(at)) {
                for (group, count) in world.settings.groups.clone().into_iter().enumerate() {
                    world.scale(group, count);
                }
                self.converge()?;
            }
        }
        self.check()
    }

    fn check(&mut self) -> Result<Report, Failure> {
        for world in &mut self.worlds {
            world.check_promises()?;
            world.check()?;
        }
        self.check_ledgers()?;
        // This takes as long as the rest of a sharded run, and the other seeds cover it.
        if self.cluster.is_none() {
            self.worlds[0].check_restarts()?;
            self.check_ledgers()?;
        }
        let mut sum = Report::default();
        for world in &mut self.worlds {
            world.report.moves = world.history.routes.len().saturating_sub(1) as u64;
            world.report.answered = world.ledger.answered() as u64;
            sum.add(&world.report);
        }
        sum.partition_moves = self.cluster.as_ref().map_or(0, Cluster::moves);
        Ok(sum)
    }

    /// Checks that each instance has all acknowledged writes, together with the other shards.
    fn check_ledgers(&mut self) -> Result<(), Failure> {
        self.worlds.iter_mut().for_each(|it| it.ledger.close());
        for at in 0..self.worlds[0].instances.len() {
            let holders: Vec<_> = self.worlds.iter().map(|it| &it.instances[at]).collect();
            self.worlds
                .iter()
                .try_for_each(|it| it.check_ledger(&holders))?;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), Failure> {
        let ms = self.worlds[0].draw_step_ms();
        self.worlds.iter_mut().try_for_each(|it| it.step(ms))?;
        self.cluster
            .as_mut()
            .map_or(Ok(()), |it| it.step(&mut self.worlds))
    }

    /// Returns the time within which the run has to converge. A run without [`Rule::FirstMap`] is meant to use all of it,
    /// so the quick tier gives that one a fifth.
    fn healing_ms_max(&self) -> u64 {
        if self.worlds[0].sabotage == Sabotage::Without(Rule::FirstMap) {
            HEALING_MS_MAX / tier::stride() as u64
        } else if self.worlds[0].settings.sizes.chunk_bytes <= 100 {
            // The scan of a few long values then takes minutes, with one chunk in each step.
            3 * HEALING_MS_MAX
        } else {
            HEALING_MS_MAX
        }
    }

    /// Runs without faults until everything is equal. Returns the number of steps.
    fn converge(&mut self) -> Result<u64, Failure> {
        self.worlds.iter_mut().for_each(|it| it.is_healing = true);
        let begun_ms = self.worlds[0].now_ms;
        let (mut steps, mut repair_ms) = (0, begun_ms + PATIENCE_MS);
        let until_ms = begun_ms + self.healing_ms_max();
        while self.worlds[0].now_ms < until_ms {
            self.step()?;
            steps += 1;
            if self.cluster.as_ref().is_none_or(Cluster::is_settled)
                && self.worlds.iter().all(World::has_converged)
            {
                self.worlds.iter_mut().for_each(|it| it.is_healing = false);
                return Ok(steps);
            }
            if self.worlds[0].now_ms >= repair_ms {
                self.worlds.iter_mut().for_each(World::repair);
                repair_ms += PATIENCE_MS;
            }
        }
        let states = self
            .cluster
            .iter()
            .map(Cluster::describe)
            .chain(self.worlds.iter().map(World::describe));
        Err(Failure::new("no convergence", states.collect::<String>()))
    }
}
