//! Reads the log of the system database for an archive. Its records are not archived, only the [edits](super::Edit)
//! that the caller finds in them. Unlike a gap in the data, a gap here does not end the archive.

use super::error::BackupError;
use crate::reservations::Frontier;
use std::sync::Arc;
use tandem_merge::{Dot, RecordHeader, Stamp};
use tandem_store::Database;
use tandem_store::log::{Class, LogReader};

/// Bytes of the log that one step reads.
const STEP_BYTES: u64 = 8 << 20;

/// A reader of the system database.
#[derive(Debug, Default)]
pub struct SystemTail {
    /// The records that were read; `None` if they are unknown.
    pub held: Option<Frontier>,
    reader: Option<LogReader>,
}

impl SystemTail {
    /// Continues after these records.
    pub fn resume(&mut self, held: Option<Frontier>) {
        let is_same = |(own, new): (&Frontier, &Frontier)| new.lacks(own) == 0;
        if !self.held.as_ref().zip(held.as_ref()).is_some_and(is_same) {
            self.reader = None;
        }
        self.held = held;
    }

    /// Passes the time and the effects of the next committed records to `each`. Returns whether the log had no others.
    /// Returns `None`, and continues at the end of the log, if records are missing.
    pub fn step(
        &mut self,
        system: Option<&Database>,
        each: impl FnMut(Stamp, &[u8]) -> Result<(), BackupError>,
    ) -> Option<bool> {
        let Some(system) = system else {
            self.held.get_or_insert_default();
            return Some(true);
        };
        let is_complete = self.read(system, each).ok().flatten();
        if is_complete.is_none() {
            self.reader = None;
            self.held
                .get_or_insert_default()
                .join(&Frontier::of(system));
        }
        is_complete
    }

    fn read(
        &mut self,
        system: &Database,
        mut each: impl FnMut(Stamp, &[u8]) -> Result<(), BackupError>,
    ) -> Result<Option<bool>, BackupError> {
        let Some(frontier) = &mut self.held else {
            return Ok(None);
        };
        let end = system.last_record();
        system.flush_all()?;
        let limit = system.committed_log();
        let origins = system.commit().history.origins.clone();
        let mut held = frontier.vector(&origins);
        let Some(start) = system.needed_from(&held) else {
            return Ok(None);
        };
        let reader = match &mut self.reader {
            Some(reader) => reader,
            none => none.insert(LogReader::open(Arc::clone(&system.log), start)?),
        };
        let stop = limit.min(reader.lsn() + STEP_BYTES);
        while reader.lsn() < stop
            && let Some(entry) = reader.next(limit)?
        {
            if entry.class != Class::Record {
                continue;
            }
            let (header, effects) = RecordHeader::decode(entry.payload)?;
            let (origin, sequence) = (header.origin, header.sequence);
            if held.covers(Dot { origin, sequence }) {
                continue;
            }
            if sequence != held.high(origin) + 1 {
                return Ok(None);
            }
            held.raise(origin, sequence);
            each(header.stamp, effects)?;
        }
        reader.rest();
        frontier.join(&Frontier::new(&held, &origins));
        Ok(Some(reader.lsn() >= end))
    }
}
