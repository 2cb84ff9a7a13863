//! Fences, hibernation, paused failover, and the pace of a rollout.

use super::fixture::plan_of;
use super::inspect::{reason, steps, target};
use super::pair::{HEALTHY_PAIR, SWITCHOVER, pair, world};

const HEALTHY: [&str; 4] = [""; 4];

#[test]
fn a_fenced_replica_is_stopped_and_neither_started_nor_promoted() {
    let spec = "spec: {maintenance: {fenced: [dm-a-1]}}";
    let plan = world(spec, HEALTHY);
    assert_eq!(steps(&plan), ["stop dm-a-1"]);
    assert_eq!(target(&plan, "dm-ro"), "dm-b-1");

    let plan = world(spec, ["", ", absent: true", "", ""]);
    assert!(
        plan.is_idle() && !plan.status.holds("Progressing"),
        "{plan}"
    );
    assert_eq!(plan.status.member("dm-a-1").unwrap().role, "stopped");

    let plan = world(spec, [", exited: 5", "", "", ""]);
    assert!(plan.groups[0].claim.is_none(), "{plan}");
}

#[test]
fn a_fenced_master_is_stopped_only_after_its_last_writes_are_merged() {
    let spec = "spec: {maintenance: {fenced: [dm-a-0]}}";
    assert_eq!(steps(&world(spec, HEALTHY)), [SWITCHOVER]);
    for (merged, is_stopped) in [(8, false), (9, true)] {
        let plan = plan_of(&format!(
            "
{spec}
claims: {{a: {{epoch: 2, instance: dm-a-1}}}}
instances:
  dm-a-0: {{role: replica, epoch: 2, follows: dm-a-1, holds: {{1: 9}}}}
  dm-a-1: {{role: double_master, epoch: 2, holds: {{1: {merged}}}}}
"
        ));
        assert_eq!(
            steps(&plan).contains(&"stop dm-a-0".into()),
            is_stopped,
            "{plan}"
        );
    }
}

#[test]
fn a_misspelled_fence_is_reported() {
    let plan = world("spec: {maintenance: {fenced: [dm-a1]}}", HEALTHY);
    assert!(plan.is_idle() && plan.status.waits_for[0].contains("no instance dm-a1"));
}

#[test]
fn hibernation_stops_the_masters_first_and_promotes_no_replica() {
    let (spec, gone) = ("spec: {maintenance: {hibernate: true}}", ", absent: true");
    assert_eq!(steps(&world(spec, HEALTHY)), ["stop dm-a-0", "stop dm-b-0"]);
    assert_eq!(
        steps(&world(spec, [gone, "", gone, ""])),
        ["stop dm-a-1", "stop dm-b-1"]
    );
    let plan = world(spec, [gone; 4]);
    assert!(
        steps(&plan).is_empty() && plan.waits_for.is_empty(),
        "{plan}"
    );
    assert_eq!(reason(&plan, "Ready"), "Hibernated");
}

#[test]
fn a_pod_with_a_deleted_volume_survives_hibernation_a_fence_and_a_hang() {
    let deleted = ", placement: {outdated: volume, volume_deleted: true}";
    let hung = format!("{deleted}, age: 900000, missed: 900, running: 990000");
    for (spec, instances) in [
        (
            "spec: {maintenance: {hibernate: true}}",
            [deleted, "", "", ""],
        ),
        (
            "spec: {maintenance: {fenced: [dm-a-1]}}",
            ["", &hung, "", ""],
        ),
        ("", ["", &hung, "", ""]),
    ] {
        let plan = world(spec, instances);
        assert!(steps(&plan).is_empty(), "{plan}");
        assert!(plan.to_string().contains("volume was deleted"), "{plan}");
    }
}

#[test]
fn paused_failover_moves_rw_and_promotes_only_on_request() {
    let (spec, killed) = (
        "spec: {maintenance: {pauseFailover: true}}",
        [", exited: 5", "", "", ""],
    );
    let plan = world(spec, killed);
    assert_eq!(steps(&plan), ["start dm-a-0"]);
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
    assert!(plan.status.holds("FailoverBlocked"));

    let plan = world(
        &format!("{spec}\nrequests: [{{kind: failover, text: a}}]"),
        killed,
    );
    assert_eq!(steps(&plan)[0], "promote dm-a-1 epoch 2");
}

#[test]
fn a_paced_rollout_waits_until_the_updated_instance_has_run_long_enough() {
    let (spec, old) = (
        "spec: {maintenance: {rolloutPauseSeconds: 30}}",
        ", placement: {outdated: image}",
    );
    let plan = world(spec, [old, ", running: 29000", old, old]);
    assert!(
        plan.is_idle() && plan.status.waits_for[0].contains("dm-a-1 has not run for 30 s"),
        "{plan}"
    );
    let plan = world(spec, [old, ", running: 31000", old, old]);
    assert_eq!(steps(&plan), ["replace dm-b-1 (image)"]);
}

#[test]
fn a_master_is_resized_without_a_switchover() {
    let resizable = ", placement: {outdated: resources, resizable: true}";
    let plan = world("", [resizable, "", "", ""]);
    assert_eq!(steps(&plan), ["resize dm-a-0"]);
}

#[test]
fn a_former_primary_is_replaced_once_its_label_has_moved() {
    // No Service has routed to it, as with the primary of a hub.
    for (age_ms, has_label, count) in [(30_000, true, 0), (30_000, false, 1), (60_000, true, 1)] {
        let head = HEALTHY_PAIR.replace("epoch: 1", &format!("epoch: 1, age: {age_ms}"));
        let old = format!(", placement: {{outdated: image, has_primary_label: {has_label}}}");
        let plan = plan_of(&pair(&head, ["", &old, "", ""]));
        assert_eq!(steps(&plan).len(), count, "{plan}");
    }
}

#[test]
fn the_move_of_rw_does_not_interrupt_the_switchover_of_a_rollout() {
    let old = ", placement: {outdated: image}";
    let taking = ", busy: 'hand over -rw: dm-b-0'";
    let plan = world("since_routed_ms: {dm-a-0: 0}", [old, "", taking, ""]);
    assert_eq!(target(&plan, "dm-a"), "dm-b-0", "{plan}");
}
