//! Durations and results of the checkpoints that clients request. Only one runs at a time.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// Statistics of requested checkpoints.
#[derive(Debug, Default)]
pub struct Saves {
    count: AtomicU64,
    /// Unix milliseconds at which the current one began; 0 if none is running.
    begun_ms: AtomicU64,
    last_ms: AtomicU64,
    has_failed: AtomicBool,
}

impl Saves {
    pub fn begin(&self, now_ms: u64) {
        self.begun_ms.store(now_ms, Relaxed);
    }

    pub fn end(&self, now_ms: u64, has_failed: bool) {
        let begun_ms = self.begun_ms.swap(0, Relaxed);
        self.last_ms.store(now_ms.saturating_sub(begun_ms), Relaxed);
        self.has_failed.store(has_failed, Relaxed);
        self.count.fetch_add(1, Relaxed);
    }

    /// Returns the number of those that have ended.
    pub fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// Whether the last one has failed.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Relaxed)
    }

    /// Returns the duration of the last one.
    pub fn last_ms(&self) -> Option<u64> {
        (self.count() > 0).then(|| self.last_ms.load(Relaxed))
    }

    /// Returns the time for which the current one has been running.
    pub fn current_ms(&self, now_ms: u64) -> Option<u64> {
        let begun_ms = self.begun_ms.load(Relaxed);
        (begun_ms > 0).then(|| now_ms.saturating_sub(begun_ms))
    }
}
