//! Operators that are absent, replaced, duplicated or paused, and an API server that is down. Clients are still served,
//! and no group ever has two primaries.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;
use tandem_api::instances::MemberStatus;
use tandem_e2e::cluster::pair::HEAL_LIMIT;
use tandem_e2e::cluster::{Operator, Pair, wait_until};
use tandem_e2e::story::Instance;

use super::support::{SOME, epochs, start_load, survive, with_pair};

/// Waits until an instance, queried directly, accepts writes under a new incarnation.
fn wait_for_its_own_resume(endpoint: Instance, incarnation: &str) -> Result<()> {
    wait_until("the primary resumes its role by itself", HEAL_LIMIT, || {
        let own = endpoint.status()?;
        let life = own.incarnation.as_ref().map(ToString::to_string);
        ensure!(own.writable, "the instance is not writable");
        ensure!(
            life.as_deref() != Some(incarnation),
            "the incarnation is unchanged"
        );
        Ok(())
    })
}

#[test]
#[ignore = "needs a cluster"]
fn a_killed_primary_resumes_without_an_operator() {
    with_pair("no operator", |stage, operator, pair| {
        let before = pair.writer().unwrap();
        let endpoint = pair.instance(&before.name).unwrap();
        let clients = start_load(pair, "alone");
        operator.scale(0).unwrap();
        let since = Instant::now();
        stage.kill(&before.name).unwrap();
        wait_for_its_own_resume(endpoint, before.incarnation.as_deref().unwrap_or("")).unwrap();
        clients.wait_for_more(SOME).unwrap();
        operator.scale(2).unwrap();
        operator.wait_until_led().unwrap();
        let status = pair.wait_until_ready().unwrap();
        let told = clients.finish().unwrap();
        stage.says(told.outages(since));
        let now = tandem_e2e::cluster::pair::master(&status, &before.slot).unwrap();
        assert_eq!((&now.name, now.epoch), (&before.name, before.epoch));
        pair.nothing_is_lost(&told.ledger()).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_killed_primary_resumes_while_the_api_server_is_down() {
    with_pair("API server away", |stage, operator, pair| {
        let before = pair.writer().unwrap();
        let endpoint = pair.instance(&before.name).unwrap();
        let clients = start_load(pair, "blind");
        let since = Instant::now();
        stage.stop_apiserver().unwrap();
        std::thread::sleep(Duration::from_secs(15));
        clients.wait_for_more(SOME).unwrap();
        let killed = Instant::now();
        stage.kill(&before.name).unwrap();
        wait_for_its_own_resume(endpoint, before.incarnation.as_deref().unwrap_or("")).unwrap();
        clients.wait_for_more(SOME).unwrap();
        std::thread::sleep(Duration::from_mins(1).saturating_sub(since.elapsed()));
        stage.start_apiserver().unwrap();
        operator.wait_until_led().unwrap();
        pair.wait_until_ready().unwrap();
        clients.wait_for_more(SOME).unwrap();
        let told = clients.finish().unwrap();
        stage.says(format_args!(
            "API server away, kill -9 meanwhile: -rw away {} ms",
            told.rw_outage(killed).as_millis()
        ));
        pair.nothing_is_lost(&told.ledger()).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_leader_lost_during_a_failover_leaves_one_epoch_and_one_primary() {
    with_pair("leader change in a failover", |stage, operator, pair| {
        let before = pair.writer().unwrap();
        let leader = operator.leader().unwrap();
        let lose_both = || {
            stage.delete::<Pod>(&before.name, Some(0))?;
            std::thread::sleep(Duration::from_millis(300));
            stage.delete::<Pod>(&leader, Some(0))
        };
        survive(pair, "leader change", &before, lose_both, || Ok(())).unwrap();
        claimed_once_at_most(pair, &before);
    });
}

#[test]
#[ignore = "needs a cluster"]
fn two_independent_operators_do_not_create_two_primaries() {
    with_pair("two operators", |stage, _, pair| {
        let mistaken = Operator::install_another(stage, "tandem-second").unwrap();
        let before = pair.writer().unwrap();
        let delete = || stage.delete::<Pod>(&before.name, Some(0));
        survive(pair, "two operators", &before, delete, || Ok(())).unwrap();
        one_master_each(pair);
        mistaken.remove().unwrap();
        pair.wait_until_ready().unwrap();
    });
}

/// The leader resumes with pending steps that its successor has already executed.
#[test]
#[ignore = "needs a cluster"]
fn a_leader_that_hangs_during_a_failover_is_replaced_and_resumes_harmlessly() {
    with_pair("hung leader", |stage, operator, pair| {
        let before = pair.writer().unwrap();
        let leader = operator.leader().unwrap();
        let lose_and_hang = || {
            stage.delete::<Pod>(&before.name, Some(0))?;
            operator.hang(&leader)
        };
        let go_on = || {
            wait_until("another operator leads", HEAL_LIMIT, || {
                let now = operator.leader()?;
                ensure!(now != leader, "`{now}` still does");
                Ok(())
            })?;
            // Resuming fails if the container has been restarted in the meantime.
            operator.resume(&leader).ok();
            std::thread::sleep(Duration::from_secs(5));
            Ok(())
        };
        survive(pair, "hung leader", &before, lose_and_hang, go_on).unwrap();
        one_master_each(pair);
        claimed_once_at_most(pair, &before);
    });
}

/// Checks that the epoch rose by at most one, however many operators took part.
fn claimed_once_at_most(pair: &Pair, before: &MemberStatus) {
    let now = pair.master(&before.slot).unwrap();
    assert!(
        now.epoch <= before.epoch + 1,
        "{} after {}",
        now.epoch,
        before.epoch
    );
}

/// Checks that each group has one primary, according to the instances themselves.
fn one_master_each(pair: &Pair) {
    let status = pair.status().unwrap();
    for slot in ["a", "b"] {
        let writing = status.members.iter().filter(|member| {
            let own = pair.instance(&member.name).unwrap().status().unwrap();
            member.slot == slot && own.writable
        });
        assert_eq!(writing.count(), 1, "slot {slot}");
    }
}

#[test]
#[ignore = "needs a cluster"]
fn a_paused_pair_is_not_repaired_until_it_is_resumed() {
    with_pair("pause", |stage, _, pair| {
        let before = pair.writer().unwrap();
        let all = epochs(&pair.status().unwrap()).unwrap();
        pair.change(&json!({"spec": {"pause": true}})).unwrap();
        pair.wait_until("the pause is seen", HEAL_LIMIT, |_| true)
            .unwrap();
        let pause_and_lose = || {
            stage.delete::<Pod>(&before.name, Some(0))?;
            std::thread::sleep(Duration::from_secs(10));
            let status = pair.status()?;
            let seen = |slot: &str| {
                status
                    .members
                    .iter()
                    .filter(|member| member.slot == slot)
                    .map(|member| member.epoch)
                    .max()
            };
            ensure!(
                (seen("a"), seen("b")) == (Some(all.0), Some(all.1)),
                "there was a failover in the pause"
            );
            ensure!(
                pair.pod_id(&before.name).is_err(),
                "a pod was made in the pause"
            );
            pair.change(&json!({"spec": {"pause": false}}))
        };
        survive(pair, "pause", &before, pause_and_lose, || Ok(())).unwrap();
    });
}
