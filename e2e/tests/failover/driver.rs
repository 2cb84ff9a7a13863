//! The fault driver. A seed draws a resource, its features, and a sequence of faults and edits, which it plays on real
//! processes under load. After each round, the resource must have healed by itself, with a status that was true, and
//! with every acknowledged write on every instance.
//!
//! `TANDEM_DRIVER_SEED` plays one seed, which fixes the choices but not their timing. `TANDEM_DRIVER_MINUTES` plays
//! fresh seeds for that long. A failure prints its seed and where its logs are.

mod ageing;
mod archive;
mod check;
mod fault;
mod sites;
mod world;

use std::time::Duration;

use anyhow::{Context as _, Result};
use fastrand::Rng;
use tandem_e2e::driver::{Seeds, modules};
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::{Ledger, Story, Writers};
use tandem_support::child;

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
    let story = Story::alone();
    let seeds = Seeds::from_environment().unwrap().or(SEEDS.to_vec());
    let has_failed = |seed: &u64| {
        // Ports are free again only when their thread has ended.
        let played = std::thread::scope(|scope| scope.spawn(|| play(&story, *seed)).join());
        let failure = played.unwrap().err();
        failure
            .inspect(|error| story.says(format_args!("seed {seed} FAILED: {error:#}")))
            .is_some()
    };
    let failed: Vec<u64> = seeds.filter(has_failed).collect();
    assert!(
        failed.is_empty(),
        "repeat with TANDEM_DRIVER_SEED, one of {failed:?}"
    );
}

fn play(story: &Story, seed: u64) -> Result<()> {
    let mut random = Rng::with_seed(seed);
    let mut world = World::draw(seed, &mut random)?;
    let has_archive = world.kind == Kind::Shards || random.u8(..3) == 0;
    story.says(format_args!("seed {seed}: {world}, archive: {has_archive}"));
    if world.is_aged {
        ageing::age(&mut world, &mut random.fork())
            .with_context(|| format!("ageing; {}", world.keep_logs()))?;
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

fn round(
    world: &mut World,
    number: usize,
    fault: Fault,
    ledgers: &mut [Ledger],
    random: &mut Rng,
) -> Result<()> {
    world.add_data(random)?;
    let mut writers = Vec::new();
    for tag in world.tags() {
        modules::write(world.entrances(&tag)?[0], &tag, number)?;
        let one = Writers::start(
            &format!("{tag}r{number}-"),
            &world.entrances(&tag)?,
            1,
            PACE,
        );
        one.wait_for_more(30)?;
        writers.push(one);
    }
    let user = (world.kind == Kind::Shards)
        .then(|| replace_user(world, number))
        .transpose()?;
    fault.play(world, random)?;
    check::heals(world, false)?;
    for (writers, ledger) in writers.into_iter().zip(&mut *ledgers) {
        ledger.merge(writers.finish()?);
    }
    check::heals(world, true)?;
    user.map_or(Ok(()), |name| check::has_only_user(world, &name))?;
    for (tag, ledger) in world.tags().iter().zip(&*ledgers) {
        let instances = world.unit_of(tag)?.report.instances()?;
        ledger.check_all(&instances)?;
        instances
            .iter()
            .try_for_each(|it| modules::check(*it, tag, number))?;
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
