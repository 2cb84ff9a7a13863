//! A histogram of fsync durations.

use crossbeam_utils::atomic::AtomicCell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// Upper bounds of the buckets in microseconds. One more bucket is unbounded.
pub const BOUNDS_US: [u64; 10] = [
    500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 500_000, 2_000_000,
];

/// Number of buckets.
pub const GROUPS: usize = BOUNDS_US.len() + 1;

/// Counts of durations by bucket, and their sum.
#[derive(Debug, Default)]
pub struct Timing {
    counts: [AtomicU64; GROUPS],
    sum_us: AtomicU64,
    last_end: AtomicCell<Option<Instant>>,
}

impl Timing {
    /// Runs a sync, and notes its duration.
    pub(super) fn measure<T>(&self, sync: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let outcome = sync();
        let end = Instant::now();
        self.last_end.store(Some(end));
        let us = (end - begun).as_micros() as u64;
        let group = BOUNDS_US.partition_point(|bound| *bound < us);
        self.counts[group].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(us, Ordering::Relaxed);
        outcome
    }

    /// Returns when the last sync has ended.
    pub fn last_end(&self) -> Option<Instant> {
        self.last_end.load()
    }

    /// Returns the counts by bucket, and the sum in microseconds.
    pub fn read(&self) -> ([u64; GROUPS], u64) {
        let counts = std::array::from_fn(|at| self.counts[at].load(Ordering::Relaxed));
        (counts, self.sum_us.load(Ordering::Relaxed))
    }
}
