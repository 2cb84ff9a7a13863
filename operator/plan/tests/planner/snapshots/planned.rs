//! Planned work as clients see it: drains of two masters, a master that fills, and a scale-down that ends a quorum.

use tandem_plan::events::Reason;

use super::fixture::plan_of;
use super::inspect::{claimant, reason, steps, target};
use super::pair::{FIRST_CLAIMS, HEALTHY_PAIR, pair, world};
use super::voters::appointed;

const LEAVING: &str = ", placement: {leaving: node n1 is cordoned}";
const ROUTED: &str = "since_routed_ms: {dm-a-0: 0, dm-b-0: 0}";

#[test]
fn two_leaving_masters_take_turns() {
    let plan = world(ROUTED, [LEAVING, "", LEAVING, ""]);
    assert_eq!(steps(&plan), [""; 0]);
    for service in ["dm-rw", "dm-a", "dm-b"] {
        assert_eq!(target(&plan, service), "dm-b-0", "{service}");
    }
}

#[test]
fn a_switchover_waits_a_while_for_a_master_that_answers_late() {
    for (silent_ms, promoted) in [(2000, None), (10_000, Some("dm-a-1"))] {
        let late = format!(", age: {silent_ms}, missed: 9");
        let plan = world(ROUTED, [LEAVING, "", &late, ""]);
        assert_eq!(claimant(&plan), promoted, "{plan}");
    }
}

#[test]
fn a_requested_switchover_waits_until_a_streaming_replica_has_the_first_write() {
    let head = format!("{HEALTHY_PAIR}requests: [{{kind: switchover, text: a}}]");
    let written = ", holds: {1: 1}";
    for (replica, is_done, promoted) in [
        ("", None, None),
        (", link: connecting", Some(false), None),
        (written, Some(true), Some("dm-a-1")),
    ] {
        let plan = plan_of(&pair(&head, [written, replica, written, written]));
        assert_eq!(plan.replies.first().map(|it| it.done), is_done, "{plan}");
        assert_eq!(claimant(&plan), promoted, "{plan}");
    }
}

#[test]
fn a_second_master_gets_clients_once_it_and_its_replica_have_the_data() {
    for (routed, primary, replica, is_open) in [
        ("", 0, 0, false),
        ("", 40_000, 40_000, false),
        ("", 90_000, 0, false),
        ("", 89_990, 89_990, true),
        ("dm-b-0", 40_000, 40_000, true),
    ] {
        let head = format!(
            "{FIRST_CLAIMS}
services: {{dm-rw: [dm-a-0], dm-ro: [dm-a-1], dm-a: [dm-a-0], dm-b: [{routed}]}}"
        );
        let fields = [90_000, 90_000, primary, replica].map(|it| format!(", holds: {{1: {it}}}"));
        let plan = plan_of(&pair(&head, fields));
        let mut targets = plan.services.values().flatten();
        assert_eq!(targets.any(|it| it.as_str() == "dm-b-1"), is_open, "{plan}");
        if primary == replica {
            assert_eq!(target(&plan, "dm-b").is_empty(), !is_open, "{plan}");
            assert_eq!(reason(&plan, "Ready") == "MemberJoining", !is_open);
        }
    }
}

#[test]
fn a_scale_down_that_ends_the_default_quorum_is_reported() {
    for (spec, is_reported) in [
        ("spec: {replicas: 1}", true),
        ("spec: {replicas: 1, sync: {mode: Async}}", false),
        ("spec: {replicas: 2}", false),
    ] {
        let plan = appointed(spec, [""; 3]);
        let warns = plan
            .events
            .iter()
            .any(|it| it.reason == Reason::QuorumModeEnded);
        assert_eq!(warns, is_reported, "{plan}");
        assert_eq!(plan.status.condition("QuorumMode").is_some(), is_reported);
    }
}
