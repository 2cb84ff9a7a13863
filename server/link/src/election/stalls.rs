//! Notices the stalls of this process, after which its group is [more patient](tandem_proto::stalls).

use super::facts::{Facts, TICK_MS};
use tandem_proto::stalls::{RecentStalls, is_stall};

/// The recent stalls of this process and of its workers.
#[derive(Debug, Default)]
pub(super) struct Stalls {
    ran_ms: Option<u64>,
    /// The last reading of `Vitals::stalled_ms`.
    workers_ms: u64,
    recent: RecentStalls,
}

impl Stalls {
    /// Notes that the elector runs. Returns the length of the stall from which it has just resumed, or 0.
    pub(super) fn observe(&mut self, facts: &Facts) -> u64 {
        let now = facts.now;
        let timeout_ms = facts.timeout_ms();

        let workers_ms = std::mem::replace(&mut self.workers_ms, facts.vitals.stalled_ms);
        if is_stall(workers_ms, timeout_ms) && self.workers_ms < workers_ms {
            self.add(workers_ms, now.uptime_ms);
        }

        let ran_ms = self.ran_ms.replace(now.uptime_ms);
        let delay_ms = ran_ms.map_or(0, |at_ms| now.since(at_ms + TICK_MS));
        if !is_stall(delay_ms, timeout_ms) {
            return 0;
        }
        self.add(delay_ms, now.uptime_ms);
        // The workers have stalled with the process, which is not a second stall.
        self.workers_ms = 0;
        delay_ms
    }

    fn add(&mut self, length_ms: u64, ended_ms: u64) {
        tracing::debug!(length_ms, "this instance has stalled");
        self.recent.add(length_ms, ended_ms);
    }

    pub(super) fn grace_ms(&self, facts: &Facts) -> u64 {
        let tally = self.recent.tally(facts.now.uptime_ms);
        tally.grace_ms(facts.timeout_ms())
    }
}
