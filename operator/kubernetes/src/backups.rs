//! Reports the backups of a resource, and their verification, in its status.
//!
//! Jobs, their pods and their events are polled in the background: few resources have them, and a failover must not
//! wait for them. The status keeps the outcomes, so they outlast both the Jobs and the operator.

pub mod outcome;
pub(crate) mod reading;

use std::sync::Arc;

use parking_lot::Mutex;
use tandem_api::condition::rfc3339;
use tandem_api::instances::{BackupStatus, Verify};
use tandem_api::{Condition, ConditionStatus, FleetStatus};
use tandem_operator_core::system::clock::unix_ms;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::outcome::Outcomes;
use crate::desired::Desired;
use crate::names::{self, BACKUP_OF, VERIFICATION_OF};
use crate::watch::world::World;

/// Result of the latest poll; `None` before the first.
type LatestPoll = Option<Result<Outcomes, String>>;

/// A kind of scheduled Job, and its names in the status.
struct Task {
    cron_job: fn(&str) -> String,
    label: &'static str,
    condition: &'static str,
    /// Also the name of its field in the status.
    noun: &'static str,
    /// The noun as a part of reasons.
    reason: &'static str,
    /// The command that starts a Job.
    command: &'static str,
}

const BACKUP: Task = Task {
    cron_job: names::backup,
    label: BACKUP_OF,
    condition: BackupStatus::CONDITION,
    noun: "backup",
    reason: "Backup",
    command: "kubectl tandem backup",
};

const VERIFICATION: Task = Task {
    cron_job: names::verification,
    label: VERIFICATION_OF,
    condition: Verify::CONDITION,
    noun: "verification",
    reason: "Verification",
    command: "kubectl tandem backup --verify",
};

/// The polling of one resource.
#[derive(Debug, Default)]
pub(crate) struct Backups {
    taken: Polling,
    verified: Polling,
}

/// A task that runs while the resource has the `CronJob`.
#[derive(Debug, Default)]
struct Polling(Mutex<Option<(JoinSet<()>, watch::Receiver<LatestPoll>)>>);

impl Backups {
    /// Adds the backups to `status`, without waiting. `previous` is the status that was published last.
    pub(crate) fn report(
        &self,
        world: &Arc<World>,
        desired: &Desired,
        previous: &FleetStatus,
        status: &mut FleetStatus,
    ) {
        let backup = desired.valid.backup.as_ref();
        let mut report =
            |task: &Task, polling: &Polling, is_wanted: bool, known: &Option<BackupStatus>| {
                let mut polling = polling.0.lock();
                if !is_wanted {
                    *polling = None;
                    return None;
                }
                let (_, latest) = polling.get_or_insert_with(|| {
                    let ((sender, latest), mut running) = (watch::channel(None), JoinSet::new());
                    let (world, key) = (Arc::clone(world), desired.key.clone());
                    let name = (task.cron_job)(&key.name);
                    running.spawn(reading::poll(world, key, name, task.label, sender));
                    (running, latest)
                });
                let (latest, mut outcome) = (latest.borrow(), known.clone().unwrap_or_default());
                if let Some(Ok(outcomes)) = &*latest {
                    outcomes.add_to(&mut outcome);
                }
                let error = latest.as_ref().and_then(|latest| latest.as_ref().err());
                task.add_condition(&outcome, error.map(String::as_str), previous, status);
                Some(outcome)
            };
        let is_verified = backup.is_some_and(|backup| backup.verify.is_some());
        (status.backup, status.verification) = (
            report(&BACKUP, &self.taken, backup.is_some(), &previous.backup),
            report(
                &VERIFICATION,
                &self.verified,
                is_verified,
                &previous.verification,
            ),
        );
    }
}

impl Task {
    fn add_condition(
        &self,
        outcome: &BackupStatus,
        error: Option<&str>,
        previous: &FleetStatus,
        status: &mut FleetStatus,
    ) {
        let (noun, (holds, reason, message)) = (self.noun, self.summary(outcome, error));
        // Clients are served, so the resource stays ready. `kubectl get` shows this message.
        for ready in &mut status.conditions {
            if outcome.is_failing()
                && ready.kind == "Ready"
                && ready.status == ConditionStatus::True
            {
                ready.message = format!(
                    "{} The last {noun} failed: see status.{noun}.",
                    ready.message
                );
            }
        }
        let condition = Condition {
            kind: self.condition.into(),
            status: holds,
            reason,
            message,
            observed_generation: status.observed_generation,
            last_transition_time: rfc3339(unix_ms()),
        };
        status
            .conditions
            .push(condition.keep_transition(&previous.conditions));
    }

    /// Returns the status, reason and message of the condition.
    fn summary(
        &self,
        outcome: &BackupStatus,
        error: Option<&str>,
    ) -> (ConditionStatus, String, String) {
        let Self {
            noun,
            reason,
            command,
            ..
        } = self;
        let last = match &outcome.last_success_at {
            Some(at) => format!("The last successful {noun} ended at {at}."),
            None => format!("No {noun} has succeeded yet."),
        };
        if outcome.is_failing() {
            let message = format!(
                "{} {last} Correct the cause, delete the Job if it has not ended, and run `{command}`.",
                outcome.last_failure
            );
            (ConditionStatus::False, format!("{reason}Failed"), message)
        } else if let Some(error) = error {
            let message = format!("The {noun} Jobs cannot be read: {error} {last}");
            (ConditionStatus::Unknown, "JobsUnreadable".into(), message)
        } else if outcome.last_success_at.is_some() {
            (ConditionStatus::True, format!("{reason}Succeeded"), last)
        } else {
            (ConditionStatus::Unknown, format!("No{reason}Yet"), last)
        }
    }
}
