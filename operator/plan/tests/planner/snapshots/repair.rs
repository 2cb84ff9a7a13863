//! Repairs after a failover: the old primary returns, links are restored, processes restarted.

use expect_test::expect;

use super::fixture::{plan_of, text_of};
use super::pair::{HEALTHY_PAIR, pair};

#[test]
fn an_old_primary_that_returns_is_fenced() {
    expect![[r#"
        group a: serving dm-a-1 epoch 2
          step! fence dm-a-0 behind dm-a-1 epoch 2
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-a-1
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-1
        service dm-rw -> dm-b-0
        event Normal OldWriterFenced: dm-a-0 becomes a replica of dm-a-1, which merges its last writes
        requeue after 1000 ms
    "#]].assert_eq(&text_of(
        "
claims:
  a: {epoch: 2, instance: dm-a-1, age: 2000}
  b: {epoch: 1, instance: dm-b-0}
services: {dm-rw: [dm-b-0], dm-ro: [dm-b-1], dm-a: [dm-a-1], dm-b: [dm-b-0]}
instances:
  dm-a-0: {role: double_master, epoch: 1, peer: dm-b-0}
  dm-a-1: {role: double_master, epoch: 2, peer: dm-b-0}
  dm-b-0: {role: double_master, epoch: 1, peer: dm-a-1}
  dm-b-1: {role: replica, epoch: 1, follows: dm-b-0}
",
    ));
}

#[test]
fn a_restarted_old_primary_follows_and_the_peer_is_pointed_at_the_new_one() {
    expect![[r#"
        group a: serving dm-a-1 epoch 2
          step  follow dm-a-0 -> dm-a-1 epoch 2
          step  peer dm-a-1 -> dm-b-0 server id 2
        group b: serving dm-b-0 epoch 1
          step  peer dm-b-0 -> dm-a-1 server id 1
        service dm-a -> dm-a-1
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-1
        service dm-rw -> dm-b-0
        event Normal ReplicaRepointed: dm-a-0 becomes a replica of dm-a-1
        event Normal PeerFormed: dm-a-1 replicates from dm-b-0
        event Normal PeerFormed: dm-b-0 replicates from dm-a-1
        requeue after 1000 ms
    "#]]
    .assert_eq(&text_of(
        "
claims:
  a: {epoch: 2, instance: dm-a-1, age: 2000}
  b: {epoch: 1, instance: dm-b-0}
services: {dm-rw: [dm-b-0], dm-ro: [dm-b-1], dm-a: [dm-a-1], dm-b: [dm-b-0]}
instances:
  dm-a-0: {running: 100, epoch: 1, holds: {1: 101}}
  dm-a-1: {role: primary, epoch: 2, holds: {1: 100}}
  dm-b-0: {role: double_master, epoch: 1, peer: dm-a-0, link: connecting}
  dm-b-1: {role: replica, epoch: 1, follows: dm-b-0}
",
    ));
}

#[test]
fn two_links_that_need_purged_log_are_resynced_one_after_the_other() {
    let lost = ", link: lost_place";
    expect![[r#"
        group a: serving dm-a-0 epoch 1
          step! full resync dm-a-0 <- dm-b-0
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-a-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-a-1 dm-b-1
        service dm-rw -> dm-a-0
        event Warning ResyncRequested: dm-a-0 missed writes that the log of dm-b-0 no longer contains: it merges all data (`slaveof` in Pika)
        waits for a chance to merge all data of dm-a-0 into dm-b-0 (another full resync is running)
        requeue after 250 ms
    "#]].assert_eq(&text_of(&pair(HEALTHY_PAIR, [lost, "", lost, ""])));
}

#[test]
fn a_primary_that_was_promoted_by_hand_is_adopted() {
    expect![[r#"
        group a: serving dm-a-1 epoch 2
          claim epoch 1 => 2 dm-a-1
          step  peer dm-a-1 -> dm-b-0 server id 2
        group b: serving dm-b-0 epoch 1
          step  peer dm-b-0 -> dm-a-1 server id 1
        service dm-a -> dm-a-1
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-1
        service dm-rw -> dm-a-1
        event Normal PrimaryResumes: dm-a-1 is the primary of group a now: it was promoted by hand (epoch 2)
        event Normal SlotSwitched: dm-a now routes to dm-a-1 instead of dm-a-0
        event Normal WriterSwitched: dm-rw now routes to dm-a-1 instead of dm-a-0
        event Normal PeerFormed: dm-a-1 replicates from dm-b-0
        event Normal PeerFormed: dm-b-0 replicates from dm-a-1
        requeue after 1000 ms
    "#]].assert_eq(&text_of(&format!(
        "{HEALTHY_PAIR}
instances:
  dm-a-0: {{role: double_master, epoch: 1, peer: dm-b-0}}
  dm-a-1: {{role: primary, epoch: 2}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
    )));
}

#[test]
fn a_hung_process_is_restarted_and_a_crash_loop_backs_off() {
    expect![[r#"
        group a: serving dm-a-1 epoch 2
          step! restart dm-a-0 (no answer for 16000 ms)
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-a-1
        service dm-b -> dm-b-0
        service dm-ro -> dm-a-1 dm-b-0
        service dm-rw -> dm-b-0
        event Warning InstanceRestarted: dm-a-0 is restarted: no answer for 16000 ms
        waits for the restart of dm-b-1 (killed (signal 9))
        requeue after 250 ms
    "#]]
    .assert_eq(&text_of(
        "
claims:
  a: {epoch: 2, instance: dm-a-1}
  b: {epoch: 1, instance: dm-b-0}
services: {dm-rw: [dm-b-0], dm-ro: [dm-b-0], dm-a: [dm-a-1], dm-b: [dm-b-0]}
instances:
  dm-a-0: {role: double_master, epoch: 1, age: 16000, missed: 60}
  dm-a-1: {role: double_master, epoch: 2, peer: dm-b-0}
  dm-b-0: {role: double_master, epoch: 1, peer: dm-a-1}
  dm-b-1: {exited: 150, quick_exits: 3, role: replica, epoch: 1}
",
    ));
}

#[test]
fn a_failing_step_is_retried_with_backoff() {
    let yaml = |age: u64| {
        format!(
            "{HEALTHY_PAIR}
attempts:
  follow dm-a-1 -> dm-a-0 epoch 1: {{age_ms: {age}, failures: 3, error: connection refused}}
instances:
  dm-a-0: {{role: double_master, epoch: 1, peer: dm-b-0}}
  dm-a-1: {{epoch: 1}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
        )
    };
    let early = plan_of(&yaml(300));
    assert_eq!(early.steps().count(), 0);
    assert_eq!(
        early.waits_for[0].to_string(),
        "the next attempt to make dm-a-1 a replica of dm-a-0 (connection refused; tried 3 times)"
    );
    assert_eq!(plan_of(&yaml(400)).steps().count(), 1);
}

#[test]
fn a_scale_down_stops_replicas_and_switches_over_from_a_surplus_primary() {
    expect![[r#"
        group a: opening dm-a-0 epoch 3
          claim epoch 2 => 3 dm-a-0
          candidate dm-a-0 own 0 total 0 chosen
          step! promote dm-a-0 epoch 3
        group b: serving dm-b-0 epoch 1
          step! stop dm-b-1
        service dm-a -> dm-b-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-1
        service dm-rw -> dm-b-0
        event Normal SwitchoverStarted: Switchover of group a from dm-a-1 to dm-a-0, epoch 3. Cause: the number of replicas was lowered.
        event Normal SlotSwitched: dm-a now routes to dm-b-0 instead of dm-a-1
        event Normal InstanceStopped: dm-b-1 is removed; its volume is kept
        requeue after 1000 ms
    "#]]
    .assert_eq(&text_of(
        "
spec: {replicasPerMaster: 0}
claims:
  a: {epoch: 2, instance: dm-a-1}
  b: {epoch: 1, instance: dm-b-0}
services: {dm-rw: [dm-b-0], dm-ro: [dm-a-0, dm-b-1], dm-a: [dm-a-1], dm-b: [dm-b-0]}
instances:
  dm-a-0: {role: replica, epoch: 2, follows: dm-a-1}
  dm-a-1: {role: double_master, epoch: 2, peer: dm-b-0}
  dm-b-0: {role: double_master, epoch: 1, peer: dm-a-1}
  dm-b-1: {role: replica, epoch: 1, follows: dm-b-0}
",
    ));
}

#[test]
fn an_absent_slot_that_will_need_a_full_resync_is_reported() {
    let text = text_of(
        "
claims:
  a: {epoch: 1, instance: dm-a-0}
  b: {epoch: 1, instance: dm-b-0}
instances:
  dm-a-0:
    role: double_master
    epoch: 1
    reservations: [{owner: 'member:2', away_ms: 9, log_bytes: 0, needs_full_resync: true}]
  dm-a-1: {role: replica, epoch: 1, follows: dm-a-0}
",
    );
    assert!(
        text.contains("the return of group b (dm-a-0 no longer keeps log for it"),
        "{text}"
    );
}
