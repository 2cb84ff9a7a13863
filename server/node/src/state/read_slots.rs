//! Limits the long reads that run at a time, and with them their threads and unfinished replies.

use tokio::sync::{Semaphore, SemaphorePermit};

const KEY_READS_MAX: usize = 4;
const PARTIAL_READS_MAX: usize = 16;
const WHOLE_READS_MAX: usize = 2;

/// The part of a database that a command is expected to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    Key,
    Partial,
    Whole,
}

/// Slots for each extent, so that a `SCAN` never waits for a `KEYS`.
#[derive(Debug)]
pub(crate) struct ReadSlots {
    key: Semaphore,
    partial: Semaphore,
    whole: Semaphore,
}

impl Default for ReadSlots {
    fn default() -> Self {
        Self {
            key: Semaphore::new(KEY_READS_MAX),
            partial: Semaphore::new(PARTIAL_READS_MAX),
            whole: Semaphore::new(WHOLE_READS_MAX),
        }
    }
}

impl ReadSlots {
    /// Waits for a slot, in order of arrival.
    pub(crate) async fn take(&self, extent: Extent) -> SemaphorePermit<'_> {
        let slots = match extent {
            Extent::Key => &self.key,
            Extent::Partial => &self.partial,
            Extent::Whole => &self.whole,
        };
        slots.acquire().await.expect("the slots are never closed")
    }
}
