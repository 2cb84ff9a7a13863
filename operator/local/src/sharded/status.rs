//! `tandem status` for a `ShardedCluster`: the status that the runtime has published, and that of each shard.

use std::fmt::Write as _;
use std::path::PathBuf;

use futures::future::join_all;
use serde::Serialize;
use tandem_api::sharded_cluster::ShardedClusterStatus;
use tandem_api::{ConditionStatus, DoubleMaster, FleetStatus, Object as _, SingleMaster};
use tandem_operator_core::view;
use tandem_plan::Kind;

use super::template;
use crate::error::Error;
use crate::files::layout::Layout;
use crate::files::state::{State, read_status};
use crate::manifest::from_json;
use crate::status::{Format, Report, gather, print, read_state};

#[derive(Serialize)]
struct Status {
    #[serde(flatten)]
    cluster: ShardedClusterStatus,
    /// The resources of the shards.
    resources: Vec<Report<FleetStatus>>,
}

/// Prints the status of the cluster in `root`.
pub(crate) async fn status(root: PathBuf, format: Format) -> Result<(), Error> {
    let layout = Layout::new(root);
    let (state, path) = (read_state(&layout)?, layout.state());
    let cluster = from_json(&state.manifest);
    match template::kind(&cluster.map_err(|source| Error::Decode { path, source })?) {
        DoubleMaster::KIND => status_with::<DoubleMaster>(&layout, state, format).await,
        _ => status_with::<SingleMaster>(&layout, state, format).await,
    }
}

async fn status_with<K: Kind>(layout: &Layout, state: State, format: Format) -> Result<(), Error> {
    let is_running = state.runtime.is_alive();
    let mut cluster: ShardedClusterStatus = read_status(&layout.status())?.unwrap_or_default();
    if !is_running {
        cluster.shards.iter_mut().for_each(|it| it.ready = false);
        for condition in &mut cluster.conditions {
            condition.status = ConditionStatus::Unknown;
            condition.reason = "RuntimeDown".into();
            condition.message = "the shards cannot be reached; start `tandem local` again".into();
        }
    }
    let shards = layout.shards();
    let reports = join_all(shards.values().map(|shard| gather::<K>(shard.root()))).await;
    // A shard that is being added or removed has no state.
    let reports = reports.into_iter();
    let reports = reports.filter(|it| !matches!(it, Err(Error::FindDirectory(_))));
    let mut resources: Vec<_> = reports.collect::<Result<_, _>>()?;
    let first = resources.first_mut();
    let duplications = first.map(|it| std::mem::take(&mut it.duplications));
    let report = Report {
        name: state.resource,
        directory: layout.root().into(),
        running: is_running,
        runtime_pid: is_running.then_some(state.runtime.pid),
        status: Status { cluster, resources },
        duplications: duplications.unwrap_or_default(),
        last_failover_report: None,
    };
    print(&report, format, |status| {
        let mut text = view::render_cluster(&status.cluster);
        for shard in &status.resources {
            let _ = write!(text, "\n{}", view::render(&shard.status));
        }
        text
    })
}
