//! Compaction, which keeps reads cheap and the size on disk bounded.
//!
//! Each step replaces one range of keys in some adjacent runs, and commits a version. Its size is bounded in bytes, and
//! the stored list has all that the next step needs, so a restart loses at most one step.
//!
//! ```text
//! garbage ─▶ plan ─▶ job ─▶ new version
//!   tiers ─▶  │
//!             └─▶ pace: the write rate that compaction can follow
//! ```
//!
//! The pieces of work that are due take turns, so that new runs are merged during a long merge of old ones.

mod churn;
mod garbage;
mod job;
mod pace;
mod plan;
#[cfg(test)]
mod tests;
mod tiers;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use lsm_tree::TableId;
use tandem_lock::{Mutex, order};

use super::error::TreeError;
use super::files::Files;
use super::health::Health;
use super::list::Cursor;
use super::version::{Run, Version};
use crate::disk::Space;
use churn::Churn;
use garbage::Samples;
use job::{Failure, Job, Task};
use pace::{Backlog, Pace};
use plan::{Obstacle, Situation, spared_bytes_max};

/// Pause after a failed step.
const RETRY_PAUSE: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 5 });
/// Time after which an unchanged tree is planned again, because the free space may have changed.
const REVIEW_PAUSE: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 1 });
/// Least excess of garbage that slows writers down on a volume with room.
const SLACK_BYTES_MIN: u64 = 64 << 20;

/// The state of a tree's compaction. Its counts begin when the tree is opened or replaced.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CompactionReport {
    /// Number of sorted runs that a lookup may have to search.
    pub runs: u64,
    /// Number of table files.
    pub tables: u64,
    /// Estimated size of the overwritten and deleted rows.
    pub garbage_bytes: u64,
    /// Estimated size of the rows that must be read until no step is due.
    pub pending_bytes: u64,
    /// Size of the tables that the steps have written.
    pub written_bytes: u64,
    /// Number of finished steps.
    pub steps: u64,
    /// Duration of the longest step.
    pub longest_step: Duration,
    /// Whether a requested pass over the whole tree is in progress.
    pub is_requested: bool,
}

/// The compaction of one tree.
#[derive(Default)]
pub(super) struct Scheduler {
    /// Held during a step.
    progress: Mutex<Progress, order::Compaction>,
    published: Mutex<Published, order::Innermost>,
    /// Number of pages that were written since the tree was opened.
    new_pages: AtomicU64,
}

/// The state between two steps. A restart loses nothing of value with it.
#[derive(Default)]
struct Progress {
    samples: Samples,
    /// Tables that could not be read. The others are compacted without them.
    damaged: BTreeSet<TableId>,
    pace: Pace,
    churn: Churn,
    turn: usize,
    rest: Option<Rest>,
}

/// A reason not to plan.
enum Rest {
    /// No step was due or possible for this version.
    Idle(Weak<Version>, Instant),
    Failed(Instant),
}

impl Rest {
    fn is_over(&self, current: &Arc<Version>) -> bool {
        match self {
            Self::Idle(version, since) => {
                version.as_ptr() != Arc::as_ptr(current) || since.elapsed() >= REVIEW_PAUSE
            }
            Self::Failed(since) => since.elapsed() >= RETRY_PAUSE,
        }
    }
}

/// The part of the state that other threads read.
#[derive(Default)]
struct Published {
    report: CompactionReport,
    write_rate_max: Option<u64>,
    /// The reason why compaction is due but cannot run.
    stall: Option<String>,
}

impl Scheduler {
    /// Runs the next step, and returns whether there was one.
    pub(super) fn step(
        &self,
        files: &Files,
        health: &Health,
        space: impl FnOnce() -> Space,
    ) -> Result<bool, TreeError> {
        let mut progress = self.progress.lock();
        let version = files.version();
        if progress
            .rest
            .as_ref()
            .is_some_and(|rest| !rest.is_over(&version))
        {
            return Ok(false);
        }
        if health.damage().is_none() {
            progress.damaged.clear();
        }
        progress.samples.update(&version);
        let space = space();
        let new_pages = self.new_pages.load(Ordering::Relaxed);
        let spared_bytes = if progress.churn.goes_on(new_pages, Instant::now()) {
            spared_bytes_max(files, &version, space)
        } else {
            0
        };
        progress.samples.spare(spared_bytes);
        let due = self.plan(&progress, files, &version, space);
        let jobs: Vec<&Job> = due.iter().flatten().collect();
        if jobs.is_empty() {
            progress.rest = Some(Rest::Idle(Arc::downgrade(&version), Instant::now()));
            let obstacle = due.into_iter().find_map(Result::err);
            self.note_stall(files, obstacle.map(describe));
            return Ok(false);
        }
        progress.rest = None;
        progress.turn += 1;
        let job = jobs[progress.turn % jobs.len()];
        if let Err(Failure { table, source }) = self.run(job, &mut progress, files, &version) {
            let error = health.error("compact", source);
            match table {
                Some(table) if error.marks_tree() => {
                    progress.damaged.insert(table);
                }
                _ => {
                    progress.rest = Some(Rest::Failed(Instant::now()));
                    self.note_stall(files, Some(error.describe()));
                }
            }
            return Err(error);
        }
        if due.iter().all(Result::is_ok) {
            self.note_stall(files, None);
        }
        files.release(version);
        Ok(true)
    }

    /// Returns the work that is due, and publishes the backlog.
    fn plan(
        &self,
        progress: &Progress,
        files: &Files,
        version: &Version,
        space: Space,
    ) -> Vec<Result<Job, Obstacle>> {
        let situation = Situation::new(files, version, &progress.samples, &progress.damaged, space);
        let pending_bytes = situation.pending_bytes();
        let newest_bytes = version.runs.first().map_or(0, Run::bytes);
        let backlog = Backlog {
            runs: version.runs.len(),
            amounts: situation.amounts,
            garbage_bytes_max: situation.garbage_bytes_max,
            slack_bytes: newest_bytes.max(SLACK_BYTES_MIN).min(space.free_bytes / 8),
        };
        let mut published = self.published.lock();
        published.report.garbage_bytes = situation.amounts.garbage() + situation.amounts.spared;
        published.report.pending_bytes = pending_bytes;
        published.write_rate_max = progress.pace.write_rate_max(backlog);
        drop(published);
        situation.plan()
    }

    fn run(
        &self,
        job: &Job,
        progress: &mut Progress,
        files: &Files,
        version: &Version,
    ) -> Result<(), Failure> {
        let begun = Instant::now();
        let work = job.run(files, version)?;
        let took = begun.elapsed();
        tracing::debug!(
            task = ?job.task,
            runs = job.runs.len(),
            read_bytes = work.read_bytes,
            written_bytes = work.written_bytes,
            elapsed_ms = took.as_millis(),
            "compaction step"
        );
        if job.task == Task::Rewrite {
            progress.samples.note_rewrite();
        }
        progress.pace.note(work.read_bytes, took);
        let report = &mut self.published.lock().report;
        report.steps += 1;
        report.written_bytes += work.written_bytes;
        report.longest_step = report.longest_step.max(took);
        Ok(())
    }

    fn note_stall(&self, files: &Files, stall: Option<String>) {
        let directory = files.directory.display();
        let before = std::mem::replace(&mut self.published.lock().stall, stall.clone());
        match (before, stall) {
            (None, Some(reason)) => tracing::error!(
                reason,
                %directory,
                runs = files.version().runs.len(),
                "compaction is stalled, so reads get slower and old values keep their space"
            ),
            (Some(_), None) => tracing::info!(%directory, "compaction has resumed"),
            _ => {}
        }
    }

    pub(super) fn note_page(&self) {
        self.new_pages.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits for the step in progress, and prevents others while the result lives.
    pub(super) fn pause(&self) -> impl Sized {
        self.progress.lock()
    }

    /// Stores the request for a pass over the whole tree. Waits for the step in progress.
    pub(super) fn request(&self, files: &Files) -> std::io::Result<()> {
        let _no_step = self.progress.lock();
        let cursor = Cursor {
            is_requested: true,
            ..Cursor::default()
        };
        files.commit(|version| Version::new(version.runs.clone(), cursor))
    }

    pub(super) fn report(&self, version: &Version) -> CompactionReport {
        CompactionReport {
            runs: version.runs.len() as u64,
            tables: version.tables().len() as u64,
            is_requested: version.cursor.is_requested,
            ..self.published.lock().report
        }
    }

    pub(super) fn stall(&self) -> Option<String> {
        self.published.lock().stall.clone()
    }

    /// Returns no limit during a stall, because waiting is then of no use.
    pub(super) fn write_rate_max(&self) -> Option<u64> {
        let published = self.published.lock();
        match published.stall {
            Some(_) => None,
            None => published.write_rate_max,
        }
    }
}

fn describe(obstacle: Obstacle) -> String {
    let reason = match obstacle {
        Obstacle::Room => "the volume has too little free space",
        Obstacle::Damage => "a data file is damaged",
    };
    reason.to_owned()
}
