//! Status, conditions and events of a `Duplication`.

use std::collections::BTreeSet;

use tandem_api::condition::rfc3339;
use tandem_api::duplication::{DatabaseStatus, DuplicationSpec, DuplicationStatus};
use tandem_api::{Condition, ConditionStatus, Duplication};
use tandem_proto::status::duplication::{self as server, Phase};
use tandem_proto::{Code, Refusal};

use super::gateway::RemoteView;
use super::wanted::{Problem, Wanted, shares};
use super::writer;
use crate::events::{Event, Reason};

/// Age up to which the writes of another cluster count as current. Its reports take that long to cross both clusters.
const INCOMING_LAG_MS_MIN: u64 = 5_000;

/// New status and events of one `Duplication`.
#[derive(Debug, Clone, PartialEq)]
pub struct Report {
    /// Name of the object.
    pub name: String,
    /// Uid of the object.
    pub uid: Option<String>,
    /// The new status, which the next plan reads back.
    pub status: DuplicationStatus,
    /// Changes since the previous status.
    pub events: Vec<Event>,
}

/// Returns the phase of the least advanced database.
pub(super) fn phase(found: &RemoteView<'_>) -> Phase {
    let phases = found.duplications.iter().map(|one| one.phase);
    phases.min().unwrap_or_default()
}

/// Returns the lag of a database in the direction in which it is larger.
pub(super) fn lag_ms(found: &server::DuplicationStatus) -> u64 {
    let incoming_ms = found.incoming_lag_ms.filter(|it| *it > INCOMING_LAG_MS_MIN);
    found.lag_ms.max(incoming_ms.unwrap_or(0))
}

/// Says from when writes of the other cluster are missing here.
fn missing_writes(found: &RemoteView<'_>, name: &str, now_ms: u64) -> Option<String> {
    let all = found.duplications.iter();
    let lag_ms = all.filter_map(|one| one.incoming_lag_ms).max()?;
    let since = rfc3339(now_ms.saturating_sub(lag_ms));
    Some(format!(
        "writes that {name} has accepted since {since} are missing here until it returns"
    ))
}

/// Returns the writers of all databases.
pub(super) fn writers(found: &RemoteView<'_>) -> String {
    let all = found.duplications.iter();
    let names: BTreeSet<&str> = all.map(|one| writer::name(&one.writer)).collect();
    Vec::from_iter(names).join(",")
}

/// Returns why a remote is not as declared, or why its writes do not flow. `found` is `None`
/// without a gateway. `refusal` is the error of a command that is still due.
pub(super) fn problem(
    wanted: &Wanted<'_>,
    found: Option<&RemoteView<'_>>,
    refusal: Option<&Refusal>,
) -> Option<Problem> {
    let terms = match (&wanted.terms, &wanted.invitation) {
        (Err(problem), _) | (_, Err(problem)) => return Some(problem.clone()),
        (Ok(terms), Ok(_)) => terms,
    };
    if let Some(refusal) = refusal {
        let reason = match refusal.code {
            Code::TryAgain => "Starting",
            _ => "Refused",
        };
        return Some((reason, refusal.text.to_string()));
    }
    let Some(found) = found else {
        let source = &wanted.spec.source.name;
        let message =
            format!("{source} has no gateway at the moment; see `kubectl tandem status {source}`");
        return Some(("NoGateway", message));
    };
    let is_defined = terms
        .iter()
        .all(|terms| found.database(terms.database).is_some());
    let Some(remote) = found.remote.filter(|_| is_defined) else {
        return Some(("Starting", "The duplication is being created".into()));
    };
    let all = || found.duplications.iter();
    if all().any(|one| one.phase == Phase::Paused) {
        return Some((
            "Paused",
            "Nothing is sent; set spec.state to Log to resume".into(),
        ));
    }
    if !remote.is_connected && all().all(|one| !one.needs_copy) {
        let message = format!("{} is not connected: {}", remote.name, remote.reason);
        return Some(("Disconnected", message));
    }
    let worst = all().min_by_key(|one| {
        let is_idle = one.transfer.is_none();
        (!one.needs_copy, one.phase, one.reason.is_empty(), is_idle)
    })?;
    let (reason, default) = match worst.phase {
        Phase::Copy => ("Copying", "the existing data is being copied"),
        _ if worst.needs_copy => (
            "NeedsCopy",
            "the log was purged, so all data will be copied",
        ),
        Phase::Init => ("Starting", "the log is being reserved"),
        Phase::Prepare => ("Starting", "the other cluster has not agreed yet"),
        _ if worst.reason.is_empty() => return None,
        _ => ("Interrupted", ""),
    };
    let why = if worst.reason.is_empty() {
        default
    } else {
        &worst.reason
    };
    let is_sharded = wanted.spec.source.is_sharded();
    let noun = if is_sharded { "Partition" } else { "Database" };
    let number = worst.terms.database;
    let message = match worst.transfer {
        Some(transfer) => format!("{noun} {number}: {why} ({transfer})"),
        None => format!("{noun} {number}: {why}"),
    };
    Some((reason, message))
}

/// Returns the status of a database, keeping the fields that `previous` remembers for the same duplication.
pub(super) fn database(
    found: &server::DuplicationStatus,
    previous: &[DatabaseStatus],
) -> DatabaseStatus {
    let mut previous = previous.iter();
    let previous =
        previous.find(|old| (old.source, old.dup_id) == (found.terms.database.0, found.id));
    let previous = previous.cloned().unwrap_or_default();
    DatabaseStatus {
        source: found.terms.database.0,
        target: found.terms.target.0,
        dup_id: found.id,
        status: found.phase.as_str().into(),
        // A new gateway may not know the latest confirmation yet.
        confirmed: found.confirmed.max(previous.confirmed),
        pending: found.pending,
        lag_seconds: lag_ms(found) / 1000,
        writer: writer::name(&found.writer).into(),
        ..previous
    }
}

impl Report {
    /// Returns the previous status with a new condition `Ready`.
    pub fn new(object: &Duplication, problem: Option<(&'static str, String)>, now_ms: u64) -> Self {
        let mut report = Self {
            name: object.metadata.name.clone().unwrap_or_default(),
            uid: object.metadata.uid.clone(),
            status: object.status.clone().unwrap_or_default(),
            events: Vec::new(),
        };
        report.status.observed_generation = object.metadata.generation.unwrap_or(1);
        report.status.observed_at = rfc3339(now_ms);
        let event = match &problem {
            None => Reason::DuplicationReady,
            Some(("Starting" | "Copying" | "Paused" | "Removing", _)) => Reason::DuplicationWaiting,
            Some(_) => Reason::DuplicationInterrupted,
        };
        let is_ready = problem.is_none();
        let flows = || format!("Writes are duplicated with {}", object.spec.remote.name);
        let why = problem.unwrap_or_else(|| ("Streaming", flows()));
        report.set(
            "Ready",
            ConditionStatus::of(is_ready),
            why,
            Some(event),
            now_ms,
        );
        report
    }

    /// Sets the conditions of the writer. `pending` says why a change has not been accepted yet.
    pub(super) fn describe_writer(
        &mut self,
        wanted: &str,
        found: &RemoteView<'_>,
        pending: Option<&str>,
        now_ms: u64,
    ) {
        let current = writers(found);
        let mut waits = found.duplications.iter().map(|one| &one.writer.waits_for);
        let progress = match (pending, waits.find(|what| !what.is_empty())) {
            (Some(why), _) => Some((
                "Pending",
                format!("The switchover to {wanted} has not begun: {why}"),
            )),
            (None, Some(what)) => Some(("Waiting", format!("The switchover has begun: {what}"))),
            (None, None) => None,
        };
        let is_switching = progress.is_some();
        let settled = ("Settled", format!("The writer is {current}"));
        if !is_switching {
            if !self.status.writer.is_empty() && self.status.writer != current {
                let lost = found.remote.filter(|it| !it.is_connected);
                let missing = lost.and_then(|it| missing_writes(found, &it.name, now_ms));
                let message = match missing {
                    Some(missing) => format!("{}; {missing}", settled.1),
                    None => settled.1.clone(),
                };
                self.events.push(Event::new(Reason::WriterChanged, message));
            }
            self.status.writer.clone_from(&current);
        }
        self.set(
            "SwitchingOver",
            ConditionStatus::of(is_switching),
            progress.unwrap_or(settled),
            None,
            now_ms,
        );
        let is_moved = !is_switching && current != wanted;
        let why = if is_moved {
            let message = format!(
                "spec.writer is {wanted}, but the writer was changed to {current} elsewhere; update spec.writer"
            );
            ("ChangedElsewhere", message)
        } else {
            ("AsSpecified", String::new())
        };
        self.set(
            "WriterMoved",
            ConditionStatus::of(is_moved),
            why,
            None,
            now_ms,
        );
    }

    /// Sets the condition that says whether the users or functions of the two clusters differ.
    pub(super) fn describe_definitions(
        &mut self,
        spec: &DuplicationSpec,
        found: &RemoteView<'_>,
        now_ms: u64,
    ) {
        let remote = &spec.remote.name;
        let (status, why) = match found.remote.and_then(|it| it.differing.as_ref()) {
            None => {
                let message = format!("{remote} is not connected");
                (ConditionStatus::Unknown, ("NotCompared", message))
            }
            Some(kinds) if kinds.is_empty() => (ConditionStatus::False, ("Equal", String::new())),
            Some(kinds) => {
                let names: Vec<_> = kinds.iter().map(|kind| kind.as_str()).collect();
                let names = names.join(" and ");
                let (reason, remedy) = if kinds.is_subset(&shares(spec)) {
                    (
                        "NotMerged",
                        "if that lasts, check spec.share there, and the users in the configuration of both",
                    )
                } else {
                    (
                        "NotShared",
                        "list them in spec.share of both clusters, or define them in both",
                    )
                };
                let message = format!("The {names} differ from those of {remote}; {remedy}");
                (ConditionStatus::True, (reason, message))
            }
        };
        self.set("DefinitionsDiffer", status, why, None, now_ms);
    }

    /// Sets a condition. A new reason causes `event`.
    fn set(
        &mut self,
        kind: &str,
        status: ConditionStatus,
        why: Problem,
        event: Option<Reason>,
        now_ms: u64,
    ) {
        let (reason, message) = why;
        if self
            .status
            .condition(kind)
            .is_none_or(|old| old.reason != reason)
        {
            self.events
                .extend(event.map(|event| Event::new(event, &message)));
        }
        let conditions = &mut self.status.conditions;
        let condition = Condition {
            kind: kind.into(),
            status,
            reason: reason.into(),
            message,
            observed_generation: self.status.observed_generation,
            last_transition_time: rfc3339(now_ms),
        }
        .keep_transition(conditions);
        match conditions.iter_mut().find(|old| old.kind == kind) {
            Some(old) => *old = condition,
            None => conditions.push(condition),
        }
    }
}
