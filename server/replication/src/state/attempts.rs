//! Counts the full resyncs of a link that follow each other, so that its status can name the cause.

/// Time after a full resync from which a link that is current has left it behind.
const SETTLED_MS: u64 = 60_000;

/// The current series. Times are uptimes.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    count: u64,
    /// When the last one began or ended.
    last_ms: u64,
}

impl Attempts {
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn note_begun(&mut self, now_ms: u64) {
        self.count += 1;
        self.last_ms = now_ms;
    }

    pub(crate) fn note_ended(&mut self, now_ms: u64) {
        self.last_ms = now_ms;
    }

    /// Notes that the link is current. Even one that is too slow can be so just after a full resync.
    pub(crate) fn note_current(&mut self, now_ms: u64) {
        if now_ms >= self.last_ms + SETTLED_MS {
            self.end_series();
        }
    }

    /// Notes that the next full resync has another cause than the source's log.
    pub(crate) fn end_series(&mut self) {
        self.count = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_ends_only_when_the_link_is_current_well_after_its_last_resync() {
        let mut attempts = Attempts::default();
        attempts.note_begun(0);
        attempts.note_ended(SETTLED_MS);
        attempts.note_current(SETTLED_MS + 1_000);
        attempts.note_begun(2 * SETTLED_MS);
        assert_eq!(attempts.count(), 2);
        attempts.note_current(3 * SETTLED_MS);
        assert_eq!(attempts.count(), 0);
    }
}
