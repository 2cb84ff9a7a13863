//! The scrub: reads all files of a database, to find damage before it matters.
//!
//! ```text
//! manifest, log   the state in memory is intact: a checkpoint makes the damaged file unnecessary
//! tree            marked as damaged: a repair or a refill replaces the table
//! ```

use crate::lsn::Lsn;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::Database;
use crate::error::StoreError;
use crate::log::{LogReader, ReadError};

/// Bytes of log between two calls of the pace.
const STEP_BYTES: u64 = 256 << 10;

/// The place at which the scrub of a database continues.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScrubStage {
    /// The manifest and the tree, which stores its own progress.
    #[default]
    Tree,
    /// The log.
    Log {
        /// LSN of the next entry.
        lsn: u64,
        /// LSN at which the pass ends.
        end: u64,
    },
}

/// Is told the stage after each read and its size, and waits to limit the rate. It can end the scrub.
type StagePace<'p> = dyn FnMut(ScrubStage, usize) -> ControlFlow<()> + 'p;

impl Database {
    /// Describes the damage that was found in the tree. Reads of the damaged part fail.
    pub fn damage(&self) -> Option<String> {
        self.cells.tree().damage()
    }

    /// Verifies the manifest, the tree and the log, from a stage on. Blocks for as long as `pace` says, and breaks if
    /// that does.
    pub fn scrub(&self, from: ScrubStage, pace: &mut StagePace<'_>) -> ControlFlow<()> {
        if let ScrubStage::Log { lsn, end } = from {
            return self.scrub_log(Lsn(lsn), Lsn(end).min(self.log.synced()), pace);
        }
        self.scrub_manifest();
        self.scrub_tree(pace)?;
        self.scrub_log(Lsn::ZERO, self.log.synced(), pace)
    }

    fn scrub_manifest(&self) {
        if matches!(self.load_manifest(), Ok(None)) {
            tracing::error!(
                database = self.number.0,
                "the manifest is damaged, writing it again"
            );
            self.needs_checkpoint.store(true, Ordering::Release);
        }
    }

    fn scrub_tree(&self, pace: &mut StagePace<'_>) -> ControlFlow<()> {
        let tree = self.cells.tree();
        match tree.scrub(&mut |bytes| pace(ScrubStage::Tree, bytes)) {
            Ok(flow) => flow?,
            Err(error) => {
                // Damage is logged where it is found.
                let error = &error as &dyn std::error::Error;
                tracing::debug!(error, database = self.number.0, "scrub failed");
            }
        }
        // The error was transient, so the tree is not replaced. Only a restart applies the record that it lacks.
        if let Err(error) = self.check_complete()
            && self.damage().is_none()
        {
            self.log.give_up(&StoreError::from(error));
        }
        ControlFlow::Continue(())
    }

    fn scrub_log(&self, mut lsn: Lsn, end: Lsn, pace: &mut StagePace<'_>) -> ControlFlow<()> {
        // With holes, the log is needed as it is, for their repair.
        if self.has_holes() {
            return ControlFlow::Continue(());
        }
        loop {
            lsn = lsn.max(self.serve_from()).max(self.log.oldest_lsn());
            if lsn >= end {
                return ControlFlow::Continue(());
            }
            let from = lsn;
            match self.verify_step(&mut lsn, end) {
                Ok(()) => {}
                // The purge has overtaken the scrub.
                Err(_) if lsn < self.log.oldest_lsn() => {}
                Err(ReadError::Io { source, .. })
                    if Errno::from_io_error(&source) != Some(Errno::IO) =>
                {
                    return ControlFlow::Continue(());
                }
                Err(error) => {
                    let error = &error as &dyn std::error::Error;
                    tracing::error!(
                        error,
                        database = self.number.0,
                        "the log is damaged, and no longer used up to there"
                    );
                    self.give_up_log_at(lsn);
                }
            }
            pace(
                ScrubStage::Log {
                    lsn: lsn.0,
                    end: end.0,
                },
                lsn.bytes_since(from) as usize,
            )?;
        }
    }

    /// Like [`read_step`](Self::read_step), but confirms an error by reading from the beginning of the segment. A
    /// stored LSN can be inside an entry, if the log was cut and has grown again.
    fn verify_step(&self, lsn: &mut Lsn, end: Lsn) -> Result<(), ReadError> {
        if self.read_step(lsn, end).is_ok() {
            return Ok(());
        }
        let suspect = *lsn;
        let bases = self.log.segments().into_iter().map(|info| info.base);
        let base = bases.filter(|base| *base <= suspect).max();
        *lsn = base.unwrap_or(suspect).max(self.serve_from());
        while *lsn <= suspect && *lsn < end {
            self.read_step(lsn, end)?;
        }
        Ok(())
    }

    /// Reads a step of the log from `lsn` on, and advances `lsn` past the intact entries.
    fn read_step(&self, lsn: &mut Lsn, end: Lsn) -> Result<(), ReadError> {
        let goal = *lsn + STEP_BYTES;
        let mut reader = LogReader::open(Arc::clone(&self.log), *lsn)?;
        while *lsn < goal {
            let Some(entry) = reader.next(end)? else {
                *lsn = end;
                break;
            };
            *lsn = entry.end;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
