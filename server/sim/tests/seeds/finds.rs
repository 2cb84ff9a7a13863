//! The simulator finds bugs: with each of these faults, or without one of these rules, some seed
//! fails, and soon.

use super::attempt;
use crate::sabotage::Sabotage;
use crate::settings::Settings;
use crate::world::settings;
use tandem_link::quorum;
use tandem_merge::rules::{Rule, without};

/// Seeds within which each fault has to be found.
const SEEDS: u64 = 2_000;
/// Worlds in quorum mode within which each of its rules has to be missed.
const QUORUM_SEEDS: usize = 500;

/// Returns the seeds whose settings fit. Only small worlds are tried, because they are the quickest.
fn seeds(fits: impl Fn(&Settings) -> bool) -> impl Iterator<Item = u64> {
    let is_small = |settings: &Settings| settings.groups.iter().sum::<usize>() <= 4;
    (1..=SEEDS).filter(move |seed| is_small(&settings(*seed)) && fits(&settings(*seed)))
}

/// Returns the failures of the worlds that are about storage and replication, with their seeds.
fn failures(sabotage: Sabotage) -> impl Iterator<Item = (u64, &'static str)> {
    let seeds = seeds(|settings| !settings.is_for_application && settings.quorum.is_none());
    seeds.filter_map(move |seed| Some((seed, attempt(seed, sabotage).err()?.class)))
}

/// Asserts that a world with an application breaks this promise. Breaking another one first does not count.
fn assert_found(sabotage: Sabotage, class: &str) {
    let is_calm = class == "duplicate id";
    let fits = |it: &Settings| it.is_for_application && it.is_calm == is_calm;
    let breaks = |seed: &u64| attempt(*seed, sabotage).is_err_and(|failure| failure.class == class);
    let found = seeds(fits).find(breaks);
    assert!(found.is_some(), "no {class} in {SEEDS} seeds");
}

#[test]
fn without_the_rw_port_clients_stay_split_and_planned_moves_duplicate_ids() {
    assert_found(Sabotage::NoRwPort, "two writers");
    assert_found(Sabotage::NoRwPort, "duplicate id");
}

#[test]
fn without_doubt_an_old_request_undoes_an_acknowledged_write() {
    assert_found(Sabotage::NoDoubt, "undone write");
}

#[test]
fn a_sweep_that_ignores_unclosed_origins_brings_keys_back_and_loses_extensions() {
    let _without = without(Rule::Unclosed);
    assert_found(Sabotage::None, "expired key returns");
    assert_found(Sabotage::None, "extended TTL lost");
}

#[test]
fn each_fault_of_the_shell_is_found() {
    for sabotage in Sabotage::OF_DATA {
        let found = failures(sabotage).next();
        println!("{sabotage:?} is found: {found:?}");
        assert!(found.is_some(), "{sabotage:?} in {SEEDS} seeds");
    }
}

#[test]
fn each_of_these_rules_is_needed() {
    for rule in [Rule::Idempotence, Rule::Contexts, Rule::Watermarks] {
        let _without = without(rule);
        let found = failures(Sabotage::None).next();
        println!("without {rule:?}: {found:?}");
        assert!(found.is_some(), "without {rule:?} in {SEEDS} seeds");
    }
}

/// Asserts that a quorum without a rule breaks this guarantee. Only single groups are tried, in runs that are long
/// enough for a primary to be replaced while it is cut off.
fn assert_needed(rule: quorum::Rule, class: &str) {
    let fits = |it: Settings| {
        it.quorum
            .is_some_and(|quorum| quorum.has_lulls && quorum.change_mode == 0)
            && matches!(it.groups[..], [3..=5])
            && it.steps as usize * it.step_ms_max > 10_000
            && it.delay_ms_max <= 20
            && it.clients == 0
            && !it.sweeps
    };
    let breaks = |seed| attempt(seed, Sabotage::Without(rule)).is_err_and(|it| it.class == class);
    let seeds = (1..).filter(|seed| fits(settings(*seed)));
    let is_found = seeds.take(QUORUM_SEEDS).any(breaks);
    assert!(is_found, "no {class} in {QUORUM_SEEDS} seeds");
}

#[test]
fn a_quorum_that_replies_before_the_commit_loses_what_it_has_shown() {
    assert_needed(quorum::Rule::Commit, "shown record lost");
}

#[test]
fn a_quorum_without_leases_serves_stale_reads() {
    assert_needed(quorum::Rule::Lease, "stale reply");
}

#[test]
fn a_quorum_that_promotes_without_ballots_loses_what_it_has_shown() {
    assert_needed(quorum::Rule::Seal, "shown record lost");
}

#[test]
fn a_quorum_that_merges_tails_has_concurrent_records() {
    assert_needed(quorum::Rule::Discard, "concurrent records");
}

#[test]
fn lost_records_are_found_even_where_gaps_are_let_through() {
    let _without = without(Rule::Dense);
    // The check of contexts still refuses some of them. The others are left to the checker.
    assert!(failures(Sabotage::LostRecords).any(|(_, class)| class != "refused"));
}
