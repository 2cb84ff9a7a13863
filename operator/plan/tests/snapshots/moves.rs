//! Voluntary disruptions and their order: switchovers, drains, rollouts and scaling.

use tandem_plan::Step;
use tandem_plan::failover_start::Kind;
use tandem_plan::fleet::FleetPlan;

use crate::fixture::plan_of;

/// Plans for two healthy slots with one replica each. `a0` to `b1` add fields to the instances, `rest` to the fixture.
pub(crate) fn world(rest: &str, [a0, a1, b0, b1]: [&str; 4]) -> FleetPlan {
    plan_of(&format!(
        "
{rest}
claims: {{a: {{epoch: 1, instance: dm-a-0}}, b: {{epoch: 1, instance: dm-b-0}}}}
services: {{dm-rw: [dm-a-0], dm-ro: [dm-a-1, dm-b-1], dm-a: [dm-a-0], dm-b: [dm-b-0]}}
instances:
  dm-a-0: {{role: double_master, epoch: 1, peer: dm-b-0, holds: {{1: 9, 2: 9}}{a0}}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, holds: {{1: 9, 2: 9}}{a1}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, holds: {{1: 9, 2: 9}}{b0}}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0, holds: {{1: 9, 2: 9}}{b1}}}
"
    ))
}

/// The same without replicas.
fn bare(rest: &str, rw: &str, [a0, b0]: [&str; 2]) -> FleetPlan {
    plan_of(&format!(
        "
spec: {{replicasPerMaster: 0}}
{rest}
claims: {{a: {{epoch: 1, instance: dm-a-0}}, b: {{epoch: 1, instance: dm-b-0}}}}
services: {{dm-rw: [{rw}], dm-ro: [dm-a-0, dm-b-0], dm-a: [dm-a-0], dm-b: [dm-b-0]}}
instances:
  dm-a-0: {{role: double_master, epoch: 1, peer: dm-b-0, holds: {{1: 9, 2: 9}}{a0}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, holds: {{1: 9, 2: 9}}{b0}}}
"
    ))
}

pub(crate) fn steps(plan: &FleetPlan) -> Vec<String> {
    plan.steps().map(Step::to_string).collect()
}

pub(crate) fn target(plan: &FleetPlan, service: &str) -> String {
    let found = plan
        .services
        .iter()
        .find(|(name, _)| name.as_str() == service);
    found.map_or_else(String::new, |(_, targets)| {
        targets
            .first()
            .map_or_else(String::new, ToString::to_string)
    })
}

fn condition<'a>(plan: &'a FleetPlan, kind: &str) -> (&'a str, &'a str) {
    let found = plan.status.condition(kind);
    found.map_or(("", ""), |condition| {
        (condition.status.as_str(), condition.reason.as_str())
    })
}

const WELL: &str = "";
const OUTDATED: &str = ", placement: {outdated: image}";
const LEAVING: &str = ", placement: {leaving: node n1 is cordoned}";

#[test]
fn a_world_with_nothing_to_do_is_left_alone() {
    let plan = world("", [WELL; 4]);
    assert!(plan.is_idle(), "{plan}");
    assert_eq!(condition(&plan, "Progressing"), ("False", "UpToDate"));
    assert_eq!(condition(&plan, "FailoverBlocked"), ("False", "NotNeeded"));
}

#[test]
fn a_switchover_moves_rw_first_and_collects_from_the_old_primary() {
    let plan = world("requests: [{kind: switchover, text: a}]", [WELL; 4]);
    assert_eq!(
        steps(&plan),
        ["promote dm-a-1 epoch 2 collecting from dm-a-0"]
    );
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
    assert_eq!(target(&plan, "dm-a"), "dm-b-0", "until the new one is open");
    assert_eq!(
        plan.groups[0].failover.as_ref().map(|start| start.kind),
        Some(Kind::Switchover)
    );
    assert!(plan.replies[0].done, "{plan}");
}

const ASKED: &str = "requests: [{kind: switchover, text: a}]";

/// Plans a switchover of slot `a` whose Services moved `left_ms` ago. `a0` adds fields to its primary.
fn leaving(left_ms: u64, a0: &str) -> FleetPlan {
    let services = if left_ms == 0 { "dm-a-0" } else { "dm-b-0" };
    plan_of(&format!(
        "
{ASKED}
sent_to: {{dm-a-0: {left_ms}, dm-b-0: 0}}
claims: {{a: {{epoch: 1, instance: dm-a-0}}, b: {{epoch: 1, instance: dm-b-0}}}}
services: {{dm-rw: [{services}], dm-ro: [dm-a-1, dm-b-1], dm-a: [{services}], dm-b: [dm-b-0]}}
instances:
  dm-a-0: {{role: double_master, epoch: 1, peer: dm-b-0, holds: {{1: 9, 2: 9}}{a0}}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, holds: {{1: 9, 2: 9}}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, holds: {{1: 9, 2: 9}}}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0, holds: {{1: 9, 2: 9}}}}
"
    ))
}

#[test]
fn a_primary_that_hands_over_takes_writes_until_no_node_sends_it_clients() {
    let promotion = "promote dm-a-1 epoch 2 collecting from dm-a-0";
    let connected = ", clients_gone: 0";
    // The Services move to the other master first, and nodes need time to apply that.
    for left_ms in [0, 1199] {
        let plan = leaving(left_ms, connected);
        assert!(steps(&plan).is_empty(), "{plan}");
        assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
        assert_eq!(target(&plan, "dm-a"), "dm-b-0");
        assert!(plan.replies.is_empty(), "the request waits, too: {plan}");
    }
    // Connected clients are disconnected, again and again while a slow node routes them back.
    for left_ms in [1200, 32_000] {
        let plan = leaving(left_ms, connected);
        assert_eq!(steps(&plan), ["disconnect dm-a-0"]);
        let back = leaving(left_ms, ", clients_gone: 499");
        assert_eq!(steps(&back), ["disconnect dm-a-0"]);
    }
    assert_eq!(steps(&leaving(1200, ", clients_gone: 500")), [promotion]);
    // An older release does not report its clients, and gets the time that nodes usually need.
    assert_eq!(steps(&leaving(1200, "")), [promotion]);
    // A pod that is being deleted ends soon, even with connected clients.
    let ending = ", clients_gone: 0, placement: {terminating: true}";
    assert_eq!(steps(&leaving(1499, ending)), ["disconnect dm-a-0"]);
    assert_eq!(steps(&leaving(1500, ending)), [promotion]);
}

#[test]
fn a_slot_is_served_by_the_other_master_until_its_new_one_is_open() {
    let slot = |a0: &str, a1: &str, b0: &str| {
        let plan = plan_of(&format!(
            "
claims: {{a: {{epoch: 2, instance: dm-a-1, age: 10, from: dm-a-0}}, b: {{epoch: 1, instance: dm-b-0}}}}
services: {{dm-rw: [dm-b-0], dm-a: [dm-b-0], dm-b: [dm-b-0]}}
instances:
  dm-a-0: {{role: double_master, epoch: 1, peer: dm-b-0, holds: {{1: 9}}{a0}}}
  dm-a-1: {{holds: {{1: 9}}, {a1}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0{b0}}}
"
        ));
        target(&plan, "dm-a")
    };
    let replica = "role: replica, epoch: 1, follows: dm-a-0";
    assert_eq!(slot("", replica, ""), "dm-b-0");
    assert_eq!(
        slot(", exited: 9", replica, ""),
        "dm-b-0",
        "the old one ended meanwhile"
    );
    assert_eq!(slot("", "role: double_master, epoch: 2", ""), "dm-a-1");
    assert_eq!(
        slot("", replica, ", read_only: true"),
        "",
        "that one cannot"
    );
}

#[test]
fn clients_of_a_primary_without_a_place_for_them_do_not_hold_it_up() {
    let reached = "sent_to: {dm-a-0: 0}";
    // The other slot cannot take the clients, so waiting gains nothing.
    let both = world(reached, [LEAVING, WELL, ", read_only: true", WELL]);
    assert_eq!(
        steps(&both),
        ["promote dm-a-1 epoch 2 collecting from dm-a-0"]
    );
    let forced = "requests: [{kind: failover, text: a}]";
    let plan = world(&format!("{forced}\n{reached}"), [WELL; 4]);
    assert_eq!(plan.replies.len(), 1, "{plan}");
    let replaced = bare(reached, "dm-b-0", [OUTDATED, WELL]);
    assert!(steps(&replaced).is_empty(), "{replaced}");
}

#[test]
fn a_request_that_cannot_be_done_is_refused_with_the_reason() {
    let cases = [
        ("{kind: switchover, text: c}", "there is no slot c"),
        (
            "{kind: switchover, text: a=dm-b-1}",
            "has no instance dm-b-1",
        ),
        ("{kind: failover, text: ''}", "use <slot>"),
        (
            "{kind: resync, text: dm-a-4}",
            "there is no instance dm-a-4",
        ),
    ];
    for (request, wanted) in cases {
        let plan = world(&format!("requests: [{request}]"), [WELL; 4]);
        assert!(steps(&plan).is_empty(), "{plan}");
        let reply = &plan.replies[0];
        assert!(!reply.done && reply.message.contains(wanted), "{plan}");
    }
    let lagging = ", link: connecting";
    let request = "requests: [{kind: switchover, text: a}]";
    let plan = world(request, [WELL, lagging, WELL, WELL]);
    assert!(
        plan.replies[0].message.contains("has not caught up"),
        "{plan}"
    );
    let plan = world("requests: [{kind: switchover, text: a=dm-a-0}]", [WELL; 4]);
    assert!(plan.replies[0].done && steps(&plan).is_empty(), "{plan}");
}

#[test]
fn a_cordoned_node_makes_its_primary_hand_over() {
    let plan = world("", [LEAVING, WELL, WELL, WELL]);
    assert_eq!(
        steps(&plan),
        ["promote dm-a-1 epoch 2 collecting from dm-a-0"]
    );
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
    let replica = world("", [WELL, LEAVING, WELL, WELL]);
    assert!(steps(&replica).is_empty(), "{replica}");
    let nobody = world("", [LEAVING, LEAVING, WELL, WELL]);
    assert!(steps(&nobody).is_empty(), "{nobody}");
    assert_eq!(
        condition(&nobody, "FailoverBlocked"),
        ("True", "NoSwitchoverCandidate")
    );
}

#[test]
fn both_primaries_on_one_cordoned_node_hand_over_one_after_the_other() {
    let plan = world("", [LEAVING, WELL, LEAVING, WELL]);
    let claims = plan
        .groups
        .iter()
        .filter(|group| group.claim.is_some())
        .count();
    assert_eq!(claims, 1, "{plan}");
}

#[test]
fn two_primaries_that_are_well_on_one_node_part_after_a_rest() {
    const ON_1: &str = ", placement: {node: n1}";
    const ON_2: &str = ", placement: {node: n2}";
    const NOWHERE: &str = "";
    let after = |rest_ms: u64| format!("spec: {{failover: {{spreadDelayMs: {rest_ms}}}}}");
    let apart = "promote dm-b-1 epoch 2 collecting from dm-b-0";
    // The primary of slot b moves, because `-rw` routes to the other one.
    let plan = world(&after(60_000), [ON_1, ON_2, ON_1, ON_2]);
    assert_eq!(steps(&plan), [apart]);
    assert_eq!(target(&plan, "dm-rw"), "dm-a-0");
    let cause = plan.groups[1].failover.as_ref().map(|start| &start.cause);
    assert_eq!(
        cause.and_then(Option::as_ref).map(ToString::to_string),
        Some("both masters are on node n1".to_string())
    );
    // If its replica is on the same node, the primary of slot a moves instead.
    let other = world(&after(60_000), [ON_1, ON_2, ON_1, ON_1]);
    assert_eq!(
        steps(&other),
        ["promote dm-a-1 epoch 2 collecting from dm-a-0"]
    );
    for (why, spec, places) in [
        (
            "they changed lately",
            after(60_001),
            [ON_1, ON_2, ON_1, ON_2],
        ),
        ("it is not wanted", after(0), [ON_1, ON_2, ON_1, ON_2]),
        ("they are apart", after(60_000), [ON_1, ON_2, ON_2, ON_1]),
        ("one node", after(60_000), [ON_1; 4]),
        ("no node is known", after(60_000), [NOWHERE; 4]),
        (
            "no instance is elsewhere for sure",
            after(60_000),
            [ON_1, NOWHERE, ON_1, NOWHERE],
        ),
        (
            "a replica is not well",
            after(60_000),
            [ON_1, ", placement: {node: n2, ready: false}", ON_1, ON_2],
        ),
    ] {
        let plan = world(&spec, places);
        assert!(plan.is_idle(), "{why}: {plan}");
    }
    let rolled = world(
        &after(60_000),
        [
            ON_1,
            ON_2,
            ON_1,
            ", placement: {node: n2, outdated: image, terminating: true}",
        ],
    );
    assert!(
        steps(&rolled).is_empty(),
        "a roll moves roles itself: {rolled}"
    );
    let full = ", placement: {node: n2}, volume_full: true, read_only: true";
    let stays = world(&after(60_000), [ON_1, full, ON_1, full]);
    assert!(stays.is_idle(), "no instance can take over: {stays}");
    assert_eq!(condition(&stays, "FailoverBlocked"), ("False", "NotNeeded"));
}

#[test]
fn without_replicas_a_drained_primary_is_released_once_rw_is_at_the_peer() {
    let plan = bare("", "dm-a-0", [LEAVING, WELL]);
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
    assert!(steps(&plan).is_empty(), "{plan}");
    assert_eq!(plan.groups[0].released.len(), 1, "{plan}");
    let both = bare("", "dm-a-0", [LEAVING, LEAVING]);
    assert!(
        both.groups.iter().all(|group| group.released.is_empty()),
        "{both}"
    );
}

#[test]
fn replicas_are_replaced_first_and_one_at_a_time() {
    let plan = world("", [OUTDATED; 4]);
    assert_eq!(steps(&plan), ["replace dm-a-1 (image)"]);
    assert_eq!(condition(&plan, "Progressing"), ("True", "Replacing"));
    let ill = world("", [OUTDATED, OUTDATED, WELL, ", link: connecting"]);
    assert!(steps(&ill).is_empty(), "{ill}");
    assert_eq!(condition(&ill, "Progressing"), ("True", "WaitingForHealth"));
}

#[test]
fn a_deleted_volume_is_given_up_only_when_another_instance_has_its_writes() {
    let deleted = ", placement: {outdated: volume, volume_deleted: true}";
    assert_eq!(steps(&world("", [deleted; 4])), ["replace dm-a-1 (volume)"]);
    assert_eq!(
        steps(&world("", [deleted, WELL, WELL, WELL])),
        ["promote dm-a-1 epoch 2 collecting from dm-a-0"]
    );
    let cut_off = format!("{deleted}, link: connecting");
    let crashing = ", mute: true, running: 50, placement: {outdated: volume, volume_deleted: true, \
                    trouble: !crash_loop {times: 3, how: exit 1}}";
    for plan in [
        world("", [WELL, &cut_off, WELL, WELL]),
        world("", [WELL, crashing, WELL, WELL]),
        bare("", "dm-b-0", [deleted, WELL]),
    ] {
        let text = plan.to_string();
        assert!(!text.contains("replace dm-"), "{plan}");
        assert!(text.contains("delete the pod to give them up"), "{plan}");
    }
}

#[test]
fn the_lag_of_a_master_that_is_cut_off_is_what_the_other_has_written() {
    let plan = plan_of(
        "
spec: {replicasPerMaster: 0}
claims: {a: {epoch: 1, instance: dm-a-0}, b: {epoch: 1, instance: dm-b-0}}
instances:
  dm-a-0: {role: double_master, epoch: 1, peer: dm-b-0, link: connecting, holds: {1: 9, 2: 9}}
  dm-b-0: {role: double_master, epoch: 1, peer: dm-a-0, link: connecting, holds: {1: 9, 2: 50}}
",
    );
    let status = plan.status;
    assert_eq!((status.lag_records, status.groups[0].lag_records), (41, 41));
}

#[test]
fn progress_ends_when_the_last_instance_runs_what_was_asked_for() {
    let progress = |b1: &str| {
        let plan = world("", [WELL, WELL, WELL, b1]);
        let (status, reason) = condition(&plan, "Progressing");
        format!("{status} {reason}")
    };
    let ending = ", placement: {outdated: image, terminating: true}";
    assert_eq!(progress(ending), "True Replacing", "the old one still runs");
    assert_eq!(progress(", absent: true"), "True Starting");
    assert_eq!(progress(", mute: true, running: 50"), "True Starting");
    assert_eq!(progress(WELL), "False UpToDate");
    // A hung instance does not count as progress.
    assert_eq!(progress(", age: 9000, missed: 9"), "False UpToDate");
}

#[test]
fn an_outdated_primary_hands_over_to_a_replica_that_is_current() {
    let plan = world("", [OUTDATED, WELL, WELL, WELL]);
    assert_eq!(
        steps(&plan),
        ["promote dm-a-1 epoch 2 collecting from dm-a-0"]
    );
    let alone = bare("", "dm-a-0", [OUTDATED, WELL]);
    assert!(steps(&alone).is_empty(), "{alone}");
    assert_eq!(target(&alone, "dm-rw"), "dm-b-0");
    let left = bare("", "dm-b-0", [OUTDATED, WELL]);
    assert_eq!(steps(&left), ["replace dm-a-0 (image)"]);
}

#[test]
fn a_bad_image_stops_at_one_instance_and_a_newer_specification_heals_it() {
    let bad =
        ", mute: true, running: 500, placement: {trouble: !image {image: x, is_denied: false}}";
    let stopped = world("", [OUTDATED, bad, OUTDATED, OUTDATED]);
    assert!(
        !steps(&stopped)
            .iter()
            .any(|step| step.starts_with("replace")),
        "{stopped}"
    );
    let newer = ", mute: true, running: 500, \
                 placement: {trouble: !image {image: x, is_denied: false}, outdated: image}";
    let healed = world("", [OUTDATED, newer, OUTDATED, OUTDATED]);
    assert_eq!(steps(&healed), ["replace dm-a-1 (image)"]);
}

#[test]
fn live_settings_are_applied_without_a_replacement() {
    let rest = "spec: {config: {maxmemory: 1gb}}";
    let settings = ", settings: {hz: '50'}";
    let plan = world(rest, [settings, WELL, WELL, WELL]);
    assert_eq!(steps(&plan), ["configure dm-a-0: hz=10 maxmemory=1gb"]);
}

#[test]
fn scaling_down_ends_a_replica_only_once_its_data_was_taken() {
    let rest = "spec: {replicasPerMaster: 0}";
    let plan = world(rest, [WELL; 4]);
    assert_eq!(steps(&plan), ["stop dm-a-1", "stop dm-b-1"]);
    let behind = world(rest, [WELL, ", link: connecting", WELL, WELL]);
    assert_eq!(steps(&behind), ["stop dm-b-1"]);
}

#[test]
fn nothing_is_started_in_the_place_of_what_is_stuck_in_its_end() {
    let stuck = ", unknown: true, age: 90000, missed: 99, placement: {terminating: true}";
    let plan = world("", [stuck, ", contact: 90000", ", contact: 90000", WELL]);
    assert_eq!(steps(&plan), ["promote dm-a-1 epoch 2"]);
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
    let alone = world("", [stuck, WELL, WELL, WELL]);
    assert!(
        steps(&alone).is_empty(),
        "the operator alone does not decide: {alone}"
    );
    assert_eq!(
        condition(&alone, "FailoverBlocked"),
        ("True", "NotEstablished")
    );
}

#[test]
fn a_volume_of_another_group_is_a_condition_and_not_a_guess() {
    let rest = "retained: {dm-a-1: {serverId: 7, epoch: 3}}";
    let plan = world(rest, [WELL, ", absent: true", WELL, WELL]);
    assert!(steps(&plan).is_empty(), "{plan}");
    assert_eq!(condition(&plan, "Ready"), ("False", "ServerIdConflict"));
}

#[test]
fn an_instance_whose_volume_was_lost_is_forgotten_once_the_whole_slot_answers() {
    let knows = ", siblings: [dm-a-1, lost]";
    let plan = world("", [knows, WELL, WELL, WELL]);
    assert_eq!(
        steps(&plan),
        ["members dm-a-0: 1 2, instances dm-a-0 dm-a-1"]
    );
    let with_another_volume = "retained: {dm-a-2: {serverId: 1, epoch: 1}}";
    for (rest, replica) in [("", ", absent: true"), (with_another_volume, WELL)] {
        let plan = world(rest, [knows, replica, WELL, WELL]);
        let told = steps(&plan);
        assert!(!told.iter().any(|step| step.contains("lost")), "{told:?}");
        assert!(
            !told.iter().any(|step| step.contains("instances")),
            "{told:?}"
        );
    }
}

#[test]
fn an_epoch_below_that_of_a_volume_is_never_claimed() {
    let rest = "retained: {dm-a-1: {serverId: 1, epoch: 40}}\n\
                requests: [{kind: switchover, text: a}]";
    let plan = world(rest, [WELL; 4]);
    assert_eq!(
        plan.groups[0].claim.as_ref().map(|step| step.claim.epoch),
        Some(41)
    );
}

#[test]
fn while_paused_nothing_changes_and_requests_wait() {
    let rest = "spec: {pause: true}\nrequests: [{kind: switchover, text: a}]";
    let plan = world(rest, [LEAVING, WELL, WELL, OUTDATED]);
    assert!(plan.is_idle() && plan.replies.is_empty(), "{plan}");
    assert_eq!(target(&plan, "dm-rw"), "dm-a-0");
}
