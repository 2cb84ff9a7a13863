//! Adapts failure detection to processes that stall and recover, as they do when CPU is short.
//!
//! A *stall* is a silence that ends with an answer of the same process. Recent stalls give a group a [grace
//! period](tandem_proto::stalls), to which those of the operator are added. An instance that refuses connections has
//! ended and gets no grace, so a crash is detected as fast as ever.
//!
//! Times are milliseconds of a monotonic clock of the caller.

use std::collections::BTreeMap;

use tandem_api::InstanceName;
use tandem_proto::stalls::{GRACE_FACTOR_MAX, RecentStalls, StallTally, is_stall};

use crate::timing::Timing;

/// The effect of recent stalls on the detection for one instance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Allowance {
    /// Milliseconds that are added to its timeouts.
    pub grace_ms: u64,
    /// Milliseconds since its last stall ended, if it had one.
    pub resumed_ms: Option<u64>,
    /// Whether its address refuses connections.
    pub is_refusing: bool,
}

/// The recent stalls of the instances of one resource, and of the operator.
#[derive(Debug, Clone, Default)]
pub struct Stalls {
    instances: BTreeMap<InstanceName, History>,
    operator_ran_at_ms: Option<u64>,
}

#[derive(Debug, Clone, Default)]
struct History {
    /// The last answer; `None` once the instance refuses connections.
    answered: Option<LastAnswer>,
    /// Time since that answer in which the operator was stalled.
    excused_ms: u64,
    stalls: RecentStalls,
}

#[derive(Debug, Clone, Copy)]
struct LastAnswer {
    process_id: u64,
    at_ms: u64,
}

/// Returns the length of the stall between two events that should be a probe interval apart, if there was one.
fn stall_ms(from_ms: u64, to_ms: u64, timing: &Timing) -> Option<u64> {
    let delay_ms = to_ms.saturating_sub(from_ms + timing.probe_interval_ms);
    is_stall(delay_ms, timing.hang_ms).then_some(delay_ms)
}

impl Stalls {
    /// Records that the operator is running. To be called at least once per probe interval, and before every
    /// other method.
    pub fn operator_ran(&mut self, now_ms: u64, timing: &Timing) {
        let before_ms = self.operator_ran_at_ms.replace(now_ms);
        if let Some(length_ms) = before_ms.and_then(|at_ms| stall_ms(at_ms, now_ms, timing)) {
            for history in self.instances.values_mut() {
                history.excused_ms += length_ms;
            }
        }
    }

    /// Records an answer. `process_id` must change with every restart, so that a restart does not count as a stall.
    pub fn answered(&mut self, name: &InstanceName, process_id: u64, now_ms: u64, timing: &Timing) {
        let history = self.instances.entry(name.clone()).or_default();
        history.excused_ms = 0;
        let before = history.answered.replace(LastAnswer {
            process_id,
            at_ms: now_ms,
        });
        let before = before.filter(|last| last.process_id == process_id);
        if let Some(length_ms) = before.and_then(|last| stall_ms(last.at_ms, now_ms, timing)) {
            history.stalls.add(length_ms, now_ms);
        }
    }

    /// Records that an instance refuses connections, or has no process.
    pub fn refused(&mut self, name: &InstanceName) {
        if let Some(history) = self.instances.get_mut(name) {
            history.answered = None;
        }
    }

    /// Whether an answer is outdated only because the operator was stalled. The operator should probe again
    /// before it plans. This ends after one hang timeout in which the operator runs.
    pub fn is_catching_up(&self, now_ms: u64, timing: &Timing) -> bool {
        self.instances.values().any(|history| {
            history.answered.is_some_and(|last| {
                let silent_ms = now_ms.saturating_sub(last.at_ms);
                silent_ms > timing.hang_ms && silent_ms <= timing.hang_ms + history.excused_ms
            })
        })
    }

    /// Returns the allowance of an instance.
    pub fn allowance(&self, name: &InstanceName, now_ms: u64, timing: &Timing) -> Allowance {
        let own = self.instances.get(name);
        if own.is_some_and(|own| own.answered.is_none()) {
            return Allowance {
                is_refusing: true,
                ..Allowance::default()
            };
        }
        let backoff_ms = self.worst_around(name, now_ms).grace_ms(timing.hang_ms);
        let excused_ms = own.map_or(0, |own| own.excused_ms);
        Allowance {
            grace_ms: (backoff_ms + excused_ms).min(GRACE_FACTOR_MAX * timing.hang_ms),
            resumed_ms: own
                .and_then(|own| Some(now_ms.saturating_sub(own.stalls.last_ended_ms()?))),
            is_refusing: false,
        }
    }

    /// Returns the worst recent stalls in the group of an instance. If several groups stall, the cause is not
    /// local, and the stalls of all groups count.
    fn worst_around(&self, name: &InstanceName, now_ms: u64) -> StallTally {
        let stalled = || {
            let all = self.instances.iter();
            all.map(|(name, history)| (name.group(), history.stalls.tally(now_ms)))
                .filter(|(_, tally)| !tally.is_empty())
        };
        let first = stalled().next().map(|(group, _)| group);
        let is_widespread = stalled().any(|(group, _)| Some(group) != first);
        stalled()
            .filter(|(group, _)| is_widespread || *group == name.group())
            .map(|(_, tally)| tally)
            .fold(StallTally::default(), StallTally::worst)
    }
}
