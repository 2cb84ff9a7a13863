//! A `SingleMaster` in quorum mode is linearizable, and it is not without that mode or one of its rules. So are three
//! servers without an operator.

use tandem_e2e::history::{Checker, Direction, Fault, OnMachines, OnProcesses, Rounds};
use tandem_e2e::story::Story;

/// Plays all faults, or the one whose history must be rejected.
fn play(mode: &str, without_rule: Option<&str>, rejected: Option<Fault>) {
    let story = Story::alone();
    let checker = Checker::build().unwrap();
    let mut runtime = OnProcesses::start(mode, without_rule).unwrap();
    let say = |text: &str| story.says(text);
    let rounds = Rounds::new(&mut runtime, &checker, &say).unwrap();
    match rejected {
        Some(fault) => rounds.expect_rejection(fault).unwrap(),
        None => rounds.expect_linearizable().unwrap(),
    }
}

fn expect_rejection_without(rule: &str, fault: Fault) {
    play("Quorum", Some(rule), Some(fault));
}

#[test]
#[ignore = "needs Go and a network namespace"]
fn quorum_mode_is_linearizable() {
    play("Quorum", None, None);
}

fn play_on_machines(syncs_always: bool) {
    let story = Story::alone();
    let checker = Checker::build().unwrap();
    let mut runtime = OnMachines::start(syncs_always).unwrap();
    let say = |text: &str| story.says(text);
    let rounds = Rounds::new(&mut runtime, &checker, &say).unwrap();
    rounds.expect_linearizable().unwrap();
}

#[test]
#[ignore = "needs Go and a network namespace"]
fn a_standalone_quorum_that_syncs_every_second_is_linearizable() {
    play_on_machines(false);
}

#[test]
#[ignore = "needs Go and a network namespace"]
fn a_standalone_quorum_is_linearizable_through_any_power_cut() {
    play_on_machines(true);
}

#[test]
#[ignore = "needs Go and a network namespace"]
fn async_mode_is_rejected() {
    play("Async", None, Some(Fault::Isolate(Direction::Both)));
}

#[test]
#[ignore = "needs Go and a network namespace"]
fn replies_that_wait_for_no_majority_are_rejected() {
    expect_rejection_without("commit", Fault::Isolate(Direction::Both));
}

#[test]
#[ignore = "needs Go and a network namespace"]
fn reads_without_a_lease_are_rejected() {
    expect_rejection_without("lease", Fault::IsolateIdle);
}

#[test]
#[ignore = "needs Go and a network namespace"]
fn a_promotion_that_waits_for_no_voters_is_rejected() {
    expect_rejection_without("seal", Fault::WipePrimaryAndPromoteLaggard);
}

#[test]
#[ignore = "needs Go and a network namespace"]
fn merging_the_tail_of_the_old_primary_is_rejected() {
    expect_rejection_without("discard", Fault::Isolate(Direction::Both));
}
