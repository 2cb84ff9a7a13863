//! The planner's part in archiving and restoring: the Service `-archive`, keeping clients away from a restore, the
//! end of an archive, and the period in the status. The runtime runs the archiver and the restore Job.

use std::collections::BTreeMap;

use tandem_api::condition::rfc3339;
use tandem_api::instances::ArchivePeriod;
use tandem_api::{Condition, ConditionStatus, FleetStatus, InstanceName, ServiceName};
use tandem_proto::status::InstanceStatus;

use super::specification::Fleet;
use super::state::GroupState;
use crate::election::{records_from, total_records};
use crate::observed::Observed;
use crate::step::Step;
use crate::suffix::SUFFIX_ARCHIVE;

/// Age of the last report at which the archiver counts as stopped. A later report would undo the end of the archive.
const STOPPED_MS: u64 = 60_000;

type Services = BTreeMap<ServiceName, Vec<InstanceName>>;

/// Adds the target of `-archive` to the planned Services. During a restore, it is the only one with a target, and no
/// step opens the port of `-rw`.
pub(super) fn route(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
    services: &mut Services,
    rw: &mut Vec<Step>,
) {
    if is_restoring(observed) {
        services.values_mut().for_each(Vec::clear);
        rw.clear();
    }
    if fleet.has_archive_service() {
        // The Service of a group would not do: it moves to another master, with another log, during a switchover.
        let name = fleet.name.service(SUFFIX_ARCHIVE);
        let first = groups.iter().find(|group| group.spec.takes_clients());
        let primary = first.and_then(|group| {
            let current = observed.services.get(&name).and_then(|all| all.first());
            let current = current.filter(|current| group.participants.contains(current));
            group.decision.state.serving().or(current)
        });
        services.insert(name, Vec::from_iter(primary.cloned()));
    }
}

/// Ends the archive after `spec.backup.archive` was removed, and returns whether that is still to be done. The condition
/// `Archived` stays until then. Without it, the archive belongs to a user's own `tandem archive`, and is left alone.
pub(super) fn plan_end(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
    previous: &[Condition],
    steps: &mut Vec<Step>,
) -> bool {
    if fleet.is_archived()
        || previous
            .iter()
            .all(|one| one.kind != ArchivePeriod::CONDITION)
    {
        return false;
    }
    let first = groups.iter().find(|group| group.spec.takes_clients());
    let primary = first.and_then(|group| group.decision.state.serving());
    let status = primary.and_then(|name| observed.fresh_status(name, &fleet.timing));
    let Some((primary, status)) = primary.zip(status) else {
        return true;
    };
    let Some(period) = status.archive else {
        return false;
    };
    if status.now_ms.saturating_sub(period.latest_ms) >= STOPPED_MS {
        let instance = primary.clone();
        steps.push(Step::EndArchive { instance });
    }
    true
}

/// Adds the condition of an archive that `is_ending`.
pub(super) fn report(is_ending: bool, previous: &[Condition], status: &mut FleetStatus) {
    if is_ending {
        let condition = Condition {
            kind: ArchivePeriod::CONDITION.into(),
            status: ConditionStatus::False,
            reason: ArchivePeriod::ENDING.into(),
            message: "The servers release their log a minute after the archiver has stopped."
                .into(),
            observed_generation: status.observed_generation,
            last_transition_time: status.observed_at.clone(),
        };
        status.conditions.push(condition.keep_transition(previous));
    }
}

pub(super) fn is_restoring(observed: &Observed) -> bool {
    let mut obstacles = observed.obstacles.iter();
    obstacles.any(|obstacle| obstacle.kind.is_restore())
}

/// Whether a restore may start or end: every group has a primary, and all instances answer and hold the same restored
/// data. A restore writes to one primary and does not wait for the other instances.
pub(super) fn is_restore_settled(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
) -> bool {
    if !is_restoring(observed) {
        return false;
    }
    let status = |name: &InstanceName| observed.fresh_status(name, &fleet.timing);
    // Restored records keep the server ids of the original.
    let restored = |status: &InstanceStatus| {
        let ids = fleet.server_ids().into_iter();
        total_records(status) - ids.map(|id| records_from(status, id)).sum::<u64>()
    };
    let first = groups.iter().find(|group| group.spec.takes_clients());
    let Some(target) = first.and_then(|group| status(group.decision.state.serving()?)) else {
        return false;
    };
    let is_equal =
        |copy: &InstanceStatus| restored(copy) == restored(target) && copy.has_writes_of(target);
    let mut running = groups.iter().filter(|group| !group.instances.is_empty());
    running.all(|group| {
        let mut instances = group.instances.iter();
        group.decision.state.serving().is_some()
            && instances.all(|name| status(name).is_some_and(is_equal))
    })
}

/// Returns the most recent period that an instance has reported, narrowed to whole seconds.
pub(super) fn period(fleet: &Fleet, observed: &Observed) -> Option<ArchivePeriod> {
    let instances = observed.instances.values();
    let reports = instances.filter_map(|seen| seen.last_status()?.archive);
    let report = reports.max_by_key(|report| (report.latest_ms, report.earliest_ms))?;
    let text = |seconds: u64| (seconds > 0).then(|| rfc3339(seconds.saturating_mul(1000)));
    fleet.is_archived().then(|| ArchivePeriod {
        earliest_at: text(report.earliest_ms.div_ceil(1000)),
        latest_at: text(report.latest_ms / 1000),
        unreviewed_since: report.unreviewed_since_ms.and_then(|ms| text(ms / 1000)),
    })
}
