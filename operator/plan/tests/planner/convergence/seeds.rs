//! Runs many seeds of random faults, and replays a single one.

use std::panic::catch_unwind;

use tandem_plan::fleet::Fleet;

use super::chaos::run;
use super::topology::{pair, quorums, star};

/// Number of seeds in the full tier. `TANDEM_PLAN_SEEDS` overrides it.
const SEEDS: u64 = 300;

fn run_all(make: fn(serde_json::Value) -> Fleet, full_seeds: u64) {
    let seeds = std::env::var("TANDEM_PLAN_SEEDS")
        .ok()
        .and_then(|count| count.parse().ok())
        .unwrap_or_else(|| tandem_support::tier::seeds(full_seeds));
    let failures: Vec<String> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..4)
            .map(|worker| {
                scope.spawn(move || {
                    (worker..seeds)
                        .step_by(4)
                        .filter_map(|seed| {
                            // A failed assertion of the planner must name its seed, too.
                            let outcome = catch_unwind(|| run(seed, make));
                            let outcome = outcome.unwrap_or_else(|_| Err("panicked".into()));
                            outcome.err().map(|error| format!("seed {seed}: {error}"))
                        })
                        .collect::<Vec<_>>()
                })
            })
            .collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap())
            .collect()
    });
    let shown: Vec<&String> = failures.iter().take(3).collect();
    assert!(
        failures.is_empty(),
        "{} of {seeds} seeds fail: {shown:#?}",
        failures.len()
    );
    println!("{seeds} seeds converged");
}

#[test]
fn a_pair_recovers_from_random_faults_with_one_primary_per_epoch() {
    run_all(pair, SEEDS);
}

/// Three groups, one of which only relays, show that the planner does not assume a pair.
#[test]
fn a_hub_recovers_from_random_faults_with_one_primary_per_epoch() {
    run_all(star, SEEDS);
}

#[test]
fn quorums_that_elect_recover_from_random_faults_with_one_primary_per_epoch() {
    run_all(quorums, SEEDS / 8);
}

/// Replays one seed: `TANDEM_PLAN_SEED=7 cargo test --workspace --test planner replay`.
#[test]
fn replay() {
    let seed = std::env::var("TANDEM_PLAN_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok())
        .unwrap_or(0);
    for make in [pair, star, quorums] {
        if let Err(error) = run(seed, make) {
            panic!("{error}");
        }
    }
}
