//! Tells the controllers whether this operator may act.
//!
//! A standby takes the Lease from a leader that has stalled. When that leader resumes, its caches are outdated, and its
//! tasks run before the next renewal can fail. So after a stall, they wait for a renewal that was sent after it.
//!
//! A late renewal alone holds nothing up. The standby then waits for the Lease to expire, and the leader steps down
//! before that.

use std::time::{Duration, Instant};

use tokio::sync::watch;

/// Shortest stall that puts the Lease in doubt. The two failed probes that a standby needs take 1.7 s.
const STALL_MIN: Duration = Duration::from_millis(1500);
/// Interval at which a leader records that it is running.
const TICK: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy, Default)]
enum LeaseState {
    /// The operator runs without leader election, or has not been elected yet and so has no controllers.
    #[default]
    Uncontested,
    Leading {
        ran_at: Instant,
        /// End of the last stall, until a later renewal has succeeded.
        resumed_at: Option<Instant>,
    },
    Deposed,
}

impl LeaseState {
    fn is_in_doubt(&self) -> bool {
        match self {
            Self::Leading { ran_at, resumed_at } => {
                resumed_at.is_some() || ran_at.elapsed() >= STALL_MIN
            }
            Self::Uncontested | Self::Deposed => false,
        }
    }

    fn tick(&mut self) {
        let Self::Leading { ran_at, resumed_at } = self else {
            return;
        };
        let now = Instant::now();
        let gap = now.duration_since(*ran_at);
        if gap >= STALL_MIN {
            tracing::warn!(
                ?gap,
                "the operator has stalled, confirming the leader Lease"
            );
            *resumed_at = Some(now);
        }
        *ran_at = now;
    }
}

/// The operator may no longer act.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("this operator has lost the leader Lease")]
pub struct Deposed;

/// The right of this operator to act. Clones share their state. Without leader election, it always holds.
#[derive(Debug, Clone, Default)]
pub struct Leadership(watch::Sender<LeaseState>);

impl Leadership {
    /// Records that a request that was sent at `sent_at` has acquired the Lease.
    pub fn begin(&self, sent_at: Instant) {
        self.0.send_replace(LeaseState::Leading {
            ran_at: sent_at,
            resumed_at: None,
        });
    }

    /// Records that a request that was sent at `sent_at` has renewed the Lease.
    pub fn renew(&self, sent_at: Instant) {
        self.0.send_modify(|standing| {
            standing.tick();
            if let LeaseState::Leading { resumed_at, .. } = standing {
                resumed_at.take_if(|at| *at <= sent_at);
            }
        });
    }

    /// Records that the Lease is lost or given up.
    pub fn end(&self) {
        self.0.send_replace(LeaseState::Deposed);
    }

    /// Records that the operator is running, until the future is dropped.
    pub async fn detect_stalls(&self) {
        loop {
            self.0.send_modify(LeaseState::tick);
            tokio::time::sleep(TICK).await;
        }
    }

    /// Whether the controllers wait for a renewal.
    pub fn is_in_doubt(&self) -> bool {
        self.0.borrow().is_in_doubt()
    }

    /// Waits while the Lease is in doubt, and fails if it is lost.
    pub async fn confirm(&self) -> Result<(), Deposed> {
        let mut changes = self.0.subscribe();
        let known = changes.wait_for(|standing| !standing.is_in_doubt()).await;
        match known.map(|standing| *standing) {
            Ok(LeaseState::Uncontested | LeaseState::Leading { .. }) => Ok(()),
            Ok(LeaseState::Deposed) | Err(_) => Err(Deposed),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn only_a_renewal_that_was_sent_after_a_stall_confirms_the_lease() {
        let leadership = Leadership::default();
        assert_eq!(leadership.confirm().now_or_never(), Some(Ok(())));
        let before_stall = Instant::now().checked_sub(STALL_MIN).unwrap();
        leadership.begin(before_stall);
        assert_eq!(leadership.confirm().now_or_never(), None);
        leadership.renew(before_stall);
        assert_eq!(leadership.confirm().now_or_never(), None);
        leadership.renew(Instant::now());
        assert_eq!(leadership.confirm().now_or_never(), Some(Ok(())));
        leadership.end();
        assert_eq!(leadership.confirm().now_or_never(), Some(Err(Deposed)));
    }
}
