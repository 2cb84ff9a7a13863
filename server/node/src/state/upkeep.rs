//! Controls the maintenance thread, and holds its measurements.

use super::compact_requests::CompactRequests;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::Duration;
use tandem_lock::{Condvar, Mutex};
use tandem_replication::backup::archive::Archived;
use tandem_replication::backup::downloads::Downloads;
use tandem_replication::links::heartbeats::HeartbeatCounts;

/// State of the maintenance thread.
#[derive(Debug, Default)]
pub struct Upkeep {
    stop: Mutex<bool>,
    signal: Condvar,
    stopped: Condvar,
    /// How far the latest timestamp of other groups is ahead of the wall clock, in milliseconds.
    pub skew_ms: AtomicU64,
    /// How far the instance's clock is ahead of the wall clock, in milliseconds.
    pub clock_ahead_ms: AtomicI64,
    /// Statistics of heartbeats.
    pub counts: HeartbeatCounts,
    /// The last report of the archiver.
    pub(crate) archived: Archived,
    /// The backups that a client can resume, until they expire.
    pub(crate) downloads: Downloads,
    pub(crate) compact_requests: CompactRequests,
}

impl Upkeep {
    pub fn stop(&self) {
        *self.stop.lock() = true;
        self.stopped.notify_all();
        self.signal.notify_one();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        *self.stop.lock()
    }

    /// Starts the next round now.
    pub fn wake(&self) {
        self.signal.notify_one();
    }

    /// Waits for this long, unless it is stopped. Returns false after `stop`.
    pub(crate) fn sleep(&self, duration: Duration) -> bool {
        let mut stop = self.stop.lock();
        self.stopped
            .wait_while_for(&mut stop, |stop| !*stop, duration);
        !*stop
    }

    /// Waits for the next round. Returns false after `stop`.
    pub fn rest(&self, period: Duration) -> bool {
        let mut stop = self.stop.lock();
        if !*stop {
            self.signal.wait_for(&mut stop, period);
        }
        !*stop
    }
}
