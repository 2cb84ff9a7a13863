//! Rate limit for log lines that clients can cause, so that they cannot fill the disk.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Shortest interval between two lines of a kind.
const PERIOD: Duration = Duration::from_secs(10);

/// Reference time of all limiters.
static BEGUN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Allows one line of a kind per interval and counts the others.
///
/// ```text
/// if let Some(omitted) = LIMITER.admit() {
///     tracing::warn!(omitted, ...);
/// }
/// ```
#[derive(Debug, Default)]
pub struct LogLimiter {
    /// Milliseconds since [`BEGUN`] at which the next line is allowed.
    next_ms: AtomicU64,
    omitted: AtomicU64,
}

impl LogLimiter {
    /// Creates a limiter that allows the first line.
    pub const fn new() -> Self {
        Self {
            next_ms: AtomicU64::new(0),
            omitted: AtomicU64::new(0),
        }
    }

    /// Returns the number of omitted lines if a line may be written now.
    pub fn admit(&self) -> Option<u64> {
        self.admit_at(BEGUN.elapsed())
    }

    fn admit_at(&self, now: Duration) -> Option<u64> {
        let now_ms = now.as_millis() as u64;
        let next_ms = now_ms + PERIOD.as_millis() as u64;
        let admitted = self
            .next_ms
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |due| {
                (due <= now_ms).then_some(next_ms)
            });
        if admitted.is_err() {
            self.omitted.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        Some(self.omitted.swap(0, Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_per_period_passes_with_the_omitted_count() {
        let limiter = LogLimiter::new();
        assert_eq!(limiter.admit_at(Duration::ZERO), Some(0));
        for second in 0..10 {
            assert_eq!(limiter.admit_at(Duration::from_secs(second)), None);
        }
        assert_eq!(limiter.admit_at(PERIOD), Some(10));
        assert_eq!(limiter.admit_at(3 * PERIOD), Some(0));
    }
}
