//! The rule by which voters and the operator become more patient after a process has stalled and recovered, as
//! processes do when CPU is short.
//!
//! ```text
//! grace = min(5 × longest stall, 3 timeouts after one stall or 15 after several)
//! ```
//!
//! One long freeze therefore costs little, and repeated stalls back off quickly. Times are milliseconds of a monotonic
//! clock of the caller.

use std::collections::VecDeque;

/// Time for which a stall counts.
pub const WINDOW_MS: u64 = 180_000;
/// Largest grace period, in timeouts.
pub const GRACE_FACTOR_MAX: u64 = 15;
/// Largest grace period after a single stall, in timeouts.
const GRACE_FACTOR_FIRST: u64 = 3;
/// Largest grace period, as a multiple of the longest recent stall.
const LONGEST_FACTOR: u64 = 5;
/// A delay is a stall from this fraction of the timeout on.
const THRESHOLD_DIVISOR: u64 = 3;
/// Largest number of stalls that are remembered.
const STALLS_MAX: usize = 256;

/// Whether a delay is long enough to count as a stall.
pub fn is_stall(delay_ms: u64, timeout_ms: u64) -> bool {
    delay_ms >= timeout_ms / THRESHOLD_DIVISOR
}

#[derive(Debug, Clone, Copy)]
struct Stall {
    ended_ms: u64,
    length_ms: u64,
}

/// The latest stalls of one process.
#[derive(Debug, Clone, Default)]
pub struct RecentStalls(VecDeque<Stall>);

impl RecentStalls {
    /// Notes a stall that has just ended.
    pub fn add(&mut self, length_ms: u64, ended_ms: u64) {
        if self.0.len() >= STALLS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Stall {
            ended_ms,
            length_ms,
        });
    }

    /// Returns when the last stall has ended, however long ago.
    pub fn last_ended_ms(&self) -> Option<u64> {
        self.0.back().map(|it| it.ended_ms)
    }

    /// Sums up the stalls that still count.
    pub fn tally(&self, now_ms: u64) -> StallTally {
        let mut tally = StallTally::default();
        let counts = |it: &&Stall| now_ms.saturating_sub(it.ended_ms) < WINDOW_MS;
        for stall in self.0.iter().rev().take_while(counts) {
            tally.count += 1;
            tally.longest_ms = tally.longest_ms.max(stall.length_ms);
        }
        tally
    }
}

/// The number of stalls that count, and the longest one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StallTally {
    count: u32,
    longest_ms: u64,
}

impl StallTally {
    /// Whether no stall counts.
    pub fn is_empty(self) -> bool {
        self.count == 0
    }

    /// Returns the worse of each part. Stalls of different processes do not add up, because they may have one cause.
    #[must_use]
    pub fn worst(self, other: Self) -> Self {
        Self {
            count: self.count.max(other.count),
            longest_ms: self.longest_ms.max(other.longest_ms),
        }
    }

    /// Returns the time that is added to a timeout.
    pub fn grace_ms(self, timeout_ms: u64) -> u64 {
        let factor = if self.count > 1 {
            GRACE_FACTOR_MAX
        } else {
            GRACE_FACTOR_FIRST
        };
        let limit_ms = timeout_ms.saturating_mul(factor);
        self.longest_ms.saturating_mul(LONGEST_FACTOR).min(limit_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patience_grows_with_the_second_stall_and_ends_three_minutes_after_each() {
        let mut stalls = RecentStalls::default();
        stalls.add(10_000, 0);
        assert_eq!(stalls.tally(0).grace_ms(600), 1_800);
        stalls.add(200, 60_000);
        assert_eq!(stalls.tally(179_999).grace_ms(600), 9_000);
        assert_eq!(stalls.tally(180_000).grace_ms(600), 1_000);
        assert_eq!(stalls.tally(240_000).grace_ms(600), 0);
    }
}
