//! The state that the repair of ranges shares with the links and the status.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use tandem_lock::{Mutex, order};

use tandem_instance::identity::Target;

/// Number of replicas whose addresses are remembered.
const REPLICAS_MAX: usize = 16;

/// The repair of the current damage.
#[derive(Debug, Default)]
struct Attempt {
    /// Time from which the links may ask for a refill; `None` until the repair has begun.
    refill_at: Option<Instant>,
    /// The reason why the last step has failed.
    obstacle: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct RepairState {
    attempt: Mutex<Attempt, order::Innermost>,
    /// The replicas that have dialled this instance, the latest first. A damaged one cannot keep its link.
    replicas: Mutex<VecDeque<Target>, order::Innermost>,
}

impl RepairState {
    pub(crate) fn note_replica(&self, target: Target) {
        let mut replicas = self.replicas.lock();
        replicas.retain(|known| *known != target);
        replicas.push_front(target);
        replicas.truncate(REPLICAS_MAX);
    }

    pub(crate) fn replicas(&self) -> VecDeque<Target> {
        self.replicas.lock().clone()
    }

    /// Allows a refill after this time at the latest.
    pub(crate) fn allow_refill_in(&self, wait: Duration) {
        let latest = Instant::now() + wait;
        let mut attempt = self.attempt.lock();
        attempt.refill_at = Some(attempt.refill_at.map_or(latest, |at| at.min(latest)));
    }

    pub(crate) fn allows_refill(&self) -> bool {
        let refill_at = self.attempt.lock().refill_at;
        refill_at.is_some_and(|at| Instant::now() >= at)
    }

    pub(crate) fn obstacle(&self) -> Option<String> {
        self.attempt.lock().obstacle.clone()
    }

    pub(crate) fn set_obstacle(&self, obstacle: Option<String>) {
        self.attempt.lock().obstacle = obstacle;
    }

    /// Notes that no damage is left.
    pub(crate) fn finish(&self) {
        *self.attempt.lock() = Attempt::default();
    }
}
