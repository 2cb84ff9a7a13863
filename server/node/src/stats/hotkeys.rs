//! The keys that take the most time and traffic, between `HOTKEYS START` and `STOP`.

use super::heaviest::Heaviest;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tandem_instance::base::memory::cpu_seconds;
use tandem_lock::Mutex;
use tokio_util::sync::CancellationToken;

/// Options of a measurement.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// Whether keys are ranked by the time of their commands.
    pub by_time: bool,
    /// Whether keys are ranked by the size of their requests and replies.
    pub by_bytes: bool,
    /// Number of keys in a ranking.
    pub count: usize,
    /// Number of commands of which one is sampled; at least 1.
    pub ratio: u32,
}

/// Result of a measurement so far.
#[derive(Debug)]
pub struct Report {
    pub plan: Plan,
    pub is_active: bool,
    /// Unix milliseconds of the start.
    pub started_ms: u64,
    pub duration: Duration,
    /// Processor time of the whole process in user mode.
    pub user: Duration,
    /// Processor time of the whole process in the kernel.
    pub system: Duration,
    /// Nanoseconds of all commands with keys, whether sampled or not.
    pub nanos: u64,
    /// Size of their requests and replies.
    pub bytes: u64,
    /// The part of that size that was sampled.
    pub sampled_bytes: u64,
    /// Keys with their sampled nanoseconds.
    pub by_nanos: Vec<(Vec<u8>, u64)>,
    /// Keys with their sampled bytes.
    pub by_bytes: Vec<(Vec<u8>, u64)>,
}

/// A reading of the clock and of the processor time.
#[derive(Debug, Clone, Copy)]
struct Reading {
    at: Instant,
    user: Duration,
    system: Duration,
}

impl Reading {
    fn now() -> Self {
        let (system, user) = cpu_seconds();
        Self {
            at: Instant::now(),
            user: Duration::from_secs_f64(user),
            system: Duration::from_secs_f64(system),
        }
    }
}

#[derive(Debug)]
struct Measurement {
    plan: Plan,
    started_ms: u64,
    start: Reading,
    end: Option<Reading>,
    /// Cancelled at the end.
    ended: CancellationToken,
    sampled_bytes: u64,
    by_nanos: Heaviest,
    by_bytes: Heaviest,
}

/// The current or last measurement. Only sampled commands take its lock.
#[derive(Debug, Default)]
pub struct Hotkeys {
    /// [`Plan::ratio`] of the active measurement; 0 if there is none.
    ratio: AtomicU32,
    nanos: AtomicU64,
    bytes: AtomicU64,
    measurement: Mutex<Option<Measurement>>,
}

impl Hotkeys {
    /// Whether commands are measured.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.ratio.load(Ordering::Relaxed) != 0
    }

    /// Replaces the last measurement, unless it is active. Returns a token that is cancelled when the new one ends.
    pub fn start(&self, plan: Plan, wall_ms: u64) -> Option<CancellationToken> {
        let start = Reading::now();
        let mut measurement = self.measurement.lock();
        if self.is_active() {
            return None;
        }
        let ended = CancellationToken::new();
        *measurement = Some(Measurement {
            plan,
            started_ms: wall_ms,
            start,
            end: None,
            ended: ended.clone(),
            sampled_bytes: 0,
            by_nanos: Heaviest::default(),
            by_bytes: Heaviest::default(),
        });
        self.nanos.store(0, Ordering::Relaxed);
        self.bytes.store(0, Ordering::Relaxed);
        self.ratio.store(plan.ratio, Ordering::Relaxed);
        Some(ended)
    }

    /// Ends the active measurement; with a token, only the one that it belongs to. Returns whether one ended.
    pub fn stop(&self, only: Option<&CancellationToken>) -> bool {
        let end = Reading::now();
        let mut measurement = self.measurement.lock();
        let is_meant = self.is_active() && !only.is_some_and(CancellationToken::is_cancelled);
        let Some(measurement) = measurement.as_mut().filter(|_| is_meant) else {
            return false;
        };
        self.ratio.store(0, Ordering::Relaxed);
        measurement.end = Some(end);
        measurement.ended.cancel();
        true
    }

    /// Frees the last measurement. Returns false if it is still active.
    pub fn reset(&self) -> bool {
        let mut measurement = self.measurement.lock();
        if self.is_active() {
            return false;
        }
        *measurement = None;
        true
    }

    /// Counts a command. Its keys get equal shares of its time and bytes.
    pub fn note<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]> + Clone,
        took: Duration,
        bytes: u64,
        random: &mut fastrand::Rng,
    ) {
        let (count, nanos) = (keys.clone().count() as u64, took.as_nanos() as u64);
        let ratio = self.ratio.load(Ordering::Relaxed);
        if count == 0 || ratio == 0 {
            return;
        }
        self.nanos.fetch_add(nanos, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if random.u32(..ratio) != 0 {
            return;
        }
        let mut measurement = self.measurement.lock();
        let Some(measurement) = measurement.as_mut().filter(|one| one.end.is_none()) else {
            return;
        };
        measurement.sampled_bytes += bytes;
        for key in keys {
            if measurement.plan.by_time {
                measurement.by_nanos.add(key, nanos / count);
            }
            if measurement.plan.by_bytes {
                measurement.by_bytes.add(key, bytes / count);
            }
        }
    }

    /// Returns the result of the current or last measurement.
    pub fn report(&self) -> Option<Report> {
        let now = Reading::now();
        let measurement = self.measurement.lock();
        let measurement = measurement.as_ref()?;
        let (plan, start) = (measurement.plan, measurement.start);
        let end = measurement.end.unwrap_or(now);
        Some(Report {
            plan,
            is_active: measurement.end.is_none(),
            started_ms: measurement.started_ms,
            duration: end.at.saturating_duration_since(start.at),
            user: end.user.saturating_sub(start.user),
            system: end.system.saturating_sub(start.system),
            nanos: self.nanos.load(Ordering::Relaxed),
            bytes: self.bytes.load(Ordering::Relaxed),
            sampled_bytes: measurement.sampled_bytes,
            by_nanos: measurement.by_nanos.top(plan.count),
            by_bytes: measurement.by_bytes.top(plan.count),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timer_of_one_measurement_does_not_end_the_next() {
        let plan = Plan {
            by_time: true,
            by_bytes: true,
            count: 1,
            ratio: 1,
        };
        let hotkeys = Hotkeys::default();
        let first = hotkeys.start(plan, 0).unwrap();
        assert!(hotkeys.stop(None));
        let second = hotkeys.start(plan, 0).unwrap();
        assert!(!hotkeys.stop(Some(&first)) && hotkeys.is_active());
        assert!(hotkeys.stop(Some(&second)) && !hotkeys.is_active());
    }
}
