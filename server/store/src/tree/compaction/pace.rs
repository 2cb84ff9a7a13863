//! Derives the write rate that compaction can follow from its measured speed.
//!
//! The rate falls gradually as a backlog grows, and never to zero, so writers settle where compaction keeps up.

use std::time::Duration;

use super::garbage::Amounts;

/// Number of runs above which writers are limited.
const RUNS_SLOW: usize = 32;
/// Number of further runs that halve the rate.
const RUNS_PER_HALVING: f64 = 6.0;
const RUN_HALVINGS_MAX: f64 = 6.0;
/// Number of halvings when the garbage has reached twice its limit.
const GARBAGE_HALVINGS: f64 = 10.0;
/// After a mass deletion, writers keep an eighth of the rate at which space returns.
const GARBAGE_HALVINGS_MAX: f64 = 5.0;
/// Least assumed speed in bytes per second. Small steps measure little more than their syncs.
const SPEED_MIN: f64 = 32e6;
/// Weight that the earlier steps keep at each step.
const DECAY: f64 = 0.8;

/// The work that compaction has yet to do.
#[derive(Debug, Clone, Copy)]
pub(super) struct Backlog {
    pub(super) runs: usize,
    pub(super) amounts: Amounts,
    pub(super) garbage_bytes_max: u64,
    /// Garbage above the limit that is tolerated, because each checkpoint adds its share at once.
    pub(super) slack_bytes: u64,
}

/// The speed of the recent steps.
#[derive(Debug, Default)]
pub(super) struct Pace {
    bytes: f64,
    seconds: f64,
}

impl Pace {
    pub(super) fn note(&mut self, read_bytes: u64, took: Duration) {
        self.bytes = DECAY * self.bytes + read_bytes as f64;
        self.seconds = DECAY * self.seconds + took.as_secs_f64();
    }

    /// Returns the limit for writers in bytes per second, if they need one.
    pub(super) fn write_rate_max(&self, backlog: Backlog) -> Option<u64> {
        let speed = SPEED_MIN.max(self.bytes / self.seconds.max(1e-3));
        let shares = [backlog.share_for_runs(), backlog.share_for_garbage()];
        let rates = shares
            .into_iter()
            .flatten()
            .map(|share| (speed * share) as u64);
        rates.min()
    }
}

impl Backlog {
    fn share_for_runs(self) -> Option<f64> {
        let halvings = self.runs.checked_sub(RUNS_SLOW)? as f64 / RUNS_PER_HALVING;
        Some(1.0 / halvings.min(RUN_HALVINGS_MAX).exp2())
    }

    fn share_for_garbage(self) -> Option<f64> {
        let garbage = self.amounts.garbage();
        let tolerated = self.garbage_bytes_max + self.slack_bytes;
        let excess = garbage.checked_sub(tolerated)? as f64 / tolerated as f64;
        let halvings = GARBAGE_HALVINGS_MAX.min(GARBAGE_HALVINGS * excess);
        // A step frees up to twice this share of what it reads, so the first limit is twice what it can follow.
        let density = garbage as f64 / self.amounts.total() as f64;
        Some(4.0 * density / halvings.exp2())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn megabytes_per_second(runs: usize, obsolete: u64) -> Option<u64> {
        let mut pace = Pace::default();
        pace.note(200_000_000, Duration::from_secs(1));
        let amounts = Amounts {
            live: 1_000,
            obsolete,
            spared: 0,
            trimmed: 0,
        };
        let rate = pace.write_rate_max(Backlog {
            runs,
            amounts,
            garbage_bytes_max: 230,
            slack_bytes: 20,
        });
        rate.map(|rate| rate / 1_000_000)
    }

    #[test]
    fn the_rate_falls_with_the_backlog_but_writers_never_stop() {
        let by_runs = [31, 32, 44, 500].map(|runs| megabytes_per_second(runs, 0));
        assert_eq!(by_runs, [None, Some(200), Some(50), Some(3)]);
        let by_garbage = [249, 275, 325, 375, 9_000].map(|bytes| megabytes_per_second(1, bytes));
        assert_eq!(by_garbage, [None, Some(86), Some(24), Some(6), Some(22)]);
    }
}
