//! The fault driver for whole sites. A seed draws a resource with several sites. In each round, one site is lost for
//! longer than every bound and TTL, and returns with or without its disks, and with or before its network.
//!
//! The variables are those of the other driver.

mod outage;
mod round;
mod world;

use std::time::Duration;

use anyhow::{Context as _, Result};
use fastrand::Rng;
use tandem_e2e::story::Story;
use tandem_support::slow_disk::SlowDisk;

use super::seeds;
use outage::{Outage, Return};
use round::Written;
use world::World;

/// One seed for each kind of resource.
pub(super) const SEEDS: [u64; 4] = [0, 1, 2, 3];

#[test]
#[ignore = "slow"]
fn lost_sites_return_without_harm() {
    let story = Story::alone();
    seeds::play_requested(&story, &SEEDS, play);
}

fn play(story: &Story, seed: u64) -> Result<()> {
    let mut random = Rng::with_seed(seed);
    // The start has a fixed time limit.
    let disk = SlowDisk::enter(Duration::ZERO)?;
    let mut world = World::draw(seed, &mut random);
    disk.set_sync_time(world.disk.sync_time);
    story.says(format_args!("seed {seed}: {world}"));
    world
        .heals(true)
        .with_context(|| format!("the start; {}", world.keep_logs()))?;
    let mut returns = Return::ALL;
    random.shuffle(&mut returns);
    let mut written = Written::default();
    for (number, back) in returns.into_iter().enumerate() {
        let begun = story.elapsed();
        let outage = Outage::draw(&world, back, &mut random)?;
        round::play(&mut world, number, &outage, &mut written)
            .with_context(|| format!("round {number}, {outage}; {}", world.keep_logs()))?;
        story.says(format_args!(
            "{outage}: healed, {:.0?}",
            story.elapsed().saturating_sub(begun)
        ));
    }
    Ok(())
}
