//! Work that recurs between the batches of a pass, and that must not crowd them out.

use std::time::{Duration, Instant};

pub(super) struct Chore {
    interval: Duration,
    due_at: Instant,
}

impl Chore {
    pub(super) fn every(interval: Duration) -> Self {
        Self {
            interval,
            due_at: Instant::now() + interval,
        }
    }

    pub(super) fn is_due(&self) -> bool {
        Instant::now() >= self.due_at
    }

    /// Notes the end of a turn. The next one waits at least as long as this one has taken.
    pub(super) fn done(&mut self, begun: Instant) {
        self.due_at = Instant::now() + self.interval.max(begun.elapsed());
    }
}
