//! Messages for the engineer on call: the problem, the affected instance and the remedy.

use tandem_plan::fleet::FleetPlan;

use super::fixture::plan_of;
use super::inspect::{message, reason};
use super::pair::HEALTHY_PAIR;

fn ready(plan: &FleetPlan) -> String {
    format!("{}: {}", reason(plan, "Ready"), message(plan, "Ready"))
}

fn member<'p>(plan: &'p FleetPlan, name: &str) -> &'p str {
    plan.status.member(name).map_or("", |member| &member.reason)
}

/// Plans for a healthy pair in which `dm-a-1` has the fields `a1`.
fn with_replica(a1: &str) -> FleetPlan {
    plan_of(&format!(
        "{HEALTHY_PAIR}
instances:
  dm-a-0: {{role: double_master, epoch: 1, peer: dm-b-0}}
  dm-a-1: {{{a1}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
    ))
}

#[test]
fn only_an_instance_that_answers_has_a_streaming_link() {
    for (process, state) in [
        ("", "streaming"),
        (", exited: 5", "unknown"),
        (", age: 9000", "unknown"),
    ] {
        let plan = with_replica(&format!(
            "role: replica, epoch: 1, follows: dm-a-0{process}"
        ));
        let links = &plan.status.member("dm-a-1").unwrap().links;
        assert_eq!(links[0].state, state, "{process}");
    }
}

#[test]
fn an_image_that_cannot_be_pulled_is_named_with_all_that_need_it() {
    let bad = "{never_answered: true, running: 500, placement: {trouble: !image {image: 'tandem:9.9.9', is_denied: false}}}";
    let plan = plan_of(&format!(
        "spec: {{replicasPerMaster: 0}}\ninstances: {{dm-a-0: {bad}, dm-b-0: {bad}}}"
    ));
    assert_eq!(
        ready(&plan),
        "ImageNotPulled: No primary yet: image tandem:9.9.9 cannot be pulled (dm-a-0, dm-b-0). Correct \
         spec.image."
    );
    assert_eq!(
        member(&plan, "dm-a-0"),
        "image tandem:9.9.9 cannot be pulled"
    );
}

#[test]
fn a_replica_that_cannot_be_scheduled_says_why() {
    let plan = with_replica(
        "never_answered: true, running: 90000, placement: {trouble: !unschedulable {why: its volume is bound to node1}}",
    );
    assert_eq!(
        ready(&plan),
        "Unschedulable: Group a has 0 of 1 replicas. dm-a-1 cannot be scheduled: its volume is bound to \
         node1. Free resources on a suitable node, or restore the node of its volume."
    );
}

#[test]
fn an_instance_that_is_killed_at_its_memory_limit_is_reported_and_not_started() {
    let plan = with_replica(
        "exited: 60000, quick_exits: 5, role: replica, epoch: 1, placement: {restarts_itself: true, \
         trouble: !out_of_memory {times: 5, limit: 160Mi}}",
    );
    let why = "was killed at its memory limit of 160Mi (5 restarts so far)";
    assert_eq!(
        ready(&plan),
        format!(
            "OutOfMemory: Group a has 0 of 1 replicas. dm-a-1 {why}. Raise spec.resources.limits.memory."
        )
    );
    assert_eq!(
        plan.status.waits_for,
        [format!("the restart of dm-a-1 ({why})")]
    );
    assert_eq!(plan.steps().count(), 0, "{plan}");
}

#[test]
fn a_missing_replica_without_a_pod_problem_is_described_by_its_state() {
    let silent = with_replica("role: replica, epoch: 1, follows: dm-a-0, age: 9000, missed: 9");
    assert_eq!(
        ready(&silent),
        "ReplicasMissing: Group a has 0 of 1 replicas. dm-a-1 does not answer."
    );
    let behind = with_replica("role: replica, epoch: 1, follows: dm-a-0, link: full_resync");
    assert_eq!(
        ready(&behind),
        "ReplicasMissing: Group a has 0 of 1 replicas. dm-a-1 has not caught up yet."
    );
    let well = with_replica("role: replica, epoch: 1, follows: dm-a-0");
    assert_eq!(
        ready(&well),
        "AllServing: Both masters accept writes, and all replicas are in sync."
    );
}

/// Returns the message on missing writes after a failover from `dm-a-0`, which had `old` records and now has the fields
/// `a0`.
fn missing(old: u64, a0: &str) -> String {
    use tandem_plan::report::{FailoverReport, completed_phases};
    let before = plan_of(&format!(
        "{HEALTHY_PAIR}
instances:
  dm-a-0: {{exited: 14, role: double_master, epoch: 1, holds: {{1: {old}}}, age: 486}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, holds: {{1: 98}}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
    ));
    let start = before.groups[0].failover.clone().expect("a failover");
    let mut report = FailoverReport::open(start, true, 1_000_000);
    let after = plan_of(&format!(
        "
claims: {{a: {{epoch: 2, instance: dm-a-1}}, b: {{epoch: 1, instance: dm-b-0}}}}
services: {{dm-rw: [dm-b-0], dm-a: [dm-a-1], dm-b: [dm-b-0]}}
instances:
  dm-a-0: {{{a0}}}
  dm-a-1: {{role: double_master, epoch: 2, peer: dm-b-0, holds: {{1: 98}}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-1}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
    ));
    let name = tandem_api::ResourceName::parse("dm").expect("a name");
    let holds = completed_phases(&report.start, &after.groups, &name, &after.services);
    report.advance(&holds, 1_009_000);
    report.missing().unwrap_or_default()
}

#[test]
fn possibly_missing_writes_are_reported_until_they_are_merged_or_lost() {
    let waits = "Writes of the last 486 ms may be missing until the volume of dm-a-0 is back.";
    let back = "role: replica, epoch: 2, follows: dm-a-1";
    assert_eq!(missing(98, "exited: 9000"), waits);
    // It follows, and has writes that the new primary has not merged yet.
    assert_eq!(missing(98, &format!("{back}, holds: {{1: 99}}")), waits);
    assert_eq!(
        missing(98, &format!("{back}, holds: {{1: 98}}")),
        "Nothing is missing: the last writes of dm-a-0 were merged."
    );
    assert_eq!(
        missing(98, &format!("{back}, holds: {{1: 98}}, directory: another")),
        "Writes of the last 486 ms may be lost: dm-a-0 came back without its volume."
    );
    assert_eq!(
        missing(100, "exited: 9000"),
        "2 records and writes of the last 486 ms may be missing until the volume of dm-a-0 is back."
    );
}
