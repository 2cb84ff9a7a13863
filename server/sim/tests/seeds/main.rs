//! The simulator: seeded worlds of instances over simulated clocks, network and disks. Everything runs step by step,
//! so a seed always gives the same run.
//!
//! Store, links, quorums, the planner, the hub's relay plan and the decisions about `-rw`, old requests and expiry are
//! the product's own code. The loops and sockets around them are simulated here.
//!
//! ```text
//! planner (reconcile) or relay plan (relay) ─ commands (control) ─┐
//!                                                                 ▼
//! application ─ network ─▶ serving ─▶ instance ─ link (delay, cut) ─▶ instance
//! workload ──────────────────────────────┘
//!
//! disruption: faults, upheaval, administrator, tampering    checks: checker, ledger, promises, guarantees
//! ```
//!
//! `TANDEM_SIM_SECONDS` bounds the time; `TANDEM_SIM_HUBS` runs this many seeds with a hub instead, and
//! `TANDEM_SIM_QUORUMS` this many in quorum mode. `TANDEM_SIM_SEED` replays one seed and prints what happened.

mod administrator;
mod application;
mod call;
mod candidacy;
mod checker;
mod client;
mod commands;
mod confirm;
mod control;
mod dial;
mod dialling;
mod failure;
mod faults;
mod finds;
mod front;
mod guarantees;
mod handshake;
mod history;
mod hub;
mod identity;
mod instance;
mod leaver;
mod ledger;
mod link;
mod network;
mod process;
mod promises;
mod promotion;
mod reconcile;
mod regression;
mod relay;
mod removal;
mod resource;
mod sabotage;
mod serving;
mod settings;
mod status;
mod sweep;
mod tampering;
mod task;
mod tracker;
mod upheaval;
mod upkeep;
mod witness;
mod workload;
mod world;

use failure::Failure;
use sabotage::Sabotage;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};
use world::{Report, run, settings, trace};

/// Default duration of this test in seconds.
const SECONDS: u64 = 10;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Runs a seed, and converts a panic into a failure so that the seed is reported.
fn attempt(seed: u64, sabotage: Sabotage) -> Result<Report, Failure> {
    catch_unwind(AssertUnwindSafe(|| run(seed, sabotage)))
        .unwrap_or_else(|_| Err(Failure::new("panic", "see above")))
}

#[test]
fn every_seed_converges_and_keeps_acknowledged_writes() {
    if let Some(seed) = number("TANDEM_SIM_SEED") {
        let (trace, ended) = trace(seed, Sabotage::None);
        println!("{trace}");
        match ended {
            Ok(report) => println!("seed {seed}: {report:?}"),
            Err(failure) => panic!("seed {seed}: {failure}"),
        }
        return;
    }
    let seconds = number("TANDEM_SIM_SECONDS").unwrap_or(SECONDS);
    let first = number("TANDEM_SIM_FIRST").unwrap_or(1);
    let end = Instant::now() + Duration::from_secs(seconds);
    let hubs = number("TANDEM_SIM_HUBS");
    let quorums = number("TANDEM_SIM_QUORUMS");
    let mut seed = first;
    let (mut count, mut count_with_hub, mut count_of_quorums) = (0, 0, 0);
    let mut failed = Vec::new();
    let mut sum = Report::default();
    while hubs
        .or(quorums)
        .map_or(Instant::now() < end, |wanted| count < wanted)
    {
        let settings = settings(seed);
        let (has_hub, is_quorum) = (settings.has_hub, settings.quorum.is_some());
        let is_left_out = (hubs.is_some() && !has_hub) || (quorums.is_some() && !is_quorum);
        if is_left_out {
            seed += 1;
            continue;
        }
        count += 1;
        count_with_hub += u64::from(has_hub);
        count_of_quorums += u64::from(is_quorum);
        match attempt(seed, Sabotage::None) {
            Ok(report) => add(&mut sum, &report),
            Err(failure) => {
                println!(
                    "seed {seed} failed: {:.200}",
                    failure.to_string().replace('\n', "; ")
                );
                failed.push(seed);
            }
        }
        seed += 1;
    }
    println!(
        "{count} seeds from {first} on, {count_with_hub} with a hub, {count_of_quorums} in quorum mode: {sum:?}"
    );
    assert!(
        failed.is_empty(),
        "replay with TANDEM_SIM_SEED={}: {failed:?}",
        failed[0]
    );
}

#[test]
fn a_seed_always_gives_the_same_run() {
    for seed in 1..=10 {
        let (first, second) = (trace(seed, Sabotage::None), trace(seed, Sabotage::None));
        assert!(first == second, "seed {seed}");
    }
}

fn add(sum: &mut Report, one: &Report) {
    sum.instances += one.instances;
    sum.records += one.records;
    sum.answered += one.answered;
    sum.applied += one.applied;
    sum.switched += one.switched;
    sum.lost_places += one.lost_places;
    sum.starts += one.starts;
    sum.holes += one.holes;
    sum.damages += one.damages;
    sum.deaths += one.deaths;
    sum.removals += one.removals;
    sum.overwrites += one.overwrites;
    sum.parts += one.parts;
    sum.acknowledged += one.acknowledged;
    sum.given_up += one.given_up;
    sum.discarded += one.discarded;
    sum.moves += one.moves;
    sum.swept += one.swept;
    sum.rebuilds += one.rebuilds;
    sum.pauses += one.pauses;
    sum.promotions += one.promotions;
    sum.failovers += one.failovers;
    sum.resumptions += one.resumptions;
    sum.rewinds += one.rewinds;
    sum.voter_changes += one.voter_changes;
    sum.mode_changes += one.mode_changes;
    sum.wipes += one.wipes;
    sum.released += one.released;
    sum.uncertain += one.uncertain;
    sum.checkpoints += one.checkpoints;
    sum.purged += one.purged;
    sum.healing_steps += one.healing_steps;
}
