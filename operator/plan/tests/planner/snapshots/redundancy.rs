//! The condition `Redundant` agrees with the failover that a crash of the primary would cause.

use tandem_plan::fleet::FleetPlan;

use super::fixture::single_plan_of;
use super::inspect::{claimant, message, reason, state, steps, target};
use super::pair::world;
use super::voters::{appointed, voters};

const HOLES: &str = ", not_eligible: database 0 has holes";

fn with_one_replica(head: &str, [primary, replica]: [&str; 2]) -> FleetPlan {
    single_plan_of(&format!(
        "
{head}
claims: {{a: {{epoch: 1, instance: sm-a-0}}}}
services: {{sm-rw: [sm-a-0], sm-ro: [sm-a-1]}}
instances:
  sm-a-0: {{role: primary, epoch: 1, members: [1], holds: {{1: 9}}{primary}}}
  sm-a-1: {{role: replica, epoch: 1, members: [1], follows: sm-a-0, holds: {{1: 12}}{replica}}}
"
    ))
}

const ASYNC: &str = "spec: {replicas: 1}";

#[test]
fn a_group_is_redundant_only_if_a_crash_of_its_primary_leads_to_a_promotion() {
    type Kind<'k> = &'k dyn Fn(&str, &str) -> FleetPlan;
    let paused = "spec: {replicas: 1, maintenance: {pauseFailover: true}}";
    let kinds: [Kind<'_>; 5] = [
        &|primary, replica| with_one_replica(ASYNC, [primary, replica]),
        &|primary, replica| with_one_replica(paused, [primary, replica]),
        &|primary, replica| voters("", [primary, replica, replica]),
        &|primary, replica| appointed("", [primary, replica, replica]),
        &|primary, replica| world("", [primary, replica, "", ""]),
    ];
    for plan in kinds {
        for replica in [
            "",
            HOLES,
            ", priority: 0",
            ", poisoned: true",
            ", placement: {terminating: true}",
        ] {
            let healthy = plan("", replica);
            let crashed = plan(", exited: 5", replica);
            let is_promoted =
                claimant(&crashed).is_some() || state(&crashed).starts_with("electing");
            let is_redundant = healthy.status.holds("Redundant");
            assert_eq!(is_redundant, is_promoted, "{replica}\n{healthy}");
        }
    }
}

#[test]
fn the_condition_names_the_replica_and_its_problem() {
    let plan = with_one_replica(ASYNC, ["", ", priority: 0"]);
    assert!(plan.status.holds("Ready"));
    assert_eq!(reason(&plan, "Redundant"), "NoEligibleReplica");
    assert_eq!(
        message(&plan, "Redundant"),
        "If sm-a-0 fails, no replica can be promoted: sm-a-1 has replica-priority 0, which is never promoted."
    );
}

#[test]
fn a_replica_with_holes_gets_no_readers_and_is_emptied_only_on_request() {
    let plan = with_one_replica(ASYNC, ["", HOLES]);
    assert!(!plan.status.holds("Ready"));
    assert!(message(&plan, "Ready").contains("sm-a-1 cannot be promoted: database 0 has holes"));
    assert_eq!(target(&plan, "sm-ro"), "sm-a-0");
    assert!(steps(&plan).is_empty(), "{plan}");

    let asked = format!("{ASYNC}\nrequests: [{{kind: resync, text: sm-a-1}}]");
    let plan = with_one_replica(&asked, ["", HOLES]);
    assert!(plan.replies[0].done, "{plan}");
}

#[test]
fn a_lone_instance_is_not_redundant_even_without_nodes() {
    let plan = single_plan_of(
        "
spec: {replicas: 0}
claims: {a: {epoch: 1, instance: sm-a-0}}
instances: {sm-a-0: {role: primary, epoch: 1}}
",
    );
    assert_eq!(reason(&plan, "Redundant"), "TooFewReplicas");
}

#[test]
fn a_replica_is_not_rebuilt_from_a_damaged_primary() {
    let paused = "spec: {replicas: 1, maintenance: {pauseFailover: true}}";
    let deleted = ", placement: {volume_deleted: true, outdated: volume}";
    let rebuilds = |primary| !steps(&with_one_replica(paused, [primary, deleted])).is_empty();
    assert!(rebuilds(""));
    assert!(!rebuilds(", damage: bit"));
}
