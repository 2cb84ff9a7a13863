//! Exponential backoff between connection attempts.

/// Shortest delay before a new attempt, in milliseconds.
pub const BACKOFF_MS_MIN: u64 = 50;
/// Longest delay before a new attempt, in milliseconds.
pub const BACKOFF_MS_MAX: u64 = 2_000;

/// Exponential backoff with jitter and an upper bound.
#[derive(Debug, Clone, Default)]
pub struct Backoff {
    failures: u32,
}

impl Backoff {
    /// Resets the delay after a successful connection.
    pub fn reset(&mut self) {
        self.failures = 0;
    }

    /// Returns the milliseconds until the next attempt, between half and all of the current step. `random` is the
    /// jitter, which keeps instances that lost the same source from all dialling at once.
    pub fn next_ms(&mut self, random: u64) -> u64 {
        let step = BACKOFF_MS_MIN
            .saturating_mul(1 << self.failures.min(16))
            .min(BACKOFF_MS_MAX);
        self.failures = self.failures.saturating_add(1);
        step / 2 + random % (step / 2 + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_the_bound() {
        let mut backoff = Backoff::default();
        let longest: Vec<u64> = (0..8)
            .map(|_| {
                let mut copy = backoff.clone();
                let step = (0..2_000).map(|r| copy.clone().next_ms(r)).max();
                backoff.next_ms(0);
                copy.reset();
                step.unwrap_or(0)
            })
            .collect();
        assert_eq!(longest, [50, 100, 200, 400, 800, 1_600, 2_000, 2_000]);
    }

    #[test]
    fn jitter_keeps_at_least_half_of_the_step() {
        for random in 0..200 {
            let wait = Backoff::default().next_ms(random);
            assert!((25..=50).contains(&wait), "{wait}");
        }
    }

    #[test]
    fn a_reset_restores_the_shortest_delay() {
        let mut backoff = Backoff::default();
        for _ in 0..10 {
            backoff.next_ms(7);
        }
        backoff.reset();
        assert!(backoff.next_ms(u64::MAX) <= 50);
    }
}
