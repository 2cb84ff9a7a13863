//! Plays seeds one after the other, and reports those that fail.

use anyhow::{Result, anyhow};
use tandem_e2e::driver::Seeds;
use tandem_e2e::story::Story;

type Play = fn(&Story, u64) -> Result<()>;

/// Plays the seeds that the variables ask for, or else the `fixed` ones.
pub(super) fn play_requested(story: &Story, fixed: &[u64], play: Play) {
    let has_failed = |seed: &u64| {
        // Ports are free again only when their thread has ended. It also has the disk of the seed.
        let played = std::thread::scope(|scope| scope.spawn(|| play(story, *seed)).join());
        let played = played.unwrap_or_else(|_| Err(anyhow!("it has panicked")));
        match &played {
            Ok(()) => story.says(format_args!("seed {seed} passed")),
            Err(error) => story.says(format_args!("seed {seed} FAILED: {error:#}")),
        }
        played.is_err()
    };
    let seeds = Seeds::from_environment().unwrap().or(fixed.to_vec());
    let failed: Vec<u64> = seeds.filter(has_failed).collect();
    assert!(
        failed.is_empty(),
        "repeat with TANDEM_DRIVER_SEED, one of {failed:?}"
    );
}
