//! The [`Tenure`] of this instance, shared between threads.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use tandem_link::tenure::{Doubt, HANG_TIMEOUT_MS, Tenure, WriteVerdict};
use tandem_lock::Mutex;
use tokio::sync::Notify;

/// The evidence that this instance has not been replaced.
#[derive(Debug)]
pub struct SharedTenure {
    tenure: Mutex<Tenure>,
    /// Whether an operator probes this instance. Without one, only stalls cause doubt.
    is_probed: bool,
    /// Whether there are replicas or peers that could replace this instance.
    is_replaceable: AtomicBool,
    /// Copies from `tenure`, which every turn reads.
    timeout_ms: AtomicU64,
    current_until_ms: AtomicU64,
    repeats_until_ms: AtomicU64,
    is_replaced: AtomicBool,
    /// Notified when a write waits for a check.
    pub check_wanted: Notify,
}

impl SharedTenure {
    pub(crate) fn new(is_probed: bool) -> Self {
        Self {
            tenure: Mutex::default(),
            is_probed,
            is_replaceable: AtomicBool::new(false),
            timeout_ms: AtomicU64::new(HANG_TIMEOUT_MS),
            current_until_ms: AtomicU64::new(0),
            repeats_until_ms: AtomicU64::new(0),
            is_replaced: AtomicBool::new(false),
            check_wanted: Notify::new(),
        }
    }

    /// Reads or changes the tenure.
    pub fn with<T>(&self, change: impl FnOnce(&mut Tenure) -> T) -> T {
        let mut tenure = self.tenure.lock();
        let result = change(&mut tenure);
        self.timeout_ms.store(tenure.timeout_ms(), Relaxed);
        self.repeats_until_ms
            .store(tenure.repeats_until_ms(), Relaxed);
        // A thread that sees the end of a gap must also see how long its requests may be repeated.
        self.current_until_ms
            .store(tenure.current_until_ms(), Release);
        self.is_replaced.store(tenure.is_replaced(), Relaxed);
        result
    }

    pub(crate) fn set_replaceable(&self, is_replaceable: bool) {
        self.is_replaceable.store(is_replaceable, Relaxed);
    }

    pub fn is_replaceable(&self) -> bool {
        self.is_replaceable.load(Relaxed)
    }

    /// Whether an operator can replace this instance at any time.
    pub fn is_managed(&self) -> bool {
        self.is_probed && self.is_replaceable()
    }

    /// Whether a check has found a successor.
    pub fn is_replaced(&self) -> bool {
        self.is_replaced.load(Relaxed)
    }

    /// Returns the hang timeout.
    pub fn timeout_ms(&self) -> u64 {
        self.timeout_ms.load(Relaxed)
    }

    /// Whether the operator may have lost contact with this instance for the hang timeout.
    pub fn has_lapsed(&self, now_ms: u64) -> bool {
        self.is_managed() && now_ms >= self.current_until_ms.load(Relaxed)
    }

    /// Whether a request that arrives now may be forwarded to the holder of the `rw-port`.
    pub fn may_forward(&self, now_ms: u64) -> bool {
        let is_current = now_ms < self.current_until_ms.load(Acquire);
        !self.is_managed() || (is_current && now_ms >= self.repeats_until_ms.load(Relaxed))
    }

    /// Judges a write in doubt, and asks for a check if it has to wait.
    pub fn judge(&self, doubt: Doubt, has_left: bool, now_ms: u64) -> WriteVerdict {
        let mut tenure = self.tenure.lock();
        let verdict = tenure.judge(doubt, has_left, now_ms);
        match verdict {
            WriteVerdict::Wait => self.check_wanted.notify_one(),
            WriteVerdict::Run => tenure.has_run(doubt, now_ms),
            WriteVerdict::Discard => {}
        }
        verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_link::tenure::Finding;

    #[test]
    fn the_copies_permit_forwarding_exactly_when_the_tenure_does() {
        let shared = SharedTenure::new(true);
        shared.set_replaceable(true);
        for asked_ms in [1000, 5000, 5400] {
            shared.with(|it| it.checked(asked_ms, Finding::Confirmed));
            let tenure = shared.tenure.lock().clone();
            for now_ms in asked_ms..=asked_ms + HANG_TIMEOUT_MS {
                assert_eq!(shared.may_forward(now_ms), tenure.may_forward(now_ms));
            }
        }
    }
}
