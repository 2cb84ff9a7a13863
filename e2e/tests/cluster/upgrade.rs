//! An upgrade from the previous release, and a rollback of the operator, lose no write.
//!
//! `TANDEM_PREVIOUS_IMAGE` names the image of that release as `NAME:TAG`. Both operators run with the chart
//! and the definitions of this tree.

mod aged;
pub(crate) mod data;
pub(crate) mod mixed;
pub(crate) mod volumes;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use tandem_api::{DoubleMaster, HubCluster, SingleMaster};
use tandem_e2e::cluster::clients::pace;
use tandem_e2e::cluster::deployed::{Deployable, HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::hub::spec_of;
use tandem_e2e::cluster::{Deployed, Operator, Single, Stage, wait_until};
use tandem_e2e::story::{Writers, wait_until_equal};

use super::duplication::{has, invite, wait_for};
use super::roll::{all_have, replace_all};
use super::roll_watch::lives;
use super::support::SOME;

const OPERATORS: &str = "app.kubernetes.io/component=operator";
pub(crate) const SERVERS: &str = "tandem.dev/resource";

/// Returns the chart values that select an image.
fn values_for(image: &str) -> Result<String> {
    let (repository, tag) = image.rsplit_once(':').context("the image has no tag")?;
    Ok(format!("image.repository={repository},image.tag={tag}"))
}

/// Checks the image of all pods with these labels, including terminating ones.
pub(crate) fn all_run(stage: &Stage, labels: &str, image: &str) -> Result<()> {
    let pods = stage.list::<Pod>(labels)?;
    ensure!(!pods.is_empty(), "no pod has the labels {labels}");
    for spec in pods.into_iter().filter_map(|pod| pod.spec) {
        let found = spec.containers[0].image.as_deref();
        ensure!(found == Some(image), "a pod runs {found:?}, not {image}");
    }
    Ok(())
}

/// Installs the operator of the previous release, and returns it with the previous and the current image.
pub(crate) fn install_previous(stage: &Stage) -> Result<(Operator<'_>, [String; 2])> {
    let previous = std::env::var("TANDEM_PREVIOUS_IMAGE")
        .context("set TANDEM_PREVIOUS_IMAGE to the image of the previous release")?;
    let current = stage.cluster().image()?;
    ensure!(previous != current, "both images are {current}");
    let operator = Operator::install_with(stage, &[&values_for(&previous)?])?;
    Ok((operator, [previous, current]))
}

/// Changes the image of the operator, and waits until only that image runs.
pub(crate) fn change_operator(stage: &Stage, operator: &Operator, image: &str) -> Result<()> {
    operator.upgrade(&[&values_for(image)?])?;
    wait_until("the operator is replaced", HEAL_LIMIT, || {
        all_run(stage, OPERATORS, image)
    })?;
    operator.wait_until_led().map(drop)
}

/// Changes the image of the operator, and checks that no server is restarted or promoted.
fn replace_operator<K: Deployable>(
    operator: &Operator,
    deployed: &Deployed<'_, K>,
    image: &str,
) -> Result<()> {
    let stage = deployed.stage();
    let before = (lives(stage), deployed.status()?.epochs);
    change_operator(stage, operator, image)?;
    // A new generation that needs no restart proves that the status comes from this operator.
    let length = (1000 + deployed.status()?.observed_generation).to_string();
    deployed.change(&json!({"spec": {"config": {"slowlog-max-len": length}}}))?;
    all_have(deployed, "slowlog-max-len", &length)?;
    let status = deployed.wait_until_ready()?;
    ensure!(
        status
            .members
            .iter()
            .all(|member| member.outdated.is_none()),
        "{image} plans to replace pods: {:?}",
        status.members
    );
    let after = (lives(stage), status.epochs);
    ensure!(after == before, "{image} changed {before:?} to {after:?}");
    stage.says(format_args!("the operator {image} restarted no pod"));
    Ok(())
}

/// Waits until the duplication between the clusters `bj` and `tj` streams in both.
fn wait_for_streaming(bj: &Stage, tj: &Stage) {
    for (stage, name) in [(bj, "dm-tj"), (tj, "dm-bj")] {
        wait_for(stage, name, |status| has(status, "Streaming")).unwrap();
    }
}

fn replace_servers<K: Deployable>(deployed: &Deployed<'_, K>, image: &str) -> Result<()> {
    replace_all(deployed, image, &json!({"spec": {"image": image}}));
    all_run(deployed.stage(), SERVERS, image)
}

/// Upgrades a resource while clients write through these Services. Only the operator is also rolled back, because the
/// previous release cannot open the data of upgraded servers.
fn upgrade<K: Deployable>(name: &'static str, spec: &Value, services: &[&str]) {
    let stage = Stage::begin(name).unwrap();
    let (operator, [previous, current]) = install_previous(&stage).unwrap();
    let deployed = Deployed::<K>::start(&stage, spec).unwrap();
    all_run(&stage, SERVERS, &previous).unwrap();
    let services = services.iter().map(|it| deployed.service(it).unwrap());
    let writers = Writers::start("upgrade", &services.collect::<Vec<_>>(), 1, pace());
    let go_on = |step: Result<()>| step.and_then(|()| writers.wait_for_more(SOME)).unwrap();

    go_on(Ok(()));
    go_on(replace_operator(&operator, &deployed, &current));
    go_on(replace_operator(&operator, &deployed, &previous));
    go_on(replace_operator(&operator, &deployed, &current));
    go_on(replace_servers(&deployed, &current));

    let ledger = writers.finish().unwrap();
    deployed.nothing_is_lost(&ledger).unwrap();
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn a_single_master_is_upgraded_under_load() {
    upgrade::<SingleMaster>("upgrade single", &usual_spec(), &["rw"]);
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn a_double_master_is_upgraded_under_load() {
    upgrade::<DoubleMaster>("upgrade pair", &usual_spec(), &["rw", "a", "b"]);
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn a_hub_cluster_is_upgraded_under_load() {
    let members = ["bj", "tj"];
    upgrade::<HubCluster>("upgrade hub", &spec_of(&members), &members);
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn duplicated_clusters_are_upgraded_one_after_the_other() {
    let here = Stage::begin("upgrade duplication").unwrap();
    let there = here.second_namespace().unwrap();
    let operators = [&here, &there].map(|stage| install_previous(stage).unwrap());
    let clusters = [&here, &there].map(|stage| Single::start(stage, &usual_spec()).unwrap());
    invite(
        &here,
        &there,
        "dm --as bj --to tj --remote-kind SingleMaster",
    )
    .unwrap();
    wait_for_streaming(&here, &there);
    let services = clusters.each_ref().map(|it| it.service("rw").unwrap());
    let writers = Writers::start("upgrade", &services, 1, pace());

    for ((operator, [_, current]), cluster) in operators.iter().zip(&clusters) {
        writers.wait_for_more(SOME).unwrap();
        replace_operator(operator, cluster, current).unwrap();
        replace_servers(cluster, current).unwrap();
        wait_for_streaming(&here, &there);
    }

    writers.wait_for_more(SOME).unwrap();
    let ledger = writers.finish().unwrap();
    let all = clusters.each_ref().map(|it| it.instances().unwrap());
    wait_until_equal(&all.concat(), HEAL_LIMIT).unwrap();
    ledger.check_all(&all.concat()).unwrap();
}
