//! The fault driver. A seed draws a resource, its features, its disk, and a sequence of faults and edits, which it plays
//! on real processes under load. After each round, the resource must have healed by itself, with a status that was
//! true, and with every acknowledged write on every instance.
//!
//! `TANDEM_DRIVER_SEED` plays one seed, which fixes the choices but not their timing. `TANDEM_DRIVER_MINUTES` plays
//! fresh seeds for that long. A failure prints its seed and where its logs are.

mod ageing;
mod archive;
mod check;
mod disk;
mod fault;
mod power;
mod seeds;
mod sites;
mod world;

use std::time::Duration;

use anyhow::{Context as _, Result};
use fastrand::Rng;
use tandem_e2e::driver::modules;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::{Ledger, Story, Writers};
use tandem_support::child;
use tandem_support::slow_disk::SlowDisk;

use archive::Archiver;
use fault::Fault;
use world::{Kind, World};

/// One seed for each kind of resource. That of the pair damages a master that has no replica and has purged its log.
/// The last one begins from aged volumes.
const SEEDS: [u64; 5] = [0, 956_223_757, 3, 4, 6];
const ROUNDS: usize = 4;
const PACE: Pace = Pace {
    pause: Duration::from_millis(10),
    timeout: Duration::from_secs(2),
};

#[test]
#[ignore = "slow, and needs a mount namespace"]
fn random_faults_heal_without_a_person() {
    if !child::is_child() {
        let _story = Story::alone();
        return child::pass_with_own_mounts();
    }
    seeds::play_requested(&Story::alone(), &SEEDS, play);
}

#[test]
fn the_fixed_seeds_have_quick_disks() {
    for seed in SEEDS.into_iter().chain(sites::SEEDS).chain(power::SEEDS) {
        let time = disk::Disk::of(seed).sync_time;
        assert!(time < Duration::from_millis(3), "seed {seed}: {time:?}");
    }
}

fn play(story: &Story, seed: u64) -> Result<()> {
    let mut random = Rng::with_seed(seed);
    let mut world = World::draw(seed, &mut random)?;
    let has_archive = world.kind == Kind::Shards || random.u8(..3) == 0;
    story.says(format_args!("seed {seed}: {world}, archive: {has_archive}"));
    let disk = SlowDisk::enter(world.disk.sync_time)?;
    start(&mut world).with_context(|| format!("the start; {}", world.keep_logs()))?;
    if world.is_aged {
        // The checkpoints would take hours on the slowest disk.
        disk.set_sync_time(Duration::ZERO);
        ageing::age(&mut world, &mut random.fork())
            .with_context(|| format!("ageing; {}", world.keep_logs()))?;
        disk.set_sync_time(world.disk.sync_time);
    }
    let archiver = has_archive
        .then(|| Archiver::start(world.entrances(&world.tags()[0])?[0]))
        .transpose()?;
    let mut ledgers: Vec<Ledger> = world.tags().iter().map(|_| Ledger::default()).collect();
    for number in 0..ROUNDS {
        let fault = Fault::draw(&world, &mut random);
        let begun = story.elapsed();
        round(&mut world, number, fault, &mut ledgers, &mut random.fork())
            .with_context(|| format!("round {number}, {fault:?}; {}", world.keep_logs()))?;
        story.says(format_args!(
            "{fault:?}: healed, {:.0?}",
            story.elapsed().saturating_sub(begun)
        ));
    }
    archiver.map_or(Ok(()), |it| {
        it.check(&ledgers, &world.tags()[0], ROUNDS - 1)
            .with_context(|| world.keep_logs())
    })
}

fn start(world: &mut World) -> Result<()> {
    world.local().start_runtime(false)?;
    check::heals(world, true)?;
    world.wait_until_settled()
}

fn round(
    world: &mut World,
    number: usize,
    fault: Fault,
    ledgers: &mut [Ledger],
    random: &mut Rng,
) -> Result<()> {
    world.add_data(random)?;
    let writers = start_writers(world, number)?;
    let user = (world.kind == Kind::Shards)
        .then(|| replace_user(world, number))
        .transpose()?;
    fault.play(world, random)?;
    check::heals(world, false)?;
    check_writes(world, number, writers, ledgers)?;
    user.map_or(Ok(()), |name| check::has_only_user(world, &name))
}

/// Starts the writers of each tag, and waits until they are served.
fn start_writers(world: &World, round: usize) -> Result<Vec<Writers>> {
    let mut writers = Vec::new();
    for tag in world.tags() {
        let entrances = world.entrances(&tag)?;
        modules::write(entrances[0], &tag, round)?;
        let one = Writers::start(&format!("{tag}r{round}-"), &entrances, 1, PACE);
        one.wait_for_more(world.disk.warm_up_writes())?;
        writers.push(one);
    }
    Ok(writers)
}

/// Stops the writers, and fails unless every instance has the acknowledged writes of all rounds.
fn check_writes(
    world: &World,
    round: usize,
    writers: Vec<Writers>,
    ledgers: &mut [Ledger],
) -> Result<()> {
    for (writers, ledger) in writers.into_iter().zip(&mut *ledgers) {
        ledger.merge(writers.finish()?);
    }
    check::heals(world, true)?;
    for (tag, ledger) in world.tags().iter().zip(&*ledgers) {
        let instances = world.unit_of(tag)?.report.instances()?;
        ledger.check_all(&instances)?;
        instances
            .iter()
            .try_for_each(|it| modules::check(*it, tag, round))?;
    }
    Ok(())
}

/// Replaces the user of the previous round in one shard, and returns the new name.
fn replace_user(world: &World, round: usize) -> Result<String> {
    let (at, name) = (
        world.entrances(&world.tags()[round])?[0],
        format!("round-{round}"),
    );
    at.ask::<()>(&[
        "ACL",
        "DELUSER",
        &format!("round-{}", round.saturating_sub(1)),
    ])?;
    at.ask::<()>(&["ACL", "SETUSER", &name]).map(|()| name)
}
