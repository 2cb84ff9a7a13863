//! The simulator finds bugs: with each of these faults, or without one of these rules, some seed
//! fails, and soon.
//!
//! Each test names a seed that is known to fail, and runs only that one. A change of the simulator or the planner can
//! give a seed another run, which fails the test. This command searches for new seeds, and writes them into this file:
//!
//! ```text
//! UPDATE_EXPECT=1 cargo test --workspace --test seeds finds
//! ```

use super::attempt;
use crate::run::{FIRST_SHARDED, settings};
use crate::sabotage::Sabotage;
use crate::scenarios::first_seed;
use crate::settings::Settings;
use expect_test::{Expect, expect};
use tandem_merge::rules::{Rule, without};

/// Seeds within which each fault has to be found.
const SEEDS: u64 = 8_000;
/// Worlds in quorum mode within which each of its rules has to be missed.
const QUORUM_SEEDS: usize = 500;
/// The same for sharded clusters and the rules of a move.
const SHARDED_SEEDS: usize = 2_000;
/// The same for a scenario and a rule of elections.
const SCRIPTED_SEEDS: usize = 50;

/// Asserts that the known seed is one of `seeds`, and fails with a wanted class of failure. With `UPDATE_EXPECT`, the
/// first seed that fails replaces one that does not.
#[track_caller]
fn assert_fails(
    sabotage: Sabotage,
    mut seeds: impl Iterator<Item = u64> + Clone,
    known: &Expect,
    is_wanted: impl Fn(&str) -> bool,
) {
    let fails = |seed: u64| attempt(seed, sabotage).is_err_and(|it| is_wanted(it.class));
    let seed: u64 = known.data().parse().expect("the seed is a number");
    if seeds.clone().any(|it| it == seed) && fails(seed) {
        return;
    }
    assert!(
        std::env::var_os("UPDATE_EXPECT").is_some(),
        "seed {seed} no longer finds its fault (sabotage: {sabotage:?}); search for another with \
         `UPDATE_EXPECT=1 cargo test --workspace --test seeds finds`"
    );
    let found = seeds.find(|it| fails(*it));
    let found = found.expect("one of the seeds finds the fault");
    known.assert_eq(&found.to_string());
}

/// Returns the seeds whose settings fit. Only small worlds are tried, because they are the quickest.
fn seeds(fits: impl Fn(&Settings) -> bool + Clone) -> impl Iterator<Item = u64> + Clone {
    (1..=SEEDS).filter(move |seed| {
        let settings = settings(*seed);
        settings.is_small() && fits(&settings)
    })
}

/// Returns the seeds of the worlds that are about storage and replication.
fn seeds_of_data() -> impl Iterator<Item = u64> + Clone {
    seeds(|settings| !settings.is_for_application && settings.quorum.is_none())
}

/// Asserts that a world with an application breaks this promise. Breaking another one first does not count.
#[track_caller]
fn assert_found(sabotage: Sabotage, class: &str, known: &Expect) {
    let is_calm = class == "duplicate id";
    let seeds = seeds(move |it| it.is_for_application && it.is_calm == is_calm);
    assert_fails(sabotage, seeds, known, |found| found == class);
}

#[test]
fn without_the_rw_port_clients_stay_split_and_planned_moves_duplicate_ids() {
    assert_found(Sabotage::NoRwPort, "two writers", &expect!["16"]);
    assert_found(Sabotage::NoRwPort, "duplicate id", &expect!["80"]);
}

#[test]
fn without_doubt_an_old_request_undoes_an_acknowledged_write() {
    assert_found(Sabotage::NoDoubt, "undone write", &expect!["145"]);
}

#[test]
fn a_sweep_that_ignores_unclosed_origins_brings_keys_back_and_loses_extensions() {
    let _without = without(Rule::Unclosed);
    // Only a write that does not repeat the deadline, as in release 0.1.0, can bring a key back.
    let _without_repeats = without(Rule::RepeatedDeadline);
    assert_found(Sabotage::None, "expired key returns", &expect!["129"]);
    assert_found(Sabotage::None, "extended TTL lost", &expect!["145"]);
}

#[test]
fn each_fault_of_the_shell_is_found() {
    for (sabotage, known) in [
        (Sabotage::AnswerBeforeWritten, expect!["98"]),
        (Sabotage::AnswerBeforeDurable, expect!["21"]),
        (Sabotage::SyncThatLies, expect!["2"]),
        (Sabotage::SameOrigin, expect!["29"]),
        (Sabotage::ViewOutlivesRun, expect!["429"]),
        (Sabotage::BlindView, expect!["21"]),
        (Sabotage::AlwaysPartial, expect!["2"]),
        (Sabotage::LostRecords, expect!["2"]),
    ] {
        assert_fails(sabotage, seeds_of_data(), &known, |_| true);
    }
}

#[test]
fn each_of_these_rules_is_needed() {
    for (rule, known) in [
        (Rule::Idempotence, expect!["10"]),
        (Rule::Contexts, expect!["526"]),
        (Rule::Watermarks, expect!["62"]),
    ] {
        println!("without {rule:?}");
        let _without = without(rule);
        assert_fails(Sabotage::None, seeds_of_data(), &known, |_| true);
    }
}

/// Asserts that a quorum without a rule breaks this guarantee. Only single groups are tried, in runs that are long
/// enough for a primary to be replaced while it is cut off.
#[track_caller]
fn assert_needed(rule: tandem_link::Rule, class: &str, known: &Expect) {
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
    let seeds = seeds.take(QUORUM_SEEDS);
    assert_fails(Sabotage::Without(rule), seeds, known, |found| {
        found == class
    });
}

#[test]
fn a_quorum_that_replies_before_the_commit_loses_what_it_has_shown() {
    assert_needed(
        tandem_link::Rule::Commit,
        "shown record lost",
        &expect!["83"],
    );
}

#[test]
fn a_quorum_without_leases_serves_stale_reads() {
    assert_needed(tandem_link::Rule::Lease, "stale reply", &expect!["14327"]);
}

#[test]
fn a_quorum_that_promotes_without_ballots_loses_what_it_has_shown() {
    assert_needed(
        tandem_link::Rule::Seal,
        "shown record lost",
        &expect!["8447"],
    );
}

#[test]
fn a_quorum_that_merges_tails_has_concurrent_records() {
    assert_needed(
        tandem_link::Rule::Discard,
        "concurrent records",
        &expect!["17815"],
    );
}

#[test]
fn a_leader_that_resigns_at_once_leaves_writes_in_doubt() {
    let seeds = seeds(|it| it.is_calm && it.quorum.is_some());
    let sabotage = Sabotage::Without(tandem_link::Rule::StepDown);
    assert_fails(sabotage, seeds, &expect!["199"], |found| {
        found == "uncertain write"
    });
}

#[test]
fn each_rule_of_a_move_is_needed() {
    use tandem_link::Rule::{Agree, Closed, Complete, FirstMap, Intent, Leave};
    for (rule, class, known) in [
        (Leave, "shown record lost", expect!["1000000039"]),
        (Agree, "two shards", expect!["1000000005"]),
        (Closed, "two shards", expect!["1000000005"]),
        (Complete, "shown record lost", expect!["1000000191"]),
        (FirstMap, "no convergence", expect!["1000000040"]),
        (Intent, "two shards", expect!["1000000224"]),
    ] {
        let seeds = (FIRST_SHARDED..).take(SHARDED_SEEDS);
        assert_fails(Sabotage::Without(rule), seeds, &known, |found| {
            found == class
        });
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
        (
            PreVote,
            "isolated voter",
            "healthy leader deposed",
            expect!["3010000000"],
        ),
        (
            Hearing,
            "bad link",
            "healthy leader deposed",
            expect!["3011000000"],
        ),
        (Fitness, "hung disk", "overdue", expect!["3004000000"]),
        (Pause, "pause", "election in a pause", expect!["3012000000"]),
        (
            StandAgain,
            "failed transfer",
            "overdue",
            expect!["3013000003"],
        ),
        (Majority, "two halves", "two leaders", expect!["3014000000"]),
        (Restored, "restored voter", LOST, expect!["3015000000"]),
        (
            LatestCharter,
            "removed voter stands",
            LOST,
            expect!["3017000000"],
        ),
        (Joint, "change in a partition", LOST, expect!["3018000000"]),
        (
            Settle,
            "change without notices",
            LOST,
            expect!["3019000000"],
        ),
        (
            Inherit,
            "change without records",
            LOST,
            expect!["3020000000"],
        ),
        (
            Transition,
            "end of elections in a partition",
            LOST,
            expect!["3021000000"],
        ),
        (
            Restamp,
            "two leaders change the voters",
            LOST,
            expect!["3022000002"],
        ),
    ] {
        let seeds = (first_seed(scenario)..).take(SCRIPTED_SEEDS);
        assert_fails(Sabotage::Without(rule), seeds, &known, |found| {
            found == class
        });
    }
}

#[test]
fn lost_records_are_found_even_where_gaps_are_let_through() {
    let _without = without(Rule::Dense);
    // The check of contexts still refuses some of them. The others are left to the checker.
    assert_fails(
        Sabotage::LostRecords,
        seeds_of_data(),
        &expect!["2"],
        |class| class != "refused",
    );
}
