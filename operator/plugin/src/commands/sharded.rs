//! The part that `kubectl tandem status` and `explain` have in common for a `ShardedCluster`.

use std::fmt::Write as _;

use kube::ResourceExt as _;
use serde::Serialize;
use tandem_api::ShardedCluster;
use tandem_api::instances::GatewayStatus;
use tandem_api::sharded_cluster::{ShardedClusterStatus, shard_name};
use tandem_operator_core::view;

use crate::cluster::api::Cluster;
use crate::cluster::snapshot::Snapshot;
use crate::error::Error;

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
