//! Voluntary disruptions and their order: switchovers, drains, rollouts and scaling.

use tandem_plan::failover_start::FailoverKind;
use tandem_plan::fleet::FleetPlan;

use super::fixture::plan_of;
use super::inspect::{steps, target};
use super::pair::{ALL_WRITES, FIRST_CLAIMS, SWITCHOVER, pair, world};

/// Plans for a healthy pair without replicas. `rest` adds entries to the fixture, `a0` and `b0` fields to the masters.
fn bare(rest: &str, rw: &str, [a0, b0]: [&str; 2]) -> FleetPlan {
    plan_of(&format!(
        "
spec: {{replicasPerMaster: 0}}
{rest}
{FIRST_CLAIMS}
services: {{dm-rw: [{rw}], dm-ro: [dm-a-0, dm-b-0], dm-a: [dm-a-0], dm-b: [dm-b-0]}}
instances:
  dm-a-0: {{role: double_master, epoch: 1, peer: dm-b-0, holds: {{1: 9, 2: 9}}{a0}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, holds: {{1: 9, 2: 9}}{b0}}}
"
    ))
}

fn condition<'a>(plan: &'a FleetPlan, kind: &str) -> (&'a str, &'a str) {
    let found = plan.status.condition(kind);
    found.map_or(("", ""), |condition| {
        (condition.status.as_str(), condition.reason.as_str())
    })
}

const ASKED: &str = "requests: [{kind: switchover, text: a}]";
const HEALTHY: &str = "";
const OUTDATED: &str = ", placement: {outdated: image}";
const LEAVING: &str = ", placement: {leaving: node n1 is cordoned}";

#[test]
fn a_healthy_resource_is_idle_and_up_to_date() {
    let plan = world("", [HEALTHY; 4]);
    assert!(plan.is_idle(), "{plan}");
    assert_eq!(condition(&plan, "Progressing"), ("False", "UpToDate"));
    assert_eq!(condition(&plan, "FailoverBlocked"), ("False", "NotNeeded"));
}

#[test]
fn a_switchover_moves_rw_first_and_collects_from_the_old_primary() {
    let plan = world(ASKED, [HEALTHY; 4]);
    assert_eq!(steps(&plan), [SWITCHOVER]);
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
    assert_eq!(
        target(&plan, "dm-a"),
        "dm-b-0",
        "until the new primary is promoted"
    );
    assert_eq!(
        plan.groups[0].failover.as_ref().map(|start| start.kind),
        Some(FailoverKind::Switchover)
    );
    assert!(plan.replies[0].done, "{plan}");
}

/// Plans a switchover of slot `a` whose Services moved `left_ms` ago. `a0` adds fields to its primary.
fn leaving(left_ms: u64, a0: &str) -> FleetPlan {
    let services = if left_ms == 0 { "dm-a-0" } else { "dm-b-0" };
    let head = format!(
        "
{ASKED}
{FIRST_CLAIMS}
since_routed_ms: {{dm-a-0: {left_ms}, dm-b-0: 0}}
services: {{dm-rw: [{services}], dm-ro: [dm-a-1, dm-b-1], dm-a: [{services}], dm-b: [dm-b-0]}}"
    );
    let a0 = format!("{ALL_WRITES}{a0}");
    plan_of(&pair(
        &head,
        [a0.as_str(), ALL_WRITES, ALL_WRITES, ALL_WRITES],
    ))
}

#[test]
fn a_primary_that_hands_over_takes_writes_until_no_node_sends_it_clients() {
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
    assert_eq!(steps(&leaving(1200, ", clients_gone: 500")), [SWITCHOVER]);
    // A pod that is being deleted ends soon, even with connected clients.
    let ending = ", clients_gone: 0, placement: {terminating: true}";
    assert_eq!(steps(&leaving(1499, ending)), ["disconnect dm-a-0"]);
    assert_eq!(steps(&leaving(1500, ending)), [SWITCHOVER]);
}

#[test]
fn the_other_master_serves_a_slot_until_its_promotion_completes() {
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
        "the old primary has exited"
    );
    assert_eq!(slot("", "role: double_master, epoch: 2", ""), "dm-a-1");
    assert_eq!(
        slot("", replica, ", read_only: true"),
        "",
        "the other master refuses writes"
    );
}

#[test]
fn a_switchover_does_not_wait_for_clients_that_no_other_master_can_take() {
    let reached = "since_routed_ms: {dm-a-0: 0}";
    // The other slot cannot take the clients, so waiting gains nothing.
    let both = world(reached, [LEAVING, HEALTHY, ", read_only: true", HEALTHY]);
    assert_eq!(steps(&both), [SWITCHOVER]);
    let forced = "requests: [{kind: failover, text: a}]";
    let plan = world(&format!("{forced}\n{reached}"), [HEALTHY; 4]);
    assert_eq!(plan.replies.len(), 1, "{plan}");
    let replaced = bare(reached, "dm-b-0", [OUTDATED, HEALTHY]);
    assert!(steps(&replaced).is_empty(), "{replaced}");
}

#[test]
fn a_request_that_cannot_be_done_is_refused_with_the_reason() {
    let cases = [
        ("{kind: switchover, text: c}", "there is no group c"),
        (
            "{kind: switchover, text: a=dm-b-1}",
            "has no instance dm-b-1",
        ),
        ("{kind: failover, text: ''}", "use <group>"),
        (
            "{kind: resync, text: dm-a-4}",
            "there is no instance dm-a-4",
        ),
    ];
    for (request, wanted) in cases {
        let plan = world(&format!("requests: [{request}]"), [HEALTHY; 4]);
        assert!(steps(&plan).is_empty(), "{plan}");
        let reply = &plan.replies[0];
        assert!(!reply.done && reply.message.contains(wanted), "{plan}");
    }
    let lagging = ", link: connecting";
    let plan = world(ASKED, [HEALTHY, lagging, HEALTHY, HEALTHY]);
    assert!(
        plan.replies[0].message.contains("has not caught up"),
        "{plan}"
    );
    let plan = world(
        "requests: [{kind: switchover, text: a=dm-a-0}]",
        [HEALTHY; 4],
    );
    assert!(plan.replies[0].done && steps(&plan).is_empty(), "{plan}");
}

#[test]
fn a_cordoned_node_makes_its_primary_switch_over() {
    let plan = world("", [LEAVING, HEALTHY, HEALTHY, HEALTHY]);
    assert_eq!(steps(&plan), [SWITCHOVER]);
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
    let replica = world("", [HEALTHY, LEAVING, HEALTHY, HEALTHY]);
    assert!(steps(&replica).is_empty(), "{replica}");
    let no_candidate = world("", [LEAVING, LEAVING, HEALTHY, HEALTHY]);
    assert!(steps(&no_candidate).is_empty(), "{no_candidate}");
    assert_eq!(
        condition(&no_candidate, "FailoverBlocked"),
        ("True", "NoSwitchoverCandidate")
    );
}

#[test]
fn both_primaries_on_one_cordoned_node_switch_over_one_after_the_other() {
    let plan = world("", [LEAVING, HEALTHY, LEAVING, HEALTHY]);
    let claims = plan
        .groups
        .iter()
        .filter(|group| group.claim.is_some())
        .count();
    assert_eq!(claims, 1, "{plan}");
}

#[test]
fn two_healthy_primaries_on_one_node_are_separated_after_the_spread_delay() {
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
        Some("several primaries are on node n1".to_string())
    );
    // If its replica is on the same node, the primary of slot a moves instead.
    let other = world(&after(60_000), [ON_1, ON_2, ON_1, ON_1]);
    assert_eq!(steps(&other), [SWITCHOVER]);
    for (why, spec, nodes) in [
        (
            "the roles changed recently",
            after(60_001),
            [ON_1, ON_2, ON_1, ON_2],
        ),
        ("spreading is disabled", after(0), [ON_1, ON_2, ON_1, ON_2]),
        (
            "the primaries are on different nodes",
            after(60_000),
            [ON_1, ON_2, ON_2, ON_1],
        ),
        ("one node", after(60_000), [ON_1; 4]),
        ("no node is known", after(60_000), [NOWHERE; 4]),
        (
            "no replica is known to be on another node",
            after(60_000),
            [ON_1, NOWHERE, ON_1, NOWHERE],
        ),
        (
            "a replica is not ready",
            after(60_000),
            [ON_1, ", placement: {node: n2, ready: false}", ON_1, ON_2],
        ),
    ] {
        let plan = world(&spec, nodes);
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
        "a rollout moves primaries itself: {rolled}"
    );
    let full = ", placement: {node: n2}, volume_full: true, read_only: true";
    let stays = world(&after(60_000), [ON_1, full, ON_1, full]);
    assert!(stays.is_idle(), "no instance can take over: {stays}");
    assert_eq!(condition(&stays, "FailoverBlocked"), ("False", "NotNeeded"));
}

#[test]
fn without_replicas_a_drained_primary_is_released_once_rw_is_at_the_peer() {
    let plan = bare("", "dm-a-0", [LEAVING, HEALTHY]);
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
    let unhealthy = world("", [OUTDATED, OUTDATED, HEALTHY, ", link: connecting"]);
    assert!(steps(&unhealthy).is_empty(), "{unhealthy}");
    assert_eq!(
        condition(&unhealthy, "Progressing"),
        ("True", "WaitingForHealth")
    );
}

#[test]
fn a_deleted_volume_is_given_up_only_when_another_instance_has_its_writes() {
    let deleted = ", placement: {outdated: volume, volume_deleted: true}";
    assert_eq!(steps(&world("", [deleted; 4])), ["replace dm-a-1 (volume)"]);
    assert_eq!(
        steps(&world("", [deleted, HEALTHY, HEALTHY, HEALTHY])),
        [SWITCHOVER]
    );
    let cut_off = format!("{deleted}, link: connecting");
    let crashing = ", never_answered: true, running: 50, placement: {outdated: volume, volume_deleted: true, \
                    trouble: !crash_loop {times: 3, how: exit 1}}";
    for plan in [
        world("", [HEALTHY, &cut_off, HEALTHY, HEALTHY]),
        world("", [HEALTHY, crashing, HEALTHY, HEALTHY]),
        bare("", "dm-b-0", [deleted, HEALTHY]),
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
fn progressing_ends_when_the_last_updated_instance_answers() {
    let progress = |b1: &str| {
        let plan = world("", [HEALTHY, HEALTHY, HEALTHY, b1]);
        let (status, reason) = condition(&plan, "Progressing");
        format!("{status} {reason}")
    };
    let ending = ", placement: {outdated: image, terminating: true}";
    assert_eq!(progress(ending), "True Replacing", "the old one still runs");
    assert_eq!(progress(", absent: true"), "True Starting");
    assert_eq!(
        progress(", never_answered: true, running: 50"),
        "True Starting"
    );
    assert_eq!(progress(HEALTHY), "False UpToDate");
    // A hung instance does not count as progress.
    assert_eq!(progress(", age: 9000, missed: 9"), "False UpToDate");
}

#[test]
fn an_instance_is_replaced_only_once_slow_nodes_no_longer_route_to_it() {
    let idle = format!("{OUTDATED}, clients_gone: 9000");
    for (left_ms, count) in [(3499, 0), (3500, 1)] {
        let left = |name: &str| format!("since_routed_ms: {{{name}: {left_ms}}}");
        let master = bare(&left("dm-a-0"), "dm-b-0", [&idle, HEALTHY]);
        assert_eq!(steps(&master).len(), count, "{master}");
        let replica = world(&left("dm-a-1"), [HEALTHY, &idle, HEALTHY, HEALTHY]);
        assert_eq!(steps(&replica).len(), count, "{replica}");
    }
}

#[test]
fn an_outdated_primary_hands_over_to_a_replica_that_is_current() {
    let plan = world("", [OUTDATED, HEALTHY, HEALTHY, HEALTHY]);
    assert_eq!(steps(&plan), [SWITCHOVER]);
    let alone = bare("", "dm-a-0", [OUTDATED, HEALTHY]);
    assert!(steps(&alone).is_empty(), "{alone}");
    assert_eq!(target(&alone, "dm-rw"), "dm-b-0");
    let left = bare("", "dm-b-0", [OUTDATED, HEALTHY]);
    assert_eq!(steps(&left), ["replace dm-a-0 (image)"]);
}

#[test]
fn a_bad_image_stops_at_one_instance_and_a_newer_specification_heals_it() {
    let bad = ", never_answered: true, running: 500, placement: {trouble: !image {image: x, is_denied: false}}";
    let stopped = world("", [OUTDATED, bad, OUTDATED, OUTDATED]);
    assert!(
        !steps(&stopped)
            .iter()
            .any(|step| step.starts_with("replace")),
        "{stopped}"
    );
    let newer = ", never_answered: true, running: 500, \
                 placement: {trouble: !image {image: x, is_denied: false}, outdated: image}";
    let healed = world("", [OUTDATED, newer, OUTDATED, OUTDATED]);
    assert_eq!(steps(&healed), ["replace dm-a-1 (image)"]);
}

#[test]
fn live_settings_are_applied_without_a_replacement() {
    let rest = "spec: {config: {maxmemory: 1gb}}";
    let settings = ", settings: {hz: '50'}";
    let plan = world(rest, [settings, HEALTHY, HEALTHY, HEALTHY]);
    assert_eq!(steps(&plan), ["configure dm-a-0: hz=10 maxmemory=1gb"]);
}

#[test]
fn scaling_down_stops_a_replica_only_after_its_writes_are_merged() {
    let rest = "spec: {replicasPerMaster: 0}";
    let plan = world(rest, [HEALTHY; 4]);
    assert_eq!(steps(&plan), ["stop dm-a-1", "stop dm-b-1"]);
    let behind = world(rest, [HEALTHY, ", link: connecting", HEALTHY, HEALTHY]);
    assert_eq!(steps(&behind), ["stop dm-a-1", "stop dm-b-1"]);
    let ahead = plan_of(&format!(
        "
{rest}
{FIRST_CLAIMS}
instances:
  dm-a-0: {{role: double_master, epoch: 1, holds: {{1: 9}}}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, link: connecting, holds: {{1: 10}}}}
"
    ));
    assert!(!steps(&ahead).contains(&"stop dm-a-1".into()), "{ahead}");
}

#[test]
fn a_pod_that_is_stuck_terminating_is_failed_over_but_not_recreated() {
    let stuck = ", unknown: true, age: 90000, missed: 99, placement: {terminating: true}";
    let plan = world("", [stuck, ", contact: 90000", ", contact: 90000", HEALTHY]);
    assert_eq!(steps(&plan), ["promote dm-a-1 epoch 2"]);
    assert_eq!(target(&plan, "dm-rw"), "dm-b-0");
    let alone = world("", [stuck, HEALTHY, HEALTHY, HEALTHY]);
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
fn a_volume_of_another_group_is_reported_and_not_used() {
    let rest = "retained: {dm-a-1: {serverId: 7, epoch: 3}}";
    let plan = world(rest, [HEALTHY, ", absent: true", HEALTHY, HEALTHY]);
    assert!(steps(&plan).is_empty(), "{plan}");
    assert_eq!(condition(&plan, "Ready"), ("False", "ServerIdConflict"));
}

#[test]
fn an_instance_whose_volume_was_lost_is_forgotten_once_the_whole_slot_answers() {
    let knows = ", siblings: [dm-a-1, lost]";
    let plan = world("", [knows, HEALTHY, HEALTHY, HEALTHY]);
    assert_eq!(
        steps(&plan),
        ["members dm-a-0: 1 2, instances dm-a-0 dm-a-1"]
    );
    let with_another_volume = "retained: {dm-a-2: {serverId: 1, epoch: 1}}";
    for (rest, replica) in [("", ", absent: true"), (with_another_volume, HEALTHY)] {
        let plan = world(rest, [knows, replica, HEALTHY, HEALTHY]);
        let reported = steps(&plan);
        assert!(
            !reported.iter().any(|step| step.contains("lost")),
            "{reported:?}"
        );
        assert!(
            !reported.iter().any(|step| step.contains("instances")),
            "{reported:?}"
        );
    }
}

#[test]
fn an_epoch_below_that_of_a_volume_is_never_claimed() {
    let rest = "retained: {dm-a-1: {serverId: 1, epoch: 40}}\n\
                requests: [{kind: switchover, text: a}]";
    let plan = world(rest, [HEALTHY; 4]);
    assert_eq!(
        plan.groups[0].claim.as_ref().map(|step| step.claim.epoch.0),
        Some(41)
    );
}

#[test]
fn while_paused_nothing_changes_and_requests_wait() {
    let rest = "spec: {pause: true}\nrequests: [{kind: switchover, text: a}]";
    let plan = world(rest, [LEAVING, HEALTHY, HEALTHY, OUTDATED]);
    assert!(plan.is_idle() && plan.replies.is_empty(), "{plan}");
    assert_eq!(target(&plan, "dm-rw"), "dm-a-0");
}
