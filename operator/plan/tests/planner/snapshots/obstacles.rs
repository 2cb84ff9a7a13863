//! Obstacles appear as conditions, and in `Ready` if they affect clients or the specification.

use expect_test::expect;

use super::fixture::plan_of;
use super::inspect::{message, reason};
use super::pair::{HEALTHY_PAIR, pair};

/// Returns the conditions of a resource with healthy instances, one per line.
fn conditions(obstacles: &str) -> String {
    let head = format!("{HEALTHY_PAIR}obstacles: {obstacles}");
    let plan = plan_of(&pair(&head, [""; 4]));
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
fn a_taken_name_is_reported_and_the_resource_is_not_ready() {
    let reported = conditions(
        "[{kind: NameTaken, message: 'Service web is not ours.'}, {kind: NameTaken, message: 'ConfigMap web is not ours.'}]",
    );
    let reported: String = reported
        .split_inclusive('\n')
        .filter(|line| line.contains("ours"))
        .collect();
    expect![[r#"
        Ready=False NameTaken ConfigMap web is not ours. Service web is not ours.
        NameTaken=True NotOwned ConfigMap web is not ours. Service web is not ours.
    "#]]
    .assert_eq(&reported);
}

#[test]
fn a_resource_is_not_writable_while_its_service_does_not_route() {
    let reported = conditions("[{kind: NotRouted, message: 'dm-rw is stale.', cutsOff: true}]");
    for line in [
        "Ready=False NotRouted dm-rw is stale.",
        "Writable=False NotRouted dm-rw is stale.",
        "Routed=False EndpointsBehind dm-rw is stale.",
    ] {
        assert!(reported.contains(line), "{line} is not in {reported}");
    }
}

#[test]
fn a_volume_that_cannot_grow_leaves_the_resource_ready() {
    let reported = conditions("[{kind: VolumeNotResized, message: 'Too large.'}]");
    assert!(reported.contains("Ready=True"), "{reported}");
    assert!(
        reported.contains("StorageResized=False Refused Too large."),
        "{reported}"
    );
    assert!(!conditions("[]").contains("StorageResized"));
}

#[test]
fn a_possible_cause_is_reported_before_the_missing_instances() {
    let plan = plan_of("obstacles: [{kind: ConfigRefused, message: 'No key `x`.'}]\n");
    assert_eq!(reason(&plan, "Ready"), "InvalidSpecification");
    let message = message(&plan, "Ready");
    assert!(message.starts_with("No key `x`. "), "{message}");
    assert!(message.len() > "No key `x`. ".len(), "{message}");
}
