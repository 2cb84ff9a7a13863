//! Polls a `CronJob` of a resource, its Jobs, and the pods and events that explain a failure.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::batch::v1::CronJob;
use kube::api::ListParams;
use kube::{Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::outcome::{Found, Outcomes, newest_unsuccessful};
use crate::cache::store::Key;
use crate::error::{Error, sentence};
use crate::names::JOB_NAME;
use crate::watch::world::World;

/// Interval between two polls. A change of the `CronJob` ends it early.
const PERIOD: Duration = Duration::from_secs(30);
/// Interval between polls while a Job is active.
const PERIOD_ACTIVE: Duration = Duration::from_secs(5);
/// Interval at which the cached `CronJob` is checked for a change.
const TICK: Duration = Duration::from_secs(1);
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends the outcomes of the `CronJob` `name`, whose Jobs have `label`, until the future is dropped.
pub(super) async fn poll(
    world: Arc<World>,
    key: Key,
    name: String,
    label: &'static str,
    latest: watch::Sender<Option<Result<Outcomes, String>>>,
) {
    let version = || {
        let cached = world.child("CronJob", &key, &name)?;
        cached.metadata.resource_version.clone()
    };
    loop {
        let polled = version();
        let found = timeout(READ_TIMEOUT, Box::pin(read(&world, &key, &name, label))).await;
        let found = found.unwrap_or_else(|_| {
            let (kind, name) = ("CronJob", name.clone());
            Err(Error::Timeout { kind, name })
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

async fn read(world: &World, key: &Key, name: &str, label: &str) -> Result<Box<Found>, Error> {
    let mut found = Box::<Found>::default();
    // Read before the Jobs, so that their list includes the Job of the last schedule time.
    let schedules = world.api::<CronJob>(Some(&key.namespace));
    let schedule = schedules.get_opt(name).await;
    found.schedule = schedule.map_err(Error::api("get", name))?;
    let of_resource = ListParams::default().labels(&format!("{label}={}", key.name));
    found.jobs = list(world, key, &of_resource).await?;
    add_causes(world, key, &mut found).await?;
    Ok(found)
}

/// Reads the pods and events that explain why the newest Job has not succeeded.
pub(crate) async fn add_causes(world: &World, key: &Key, found: &mut Found) -> Result<(), Error> {
    let mut creator = found.schedule.as_ref().and_then(CronJob::uid);
    if let Some(job) = newest_unsuccessful(&found.jobs) {
        let of_job = ListParams::default().labels(&format!("{JOB_NAME}={}", job.name_any()));
        if found.is_active() {
            creator = job.uid();
        }
        found.pods = list(world, key, &of_job).await?;
    }
    if let Some(uid) = creator {
        let refusals = format!("involvedObject.uid={uid},reason=FailedCreate");
        found.refusals = list(world, key, &ListParams::default().fields(&refusals)).await?;
    }
    Ok(())
}

/// Lists objects in the namespace of a resource.
pub(crate) async fn list<K>(world: &World, key: &Key, params: &ListParams) -> Result<Vec<K>, Error>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + DeserializeOwned
        + Debug,
{
    let listed = world.api::<K>(Some(&key.namespace)).list(params).await;
    Ok(listed.map_err(Error::api("list", &K::plural(&())))?.items)
}
