//! Decides how far writers must be slowed, so that the replay of their log catches up with them.

use std::num::NonZeroU64;
use std::time::Duration;

/// Shortest time over which rates are measured.
pub(super) const WINDOW: Duration = Duration::from_millis(500);
/// Time for which the replay is measured before writers are slowed. It includes some pauses to write the side tree.
const MEASURED_MIN: Duration = Duration::from_secs(2);

/// The events of one window.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    pub(super) elapsed: Duration,
    pub(super) written_bytes: u64,
    pub(super) replayed_bytes: u64,
    /// Whether the replay has reached the end of the log at some time.
    pub(super) has_caught_up: bool,
}

/// The sums of the windows in which the replay was busy, and the current limit.
#[derive(Debug, Default)]
pub(super) struct Pace {
    busy: Duration,
    replayed_bytes: u64,
    /// Bytes of log per second.
    rate_max: Option<NonZeroU64>,
}

impl Pace {
    /// Returns the limit for the next window.
    pub(super) fn observe(&mut self, sample: Sample) -> Option<NonZeroU64> {
        if sample.has_caught_up {
            // Lifting the limit at once would undo the progress, while the switch may still wait for replicas.
            self.rate_max = self.rate_max.and_then(|it| it.checked_add(it.get() / 8));
            return self.rate_max;
        }
        self.busy += sample.elapsed;
        self.replayed_bytes += sample.replayed_bytes;
        let gains_little = sample.written_bytes * 4 > sample.replayed_bytes * 3;
        if self.busy >= MEASURED_MIN && (gains_little || self.rate_max.is_some()) {
            let replay_rate = self.replayed_bytes as f64 / self.busy.as_secs_f64();
            self.rate_max = NonZeroU64::new((replay_rate / 2.0).max(1.0) as u64);
        }
        self.rate_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLAYED_BYTES: u64 = 1_000;

    /// Returns the windows until a backlog of ten windows is gone, and whether the writer was slowed.
    fn catch_up(offered_bytes: u64) -> (u64, bool) {
        let mut pace = Pace::default();
        let (mut backlog, mut limit) = (10 * REPLAYED_BYTES, None::<NonZeroU64>);
        for window in 1..1_000 {
            let allowed = limit.map_or(u64::MAX, |it| it.get() / 2);
            let written_bytes = offered_bytes.min(allowed);
            backlog = (backlog + written_bytes).saturating_sub(REPLAYED_BYTES);
            if backlog == 0 {
                return (window, limit.is_some());
            }
            limit = pace.observe(Sample {
                elapsed: WINDOW,
                written_bytes,
                replayed_bytes: REPLAYED_BYTES,
                has_caught_up: false,
            });
        }
        panic!("the replay never catches up with {offered_bytes} bytes");
    }

    #[test]
    fn only_a_writer_that_would_keep_the_replay_from_ending_is_slowed() {
        assert_eq!(catch_up(500), (20, false));
        assert_eq!(catch_up(1_000), (24, true));
        assert_eq!(catch_up(5_000), (56, true));
    }
}
