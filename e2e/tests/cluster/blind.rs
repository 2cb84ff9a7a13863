//! An operator that cannot reach the pods costs their clients nothing, and one that can still restarts a hung pod.

use std::time::Instant;

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::events::v1::Event;
use kube::ResourceExt as _;
use serde_json::json;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::single::GROUP;
use tandem_e2e::cluster::{Operator, Pair, Single, Stage, wait_until};

use super::support::{SOME, shrug_off, wait_for_another_pod};

/// Returns the name and the uid of each pod of an instance.
fn pods(stage: &Stage) -> Result<Vec<(String, Option<String>)>> {
    let mut all = stage.list::<Pod>("")?;
    all.retain(|pod| pod.name_any().starts_with("dm-"));
    Ok(all.iter().map(|pod| (pod.name_any(), pod.uid())).collect())
}

fn cut_from_pods(stage: &Stage, operator: &str) -> Result<()> {
    let all = pods(stage)?;
    all.iter().try_for_each(|(pod, _)| stage.cut(operator, pod))
}

fn has_event(stage: &Stage, reason: &str) -> Result<bool> {
    let events = stage.list::<Event>("")?;
    Ok(events.iter().any(|it| it.reason.as_deref() == Some(reason)))
}

/// Blinds the leader, and then the standby that has taken over.
fn blind_both(stage: &Stage, operator: &Operator, single: &Single) -> Result<()> {
    let first = operator.leader()?;
    let since = Instant::now();
    cut_from_pods(stage, &first)?;
    operator.wait_until_led_by_other(&first)?;
    stage.says(format_args!(
        "the standby leads after {:?}",
        since.elapsed()
    ));
    single.wait_until_ready()?;
    ensure!(has_event(stage, "InstancesUnreachable")?, "no event");

    let second = operator.leader()?;
    cut_from_pods(stage, &second)?;
    wait_until("all restarts are overdue", HEAL_LIMIT, || {
        let status = single.status()?;
        let is_held = |it: &&String| it.contains("only the operator has lost it");
        let held = status.waits_for.iter().filter(is_held).count();
        ensure!(held >= status.members.len(), "{:?}", status.waits_for);
        let ready = status.condition("Ready").map(|it| it.reason.as_str());
        ensure!(ready == Some("InstancesUnreachable"), "{ready:?}");
        Ok(())
    })?;
    ensure!(operator.leader()? == second, "the Lease has moved back");
    Ok(())
}

#[test]
#[ignore = "needs a cluster"]
fn blind_operators_cost_the_clients_of_a_quorum_nothing() {
    let stage = Stage::begin("blind operators").unwrap();
    let operator = Operator::install(&stage).unwrap();
    let single = Single::start(&stage, &usual_spec()).unwrap();
    let before = pods(&stage).unwrap();
    let epoch = single.master(GROUP).unwrap().epoch;
    let writers = single.writers("blind").unwrap();
    writers.wait_for_more(SOME).unwrap();

    blind_both(&stage, &operator, &single).unwrap();
    single.service("ro").unwrap().ask::<()>(&["PING"]).unwrap();
    writers.wait_for_more(SOME).unwrap();
    stage.heal_all().unwrap();
    single.wait_until_ready().unwrap();

    let ledger = writers.finish().unwrap();
    stage.says(format_args!("longest gap: {:?}", ledger.longest_gap()));
    assert_eq!(pods(&stage).unwrap(), before);
    assert_eq!(single.master(GROUP).unwrap().epoch, epoch);
    assert_eq!(ledger.unanswered(), 0);
    single.nothing_is_lost(&ledger).unwrap();
}

#[test]
#[ignore = "needs a cluster"]
fn a_blind_operator_without_a_standby_leaves_a_pair_alone() {
    let stage = Stage::begin("blind operator alone").unwrap();
    let operator = Operator::install(&stage).unwrap();
    operator.scale(1).unwrap();
    let leader = operator.wait_until_led().unwrap();
    let pair = Pair::start(&stage, &usual_spec()).unwrap();
    let before = pods(&stage).unwrap();
    shrug_off(&pair, "blind operator", |clients| {
        cut_from_pods(&stage, &leader)?;
        wait_until("a restart is overdue", HEAL_LIMIT, || {
            let waits = pair.status()?.waits_for;
            ensure!(waits.iter().any(|it| it.starts_with("the restart of")));
            Ok(())
        })?;
        clients.wait_for_more(SOME)?;
        stage.heal_all()
    })
    .unwrap();
    assert_eq!(pods(&stage).unwrap(), before);
    assert!(!has_event(&stage, "WriterLost").unwrap());
}

#[test]
#[ignore = "needs a cluster"]
fn the_only_instance_is_restarted_when_the_kubelet_confirms_its_hang() {
    let stage = Stage::begin("only instance hangs").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let mut spec = usual_spec();
    spec["replicas"] = json!(0);
    let single = Single::start(&stage, &spec).unwrap();
    let name = single.master(GROUP).unwrap().name;
    stage.wait_until_ready(&name).unwrap();
    let id = single.pod_id(&name).unwrap();

    let since = Instant::now();
    stage.hang(&name).unwrap();
    // The liveness probe would restart only the container.
    wait_for_another_pod(&single, &name, &id).unwrap();
    stage.says(format_args!("restarted after {:?}", since.elapsed()));
    single.wait_until_ready().unwrap();
}
