//! The reason why `max-site-lag` delays or refuses writes.

use std::sync::atomic::{AtomicBool, Ordering};
use tandem_lock::Mutex;
use tandem_proto::{Code, Refusal};

#[derive(Debug, Default)]
pub(crate) struct SiteHold {
    reason: Mutex<Option<String>>,
    /// Whether writes get an error. Every write reads this.
    refuses: AtomicBool,
}

impl SiteHold {
    pub(crate) fn set(&self, reason: Option<String>, refuses: bool) {
        *self.reason.lock() = reason;
        self.refuses.store(refuses, Ordering::Relaxed);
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
        let reason = self.reason().filter(|_| self.refuses())?;
        Some(Refusal::new(Code::NoReplicas, reason))
    }
}
