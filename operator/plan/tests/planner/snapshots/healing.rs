//! Lost and crowded nodes, damaged files, full volumes, and replicas that make no progress.

use tandem_plan::Step;
use tandem_plan::salvage::{EXPECTED_FOR_MS, Progress, Recipients, blocked_by_move, progress};
use tandem_proto::ShardId;
use tandem_proto::shards::{Assignment, Map, Partition, ShardStatus};

use super::fixture::{edited_plan_of, plan_of, single_plan_of};
use super::inspect::{claimant, message, reason, steps};
use super::pair::HEALTHY_PAIR;
use super::voters::{appointed, voters};

const UNMERGED: &str = ", which may have unmerged writes";
const GONE: &str = ", unknown: true, age: 9000, missed: 9, placement: {trouble: {node_lost: {node: n3, is_gone: true}}, away_ms: 600000}";

#[test]
fn a_voter_on_a_lost_node_gets_a_new_volume_when_the_time_is_up() {
    let plan = voters("", ["", "", GONE]);
    assert_eq!(steps(&plan), ["relocate sm-a-2 from the lost node n3"]);
    assert_eq!(reason(&plan, "Ready"), "NodeLost");

    let recent = GONE.replace("600000", "599999");
    let never = "spec: {failover: {replaceLostAfterMs: 0}}";
    for plan in [
        voters("", ["", "", &recent]),
        voters(never, ["", "", GONE]),
        voters("", [", damage: bit", ", damage: bit", GONE]),
    ] {
        let are_preferences = steps(&plan).iter().all(|it| it.starts_with("prefer"));
        assert!(are_preferences, "{plan}");
    }
}

#[test]
fn a_lost_primary_in_async_mode_is_replaced_and_its_volume_is_marked() {
    for (lost, is_merged) in [
        ("role: primary, epoch: 1, holds: {1: 9}", false),
        ("never_answered: true", false),
        ("role: replica, epoch: 2, holds: {1: 10}", false),
        ("role: replica, epoch: 2, holds: {1: 9}", true),
    ] {
        let plan = single_plan_of(&format!(
            "
spec: {{replicas: 1}}
claims: {{a: {{epoch: 2, instance: sm-a-1, from: sm-a-0}}}}
instances:
  sm-a-0: {{{lost}{GONE}}}
  sm-a-1: {{role: primary, epoch: 2, members: [1], holds: {{1: 9}}}}
"
        ));
        let mark = if is_merged { "" } else { UNMERGED };
        let expected = format!("relocate sm-a-0 from the lost node n3{mark}");
        assert_eq!(steps(&plan), [expected], "{plan}");
        assert!(message(&plan, "Ready").contains("rebuild --force"));
    }
}

#[test]
fn a_majority_in_one_place_is_ready_but_not_redundant_until_a_replica_can_move() {
    let placed = |free: &str, places: [(&str, &str); 3]| {
        let fields =
            places.map(|(node, zone)| format!(", placement: {{node: {node}, zone: {zone}}}"));
        voters(
            &format!("free: {{{free}}}"),
            fields.each_ref().map(String::as_str),
        )
    };
    let on_node = [("n1", "x"), ("n1", "x"), ("n2", "x")];
    let in_zone = [("n1", "x"), ("n2", "y"), ("n3", "y")];
    for (free, places, redundant, step) in [
        ("n1: x, n2: x", on_node, "SharedNode", None),
        (
            "n1: x, n3: x",
            on_node,
            "SharedNode",
            Some("move sm-a-1, not to node n1, not to node n2"),
        ),
        ("n4: x", in_zone, "SharedZone", None),
        (
            "n4: z",
            in_zone,
            "SharedZone",
            Some(
                "move sm-a-2, not to zone x, not to zone y, not to node n1, not to node n2, not to node n3",
            ),
        ),
        (
            "n4: z",
            [("n1", "x"), ("n2", "x"), ("n3", "x")],
            "ReplicasStream",
            None,
        ),
    ] {
        let plan = placed(free, places);
        assert!(plan.status.holds("Ready"), "{plan}");
        assert_eq!(reason(&plan, "Redundant"), redundant);
        assert_eq!(steps(&plan), Vec::from_iter(step));
    }
}

#[test]
fn differing_copies_have_a_condition_and_nothing_is_overwritten() {
    let audit = ", stalled: [sm-a-2, 0], audit: {equal_at_ms: 1000, differing_keys: 2}";
    let plan = voters("", [audit, "", ""]);
    assert_eq!(reason(&plan, "CopiesEqual"), "KeysDiffer");
    let equal_at = plan.status.members[0].copies_equal_at.as_deref();
    assert_eq!(equal_at, Some("1970-01-01T00:00:01.000Z"));
    assert_eq!(steps(&plan), Vec::<String>::new());
}

#[test]
fn a_stalled_compaction_has_a_condition_and_disturbs_nothing() {
    let plan = voters("", ["", ", compaction_stall: no room", ""]);
    let condition = plan.status.condition("Compacted").unwrap();
    assert_eq!(condition.reason, "Stalled");
    let expected = "sm-a-1 cannot compact its data files: no room. Check its volume, and enlarge it if it is nearly full.";
    assert_eq!(condition.message, expected);
    assert!(plan.status.holds("Ready"), "{plan}");
    assert_eq!(steps(&plan), Vec::<String>::new());
    assert_eq!(voters("", [""; 3]).status.condition("Compacted"), None);
}

#[test]
fn a_primary_with_a_defect_hands_over_to_a_replica_without_one() {
    for (defect, ready) in [
        (", damage: bit", "DataDamaged"),
        (", volume_full: true, volume: [0, 99]", "VolumeFull"),
    ] {
        assert_eq!(claimant(&voters("", [defect, defect, ""])), Some("sm-a-2"));
        assert_eq!(
            claimant(&voters("", [defect, defect, ", volume: [9, 99]"])),
            None
        );
        let plan = voters("", [defect; 3]);
        assert_eq!((claimant(&plan), reason(&plan, "Ready")), (None, ready));
        let plan = voters("", ["", "", defect]);
        assert!(!plan.status.holds("Redundant"));
        assert!(!plan.status.members[2].eligible);

        let crashed = ", exited: 5";
        assert_eq!(
            claimant(&appointed("", [crashed, defect, ""])),
            Some("sm-a-2")
        );
        assert_eq!(
            claimant(&appointed("", [crashed, defect, defect])),
            Some("sm-a-1")
        );
    }
}

#[test]
fn another_master_is_named_as_a_remedy_only_if_it_can_refill_the_damaged_one() {
    for (mode, remedy) in [("Async", "It is repaired"), ("Quorum", "spec.restoreFrom")] {
        let plan = plan_of(&format!(
            "{HEALTHY_PAIR}
spec: {{replicasPerMaster: 1, sync: {{mode: {mode}}}}}
instances:
  dm-a-0: {{role: primary, epoch: 1, damage: bit}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, damage: bit}}
  dm-b-0: {{unknown: true, age: 9000, missed: 9}}
"
        ));
        assert!(message(&plan, "Ready").contains(remedy), "{mode}: {plan}");
    }
}

#[test]
fn a_volume_with_less_than_a_quarter_free_should_grow_by_half() {
    let wanted = |volume| voters("", ["", volume, ""]).groups[0].wanted_volume_bytes;
    assert_eq!(wanted(", volume: [25, 100]"), None);
    assert_eq!(wanted(", volume: [24, 100]"), Some(150));
}

#[test]
fn a_replica_without_progress_is_not_in_sync_and_is_restarted_in_the_end() {
    let stalled = |ms: u64| voters("", [&format!(", stalled: [sm-a-2, {ms}]"), "", ""]);
    assert!(stalled(1_000).status.holds("Redundant"));
    let plan = stalled(5_000);
    assert!(
        !plan.status.holds("Redundant") && steps(&plan).is_empty(),
        "{plan}"
    );
    assert!(steps(&stalled(150_000))[0].starts_with("restart sm-a-2"));
}

#[test]
fn a_stalled_replica_that_a_scale_down_removes_is_not_restarted() {
    let plan = single_plan_of(
        "
spec: {replicas: 1}
claims: {a: {epoch: 1, instance: sm-a-0}}
instances:
  sm-a-0: {role: primary, epoch: 1, stalled: [sm-a-2, 150000]}
  sm-a-1: {role: replica, epoch: 1, follows: sm-a-0}
  sm-a-2: {role: replica, epoch: 1, follows: sm-a-0}
",
    );
    assert!(
        !steps(&plan).iter().any(|it| it.starts_with("restart")),
        "{plan}"
    );
}

#[test]
fn an_instance_that_no_election_would_choose_is_not_shown_as_eligible() {
    let plan = voters("", ["", ", priority: 0", ""]);
    let eligible: Vec<bool> = plan.status.members.iter().map(|it| it.eligible).collect();
    assert_eq!(eligible, [true, false, true]);
    assert!(plan.status.members[1].reason.contains("replica-priority 0"));
}

#[test]
fn a_slot_that_has_lost_all_volumes_is_refilled_only_from_an_intact_master() {
    let lost = format!("role: replica, epoch: 1{GONE}");
    let recent = lost.replace("600000", "599999");
    for (replica, peer, is_replaced) in [
        (lost.as_str(), "holds: {1: 8}", true),
        ("role: waiting", "holds: {1: 8}", true),
        (recent.as_str(), "holds: {1: 8}", false),
        (lost.as_str(), "holds: {1: 8}, damage: bit", false),
        (lost.as_str(), "holds: {}", false),
    ] {
        let plan = plan_of(&format!(
            "
claims: {{a: {{epoch: 1, instance: dm-a-0}}, b: {{epoch: 1, instance: dm-b-0}}}}
services: {{dm-rw: [dm-b-0], dm-b: [dm-b-0]}}
instances:
  dm-a-0: {{role: double_master, epoch: 1, holds: {{1: 9}}{GONE}}}
  dm-a-1: {{{replica}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, link: connecting, contact: 9000, {peer}}}
"
        ));
        let step = format!("relocate dm-a-0 from the lost node n3{UNMERGED}");
        assert_eq!(steps(&plan).contains(&step), is_replaced, "{plan}");
    }
}

#[test]
fn a_salvage_ends_when_two_instances_have_the_writes_of_the_volume() {
    let former = "role: waiting, epoch: 1";
    let linked = "role: replica, epoch: 2, follows: sm-a-0";
    let unfetched = "the primary has not fetched its writes; the primary's log says why";
    for (old, [primary, replica], expected) in [
        (former, [8, 8], Progress::Unlinked),
        ("role: primary, epoch: 1", [9, 9], Progress::Unlinked),
        (
            "role: replica, epoch: 2, follows: sm-a-1",
            [8, 8],
            Progress::Unlinked,
        ),
        ("data_set: other", [8, 8], Progress::Foreign),
        (linked, [8, 8], Progress::Waiting(unfetched)),
        (
            linked,
            [9, 8],
            Progress::Waiting("no replica has its writes"),
        ),
        (linked, [9, 9], Progress::Merged),
        (former, [9, 9], Progress::Merged),
    ] {
        let yaml = format!(
            "
spec: {{replicas: 1}}
claims: {{a: {{epoch: 2, instance: sm-a-0}}}}
instances:
  sm-a-0: {{role: primary, epoch: 2, holds: {{1: {primary}}}}}
  sm-a-1: {{{linked}, holds: {{1: {replica}}}}}
  sm-a-2: {{{old}, holds: {{1: 9}}}}
"
        );
        edited_plan_of(&yaml, |observed| {
            let seen: Vec<_> = observed.instances.values().collect();
            let group = Recipients {
                address: seen[0].address.clone(),
                primary: seen[0].last_status().unwrap().clone(),
                replicas: vec![seen[1].last_status().cloned()],
            };
            let found = progress(seen[2].last_status().unwrap(), &group);
            assert_eq!(found, expected, "{yaml}");
        });
    }
}

#[test]
fn a_salvage_keeps_the_writes_of_a_partition_that_has_moved() {
    let assignment = |(shard, moves, to): (_, _, Option<_>)| Assignment {
        shard: ShardId(0),
        map: Map {
            partitions: vec![Partition::new(ShardId(shard), moves, to.map(ShardId))],
            ..Map::default()
        },
    };
    let has_left = Some(Progress::Moved(0));
    let waits = Some(Progress::Waiting("one of its partitions is moving"));
    for (before, now, expected) in [
        ((0, 0, None), (0, 0, None), None),
        ((0, 0, None), (0, 0, Some(1)), waits),
        ((0, 0, None), (1, 1, None), has_left),
        ((0, 0, None), (0, 2, None), has_left),
        ((1, 0, Some(0)), (0, 1, None), None),
        ((1, 0, Some(0)), (2, 2, None), has_left),
        ((1, 0, None), (2, 2, None), None),
    ] {
        let volume = ShardStatus {
            assignment: Some(assignment(before)),
            ..ShardStatus::default()
        };
        let found = blocked_by_move(&volume, &assignment(now));
        assert_eq!(found, expected, "{before:?}, {now:?}");
    }

    let current = assignment((1, 1, None));
    let linked = ShardStatus {
        assignment: Some(current.clone()),
        leftovers: [0].into(),
        ..ShardStatus::default()
    };
    assert_eq!(blocked_by_move(&linked, &current), has_left);
}

#[test]
fn a_group_forgets_a_volume_but_expects_its_writes_for_a_while() {
    let stopped = "retained: {sm-a-1: {serverId: 1, epoch: 1}}";
    for (rest, age_ms, is_on, change) in [
        ("", Some(0), false, ", late writes on"),
        ("", Some(EXPECTED_FOR_MS - 1), true, ""),
        ("", Some(EXPECTED_FOR_MS), true, ", late writes off"),
        ("", None, true, ", late writes off"),
        (stopped, None, false, ", late writes on"),
    ] {
        let yaml = format!(
            "
spec: {{replicas: 0}}
claims: {{a: {{epoch: 2, instance: sm-a-0, from: sm-a-1, age: 600000}}}}
instances:
  sm-a-0: {{role: primary, epoch: 2, running: 600000, members: [1], siblings: [lost]}}
{rest}
"
        );
        let plan = edited_plan_of(&yaml, |observed| {
            for (name, seen) in &mut observed.instances {
                seen.answer.as_mut().unwrap().status.expects_late_writes = is_on;
                observed
                    .unmerged
                    .extend(age_ms.map(|ms| (name.clone(), ms)));
            }
        });
        let step = format!("members sm-a-0: 1{change}, instances sm-a-0");
        assert!(steps(&plan).contains(&step), "{step}: {plan}");
    }
}

#[test]
fn writes_that_were_set_aside_have_a_condition_for_a_week() {
    let yaml = "
spec: {replicas: 0}
claims: {a: {epoch: 1, instance: sm-a-0, age: 600000}}
instances:
  sm-a-0: {role: primary, epoch: 1, running: 600000, members: [1]}
";
    for (days, expected) in [(6, Some("PartitionMoved")), (7, None)] {
        let plan = edited_plan_of(yaml, |observed| {
            for seen in observed.instances.values_mut() {
                let status = &mut seen.answer.as_mut().unwrap().status;
                status.writes_set_aside_ms = Some(status.now_ms);
                status.now_ms += days * 24 * 3_600_000;
            }
        });
        let condition = plan.status.condition("WritesMerged");
        assert_eq!(condition.map(|it| it.reason.as_str()), expected);
    }
}

#[test]
fn a_replica_that_stays_full_moves_if_its_primary_has_room_and_its_writes() {
    for (primary, full_ms, moves) in [
        ("volume: [25, 100], holds: {1: 9}", 600_000, true),
        ("volume: [25, 100], holds: {1: 9}", 599_999, false),
        ("volume: [24, 100], holds: {1: 9}", 600_000, false),
        ("volume: [25, 100], holds: {1: 8}", 600_000, false),
        ("damage: bit, holds: {1: 9}", 600_000, false),
    ] {
        let plan = single_plan_of(&format!(
            "
spec: {{replicas: 1}}
claims: {{a: {{epoch: 2, instance: sm-a-0}}}}
instances:
  sm-a-0: {{role: primary, epoch: 2, {primary}}}
  sm-a-1: {{role: replica, epoch: 2, follows: sm-a-0, holds: {{1: 9}}, volume_full: true, running: {full_ms}, placement: {{node: n2}}}}
"
        ));
        let found = plan.steps().any(|it| matches!(it, Step::Move { .. }));
        assert_eq!(found, moves, "{plan}");
    }
}

#[test]
fn a_scale_down_ends_although_its_replica_is_stuck() {
    let crashing = ", exited: 5, placement: {restarts_itself: true, trouble: {crash_loop: {times: 9, how: x}}}";
    let terminating = GONE.replace("away_ms", "terminating: true, away_ms");
    let recent = terminating.replace("600000", "599999");
    for (primary, replica, is_stopped) in [
        ("", ", holds: {1: 9}", true),
        (", damage: bit", ", holds: {1: 9}", false),
        ("", ", holds: {1: 10}, running: 599999", false),
        ("", ", holds: {1: 10}, running: 600000", true),
        ("", crashing, true),
        ("", terminating.as_str(), true),
        ("", recent.as_str(), false),
    ] {
        let plan = single_plan_of(&format!(
            "
spec: {{replicas: 0}}
claims: {{a: {{epoch: 2, instance: sm-a-0, age: 600000}}}}
instances:
  sm-a-0: {{role: primary, epoch: 2, running: 600000, holds: {{1: 9}}{primary}}}
  sm-a-1: {{role: replica, epoch: 2, follows: sm-a-0, link: connecting{replica}}}
"
        ));
        let found = plan.steps().any(|it| matches!(it, Step::Stop { .. }));
        assert_eq!(found, is_stopped, "{replica}: {plan}");
    }
}

#[test]
fn a_volume_from_a_scale_down_delays_the_cleanup_only_for_a_while() {
    for (age, is_forgotten) in [(599_999, false), (600_000, true)] {
        let plan = single_plan_of(&format!(
            "
spec: {{replicas: 0}}
claims: {{a: {{epoch: 2, instance: sm-a-0, age: {age}}}}}
retained: {{sm-a-1: {{serverId: 1, epoch: 1}}}}
instances:
  sm-a-0: {{role: primary, epoch: 2, running: 600000, members: [1], siblings: [sm-a-1, lost]}}
"
        ));
        let step = "members sm-a-0: 1, instances sm-a-0".to_owned();
        assert_eq!(steps(&plan).contains(&step), is_forgotten, "{plan}");
    }
}
