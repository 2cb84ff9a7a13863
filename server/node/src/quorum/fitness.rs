//! Measures for how long the disk and the I/O threads have made no progress.

use crate::instance::Instance;
use std::sync::atomic::Ordering;
use tandem_link::election::{TICK_MS, Vitals};

/// Time for which commands may occupy all I/O threads before those count as hung. It is the default of `restartHungMs`,
/// after which the operator restarts such an instance.
const BUSY_MS_MAX: u64 = 15_000;
/// Longest time between two readings that counts. During a longer one the whole process has stalled, which says nothing
/// about its disk or its threads.
const GAP_MS_MAX: u64 = 4 * TICK_MS;

/// The time for which a counter has stood still.
#[derive(Debug, Default)]
struct Standstill {
    count: u64,
    read_at_ms: u64,
    duration_ms: u64,
}

impl Standstill {
    /// Takes a reading, which is `None` while no progress is due. Returns the duration.
    fn measure(&mut self, count: Option<u64>, now_ms: u64) -> u64 {
        if count == Some(self.count) {
            self.duration_ms += now_ms.saturating_sub(self.read_at_ms).min(GAP_MS_MAX);
        } else {
            self.duration_ms = 0;
        }
        self.count = count.unwrap_or(self.count);
        self.read_at_ms = now_ms;
        self.duration_ms
    }
}

/// The readings from which the elector judges whether this instance can lead.
#[derive(Debug, Default)]
pub(super) struct Fitness {
    syncs: Standstill,
    workers: Standstill,
}

impl Fitness {
    /// Reads the vitals, without waiting for the disk.
    pub(super) fn read(&mut self, instance: &Instance, is_leaving: bool, now_ms: u64) -> Vitals {
        let elections = &instance.elections;
        let busy_ms = self.workers.measure(Some(elections.pulses()), now_ms);
        Vitals {
            is_disk_failed: instance.is_poisoned(),
            unsynced_ms: self.syncs.measure(instance.syncer.running(), now_ms),
            stalled_ms: busy_ms.saturating_sub(BUSY_MS_MAX),
            is_impaired: instance.is_short_of_space() || instance.damage().is_some(),
            is_promoting: elections.is_promoting(),
            is_leaving,
            is_held: is_held(instance),
        }
    }
}

/// Whether only a command may give this instance a role. One that has neither an operator nor `sync-voters` is about to
/// leave quorum mode.
fn is_held(instance: &Instance) -> bool {
    let is_barred = instance.elections.is_barred.load(Ordering::SeqCst);
    let may_elect = instance.is_managed() || instance.has_listed_voters();
    is_barred || !may_elect
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_observed_lack_of_progress_counts() {
        let mut standstill = Standstill::default();
        for (count, now_ms, expected_ms) in [
            (Some(1), 1_000, 0),
            (Some(1), 1_050, 50),
            (Some(1), 60_000, 50 + GAP_MS_MAX),
            (Some(2), 60_050, 0),
            (None, 60_100, 0),
            (None, 60_150, 0),
        ] {
            assert_eq!(standstill.measure(count, now_ms), expected_ms, "{now_ms}");
        }
    }
}
