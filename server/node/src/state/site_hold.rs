//! The reason why `max-site-lag` delays or refuses writes.

use std::sync::atomic::{AtomicBool, Ordering};
use tandem_lock::Mutex;
use tandem_proto::{Code, Refusal};

#[derive(Debug, Default)]
pub(crate) struct SiteHold {
    reason: Mutex<Option<String>>,
    /// Whether writes get an error. Every write reads this.
    refuses: AtomicBool,
    /// Whether that is only because a new primary has not yet looked at the writes of its predecessors.
    is_undecided: AtomicBool,
}

impl SiteHold {
    pub(crate) fn set(&self, reason: Option<String>, refuses: bool) {
        *self.reason.lock() = reason;
        self.refuses.store(refuses, Ordering::Release);
        self.is_undecided.store(false, Ordering::Release);
    }

    /// Admits no write until the next [`set`](Self::set).
    pub(crate) fn await_decision(&self) {
        self.is_undecided.store(true, Ordering::Release);
        self.refuses.store(true, Ordering::Release);
        *self.reason.lock() = None;
    }

    pub(crate) fn is_undecided(&self) -> bool {
        self.is_undecided.load(Ordering::Acquire)
    }

    pub(crate) fn reason(&self) -> Option<String> {
        self.reason.lock().clone()
    }

    #[inline]
    pub(crate) fn refuses(&self) -> bool {
        self.refuses.load(Ordering::Relaxed)
    }

    /// Returns the error for writes, if they get one.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        if !self.refuses() {
            return None;
        }
        let undecided =
            || "a new primary compares the other sites with `max-site-lag`; try again".to_owned();
        let reason = self.reason().unwrap_or_else(undecided);
        Some(Refusal::new(Code::NoReplicas, reason))
    }
}
