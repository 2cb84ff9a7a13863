//! Measures for how long the disk and the I/O threads have made no progress.

use std::sync::atomic::Ordering;
use tandem_instance::Instance;
use tandem_instance::identity::StoredRole;
use tandem_link::election::{TICK_MS, Vitals};

/// Time without a pulse of any I/O thread from which their CPU time is read. While that grows they run a long command,
/// which another primary would have to apply too.
const QUIET_MS: u64 = 2_000;
/// Further time for which all of them may wait before they count as hung. The sum is the default of `restartHungMs`.
const BLOCKED_MS_MAX: u64 = 13_000;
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
    stores: Standstill,
    pulses: Standstill,
    ticks: Standstill,
}

impl Fitness {
    /// Reads the vitals, without any lock that a command or a sync holds.
    pub(super) fn read(&mut self, instance: &Instance, is_leaving: bool, now_ms: u64) -> Vitals {
        let elections = &instance.elections;
        let quiet_ms = self.pulses.measure(Some(elections.pulses()), now_ms);
        let ticks = (quiet_ms >= QUIET_MS).then(|| elections.worker_ticks());
        let blocked_ms = self.ticks.measure(ticks, now_ms);
        let begun = instance.syncer.waiting_since(&instance.store);
        let sync =
            begun.map(|it| it.saturating_duration_since(instance.started).as_micros() as u64);
        let syncing_ms = self.syncs.measure(sync, now_ms);
        let storing_ms = self.stores.measure(elections.storing(), now_ms);
        let is_barred = elections.is_barred.load(Ordering::SeqCst);
        let may_elect = instance.is_managed() || instance.has_listed_voters();
        Vitals {
            is_disk_failed: instance.store.opened().any(|it| it.log.is_poisoned()),
            unsynced_ms: syncing_ms.max(storing_ms),
            stalled_ms: blocked_ms.saturating_sub(BLOCKED_MS_MAX),
            is_impaired: instance.is_short_of_space() || instance.damage().is_some(),
            must_yield: instance.is_short_of_space() && instance.has_listed_voters(),
            is_promoting: elections.is_promoting(),
            is_leaving,
            is_held: is_barred || !(may_elect || follows_group(instance)),
            only_follows: !may_elect,
        }
    }
}

/// Whether an instance without an operator or `sync-voters` is a replica of a group that elects. It is a read replica,
/// or about to leave quorum mode. An administrator may have pointed it elsewhere since.
fn follows_group(instance: &Instance) -> bool {
    if !instance.quorum.is_member() {
        return false;
    }
    let meta = instance.meta();
    let mut neighbours = instance.neighbours.all().into_iter();
    meta.role == StoredRole::Replica
        && neighbours.any(|it| it.server_id == meta.server_id && meta.follow == Some(it.address))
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
