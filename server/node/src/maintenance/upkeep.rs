//! Maintenance tasks: checkpoints, purging of logs and supervision of clocks.

use super::log_space::LARGE_PART;
use crate::state::upkeep::Upkeep;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_instance::Instance;
use tandem_instance::base::background::Task;
use tandem_instance::base::machine::wall_ms;
use tandem_instance::identity::StoredRole;
use tandem_link::quorum::Gate;
use tandem_lock::Mutex;
use tandem_merge::stamp::ms_of;
use tandem_store::background::lower_priority;
use tandem_store::database::Retention;
use tandem_store::hold::HoldPoint;
use tandem_store::{Database, Lsn};

/// Length of log below which it is not worth ending segments early.
const SEGMENT_BYTES_MIN: u64 = 256 << 10;
/// The same for each of many logs.
const SHARE_BYTES_MIN: u64 = 16 << 10;

impl Upkeep {
    /// Logs when another group's clock is further ahead than allowed, and when it no longer is
    /// (rule 15).
    pub fn watch_clocks(&self, instance: &Instance) {
        let own = instance.meta().server_id;
        let latest = |database: &Arc<Database>| {
            let commit = database.commit();
            commit.history.latest_stamp(|group| group != own)
        };
        let seen = instance.store.opened().map(latest).max().unwrap_or(0);
        let skew_ms = ms_of(seen).saturating_sub(wall_ms());
        let bound_ms = instance.config.read().max_clock_skew.as_millis() as u64;
        let before = self.skew_ms.swap(skew_ms, Ordering::Relaxed);
        if skew_ms > bound_ms && before <= bound_ms {
            tracing::error!(
                skew_ms,
                bound_ms,
                "a member's clock is ahead of this one by more than `max-clock-skew`; set the \
                 clocks right, its writes win over later ones until then"
            );
        } else if skew_ms <= bound_ms && before > bound_ms {
            tracing::info!(skew_ms, "clock skew is within its limit again");
        }
    }
}

/// Whether an optional checkpoint may begin. If its records were discarded later, a full resync would be needed.
pub(super) fn is_checkpoint_safe(instance: &Instance, database: &Database) -> bool {
    let may_be_discarded = database.committed() < database.last_record()
        && instance.meta().role == StoredRole::Waiting;
    instance.gate() == Gate::Open && !may_be_discarded
}

/// Starts a checkpoint in a separate thread, unless one is in progress or has just failed.
pub fn checkpoint(instance: &Instance, database: &Arc<Database>) {
    let point = instance.work(Task::Checkpoint).hold_point();
    if !database.is_ready_for_checkpoint() || !point.is_open() {
        return;
    }
    let is_short = instance.is_short_of_space();
    let writing = Arc::clone(database);
    let shared_point = point.clone();
    let started = std::thread::Builder::new()
        .name("tandem-checkpoint".to_owned())
        .spawn(move || {
            lower_priority();
            write_checkpoint(&writing, &shared_point, is_short);
        });
    if started.is_err() {
        write_checkpoint(database, point, is_short);
    }
}

/// Checkpoints of many databases, a few at a time.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    /// The databases that are left. Each thread holds a reference until it ends.
    queue: Arc<Mutex<VecDeque<Arc<Database>>>>,
}

impl Checkpoints {
    /// Number of threads. A small checkpoint spends most of its time waiting for syncs.
    const THREADS: usize = 4;

    pub(super) fn is_running(&self) -> bool {
        Arc::strong_count(&self.queue) > 1
    }

    /// Replaces the queue with these databases, which are checkpointed in order.
    pub(super) fn begin<'d>(
        &mut self,
        instance: &Instance,
        databases: impl Iterator<Item = &'d Arc<Database>>,
    ) {
        let point = instance.work(Task::Checkpoint).hold_point();
        let is_short = instance.is_short_of_space();
        let waiting = databases.filter(|one| one.is_ready_for_checkpoint());
        *self.queue.lock() = waiting.cloned().collect();
        for _ in Arc::strong_count(&self.queue)..=Self::THREADS {
            let queue = Arc::clone(&self.queue);
            let next = move || queue.lock().pop_front();
            let shared_point = point.clone();
            let thread = std::thread::Builder::new().name("tandem-checkpoint".to_owned());
            let started = thread.spawn(move || {
                lower_priority();
                std::iter::from_fn(next)
                    .for_each(|database| write_checkpoint(&database, &shared_point, is_short));
            });
            if started.is_err() {
                let first = self.queue.lock().pop_front();
                first.inspect(|database| write_checkpoint(database, point, is_short));
            }
        }
    }
}

impl Drop for Checkpoints {
    fn drop(&mut self) {
        self.queue.lock().clear();
    }
}

fn write_checkpoint(database: &Database, point: &HoldPoint, is_short: bool) {
    let Some(_step) = point.begin() else { return };
    if let Err(error) = database.advance_checkpoint(is_short) {
        tracing::warn!(
            error = &error as &dyn std::error::Error,
            database = database.number.0,
            "checkpoint failed, retrying"
        );
    }
}

/// Updates the free space and purges the logs up to `horizon`, the LSN from which receivers need
/// them.
pub fn tend_logs(instance: &Instance, horizon: &impl Fn(&Database) -> Lsn, keep: Retention) {
    shorten_logs(instance);
    let purge = instance.work(Task::Purge).begin();
    for database in instance.store.opened() {
        if database.log.is_full() && database.flush_all().is_ok() {
            tracing::info!(
                database = database.number.0,
                "log is writable again, accepting writes"
            );
        }
        // Log that is needed for recovery cannot be purged, so a short limit requires frequent
        // checkpoints.
        if keep.bytes_max > 0 && database.unsaved_log() > keep.bytes_max / 2 {
            checkpoint(instance, database);
        }
        if instance.is_short_of_space() {
            free_log(instance, database);
        }
        if purge.is_none() {
            continue;
        }
        match database.purge(horizon(database), keep) {
            Ok((0, _)) => {}
            Ok((segments, overrun)) => {
                tracing::info!(
                    database = database.number.0,
                    segments,
                    overrun,
                    "log purged"
                );
            }
            Err(error) => tracing::warn!(
                error = &error as &dyn std::error::Error,
                database = database.number.0,
                "log not purged"
            ),
        }
    }
}

/// Ends the segments of the longest logs and starts their checkpoints, while the volume still has room for that.
fn shorten_logs(instance: &Instance) {
    let Ok(space) = instance.store.space() else {
        return;
    };
    let databases = instance.store.opened();
    let logs: Vec<_> = databases.map(|it| (it, unpurgeable_bytes(it))).collect();
    let total: u64 = logs.iter().map(|(_, bytes)| bytes).sum();
    if total <= SEGMENT_BYTES_MIN.max(space.free_bytes / LARGE_PART) {
        return;
    }
    let is_urgent = total > space.free_bytes / 3;
    let least = SHARE_BYTES_MIN.max(total / logs.len() as u64);
    for (database, bytes) in logs {
        let may_begin = is_urgent || is_checkpoint_safe(instance, database);
        if bytes < least || !may_begin || !database.is_ready_for_checkpoint() {
            continue;
        }
        if segment_bytes(database) >= SHARE_BYTES_MIN && !database.log.is_full() {
            database.begin_segment();
        }
        checkpoint(instance, database);
    }
}

/// Returns the length of the log that stays until the segment has ended and a checkpoint has followed.
fn unpurgeable_bytes(database: &Database) -> u64 {
    database.unsaved_log().max(segment_bytes(database))
}

fn segment_bytes(database: &Database) -> u64 {
    database.commit().position().offset
}

/// Makes a log purgeable, for a full volume: ends its segment, and writes a checkpoint after it.
fn free_log(instance: &Instance, database: &Arc<Database>) {
    if segment_bytes(database) >= SEGMENT_BYTES_MIN && !database.log.is_full() {
        database.begin_segment();
        drop(database.sync());
    }
    let newest = database
        .log
        .segments()
        .last()
        .map_or(Lsn::ZERO, |it| it.base);
    if database.replay_from() < newest || database.has_shrunk() {
        checkpoint(instance, database);
    }
}
