//! Losses of hub and member instances. The other members keep serving, and all writes are eventually exchanged.

use std::time::Duration;

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use tandem_e2e::cluster::hub::{HUB, MEMBERS};
use tandem_e2e::cluster::pair::HEAL_LIMIT;
use tandem_e2e::cluster::{Hub, Operator, timeout_factor, wait_until};

use super::{one_writer_each, survive, with_hub};
use crate::support::{SOME, replicas_of, wait_for_another_pod};

/// Timeout for releasing the log that was reserved for a lost instance.
const RELEASE_LIMIT: Duration = Duration::from_secs(10);

#[test]
#[ignore = "needs a cluster"]
fn the_primary_of_the_hub_is_replaced_when_its_node_is_lost() {
    with_hub("the node of the hub's master", |stage, operator, hub| {
        let (node, members) = move_hub_away_from_members(hub, operator).unwrap();
        let before = hub.master(HUB).unwrap();
        let members = [members[0], members[1]];
        let bound = Duration::from_secs(5);
        let kill = || stage.kill_node(&node);
        let start = || stage.start_node(&node);
        survive(hub, "node loss", members, bound, &before, kill, start).unwrap();
        one_writer_each(hub).unwrap();
    });
}

/// Moves the hub's primary to a node without the leading operator and with at most one primary of a member. Returns the
/// node, and the members whose primaries are elsewhere.
fn move_hub_away_from_members(
    hub: &Hub<'_>,
    operator: &Operator<'_>,
) -> Result<(String, Vec<&'static str>)> {
    let leader = hub.node_of(&operator.leader()?)?;
    let on_node = |member: &str| hub.node_of(&hub.master(member)?.name);
    let places = MEMBERS.map(|member| (member, on_node(member)));
    let elsewhere = |node: &str| -> Vec<&'static str> {
        let members = places.iter();
        let members = members.filter(|(_, place)| place.as_ref().is_ok_and(|place| place != node));
        members.map(|(member, _)| *member).collect()
    };
    let before = hub.master(HUB)?;
    let instances = hub.status()?.members;
    for instance in instances.iter().filter(|instance| instance.slot == HUB) {
        let node = hub.node_of(&instance.name)?;
        let members = elsewhere(&node);
        if node == leader || members.len() < 2 {
            continue;
        }
        if instance.name != before.name {
            hub.request("switchover", &format!("{HUB}={}", instance.name))?;
            hub.wait_until_served(&before)?;
            hub.wait_until_ready()?;
        }
        return Ok((node, members));
    }
    anyhow::bail!("the leader is on {leader}, and no other node has few masters: {places:?}")
}

#[test]
#[ignore = "needs a cluster"]
fn a_hub_instance_without_its_volume_is_rebuilt_and_no_member_notices() {
    with_hub(
        "a hub instance loses its volume",
        |stage, _operator, hub| {
            let writers = hub.writers("volume", &MEMBERS).unwrap();
            writers.wait_for_more(SOME).unwrap();
            let before = resyncs_of_members(hub).unwrap();
            let replica = replicas_of(hub, HUB).unwrap().remove(0).name;
            lose_volume(hub, &replica).unwrap();
            hub.wait_until_ready().unwrap();
            writers.wait_for_more(SOME).unwrap();
            let limit = RELEASE_LIMIT * timeout_factor();
            wait_until("no log is kept for the lost instance", limit, || {
                for endpoint in hub.instances()? {
                    let kept = endpoint.status()?.reservations;
                    let away = kept.iter().filter(|place| place.away_ms.is_some());
                    let away: Vec<_> = away.collect();
                    ensure!(away.is_empty(), "{endpoint} keeps log for {away:?}");
                }
                Ok(())
            })
            .unwrap();
            let ledger = writers.finish().unwrap();
            assert_eq!(ledger.unanswered(), 0, "a client noticed");
            assert_eq!(
                resyncs_of_members(hub).unwrap(),
                before,
                "a link of a member was cut"
            );
            stage.says(format_args!("{replica} was rebuilt"));
            hub.nothing_is_lost(&ledger).unwrap();
        },
    );
}

/// Full and partial resyncs of each member's primary.
fn resyncs_of_members(hub: &Hub<'_>) -> Result<Vec<(u64, u64)>> {
    let masters = MEMBERS.iter().map(|member| hub.master(member));
    masters
        .map(|master| hub.instance(&master?.name)?.resyncs())
        .collect()
}

/// Deletes the volume of an instance together with its pod, and waits for another pod.
fn lose_volume(hub: &Hub<'_>, instance: &str) -> Result<()> {
    let stage = hub.stage();
    let pod = hub.pod_id(instance)?;
    let claim = format!("data-{instance}");
    let old: PersistentVolumeClaim = stage.get(&claim)?;
    stage.delete::<PersistentVolumeClaim>(&claim, None)?;
    stage.delete::<Pod>(instance, Some(0))?;
    wait_for_another_pod(hub, instance, &pod)?;
    let new: PersistentVolumeClaim = stage.get(&claim)?;
    ensure!(
        old.metadata.uid != new.metadata.uid,
        "the claim is unchanged"
    );
    Ok(())
}

#[test]
#[ignore = "needs a cluster"]
fn a_member_that_lost_its_primary_continues_after_a_restart_of_the_whole_hub() {
    with_hub("a member's master is lost for good", |stage, _, hub| {
        // Stop writing to the member first, because unreplicated writes are lost with the volume.
        let first = hub.writers("first", &["bj"]).unwrap();
        first.wait_for_more(SOME).unwrap();
        hub.nothing_is_lost(&first.finish().unwrap()).unwrap();
        let before = hub.master("bj").unwrap();
        lose_volume(hub, &before.name).unwrap();
        let now = hub.wait_until_served(&before).unwrap();
        hub.wait_until_ready().unwrap();
        for instance in hub.status().unwrap().members {
            if instance.slot == HUB {
                stage.kill(&instance.name).unwrap();
            }
        }
        let second = hub.writers("second", &MEMBERS).unwrap();
        second.wait_for_more(SOME).unwrap();
        hub.wait_until_ready().unwrap();
        let ledger = second.finish().unwrap();
        assert_ne!(
            now.name, before.name,
            "an instance with an empty volume must not be the primary"
        );
        assert_eq!(now.server_id, before.server_id);
        assert_eq!(hub.master("bj").unwrap().server_id, before.server_id);
        stage.says(format_args!("{} after {}", now.name, before.name));
        hub.nothing_is_lost(&ledger).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn an_operator_cut_off_during_a_hub_failover_creates_no_second_primary() {
    with_hub("one of two operators is cut off", |stage, operator, hub| {
        let leader = operator.leader().unwrap();
        let before = hub.master(HUB).unwrap();
        let cut_and_delete = || {
            // The old leader still reaches the instances, but cannot see what its successor does.
            stage.cut_from_api(&leader)?;
            stage.delete::<Pod>(&before.name, Some(0))
        };
        // The other operator leads once the Lease has expired.
        let bound = Duration::from_secs(30);
        let heal = || {
            let now = operator.leader()?;
            ensure!(now != leader, "{now} leads, which is cut off");
            stage.heal_all()
        };
        let members = ["tj", "sh"];
        survive(
            hub,
            "cut off",
            members,
            bound,
            &before,
            cut_and_delete,
            heal,
        )
        .unwrap();
        one_writer_each(hub).unwrap();
        let now = hub.master(HUB).unwrap();
        assert!(now.epoch <= before.epoch + 1, "{now:?} after {before:?}");
    });
}

#[test]
#[ignore = "needs a cluster"]
fn all_pods_of_the_hub_come_back_with_new_addresses() {
    with_hub("all hub pods are deleted", |stage, _, hub| {
        let writers = hub.writers("addresses", &MEMBERS).unwrap();
        writers.wait_for_more(SOME).unwrap();
        let mut before = hub.status().unwrap().members;
        before.retain(|instance| instance.slot == HUB);
        for instance in &before {
            stage.delete::<Pod>(&instance.name, Some(0)).unwrap();
        }
        let moved = hub.wait_until("new addresses", HEAL_LIMIT, |status| {
            before.iter().all(|old| {
                status
                    .member(&old.name)
                    .is_some_and(|new| new.pod_ip != old.pod_ip)
            })
        });
        moved.unwrap();
        hub.wait_until_ready().unwrap();
        hub.nothing_is_lost(&writers.finish().unwrap()).unwrap();
    });
}
