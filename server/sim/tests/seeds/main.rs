//! The simulator: seeded worlds of instances over simulated clocks, network and disks. Everything runs step by step,
//! so a seed always gives the same run.
//!
//! Store, links, roles, quorums, moves, the planner, the hub's relay plan and the decisions about `-rw`, old requests and expiry are
//! the product's own code. The loops and sockets around them are simulated here.
//!
//! ```text
//! planner (reconcile) or relay plan (relay) ─ commands (control) ─┐
//!                                                                 ▼
//! application ─ network ─▶ serving ─▶ instance ─ link (delay, cut) ─▶ instance
//! workload ──────────────────────────────┘ └─ partitions ─ tunnel ─ the world of another shard ◀─ map (cluster)
//!
//! disruption: faults, upheaval, administrator, tampering    checks: checker, ledger, promises, guarantees
//! ```
//!
//! `TANDEM_SIM_SECONDS` bounds the time; `TANDEM_SIM_HUBS` runs this many seeds with a hub instead,
//! `TANDEM_SIM_QUORUMS` this many in quorum mode, and `TANDEM_SIM_SHARDS` this many sharded clusters.
//! `TANDEM_SIM_SEED` replays one seed and prints what happened.

mod administrator;
mod application;
mod call;
mod candidacy;
mod checker;
mod client;
mod cluster;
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
mod partitions;
mod process;
mod promises;
mod promotion;
mod reconcile;
mod regression;
mod relay;
mod removal;
mod report;
mod resource;
mod role;
mod run;
mod sabotage;
mod serving;
mod settings;
mod status;
mod sweep;
mod tampering;
mod task;
mod tracker;
mod tunnel;
mod upheaval;
mod upkeep;
mod witness;
mod workload;
mod world;

use failure::Failure;
use report::Report;
use run::{FIRST_SHARDED, Run, settings, trace};
use sabotage::Sabotage;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

/// Default duration of this test in seconds.
const SECONDS: u64 = 10;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Runs a seed, and converts a panic into a failure so that the seed is reported.
fn attempt(seed: u64, sabotage: Sabotage) -> Result<Report, Failure> {
    catch_unwind(AssertUnwindSafe(|| Run::new(seed, sabotage).run()))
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
    let [hubs, quorums, shards] =
        ["HUBS", "QUORUMS", "SHARDS"].map(|it| number(&format!("TANDEM_SIM_{it}")));
    let is_wanted = |seed: &u64| {
        let (settings, is_sharded) = (settings(*seed), *seed >= FIRST_SHARDED);
        match (hubs, quorums, shards) {
            (Some(_), ..) => settings.has_hub,
            (_, Some(_), _) => settings.quorum.is_some() && !is_sharded,
            (.., Some(_)) => is_sharded,
            _ => !is_sharded || seed.is_multiple_of(8),
        }
    };
    let (mut count, mut failed, mut sum) = (0, Vec::new(), Report::default());
    for seed in (first..)
        .flat_map(|it| [it, FIRST_SHARDED + it])
        .filter(is_wanted)
    {
        if hubs
            .or(quorums)
            .or(shards)
            .map_or(Instant::now() >= end, |wanted| count >= wanted)
        {
            break;
        }
        count += 1;
        match attempt(seed, Sabotage::None) {
            Ok(report) => sum.add(&report),
            Err(failure) => {
                println!(
                    "seed {seed} failed: {:.200}",
                    failure.to_string().replace('\n', "; ")
                );
                failed.push(seed);
            }
        }
    }
    println!("{count} seeds from {first} on: {sum:?}");
    assert!(
        failed.is_empty(),
        "replay with TANDEM_SIM_SEED={}: {failed:?}",
        failed[0]
    );
}

#[test]
fn a_seed_always_gives_the_same_run() {
    for seed in (1..=10).chain([FIRST_SHARDED]) {
        let (first, second) = (trace(seed, Sabotage::None), trace(seed, Sabotage::None));
        assert!(first == second, "seed {seed}");
    }
}
