//! Merges adjacent runs into one, in steps. Each step writes about one table, and commits a version.
//!
//! ```text
//!                  done ▼
//! output    ████ ████ ██
//! input                ░░▒▒▒▒▒▒ ▒▒▒▒        ░ rows that the output hides
//! input               ░░░▒ ▒▒▒▒ ▒▒▒▒ ▒▒▒▒
//! ```
//!
//! The output is a run directly above its inputs, and an input loses each table that is done. So every version is a
//! valid tree, and the merge needs room for only one table of each input, and one of its own.

use lsm_tree::Slice;

use super::files::Files;
use super::guide::Guide;
use super::newest_rows::{Extent, NewestRows};
use super::run_writer::{Kind, RunWriter};
use super::version::{Run, RunId, Version};
use std::ops::Range;
use std::sync::Arc;

/// A step ends when it has read this many times the size of a table, even if it has written little.
const READ_FACTOR: u64 = 8;

/// A failed step, which has changed nothing.
pub(super) struct Failure {
    /// The input that could not be read, if that was the cause.
    pub(super) run: Option<RunId>,
    pub(super) source: lsm_tree::Error,
}

impl<E: Into<lsm_tree::Error>> From<E> for Failure {
    fn from(source: E) -> Self {
        Self {
            run: None,
            source: source.into(),
        }
    }
}

/// Whether a merge needs another step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    Unfinished,
    Finished,
}

/// A merge in progress.
pub(super) struct Merge {
    inputs: Vec<RunId>,
    output: RunId,
    kind: Kind,
    /// The last key of the last committed step.
    done: Option<Slice>,
    /// The rows after `done`. `None` before the first step, and after a failed one.
    rows: Option<NewestRows>,
    /// For a merge of all runs, the part of the estimate of replaced rows that it has yet to remove.
    replaced_bytes: Option<u64>,
}

/// The result of one step.
struct Step {
    tables: Vec<Arc<Guide>>,
    /// The last key that was read. `None` if the inputs have ended.
    done: Option<Slice>,
    hidden_bytes: u64,
}

impl Merge {
    pub(super) fn new(files: &Files, version: &Version, runs: Range<usize>) -> Self {
        let has_oldest = runs.end == version.runs.len();
        let has_all = has_oldest && runs.start == 0;
        Self {
            inputs: version.runs[runs].iter().map(|run| run.id).collect(),
            output: files.new_run(),
            kind: if has_oldest {
                Kind::Oldest
            } else {
                Kind::Merged
            },
            done: None,
            rows: None,
            replaced_bytes: has_all.then_some(version.replaced_bytes),
        }
    }

    pub(super) fn output(&self) -> RunId {
        self.output
    }

    /// Whether a run is an input or the output.
    pub(super) fn involves(&self, run: RunId) -> bool {
        run == self.output || self.inputs.contains(&run)
    }

    /// Writes and commits the next table. A failed step can be repeated.
    pub(super) fn step(&mut self, files: &Files, table_bytes: u64) -> Result<Progress, Failure> {
        let mut rows = self.rows.take().unwrap_or_else(|| {
            let version = files.version();
            let inputs = (version.runs.iter()).filter(|run| self.inputs.contains(&run.id));
            NewestRows::new(inputs, Extent::Rest(self.done.clone()))
        });
        let step = self.write(files, &mut rows, table_bytes)?;
        let removed_bytes = match self.replaced_bytes {
            Some(rest) if step.done.is_none() => rest,
            Some(rest) => rest.min(step.hidden_bytes),
            None => step.hidden_bytes,
        };
        files.commit(|version| {
            let replaced_bytes = version.replaced_bytes.saturating_sub(removed_bytes);
            Version::new(self.runs_after(version, &step), replaced_bytes)
        })?;
        if step.done.is_none() {
            return Ok(Progress::Finished);
        }
        self.replaced_bytes = self.replaced_bytes.map(|rest| rest - removed_bytes);
        self.done = step.done;
        self.rows = Some(rows);
        Ok(Progress::Unfinished)
    }

    fn write(
        &self,
        files: &Files,
        rows: &mut NewestRows,
        table_bytes: u64,
    ) -> Result<Step, Failure> {
        let mut writer = RunWriter::new(files, self.kind, table_bytes);
        let mut read_bytes = 0;
        let mut hidden_bytes = 0;
        let mut done = None;
        while let Some(newest) = rows.next() {
            let newest = newest.map_err(|error| Failure {
                run: Some(error.run),
                source: error.source,
            })?;
            let key = newest.row.key.user_key.clone();
            hidden_bytes += newest.hidden_bytes;
            read_bytes += newest.hidden_bytes + (key.len() + newest.row.value.len()) as u64;
            // A value in a longer table outlives the table of its tombstone, and would reappear.
            let is_needed = !newest.row.is_tombstone()
                || self.kind != Kind::Oldest
                || newest.hides_longer_table;
            if is_needed {
                writer.write(newest.row)?;
            }
            if writer.has_full_table() || read_bytes >= READ_FACTOR * table_bytes {
                done = (!rows.has_ended()).then_some(key);
                break;
            }
        }
        Ok(Step {
            tables: writer.finish()?,
            done,
            hidden_bytes,
        })
    }

    fn runs_after(&self, version: &Version, step: &Step) -> Vec<Run> {
        let mut runs = version.runs.clone();
        let first = runs.iter().position(|run| self.involves(run.id));
        let first = first.expect("only its merge removes an input");
        if runs[first].id != self.output {
            let output = Run {
                id: self.output,
                tables: Vec::new(),
            };
            runs.insert(first, output);
        }
        runs[first].tables.extend_from_slice(&step.tables);
        let has_more = |table: &Arc<Guide>| {
            let done = step.done.as_ref();
            done.is_some_and(|done| table.last_key() > done)
        };
        for input in runs.iter_mut().filter(|run| self.inputs.contains(&run.id)) {
            input.tables.retain(has_more);
        }
        runs
    }
}
