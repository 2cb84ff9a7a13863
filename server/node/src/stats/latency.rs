//! Events that took longer than `latency-monitor-threshold`, for `LATENCY`.

pub mod report;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tandem_instance::base::machine::wall_ms;
use tandem_lock::Mutex;

/// Number of samples per event, one per second, as in Redis.
const SAMPLES_MAX: usize = 160;

/// Kinds of events, with the names of Redis.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LatencyEvent {
    /// A command whose duration depends on its data.
    Command,
    /// A command with constant or logarithmic complexity.
    FastCommand,
    /// Removal of expired keys.
    ExpireCycle,
    /// A sync of the log that no client waits for.
    Fsync,
    /// A sync of the log that replies wait for.
    FsyncAlways,
}

impl LatencyEvent {
    const ALL: [Self; 5] = [
        Self::Command,
        Self::FastCommand,
        Self::ExpireCycle,
        Self::Fsync,
        Self::FsyncAlways,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::FastCommand => "fast-command",
            Self::ExpireCycle => "expire-cycle",
            Self::Fsync => "aof-fsync",
            Self::FsyncAlways => "aof-fsync-always",
        }
    }

    /// Finds an event by its name, ignoring case.
    pub fn find(name: &[u8]) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|event| event.name().as_bytes().eq_ignore_ascii_case(name))
    }
}

/// Longest duration of an event within one second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sample {
    /// Unix seconds.
    pub at: u64,
    pub took_ms: u64,
}

/// History of an event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Series {
    /// Samples, oldest first.
    pub samples: VecDeque<Sample>,
    /// Longest duration since the last reset, in milliseconds.
    pub longest_ms: u64,
}

impl Series {
    fn add(&mut self, sample: Sample) {
        self.longest_ms = self.longest_ms.max(sample.took_ms);
        match self.samples.back_mut() {
            Some(last) if last.at == sample.at => last.took_ms = last.took_ms.max(sample.took_ms),
            _ => self.samples.push_back(sample),
        }
        if self.samples.len() > SAMPLES_MAX {
            self.samples.pop_front();
        }
    }
}

/// History of slow events.
#[derive(Debug, Default)]
pub struct Latency {
    /// 0 if disabled.
    threshold_ms: AtomicU64,
    events: Mutex<BTreeMap<LatencyEvent, Series>>,
}

impl Latency {
    /// Sets the threshold; 0 disables the history.
    pub fn set_threshold(&self, threshold_ms: u64) {
        self.threshold_ms.store(threshold_ms, Ordering::Relaxed);
    }

    pub fn threshold_ms(&self) -> u64 {
        self.threshold_ms.load(Ordering::Relaxed)
    }

    /// Records an event if it exceeds the threshold.
    #[inline]
    pub fn note(&self, event: LatencyEvent, took: Duration) {
        let threshold_ms = self.threshold_ms();
        let took_ms = took.as_millis() as u64;
        if threshold_ms > 0 && took_ms >= threshold_ms {
            let at = wall_ms() / 1000;
            let mut events = self.events.lock();
            events.entry(event).or_default().add(Sample { at, took_ms });
        }
    }

    /// Returns all recorded events.
    pub fn events(&self) -> BTreeMap<LatencyEvent, Series> {
        self.events.lock().clone()
    }

    /// Returns the history of an event, which may be empty.
    pub fn event(&self, name: &[u8]) -> Series {
        let events = self.events.lock();
        let series = LatencyEvent::find(name).and_then(|event| events.get(&event));
        series.cloned().unwrap_or_default()
    }

    /// Removes the history of the named events, or of all. Returns how many were removed.
    pub fn reset(&self, names: &[&[u8]]) -> usize {
        let mut events = self.events.lock();
        let before = events.len();
        events.retain(|event, _| {
            let is_named = |name: &&[u8]| LatencyEvent::find(name) == Some(*event);
            !names.is_empty() && !names.iter().any(is_named)
        });
        before - events.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slow_events_are_kept_with_one_sample_per_second() {
        let latency = Latency::default();
        latency.note(LatencyEvent::Command, Duration::from_secs(9));
        assert!(latency.events().is_empty(), "the monitor is off");
        latency.set_threshold(100);
        latency.note(LatencyEvent::Command, Duration::from_millis(99));
        assert!(latency.events().is_empty(), "it was quick");
        latency.note(LatencyEvent::Command, Duration::from_millis(100));
        latency.note(LatencyEvent::ExpireCycle, Duration::from_millis(300));
        assert_eq!(latency.event(b"COMMAND").longest_ms, 100);
        assert_eq!(latency.event(b"nonsense"), Series::default());
        assert_eq!(latency.reset(&[b"nonsense", b"command"]), 1);
        assert_eq!(latency.reset(&[]), 1);

        let mut series = Series::default();
        for (at, took_ms) in [(1, 5), (1, 9), (1, 7), (2, 3)] {
            series.add(Sample { at, took_ms });
        }
        let expected = [Sample { at: 1, took_ms: 9 }, Sample { at: 2, took_ms: 3 }];
        assert_eq!(series.samples, expected);
        (0..500).for_each(|at| series.add(Sample { at, took_ms: 1 }));
        assert_eq!((series.samples.len(), series.longest_ms), (SAMPLES_MAX, 9));
    }
}
