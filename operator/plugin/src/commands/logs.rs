//! `kubectl tandem logs`: prints the log of one instance, or of all with their names as prefixes.

use futures::{AsyncBufReadExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::LogParams;
use tandem_kubernetes::names::CONTAINER;
use tandem_operator_core::view;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::args::Logs;
use crate::cluster::api::Cluster;
use crate::cluster::snapshot::Snapshot;
use crate::error::Error;

/// Capacity of the queue of lines for the terminal.
const LINES_MAX: usize = 256;

pub(crate) async fn run(cluster: &Cluster, options: &Logs) -> Result<(), Error> {
    let mut members = Vec::new();
    for part in super::sharded::parts(cluster, &options.name).await? {
        let snapshot = Snapshot::take(cluster, &part).await?;
        members.extend(
            snapshot
                .status
                .members
                .into_iter()
                .map(|member| member.name),
        );
    }
    let chosen = match &options.instance {
        None => members,
        Some(instance) if members.contains(instance) => vec![instance.clone()],
        Some(instance) => {
            return Err(Error::invalid(
                format!("there is no instance `{instance}`"),
                format!("there are {}", members.join(", ")),
            ));
        }
    };
    let has_prefix = chosen.len() > 1;
    let (sender, mut lines) = mpsc::channel(LINES_MAX);
    let mut readers = JoinSet::new();
    for instance in chosen {
        let parameters = LogParams {
            container: Some(CONTAINER.into()),
            follow: options.follow,
            tail_lines: options.tail,
            previous: options.previous,
            ..LogParams::default()
        };
        let prefix = if has_prefix {
            format!("{instance}  ")
        } else {
            String::new()
        };
        readers.spawn(read(
            cluster.pods(),
            instance,
            parameters,
            prefix,
            sender.clone(),
        ));
    }
    drop(sender);
    while let Some(line) = lines.recv().await {
        view::put(&line);
    }
    let mut failed = None;
    for ended in readers.join_all().await {
        if let Err(error) = ended {
            error.complain();
            failed = Some(error);
        }
    }
    failed.map_or(Ok(()), Err)
}

async fn read(
    pods: Api<Pod>,
    instance: String,
    parameters: LogParams,
    prefix: String,
    sender: mpsc::Sender<String>,
) -> Result<(), Error> {
    let stream = pods
        .log_stream(&instance, &parameters)
        .await
        .map_err(Error::api(format!("get pods/{instance}/log")))?;
    let mut lines = stream.lines();
    loop {
        let next = lines.try_next().await.map_err(|source| Error::Ask {
            instance: instance.clone(),
            source: source.into(),
        })?;
        let Some(line) = next else { return Ok(()) };
        if sender.send(format!("{prefix}{line}\n")).await.is_err() {
            return Ok(());
        }
    }
}
