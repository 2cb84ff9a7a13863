//! The amount of work in one round trip. It grows with the delay of the network, so that waiting does not dominate.

use std::time::Duration;

use super::part::PART_BYTES;
use crate::exchange::BATCH_KEYS;

/// Delay below which requests stay small, because large ones hold up the other clients of a server.
const NEAR: Duration = Duration::from_millis(10);
const FACTOR_MAX: usize = 128;
const PIKA_FACTOR_MAX: usize = 8;
/// The factor for sizes in bytes is lower, because it decides how much memory a copy needs.
const BYTES_FACTOR_MAX: usize = 8;

/// A factor for the sizes of requests.
#[derive(Clone, Copy)]
pub(crate) struct Pace(usize);

impl Pace {
    pub(crate) fn of(round_trip: Duration) -> Self {
        if round_trip < NEAR {
            return Self(1);
        }
        Self((2 * round_trip.as_millis()).min(FACTOR_MAX as u128) as usize)
    }

    /// Keeps the number of collections that are read at the same time below the 5,000 cursors that Pika remembers.
    pub(super) fn for_pika(self) -> Self {
        Self(self.0.min(PIKA_FACTOR_MAX))
    }

    /// Returns the number of keys that are read at the same time.
    pub(crate) fn keys(self) -> usize {
        self.0 * BATCH_KEYS
    }

    /// Returns the greatest number of elements in a part.
    pub(super) fn elements(self) -> usize {
        self.0 * 4096
    }

    /// Returns the size that a part should have.
    pub(super) fn part_bytes(self) -> usize {
        self.0.min(BYTES_FACTOR_MAX) * PART_BYTES
    }

    /// Returns the size that all replies of a round trip should have.
    pub(super) fn round_bytes(self) -> usize {
        8 * self.part_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Pace};

    #[test]
    fn batches_grow_with_the_delay_up_to_a_limit() {
        let keys = [1, 20, 80, 5000].map(|ms| Pace::of(Duration::from_millis(ms)).keys());
        assert_eq!(keys, [256, 10_240, 32_768, 32_768]);
    }
}
