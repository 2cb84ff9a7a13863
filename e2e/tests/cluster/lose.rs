//! Primaries that are killed or deleted: alone, or with their replicas, the operator or their disk.

use std::time::Duration;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use tandem_e2e::cluster::pair::other;
use tandem_e2e::cluster::{Pair, Stage};
use tandem_e2e::story::Ledger;

use super::roll::replace_all_after;
use super::roll_volumes::identities;
use super::support::{replicas_of, start_load, survive, survive_kill, under_load, with_pair};

#[test]
#[ignore = "needs a cluster"]
fn killing_the_primary_of_each_slot_loses_nothing() {
    with_pair("kill -9 of each master", |_, _, pair| {
        for slot in ["a", "b", "a"] {
            survive_kill(pair, &pair.master(slot).unwrap());
        }
    });
}

#[test]
#[ignore = "needs a cluster"]
fn deleting_the_pod_of_a_primary_loses_nothing() {
    with_pair("pod delete", |stage, _, pair| {
        for (what, grace) in [("pod delete, grace 0", Some(0)), ("pod delete", None)] {
            let before = pair.writer().unwrap();
            let delete = || stage.delete::<Pod>(&before.name, grace);
            survive(pair, what, &before, delete, || Ok(())).unwrap();
        }
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_primary_killed_together_with_the_operator_is_replaced() {
    with_pair("kill -9 of master and operator", |stage, operator, pair| {
        let before = pair.writer().unwrap();
        let leader = operator.leader().unwrap();
        let kill_both = || {
            operator.kill(&leader)?;
            stage.kill(&before.name)
        };
        survive(pair, "kill of both", &before, kill_both, || Ok(())).unwrap();
        operator.wait_until_led().unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_primary_and_its_replica_deleted_at_once_return_while_the_peer_serves() {
    with_pair("both pods of a slot", |stage, _, pair| {
        let before = pair.writer().unwrap();
        let replicas = replicas_of(pair, &before.slot).unwrap();
        let delete_all = || {
            stage.delete::<Pod>(&before.name, Some(0))?;
            for replica in &replicas {
                stage.delete::<Pod>(&replica.name, Some(0))?;
            }
            Ok(())
        };
        survive(pair, "master and replica", &before, delete_all, || Ok(())).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn both_masters_deleted_at_once_come_back_with_new_addresses() {
    with_pair("both masters' pods", |stage, _, pair| {
        let before = pair.writer().unwrap();
        let peer = pair.master(other(&before.slot)).unwrap();
        under_load(pair, "both", || {
            for lost in [&before, &peer] {
                stage.delete::<Pod>(&lost.name, Some(0)).unwrap();
            }
            for lost in [&before, &peer] {
                pair.wait_until_served(lost).unwrap();
            }
            pair.wait_until_ready().unwrap();
        });
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_primary_lost_right_after_its_promotion_is_replaced_again() {
    with_pair("double failover", |stage, _, pair| {
        let first = pair.writer().unwrap();
        under_load(pair, "double", || {
            stage.delete::<Pod>(&first.name, Some(0)).unwrap();
            let second = pair.wait_until_served(&first).unwrap();
            stage.kill(&second.name).unwrap();
            pair.wait_until_ready().unwrap();
        });
        let now = pair.master(&first.slot).unwrap();
        assert!(
            now.epoch > first.epoch,
            "{} after {}",
            now.epoch,
            first.epoch
        );
    });
}

/// Unreplicated writes are lost with the disk; those that its replica acknowledged survive.
#[test]
#[ignore = "needs a cluster"]
fn a_primary_that_returns_with_an_empty_directory_is_rebuilt_not_followed() {
    with_pair("master back with an empty directory", |stage, _, pair| {
        let before = pair.writer().unwrap();
        let clients = start_load(pair, "before");
        let ledger = clients.finish().unwrap().ledger();
        // All writes have reached every instance by now.
        pair.nothing_is_lost(&ledger).unwrap();

        stage.wipe(&before.name).unwrap();
        let now = pair.wait_until_served(&before).unwrap();
        assert_ne!(
            now.name, before.name,
            "an instance with an empty directory must not be the primary"
        );
        pair.wait_until_ready().unwrap();
        pair.nothing_is_lost(&Ledger::default()).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn deleting_all_volume_claims_rebuilds_one_instance_at_a_time() {
    with_pair("all claims deleted", |stage, _, pair| {
        let clients = start_load(pair, "claim");
        let old = identities(stage);
        replace_all_after(pair, "all claims deleted", || {
            old.keys()
                .try_for_each(|name| stage.delete::<PersistentVolumeClaim>(name, None))
        });
        let new = identities(stage);
        assert!(old.iter().all(|(name, uid)| new[name] != *uid), "{new:?}");
        let ledger = clients.finish().unwrap().ledger();
        pair.nothing_is_lost(&ledger).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_hung_primary_is_replaced_and_resumes_as_a_replica() {
    with_pair("SIGSTOP of a master", |stage, _, pair| {
        for seconds in [5, 20, 60] {
            hang_for(stage, pair, Duration::from_secs(seconds));
        }
    });
}

fn hang_for(stage: &Stage, pair: &Pair, time: Duration) {
    let before = pair.writer().unwrap();
    let what = format!("SIGSTOP for {} s", time.as_secs());
    let since = std::time::Instant::now();
    let go_on = || {
        std::thread::sleep(time.saturating_sub(since.elapsed()));
        // Resuming fails if the container has been restarted in the meantime.
        stage.resume(&before.name).ok();
        Ok(())
    };
    survive(pair, &what, &before, || stage.hang(&before.name), go_on).unwrap();
    let now = pair.master(&before.slot).unwrap();
    assert_ne!(now.name, before.name, "silence is an end of its term");
    assert_eq!(now.epoch, before.epoch + 1, "one claim, one epoch");
}
