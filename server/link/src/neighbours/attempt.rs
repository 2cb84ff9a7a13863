//! Paces the calls to one address.

use std::time::Duration;
use tandem_proto::Backoff;

const FAILED_PAUSE: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// Pause after an answer. Only a link that is down repeats such a call, and changes are announced anyway.
const ANSWERED_PAUSE_MS: u64 = 1_000;
/// Time without an answer after which other addresses are tried as well.
const LATE_MS: u64 = 200;

/// The calls to one address, of which one runs at a time.
#[derive(Debug, Clone, Default)]
pub(super) struct Attempt {
    running_since_ms: Option<u64>,
    next_ms: u64,
    /// Whether the next call skips its pause.
    is_urgent: bool,
    failures: u32,
    /// Whether an instance of the data set has answered the last call.
    pub(super) is_answered: bool,
}

impl Attempt {
    /// Begins a call if one is allowed now. Returns whether it did.
    pub(super) fn begin(&mut self, now_ms: u64) -> bool {
        if self.is_running() || (now_ms < self.next_ms && !self.is_urgent) {
            return false;
        }
        self.running_since_ms = Some(now_ms);
        self.is_urgent = false;
        true
    }

    pub(super) fn end(&mut self, is_answered: bool, now_ms: u64) {
        self.running_since_ms = None;
        self.is_answered = is_answered;
        if is_answered {
            self.failures = 0;
            self.next_ms = now_ms + ANSWERED_PAUSE_MS;
        } else {
            self.next_ms = now_ms + FAILED_PAUSE.after(self.failures).as_millis() as u64;
            self.failures = self.failures.saturating_add(1);
        }
    }

    pub(super) fn hurry(&mut self) {
        self.is_urgent = true;
    }

    pub(super) fn is_running(&self) -> bool {
        self.running_since_ms.is_some()
    }

    pub(super) fn is_late(&self, now_ms: u64) -> bool {
        self.running_since_ms
            .is_some_and(|since_ms| now_ms >= since_ms + LATE_MS)
    }
}
