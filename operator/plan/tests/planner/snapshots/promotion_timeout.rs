//! Promotion timeouts: which instance gets the claim next, and how a late promotion is prevented.

use expect_test::expect;
use tandem_plan::Step;
use tandem_plan::failover_start::FailoverKind;
use tandem_plan::fleet::FleetPlan;

use super::fixture::{plan_of, text_of};
use super::inspect::{claimant, reason, state};

/// Returns a fixture in which `dm-a-1` holds the claim and answers, but its promotion fails. `a0` and `a2` add fields
/// to the other instances.
fn claimed(age: u64, rest: &str, a0: &str, a2: &str) -> String {
    format!(
        "
spec: {{replicasPerMaster: 2}}
claims:
  a: {{epoch: 2, instance: dm-a-1, age: {age}, from: dm-a-0}}
  b: {{epoch: 1, instance: dm-b-0}}
services: {{dm-rw: [dm-b-0], dm-ro: [dm-b-1, dm-b-2], dm-a: [dm-a-0], dm-b: [dm-b-0]}}
attempts:
  promote dm-a-1 epoch 2: {{age_ms: 100, failures: 6, error: refused}}
instances:
  dm-a-0: {{epoch: 1, holds: {{1: 100}}{a0}}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, holds: {{1: 98}}}}
  dm-a-2: {{role: replica, epoch: 1, follows: dm-a-0, holds: {{1: 97}}{a2}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, holds: {{1: 90}}}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0, holds: {{1: 90}}}}
  dm-b-2: {{role: replica, epoch: 1, follows: dm-b-0, holds: {{1: 90}}}}
{rest}"
    )
}

const GONE: &str = ", role: double_master, exited: 9000";
const LIVES: &str = ", role: double_master, peer: dm-b-0";

fn steps(plan: &FleetPlan) -> Vec<String> {
    plan.groups[0].steps.iter().map(Step::to_string).collect()
}

#[test]
fn after_a_promotion_timeout_the_claim_goes_to_the_next_best_candidate() {
    let early = plan_of(&claimed(5100, "", GONE, ""));
    assert!(early.groups[0].claim.is_none(), "{early}");
    expect![[r#"
        group a: opening dm-a-2 epoch 4
          claim epoch 2 => 4 dm-a-2
          candidate dm-a-2 own 97 total 97 chosen
          candidate dm-a-0 own 100 total 100 not chosen: has ended: killed (signal 9)
          candidate dm-a-1 own 98 total 98 not chosen: dm-a-1 was not promoted within 5200 ms
          step! withdraw dm-a-1 epoch 3
          step  start dm-a-0
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-a-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-1 dm-b-2
        service dm-rw -> dm-b-0
        event Warning ClaimPassedOn: dm-a-2 replaces dm-a-0 as the primary of group a, epoch 4. Cause: dm-a-1 was not promoted within 5200 ms. 3 records and writes of the last 20 ms may be missing until the volume of dm-a-0 is back.
        event Normal InstanceStarted: dm-a-0 is started again after it ended: killed (signal 9)
        requeue after 1000 ms
    "#]].assert_eq(&text_of(&claimed(5200, "", GONE, "")));
}

#[test]
fn after_a_promotion_timeout_the_claim_returns_to_a_running_old_primary() {
    let plan = plan_of(&claimed(5200, "", LIVES, ""));
    let claim = &plan.groups[0].claim.as_ref().expect("a claim").claim;
    assert_eq!((claim.instance.as_str(), claim.epoch.0), ("dm-a-0", 4));
    let start = plan.groups[0].failover.as_ref().expect("a report");
    assert_eq!(start.kind, FailoverKind::Resume);
    assert_eq!(start.loss.known_missing_records, 0);
    let events: Vec<String> = plan.events.iter().map(ToString::to_string).collect();
    let wanted = "Warning ClaimPassedOn: dm-a-0 is the primary of group a again, epoch 4. Cause: dm-a-1 was \
                  not promoted within 5200 ms.";
    assert_eq!(events, [wanted]);
}

#[test]
fn the_former_holder_is_demoted_before_another_one_is_promoted() {
    let next = |a1: &str, attempts: &str| {
        plan_of(&format!(
            "
spec: {{replicasPerMaster: 2}}
claims:
  a: {{epoch: 4, instance: dm-a-2, age: 100, from: dm-a-0,
       passed: [{{instance: dm-a-1, epoch: 2, at_ms: 999999900, times: 1}}]}}
  b: {{epoch: 1, instance: dm-b-0}}
attempts: {{{attempts}}}
instances:
  dm-a-0: {{epoch: 1, role: double_master, exited: 9000, holds: {{1: 100}}}}
  dm-a-1: {{holds: {{1: 98}}, {a1}}}
  dm-a-2: {{role: replica, epoch: 1, follows: dm-a-0, holds: {{1: 97}}}}
  dm-b-0: {{role: double_master, epoch: 1}}
"
        ))
    };
    let first = |plan: FleetPlan| steps(&plan).first().cloned().unwrap_or_default();
    let silent = "role: replica, epoch: 1, age: 9000, missed: 9";
    let promoted = "promote dm-a-2 epoch 4 collecting from dm-a-1";
    // Its promotion may still complete, or just has.
    assert_eq!(
        first(next("role: replica, epoch: 1", "")),
        "withdraw dm-a-1 epoch 3"
    );
    assert_eq!(
        first(next("role: double_master, epoch: 2", "")),
        "withdraw dm-a-1 epoch 3"
    );
    let busy = "role: replica, epoch: 1, busy: promote dm-a-1 epoch 2";
    assert_eq!(first(next(busy, "")), "withdraw dm-a-1 epoch 3");
    // It has the newer epoch, is unreachable, or keeps refusing the command.
    assert_eq!(first(next("role: waiting, epoch: 3", "")), promoted);
    assert_eq!(first(next(silent, "")), "promote dm-a-2 epoch 4");
    let refused = "withdraw dm-a-1 epoch 3: {age_ms: 9000, failures: 3, error: refused}";
    assert_eq!(first(next("role: replica, epoch: 1", refused)), promoted);
}

#[test]
fn an_unreachable_holder_loses_the_claim_after_the_timeout() {
    let plan = |age: u64, missed: u32| {
        plan_of(&format!(
            "
claims:
  a: {{epoch: 2, instance: dm-a-1, age: {age}, from: dm-a-0}}
  b: {{epoch: 1, instance: dm-b-0}}
instances:
  dm-a-0: {{epoch: 1, holds: {{1: 100}}}}
  dm-a-1: {{unknown: true, age: 9000, missed: {missed}, role: replica, epoch: 1, holds: {{1: 98}}}}
  dm-b-0: {{role: double_master, epoch: 1}}
"
        ))
    };
    assert!(state(&plan(5000, 30)).starts_with("suspect dm-a-1"));
    assert_eq!(state(&plan(5200, 30)), "opening dm-a-0 epoch 4");
    assert!(
        state(&plan(5200, 0)).starts_with("suspect dm-a-1"),
        "an operator that was suspended must not enforce the timeout"
    );
}

#[test]
fn without_another_candidate_the_claim_stays_and_failover_is_reported_as_blocked() {
    let plan = plan_of(&claimed(60_000, "", GONE, ", not_eligible: holes"));
    assert!(plan.groups[0].claim.is_none(), "{plan}");
    assert_eq!(state(&plan), "opening dm-a-1 epoch 2");
    assert_eq!(reason(&plan, "FailoverBlocked"), "ClaimNotOpened");
    let open = claimed(60_000, "", GONE, "").replace(
        "role: replica, epoch: 1, follows: dm-a-0, holds: {1: 98}",
        "role: double_master, epoch: 2",
    );
    assert_eq!(state(&plan_of(&open)), "serving dm-a-1 epoch 2");
}

#[test]
fn a_new_operator_attempts_the_promotion_before_it_enforces_the_timeout() {
    let untried = claimed(600_000, "", GONE, "")
        .replace("promote dm-a-1 epoch 2: ", "promote dm-a-1 epoch 20: ");
    let plan = plan_of(&untried);
    assert!(plan.groups[0].claim.is_none(), "{plan}");
    assert_eq!(
        steps(&plan)[0],
        "promote dm-a-1 epoch 2 collecting from dm-a-2"
    );
}

#[test]
fn a_failed_candidate_ranks_last_and_automatic_switchovers_back_off_from_it() {
    let world = |cause: &str, requests: &str, at_ms: u64, a2: &str| {
        plan_of(&format!(
            "
spec: {{replicasPerMaster: 2}}
requests: [{requests}]
claims:
  a: {{epoch: 4, instance: dm-a-0, passed: [{{instance: dm-a-1, epoch: 2, at_ms: {at_ms}, times: 1}}]}}
  b: {{epoch: 1, instance: dm-b-0}}
services: {{dm-rw: [dm-b-0]}}
instances:
  dm-a-0: {{role: double_master, epoch: 4, peer: dm-b-0, holds: {{1: 9}}{cause}}}
  dm-a-1: {{role: replica, epoch: 4, follows: dm-a-0, holds: {{1: 9}}}}
  dm-a-2: {{role: replica, epoch: 4, follows: dm-a-0, holds: {{1: 8}}{a2}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0}}
"
        ))
    };
    let just = 999_990_000;
    let leaving = ", placement: {leaving: node n1 is cordoned}";
    let chosen = |plan: &FleetPlan| claimant(plan).unwrap_or_default().to_owned();
    assert_eq!(chosen(&world(leaving, "", just, "")), "dm-a-2");
    let alone = world(leaving, "", just, ", link: connecting");
    assert_eq!(chosen(&alone), "", "{alone}");
    assert_eq!(reason(&alone, "FailoverBlocked"), "NoSwitchoverCandidate");
    assert!(
        alone
            .to_string()
            .contains("was not promoted in time; next attempt in 400 ms"),
        "{alone}"
    );
    assert_eq!(
        chosen(&world(leaving, "", just - 400, ", link: connecting")),
        "dm-a-1"
    );
    // The backoff applies neither to a user's request nor to a failover.
    let named = "{kind: switchover, text: a=dm-a-1}";
    assert_eq!(chosen(&world("", named, just, "")), "dm-a-1");
    let any = "{kind: switchover, text: a}";
    assert_eq!(chosen(&world("", any, just, "")), "dm-a-2");
    let lost = world(", exited: 9", "", just, ", not_eligible: holes");
    assert_eq!(chosen(&lost), "dm-a-1");
    let both = world(", exited: 9", "", just, "");
    assert_eq!(chosen(&both), "dm-a-2");
    let why =
        "candidate dm-a-1 own 9 total 9 not chosen: was chosen before and was not promoted in time";
    assert!(both.to_string().contains(why), "{both}");
}
