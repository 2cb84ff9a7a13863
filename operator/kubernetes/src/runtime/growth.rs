//! Runs the Job of `spec.growFrom`, and describes it. The Job's `tandem copy --hand-over` keeps its state in the
//! servers, so a Job that is lost or repeated does no harm.

use k8s_openapi::api::batch::v1::Job;
use kube::api::ListParams;

use crate::backups::reading::list;
use crate::error::Error;
use crate::names::create_params;
use crate::objects::backup::{growth, growth_name};
use crate::objects::shards::Cluster;
use crate::watch::world::World;

/// Type of the condition that is true once the cluster has taken over.
pub(crate) const CONDITION: &str = "Grown";
/// Its reason then.
pub(crate) const COMPLETE: &str = "HandedOver";

/// The reason and the message of the condition.
pub(crate) type Growth = (&'static str, String);

/// Creates the Job if the shards `are_ready` for it, and returns its state.
pub(super) async fn keep(
    world: &World,
    cluster: &Cluster,
    source: &str,
    are_ready: bool,
) -> Result<Growth, Error> {
    let (desired, name) = (&cluster.shared, growth_name(&cluster.shared));
    let only = ListParams::default().fields(&format!("metadata.name={name}"));
    let Some(job) = list::<Job>(world, &desired.key, &only).await?.pop() else {
        let job = growth(desired, &cluster.wanted.shard_name(0), source);
        if let Some(job) = job.filter(|_| are_ready && !desired.valid.pause) {
            let api = world.api::<Job>(Some(&desired.key.namespace));
            api.create(&create_params(), &job)
                .await
                .map_err(Error::api("create", &name))?;
        }
        return Ok(waiting(source));
    };
    let conditions = job.status.and_then(|it| it.conditions).unwrap_or_default();
    let holds = |kind: &str| {
        conditions
            .iter()
            .any(|it| it.type_ == kind && it.status == "True")
    };
    Ok(if holds("Complete") {
        handed_over(source)
    } else if holds("Failed") {
        let message = format!(
            "the copy of {source} has failed; see `kubectl logs job/{name}`, and delete the Job to retry. If the \
             cluster has taken over earlier, remove spec.growFrom"
        );
        ("CopyFailed", message)
    } else {
        (
            "Copying",
            format!("{source} still serves the clients; `kubectl logs job/{name}` shows the copy"),
        )
    })
}

pub(crate) fn waiting(source: &str) -> Growth {
    (
        "Waiting",
        format!("the copy of {source} begins when all shards are ready"),
    )
}

pub(crate) fn handed_over(source: &str) -> Growth {
    (
        COMPLETE,
        format!(
            "the cluster has taken over; delete the SingleMaster {source} when you no longer need its keys"
        ),
    )
}
