//! `write-throttling` and `read-throttling`: counts the commands of all clients per second.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tandem_config::{Config, Throttling};
use tandem_lock::Mutex;

/// Treatment of a command above a limit. The greater one applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Penalty {
    pub(crate) is_rejected: bool,
    pub(crate) wait: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct RateLimits {
    is_active: AtomicBool,
    writes: Mutex<Meter>,
    write_bytes: Mutex<Meter>,
    reads: Mutex<Meter>,
}

#[derive(Debug, Default)]
struct Meter {
    limits: Throttling,
    second: u64,
    used: u64,
}

impl RateLimits {
    pub(crate) fn configure(&self, config: &Config) {
        let all = [
            (&self.writes, config.write_throttling),
            (&self.write_bytes, config.write_throttling_by_size),
            (&self.reads, config.read_throttling),
        ];
        for (meter, limits) in all {
            meter.lock().limits = limits;
        }
        self.is_active.store(
            all.iter().any(|(_, limits)| limits.lowest() > 0),
            Ordering::Relaxed,
        );
    }

    /// Whether any limit is set. Every command reads this.
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    pub(crate) fn count_write(&self, bytes: u64, second: u64) -> Option<Penalty> {
        let by_count = self.writes.lock().add(1, second);
        by_count.max(self.write_bytes.lock().add(bytes, second))
    }

    pub(crate) fn count_read(&self, second: u64) -> Option<Penalty> {
        self.reads.lock().add(1, second)
    }
}

impl Meter {
    /// Checks the usage before the command, so that a command larger than the limit can still pass.
    fn add(&mut self, amount: u64, second: u64) -> Option<Penalty> {
        if second > self.second {
            (self.second, self.used) = (second, 0);
        }
        let before = self.used;
        self.used += amount;
        [(true, self.limits.reject), (false, self.limits.delay)]
            .into_iter()
            .find_map(|(is_rejected, threshold)| {
                let wait = threshold.filter(|one| before >= one.per_second)?.wait;
                Some(Penalty { is_rejected, wait })
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_pass_then_wait_then_fail_until_the_next_second() {
        let limits = RateLimits::default();
        limits.writes.lock().limits = "1*delay*10,2*reject*5".parse().unwrap();
        limits.write_bytes.lock().limits = "1K*reject*7".parse().unwrap();
        let write = |bytes, second| {
            limits
                .count_write(bytes, second)
                .map(|one| (one.is_rejected, one.wait.as_millis()))
        };
        assert_eq!(
            [write(1, 1), write(1, 1), write(1, 1)],
            [None, Some((false, 10)), Some((true, 5))]
        );
        assert_eq!(limits.count_read(1), None);
        assert_eq!([write(5_000, 2), write(1, 2)], [None, Some((true, 7))]);
    }
}
