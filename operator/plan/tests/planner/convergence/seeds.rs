//! Runs many seeds of random faults. `TANDEM_PLAN_SEED=N` replays a single one.

use std::panic::catch_unwind;

use tandem_plan::fleet::Fleet;
use tandem_support::tier::{number, size};

use super::chaos::run;
use super::topology::{electing_star, pair, quorums, star};

/// Runs this many seeds, unless `TANDEM_PLAN_SEEDS` asks for another number.
fn run_all(make: fn(serde_json::Value) -> Fleet, count: u64) {
    if let Some(seed) = number("TANDEM_PLAN_SEED").unwrap() {
        let error = run(seed, make).err();
        assert!(error.is_none(), "{}", error.unwrap_or_default());
        return;
    }
    let seeds = number("TANDEM_PLAN_SEEDS").unwrap().unwrap_or(count);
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
    run_all(pair, size(8, 300));
}

/// Three groups, one of which only relays, show that the planner does not assume a pair.
#[test]
fn a_hub_recovers_from_random_faults_with_one_primary_per_epoch() {
    run_all(star, size(4, 300));
}

#[test]
fn quorums_that_elect_recover_from_random_faults_with_one_primary_per_epoch() {
    run_all(quorums, size(2, 40));
}

#[test]
fn a_hub_that_elects_recovers_from_random_faults_and_elects_again() {
    run_all(electing_star, size(2, 40));
}
