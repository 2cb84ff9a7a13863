//! Intervals and timeouts of failure detection and failover, in milliseconds.

use serde::{Deserialize, Serialize};
use tandem_api::instances::Failover;

/// Number of consecutive failed probes, in addition to the timeout, before the operator votes an instance
/// failed. An operator that was itself suspended has had no answer for a long time, but no probe has failed.
pub const MISSED_PROBES_MIN: u32 = 2;

/// Factor for `restart_hung_ms` while a process has not answered since its start: it may be recovering a
/// large log, and a restart would only start the recovery again.
pub const BOOT_TIMEOUT_FACTOR: u64 = 10;

/// Interval between pings on an idle link (`PING_PERIOD` of the server).
const LINK_PING_MS: u64 = 1000;

/// Number of missed pings that are tolerated on a link.
const LINK_PINGS_MISSING: u64 = 3;

/// Intervals and timeouts of one resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// Interval between two probes of an instance.
    pub probe_interval_ms: u64,
    /// Time without an answer after which the operator votes an instance failed.
    pub hang_ms: u64,
    /// Time without traffic on a link after which its receiver votes the source failed.
    pub link_ms: u64,
    /// Time that a write can wait for fsync before the disk is considered failed.
    pub disk_ms: u64,
    /// Minimum time between two failovers of a group that were caused by timeouts.
    pub failover_cooldown_ms: u64,
    /// Time that a promotion may spend fetching missing writes.
    pub collect_ms: u64,
    /// Time that a group without a primary waits for instances that are still starting.
    pub startup_grace_ms: u64,
    /// Time without an answer after which a running process is restarted.
    pub restart_hung_ms: u64,
    /// Time that a promotion may take before another instance is promoted.
    pub promotion_timeout_ms: u64,
    /// Time that roles must be stable before instances on one node are separated; 0 disables it.
    pub spread_delay_ms: u64,
    /// Time that a node can be away before its instances get new volumes; 0 disables it.
    pub replace_lost_after_ms: u64,
}

/// Minimum of the default promotion timeout.
const PROMOTION_TIMEOUT_MS_MIN: u64 = 2000;

/// Maximum number of doublings of the promotion timeout.
const TIMEOUT_DOUBLINGS_MAX: u32 = 4;

/// Maximum number of doublings of the time that a failed candidate is avoided.
const BACKOFF_DOUBLINGS_MAX: u32 = 6;

impl From<&Failover> for Timing {
    fn from(spec: &Failover) -> Self {
        Self {
            probe_interval_ms: spec.probe_interval_ms,
            hang_ms: spec.hang_timeout_ms,
            link_ms: spec.link_timeout_ms,
            disk_ms: spec.disk_timeout_ms,
            failover_cooldown_ms: spec.failover_cooldown_ms,
            collect_ms: spec.collect_ms,
            startup_grace_ms: spec.startup_grace_ms,
            restart_hung_ms: spec.restart_hung_ms,
            promotion_timeout_ms: spec
                .promotion_timeout_ms
                .unwrap_or_else(|| default_promotion_timeout_ms(spec)),
            spread_delay_ms: spec.spread_delay_ms,
            replace_lost_after_ms: spec.replace_lost_after_ms,
        }
    }
}

/// A promotion fetches missing writes, may lose an answer, and may have to wait for an instance that starts.
fn default_promotion_timeout_ms(spec: &Failover) -> u64 {
    (spec.collect_ms + spec.startup_grace_ms + 2 * spec.hang_timeout_ms)
        .max(PROMOTION_TIMEOUT_MS_MIN)
}

impl Timing {
    /// Whether an instance that has been lost or stuck for this long is given up. A setting of 0 means never.
    pub(crate) fn is_replacement_due(&self, waited_ms: u64) -> bool {
        (1..=waited_ms).contains(&self.replace_lost_after_ms)
    }

    /// Time without traffic after which a link does not count as streaming. Idle links, which only carry
    /// pings, stay well below it.
    pub fn link_silent_ms(&self) -> u64 {
        self.link_ms + LINK_PINGS_MISSING * LINK_PING_MS
    }

    /// Time without traffic after which even an idle link counts as lost: a ping is late by the link timeout.
    pub fn idle_link_lost_ms(&self) -> u64 {
        self.link_ms + LINK_PING_MS
    }

    /// Promotion timeout after `times` failed promotions in a row.
    pub fn promotion_timeout_after(&self, times: u32) -> u64 {
        self.promotion_timeout_ms << times.min(TIMEOUT_DOUBLINGS_MAX)
    }

    /// Time for which an instance is avoided after `times` failed promotions in a row.
    pub fn candidate_backoff_ms(&self, times: u32) -> u64 {
        self.promotion_timeout_ms << times.min(BACKOFF_DOUBLINGS_MAX)
    }
}

/// Retry delay after `failures` failures in a row: 0, then 100 ms, doubling up to 5 s.
pub fn backoff_ms(failures: u32) -> u64 {
    match failures {
        0 => 0,
        n => (100_u64 << (n - 1).min(6)).min(5000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_doubles_up_to_a_limit() {
        let waits: Vec<u64> = [0, 1, 2, 3, 6, 7, 1000].map(backoff_ms).into();
        assert_eq!(waits, [0, 100, 200, 400, 3200, 5000, 5000]);
    }
}
