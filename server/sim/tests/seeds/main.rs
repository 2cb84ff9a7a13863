//! The simulator: seeded worlds of instances over simulated clocks, network and disks. Everything runs step by step,
//! so a seed always gives the same run.
//!
//! Store, links, roles, quorums, elections, moves, the planner, the hub's relay plan and the decisions about
//! addresses, `-rw`, old requests and expiry are the product's own code.
//! The loops and sockets around them are simulated here.
//!
//! ```text
//! planner (reconcile) or relay plan (relay) ─ commands (control) ─┐
//!                                                                 ▼
//! application ─ network ─▶ serving ─▶ instance ─ link (delay, cut) ─▶ instance
//! workload ──────────────────────────────┘ └─ partitions ─ tunnel ─ the world of another shard ◀─ map (cluster)
//!
//! without the operator: electing, book, inheriting
//! disruption: faults, upheaval, unrest, scenarios, administrator, tampering
//! checks: checker, ledger, promises, guarantees, scrutiny
//! tests: finds, scenarios, regression (on a stage)
//! ```
//!
//! docs/internals/simulator.md lists the ranges of seeds, and the variables that select them.

mod administrator;
mod application;
mod book;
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
mod documents;
mod electing;
mod failure;
mod faults;
mod finds;
mod front;
mod guarantees;
mod handshake;
mod history;
mod hub;
mod identity;
mod inheriting;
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
mod scenarios;
mod script;
mod scrutiny;
mod serving;
mod settings;
mod stage;
mod status;
mod sweep;
mod tampering;
mod task;
mod tracker;
mod tunnel;
mod unrest;
mod upheaval;
mod upkeep;
mod witness;
mod workload;
mod world;

use failure::Failure;
use report::Report;
use run::{FIRST_ELECTING, FIRST_SHARDED, Run, settings, trace};
use sabotage::Sabotage;
use scenarios::seed_in_turn;
use settings::Settings;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};
use tandem_support::tier;

/// Number of seeds of each kind of world that the thorough tier runs.
const SEEDS_PER_KIND: u64 = 5;

/// The first seed of a range, and a condition for the settings of its seeds.
type Kind = (u64, fn(&Settings) -> bool);

/// The kinds of worlds that run by default.
const KINDS: &[Kind] = &[
    (1, |it| it.damage > 0),
    (1, |it| it.remove > 0 && !it.has_relay),
    (1, |it| it.remove > 0 && it.has_relay),
    (1, |it| it.is_for_application && !it.is_calm),
    (1, |it| it.is_for_application && it.is_calm),
    (1, |it| it.quorum.is_some() && !it.is_calm),
    (1, |it| it.quorum.is_some() && it.is_calm),
    (FIRST_SHARDED, |_| true),
    (FIRST_ELECTING, |it| {
        it.elections.is_some_and(|it| it.absence > 0)
    }),
    (FIRST_ELECTING, |it| {
        it.elections.is_some_and(|it| it.is_updated)
    }),
];

fn variable(name: &str) -> Option<String> {
    std::env::var(format!("TANDEM_SIM_{name}")).ok()
}

fn number(name: &str) -> Option<u64> {
    variable(name)?.parse().ok()
}

/// Runs a seed, and converts a panic into a failure so that the seed is reported.
fn attempt(seed: u64, sabotage: Sabotage) -> Result<Report, Failure> {
    catch_unwind(AssertUnwindSafe(|| Run::new(seed, sabotage).run()))
        .unwrap_or_else(|_| Err(Failure::new("panic", "see above")))
}

/// Returns the seeds for a number: the number itself, and at times one from another range.
fn mixed(turn: u64) -> impl Iterator<Item = u64> {
    let other = match turn % 8 {
        0 => Some(FIRST_SHARDED + turn),
        1 | 5 => Some(FIRST_ELECTING + turn / 4),
        2 => Some(seed_in_turn(turn / 8)),
        _ => None,
    };
    std::iter::once(turn).chain(other)
}

/// Returns the first seeds of a kind. They begin with a small world, which is the only one in the quick tier.
fn seeds_of_kind(&(first, fits): &Kind) -> impl Iterator<Item = u64> + use<> {
    let all = (first..).filter(move |seed| fits(&settings(*seed)));
    let small = all.clone().find(|seed| settings(*seed).is_small());
    let others = all.filter(move |seed| Some(*seed) != small);
    let count = tier::seeds(SEEDS_PER_KIND) as usize;
    small.into_iter().chain(others).take(count)
}

/// Returns the seeds that the variables select, or a fixed list if none is set.
fn selected() -> Box<dyn Iterator<Item = u64>> {
    let turns = number("FIRST").unwrap_or(1)..;
    let count = |name| number(name).map(|it| it as usize);
    if let Some(count) = count("HUBS") {
        Box::new(turns.filter(|it| settings(*it).has_hub).take(count))
    } else if let Some(count) = count("QUORUMS") {
        Box::new(
            turns
                .filter(|it| settings(*it).quorum.is_some())
                .take(count),
        )
    } else if let Some(count) = count("SHARDS") {
        Box::new(turns.map(|it| FIRST_SHARDED + it).take(count))
    } else if let Some(count) = count("ELECTIONS") {
        Box::new(turns.map(|it| FIRST_ELECTING + it).take(count))
    } else if let Some(count) = count("SCENARIOS") {
        Box::new(turns.map(seed_in_turn).take(count))
    } else if let Some(count) = count("COUNT") {
        match number("SEED") {
            Some(seed) => Box::new((seed..).take(count)),
            None => Box::new(turns.flat_map(mixed).take(count)),
        }
    } else if let Some(seconds) = number("SECONDS") {
        let end = Instant::now() + Duration::from_secs(seconds);
        Box::new(
            turns
                .flat_map(mixed)
                .take_while(move |_| Instant::now() < end),
        )
    } else {
        Box::new(KINDS.iter().flat_map(seeds_of_kind))
    }
}

/// Runs a seed, and returns its trace with its result. Prints the log of the instances if that is wanted.
fn replay(seed: u64, sabotage: Sabotage) -> (String, Result<Report, Failure>) {
    if let Some(filter) = variable("LOG") {
        let log = tracing_subscriber::fmt().with_env_filter(filter);
        let log = log.without_time().with_ansi(false).with_target(false);
        return tracing::subscriber::with_default(log.finish(), || trace(seed, sabotage));
    }
    trace(seed, sabotage)
}

#[test]
fn every_seed_converges_and_keeps_acknowledged_writes() {
    let sabotage = variable("WITHOUT").map_or(Sabotage::None, |it| Sabotage::without(&it));
    if let Some(seed) = number("SEED")
        && number("COUNT").is_none()
    {
        let (trace, ended) = replay(seed, sabotage);
        println!("{trace}");
        match ended {
            Ok(report) => println!("seed {seed}: {report:?}"),
            Err(failure) => panic!("seed {seed}: {failure}"),
        }
        return;
    }
    let mut count = 0;
    let mut failed = Vec::new();
    let mut sum = Report::default();
    for seed in selected() {
        count += 1;
        match attempt(seed, sabotage) {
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
    println!("{count} seeds: {sum:?}");
    assert!(
        failed.is_empty(),
        "replay with TANDEM_SIM_SEED={}: {failed:?}",
        failed[0]
    );
}

/// The digest of this world reads a patched string, of which one value has expired, after a client has read it.
#[test]
fn a_cached_string_shows_no_hidden_value() {
    attempt(397, Sabotage::None).expect("the seed passes");
}

#[test]
fn a_seed_always_gives_the_same_run() {
    let mut seeds = vec![FIRST_SHARDED, seed_in_turn(0), 2, FIRST_ELECTING + 5, 1];
    seeds.extend(3..=10);
    seeds.truncate(tier::seeds(seeds.len() as u64) as usize);
    for seed in seeds {
        let (first, second) = (trace(seed, Sabotage::None), trace(seed, Sabotage::None));
        assert!(first == second, "seed {seed}");
    }
}
