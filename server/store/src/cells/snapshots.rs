//! Estimates the memory that a checkpoint takes for large collections.
//!
//! The checkpoint shares their leaves. A writer copies a shared leaf, and the old one stays until it is written. Under
//! random writes, that doubles a collection within a fraction of a second, unless writers are throttled.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Copies count this many times, because they leave gaps in the allocator's pages that outlast the checkpoint.
const WEIGHT: usize = 2;

/// Bytes of the large collections that the checkpoint in progress has taken, and of those that it has written.
#[derive(Debug, Default)]
pub(super) struct Snapshots {
    taken: AtomicUsize,
    written: AtomicUsize,
}

impl Snapshots {
    pub(super) fn note_taken(&self, bytes: usize) {
        self.taken.fetch_add(bytes, Relaxed);
    }

    pub(super) fn note_written(&self, bytes: usize) {
        self.written.fetch_add(bytes, Relaxed);
    }

    /// Notes that the checkpoint has no leaves left to write.
    pub(super) fn release(&self) {
        self.taken.store(0, Relaxed);
        self.written.store(0, Relaxed);
    }

    /// Returns the memory for leaves that only the checkpoint holds, after writers have copied this many bytes.
    pub(super) fn superseded_bytes(&self, copied: usize) -> usize {
        let taken = self.taken.load(Relaxed);
        let unwritten = taken.saturating_sub(self.written.load(Relaxed));
        let share = copied.min(taken) as f64 / taken.max(1) as f64;
        WEIGHT * (unwritten as f64 * share) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_grows_with_copies_and_shrinks_as_leaves_are_written() {
        let snapshots = Snapshots::default();
        assert_eq!(snapshots.superseded_bytes(100), 0);
        snapshots.note_taken(1_000);
        let bytes = |copied| snapshots.superseded_bytes(copied) / WEIGHT;
        assert_eq!([0, 250, 1_000, 9_000].map(bytes), [0, 250, 1_000, 1_000]);
        snapshots.note_written(600);
        assert_eq!([250, 9_000].map(bytes), [100, 400]);
        snapshots.release();
        assert_eq!(bytes(9_000), 0);
    }
}
