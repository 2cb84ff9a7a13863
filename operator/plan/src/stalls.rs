//! Adapts failure detection to processes that stall and recover, as they do when CPU is short.
//!
//! A *stall* is a silence that ends with an answer of the same process. Recent stalls give a group a *grace
//! period*, which is added to its timeouts:
//!
//! ```text
//! grace = min(5 × longest stall, (4^stalls − 1) × hang timeout) + stalls of the operator   ≤ 15 × hang timeout
//! ```
//!
//! One long freeze therefore costs little, and repeated stalls back off quickly. An instance that refuses
//! connections has ended and gets no grace, so a crash is detected as fast as ever.
//!
//! Times are milliseconds of a monotonic clock of the caller.

use std::collections::BTreeMap;

use tandem_api::InstanceName;

use crate::timing::Timing;

/// Stalls count in the window in which they end, and in the next one.
const WINDOW_MS: u64 = 120_000;
/// A delay is a stall from this fraction of the hang timeout on.
const THRESHOLD_DIVISOR: u64 = 3;
/// Largest grace period, as a multiple of the longest recent stall.
const LONGEST_FACTOR: u64 = 5;
/// Factor by which each stall raises the limit of the timeout.
const BACKOFF_FACTOR: u64 = 4;
/// Largest grace period, in hang timeouts.
const GRACE_FACTOR_MAX: u64 = 15;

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
    resumed_at_ms: Option<u64>,
    /// Stalls of the window of `resumed_at_ms`, and of the one before.
    windows: [Tally; 2],
}

#[derive(Debug, Clone, Copy)]
struct LastAnswer {
    process_id: u64,
    at_ms: u64,
}

#[derive(Debug, Clone, Copy, Default)]
struct Tally {
    count: u32,
    longest_ms: u64,
}

impl History {
    /// Returns the stalls of the current window and of the previous one.
    fn windows_at(&self, now_ms: u64) -> [Tally; 2] {
        let ([latest, _], none) = (self.windows, Tally::default());
        let window = self.resumed_at_ms.unwrap_or(0) / WINDOW_MS;
        match (now_ms / WINDOW_MS).saturating_sub(window) {
            0 => self.windows,
            1 => [none, latest],
            _ => [none, none],
        }
    }

    fn recent(&self, now_ms: u64) -> Tally {
        let [current, previous] = self.windows_at(now_ms);
        Tally {
            count: current.count + previous.count,
            longest_ms: current.longest_ms.max(previous.longest_ms),
        }
    }
}

/// Returns the length of the stall between two events that should be a probe interval apart, if there was one.
fn stall_ms(from_ms: u64, to_ms: u64, timing: &Timing) -> Option<u64> {
    let delay_ms = to_ms.saturating_sub(from_ms + timing.probe_interval_ms);
    (delay_ms >= timing.hang_ms / THRESHOLD_DIVISOR).then_some(delay_ms)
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
            let [mut current, previous] = history.windows_at(now_ms);
            current.count += 1;
            current.longest_ms = current.longest_ms.max(length_ms);
            history.windows = [current, previous];
            history.resumed_at_ms = Some(now_ms);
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
        let Tally { count, longest_ms } = self.worst_around(name, now_ms);
        let limit_ms = (BACKOFF_FACTOR.saturating_pow(count) - 1).saturating_mul(timing.hang_ms);
        let backoff_ms = limit_ms.min(LONGEST_FACTOR * longest_ms);
        let excused_ms = own.map_or(0, |own| own.excused_ms);
        Allowance {
            grace_ms: (backoff_ms + excused_ms).min(GRACE_FACTOR_MAX * timing.hang_ms),
            resumed_ms: own.and_then(|own| Some(now_ms.saturating_sub(own.resumed_at_ms?))),
            is_refusing: false,
        }
    }

    /// Returns the worst recent stalls in the group of an instance. If several groups stall, the cause is not
    /// local, and the stalls of all groups count.
    fn worst_around(&self, name: &InstanceName, now_ms: u64) -> Tally {
        let stalled = || {
            let all = self.instances.iter();
            all.map(|(name, history)| (name.group(), history.recent(now_ms)))
                .filter(|(_, tally)| tally.count > 0)
        };
        let first = stalled().next().map(|(group, _)| group);
        let is_widespread = stalled().any(|(group, _)| Some(group) != first);
        stalled()
            .filter(|(group, _)| is_widespread || *group == name.group())
            .fold(Tally::default(), |worst, (_, tally)| Tally {
                count: worst.count.max(tally.count),
                longest_ms: worst.longest_ms.max(tally.longest_ms),
            })
    }
}
