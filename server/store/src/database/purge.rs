//! Purges old segments. Those that recovery needs always stay, and those that receivers need stay up to a size limit.

use super::Database;
use crate::error::StoreError;
use crate::log::SegmentInfo;
use crate::lsn::Lsn;
use std::sync::atomic::Ordering;
use std::time::SystemTime;
use tandem_merge::VersionVector;

/// Number of segments that are kept regardless of their age, as in Pika.
const OLD_SEGMENTS_MIN: usize = 10;

/// Limits on the retained log.
#[derive(Debug, Clone, Copy, Default)]
pub struct Retention {
    /// Number of segments to keep (`expire-logs-nums`), unless they are old.
    pub segments_min: usize,
    /// Segments last written before this time (`expire-logs-days`) are purged despite `segments_min`, as long as 10
    /// remain. `None` disables this.
    pub old_before: Option<SystemTime>,
    /// Size of the log above which segments are purged even if receivers need them. 0 means no limit.
    pub bytes_max: u64,
}

impl Database {
    /// Purges the segments before both the last checkpoint and `horizon`, within the limits of `keep`. `horizon` is the
    /// LSN from which the slowest receiver needs the log. A database with holes purges nothing (rule 7). Returns the
    /// number of purged segments, and whether a receiver needed any of them.
    pub fn purge(&self, horizon: Lsn, keep: Retention) -> Result<(usize, bool), StoreError> {
        if self.has_holes() {
            return Ok((0, false));
        }
        let (mut removed, mut overrun) = (0, false);
        loop {
            let segments = self.log.segments();
            let (Some(oldest), Some(next)) = (segments.first(), segments.get(1)) else {
                break;
            };
            let over =
                keep.bytes_max > 0 && self.log.written().bytes_since(next.base) > keep.bytes_max;
            let pinned = next.base > self.pin.load(Ordering::Acquire);
            // The head of the next segment may not be synced yet: without it a power loss would leave no
            // log at all.
            let is_begun = next.base < self.log.synced();
            if pinned || next.base > self.replay_from() || !is_begun {
                break;
            }
            // A scan needs the log from its start on, and a backup has no reservation.
            let spare = next.base <= horizon
                && self.scans.load(Ordering::Acquire) == 0
                && (segments.len() > keep.segments_min || self.is_old(&segments, keep)?);
            if !(spare || over) {
                break;
            }
            overrun |= !spare && next.base > horizon;
            // The version vectors in discarded log do not describe the current state.
            if next.base >= self.serve_from() {
                self.commit.lock().raise_base(&next.vv);
            }
            self.log
                .remove_oldest(oldest.number)
                .map_err(StoreError::io("remove a log segment"))?;
            removed += 1;
        }
        Ok((removed, overrun))
    }

    /// Returns the LSN from which a receiver with this version vector needs the log, or `None` if the log no longer has
    /// all the records that it lacks.
    pub fn needed_from(&self, held: &VersionVector) -> Option<Lsn> {
        let can_serve = self.commit.lock().history.can_serve(held);
        let start = || self.log.start_for(|vv| vv.reached_by(held));
        can_serve.then(|| start().max(self.serve_from()))
    }

    /// Whether the oldest of these segments may be purged for its age.
    fn is_old(&self, segments: &[SegmentInfo], keep: Retention) -> Result<bool, StoreError> {
        let (Some(oldest), Some(before)) = (segments.first(), keep.old_before) else {
            return Ok(false);
        };
        if segments.len() <= OLD_SEGMENTS_MIN {
            return Ok(false);
        }
        let modified = self.log.modified(oldest.number);
        let modified = modified.map_err(StoreError::io("ask for the age of a log segment"))?;
        Ok(modified.is_some_and(|modified| modified < before))
    }
}
