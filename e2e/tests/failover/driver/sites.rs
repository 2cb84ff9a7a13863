//! The fault driver for whole sites. A seed draws a resource with several sites. In each round, one site is lost for
//! longer than every bound and TTL, and returns with or without its disks, and with or before its network.
//!
//! The variables are those of the other driver.

mod outage;
mod round;
mod world;

use anyhow::{Context as _, Result};
use fastrand::Rng;
use tandem_e2e::driver::Seeds;
use tandem_e2e::story::Story;

use outage::{Outage, Return};
use round::Written;
use world::World;

/// One seed for each kind of resource.
const SEEDS: [u64; 4] = [0, 1, 2, 3];

#[test]
#[ignore = "slow"]
fn lost_sites_return_without_harm() {
    let story = Story::alone();
    let seeds = Seeds::from_environment().unwrap().or(SEEDS.to_vec());
    let has_failed = |seed: &u64| {
        // Ports are free again only when their thread has ended.
        let played = std::thread::scope(|scope| scope.spawn(|| play(&story, *seed)).join());
        let played = played.unwrap_or_else(|_| Err(anyhow::anyhow!("it has panicked")));
        match &played {
            Ok(()) => story.says(format_args!("seed {seed} passed")),
            Err(error) => story.says(format_args!("seed {seed} FAILED: {error:#}")),
        }
        played.is_err()
    };
    let failed: Vec<u64> = seeds.filter(has_failed).collect();
    assert!(
        failed.is_empty(),
        "repeat with TANDEM_DRIVER_SEED, one of {failed:?}"
    );
}

fn play(story: &Story, seed: u64) -> Result<()> {
    let mut random = Rng::with_seed(seed);
    let mut world = World::draw(seed, &mut random);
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
