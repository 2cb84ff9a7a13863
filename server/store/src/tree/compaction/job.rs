//! Carries out one step: reads a range of keys from adjacent runs, and puts the newest rows into the oldest of them.
//!
//! ```text
//!              before                        after
//!              ├── step ──┤
//! newer   ▒▒▒▒▒▒▒▒ ▒▒▒▒▒▒▒▒▒▒▒▒▒      ▒▒▒▒▒░░░ ░░░░░░░░▒▒▒▒▒      ░ trimmed
//! oldest  ▒▒▒▒ ▒▒▒▒ ▒▒▒▒ ▒▒▒▒ ▒▒      ▒▒▒▒ ████ ████ ░░▒▒ ▒▒      █ new
//! ```

use std::ops::Range;

use lsm_tree::{Slice, TableId};

use crate::background::yield_core;
use crate::tree::files::Files;
use crate::tree::list::Cursor;
use crate::tree::newest_rows::NewestRows;
use crate::tree::piece::Piece;
use crate::tree::run_writer::{Kind, RunWriter};
use crate::tree::version::{Run, Unreadable, Version, is_hidden_by, key_range};

/// A step ends when it has read this many times its size, even if it has written little.
const READ_FACTOR: u64 = 3;
/// It also ends after a number of rows within these bounds, because a small row takes almost as long as a large one.
const ROWS_MIN: u64 = 1 << 18;
const ROWS_MAX: u64 = 1 << 20;
/// That number grows with the tree, because each step ends a table, and stores the list of all tables.
const ROWS_PER_LISTED_TABLE: u64 = 64;
/// Number of dropped rows between two calls of [`yield_core`].
const DROPPED_PER_PAUSE: u64 = 32;

/// A failed step, which has changed nothing.
pub(super) struct Failure {
    /// The table that could not be read, if that was the cause.
    pub(super) table: Option<TableId>,
    pub(super) source: lsm_tree::Error,
}

impl From<lsm_tree::Error> for Failure {
    fn from(source: lsm_tree::Error) -> Self {
        let table = None;
        Self { table, source }
    }
}

impl From<Unreadable> for Failure {
    fn from(Unreadable { table, source }: Unreadable) -> Self {
        let table = Some(table);
        Self { table, source }
    }
}

/// The reason for a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Task {
    /// Begins or continues a merge, which leaves one run in place of several.
    Merge,
    /// Removes all garbage from a range of all runs, and advances the cursor.
    Collect,
    /// Writes one whole piece again, without the rows that newer runs hide. This needs the least room.
    Rewrite,
}

/// A planned step.
#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) task: Task,
    /// Positions of the runs.
    pub(super) runs: Range<usize>,
    /// The step begins at the start of this range, and may stop before its end.
    pub(super) keys: Range<Slice>,
    pub(super) table_bytes: u64,
    /// The step writes as many tables as fit into this size, and at least one.
    pub(super) step_bytes: u64,
}

/// The work of a finished step.
pub(super) struct Work {
    /// Before compression.
    pub(super) read_bytes: u64,
    pub(super) written_bytes: u64,
}

/// The tables that replace a range.
struct Output {
    pieces: Vec<Piece>,
    keys: Range<Slice>,
    read_bytes: u64,
}

impl Job {
    /// Runs the step on the version for which it was planned. Only new runs may have been committed since.
    pub(super) fn run(&self, files: &Files, version: &Version) -> Result<Work, Failure> {
        let output = self.write(files, version)?;
        let work = Work {
            read_bytes: output.read_bytes,
            written_bytes: output.pieces.iter().map(|it| it.guide.file_bytes()).sum(),
        };
        let cursor = self.cursor_after(version, &output.keys.end);
        let runs = self.runs_after(version, output)?;
        let committed = files.commit(|current| {
            let count = current.runs.len() - version.runs.len();
            assert_eq!(
                current.runs[count].id, version.runs[0].id,
                "only compaction changes the existing runs"
            );
            let mut all = current.runs[..count].to_vec();
            all.extend(runs);
            Version::new(all, cursor)
        });
        committed.map_err(lsm_tree::Error::from)?;
        Ok(work)
    }

    fn write(&self, files: &Files, version: &Version) -> Result<Output, Failure> {
        let has_oldest = self.runs.end == version.runs.len();
        let kind = if has_oldest {
            Kind::Oldest
        } else {
            Kind::Merged
        };
        let is_rewrite = self.task == Task::Rewrite;
        let newer = &version.runs[..self.runs.start];
        let tables_max = (self.step_bytes / self.table_bytes).max(1);
        let listed_tables = version.tables().len() as u64;
        let rows_max = (listed_tables * ROWS_PER_LISTED_TABLE).clamp(ROWS_MIN, ROWS_MAX);
        let mut writer = RunWriter::new(files, kind, self.table_bytes);
        let mut rows = NewestRows::new(&version.runs[self.runs.clone()], self.keys.clone());
        let mut keys = self.keys.clone();
        let mut dropped = 0u64;
        while let Some(row) = rows.next().transpose()? {
            let is_garbage = (has_oldest && row.is_tombstone())
                || (is_rewrite && is_hidden_by(newer, &row.key.user_key));
            if is_garbage {
                dropped += 1;
                if dropped.is_multiple_of(DROPPED_PER_PAUSE) {
                    yield_core();
                }
            } else {
                writer.write(row)?;
            }
            let is_full = rows.read_rows() >= rows_max
                || writer.finished_bytes() >= tables_max * self.table_bytes
                || rows.read_bytes() >= READ_FACTOR * self.step_bytes;
            if is_full
                && !is_rewrite
                && let Some(next) = rows.next_key()
            {
                // The copy does not keep the block of the row in memory.
                keys.end = Slice::from(&**next);
                break;
            }
        }
        Ok(Output {
            pieces: writer.finish()?,
            keys,
            read_bytes: rows.read_bytes(),
        })
    }

    fn runs_after(&self, version: &Version, output: Output) -> Result<Vec<Run>, Unreadable> {
        let mut runs = version.runs.clone();
        let inputs = &mut runs[self.runs.clone()];
        let (target, newer) = inputs.split_last_mut().expect("a step has a run");
        for run in newer {
            run.replace(&output.keys, Vec::new())?;
            run.is_draining |= self.task == Task::Merge;
        }
        target.replace(&output.keys, output.pieces)?;
        Ok(runs)
    }

    fn cursor_after(&self, version: &Version, end: &Slice) -> Cursor {
        let before = &version.cursor;
        let is_at_end = key_range(&version.runs).is_none_or(|all| *end >= all.end);
        match self.task {
            Task::Merge | Task::Rewrite => before.clone(),
            Task::Collect if is_at_end => Cursor::default(),
            Task::Collect => Cursor {
                key: end.clone(),
                is_requested: before.is_requested,
            },
        }
    }
}
