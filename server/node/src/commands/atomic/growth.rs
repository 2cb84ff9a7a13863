//! Ends a script or transaction whose commands would exhaust the memory of the process.
//!
//! Its writes and messages, and the keys that it has read, stay in memory until it ends.

use std::time::{Duration, Instant};
use tandem_instance::base::memory;

/// Interval between two measurements. Shorter runs are never measured.
const PERIOD: Duration = Duration::from_millis(2);
/// Absolute limit of the growth. It suffices for the largest record, even one of very small keys.
const GROWTH_BYTES_MAX: u64 = 4 << 30;

/// Watches the resident memory of the process during one run.
#[derive(Debug, Default)]
pub(super) struct Growth {
    next: Option<Instant>,
    /// Resident bytes at the first measurement.
    first: Option<u64>,
}

impl Growth {
    /// Returns the growth in bytes if it exceeds the limit.
    pub(super) fn excess(&mut self) -> Option<u64> {
        let now = Instant::now();
        if now < *self.next.get_or_insert(now + PERIOD) {
            return None;
        }
        self.next = Some(now + PERIOD);
        self.check(memory::resident_bytes(), memory::available().bytes)
    }

    /// A run may take half of the memory that was free, because its commit needs memory too.
    fn check(&mut self, resident: u64, available: u64) -> Option<u64> {
        // The size is unknown if no file can be opened.
        let resident = Some(resident).filter(|bytes| *bytes > 0)?;
        let first = *self.first.get_or_insert(resident);
        let allowed = (available.saturating_sub(first) / 2).max(available / 16);
        let growth = resident.saturating_sub(first);
        (growth > allowed.min(GROWTH_BYTES_MAX)).then_some(growth)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_may_take_half_of_the_free_memory() {
        let mut growth = Growth::default();
        let results = [0, 400, 300, 700, 701].map(|resident| growth.check(resident, 1000));
        assert_eq!(results, [None, None, None, None, Some(301)]);
    }
}
