//! An upgrade from the previous release, and a rollback of the operator, lose no write.
//!
//! `TANDEM_PREVIOUS_IMAGE` names the image of that release as `NAME:TAG`. Both operators run with the chart
//! and the definitions of this tree.

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;
use tandem_e2e::cluster::pair::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Clients, Operator, Pair, Stage, wait_until};

use super::roll::{all_have, replace_all};
use super::roll_watch::lives;
use super::support::{SOME, start_load};

const OPERATORS: &str = "app.kubernetes.io/component=operator";
const SERVERS: &str = "tandem.dev/resource";

/// Returns the chart values that select an image.
fn values_for(image: &str) -> Result<String> {
    let (repository, tag) = image.rsplit_once(':').context("the image has no tag")?;
    Ok(format!("image.repository={repository},image.tag={tag}"))
}

/// Checks the image of all pods with these labels, including terminating ones.
fn all_run(stage: &Stage, labels: &str, image: &str) -> Result<()> {
    let pods = stage.list::<Pod>(labels)?;
    ensure!(!pods.is_empty(), "no pod has the labels {labels}");
    for spec in pods.into_iter().filter_map(|pod| pod.spec) {
        let found = spec.containers[0].image.as_deref();
        ensure!(found == Some(image), "a pod runs {found:?}, not {image}");
    }
    Ok(())
}

/// Changes the image of the operator, and checks that no server is restarted or promoted.
fn replace_operator(
    operator: &Operator,
    pair: &Pair,
    clients: &Clients,
    image: &str,
) -> Result<()> {
    let stage = pair.stage();
    let before = (lives(stage), pair.status()?.epochs);
    operator.upgrade(&[&values_for(image)?])?;
    wait_until("the operator is replaced", HEAL_LIMIT, || {
        all_run(stage, OPERATORS, image)
    })?;
    operator.wait_until_led()?;
    // A new generation that needs no restart proves that the status comes from this operator.
    let length = (1000 + pair.status()?.observed_generation).to_string();
    pair.change(&json!({"spec": {"config": {"slowlog-max-len": length}}}))?;
    all_have(pair, "slowlog-max-len", &length)?;
    clients.wait_for_more(SOME)?;
    let status = pair.wait_until_ready()?;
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

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn upgrade_from_the_previous_release_loses_nothing() {
    let previous = std::env::var("TANDEM_PREVIOUS_IMAGE")
        .expect("set TANDEM_PREVIOUS_IMAGE to the image of the previous release");
    let stage = Stage::begin("upgrade").unwrap();
    let current = stage.cluster().image().unwrap();
    assert_ne!(previous, current);
    let operator = Operator::install_with(&stage, &[&values_for(&previous).unwrap()]).unwrap();
    let pair = Pair::start(&stage, &usual_spec()).unwrap();
    all_run(&stage, SERVERS, &previous).unwrap();
    let clients = start_load(&pair, "upgrade");

    replace_operator(&operator, &pair, &clients, &current).unwrap();
    replace_all(&pair, "servers", &json!({"spec": {"image": current}}));
    all_run(&stage, SERVERS, &current).unwrap();
    replace_operator(&operator, &pair, &clients, &previous).unwrap();

    pair.nothing_is_lost(&clients.finish().unwrap().ledger())
        .unwrap();
}
