//! Decides when the archiver's pod is created and deleted, and reports the archive in the status. Pure.
//!
//! The archiver is a plain pod, like the instances, so the operator needs no further permission for it. The kubelet
//! restarts its container, and the operator replaces the pod.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use tandem_api::instances::ArchivePeriod;
use tandem_api::{Condition, ConditionStatus, FleetStatus};

use crate::names::{CONTAINER, REVISION};
use crate::observe::diagnosis::{condition, has_ended, last_error};

/// Age of the archive at which it counts as behind. It allows for a failover and a restart of the archiver.
const BEHIND_AFTER: SignedDuration = SignedDuration::from_mins(1);
/// Characters that are kept of the cause of a failure.
const CAUSE_MAX: usize = 800;

/// A change of the archiver's pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Create,
    Delete,
    /// Deletes a pod whose node will not confirm its end.
    ForceDelete,
}

/// Returns the change that turns the pod `live` into `wanted`.
pub fn change(
    wanted: Option<&Pod>,
    live: Option<&Pod>,
    is_node_lost: bool,
    now: Timestamp,
) -> Option<Change> {
    let Some(live) = live else {
        return wanted.map(|_| Change::Create);
    };
    let deadline = live.metadata.deletion_timestamp.as_ref();
    if is_node_lost || deadline.is_some_and(|deadline| deadline.0 < now) {
        // After that, only a finalizer keeps the pod.
        let is_forced = live.metadata.deletion_grace_period_seconds == Some(0);
        return (!is_forced).then_some(Change::ForceDelete);
    }
    let revision = |pod: &Pod| pod.metadata.annotations.as_ref()?.get(REVISION).cloned();
    let is_outdated = wanted.is_none_or(|wanted| revision(wanted) != revision(live));
    (deadline.is_none() && (is_outdated || has_ended(live))).then_some(Change::Delete)
}

/// Adds the condition `Archived` to `status`. Instances forget the period when they restart, so the one in `previous`
/// stays until they report a later one.
pub fn report(previous: &FleetStatus, status: &mut FleetStatus, archiver: Option<&Pod>) {
    let known = [previous.archive.clone(), status.archive.take()];
    // Times in one format compare as text.
    let period = known
        .into_iter()
        .flatten()
        .max_by(|a, b| a.latest_at.cmp(&b.latest_at));
    let period = period.unwrap_or_default();
    let time = |text: &str| text.parse::<Timestamp>().ok();
    let times = time(&status.observed_at).zip(period.latest_at.as_deref().and_then(time));
    let is_current = times.is_some_and(|(now, latest)| now.duration_since(latest) < BEHIND_AFTER);
    let is_unknown = is_current && period.unreviewed_since.is_some();
    let problem = if is_unknown {
        Some(("ReviewFailing", "The archiver cannot check its store"))
    } else if period.earliest_at.is_none() {
        Some(("NoBaseBackup", "The archive has no base backup yet"))
    } else {
        (!is_current).then_some(("ArchiveBehind", "The archive is over a minute behind"))
    };
    let (reason, message) = match problem {
        None => ("ArchiveCurrent", String::new()),
        Some((reason, what)) => (reason, format!("{what}. {}", explain(archiver))),
    };
    let condition = Condition {
        kind: ArchivePeriod::CONDITION.into(),
        status: if is_unknown {
            ConditionStatus::Unknown
        } else {
            ConditionStatus::of(problem.is_none())
        },
        reason: reason.into(),
        message,
        observed_generation: status.observed_generation,
        last_transition_time: status.observed_at.clone(),
    };
    let condition = condition.keep_transition(&previous.conditions);
    status.conditions.retain(|old| old.kind != condition.kind);
    status.conditions.push(condition);
    status.archive = Some(period);
}

/// Returns a sentence on the state of the archiver, with a remedy.
fn explain(archiver: Option<&Pod>) -> String {
    let Some(pod) = archiver else {
        return "The archiver has no pod; the other conditions say why.".into();
    };
    let name = pod.metadata.name.as_deref().unwrap_or_default();
    match failure(pod) {
        Some(cause) => format!(
            "Pod {name} does not run: {:.CAUSE_MAX$}. Check spec.backup and its Secret.",
            cause.trim_end_matches('.')
        ),
        None => format!("See the log of pod {name}."),
    }
}

/// Returns why the container of a pod does not run.
fn failure(pod: &Pod) -> Option<String> {
    if let Some((false, why)) = condition(pod, "PodScheduled") {
        return Some(why);
    }
    let mut containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    let container = containers.find(|one| one.name == CONTAINER)?;
    let state = container.state.as_ref()?;
    let Some(waiting) = &state.waiting else {
        return last_error(state);
    };
    let crash = container.last_state.as_ref().and_then(last_error);
    crash.or_else(|| waiting.message.clone())
}
