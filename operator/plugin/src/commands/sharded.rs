//! `kubectl tandem status` and `explain` for a `ShardedCluster`.

use std::fmt::Write as _;

use kube::ResourceExt as _;
use serde::Serialize;
use tandem_api::ShardedCluster;
use tandem_api::sharded_cluster::{ShardedClusterStatus, shard_name};
use tandem_operator_core::view;

use super::explain::events;
use crate::cluster::api::Cluster;
use crate::cluster::snapshot::{EventSnapshot, Snapshot};
use crate::error::Error;

/// The state of a cluster, as the operator has recorded it.
#[derive(Debug, Serialize)]
pub(super) struct Overview {
    name: String,
    namespace: String,
    generation: i64,
    /// Says that no operator manages the cluster, so that its status is out of date.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    status: ShardedClusterStatus,
}

impl Overview {
    pub(super) async fn take(cluster: &Cluster, object: &ShardedCluster) -> Result<Self, Error> {
        let name = object.name_any();
        let Some(status) = object.status.clone() else {
            return Err(Error::NoStatus(name));
        };
        let first = Snapshot::take_with_operator(cluster, &shard_name(&name, 0)).await;
        Ok(Self {
            name,
            namespace: cluster.namespace.clone(),
            generation: object.metadata.generation.unwrap_or_default(),
            warning: first.ok().and_then(|it| it.warning()),
            status,
        })
    }

    /// Renders a headline, the shards, the moves and the conditions.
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
        text
    }
}

/// Renders the status, why shards are not ready, and the events.
pub(super) async fn explain(cluster: &Cluster, object: &ShardedCluster) -> Result<String, Error> {
    let overview = Overview::take(cluster, object).await?;
    let mut text = overview.render();
    for shard in overview.status.shards.iter().filter(|it| !it.ready) {
        let (name, found) = (&shard.name, cluster.resource(&shard.name).await);
        let why = match found.map(|it| it.status.unwrap_or_default()) {
            Ok(status) => status.condition("Ready").map(|it| it.message.clone()),
            Err(error) => Some(error.to_string()),
        };
        let why = why.unwrap_or_else(|| "it has no status yet".into());
        let _ = writeln!(
            text,
            "\nNOT READY  {name}: {why}\n  `kubectl tandem explain {name}` has the details"
        );
    }
    events(
        &mut text,
        &EventSnapshot::all(cluster, &overview.name).await?,
    );
    Ok(text)
}
