//! Instances that work, but do not answer the operator, and those that really hang.

use tandem_api::ConditionStatus;
use tandem_plan::Reach;
use tandem_plan::fleet::FleetPlan;

use super::fixture::{plan_of, single_plan_of};
use super::inspect::{claimant, message, reason, steps, target};
use super::pair::{HEALTHY_PAIR, pair, world};
use super::voters::{appointed, voters};

/// The kubelet's probe passes.
const UNSEEN: &str = ", age: 20000, missed: 80, placement: {ready: true}";
/// The kubelet's probe has passed before, and fails now.
const HUNG: &str = ", age: 20000, missed: 80, placement: {ready: false, is_failing: true}";
/// A primary that hears its second replica.
const HEARS: &str = ", stalled: [sm-a-2, 0]";

fn status(plan: &FleetPlan, kind: &str) -> ConditionStatus {
    plan.status.condition(kind).expect("a condition").status
}

/// Returns the targets of the Services for data.
fn routes(plan: &FleetPlan) -> String {
    let text = plan.to_string();
    let lines = text.lines().filter_map(|it| it.strip_prefix("service "));
    let lines = lines.filter(|it| !it.contains("-sentinel"));
    lines.collect::<Vec<_>>().join("; ")
}

const VOTERS_ROUTED: &str = "sm-ro -> sm-a-1 sm-a-2; sm-rw -> sm-a-0";

fn alone(fields: &str) -> FleetPlan {
    single_plan_of(&format!(
        "
spec: {{replicas: 0}}
claims: {{a: {{epoch: 1, instance: sm-a-0}}}}
services: {{sm-rw: [sm-a-0], sm-ro: [sm-a-0]}}
instances:
  sm-a-0: {{role: primary, epoch: 1, members: [1]{fields}}}
"
    ))
}

#[test]
fn an_operator_that_reaches_no_instance_changes_nothing_and_says_so() {
    let new_operator = ", never_answered: true, predates_operator: true, running: 900000, missed: 80, \
                        placement: {ready: true}";
    for fields in [UNSEEN, new_operator] {
        let routed_pair = "dm-a -> dm-a-0; dm-b -> dm-b-0; dm-ro -> dm-a-1 dm-b-1; dm-rw -> dm-a-0";
        for (plan, routed) in [
            (voters("", [fields; 3]), VOTERS_ROUTED),
            (world("", [fields; 4]), routed_pair),
            (alone(fields), "sm-ro -> sm-a-0; sm-rw -> sm-a-0"),
        ] {
            assert!(plan.is_idle(), "{plan}");
            assert_eq!(routes(&plan), routed);
            assert!(matches!(plan.reach, Reach::Blind { .. }), "{plan}");
            assert_eq!(status(&plan, "Writable"), ConditionStatus::Unknown);
            assert_eq!(reason(&plan, "Ready"), "InstancesUnreachable");
            assert!(message(&plan, "Ready").starts_with("The operator cannot reach"));
        }
    }
}

#[test]
fn a_blind_operator_does_not_take_a_failed_readiness_probe_for_a_hang() {
    let plan = voters("", [UNSEEN, UNSEEN, HUNG]);
    assert!(steps(&plan).is_empty(), "{plan}");
    let plan = world("", [UNSEEN, HUNG, "", ""]);
    assert!(steps(&plan).is_empty(), "{plan}");
}

#[test]
fn an_instance_that_a_peer_hears_keeps_its_process_and_its_clients() {
    // The links of the others outweigh the kubelet.
    for silent in [UNSEEN, HUNG] {
        for fields in [[silent, "", ""], [HEARS, "", silent]] {
            let plan = voters("", fields);
            assert!(plan.is_idle(), "{plan}");
            assert_eq!(routes(&plan), VOTERS_ROUTED);
            assert_eq!(plan.reach, Reach::Answered);
            assert_eq!(status(&plan, "Redundant"), ConditionStatus::Unknown);
        }
    }
}

#[test]
fn an_operator_that_misses_working_instances_does_not_move_rw_on_its_own_word() {
    // Like a member of a hub, the master that answers has no link to the holder.
    let rw = |links: &str| {
        let plan = plan_of(&format!(
            "{HEALTHY_PAIR}
instances:
  dm-a-0: {{role: primary, epoch: 1{UNSEEN}}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0{UNSEEN}}}
  dm-b-0: {{role: primary, epoch: 1{links}}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0{UNSEEN}}}
"
        ));
        target(&plan, "dm-rw")
    };
    assert_eq!(rw(", stalled: [dm-b-1, 0]"), "dm-a-0");
    assert_eq!(rw(""), "dm-b-0", "all the others may have failed");
}

#[test]
fn a_witness_that_the_operator_is_losing_too_does_not_vote_by_the_age_of_its_answer() {
    let primary = ", age: 650, missed: 2";
    let claim = |replica| claimant(&appointed("", [primary, replica, replica])).is_some();
    assert!(!claim(", age: 550, missed: 1, contact: 100"));
    assert!(claim(", age: 200, contact: 450"));
}

#[test]
fn the_pause_between_two_pings_of_an_idle_link_is_no_failure() {
    let claim = |primary, contact_ms: u64| {
        let witness = format!(", contact: {contact_ms}");
        claimant(&world("", [primary, &witness, &witness, ""])).is_some()
    };
    let idle = ", age: 900, missed: 3, idle: true";
    assert!(!claim(idle, 900));
    assert!(!claim(UNSEEN, 900));
    assert!(claim(idle, 1600));
    assert!(claim(", age: 900, missed: 3", 900));
}

#[test]
fn a_restarted_primary_that_has_resumed_its_role_unseen_is_not_replaced() {
    let resumed = ", never_answered: true, running: 9000, missed: 30, placement: {ready: true}";
    let plan = voters("", [resumed, "", ""]);
    assert!(plan.is_idle(), "{plan}");
}

#[test]
fn a_hung_instance_is_restarted_on_the_word_of_its_primary_or_of_the_runtime() {
    let restart = |name: &str| [format!("restart {name} (no answer for 20000 ms)")];
    assert_eq!(steps(&voters("", ["", "", UNSEEN])), restart("sm-a-2"));
    assert_eq!(steps(&alone(HUNG)), restart("sm-a-0"));
    assert!(steps(&alone(", age: 20000, missed: 80")).is_empty());

    let new_operator = ", never_answered: true, predates_operator: true, running: 20000, missed: 80, \
                        placement: {ready: false, is_failing: true}";
    assert_eq!(steps(&alone(new_operator)), restart("sm-a-0"));
}

#[test]
fn a_group_that_hangs_as_a_whole_is_restarted_one_by_one() {
    let first = voters("", [HUNG; 3]);
    assert_eq!(steps(&first), ["restart sm-a-0 (no answer for 20000 ms)"]);
    assert_eq!(first.reach, Reach::Undecided);

    let restarted = "attempts: {restart sm-a-0: {age_ms: 900, failures: 1, error: ''}}";
    let booting = voters(
        restarted,
        [", running: 500, never_answered: true", HUNG, HUNG],
    );
    assert!(steps(&booting).is_empty(), "{booting}");
    let back = voters(restarted, [", running: 500", HUNG, HUNG]);
    assert_eq!(steps(&back), ["restart sm-a-1 (no answer for 20000 ms)"]);
}

#[test]
fn an_instance_on_a_silent_node_is_neither_moved_nor_replaced_while_its_primary_hears_it() {
    let cut_off = ", unknown: true, age: 700000, missed: 999, placement: {outdated: image, away_ms: 700000, \
                   trouble: {node_lost: {node: n3, is_gone: false}}}";
    let plan = voters("", [HEARS, "", cut_off]);
    assert!(steps(&plan).is_empty(), "{plan}");
}

#[test]
fn a_fence_and_a_scale_down_wait_for_an_instance_that_is_out_of_reach() {
    let fenced = "spec: {maintenance: {fenced: [sm-a-0]}}";
    let plan = voters(fenced, [UNSEEN, "", ""]);
    assert!(steps(&plan).is_empty(), "{plan}");
    assert_eq!(target(&plan, "sm-rw"), "sm-a-0");

    let head = format!("spec: {{replicasPerMaster: 0}}{HEALTHY_PAIR}");
    let plan = plan_of(&pair(&head, [", stalled: [dm-a-1, 0]", UNSEEN, "", ""]));
    assert_eq!(steps(&plan), ["stop dm-b-1"]);
}
