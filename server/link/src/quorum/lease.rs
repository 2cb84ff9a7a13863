//! The time for which a leader knows that it has no successor.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// The lease of an instance. A greater lease covers every moment that a smaller one covers.
///
/// ```text
/// Unneeded ── lead ──▶ Awaited ── a majority votes ──▶ Until
///    ▲                    │                              │
///    └────── resign ──────┴──────────────────────────────┘
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lease {
    /// The instance leads, and no majority has voted for it yet.
    Awaited,
    /// The instance leads, and has no successor before this time. The time may have passed.
    Until(u64),
    /// The instance does not lead, so its reads may be stale.
    Unneeded,
}

impl Lease {
    /// The smallest lease of a leader for which a majority has voted.
    pub(super) const EXPIRED: Self = Self::Until(1);

    /// Whether a reply may show data that was read at this time.
    pub(super) fn covers(self, at_ms: u64) -> bool {
        match self {
            Self::Awaited => false,
            Self::Until(end_ms) => at_ms < end_ms,
            Self::Unneeded => true,
        }
    }
}

/// A [`Lease`] that workers read without a lock.
#[derive(Debug)]
pub(super) struct AtomicLease(AtomicU64);

const AWAITED: u64 = 0;
const UNNEEDED: u64 = u64::MAX;

impl Default for AtomicLease {
    fn default() -> Self {
        Self(AtomicU64::new(UNNEEDED))
    }
}

impl AtomicLease {
    #[inline]
    pub(super) fn load(&self) -> Lease {
        match self.0.load(SeqCst) {
            AWAITED => Lease::Awaited,
            UNNEEDED => Lease::Unneeded,
            end_ms => Lease::Until(end_ms),
        }
    }

    pub(super) fn store(&self, lease: Lease) {
        let bits = match lease {
            Lease::Awaited => AWAITED,
            Lease::Until(end_ms) => end_ms.clamp(AWAITED + 1, UNNEEDED - 1),
            Lease::Unneeded => UNNEEDED,
        };
        self.0.store(bits, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_does_not_cover_its_end() {
        assert!(Lease::Until(300).covers(299));
        assert!(!Lease::Until(300).covers(300));
        assert!(!Lease::Awaited.covers(0));
        assert!(Lease::Unneeded.covers(300));
    }

    #[test]
    fn no_time_is_mistaken_for_another_state() {
        let shared = AtomicLease::default();
        for end_ms in [0, 1, u64::MAX] {
            shared.store(Lease::Until(end_ms));
            assert!(matches!(shared.load(), Lease::Until(_)), "{end_ms}");
        }
    }
}
