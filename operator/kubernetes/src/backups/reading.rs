//! Polls the `CronJob` of a resource, its Jobs, and the pods and events that explain a failure.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{Event, Pod};
use kube::ResourceExt as _;
use kube::api::ListParams;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::outcome::{Found, Outcomes, newest_unsuccessful};
use crate::cache::store::Key;
use crate::error::{Error, sentence};
use crate::names::{self, BACKUP_OF, JOB_NAME};
use crate::watch::world::World;

/// Interval between two polls. A change of the `CronJob` ends it early.
const PERIOD: Duration = Duration::from_secs(30);
/// Interval between polls while a Job is active.
const PERIOD_ACTIVE: Duration = Duration::from_secs(5);
/// Interval at which the cached `CronJob` is checked for a change.
const TICK: Duration = Duration::from_secs(1);
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends the outcomes until the future is dropped.
pub(super) async fn poll(
    world: Arc<World>,
    key: Key,
    latest: watch::Sender<Option<Result<Outcomes, String>>>,
) {
    let name = names::backup(&key.name);
    let version = || {
        let cached = world.children.get("CronJob")?.get(&key, &name)?;
        cached.metadata.resource_version.clone()
    };
    loop {
        let polled = version();
        let found = timeout(READ_TIMEOUT, Box::pin(read(&world, &key))).await;
        let found = found.unwrap_or_else(|_| {
            let (kind, name) = ("CronJob", name.clone());
            Err(Error::NoAnswer { kind, name })
        });
        let is_active = found.as_ref().is_ok_and(|found| found.is_active());
        let outcomes = found.map(|found| found.outcomes(Timestamp::now()));
        latest.send_replace(Some(outcomes.map_err(|error| sentence(&error))));
        let due = Instant::now() + if is_active { PERIOD_ACTIVE } else { PERIOD };
        sleep(TICK).await;
        while Instant::now() < due && version() == polled {
            sleep(TICK).await;
        }
    }
}

async fn read(world: &World, key: &Key) -> Result<Box<Found>, Error> {
    let (namespace, name) = (Some(key.namespace.as_str()), names::backup(&key.name));
    let mut found = Box::<Found>::default();
    // Read before the Jobs, so that their list includes the Job of the last schedule time.
    found.schedule = world
        .api::<CronJob>(namespace)
        .get_opt(&name)
        .await
        .map_err(Error::api("get", &name))?;
    let own = ListParams::default().labels(&format!("{BACKUP_OF}={}", key.name));
    found.jobs = world
        .api::<Job>(namespace)
        .list(&own)
        .await
        .map_err(Error::api("list", "jobs"))?
        .items;
    let mut creator = found.schedule.as_ref().and_then(CronJob::uid);
    if let Some(job) = newest_unsuccessful(&found.jobs) {
        let own = ListParams::default().labels(&format!("{JOB_NAME}={}", job.name_any()));
        if found.is_active() {
            creator = job.uid();
        }
        found.pods = world
            .api::<Pod>(namespace)
            .list(&own)
            .await
            .map_err(Error::api("list", "pods"))?
            .items;
    }
    if let Some(uid) = creator {
        let refusals =
            ListParams::default().fields(&format!("involvedObject.uid={uid},reason=FailedCreate"));
        found.refusals = world
            .api::<Event>(namespace)
            .list(&refusals)
            .await
            .map_err(Error::api("list", "events"))?
            .items;
    }
    Ok(found)
}
