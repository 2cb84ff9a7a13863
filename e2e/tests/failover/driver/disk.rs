//! The speed of the disk of one seed, and the limits that depend on it.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;

/// Time in which a resource must be healthy again, without that of its syncs.
pub(super) const HEAL_LIMIT: Duration = Duration::from_secs(90);
/// Number of syncs in a row that it may take in addition.
const HEAL_SYNCS: u32 = 300;
const SYNC_TIME_MIN: Duration = Duration::from_millis(1);
const SYNC_TIME_MAX: Duration = Duration::from_millis(400);
/// Makes the disk independent of the other choices of a seed. This value gives the fixed seeds quick disks.
const SALT: u64 = 324_417;

#[derive(Debug, Clone, Copy)]
pub(super) struct Disk {
    pub(super) sync_time: Duration,
}

impl Disk {
    /// Draws a disk. Each order of magnitude is equally likely.
    pub(super) fn of(seed: u64) -> Self {
        let range = SYNC_TIME_MAX.div_duration_f64(SYNC_TIME_MIN);
        // The first numbers of adjacent seeds are correlated.
        let factor = range.powf(Rng::with_seed(seed ^ SALT).fork().f64());
        Self {
            sync_time: SYNC_TIME_MIN.mul_f64(factor),
        }
    }

    /// Returns the time in which a resource must be healthy again.
    pub(super) fn heal_limit(self) -> Duration {
        HEAL_LIMIT + self.sync_time * HEAL_SYNCS
    }

    /// Returns the number of writes before a fault. Even the smaller one has each step of a writer.
    pub(super) fn warm_up_writes(self) -> u64 {
        if self.sync_time < Duration::from_millis(50) {
            30
        } else {
            12
        }
    }
}

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "syncs of {:.1?}", self.sync_time)
    }
}
