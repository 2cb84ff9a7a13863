//! Runs plans against a simulated world in which instances are killed, hung, cordoned, deleted, updated and scaled, and
//! plans are delayed or repeated. Two instances must never write under one epoch. In the end, no write may be missing,
//! `-rw` must have a target, and the plan must be idle.

#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "functions that several tests share"
)]

mod carry;
mod chaos;
mod disturb;
mod star;
mod starved;
mod world;

use chaos::run;
use tandem_api::DoubleMaster;
use tandem_plan::Kind as _;
use tandem_plan::fleet::Fleet;

/// Default number of seeds. `TANDEM_PLAN_SEEDS` overrides it.
const SEEDS: u64 = 300;

fn pair(spec: serde_json::Value) -> Fleet {
    let spec = serde_json::from_value(spec).unwrap();
    DoubleMaster::new("dm", spec).validate().unwrap()
}

fn run_all(make: fn(serde_json::Value) -> Fleet) {
    let seeds = std::env::var("TANDEM_PLAN_SEEDS")
        .ok()
        .and_then(|count| count.parse().ok())
        .unwrap_or(SEEDS);
    let failures: Vec<String> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..4)
            .map(|worker| {
                scope.spawn(move || {
                    (worker..seeds)
                        .step_by(4)
                        .filter_map(|seed| {
                            let ended = run(seed, make);
                            ended.err().map(|error| format!("seed {seed}: {error}"))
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
fn any_chaos_converges_and_never_has_two_owners_of_an_epoch() {
    run_all(pair);
}

/// Three groups, one of which only relays, show that the planner does not assume a pair.
#[test]
fn any_chaos_of_a_star_converges_too() {
    run_all(star::star);
}

/// Replays one seed: `TANDEM_PLAN_SEED=7 cargo test -p tandem-plan --test planner replay`.
#[test]
fn replay() {
    let seed = std::env::var("TANDEM_PLAN_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok())
        .unwrap_or(0);
    for make in [pair, star::star] {
        if let Err(error) = run(seed, make) {
            panic!("{error}");
        }
    }
}
