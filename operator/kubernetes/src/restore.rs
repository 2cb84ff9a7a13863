//! Restores `spec.restoreFrom` into a new resource, exactly once.
//!
//! ```text
//! volumes are created as `pending` ─▶ Job ─▶ all instances have the data ─▶ volumes are `done` ─▶ Services open
//! ```
//!
//! The record is on the volumes, because it has to last as long as the data: a resource can be replaced, or restored
//! without its status. The first volume that is marked `done` ends the restore.

pub(crate) mod marks;

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt as _;
use kube::api::ListParams;
use parking_lot::Mutex;
use tandem_api::instances::{BackupStatus, RestoreFrom};
use tandem_api::{Condition, ConditionStatus, FleetStatus};
use tandem_plan::{Obstacle, ObstacleKind};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::marks::Stage;
use crate::backups::outcome::Found;
use crate::backups::reading::{READ_TIMEOUT, add_causes, list};
use crate::cache::store::Key;
use crate::desired::Desired;
use crate::error::{Error, sentence};
use crate::names::{RESTORE_OF, create_params, shard_map};
use crate::objects::backup::{restore, restore_name};
use crate::observe::volumes::Volumes;
use crate::watch::world::World;

/// Minimum interval between two checks of the Job.
const CHECK_PAUSE: Duration = Duration::from_secs(2);
/// Reason of the condition if the resource has adopted volumes with other data.
const VOLUMES_EXIST: &str = "VolumesExist";

/// State of the Job at the latest check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Waiting,
    Running,
    /// The cause and its remedy.
    Failed(String),
    Complete,
}

/// The restore of one resource.
#[derive(Debug, Default)]
pub(crate) struct Restore {
    /// `Done` or `Skipped`, once reached. It stays even if the resource loses all its volumes.
    end: Mutex<Option<Stage>>,
    progress: Arc<Mutex<Progress>>,
    /// The running check. The Job is polled in the background, so that a failover does not wait for it.
    check: Mutex<JoinSet<()>>,
}

impl Restore {
    /// Takes over the outcome from the status that an earlier operator has published.
    pub(crate) fn resume(&self, status: &FleetStatus) {
        *self.end.lock() = match status.condition(RestoreFrom::CONDITION) {
            Some(found) if found.status == ConditionStatus::True => Some(Stage::Done),
            Some(found) if found.reason == VOLUMES_EXIST => Some(Stage::Skipped),
            _ => None,
        };
    }

    /// Returns the stage of the restore.
    pub(crate) fn stage(&self, desired: &Desired, volumes: &Volumes) -> Stage {
        let mut end = self.end.lock();
        let stage = end.unwrap_or_else(|| marks::stage(desired, volumes));
        *end = (!stage.is_unfinished()).then_some(stage);
        stage
    }

    /// Starts the next check of the Job if one is due, and returns the stage to record on the volumes. The Job is
    /// created, and the restore ends, only if the plan `is_settled`.
    pub(crate) fn advance(
        &self,
        world: &Arc<World>,
        desired: &Arc<Desired>,
        stage: Stage,
        is_settled: bool,
    ) -> Stage {
        if stage != Stage::Pending {
            return stage;
        }
        if *self.progress.lock() == Progress::Complete {
            return if is_settled { Stage::Done } else { stage };
        }
        let mut check = self.check.lock();
        if check.is_empty() || check.try_join_next().is_some() {
            let (world, desired) = (Arc::clone(world), Arc::clone(desired));
            let progress = Arc::clone(&self.progress);
            check.spawn(async move {
                let found = Box::pin(check_job(&world, &desired, is_settled));
                let found = timeout(READ_TIMEOUT, found).await.unwrap_or_else(|_| {
                    let (kind, name) = ("Job", restore_name(&desired));
                    Err(Error::Timeout { kind, name })
                });
                let found = found.unwrap_or_else(|error| {
                    let cause = sentence(&error);
                    Progress::Failed(format!("{cause} The operator tries again."))
                });
                // The pause also keeps the end from being decided on answers that are older than the Job's end.
                if found == Progress::Complete {
                    sleep(CHECK_PAUSE).await;
                }
                *progress.lock() = found;
                sleep(CHECK_PAUSE).await;
            });
        }
        stage
    }

    /// Returns the obstacle that keeps clients away until the restore has ended.
    pub(crate) fn obstacle(&self, desired: &Desired, stage: Stage) -> Option<Obstacle> {
        let restoring = |what: &str| {
            let message = format!("{what} Clients are kept away until the restore is complete.");
            (ObstacleKind::Restoring, message)
        };
        let (kind, message) = match (stage, &*self.progress.lock()) {
            (Stage::Done | Stage::Skipped, _) => return None,
            (Stage::Mixed, _) => (
                ObstacleKind::RestoreFailed,
                "The volumes hold an unfinished restore of other data. Delete the resource and its volume claims, \
                 and create it again."
                    .into(),
            ),
            (Stage::Pending, Progress::Failed(message)) => {
                (ObstacleKind::RestoreFailed, message.clone())
            }
            (Stage::Pending, Progress::Waiting) => {
                restoring("The restore starts when all instances run.")
            }
            (Stage::Pending, Progress::Running) => {
                restoring(&format!("Job {} restores the data.", restore_name(desired)))
            }
            (Stage::Pending, Progress::Complete) => {
                restoring("The restored data is being copied to all instances.")
            }
        };
        Some(Obstacle {
            kind,
            message,
            cuts_off: true,
        })
    }
}

/// Adds the condition of a restore that has ended. Until then, the planner derives it from the obstacle.
pub(crate) fn report(stage: Stage, previous: &FleetStatus, status: &mut FleetStatus) {
    if stage.is_unfinished() || status.condition(RestoreFrom::CONDITION).is_some() {
        return;
    }
    let (reason, message) = if stage == Stage::Done {
        ("RestoreComplete", "")
    } else {
        (
            VOLUMES_EXIST,
            "Nothing was restored, because the volumes hold the data of an earlier resource with this name. To \
             restore, create a resource with another name.",
        )
    };
    let condition = Condition {
        kind: RestoreFrom::CONDITION.into(),
        status: ConditionStatus::of(stage == Stage::Done),
        reason: reason.into(),
        message: message.into(),
        observed_generation: status.observed_generation,
        last_transition_time: status.observed_at.clone(),
    };
    let condition = condition.keep_transition(&previous.conditions);
    status.conditions.push(condition);
}

/// Reads the Job, and creates it if it is missing and `may_create`.
async fn check_job(world: &World, desired: &Desired, may_create: bool) -> Result<Progress, Error> {
    let (key, name) = (&desired.key, restore_name(desired));
    let mut found = Box::<Found>::default();
    let of_resource = ListParams::default().labels(&format!("{RESTORE_OF}={}", key.name));
    found.jobs = list(world, key, &of_resource).await?;
    found.jobs.retain(|job| job.name_any() == name);
    if found.jobs.is_empty() {
        let Some(job) = restore(desired).filter(|_| may_create && has_map(world, desired)) else {
            return Ok(Progress::Waiting);
        };
        let jobs = world.api::<Job>(Some(&key.namespace));
        let created = jobs.create(&create_params(), &job).await;
        created.map_err(Error::api("create job", &name))?;
        tracing::info!(resource = %key, job = name, "restore started");
        return Ok(Progress::Running);
    }
    add_causes(world, key, &mut found).await?;
    let mut outcome = BackupStatus::default();
    found.outcomes(Timestamp::now()).add_to(&mut outcome);
    let cause = outcome.last_failure;
    Ok(if outcome.last_success_at.is_some() {
        Progress::Complete
    } else if cause.is_empty() {
        Progress::Running
    } else {
        Progress::Failed(format!(
            "{cause} Correct the cause, and delete the Job to try again. To change spec.restoreFrom, delete the \
                 resource and its volume claims."
        ))
    })
}

/// Whether the resource knows its partitions. The first map is stored only when all shards run.
fn has_map(world: &World, desired: &Desired) -> bool {
    desired.cluster().is_none_or(|cluster| {
        let key = Key::new(&desired.key.namespace, cluster);
        world
            .child("ConfigMap", &key, &shard_map(cluster))
            .is_some()
    })
}
