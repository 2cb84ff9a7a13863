//! A rolling update that is held after its first instance, so that two releases run side by side.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tandem_api::instances::FleetStatus;
use tandem_e2e::cluster::clients::pace;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, master, member};
use tandem_e2e::cluster::{Stage, wait_until};
use tandem_e2e::story::ledger::Pace;

use super::SERVERS;

/// Returns the `maintenance` with which an update replaces one instance and then waits.
pub(crate) fn held() -> Value {
    json!({"rolloutPauseSeconds": 3600})
}

/// Returns the `maintenance` with which the update goes on.
pub(crate) fn released() -> Value {
    json!({"rolloutPauseSeconds": 0})
}

/// Returns a pace at which writers do not fill a small volume.
pub(crate) fn slow_pace() -> Pace {
    Pace {
        pause: Duration::from_millis(50),
        ..pace()
    }
}

/// Returns the names of the pods of a resource.
pub(crate) fn pod_names(status: &FleetStatus) -> Vec<String> {
    status.members.iter().map(|it| it.name.clone()).collect()
}

/// Returns the image of a pod whose containers are all ready.
fn running_image(pod: &Pod) -> Option<&str> {
    let containers = pod.status.as_ref()?.container_statuses.as_ref()?;
    if pod.metadata.deletion_timestamp.is_some() || containers.iter().any(|it| !it.ready) {
        return None;
    }
    pod.spec.as_ref()?.containers[0].image.as_deref()
}

/// Waits until all these pods are ready and both images run among them. Returns a pod with the current image.
pub(crate) fn wait_until_mixed(
    stage: &Stage,
    pods: &[String],
    [previous, current]: &[String; 2],
) -> Result<String> {
    wait_until("both releases run", HEAL_LIMIT, || {
        let mut running = Vec::new();
        for name in pods {
            let pod: Pod = stage.get(name)?;
            let image = running_image(&pod).with_context(|| format!("{name} is not ready"))?;
            running.push((pod.name_any(), image.to_owned()));
        }
        let find = |image: &str| {
            let found = running.iter().find(|(_, it)| it == image);
            found.with_context(|| format!("no pod runs {image}: {running:?}"))
        };
        find(previous)?;
        let upgraded = find(current)?.0.clone();
        stage.says(format_args!("the releases are mixed: {running:?}"));
        Ok(upgraded)
    })
}

/// Checks that the servers in these namespaces do not all run the same release.
pub(crate) fn check_mixed<'a>(stages: impl Iterator<Item = &'a Stage>) -> Result<()> {
    let mut pods = Vec::new();
    for stage in stages {
        pods.extend(stage.list::<Pod>(SERVERS)?);
    }
    let specs = pods.iter().filter_map(|pod| pod.spec.as_ref());
    let images: BTreeSet<_> = specs.map(|spec| &spec.containers[0].image).collect();
    ensure!(images.len() == 2, "the servers run {images:?}");
    Ok(())
}

/// Kills the primary of a group that has both releases, and waits until the resource has healed and is still mixed.
///
/// The primary keeps its volume. In Async mode, it therefore hands over the writes that no replica had received.
pub(crate) fn fail_over(
    stage: &Stage,
    images: &[String; 2],
    status: impl Fn() -> Result<FleetStatus>,
) -> Result<()> {
    let ready = || {
        wait_until("a ready resource", HEAL_LIMIT, || {
            let found = status()?;
            ensure!(found.holds("Ready"), "{found:?}");
            Ok(found)
        })
    };
    let pods = pod_names(&ready()?);
    let upgraded = wait_until_mixed(stage, &pods, images)?;
    let found = ready()?;
    let before = master(&found, &member(&found, &upgraded)?.slot)?;

    // A primary that is only killed can return before it is replaced.
    stage.hang(&before.name)?;
    let successor = wait_until("another primary", HEAL_LIMIT, || {
        let now = status()?;
        let name = master(&now, &before.slot)?.name.clone();
        ensure!(name != before.name, "{now:?}");
        Ok(name)
    })?;
    stage.kill(&before.name)?;
    stage.says(format_args!("{successor} took over from {}", before.name));
    ready()?;
    wait_until_mixed(stage, &pods, images).map(drop)
}

/// Stops all instances of a group while `meanwhile` runs, and then restarts them on their volumes.
pub(crate) fn lose_group(
    stage: &Stage,
    status: &FleetStatus,
    slot: &str,
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let members = status.members.iter().filter(|it| it.slot == slot);
    let pods: Vec<&str> = members.map(|it| it.name.as_str()).collect();
    ensure!(!pods.is_empty(), "there is no group {slot}");
    // An instance that is only killed returns at once.
    for pod in &pods {
        stage.hang(pod)?;
    }
    meanwhile()?;
    for pod in &pods {
        stage.kill(pod)?;
    }
    stage.says(format_args!("{pods:?} were away, and return"));
    Ok(())
}
