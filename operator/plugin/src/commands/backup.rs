//! `kubectl tandem backup` and `restore`: a Job from the template of a `CronJob` of the resource, so that the data
//! and the credentials of the store stay in the cluster.

use std::time::Duration;

use k8s_openapi::api::batch::v1::{CronJob, Job};
use kube::api::{ListParams, LogParams, ObjectMeta, PostParams};
use kube::{Resource as _, ResourceExt as _};
use tandem_kubernetes::names::{self, BACKUP_OF, CONTAINER, JOB_NAME};
use tandem_operator_core::view;
use tokio::time::{Instant, sleep};

use crate::args::{Backup, Restore};
use crate::cluster::api::{Cluster, Resource};
use crate::error::Error;

const POLL_PERIOD: Duration = Duration::from_millis(500);
/// Time for which a finished Job and its log remain.
const KEPT_SECONDS: i32 = 3600;

pub(crate) async fn backup(cluster: &Cluster, options: Backup) -> Result<(), Error> {
    let list = ["backup", "--list"]
        .map(String::from)
        .into_iter()
        .chain(options.from);
    let arguments = options.list.then(|| list.collect());
    let (name, verifies) = (&options.name, options.verify);
    run(cluster, name, verifies, arguments, options.timeout).await
}

pub(crate) async fn restore(cluster: &Cluster, options: Restore) -> Result<(), Error> {
    let words = ["restore".to_owned()]
        .into_iter()
        .chain(options.from)
        .chain(options.selection.arguments());
    let arguments = Some(words.collect());
    run(cluster, &options.name, false, arguments, options.timeout).await
}

/// Runs a Job, with other arguments if there are any, and prints its output.
async fn run(
    cluster: &Cluster,
    resource: &str,
    verifies: bool,
    arguments: Option<Vec<String>>,
    timeout: Duration,
) -> Result<(), Error> {
    // The Job of the first shard follows the map to all others.
    let resource = cluster.resource_or_first_shard(resource).await?;
    let name = create(cluster, &resource, verifies, arguments).await?;
    view::complain(&format!("waiting for job/{name}\n"));
    let (jobs, pods, begun) = (cluster.api::<Job>(), cluster.pods(), Instant::now());
    let has_succeeded = loop {
        let job = jobs
            .get(&name)
            .await
            .map_err(Error::api(format!("get jobs/{name}")))?;
        let status = job.status.unwrap_or_default();
        if status.succeeded.max(status.failed) > Some(0) {
            break status.succeeded > Some(0);
        }
        if begun.elapsed() > timeout {
            return Err(Error::JobRuns(name));
        }
        sleep(POLL_PERIOD).await;
    };
    let own = ListParams::default().labels(&format!("{JOB_NAME}={name}"));
    // Admission may have added containers.
    let log = LogParams {
        container: Some(CONTAINER.into()),
        ..LogParams::default()
    };
    for pod in pods.list(&own).await.map_err(Error::api("list pods"))? {
        view::put(
            &pods
                .logs(&pod.name_any(), &log)
                .await
                .map_err(Error::api("get pods/log"))?,
        );
    }
    has_succeeded.then_some(()).ok_or(Error::JobFailed(name))
}

async fn create(
    cluster: &Cluster,
    resource: &Resource,
    verifies: bool,
    arguments: Option<Vec<String>>,
) -> Result<String, Error> {
    let (uid, resource) = (resource.uid(), resource.name_any());
    let name = if verifies {
        names::verification(&resource)
    } else {
        names::backup(&resource)
    };
    let found = cluster
        .api::<CronJob>()
        .get_opt(&name)
        .await
        .map_err(Error::api(format!("get cronjobs/{name}")))?;
    let is_own = |one: &CronJob| {
        one.owner_references()
            .iter()
            .any(|owner| Some(&owner.uid) == uid.as_ref())
    };
    let schedule = found.filter(is_own).ok_or_else(|| {
        if verifies {
            return Error::invalid(format!("`{resource}` has no verification of backups"), "set spec.backup.verify, at least to `{}`");
        }
        Error::invalid(
            format!("`{resource}` has no store for backups"),
            "set spec.backup, or backup in the template of a ShardedCluster; docs/operations/backup.md has examples",
        )
    })?;
    let owner_references = Some(schedule.owner_ref(&()).into_iter().collect());
    let template = schedule.spec.unwrap_or_default().job_template;
    let mut metadata = ObjectMeta {
        generate_name: Some(format!("{name}-")),
        owner_references,
        ..template.metadata.unwrap_or_default()
    };
    if arguments.is_some() {
        // A listing or a restore must not count as a backup.
        metadata.labels.get_or_insert_default().remove(BACKUP_OF);
    }
    let mut spec = template.spec.unwrap_or_default();
    (spec.backoff_limit, spec.ttl_seconds_after_finished) = (Some(0), Some(KEPT_SECONDS));
    if let Some(container) = spec
        .template
        .spec
        .as_mut()
        .and_then(|pod| pod.containers.iter_mut().find(|one| one.name == CONTAINER))
    {
        container.args = arguments.or(container.args.take());
    }
    let job = Job {
        metadata,
        spec: Some(spec),
        status: None,
    };
    let created = cluster.api().create(&PostParams::default(), &job).await;
    Ok(created.map_err(Error::api("create jobs"))?.name_any())
}
