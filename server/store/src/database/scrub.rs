//! The scrub: reads all files of a database, to find damage before it matters.
//!
//! ```text
//! manifest, log   the state in memory is intact: a checkpoint makes the damaged file unnecessary
//! tree            marked as damaged: only another instance can replace it
//! ```

use std::sync::Arc;
use std::sync::atomic::Ordering;

use rustix::io::Errno;

use super::Database;
use crate::error::StoreError;
use crate::log::{LogReader, ReadError};
use crate::manifest::Manifest;
use crate::tree::Pace;

/// Bytes of log between two calls of the pace.
const STEP_BYTES: u64 = 256 << 10;

impl Database {
    /// Describes the damage that was found in the tree. Reads of the damaged part fail.
    pub fn damage(&self) -> Option<String> {
        self.cells.tree().damage()
    }

    /// Verifies the manifest, the tree and the log. Blocks for as long as `pace` says.
    pub fn scrub(&self, pace: &mut Pace<'_>) -> Result<(), StoreError> {
        let manifest = Manifest::load(&*self.disk, &self.directory);
        if matches!(manifest, Ok(Ok(None) | Err(_))) {
            tracing::error!(
                database = self.number,
                "the manifest is damaged, writing it again"
            );
            self.needs_checkpoint.store(true, Ordering::Release);
        }
        let tree = self.cells.tree().scrub(pace);
        // The error was transient, so the tree is not replaced. Only a restart applies the record that it lacks.
        if let Err(error) = self.check_complete()
            && self.damage().is_none()
        {
            self.log.give_up(&StoreError::from(error));
        }
        // With holes, the log is needed as it is, for their repair.
        if !self.has_holes() {
            self.scrub_log(pace);
        }
        Ok(tree?)
    }

    fn scrub_log(&self, pace: &mut Pace<'_>) {
        let (mut lsn, end) = (0, self.log.durable());
        loop {
            lsn = lsn.max(self.serve_from()).max(self.log.oldest_lsn());
            if lsn >= end {
                return;
            }
            let from = lsn;
            match self.read_step(&mut lsn, end) {
                Ok(()) => {}
                // The purge has overtaken the scrub.
                Err(_) if lsn < self.log.oldest_lsn() => {}
                Err(ReadError::Io { source, .. })
                    if Errno::from_io_error(&source) != Some(Errno::IO) =>
                {
                    return;
                }
                Err(error) => {
                    let error = &error as &dyn std::error::Error;
                    tracing::error!(
                        error,
                        database = self.number,
                        "the log is damaged, and no longer used up to there"
                    );
                    self.give_up_log_at(lsn);
                }
            }
            if pace((lsn - from) as usize).is_break() {
                return;
            }
        }
    }

    /// Reads a step of the log from `lsn` on, and advances `lsn` past the intact entries.
    fn read_step(&self, lsn: &mut u64, end: u64) -> Result<(), ReadError> {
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
