//! The fault driver for power cuts. A seed draws a resource with default settings, and its disk. In each round, the
//! operator and all instances lose power together while clients write.
//!
//! The variables are those of the other driver.

mod joint;
mod machine;

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fastrand::Rng;
use serde_json::{Value, json};
use tandem_e2e::story::{Ledger, Story};
use tandem_support::child;
use tandem_support::slow_disk::SlowDisk;

use super::disk::Disk;
use super::world::{Kind, World};
use super::{check, check_writes, seeds, start, start_writers};
use joint::{JointWriters, Load, Written};
use machine::Machine;

/// One seed for each kind of resource.
pub(super) const SEEDS: [u64; 4] = [0, 1, 2, 3];
const ROUNDS: [Load; 4] = [Load::Joint, Load::Plain, Load::Joint, Load::Plain];
/// The longest time from the last large write to a cut.
const CUT_DELAY_MAX: Duration = Duration::from_secs(2);
/// The longest time from a boot to a cut that interrupts the recovery, without that of the syncs.
const RECOVERY_MAX: Duration = Duration::from_secs(2);
const RECOVERY_SYNCS: u32 = 30;

/// Runs the body of the current test where it can mount disks and replace the boot id.
fn with_own_mounts(body: impl FnOnce(&Story)) {
    let story = Story::alone();
    if child::is_child() {
        body(&story);
    } else {
        child::pass_as_root_with_own_mounts();
    }
}

#[test]
#[ignore = "slow, and needs a mount namespace"]
fn random_power_cuts_lose_nothing() {
    with_own_mounts(|story| seeds::play_requested(story, &SEEDS, play));
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_default_quorum_loses_nothing_in_power_cuts() {
    with_own_mounts(|story| {
        play_on(story, SEEDS[0], Kind::Quorum, json!({}), &ROUNDS[..2]).unwrap();
    });
}

/// Shows that a cut loses the page cache.
#[test]
#[ignore = "slow, and needs a mount namespace"]
fn a_quorum_that_syncs_every_second_loses_writes_in_power_cuts() {
    with_own_mounts(|story| {
        let spec = json!({"config": {"appendfsync": "everysec"}});
        let error = play_on(story, SEEDS[0], Kind::Quorum, spec, &[Load::Plain; 4]).unwrap_err();
        let text = format!("{error:#}");
        story.says(&text);
        let losses = [" differences on ", " has [false, false] "];
        assert!(losses.iter().any(|it| text.contains(it)), "{text}");
    });
}

fn play(story: &Story, seed: u64) -> Result<()> {
    let kind = [Kind::Quorum, Kind::Shards, Kind::Pair, Kind::Hub][(seed % 4) as usize];
    let spec = match kind {
        Kind::Hub => json!({"members": [{"name": "a"}, {"name": "b"}]}),
        _ => json!({}),
    };
    play_on(story, seed, kind, spec, &ROUNDS)
}

fn play_on(story: &Story, seed: u64, kind: Kind, spec: Value, rounds: &[Load]) -> Result<()> {
    let mut world = World::prepare(kind, spec, Disk::of(seed))?;
    story.says(format_args!("seed {seed}: {world}"));
    let mut run = Run {
        machine: Machine::boot(&world.local().data())?,
        random: Rng::with_seed(seed),
        ledgers: world.tags().iter().map(|_| Ledger::default()).collect(),
        joint: Written::default(),
        world,
    };
    SlowDisk::enter(run.world.disk.sync_time)?;
    start(&mut run.world).with_context(|| format!("the start; {}", run.world.keep_logs()))?;
    for (number, load) in rounds.iter().enumerate() {
        let begun = story.elapsed();
        run.round(number, *load)
            .with_context(|| format!("round {number}, {load:?}; {}", run.world.keep_logs()))?;
        story.says(format_args!(
            "{load:?}: healed, {:.0?}, with {} acknowledged writes, and {}",
            story.elapsed().saturating_sub(begun),
            run.ledgers.iter().map(Ledger::acknowledged).sum::<u64>(),
            run.joint
        ));
    }
    Ok(())
}

struct Run {
    // Dropped first, because its disk is mounted in the directory of the resource.
    machine: Machine,
    world: World,
    random: Rng,
    ledgers: Vec<Ledger>,
    joint: Written,
}

impl Run {
    fn round(&mut self, number: usize, load: Load) -> Result<()> {
        let writers = start_writers(&self.world, number)?;
        // Shards have no `SELECT`. Their partitions are databases, and each has a writer.
        let entrances = match self.world.kind {
            Kind::Shards => Vec::new(),
            _ => self.world.entrances("")?,
        };
        let joint = JointWriters::start(number, load, &entrances, &mut self.random.fork())?;
        self.world.add_data(&mut self.random.fork())?;
        self.cut_within(CUT_DELAY_MAX)?;
        while self.random.u8(..3) == 0 {
            self.cut_within(RECOVERY_MAX + self.world.disk.sync_time * RECOVERY_SYNCS)?;
        }
        check::heals(&self.world, false)?;
        joint.finish(&mut self.joint)?;
        check_writes(&self.world, number, writers, &mut self.ledgers)?;
        let units = self.world.units()?;
        self.joint.check(&units[0].report.instances()?)
    }

    /// Cuts the power at a random moment, and starts the runtime again.
    fn cut_within(&mut self, limit: Duration) -> Result<()> {
        sleep(limit.mul_f64(self.random.f64()));
        let keeps_journal = self.random.bool();
        self.machine.cut_power(self.world.local(), keeps_journal)?;
        self.world.local().start_runtime(false)
    }
}
