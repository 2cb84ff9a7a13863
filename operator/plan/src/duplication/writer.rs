//! Decides when `spec.writer` starts a switchover.
//!
//! The objects of two clusters may disagree forever. If both operators acted on the difference
//! between their object and the servers, they would move the writer back and forth. So each acts
//! once on a change of its own object, and records that in the status.

use tandem_api::duplication::{ANY, DatabaseStatus, DuplicationSpec};
use tandem_proto::StoredDatabase;
use tandem_proto::status::duplication::{DuplicationStatus, WriterStatus};

use super::gateway::RemoteView;
use super::step::{Command, Outcome};

/// Returns the name of the writer, as in `spec.writer`.
pub(super) fn name(writer: &WriterStatus) -> &str {
    writer.cluster.as_deref().unwrap_or(ANY)
}

/// Whether the writer was ever set, even if to `Any`.
fn was_chosen(writer: &WriterStatus) -> bool {
    writer.cluster.is_some() || writer.epoch > 0
}

/// Whether an object names another writer than some of its databases have.
fn is_outdated(spec: &DuplicationSpec, all: &[&DuplicationStatus]) -> bool {
    let mut writers = all.iter().map(|one| &one.writer);
    writers.any(|writer| was_chosen(writer) && name(writer) != spec.writer)
}

/// Returns the writer with which a new database is added. The servers let every appointment override it.
pub(super) fn initial(spec: &DuplicationSpec, found: &RemoteView<'_>) -> Option<String> {
    let is_named = spec.writer != ANY && !is_outdated(spec, &found.duplications);
    is_named.then(|| spec.writer.clone())
}

/// Returns the command that is due for a database, or records in `status` that there is none.
/// `all` are the databases of the object. `outcomes` have arrived since the previous plan.
pub(super) fn plan(
    spec: &DuplicationSpec,
    found: &DuplicationStatus,
    all: &[&DuplicationStatus],
    outcomes: &[Outcome],
    status: &mut DatabaseStatus,
) -> Option<Command> {
    for (step, answer) in outcomes {
        if let Command::Writer {
            database,
            cluster,
            force,
        } = &step.command
            && (&step.remote, database.0) == (&spec.remote.name, status.source)
            && answer.is_ok()
        {
            status.observed_writer = Some(cluster.clone());
            status.observed_force |= force;
        }
    }
    status.observed_force &= spec.force;
    let (is_changed, force) = if let Some(observed) = &status.observed_writer {
        let is_newly_forced = spec.force && !status.observed_force;
        (*observed != spec.writer || is_newly_forced, spec.force)
    } else {
        // The object may come from a backup. It neither replaces a writer nor uses force.
        status.observed_force = spec.force;
        let is_first = !was_chosen(&found.writer);
        // An outdated object would give a new database another writer than the others have.
        if is_first && is_outdated(spec, all) {
            return None;
        }
        (is_first, false)
    };
    let is_reached = name(&found.writer) == spec.writer && found.writer.waits_for.is_empty();
    // Force is passed on in any case, so that it overrides an earlier one in a cluster that is cut off.
    if is_changed && (force || !is_reached) {
        return Some(Command::Writer {
            database: StoredDatabase(status.source),
            cluster: spec.writer.clone(),
            force,
        });
    }
    status.observed_writer = Some(spec.writer.clone());
    status.observed_force = spec.force;
    None
}
