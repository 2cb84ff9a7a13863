//! Support for the archives of earlier releases.

use std::cell::Cell;

/// The last known state of the single folder in which earlier releases stored all chunks of a log.
#[derive(Default)]
pub(crate) struct FlatFolder {
    /// Time from which it has no chunks, once a listing has reached its end.
    end_ms: Cell<Option<u64>>,
}

impl FlatFolder {
    /// Whether it may have chunks from this time on.
    pub(crate) fn may_reach(&self, from_ms: u64) -> bool {
        self.end_ms.get().is_none_or(|end_ms| from_ms < end_ms)
    }

    /// Notes that it has no chunks from this time on.
    pub(crate) fn note_end(&self, end_ms: u64) {
        if self.may_reach(end_ms) {
            self.end_ms.set(Some(end_ms));
        }
    }
}
