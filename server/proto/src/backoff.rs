//! The pause between attempts that fail.

use std::time::Duration;

/// A pause that doubles with each failure, within bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// Creates a pause that begins at `min`, which must not exceed `max`.
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self {
            min,
            max,
            failures: 0,
        }
    }

    /// Returns the pause after a failure that follows this many others.
    pub fn after(self, earlier_failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(earlier_failures);
        self.min.saturating_mul(factor).min(self.max)
    }

    /// Counts a failure, and returns the pause after it.
    pub fn fail(&mut self) -> Duration {
        let pause = self.after(self.failures);
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Like [`Self::fail`], with between half and all of the pause, so that clients do not all try again at once.
    pub fn fail_with_jitter(&mut self, random: u64) -> Duration {
        let half_ms = self.fail().as_millis() as u64 / 2;
        Duration::from_millis(half_ms + random % (half_ms + 1))
    }

    /// Returns to the shortest pause.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

    #[test]
    fn pauses_double_up_to_the_bound() {
        let pauses = [0, 1, 2, 5, 6, 40, u32::MAX].map(|it| BACKOFF.after(it).as_millis());
        assert_eq!(pauses, [50, 100, 200, 1_600, 2_000, 2_000, 2_000]);
    }

    #[test]
    fn a_reset_restores_the_shortest_pause() {
        let mut backoff = BACKOFF;
        assert_eq!(
            [backoff.fail(), backoff.fail()],
            [0, 1].map(|it| BACKOFF.after(it))
        );
        backoff.reset();
        assert_eq!(backoff.fail(), BACKOFF.after(0));
    }

    #[test]
    fn jitter_keeps_at_least_half_of_the_pause() {
        let pauses = (0..200).map(|random| { BACKOFF }.fail_with_jitter(random).as_millis());
        assert_eq!((pauses.clone().min(), pauses.max()), (Some(25), Some(50)));
    }
}
