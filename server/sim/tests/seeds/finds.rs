//! The simulator finds bugs: with each of these faults, or without one of these rules, some seed
//! fails, and soon.
//!
//! Each test names the seed that is known to fail, and tries it first. A change of the simulator or the planner can
//! change what a seed does. The test then searches, and prints the seed to name instead.

use super::attempt;
use crate::run::{FIRST_SHARDED, settings};
use crate::sabotage::Sabotage;
use crate::scenarios::first_seed;
use crate::settings::Settings;
use std::io::Write as _;
use tandem_merge::rules::{Rule, without};

/// Seeds within which each fault has to be found.
const SEEDS: u64 = 8_000;
/// Worlds in quorum mode within which each of its rules has to be missed.
const QUORUM_SEEDS: usize = 500;
/// The same for sharded clusters and the rules of a move.
const SHARDED_SEEDS: usize = 2_000;
/// The same for a scenario and a rule of elections.
const SCRIPTED_SEEDS: usize = 50;

/// Asserts that one of the seeds fails with a wanted class of failure. `known` counts only if it is one of them.
#[track_caller]
fn assert_fails(sabotage: Sabotage, seeds: &[u64], known: u64, is_wanted: impl Fn(&str) -> bool) {
    let fails = |seed: &&u64| attempt(**seed, sabotage).is_err_and(|it| is_wanted(it.class));
    let first = seeds.iter().filter(|seed| **seed == known);
    let found = first.chain(seeds).find(fails);
    assert!(
        found.is_some(),
        "{sabotage:?} is not found in {} seeds",
        seeds.len()
    );
    if let Some(found) = found.filter(|seed| **seed != known) {
        // Bypasses the output capture, because the test passes.
        let (test, at) = (std::thread::current(), std::panic::Location::caller());
        let test = test.name().unwrap_or_default();
        writeln!(
            std::io::stderr(),
            "{at}: {test}, {sabotage:?}: replace seed {known} by {found}"
        )
        .ok();
    }
}

/// Returns the seeds whose settings fit. Only small worlds are tried, because they are the quickest.
fn seeds(fits: impl Fn(&Settings) -> bool) -> Vec<u64> {
    let is_small = |settings: &Settings| settings.groups.iter().sum::<usize>() <= 4;
    let fits = |it: Settings| is_small(&it) && fits(&it);
    (1..=SEEDS).filter(|seed| fits(settings(*seed))).collect()
}

/// Returns the seeds of the worlds that are about storage and replication.
fn seeds_of_data() -> Vec<u64> {
    seeds(|settings| !settings.is_for_application && settings.quorum.is_none())
}

/// Asserts that a world with an application breaks this promise. Breaking another one first does not count.
#[track_caller]
fn assert_found(sabotage: Sabotage, class: &str, known: u64) {
    let is_calm = class == "duplicate id";
    let seeds = seeds(|it| it.is_for_application && it.is_calm == is_calm);
    assert_fails(sabotage, &seeds, known, |found| found == class);
}

#[test]
fn without_the_rw_port_clients_stay_split_and_planned_moves_duplicate_ids() {
    assert_found(Sabotage::NoRwPort, "two writers", 5);
    assert_found(Sabotage::NoRwPort, "duplicate id", 78);
}

#[test]
fn without_doubt_an_old_request_undoes_an_acknowledged_write() {
    assert_found(Sabotage::NoDoubt, "undone write", 17);
}

#[test]
fn a_sweep_that_ignores_unclosed_origins_brings_keys_back_and_loses_extensions() {
    let _without = without(Rule::Unclosed);
    // Only a write that does not repeat the deadline, as in release 0.1.0, can bring a key back.
    let _without_repeats = without(Rule::RepeatedDeadline);
    assert_found(Sabotage::None, "expired key returns", 205);
    assert_found(Sabotage::None, "extended TTL lost", 401);
}

#[test]
fn each_fault_of_the_shell_is_found() {
    for (sabotage, known) in [
        (Sabotage::AnswerBeforeWritten, 37),
        (Sabotage::AnswerBeforeDurable, 94),
        (Sabotage::SyncThatLies, 2),
        (Sabotage::SameOrigin, 37),
        (Sabotage::ViewOutlivesRun, 324),
        (Sabotage::BlindView, 13),
        (Sabotage::AlwaysPartial, 2),
        (Sabotage::LostRecords, 2),
    ] {
        assert_fails(sabotage, &seeds_of_data(), known, |_| true);
    }
}

#[test]
fn each_of_these_rules_is_needed() {
    for (rule, known) in [
        (Rule::Idempotence, 10),
        (Rule::Contexts, 594),
        (Rule::Watermarks, 30),
    ] {
        println!("without {rule:?}");
        let _without = without(rule);
        assert_fails(Sabotage::None, &seeds_of_data(), known, |_| true);
    }
}

/// Asserts that a quorum without a rule breaks this guarantee. Only single groups are tried, in runs that are long
/// enough for a primary to be replaced while it is cut off.
#[track_caller]
fn assert_needed(rule: tandem_link::Rule, class: &str, known: u64) {
    let fits = |it: Settings| {
        it.quorum
            .is_some_and(|quorum| quorum.has_lulls && quorum.change_mode == 0)
            && matches!(it.groups[..], [3..=5])
            && it.steps as usize * it.step_ms_max > 10_000
            && it.delay_ms_max <= 20
            && it.clients == 0
            && !it.sweeps
    };
    let seeds = (1..).filter(|seed| fits(settings(*seed)));
    let seeds: Vec<u64> = seeds.take(QUORUM_SEEDS).collect();
    assert_fails(Sabotage::Without(rule), &seeds, known, |found| {
        found == class
    });
}

#[test]
fn a_quorum_that_replies_before_the_commit_loses_what_it_has_shown() {
    assert_needed(tandem_link::Rule::Commit, "shown record lost", 1195);
}

#[test]
fn a_quorum_without_leases_serves_stale_reads() {
    assert_needed(tandem_link::Rule::Lease, "stale reply", 33_567);
}

#[test]
fn a_quorum_that_promotes_without_ballots_loses_what_it_has_shown() {
    assert_needed(tandem_link::Rule::Seal, "shown record lost", 4511);
}

#[test]
fn a_quorum_that_merges_tails_has_concurrent_records() {
    assert_needed(tandem_link::Rule::Discard, "concurrent records", 1327);
}

#[test]
fn a_leader_that_resigns_at_once_leaves_writes_in_doubt() {
    let seeds = seeds(|it| it.is_calm && it.quorum.is_some());
    let sabotage = Sabotage::Without(tandem_link::Rule::StepDown);
    assert_fails(sabotage, &seeds, 199, |found| found == "uncertain write");
}

#[test]
fn each_rule_of_a_move_is_needed() {
    use tandem_link::Rule::{Agree, Closed, Complete, FirstMap, Intent, Leave};
    let seeds: Vec<u64> = (FIRST_SHARDED..).take(SHARDED_SEEDS).collect();
    for (rule, class, known) in [
        (Leave, "shown record lost", 1),
        (Agree, "two shards", 2),
        (Closed, "two shards", 2),
        (Complete, "shown record lost", 672),
        (FirstMap, "no convergence", 1),
        (Intent, "two shards", 239),
    ] {
        assert_fails(
            Sabotage::Without(rule),
            &seeds,
            FIRST_SHARDED + known,
            |found| found == class,
        );
    }
}

#[test]
fn each_rule_of_elections_is_needed() {
    use tandem_link::Rule::{
        Fitness, Hearing, Inherit, Joint, LatestCharter, Majority, Pause, PreVote, Restamp,
        Restored, Settle, StandAgain, Transition,
    };
    const LOST: &str = "shown record lost";
    for (rule, scenario, class, known) in [
        (PreVote, "isolated voter", "healthy leader deposed", 0),
        (Hearing, "bad link", "healthy leader deposed", 0),
        (Fitness, "hung disk", "overdue", 0),
        (Pause, "pause", "election in a pause", 0),
        (StandAgain, "failed transfer", "overdue", 0),
        (Majority, "two halves", "two leaders", 0),
        (Restored, "restored voter", LOST, 0),
        (LatestCharter, "removed voter stands", LOST, 0),
        (Joint, "change in a partition", LOST, 0),
        (Settle, "change without notices", LOST, 0),
        (Inherit, "change without records", LOST, 0),
        (Transition, "end of elections in a partition", LOST, 0),
        (Restamp, "two leaders change the voters", LOST, 5),
    ] {
        let seeds: Vec<u64> = (first_seed(scenario)..).take(SCRIPTED_SEEDS).collect();
        assert_fails(Sabotage::Without(rule), &seeds, seeds[known], |found| {
            found == class
        });
    }
}

#[test]
fn lost_records_are_found_even_where_gaps_are_let_through() {
    let _without = without(Rule::Dense);
    // The check of contexts still refuses some of them. The others are left to the checker.
    assert_fails(Sabotage::LostRecords, &seeds_of_data(), 2, |class| {
        class != "refused"
    });
}
