//! Operations that edit the specification and follow the status. The same edit in a manifest has the same effect.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::api::ObjectMeta;
use serde_json::{Value, json};
use tandem_api::FleetStatus;
use tandem_api::condition::rfc3339;
use tandem_api::hub_cluster::HUB;
use tandem_api::instances::{Resources, SyncMode, bytes};
use tandem_operator_core::system::clock::unix_ms;
use tandem_operator_core::view;
use tokio::time::{Instant, sleep};

use super::request::{POLL_INTERVAL, known};
use crate::args::{OfInstance, OfResource, Operation};
use crate::cluster::api::{Cluster, Resource, status_of};
use crate::cluster::helm;
use crate::error::Error;

pub(crate) async fn run(cluster: &Cluster, operation: Operation) -> Result<(), Error> {
    let is_rolled = |status: &FleetStatus| status.holds("Ready") && !status.holds("Progressing");
    match operation {
        Operation::Fence(target) => fence(cluster, &target).await?,
        Operation::Unfence(target) => unfence(cluster, &target).await?,
        Operation::Hibernate(resource) => {
            let is_done =
                |status: &FleetStatus| status.members.iter().all(|one| one.role == "stopped");
            let change = json!({"maintenance": {"hibernate": true}});
            edit(cluster, &resource, only_if(unpaused, change), is_done).await?;
        }
        Operation::Resume(resource) => {
            let is_done = |status: &FleetStatus| {
                let mut unfenced = status.members.iter().filter(|one| one.role != "stopped");
                status.holds("Writable") && unfenced.all(|one| is_in_service(status, &one.name))
            };
            let change = json!({"maintenance": {"hibernate": null}});
            edit(cluster, &resource, only_if(unpaused, change), is_done).await?;
        }
        Operation::Pause { resource, failover } => {
            let change = if failover {
                json!({"maintenance": {"pauseFailover": true}})
            } else {
                json!({"pause": true})
            };
            let is_done =
                |status: &FleetStatus| status.groups.iter().all(|it| it.elections != "Pausing");
            edit(cluster, &resource, |_| Ok(change.clone()), is_done).await?;
        }
        Operation::Unpause(resource) => {
            let change = json!({"pause": null, "maintenance": {"pauseFailover": null}});
            edit(cluster, &resource, |_| Ok(change.clone()), |_| true).await?;
        }
        Operation::Restart { resource, pace } => {
            let mut change = json!({"maintenance": {"restartedAt": rfc3339(unix_ms())}});
            if let Some(seconds) = pace {
                change["maintenance"]["rolloutPauseSeconds"] = seconds.into();
                view::put(
                    "the pace stays in spec.maintenance.rolloutPauseSeconds; `--pace 0` ends it\n",
                );
            }
            edit(cluster, &resource, only_if(running, change), is_rolled).await?;
        }
        Operation::Resize {
            resource,
            requests,
            limits,
        } => {
            let change = |object: &Resource| {
                running(object)?;
                let resources = resized(&object.spec.resources, &requests, &limits)?;
                Ok(json!({"resources": resources}))
            };
            edit(cluster, &resource, change, is_rolled).await?;
        }
    }
    view::put("done\n");
    Ok(())
}

/// Merges new amounts into the old ones. Rejects a request above its limit, with which no lost pod could be recreated.
fn resized(
    old: &Resources,
    requests: &[(String, String)],
    limits: &[(String, String)],
) -> Result<Resources, Error> {
    let entry = |(name, text): &(String, String)| (name.clone(), Quantity(text.clone()));
    let amount = |text: &str| match text.strip_suffix('m') {
        Some(thousandths) => bytes(thousandths).map(|it| it / 1000.0),
        None => bytes(text),
    };
    let mut new = old.clone();
    new.requests.extend(requests.iter().map(entry));
    new.limits.extend(limits.iter().map(entry));
    for (name, Quantity(request)) in &new.requests {
        if let Some(Quantity(limit)) = new.limits.get(name)
            && amount(limit).is_some_and(|limit| amount(request) > Some(limit))
        {
            return Err(Error::invalid(
                format!("the request of {name}, {request}, would be above its limit of {limit}"),
                "give `--requests` and `--limits` together",
            ));
        }
    }
    Ok(new)
}

/// Fences an instance and waits until it has stopped.
pub(crate) async fn fence(cluster: &Cluster, target: &OfInstance) -> Result<(), Error> {
    let name = target.instance.as_str();
    let change = |object: &Resource| {
        unpaused(object)?;
        known(name, None, &object.spec, status_of(object)?)?;
        let mut fenced = others_fenced(object, name);
        fenced.push(name);
        warn_of_missing_acks(object, target.instance.group(), &fenced);
        Ok(json!({"maintenance": {"fenced": fenced}}))
    };
    let is_stopped =
        |status: &FleetStatus| status.member(name).is_none_or(|one| one.role == "stopped");
    edit(cluster, &target.resource, change, is_stopped).await
}

/// Ends the fence of an instance and waits until it replicates.
pub(crate) async fn unfence(cluster: &Cluster, target: &OfInstance) -> Result<(), Error> {
    let name = target.instance.as_str();
    let change = |object: &Resource| {
        running(object)?;
        if !object.spec.maintenance.stops(&target.instance) {
            known(name, None, &object.spec, status_of(object)?)?;
        }
        Ok(json!({"maintenance": {"fenced": others_fenced(object, name)}}))
    };
    let is_back =
        |status: &FleetStatus| status.member(name).is_none() || is_in_service(status, name);
    edit(cluster, &target.resource, change, is_back).await
}

fn others_fenced<'o>(object: &'o Resource, name: &str) -> Vec<&'o str> {
    let fenced = object.spec.maintenance.fenced.iter().map(String::as_str);
    fenced.filter(|other| *other != name).collect()
}

fn warn_of_missing_acks(object: &Resource, slot: &str, fenced: &[&str]) {
    let Some(status) = &object.status else {
        return;
    };
    let members = || status.members.iter().filter(|one| one.slot == slot);
    let left = members()
        .filter(|one| !fenced.contains(&one.name.as_str()))
        .count();
    let is_quorum = status.sync_mode == Some(SyncMode::Quorum) && slot != HUB;
    if left <= object.spec.sync.durable_acks.into() || (is_quorum && 2 * left <= members().count())
    {
        view::complain(&format!(
            "warning: group {slot} has too few instances left to accept writes\n"
        ));
    }
}

/// Whether an instance is the master of its group or streams from it.
pub(crate) fn is_in_service(status: &FleetStatus, name: &str) -> bool {
    let replica = status.member(name).filter(|one| one.role == "replica");
    let mut links = replica.into_iter().flat_map(|one| &one.links);
    status.is_master(name)
        || links.any(|link| link.state == "streaming" && status.is_master(&link.source))
}

/// Returns a change that is refused unless the resource passes the check.
fn only_if(
    check: fn(&Resource) -> Result<(), Error>,
    change: Value,
) -> impl Fn(&Resource) -> Result<Value, Error> {
    move |object| check(object).map(|()| change.clone())
}

fn unpaused(object: &Resource) -> Result<(), Error> {
    if object.spec.pause {
        return Err(Error::invalid(
            "the resource is paused",
            "run `kubectl tandem unpause` first",
        ));
    }
    Ok(())
}

pub(crate) fn running(object: &Resource) -> Result<(), Error> {
    if object.spec.maintenance.hibernate {
        return Err(Error::invalid(
            "the resource is hibernating",
            "run `kubectl tandem resume` first",
        ));
    }
    unpaused(object)
}

/// Merges a change into the specification that it was computed from, and waits for its result.
async fn edit(
    cluster: &Cluster,
    resource: &OfResource,
    change: impl Fn(&Resource) -> Result<Value, Error>,
    is_done: impl Fn(&FleetStatus) -> bool,
) -> Result<(), Error> {
    if let Some(object) = cluster.sharded(&resource.name).await? {
        let mut shards = Vec::new();
        for name in super::sharded::parts(cluster, &resource.name).await? {
            let generation = cluster.resource(&name).await?.metadata.generation;
            shards.push((name, generation.unwrap_or_default()));
        }
        let change = change(&cluster.resource_or_first_shard(&resource.name).await?)?;
        let has_changed = cluster.patch_template(&object, change).await?;
        note_release(&object.metadata);
        for (name, generation) in shards {
            view::put(&format!("{name}:\n"));
            let shard = OfResource { name, ..*resource };
            await_change(
                cluster,
                &shard,
                generation + i64::from(has_changed),
                &is_done,
            )
            .await?;
        }
        return Ok(());
    }
    let deadline = Instant::now() + resource.timeout;
    let edited = loop {
        let object = cluster.resource(&resource.name).await?;
        let version = json!({"resourceVersion": object.metadata.resource_version});
        let patch = json!({"metadata": version, "spec": change(&object)?});
        match cluster.patch(&resource.name, patch).await {
            Err(Error::Api {
                source: kube::Error::Api(status),
                ..
            }) if status.is_conflict() && Instant::now() < deadline => {}
            patched => break patched?.metadata,
        }
    };
    note_release(&edited);
    let generation = edited.generation.unwrap_or_default();
    await_change(cluster, resource, generation, is_done).await
}

fn note_release(edited: &ObjectMeta) {
    if let Some(release) = helm::release_of(edited) {
        view::complain(&format!(
            "note: if the values of the Helm release {release} set the same fields, change them too, or its next \
             upgrade may undo this\n"
        ));
    }
}

/// Waits until the operator has processed a generation of the resource, and its status is done.
async fn await_change(
    cluster: &Cluster,
    resource: &OfResource,
    generation: i64,
    is_done: impl Fn(&FleetStatus) -> bool,
) -> Result<(), Error> {
    let look = async || {
        let status = cluster
            .resource(&resource.name)
            .await?
            .status
            .unwrap_or_default();
        if status.observed_generation < generation {
            return Ok(Some("the operator has not processed the change yet".into()));
        }
        let kind = if status.holds("Progressing") {
            "Progressing"
        } else {
            "Ready"
        };
        let message = status.condition(kind).map(|found| found.message.clone());
        let waits = status
            .waits_for
            .first()
            .map(|what| format!("waiting for {what}"));
        Ok((!is_done(&status)).then(|| waits.or(message).unwrap_or_default()))
    };
    wait(resource, look).await
}

/// Polls until `look` reports that nothing is missing, and prints each new state.
pub(crate) async fn wait(
    resource: &OfResource,
    look: impl AsyncFn() -> Result<Option<String>, Error>,
) -> Result<(), Error> {
    let (begun, mut printed) = (Instant::now(), String::new());
    while begun.elapsed() < resource.timeout {
        sleep(POLL_INTERVAL).await;
        let state = match look().await {
            Ok(None) => return Ok(()),
            Ok(Some(state)) => state,
            // The API server may be briefly unavailable.
            Err(error @ Error::Api { .. }) => error.to_string(),
            Err(error) => return Err(error),
        };
        if state != printed {
            view::put(&format!(
                "{:>7.1} s  {state}\n",
                begun.elapsed().as_secs_f64()
            ));
            printed = state;
        }
    }
    Err(Error::Deadline {
        waited: resource.timeout,
        state: printed,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_above_its_limit_is_refused() {
        let cpu = |amount: &str| [("cpu".to_owned(), amount.to_owned())];
        let old = resized(&Resources::default(), &cpu("500m"), &cpu("1")).unwrap();
        assert!(resized(&old, &cpu("1000m"), &[]).is_ok());
        assert!(resized(&old, &cpu("2"), &cpu("2")).is_ok());
        assert!(resized(&old, &cpu("1001m"), &[]).is_err());
        assert!(resized(&old, &[], &cpu("0.4")).is_err());
    }
}
