//! Failover after the loss of a primary.

use expect_test::expect;
use tandem_api::InstanceName;

use super::fixture::{plan_of, text_of};
use super::inspect::{state, target};
use super::pair::{FIRST_CLAIMS, HEALTHY_PAIR, pair};

#[test]
fn a_healthy_pair_needs_no_action() {
    expect![[r#"
        group a: serving dm-a-0 epoch 1
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-a-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-a-1 dm-b-1
        service dm-rw -> dm-a-0
        requeue after 1000 ms
    "#]]
    .assert_eq(&text_of(&pair(HEALTHY_PAIR, [""; 4])));
}

#[test]
fn an_exit_moves_rw_to_the_peer_and_promotes_the_replica_in_one_plan() {
    expect![[r#"
        group a: opening dm-a-1 epoch 2
          claim epoch 1 => 2 dm-a-1
          witness operator: no contact for 3 ms
          candidate dm-a-1 own 98 total 148 chosen
          candidate dm-a-0 own 100 total 150 not chosen: process ended: killed (signal 9)
          step! promote dm-a-1 epoch 2
          step  start dm-a-0
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-b-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-1
        service dm-rw -> dm-b-0
        event Warning FailoverStarted: dm-a-1 replaces dm-a-0 as the primary of group a, epoch 2. Cause: process ended: killed (signal 9). 2 records and writes of the last 20 ms may be missing until the volume of dm-a-0 is back.
        event Normal SlotSwitched: dm-a now routes to dm-b-0 instead of dm-a-0
        event Normal WriterSwitched: dm-rw now routes to dm-b-0 instead of dm-a-0
        event Normal InstanceStarted: dm-a-0 is started again after it ended: killed (signal 9)
        requeue after 1000 ms
    "#]].assert_eq(&text_of(&format!(
        "{HEALTHY_PAIR}
instances:
  dm-a-0: {{exited: 3, role: double_master, epoch: 1, holds: {{1: 100, 2: 50}}}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, holds: {{1: 98, 2: 50}}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, holds: {{1: 99, 2: 50}}}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0, holds: {{1: 99, 2: 50}}}}
"
    )));
}

#[test]
fn without_a_replica_the_peer_serves_and_the_process_is_started_again() {
    expect![[r#"
        group a: lost: dm-a-0 is lost (process ended: killed (signal 9)), and there is no replica to promote
          step  start dm-a-0
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-b-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-0
        service dm-rw -> dm-b-0
        event Normal SlotSwitched: dm-a now routes to dm-b-0 instead of dm-a-0
        event Normal WriterSwitched: dm-rw now routes to dm-b-0 instead of dm-a-0
        event Normal InstanceStarted: dm-a-0 is started again after it ended: killed (signal 9)
        waits for an instance that can be promoted (dm-a-0 is lost (process ended: killed (signal 9)), and there is no replica to promote)
        requeue after 250 ms
    "#]].assert_eq(&text_of(
        "
spec: {replicasPerMaster: 0}
claims:
  a: {epoch: 1, instance: dm-a-0}
  b: {epoch: 1, instance: dm-b-0}
services: {dm-rw: [dm-a-0], dm-ro: [dm-a-0, dm-b-0], dm-a: [dm-a-0], dm-b: [dm-b-0]}
instances:
  dm-a-0: {exited: 3, role: double_master, epoch: 1, holds: {1: 100, 2: 50}}
  dm-b-0: {role: double_master, epoch: 1, peer: dm-a-0, holds: {1: 99, 2: 50}}
",
    ));
}

#[test]
fn the_replica_with_most_records_of_its_group_wins_and_rejections_are_explained() {
    expect![[r#"
        group a: opening dm-a-2 epoch 5
          claim epoch 4 => 5 dm-a-2
          witness operator: no contact for 3 ms
          candidate dm-a-2 own 99 total 109 chosen
          candidate dm-a-1 own 98 total 158 not chosen: holds 98 records of its group, dm-a-2 99
          candidate dm-a-3 own 100 total 150 not chosen: has incomplete data: holes
          candidate dm-a-0 own 100 total 150 not chosen: process ended: killed (signal 9)
          step! promote dm-a-2 epoch 5 collecting from dm-a-1 dm-a-3
          step  start dm-a-0
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-b-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-1 dm-b-2 dm-b-3
        service dm-rw -> dm-b-0
        event Warning FailoverStarted: dm-a-2 replaces dm-a-0 as the primary of group a, epoch 5. Cause: process ended: killed (signal 9). 1 record and writes of the last 20 ms may be missing until the volume of dm-a-0 is back.
        event Normal SlotSwitched: dm-a now routes to dm-b-0 instead of dm-a-0
        event Normal InstanceStarted: dm-a-0 is started again after it ended: killed (signal 9)
        requeue after 1000 ms
    "#]].assert_eq(&text_of(
        "
spec: {replicasPerMaster: 3}
claims:
  a: {epoch: 4, instance: dm-a-0}
  b: {epoch: 1, instance: dm-b-0}
services: {dm-rw: [dm-b-0], dm-ro: [], dm-a: [dm-a-0], dm-b: [dm-b-0]}
instances:
  dm-a-0: {exited: 3, role: double_master, epoch: 4, holds: {1: 100, 2: 50}}
  dm-a-1: {role: replica, epoch: 4, follows: dm-a-0, holds: {1: 98, 2: 60}}
  dm-a-2: {role: replica, epoch: 4, follows: dm-a-0, holds: {1: 99, 2: 10}}
  dm-a-3: {role: replica, epoch: 4, follows: dm-a-0, holds: {1: 100, 2: 50}, not_eligible: holes}
  dm-b-0: {role: double_master, epoch: 1, peer: dm-a-0, holds: {1: 99, 2: 50}}
  dm-b-1: {role: replica, epoch: 1, follows: dm-b-0}
  dm-b-2: {role: replica, epoch: 1, follows: dm-b-0}
  dm-b-3: {role: replica, epoch: 1, follows: dm-b-0}
",
    ));
}

#[test]
fn a_replica_that_is_empty_or_has_priority_zero_is_not_promoted() {
    expect![[r#"
        group a: lost: dm-a-0 is lost (process ended: killed (signal 9)), and no replica can be promoted: dm-a-2 has replica-priority 0, which is never promoted; dm-a-1 is empty, while 100 records of its group are known
          step  start dm-a-0
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-b-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-1 dm-b-2
        service dm-rw -> dm-b-0
        event Normal SlotSwitched: dm-a now routes to dm-b-0 instead of dm-a-0
        event Normal InstanceStarted: dm-a-0 is started again after it ended: killed (signal 9)
        waits for an instance that can be promoted (dm-a-0 is lost (process ended: killed (signal 9)), and no replica can be promoted: dm-a-2 has replica-priority 0, which is never promoted; dm-a-1 is empty, while 100 records of its group are known)
        requeue after 250 ms
    "#]].assert_eq(&text_of(
        "
spec: {replicasPerMaster: 2}
claims:
  a: {epoch: 4, instance: dm-a-0}
  b: {epoch: 1, instance: dm-b-0}
services: {dm-rw: [dm-b-0], dm-ro: [dm-b-0], dm-a: [dm-a-0], dm-b: [dm-b-0]}
instances:
  dm-a-0: {exited: 3, role: double_master, epoch: 4, holds: {1: 100}}
  dm-a-1: {role: replica, epoch: 4, follows: dm-a-0, link: full_resync}
  dm-a-2: {role: replica, epoch: 4, follows: dm-a-0, holds: {1: 100}, priority: 0}
  dm-b-0: {role: double_master, epoch: 1, peer: dm-a-0}
  dm-b-1: {role: replica, epoch: 1, follows: dm-b-0}
  dm-b-2: {role: replica, epoch: 1, follows: dm-b-0}
",
    ));
}

#[test]
fn a_failed_fsync_causes_a_failover_without_a_vote() {
    let (poisoned, holds) = (", poisoned: true, holds: {1: 9}", ", holds: {1: 9}");
    expect![[r#"
        group a: opening dm-a-1 epoch 2
          claim epoch 1 => 2 dm-a-1
          witness operator: no contact for 20 ms
          candidate dm-a-1 own 9 total 9 chosen
          candidate dm-a-0 own 9 total 9 not chosen: disk failed
          step! promote dm-a-1 epoch 2 collecting from dm-a-0
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-b-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-1
        service dm-rw -> dm-b-0
        event Warning FailoverStarted: dm-a-1 replaces dm-a-0 as the primary of group a, epoch 2. Cause: disk failed. Writes of the last 20 ms may be missing until the volume of dm-a-0 is back.
        event Normal SlotSwitched: dm-a now routes to dm-b-0 instead of dm-a-0
        event Normal WriterSwitched: dm-rw now routes to dm-b-0 instead of dm-a-0
        requeue after 1000 ms
    "#]].assert_eq(&text_of(&pair(HEALTHY_PAIR, [poisoned, holds, holds, ""])));
}

/// The operator has just started, or all instances reject its password. The previous operator's targets stay.
#[test]
fn an_operator_without_answers_moves_no_service() {
    let services = |more: &str| {
        let plan = plan_of(&format!(
            "{HEALTHY_PAIR}
instances:
  dm-a-0: {{never_answered: true, running: 60000, predates_operator: true, missed: 200}}
  dm-a-1: {{never_answered: true, running: 60000, predates_operator: true, missed: 200}}
  dm-b-0: {{never_answered: true, running: 60000, predates_operator: true, missed: 200}}
  dm-b-1: {{{more}}}
"
        ));
        let targets = plan.services.into_iter().filter(|(_, to)| !to.is_empty());
        let targets = targets.map(|(name, to)| format!("{name} -> {}", to[0]));
        targets.collect::<Vec<_>>().join("; ")
    };
    assert_eq!(
        services("never_answered: true, running: 60000, predates_operator: true, missed: 200"),
        "dm-a -> dm-a-0; dm-b -> dm-b-0; dm-ro -> dm-a-1; dm-rw -> dm-a-0"
    );
    let heard = services("role: replica, epoch: 1, follows: dm-b-0, contact: 60000");
    assert_ne!(
        heard,
        services("never_answered: true, predates_operator: true"),
        "the first answer counts"
    );
}

#[test]
fn a_new_operator_keeps_the_services_of_instances_that_have_not_answered_yet() {
    let services = |running: u64| {
        let plan = plan_of(&format!(
            "{HEALTHY_PAIR}
instances:
  dm-a-0: {{never_answered: true, running: {running}, predates_operator: true}}
  dm-a-1: {{never_answered: true, running: {running}, predates_operator: true}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
        ));
        let targets = plan.services.into_iter();
        targets
            .map(|(name, to)| {
                let to: Vec<&str> = to.iter().map(InstanceName::as_str).collect();
                format!("{name} -> {}", to.join(" "))
            })
            .collect::<Vec<_>>()
            .join("; ")
    };
    let before = "dm-a -> dm-a-0; dm-b -> dm-b-0; dm-ro -> dm-b-1 dm-a-1; dm-rw -> dm-a-0";
    assert_eq!(services(300), before);
    // The other master hears dm-a-0.
    let heard = services(2000);
    assert!(heard.starts_with("dm-a -> dm-a-0;"), "{heard}");
    assert!(heard.ends_with("dm-rw -> dm-a-0"), "{heard}");
    assert_ne!(
        services(60_000),
        before,
        "the wait for first answers is bounded"
    );
}

#[test]
fn a_new_operator_moves_rw_from_a_master_that_the_witnesses_have_lost() {
    let rw = |contact: u64, peer: &str| {
        let plan = plan_of(&format!(
            "{HEALTHY_PAIR}
instances:
  dm-a-0: {{never_answered: true, running: 50, predates_operator: true}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, contact: {contact}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, contact: {contact}{peer}}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
        ));
        assert_eq!(state(&plan), "assembling, waits for dm-a-0");
        target(&plan, "dm-rw")
    };
    assert_eq!(rw(4000, ""), "dm-b-0");
    assert_eq!(rw(1500, ""), "dm-a-0", "a link may be idle for that long");
    assert_eq!(
        rw(4000, ", read_only: true"),
        "dm-a-0",
        "no other instance writes"
    );
}

#[test]
fn a_full_disk_moves_rw_if_the_replica_has_no_room_either() {
    let full = ", volume_full: true";
    expect![[r#"
        group a: serving dm-a-0 epoch 1
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-b-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-a-1 dm-b-1
        service dm-rw -> dm-b-0
        event Normal SlotSwitched: dm-a now routes to dm-b-0 instead of dm-a-0, whose volume is full
        event Normal WriterSwitched: dm-rw now routes to dm-b-0 instead of dm-a-0, whose volume is full
        requeue after 1000 ms
    "#]]
    .assert_eq(&text_of(&pair(HEALTHY_PAIR, [full, full, "", ""])));
}

#[test]
fn a_primary_whose_disk_is_new_does_not_get_its_epoch_again() {
    expect![[r#"
        group a: opening dm-a-1 epoch 2
          claim epoch 1 => 2 dm-a-1
          candidate dm-a-1 own 100 total 100 chosen
          candidate dm-a-0 own 0 total 0 not chosen: is empty, while 100 records of its group are known
          step! promote dm-a-1 epoch 2
        group b: serving dm-b-0 epoch 1
        service dm-a -> none
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-1
        service dm-rw -> dm-b-0
        event Warning FailoverStarted: dm-a-1 replaces dm-a-0 as the primary of group a, epoch 2. Cause: restarted. Writes of the last 20 ms may be missing until the volume of dm-a-0 is back.
        requeue after 1000 ms
    "#]].assert_eq(&text_of(
        "
claims:
  a: {epoch: 1, instance: dm-a-0}
  b: {epoch: 1, instance: dm-b-0}
services: {dm-rw: [dm-b-0], dm-ro: [dm-a-1], dm-b: [dm-b-0]}
instances:
  dm-a-0: {role: waiting}
  dm-a-1: {role: replica, epoch: 1, follows: dm-a-0, holds: {1: 100}}
  dm-b-0: {role: double_master, epoch: 1, peer: dm-a-0, holds: {1: 100}}
  dm-b-1: {role: replica, epoch: 1, follows: dm-b-0, holds: {1: 100}}
",
    ));
}

#[test]
fn a_group_with_only_new_disks_gets_a_primary_although_only_its_peer_has_data() {
    expect![[r#"
        group a: opening dm-a-0 epoch 2
          claim epoch 1 => 2 dm-a-0
          candidate dm-a-0 own 0 total 0 chosen
          step! promote dm-a-0 epoch 2
        group b: serving dm-b-0 epoch 1
        service dm-a -> none
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-0
        service dm-rw -> dm-b-0
        event Warning FailoverStarted: dm-a-0 is the primary of group a again, epoch 2. Cause: the group has lost all its volumes. Writes that no other master had received are lost.
        requeue after 1000 ms
    "#]]
    .assert_eq(&text_of(
        "
spec: {replicasPerMaster: 0}
claims:
  a: {epoch: 1, instance: dm-a-0}
  b: {epoch: 1, instance: dm-b-0}
services: {dm-rw: [dm-b-0], dm-ro: [dm-b-0], dm-b: [dm-b-0]}
instances:
  dm-a-0: {role: waiting}
  dm-b-0: {role: double_master, epoch: 1, peer: dm-a-0, holds: {1: 100}}
",
    ));
}

#[test]
fn a_promotion_does_not_wait_for_a_source_that_has_exited() {
    let steps = |busy: &str, a0: &str, a2: &str| {
        let plan = plan_of(&format!(
            "
spec: {{replicasPerMaster: 2}}
claims:
  a: {{epoch: 2, instance: dm-a-1, age: 100, from: dm-a-0}}
  b: {{epoch: 1, instance: dm-b-0}}
instances:
  dm-a-0: {{epoch: 1, role: double_master, holds: {{1: 100}}{a0}}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, holds: {{1: 98}}, busy: {busy}}}
  dm-a-2: {{role: replica, epoch: 1, follows: dm-a-0, holds: {{1: 98}}{a2}}}
  dm-b-0: {{role: double_master, epoch: 1}}
"
        ));
        let steps = plan.groups[0].steps.iter().map(ToString::to_string);
        let promotions: Vec<String> = steps.filter(|step| step.starts_with("promote")).collect();
        promotions.join("; ")
    };
    let both = "promote dm-a-1 epoch 2 collecting from dm-a-0 dm-a-2";
    assert_eq!(steps(both, "", ""), "", "it collects");
    let without = "promote dm-a-1 epoch 2 collecting from dm-a-2";
    assert_eq!(
        steps(both, ", exited: 5", ""),
        without,
        "it still collects from the others"
    );
    assert_eq!(
        steps(without, ", exited: 5", ""),
        "",
        "it is not sent again"
    );
    let old = "promote dm-a-1 epoch 2 collecting from dm-a-0";
    assert_eq!(
        steps(old, ", exited: 5", ", exited: 5"),
        "promote dm-a-1 epoch 2"
    );
    assert_eq!(
        steps(old, ", age: 5000, missed: 9", ""),
        "",
        "a silent source has not exited"
    );
}

#[test]
fn a_replica_that_has_purged_reserved_log_ranks_after_one_that_is_caught_up() {
    let chosen = |ahead: u64| {
        let text = text_of(&format!(
            "
{FIRST_CLAIMS}
spec: {{replicasPerMaster: 2}}
instances:
  dm-a-0: {{exited: 5, role: double_master, epoch: 1, holds: {{1: 100000}}}}
  dm-a-1:
    role: replica
    epoch: 1
    follows: dm-a-0
    holds: {{1: {ahead}}}
    reservations: [{{owner: 'member:2', log_bytes: 0, needs_full_resync: true}}]
  dm-a-2: {{role: replica, epoch: 1, follows: dm-a-0, holds: {{1: 50000}}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0}}
"
        ));
        let promoted = ["dm-a-1", "dm-a-2"].into_iter();
        promoted
            .filter(|name| text.contains(&format!("promote {name}")))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        chosen(50_005),
        ["dm-a-2"],
        "the promotion collects the rest"
    );
    assert_eq!(chosen(90_000), ["dm-a-1"], "the other one is far behind");
}

#[test]
fn a_group_whose_plan_breaks_an_invariant_does_nothing() {
    let mut plan = plan_of(&format!(
        "{HEALTHY_PAIR}
requests: [{{kind: switchover, text: a=dm-a-7}}, {{kind: resync, text: dm-b-7}}]
instances:
  dm-a-0: {{role: double_master, epoch: 1, peer: dm-b-0}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0}}
"
    ));
    let observed = tandem_plan::Observed::default();
    assert_eq!(plan.disarm(&observed), Vec::<String>::new());
    let (foreign, before) = (plan.groups[1].steps[0].clone(), plan.groups[1].clone());
    plan.groups[0].steps.push(foreign);
    assert_eq!(plan.replies.len(), 2, "{plan}");
    assert_eq!(plan.disarm(&observed).len(), 1);
    assert_eq!((plan.groups[0].steps.len(), &plan.groups[1]), (0, &before));
    let answered: Vec<_> = plan.replies.iter().map(|it| &it.request.text).collect();
    assert_eq!(answered, ["dm-b-7"]);
}
