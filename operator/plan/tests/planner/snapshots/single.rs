//! What differs if a resource has only one group.

use tandem_api::SingleMaster;
use tandem_plan::Kind as _;
use tandem_plan::fleet::{Fleet, FleetPlan};
use tandem_plan::report::{FailoverReport, Phase};

use super::fixture::single_plan_of;
use super::inspect::{message, steps};

fn validate(spec: &str) -> Result<Fleet, String> {
    let object = SingleMaster::new("sm", serde_json::from_str(spec).expect("a specification"));
    object.validate().map_err(|error| error.to_string())
}

/// Plans for a primary with two replicas. The arguments add fields to the instances.
fn world([first, second, third]: [&str; 3]) -> FleetPlan {
    single_plan_of(&format!(
        "
spec: {{sync: {{mode: Async}}}}
claims: {{a: {{epoch: 1, instance: sm-a-0}}}}
services: {{sm-rw: [sm-a-0], sm-ro: [sm-a-1, sm-a-2]}}
instances:
  sm-a-0: {{role: primary, epoch: 1, members: [1], holds: {{1: 9}}{first}}}
  sm-a-1: {{role: replica, epoch: 1, members: [1], follows: sm-a-0, holds: {{1: 9}}{second}}}
  sm-a-2: {{role: replica, epoch: 1, members: [1], follows: sm-a-0, holds: {{1: 8}}{third}}}
"
    ))
}

fn services(plan: &FleetPlan) -> Vec<String> {
    let all = plan.status.services.iter();
    all.map(|one| format!("{}: {}", one.name, one.targets.join(" ")))
        .collect()
}

#[test]
fn quorum_is_the_default_from_two_replicas_on() {
    for (spec, is_quorum) in [
        ("{}", true),
        (r#"{"replicas": 5}"#, true),
        (r#"{"replicas": 1}"#, false),
        (r#"{"replicas": 0}"#, false),
        (r#"{"replicas": 1, "sync": {"mode": "Quorum"}}"#, true),
        (r#"{"sync": {"mode": "Async"}}"#, false),
    ] {
        let groups = validate(spec).unwrap().groups;
        assert_eq!(
            (groups.len(), groups[0].is_quorum),
            (1, is_quorum),
            "{spec}"
        );
    }
}

#[test]
fn an_invalid_specification_is_refused_with_the_field_and_the_remedy() {
    for (spec, wanted) in [
        (
            r#"{"replicas": 6}"#,
            "spec.replicas is 6; it must be between 0 and 5",
        ),
        (
            r#"{"replicas": 0, "sync": {"mode": "Quorum"}}"#,
            "or set the mode to Async",
        ),
        (
            r#"{"services": {"rwTargets": "Voters"}, "replicas": 1}"#,
            "raise spec.replicas to 2, or set rwTargets to Primary",
        ),
        (
            r#"{"services": {"rwTargets": "Voters"}, "sync": {"mode": "Async"}}"#,
            "set spec.sync.mode to Quorum",
        ),
        (
            r#"{"services": {"rwTargets": "Voters"}, "config": {"rw-port": "0"}}"#,
            "remove rw-port from spec.config",
        ),
        (r#"{"sync": {"durableAcks": 3}}"#, "but spec.replicas is 2"),
        (
            r#"{"sentinel": {"masterName": "a b"}}"#,
            "masterName is `a b`; use 1 to 128",
        ),
        (
            r#"{"config": {"sentinel-port": "1"}}"#,
            "set by the operator",
        ),
    ] {
        let error = validate(spec).unwrap_err();
        assert!(error.contains(wanted), "{spec}: {error}");
    }
}

#[test]
fn a_healthy_resource_has_no_service_of_a_slot_and_no_condition_about_other_masters() {
    let plan = world([""; 3]);
    assert_eq!(steps(&plan), [""; 0]);
    assert!(plan.events.is_empty(), "{plan}");
    assert_eq!(
        services(&plan),
        [
            "sm-ro: sm-a-1 sm-a-2",
            "sm-rw: sm-a-0",
            "sm-sentinel: sm-a-0 sm-a-1 sm-a-2"
        ]
    );
    let conditions = &plan.status.conditions;
    let reasons: Vec<&str> = conditions.iter().map(|one| one.reason.as_str()).collect();
    assert_eq!(
        reasons,
        [
            "AllServing",
            "MasterWrites",
            "ReplicasStream",
            "UpToDate",
            "NotNeeded"
        ]
    );
    assert!(
        conditions[0]
            .message
            .starts_with("The primary accepts writes")
    );
    assert_eq!(plan.status.replicas, 2);
}

#[test]
fn a_replica_that_is_down_leaves_the_services_and_is_counted() {
    let plan = world(["", "", ", exited: 5"]);
    assert_eq!(
        services(&plan),
        [
            "sm-ro: sm-a-1",
            "sm-rw: sm-a-0",
            "sm-sentinel: sm-a-0 sm-a-1"
        ]
    );
    let message = message(&plan, "Ready");
    assert!(
        message.starts_with("1 of 2 replicas are in sync"),
        "{message}"
    );
}

#[test]
fn the_report_of_a_failover_needs_no_slot_and_no_other_master() {
    let mut plan = world([", exited: 5", "", ""]);
    let start = plan.groups.remove(0).failover.unwrap();
    assert_eq!(start.new.as_str(), "sm-a-1");
    let mut report = FailoverReport::open(start, true, 1000);
    report.is_single = true;
    let served = [Phase::Promoted, Phase::RwSwitched, Phase::SlotSwitched];
    report.advance(&served, 1100);
    assert!(report.is_served() && !report.closed);
    assert!(!report.headline().contains("Service of the group"));
    report.advance(
        &[Phase::RwSwitched, Phase::Repointed, Phase::TailTaken],
        1200,
    );
    assert!(report.closed);
}

#[test]
fn the_report_of_a_failover_stays_open_until_rw_has_switched() {
    let plan = world([", exited: 5", "", ""]);
    let start = plan.groups[0].failover.clone().unwrap();
    let mut report = FailoverReport::open(start, true, 1000);
    report.is_single = true;
    report.advance(&[Phase::Promoted, Phase::Repointed, Phase::TailTaken], 1100);
    assert!(!report.closed);
    report.advance(&[Phase::RwSwitched], 1200);
    assert!(report.closed);
    assert!(report.rw_switch_ms.is_some());
}

#[test]
fn a_primary_on_a_drained_node_switches_over_without_waiting_for_its_clients() {
    let plan = world([", placement: {leaving: node n1 is cordoned}", "", ""]);
    assert!(
        steps(&plan)[0].starts_with("promote sm-a-1 epoch 2"),
        "{plan}"
    );
}

#[test]
fn the_only_instance_is_updated_although_rw_cannot_leave_it() {
    let plan = single_plan_of(
        "
spec: {replicas: 0}
claims: {a: {epoch: 1, instance: sm-a-0}}
services: {sm-rw: [sm-a-0], sm-ro: [sm-a-0]}
instances:
  sm-a-0: {role: primary, epoch: 1, members: [1], holds: {1: 9}, placement: {outdated: image}}
",
    );
    assert!(steps(&plan)[0].starts_with("replace sm-a-0"), "{plan}");
}

#[test]
fn a_quorum_forgets_replaced_volumes_after_a_scale_down() {
    let plan = single_plan_of(
        "
spec: {sync: {mode: Quorum}}
claims: {a: {epoch: 1, instance: sm-a-0}}
retained: {sm-a-3: {serverId: 1, epoch: 1}}
instances:
  sm-a-0: {role: primary, epoch: 1, members: [1], siblings: [sm-a-1, sm-a-2]}
  sm-a-1: {role: replica, epoch: 1, members: [1], follows: sm-a-0, siblings: [sm-a-0, sm-a-2, lost]}
  sm-a-2: {role: replica, epoch: 1, members: [1], follows: sm-a-0, siblings: [sm-a-0, sm-a-1]}
",
    );
    let mut lists = steps(&plan);
    lists.retain(|it| it.starts_with("members"));
    assert_eq!(lists, ["members sm-a-1: 1, instances sm-a-0 sm-a-1 sm-a-2"]);
}

#[test]
fn every_replica_is_told_of_the_others_even_if_one_is_silent() {
    for (is_shard, fault) in [(true, ""), (false, ""), (false, ", age: 5000, missed: 20")] {
        let plan = single_plan_of(&format!(
            "
spec: {{sync: {{mode: Async}}}}
shard: {is_shard}
claims: {{a: {{epoch: 1, instance: sm-a-0}}}}
instances:
  sm-a-0: {{role: primary, epoch: 1, members: [1], siblings: [sm-a-1, sm-a-2]}}
  sm-a-1: {{role: replica, epoch: 1, members: [1], follows: sm-a-0, siblings: [sm-a-0]}}
  sm-a-2: {{role: replica, epoch: 1, members: [1], follows: sm-a-0, siblings: [sm-a-0, sm-a-1]{fault}}}
"
        ));
        let mut lists = steps(&plan);
        lists.retain(|it| it.starts_with("members"));
        assert_eq!(lists, ["members sm-a-1: 1, instances sm-a-0 sm-a-1 sm-a-2"]);
    }
}

#[test]
fn an_empty_voter_is_promoted_if_the_only_record_was_never_committed() {
    let plan = single_plan_of(
        "
spec: {}
claims: {a: {epoch: 2, instance: sm-a-1, voters: [sm-a-0, sm-a-1, sm-a-2]}}
instances:
  sm-a-0: {epoch: 1, votes: true, appointed: true, members: [1], holds: {1: 1}}
  sm-a-1: {directory: new-1, members: [1]}
  sm-a-2: {role: replica, epoch: 2, votes: true, appointed: true, members: [1], follows: sm-a-1}
",
    );
    assert!(
        steps(&plan)[0].starts_with("promote sm-a-2 epoch 3"),
        "{plan}"
    );
}

#[test]
fn a_promotion_is_reported_as_blocked_as_soon_as_too_few_voters_are_left() {
    let plan = |second: &str| {
        single_plan_of(&format!(
            "
spec: {{}}
claims: {{a: {{epoch: 2, instance: sm-a-2, age: 50, voters: [sm-a-0, sm-a-1, sm-a-2]}}}}
instances:
  sm-a-0: {{directory: new-0, members: [1]}}
  sm-a-1: {second}
  sm-a-2: {{role: replica, epoch: 1, members: [1], follows: sm-a-0, holds: {{1: 8}}}}
"
        ))
    };
    let possible = plan("{role: replica, epoch: 1, members: [1], follows: sm-a-0, holds: {1: 9}}");
    assert!(steps(&possible)[0].starts_with("promote sm-a-2 epoch 2"));

    let hopeless = plan("{directory: new-1, members: [1]}");
    assert_eq!(steps(&hopeless), [""; 0]);
    let blocked = message(&hopeless, "FailoverBlocked");
    assert!(blocked.contains("spec.sync.mode: Async"), "{hopeless}");
}

#[test]
fn a_voter_in_its_first_full_resync_counts_for_a_promotion() {
    let plan = |has_voted: bool| {
        single_plan_of(&format!(
            "
spec: {{}}
claims: {{a: {{epoch: 2, instance: sm-a-2, age: 50, voters: [sm-a-0, sm-a-1, sm-a-2]}}}}
instances:
  sm-a-0: {{directory: new-0, members: [1]}}
  sm-a-1: {{role: replica, epoch: 1, votes: {has_voted}, appointed: true, members: [1], follows: sm-a-0, not_eligible: unfinished}}
  sm-a-2: {{role: replica, epoch: 1, votes: true, appointed: true, members: [1], follows: sm-a-0, holds: {{1: 8}}}}
"
        ))
    };
    let promotes = |has_voted| {
        let planned = plan(has_voted);
        let all = steps(&planned);
        all.iter().any(|it| it.starts_with("promote sm-a-2"))
    };
    assert!(promotes(false));
    assert!(!promotes(true), "it may have lost committed writes");
}
