//! Time series of a resource: one sample per second for the last minute, and one per 15 seconds for the last hour.

use std::collections::{BTreeMap, VecDeque};

use serde::Serialize;
use tandem_api::FleetStatus;
use tandem_plan::Observed;
use tandem_plan::election::records_from;
use tandem_proto::ServerId;
use tandem_proto::status::InstanceStatus;

const INTERVAL_MS: u64 = 1000;
const FINE_SAMPLES: usize = 60;
/// Number of fine samples that become one coarse sample.
const MERGED: usize = 15;
const KEPT_MS: u64 = 3_600_000;

#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(super) struct Sample {
    /// Unix time in milliseconds.
    at: u64,
    /// Records per second that the masters write.
    writes: f32,
    /// Largest lag in records.
    lag: f32,
    /// Bytes in the largest instance.
    memory: f32,
    disk: f32,
}

/// The counters and gauges at one moment.
#[derive(Debug, Default)]
pub(super) struct Reading {
    /// Number of records by the server id that wrote them.
    written: BTreeMap<ServerId, u64>,
    lag: u64,
    memory: u64,
    disk: u64,
}

#[derive(Debug, Default)]
pub(super) struct History {
    coarse: VecDeque<Sample>,
    fine: Vec<Sample>,
    /// Highest counters so far. The observed ones drop while the instance with the newest writes is unreachable.
    written: BTreeMap<ServerId, u64>,
}

impl Reading {
    pub(super) fn of(status: &FleetStatus, observed: &Observed) -> Self {
        let running = observed.instances.values().filter(|seen| !seen.is_gone());
        let all = running.filter_map(|seen| seen.last_status());
        let most =
            |value: &dyn Fn(&InstanceStatus) -> u64| all.clone().map(value).max().unwrap_or(0);
        let mut written = BTreeMap::new();
        for id in all.clone().map(|one| one.server_id) {
            written
                .entry(id)
                .or_insert_with(|| most(&|one| records_from(one, id)));
        }
        Self {
            lag: status.lag_records,
            memory: most(&|one| one.memory_bytes),
            disk: most(&|one| one.disk_bytes),
            written,
        }
    }
}

impl History {
    /// Adds a sample if one is due.
    pub(super) fn record(&mut self, now_ms: u64, read: impl FnOnce() -> Reading) {
        let last_ms = self.fine.last().map_or(0, |last| last.at);
        let Some(passed_ms) = now_ms.checked_sub(last_ms) else {
            // The clock was set back.
            *self = Self::default();
            return;
        };
        if passed_ms < INTERVAL_MS {
            return;
        }
        let (reading, mut records) = (read(), 0);
        for (id, now) in reading.written {
            let before = self.written.entry(id).or_insert(now);
            records += now.saturating_sub(*before);
            *before = now.max(*before);
        }
        self.fine.push(Sample {
            at: now_ms,
            writes: records as f32 * 1000.0 / passed_ms as f32,
            lag: reading.lag as f32,
            memory: reading.memory as f32,
            disk: reading.disk as f32,
        });
        if self.fine.len() == FINE_SAMPLES + MERGED {
            let merged = self
                .fine
                .drain(..MERGED)
                .fold(Sample::default(), |sum, next| Sample {
                    writes: sum.writes + next.writes / MERGED as f32,
                    lag: sum.lag.max(next.lag),
                    memory: sum.memory.max(next.memory),
                    ..next
                });
            self.coarse.retain(|sample| sample.at + KEPT_MS > now_ms);
            self.coarse.push_back(merged);
        }
    }

    pub(super) fn samples(&self) -> Vec<Sample> {
        self.coarse.iter().chain(&self.fine).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_takes_few_samples_and_keeps_the_rate_and_a_short_peak() {
        let mut history = History::default();
        for second in 1..=7200 {
            history.record(second * 1000, || Reading {
                written: [(ServerId(1), 1_000_000 + 50 * second)].into(),
                lag: u64::from(second == 5000) * 900,
                ..Reading::default()
            });
        }
        let samples = history.samples();
        assert!(samples.len() < 320 && samples[0].at.abs_diff(KEPT_MS) <= 15_000);
        assert!(samples.iter().all(|one| (one.writes - 50.0).abs() < 0.01));
        assert_eq!(samples.iter().filter(|one| one.lag > 899.0).count(), 1);
    }
}
