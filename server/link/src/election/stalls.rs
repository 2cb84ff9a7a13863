//! Makes a group more patient after one of its processes has stalled and recovered, as they do when CPU is short.
//!
//! ```text
//! grace = min(5 × longest stall, 3 timeouts after one stall or 15 after several)
//! ```

use super::facts::{Facts, TICK_MS};
use std::collections::VecDeque;

/// Time for which a stall counts.
pub(super) const WINDOW_MS: u64 = 180_000;
/// Largest grace period, in election timeouts.
pub(super) const GRACE_FACTOR_MAX: u64 = 15;
/// Largest grace period after a single stall, in election timeouts.
const GRACE_FACTOR_FIRST: u64 = 3;
/// Largest grace period, as a multiple of the longest recent stall.
const LONGEST_FACTOR: u64 = 5;
/// A delay is a stall from this fraction of the election timeout on.
const THRESHOLD_DIVISOR: u64 = 3;
const STALLS_MAX: usize = 256;

#[derive(Debug)]
struct Stall {
    ended_ms: u64,
    length_ms: u64,
}

/// The recent stalls of this process and of its workers.
#[derive(Debug, Default)]
pub(super) struct Stalls {
    ran_ms: Option<u64>,
    /// The last reading of `Vitals::stalled_ms`.
    workers_ms: u64,
    recent: VecDeque<Stall>,
}

impl Stalls {
    /// Notes that the elector runs. Returns the length of the stall from which it has just resumed, or 0.
    pub(super) fn observe(&mut self, facts: &Facts) -> u64 {
        let now = facts.now;
        let threshold_ms = facts.timeout_ms() / THRESHOLD_DIVISOR;
        self.recent.retain(|it| now.since(it.ended_ms) < WINDOW_MS);

        let workers_ms = std::mem::replace(&mut self.workers_ms, facts.vitals.stalled_ms);
        if workers_ms >= threshold_ms && self.workers_ms < workers_ms {
            self.add(workers_ms, now.uptime_ms);
        }

        let ran_ms = self.ran_ms.replace(now.uptime_ms);
        let delay_ms = ran_ms.map_or(0, |at_ms| now.since(at_ms + TICK_MS));
        if delay_ms < threshold_ms {
            return 0;
        }
        self.add(delay_ms, now.uptime_ms);
        // The workers have stalled with the process, which is not a second stall.
        self.workers_ms = 0;
        delay_ms
    }

    fn add(&mut self, length_ms: u64, ended_ms: u64) {
        tracing::debug!(length_ms, "this instance has stalled");
        if self.recent.len() >= STALLS_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(Stall {
            ended_ms,
            length_ms,
        });
    }

    pub(super) fn grace_ms(&self, facts: &Facts) -> u64 {
        let factor = if self.recent.len() > 1 {
            GRACE_FACTOR_MAX
        } else {
            GRACE_FACTOR_FIRST
        };
        let longest_ms = self.recent.iter().map(|it| it.length_ms).max().unwrap_or(0);
        longest_ms
            .saturating_mul(LONGEST_FACTOR)
            .min(factor * facts.timeout_ms())
    }
}
