//! Obstacles appear as conditions, and in `Ready` if they affect clients or the specification.

use expect_test::expect;

use crate::WHOLE;
use crate::fixture::plan_of;

const ALL_RUN: &str = "
instances:
  dm-a-0: {role: double_master, epoch: 1, peer: dm-b-0}
  dm-a-1: {role: replica, epoch: 1, follows: dm-a-0}
  dm-b-0: {role: double_master, epoch: 1, peer: dm-a-0}
  dm-b-1: {role: replica, epoch: 1, follows: dm-b-0}
";

/// Returns the conditions of a resource with healthy instances, one per line.
fn conditions(obstacles: &str) -> String {
    let plan = plan_of(&format!("{WHOLE}{ALL_RUN}obstacles: {obstacles}\n"));
    let lines = plan.status.conditions.iter().map(|condition| {
        let (kind, status) = (&condition.kind, condition.status.as_str());
        format!(
            "{kind}={status} {} {}\n",
            condition.reason, condition.message
        )
    });
    lines.collect()
}

#[test]
fn a_name_that_is_taken_is_said_and_the_resource_is_not_ready() {
    let told = conditions(
        "[{kind: NameTaken, message: 'Service web is not ours.'}, {kind: NameTaken, message: 'ConfigMap web is not ours.'}]",
    );
    let told: String = told
        .split_inclusive('\n')
        .filter(|line| line.contains("ours"))
        .collect();
    expect![[r#"
        Ready=False NameTaken ConfigMap web is not ours. Service web is not ours.
        NameTaken=True NotOwned ConfigMap web is not ours. Service web is not ours.
    "#]]
    .assert_eq(&told);
}

#[test]
fn a_service_that_leads_nowhere_is_not_writable_whatever_the_masters_say() {
    let told = conditions("[{kind: NotRouted, message: 'dm-rw is stale.', cutsOff: true}]");
    for line in [
        "Ready=False NotRouted dm-rw is stale.",
        "Writable=False NotRouted dm-rw is stale.",
        "Routed=False EndpointsBehind dm-rw is stale.",
    ] {
        assert!(told.contains(line), "{line} is not in {told}");
    }
}

#[test]
fn a_volume_that_cannot_grow_leaves_the_resource_ready() {
    let told = conditions("[{kind: VolumeNotResized, message: 'Too large.'}]");
    assert!(told.contains("Ready=True"), "{told}");
    assert!(
        told.contains("StorageResized=False Refused Too large."),
        "{told}"
    );
    assert!(!conditions("[]").contains("StorageResized"));
}

#[test]
fn what_may_be_the_cause_is_said_before_what_is_missing() {
    let plan = plan_of("obstacles: [{kind: ConfigRefused, message: 'No key `x`.'}]\n");
    let conditions = &plan.status.conditions;
    let ready = conditions
        .iter()
        .find(|condition| condition.kind == "Ready");
    let ready = ready.unwrap();
    assert_eq!(ready.reason, "InvalidSpecification");
    assert!(
        ready.message.starts_with("No key `x`. "),
        "{}",
        ready.message
    );
    assert!(
        ready.message.len() > "No key `x`. ".len(),
        "{}",
        ready.message
    );
}
