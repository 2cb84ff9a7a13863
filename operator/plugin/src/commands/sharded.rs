//! Applies commands to a `ShardedCluster`, and renders the part that `status` and `explain` have in common for it.

use std::fmt::Write as _;
use std::time::Duration;

use kube::ResourceExt as _;
use serde::Serialize;
use tandem_api::ShardedCluster;
use tandem_api::instances::GatewayStatus;
use tandem_api::sharded_cluster::{ShardedClusterStatus, shard_name, shard_of};
use tandem_operator_core::view;

use super::digest;
use crate::args::{Operation, Verb};
use crate::cluster::api::Cluster;
use crate::cluster::snapshot::Snapshot;
use crate::error::Error;

/// Replaces the name of a cluster with that of the shard of the instance or volume that a command names.
pub(crate) async fn choose_shard(cluster: &Cluster, verb: &mut Verb) -> Result<(), Error> {
    let (name, part) = match verb {
        Verb::Resync {
            name,
            instance: part,
            ..
        }
        | Verb::DeleteVolume { name, volume: part } => (name, Some(part.as_str())),
        Verb::Switchover(asked) | Verb::Failover(asked) => (&mut asked.name, asked.to.as_deref()),
        Verb::Logs(options) => (&mut options.name, options.instance.as_deref()),
        Verb::Rebuild { target, .. }
        | Verb::Maintenance(Operation::Fence(target) | Operation::Unfence(target)) => {
            (&mut target.resource.name, Some(target.instance.as_str()))
        }
        _ => return Ok(()),
    };
    if let Some(shard) = part.and_then(|part| shard_of(name, part))
        && cluster.sharded(name).await?.is_some()
    {
        *name = shard;
    }
    Ok(())
}

/// Returns the names of the shards of a cluster, or else the name itself.
pub(super) async fn parts(cluster: &Cluster, name: &str) -> Result<Vec<String>, Error> {
    let Some(object) = cluster.sharded(name).await? else {
        return Ok(vec![name.to_owned()]);
    };
    let status = object.status.ok_or_else(|| Error::NoStatus(name.into()))?;
    Ok(status.shards.into_iter().map(|it| it.name).collect())
}

/// Runs `kubectl tandem digest` on each shard, and returns the first failure.
pub(crate) async fn digest(cluster: &Cluster, name: &str, timeout: Duration) -> Result<(), Error> {
    let mut outcome = Ok(());
    for part in parts(cluster, name).await? {
        if part != name {
            view::put(&format!("{part}:\n"));
        }
        outcome = outcome.and(digest::run(cluster, &part, timeout).await);
    }
    outcome
}

/// The state of a cluster, as the operator has recorded it.
#[derive(Debug, Serialize)]
pub(super) struct Overview {
    pub(super) name: String,
    namespace: String,
    generation: i64,
    /// Says that no operator manages the cluster, so that its status is out of date.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    pub(super) status: ShardedClusterStatus,
    /// The other clusters, from the status of the first shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    duplication: Option<GatewayStatus>,
}

impl Overview {
    pub(super) async fn take(cluster: &Cluster, object: &ShardedCluster) -> Result<Self, Error> {
        let name = object.name_any();
        let Some(status) = object.status.clone() else {
            return Err(Error::NoStatus(name));
        };
        let first = Snapshot::take_with_operator(cluster, &shard_name(&name, 0))
            .await
            .ok();
        Ok(Self {
            name,
            namespace: cluster.namespace.clone(),
            generation: object.metadata.generation.unwrap_or_default(),
            warning: first.as_ref().and_then(Snapshot::warning),
            status,
            duplication: first.and_then(|it| it.status.duplication),
        })
    }

    /// Renders a headline, the shards, the moves, the conditions and the other clusters.
    pub(super) fn render(&self) -> String {
        let (status, mut text) = (&self.status, self.warning.clone().unwrap_or_default());
        let _ = write!(
            text,
            "{} in namespace {}, map {}",
            self.name, self.namespace, status.map_epoch
        );
        if status.observed_generation < self.generation {
            let _ = write!(
                text,
                "; the operator has not processed generation {} yet",
                self.generation
            );
        }
        let _ = write!(text, "\n{}", view::render_cluster(status));
        text.extend(self.duplication.as_ref().map(view::render_remotes));
        text
    }
}
