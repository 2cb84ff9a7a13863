//! The Service `-archive`, the Services during a restore, and the period of the archive.

use serde_json::json;
use tandem_api::HubCluster;
use tandem_plan::fleet::FleetPlan;
use tandem_plan::{Kind as _, Step};

use super::fixture::plan_of;
use super::inspect::reason;
use super::pair::{HEALTHY_PAIR, pair};

const ARCHIVED: &str = "spec: {backup: {url: 's3://b', archive: true}}";
const RESTORING: &str = "
spec: {restoreFrom: {url: 's3://b'}, sentinel: {enabled: true}}
obstacles: [{kind: Restoring, message: 'Wait.', cutsOff: true}]";

/// Plans for a healthy pair. The arguments add fields to the instances.
fn planned(head: &str, instances: [&str; 4]) -> FleetPlan {
    plan_of(&fixture(head, instances))
}

fn fixture(head: &str, instances: [&str; 4]) -> String {
    pair(&format!("{head}{HEALTHY_PAIR}"), instances)
}

fn routes(plan: &FleetPlan) -> Vec<String> {
    let all = plan.status.services.iter();
    all.filter(|one| !one.targets.is_empty())
        .map(|one| format!("{}: {}", one.name, one.targets.join(" ")))
        .collect()
}

#[test]
fn the_archiver_stays_with_its_group_when_the_clients_leave_it() {
    let head = format!("{ARCHIVED}\nrequests: [{{kind: switchover, text: a}}]");
    let routed = "services: {dm-archive: [dm-a-0], ";
    let routes = routes(&plan_of(
        &fixture(&head, [""; 4]).replace("services: {", routed),
    ));
    assert_eq!(routes[..2], ["dm-a: dm-b-0", "dm-archive: dm-a-0"]);
}

#[test]
fn only_the_restore_reaches_a_resource_that_is_being_restored() {
    let plan = planned(RESTORING, [""; 4]);
    assert_eq!(routes(&plan), ["dm-archive: dm-a-0"]);
    for kind in ["Ready", "Writable", "Restored"] {
        assert_eq!(reason(&plan, kind), "Restoring");
        assert!(!plan.status.holds(kind), "{kind}");
    }
}

#[test]
fn a_restore_ends_only_when_every_instance_has_its_data() {
    let all = ", holds: {7: 100, 1: 2}";
    for (instances, is_settled) in [
        ([all; 4], true),
        ([all, all, all, ", holds: {1: 2}"], false),
        ([all, ", holds: {7: 100, 1: 1}", all, all], false),
        ([", holds: {1: 2}", all, all, all], false),
        ([all, all, all, ", holds: {7: 100, 1: 2}, exited: 5"], false),
    ] {
        let plan = planned(RESTORING, instances);
        assert_eq!(plan.is_restore_settled, is_settled, "{instances:?}");
    }
}

#[test]
fn the_status_has_the_latest_report_in_whole_seconds() {
    let old = ", archive: {earliest_ms: 1200, latest_ms: 5000}";
    let new = ", archive: {earliest_ms: 1200, latest_ms: 9900}";
    let period =
        json!({"earliestAt": "1970-01-01T00:00:02.000Z", "latestAt": "1970-01-01T00:00:09.000Z"});
    assert_eq!(
        json!(planned(ARCHIVED, [old, new, "", ""]).status.archive),
        period
    );
    assert_eq!(planned("", [old, new, "", ""]).status.archive, None);
}

#[test]
fn only_an_archive_that_was_removed_from_the_specification_is_ended() {
    let was = "conditions: [{type: Archived, status: 'True', reason: r, message: '', observedGeneration: 1, \
               lastTransitionTime: ''}]";
    let still = format!("{ARCHIVED}\n{was}");
    let stopped = ", archive: {earliest_ms: 1, latest_ms: 5000}";
    let running = ", archive: {earliest_ms: 1, latest_ms: 999999000}";
    for (head, report, expected) in [
        (was, running, (false, true)),
        (was, stopped, (true, true)),
        (was, "", (false, false)),
        (&still, stopped, (false, false)),
        ("", stopped, (false, false)),
    ] {
        let plan = planned(head, [report, "", "", ""]);
        let mut steps = plan.groups[0].steps.iter();
        let ends = steps.any(|step| matches!(step, Step::EndArchive { .. }));
        let is_remembered = plan.status.condition("Archived").is_some();
        assert_eq!((ends, is_remembered), expected, "{head} {report}");
    }
}

#[test]
fn a_member_cannot_have_the_name_of_the_archivers_service() {
    let validate = |archive: bool| {
        let spec = json!({"members": [{"name": "archive"}, {"name": "b"}],
            "backup": {"url": "s3://b", "archive": archive}});
        let object = HubCluster::new("shop", serde_json::from_value(spec).unwrap());
        object
            .validate()
            .map(drop)
            .map_err(|error| error.to_string())
    };
    assert_eq!(validate(false), Ok(()));
    assert!(
        validate(true)
            .unwrap_err()
            .contains("`archive`, which is already in use")
    );
}
