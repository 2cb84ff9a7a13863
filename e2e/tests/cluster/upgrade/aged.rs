//! An upgrade on aged volumes that are 70 % full, with a failover while the releases are mixed.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tandem_api::{DoubleMaster, HubCluster, SingleMaster};
use tandem_e2e::cluster::deployed::{Deployable, HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::hub::spec_of;
use tandem_e2e::cluster::{Deployed, Operator, Stage, wait_until};
use tandem_e2e::story::{Instance, Writers, wait_until_equal};

use super::data::AgedData;
use super::mixed::{self, pod_names};
use super::{SERVERS, all_run, change_operator, install_previous, volumes, wait_for_streaming};
use crate::duplication::invite;
use crate::support::SOME;

const STRINGS: usize = 8000;

/// Starts a resource on small volumes. Its updates will wait after the first instance.
fn start<K: Deployable>(stage: &Stage, mut spec: Value) -> Result<Deployed<'_, K>> {
    spec["config"] = volumes::config();
    spec["maintenance"] = mixed::held();
    let deployed = Deployed::<K>::start(stage, &spec)?;
    volumes::shrink(stage, &pod_names(&deployed.wait_until_ready()?))?;
    deployed.wait_until_ready()?;
    Ok(deployed)
}

/// Returns the instances of all resources, once these are ready.
fn instances<K: Deployable>(all: &[(&Operator<'_>, &Deployed<'_, K>)]) -> Result<Vec<Instance>> {
    let mut instances = Vec::new();
    for (_, deployed) in all {
        deployed.wait_until_ready()?;
        instances.extend(deployed.instances()?);
    }
    Ok(instances)
}

/// Lets the held update go on, and waits until it has ended.
fn finish_update<K: Deployable>(deployed: &Deployed<'_, K>, image: &str) -> Result<()> {
    deployed.change(&json!({"spec": {"maintenance": mixed::released()}}))?;
    wait_until("all servers are upgraded", 2 * HEAL_LIMIT, || {
        let status = deployed.status()?;
        let is_current = status.members.iter().all(|it| it.outdated.is_none());
        ensure!(is_current, "the update waits for {:?}", status.waits_for);
        all_run(deployed.stage(), SERVERS, image)
    })?;
    let status = deployed.wait_until_ready()?;
    volumes::check_small(deployed.stage(), &pod_names(&status))
}

/// Upgrades resources that share their data, one after the other, while clients write to these Services.
fn upgrade<K: Deployable>(
    all: &[(&Operator<'_>, &Deployed<'_, K>)],
    images: &[String; 2],
    services: &[Instance],
) -> Result<()> {
    let [previous, current] = images;
    let mut data = AgedData::write("aged", STRINGS, services[0], &instances(all)?)?;
    let writers = Writers::start("upgrade", services, 1, mixed::slow_pace());
    let mut changes = 0;
    let mut go_on = || -> Result<()> {
        writers.wait_for_more(SOME)?;
        for service in services {
            changes += 1;
            data.change_documents(&format!("change{changes}"), *service)?;
            data.check_documents(&instances(all)?)?;
        }
        Ok(())
    };

    for (operator, deployed) in all {
        let stage = deployed.stage();
        let pods = pod_names(&deployed.wait_until_ready()?);
        change_operator(stage, operator, current)?;
        all_run(stage, SERVERS, previous)?;
        volumes::tighten(stage, &pods)?;
        deployed.change(&json!({"spec": {"image": current}}))?;
        mixed::wait_until_mixed(stage, &pods, images)?;
        go_on()?;
        mixed::fail_over(stage, images, || deployed.status())?;
        go_on()?;
        finish_update(deployed, current)?;
        go_on()?;
    }
    for (_, deployed) in all {
        let pods = pod_names(&deployed.wait_until_ready()?);
        mixed::wait_until_json_is_packed(deployed.stage(), &pods)?;
    }
    go_on()?;

    let ledger = writers.finish()?;
    let everywhere = instances(all)?;
    wait_until_equal(&everywhere, HEAL_LIMIT)?;
    ledger.check_all(&everywhere)?;
    data.check_strings(&everywhere)
}

fn upgrade_one<K: Deployable>(name: &str, spec: Value, services: &[&str]) -> Result<()> {
    let stage = Stage::begin(name)?;
    let (operator, images) = install_previous(&stage)?;
    let deployed = start::<K>(&stage, spec)?;
    let services = services.iter().map(|it| deployed.service(it));
    let services = services.collect::<Result<Vec<_>>>()?;
    // A panic makes the resource print its pods and status.
    upgrade(&[(&operator, &deployed)], &images, &services).unwrap();
    Ok(())
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn a_single_master_fails_over_during_its_upgrade() -> Result<()> {
    upgrade_one::<SingleMaster>("aged single", usual_spec(), &["rw"])
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn a_double_master_fails_over_during_its_upgrade() -> Result<()> {
    upgrade_one::<DoubleMaster>("aged pair", usual_spec(), &["a", "b"])
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn a_hub_cluster_fails_over_during_its_upgrade() -> Result<()> {
    let members = ["bj", "tj"];
    upgrade_one::<HubCluster>("aged hub", spec_of(&members), &members)
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn duplicated_clusters_fail_over_during_their_upgrades() -> Result<()> {
    let here = Stage::begin("aged duplication")?;
    let there = here.second_namespace()?;
    let (bj_operator, images) = install_previous(&here)?;
    let (tj_operator, _) = install_previous(&there)?;
    let bj = start::<SingleMaster>(&here, usual_spec())?;
    let tj = start::<SingleMaster>(&there, usual_spec())?;
    let words = "dm --as bj --to tj --remote-kind SingleMaster";
    invite(&here, &there, words)?;
    wait_for_streaming(&here, &there);

    let services = [bj.service("rw")?, tj.service("rw")?];
    let all = [(&bj_operator, &bj), (&tj_operator, &tj)];
    upgrade(&all, &images, &services).unwrap();
    wait_for_streaming(&here, &there);
    Ok(())
}
