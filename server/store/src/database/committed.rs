//! The commit point: how much of the log a majority of the group has. It exists only in quorum mode.
//!
//! ```text
//! ├──────────────────────────────┼───────────────┼──────┤
//!                            committed      last_record  head
//! ```
//!
//! Records after the commit point may be [discarded](super::rewind), so nothing outside the group may see them.

use super::Database;
use crate::lsn::Lsn;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Interval at which a waiting thread looks at the commit point.
const POLL_PERIOD: Duration = Duration::from_millis(1);

impl Database {
    /// Returns an LSN that covers every record whose effects a reader may have seen.
    #[inline]
    pub fn last_record(&self) -> Lsn {
        self.point.last_record.load(Ordering::Acquire)
    }

    /// Returns the LSN up to which the log is committed; `Lsn::MAX` outside quorum mode.
    #[inline]
    pub fn committed(&self) -> Lsn {
        if self.point.is_tracked.load(Ordering::Acquire) {
            self.point.committed.load(Ordering::Acquire)
        } else {
            Lsn::MAX
        }
    }

    /// Whether all writes to a key are committed, including those that a reader has just seen.
    #[inline]
    pub fn is_key_committed(&self, key: &[u8]) -> bool {
        self.point.last_of(key) <= self.committed()
    }

    /// Returns the LSN up to which the log may be sent out of the group.
    pub fn committed_log(&self) -> Lsn {
        let (written, committed) = (self.log.written(), self.committed());
        if committed >= self.last_record() {
            written
        } else {
            written.min(committed)
        }
    }

    /// Raises the commit point. Returns whether it has moved.
    pub fn commit_up_to(&self, lsn: Lsn) -> bool {
        self.point.committed.fetch_max(lsn, Ordering::AcqRel) < lsn
    }

    pub(crate) fn track_commits(&self, is_tracked: bool) {
        let _commit = self.commit();
        self.point.track(is_tracked);
    }

    /// Blocks until an LSN is committed, for at most `timeout` and only while `goes_on` holds. Returns whether it is.
    pub fn await_committed(&self, lsn: Lsn, timeout: Duration, goes_on: impl Fn() -> bool) -> bool {
        let begun = Instant::now();
        while self.committed() < lsn {
            if begun.elapsed() >= timeout || !goes_on() {
                return false;
            }
            std::thread::sleep(POLL_PERIOD);
        }
        true
    }

    /// Waits until the records so far are committed, so that a checkpoint does not prevent a rewind. The wait is
    /// bounded: a majority may depend on this checkpoint, if a voter needs memory to catch up.
    pub(super) fn await_commit(&self) {
        self.await_committed(self.last_record(), self.options.commit_wait, || true);
    }
}
