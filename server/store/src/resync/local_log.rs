//! Replays the local log into the side, until that has caught up with the state in use.
//!
//! The replay proceeds in *rounds*, each up to the end that the log had when it began. [`Pace`] makes them shorter.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use tandem_merge::RecordHeader;

use super::pace::{Pace, Sample, WINDOW};
use super::side::Side;
use crate::database::Database;
use crate::error::{ResyncError, StoreError};
use crate::log::{Class, LogReader};
use crate::lsn::Lsn;

/// Bytes of log that may remain to be replayed while clients are paused.
pub(super) const NEAR_BYTES: u64 = 64 << 10;
/// Bytes of records after which the pace is reviewed.
const SLICE_BYTES: usize = 256 << 10;

/// The start of the window in which the pace is measured.
struct Window {
    begun: Instant,
    written: Lsn,
    replayed: Lsn,
    has_caught_up: bool,
}

/// A place in the local log.
pub(super) struct LocalLog {
    database: Arc<Database>,
    reader: LogReader,
    round_end: Lsn,
    pace: Pace,
    window: Option<Window>,
}

impl LocalLog {
    /// Begins at an LSN from which the log is pinned.
    pub(super) fn open(database: &Arc<Database>, lsn: Lsn) -> Result<Self, StoreError> {
        database.pin.store(lsn, Ordering::Release);
        database.flush_all()?;
        let reader = LogReader::open(Arc::clone(&database.log), lsn);
        Ok(Self {
            database: Arc::clone(database),
            reader: reader.map_err(ResyncError::ReadLog)?,
            round_end: Lsn::ZERO,
            pace: Pace::default(),
            window: None,
        })
    }

    /// Returns the LSN of the next entry.
    pub(super) fn lsn(&self) -> Lsn {
        self.reader.lsn()
    }

    /// Begins the next round.
    pub(super) fn extend_round(&mut self) {
        self.round_end = self.database.log.written();
    }

    /// Whether the round has entries left.
    pub(super) fn has_backlog(&self) -> bool {
        self.lsn() < self.round_end
    }

    /// Returns the size of the log that was not replayed yet.
    pub(super) fn lag_bytes(&self) -> u64 {
        self.database.log.written().bytes_since(self.lsn())
    }

    /// Whether so little is left that clients can wait for it. If not, the next round begins.
    pub(super) fn is_near_end(&mut self) -> bool {
        let is_near = self.lag_bytes() <= NEAR_BYTES;
        if !is_near {
            self.extend_round();
        }
        is_near
    }

    /// Replays at least this many bytes of writes, or the rest of the round, and releases that part of the log.
    pub(super) fn step(&mut self, side: &mut Side, bytes: usize) -> Result<(), StoreError> {
        if !self.replay(side, self.round_end, bytes)? {
            // The round may end within an entry that is only partly written.
            self.round_end = self.lsn();
        }
        self.database.pin.store(self.lsn(), Ordering::Release);
        Ok(())
    }

    /// Writes the log, and replays it to its end. Returns the number of bytes replayed.
    pub(super) fn replay_all(&mut self, side: &mut Side) -> Result<u64, StoreError> {
        self.database.flush_all()?;
        let (from, end) = (self.lsn(), self.database.log.written());
        while self.replay(side, end, SLICE_BYTES)? {}
        Ok(self.lsn() - from)
    }

    /// Returns whether entries may be left before `end`.
    fn replay(&mut self, side: &mut Side, end: Lsn, mut bytes: usize) -> Result<bool, StoreError> {
        let database = &*self.database;
        let mut has_more = true;
        while bytes > 0 {
            let Some(entry) = self.reader.next(end).map_err(ResyncError::ReadLog)? else {
                has_more = false;
                break;
            };
            if entry.class != Class::Record {
                continue;
            }
            let (header, effects) = RecordHeader::decode(entry.payload)?;
            side.record(database, &header, effects)?;
            // The steps of a merge are long, and cost almost nothing.
            let cost = entry.payload.len() - header.merge_step.len();
            side.bound_memory(database, cost)?;
            bytes = bytes.saturating_sub(cost);
        }
        self.review_pace();
        Ok(has_more)
    }

    /// Starts to measure the pace again, after time in which the replay could not run.
    pub(super) fn restart_window(&mut self) {
        self.window = None;
    }

    fn review_pace(&mut self) {
        let (written, replayed) = (self.database.log.written(), self.lsn());
        let fresh = || Window {
            begun: Instant::now(),
            written,
            replayed,
            has_caught_up: false,
        };
        let window = self.window.get_or_insert_with(fresh);
        window.has_caught_up |= written.bytes_since(replayed) <= NEAR_BYTES;
        let elapsed = window.begun.elapsed();
        if elapsed < WINDOW {
            return;
        }
        let rate_max = self.pace.observe(Sample {
            elapsed,
            written_bytes: written.bytes_since(window.written),
            replayed_bytes: replayed.bytes_since(window.replayed),
            has_caught_up: window.has_caught_up,
        });
        self.database.catch_up_rate.store(rate_max);
        *window = fresh();
    }
}
