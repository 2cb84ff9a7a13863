//! Ends the writes of a healthy leader without leaving a client in doubt. The server or the simulator carries out the
//! actions.

use super::barrier::{Barrier, Passage};
use super::lease::Lease;
use super::state::Quorum;
use crate::Rule;
use tandem_store::Store;

/// Time for which the former holder of the `rw-port` keeps serving its clients in a planned move, so that it can close
/// their connections between two commands.
pub const DRAIN_MS: u64 = 50;
/// Longest wait for the commands that are under way.
pub const STEP_DOWN_MS: u64 = 150;
/// Longest wait for a majority to have the last writes. Without a lease, it ends after a quarter of the election timeout.
const COMMIT_MS_MAX: u64 = 1_000;

/// The next action of a leader that steps down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Departure {
    /// Close the clients of the `rw-port`, each between two commands.
    CloseClients,
    /// Wait until this time, or until the [last writes are decided](StepDown::is_decided).
    Wait(u64),
    /// Hold new commands, let the others end, and end the origin.
    StopWriting,
    /// Send the replies that have passed their barriers.
    Answer,
    /// Stop leading. This is the last action.
    Resign,
}

/// The progress of a leader that steps down.
#[derive(Debug)]
pub struct StepDown(Stage);

#[derive(Debug)]
enum Stage {
    Serving,
    Draining { until_ms: u64 },
    Stopped,
    Committing { barrier: Barrier, since_ms: u64 },
    Answered,
}

/// Returns the end of a wait for the last writes. A majority that still grants leases only needs time for its disks.
fn patience_ms(quorum: &Quorum, since_ms: u64) -> u64 {
    let mut wait_ms = quorum.timing().election_timeout_ms / 4;
    if let Lease::Until(end_ms) = quorum.lease() {
        wait_ms = wait_ms.max(end_ms.saturating_sub(since_ms));
    }
    since_ms + wait_ms.clamp(STEP_DOWN_MS, COMMIT_MS_MAX)
}

impl StepDown {
    /// Begins to step down. `has_clients` says whether the instance closes its clients first.
    pub fn begin(has_clients: bool) -> Self {
        Self(if has_clients {
            Stage::Serving
        } else {
            Stage::Draining { until_ms: 0 }
        })
    }

    /// Returns the next action. To be called when the previous one has ended.
    pub fn step(
        &mut self,
        quorum: &Quorum,
        store: &Store,
        is_writable: bool,
        now_ms: u64,
    ) -> Departure {
        match self.0 {
            Stage::Serving => {
                let until_ms = now_ms + DRAIN_MS;
                self.0 = Stage::Draining { until_ms };
                Departure::CloseClients
            }
            Stage::Draining { until_ms } if now_ms < until_ms => Departure::Wait(until_ms),
            Stage::Draining { .. } if is_writable => {
                self.0 = Stage::Stopped;
                Departure::StopWriting
            }
            Stage::Stopped if quorum.omits(Rule::StepDown) => Departure::Resign,
            Stage::Stopped => {
                for database in store.opened() {
                    // A failed log never commits, and the wait ends by its timeout.
                    drop(database.flush_all());
                }
                let barrier = Barrier::new(store, quorum.generation(), now_ms);
                self.0 = Stage::Committing {
                    barrier,
                    since_ms: now_ms,
                };
                Departure::Wait(patience_ms(quorum, now_ms))
            }
            Stage::Committing { since_ms, .. } => {
                let until_ms = patience_ms(quorum, since_ms);
                if now_ms < until_ms && !self.is_decided(quorum, store) {
                    return Departure::Wait(until_ms);
                }
                // Resigning voids every barrier, so the replies that have passed theirs are sent first.
                self.0 = Stage::Answered;
                Departure::Answer
            }
            Stage::Draining { .. } | Stage::Answered => Departure::Resign,
        }
    }

    /// Whether the last writes are committed, or never can be.
    pub fn is_decided(&self, quorum: &Quorum, store: &Store) -> bool {
        match &self.0 {
            Stage::Committing { barrier, .. } => barrier.passage(quorum, store) != Passage::Pending,
            _ => false,
        }
    }
}
