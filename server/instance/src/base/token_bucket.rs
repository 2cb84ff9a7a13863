//! Shares one rate among writers that learn the size of a write only afterwards.
//!
//! ```text
//! ───────────┼──────────┼───────────┼──▶ bytes
//!           paid     a position   charged
//! ```
//!
//! A writer is charged after it has written, and waits until time has paid up to its position. So writers continue in
//! the order of their charges.

use std::time::{Duration, Instant};

/// Time for which an unused rate is saved up. It covers the late wake-ups of writers.
const BURST: Duration = Duration::from_millis(20);
/// Usual limit of the time that the debt takes to pay after a change of the rate. The rest is forgiven.
const DEBT_MAX: Duration = Duration::from_secs(2);

/// The sum of all charges up to one of them, in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Position(f64);

#[derive(Debug)]
pub(crate) struct TokenBucket {
    /// Bytes per second; positive.
    rate: f64,
    charged: f64,
    paid: f64,
    paid_at: Instant,
    /// Time up to which no charge and no debt is forgiven, whatever the other limits are.
    pub(crate) strict_time: Duration,
}

impl TokenBucket {
    pub(crate) fn new(rate: u64, now: Instant) -> Self {
        Self {
            rate: rate as f64,
            charged: 0.0,
            paid: 0.0,
            paid_at: now,
            strict_time: Duration::ZERO,
        }
    }

    /// Sets the bytes per second, also for the writers that are waiting.
    pub(crate) fn set_rate(&mut self, rate: u64, now: Instant) {
        self.pay(now);
        self.rate = rate as f64;
        let debt_max = self.bytes_in(DEBT_MAX.max(self.strict_time));
        self.paid = self.paid.max(self.charged - debt_max);
    }

    /// Charges a write, but no more than takes `time_max` to pay.
    pub(crate) fn charge(&mut self, bytes: u64, time_max: Duration, now: Instant) -> Position {
        self.pay(now);
        let charge_max = self.bytes_in(time_max.max(self.strict_time));
        self.charged += charge_max.min(bytes as f64);
        Position(self.charged)
    }

    /// Returns the time until a position is paid at the current rate, unless it is paid already.
    pub(crate) fn wait_for(&mut self, position: Position, now: Instant) -> Option<Duration> {
        self.pay(now);
        let owed = position.0 - self.paid;
        (owed > 0.0).then(|| Duration::from_secs_f64(owed / self.rate))
    }

    fn pay(&mut self, now: Instant) {
        let earned = self.bytes_in(now.saturating_duration_since(self.paid_at));
        self.paid = (self.paid + earned).min(self.charged + self.bytes_in(BURST));
        self.paid_at = self.paid_at.max(now);
    }

    fn bytes_in(&self, time: Duration) -> f64 {
        self.rate * time.as_secs_f64()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn writers_share_the_rate_in_the_order_of_their_charges() {
        let now = Instant::now();
        let mut bucket = TokenBucket::new(1_000, now);
        let positions = [500, 500, 90_000].map(|bytes| bucket.charge(bytes, SECOND, now));
        let waits = positions.map(|it| bucket.wait_for(it, now + SECOND / 2));
        assert_eq!(waits, [None, Some(SECOND / 2), Some(SECOND * 3 / 2)]);
    }

    #[test]
    fn a_strict_bucket_charges_a_large_write_in_full() {
        let now = Instant::now();
        let mut bucket = TokenBucket::new(1_000, now);
        bucket.strict_time = 16 * SECOND;
        let position = bucket.charge(9_000, SECOND, now);
        bucket.set_rate(1_000, now);
        assert_eq!(bucket.wait_for(position, now), Some(9 * SECOND));
    }

    #[test]
    fn a_new_rate_applies_to_those_that_wait() {
        let now = Instant::now();
        let mut bucket = TokenBucket::new(1_000, now);
        let position = bucket.charge(1_000, SECOND, now);
        bucket.set_rate(4_000, now);
        assert_eq!(bucket.wait_for(position, now), Some(SECOND / 4));
        bucket.set_rate(10, now);
        assert_eq!(bucket.wait_for(position, now), Some(DEBT_MAX));
    }

    #[test]
    fn a_time_without_a_limit_saves_up_only_a_burst() {
        let begun = Instant::now();
        let mut bucket = TokenBucket::new(u64::MAX, begun);
        let now = begun + SECOND;
        bucket.set_rate(1_000, now);
        let position = bucket.charge(520, SECOND, now);
        assert_eq!(bucket.wait_for(position, now), Some(SECOND / 2));
    }
}
