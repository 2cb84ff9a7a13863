//! The one place that says whether an instance leads.

use super::lease::{AtomicLease, Lease};
use super::tally::Tally;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use tandem_lock::Mutex;
use tandem_proto::status::quorum::Term;

/// The term that an instance leads, if any, and what its replies depend on.
///
/// # Invariants
///
/// The instance leads exactly while it has a tally. The lease changes only under the lock of the tally, and is
/// [`Lease::Unneeded`] exactly while there is none.
#[derive(Debug, Default)]
pub(super) struct Leadership {
    tally: Mutex<Option<Tally>>,
    lease: AtomicLease,
    generation: AtomicU64,
}

impl Leadership {
    /// Begins to lead the term of the tally.
    ///
    /// The lease changes before the generation. Otherwise a reply of the new generation could pass without a lease.
    pub(super) fn begin(&self, tally: Tally) {
        let mut current = self.tally.lock();
        assert!(current.is_none(), "a leader resigns before its next term");
        assert_eq!(self.lease(), Lease::Unneeded, "only a leader has a lease");
        self.lease.store(Lease::Awaited);
        self.begin_generation();
        *current = Some(tally);
    }

    /// Stops leading. Has no effect on an instance that does not lead.
    ///
    /// The generation changes before the lease. Otherwise a reply that waits for the lease would pass, because it no
    /// longer seems to need one.
    pub(super) fn end(&self) {
        let mut current = self.tally.lock();
        if current.is_none() {
            return;
        }
        *current = None;
        self.begin_generation();
        self.lease.store(Lease::Unneeded);
    }

    /// Runs `work` on the tally, during which the instance cannot resign. Returns `None` if it does not lead.
    pub(super) fn with_tally<T>(&self, work: impl FnOnce(&mut Tally) -> T) -> Option<T> {
        self.tally.lock().as_mut().map(work)
    }

    /// Like [`with_tally`](Self::with_tally), but only in this term. A link may outlive the term in which it began.
    pub(super) fn in_term<T>(&self, term: Term, work: impl FnOnce(&mut Tally) -> T) -> Option<T> {
        match self.tally.lock().as_mut() {
            Some(tally) if tally.term == term => Some(work(tally)),
            _ => None,
        }
    }

    #[inline]
    pub(super) fn lease(&self) -> Lease {
        self.lease.load()
    }

    /// Replaces the lease of the leader. The caller holds the tally.
    ///
    /// The lease may shrink when the voters change, but an established leader stays established: its term already has
    /// records. If no majority of the new voters has voted, its lease has merely expired.
    pub(super) fn set_lease(&self, lease: Lease) {
        let before = self.lease();
        assert_ne!(before, Lease::Unneeded, "only a leader has a lease");
        assert_ne!(lease, Lease::Unneeded, "a leader needs a lease");
        if before == Lease::Awaited {
            self.lease.store(lease);
        } else {
            self.lease.store(lease.max(Lease::EXPIRED));
        }
    }

    #[inline]
    pub(super) fn generation(&self) -> u64 {
        self.generation.load(SeqCst)
    }

    pub(super) fn begin_generation(&self) {
        self.generation.fetch_add(1, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::steering::Steering;
    use tandem_proto::Epoch;
    use tandem_proto::status::quorum::Voters;

    const TERM: Term = Term {
        epoch: Epoch(1),
        round: 0,
    };

    fn tally() -> Tally {
        let steering = Steering::new(TERM, "a".into(), Voters::default().into(), None);
        Tally::new(steering, false)
    }

    fn leader() -> Leadership {
        let leadership = Leadership::default();
        leadership.begin(tally());
        leadership
    }

    #[test]
    fn the_lease_and_the_generation_change_with_the_term() {
        let leadership = leader();
        assert_eq!(leadership.lease(), Lease::Awaited);
        assert_eq!(leadership.generation(), 1);
        for _ in 0..2 {
            leadership.end();
            assert_eq!(leadership.with_tally(|tally| tally.term), None);
            assert_eq!(leadership.lease(), Lease::Unneeded);
            assert_eq!(leadership.generation(), 2);
        }
    }

    #[test]
    fn another_term_does_not_reach_the_tally() {
        let next = Term { round: 1, ..TERM };
        assert_eq!(leader().in_term(TERM, |tally| tally.term), Some(TERM));
        assert_eq!(leader().in_term(next, |tally| tally.term), None);
    }

    #[test]
    fn an_established_leader_stays_established() {
        let leadership = leader();
        for (earned, expected) in [
            (Lease::Awaited, Lease::Awaited),
            (Lease::Until(500), Lease::Until(500)),
            (Lease::Until(400), Lease::Until(400)),
            (Lease::Awaited, Lease::EXPIRED),
        ] {
            leadership.with_tally(|_| leadership.set_lease(earned));
            assert_eq!(leadership.lease(), expected);
        }
    }

    #[test]
    #[should_panic(expected = "a leader resigns before its next term")]
    fn a_leader_cannot_begin_twice() {
        leader().begin(tally());
    }
}
