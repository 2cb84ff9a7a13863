//! Throttles writers while the objects exceed their memory budget, or while compactions fall
//! behind, which would soon exceed it too.

use crate::base::log_limiter::LogLimiter;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tandem_lock::{Condvar, Mutex};

/// Largest excess as a fraction of the budget. Writers are almost stopped there.
const EXCESS_PART: u64 = 4;
/// Fraction of the budget that, once written, triggers an immediate memory check.
const CHECK_PART: u64 = 16;
/// Fraction of the budget that, once written, makes writers wait for the check. On a busy machine they could otherwise
/// write a whole budget before the checking thread runs.
const WAIT_PART: u64 = 8;

/// Write rate in bytes per millisecond at half of the largest excess.
const HALFWAY_RATE: u64 = 64 << 10;
/// Write rate below which a warning is logged.
const NOTED_RATE: u64 = 2 * HALFWAY_RATE;
/// Write rate below which longer pauses are allowed.
const LOW_RATE: u64 = 1 << 10;
/// Lowest write rate in bytes per millisecond.
const RATE_MIN: u64 = 64;
/// Longest pause of a client thread: usually, and below `LOW_RATE`.
const PAUSE_MAX: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));

/// Memory usage of the objects, and the resulting write rate.
#[derive(Debug)]
pub(crate) struct Pressure {
    /// Size of the objects at the last check, in bytes.
    held: AtomicU64,
    peak: AtomicU64,
    /// Resident memory at the start: the program itself.
    pub(crate) startup_bytes: u64,
    /// Whether writers are throttled noticeably.
    is_short: AtomicBool,
    /// Allowed write rate in bytes per millisecond; `u64::MAX` for no limit.
    rate: AtomicU64,
    /// Bytes written since the last check, and the number that triggers the next one.
    written: AtomicU64,
    look_after: AtomicU64,
    /// Number of written bytes at which writers wait for the next check.
    wait_after: AtomicU64,
    looked: Condvar,
    state: Mutex<CheckState>,
    signal: Condvar,
    lines: LogLimiter,
}

#[derive(Debug, Default)]
struct CheckState {
    is_stopped: bool,
    is_due: bool,
}

impl Default for Pressure {
    fn default() -> Self {
        Self {
            held: AtomicU64::new(0),
            peak: AtomicU64::new(0),
            startup_bytes: super::resident_bytes(),
            is_short: AtomicBool::new(false),
            rate: AtomicU64::new(u64::MAX),
            written: AtomicU64::new(0),
            look_after: AtomicU64::new(1 << 20),
            wait_after: AtomicU64::new(u64::MAX),
            looked: Condvar::new(),
            state: Mutex::default(),
            signal: Condvar::new(),
            lines: LogLimiter::new(),
        }
    }
}

/// Returns the write rate for an excess, given the largest excess.
fn rate(excess: u64, most: u64) -> u64 {
    if excess == 0 {
        return u64::MAX;
    }
    let left = most.saturating_sub(excess) as f64 / excess as f64;
    ((HALFWAY_RATE as f64 * left * left) as u64).max(RATE_MIN)
}

impl Pressure {
    /// Returns the size of the objects in bytes.
    pub(crate) fn held(&self) -> u64 {
        self.held.load(Ordering::Relaxed)
    }

    /// Returns the largest size so far.
    pub(crate) fn peak(&self) -> u64 {
        self.peak.load(Ordering::Relaxed)
    }

    /// Whether writers are throttled noticeably.
    pub(crate) fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
    }

    /// Records a write. Pauses the calling thread if writers are throttled.
    #[inline]
    pub(crate) fn wrote(&self, bytes: u64) {
        let written = self.written.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let look_after = self.look_after.load(Ordering::Relaxed);
        if written >= look_after && written - bytes < look_after {
            self.state.lock().is_due = true;
            self.signal.notify_one();
        }
        if self.is_unchecked() {
            let waits = |state: &mut CheckState| !state.is_stopped && self.is_unchecked();
            let mut state = self.state.lock();
            self.looked.wait_while_for(&mut state, waits, PAUSE_MAX.0);
        }
        let rate = self.rate.load(Ordering::Relaxed);
        if rate != u64::MAX {
            let pause = Duration::from_micros(bytes.saturating_mul(1_000) / rate);
            let pause_max = if rate < LOW_RATE {
                PAUSE_MAX.1
            } else {
                PAUSE_MAX.0
            };
            std::thread::sleep(pause.min(pause_max));
        }
    }

    /// Whether too much was written since the last check.
    #[inline]
    fn is_unchecked(&self) -> bool {
        self.written.load(Ordering::Relaxed) >= self.wait_after.load(Ordering::Relaxed)
    }

    /// Ends the thread that checks the memory.
    pub(crate) fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.signal.notify_one();
    }

    /// Waits until the next check. Returns false after `stop`.
    pub(crate) fn rest(&self, period: Duration) -> bool {
        let mut state = self.state.lock();
        if !state.is_stopped && !state.is_due {
            self.signal.wait_for(&mut state, period);
        }
        state.is_due = false;
        !state.is_stopped
    }

    /// Starts a check, with the size of the objects before any is unloaded.
    pub(crate) fn begin_check(&self, held: u64, budget: u64) {
        self.peak.fetch_max(held, Ordering::Relaxed);
        self.written.store(0, Ordering::Relaxed);
        let look_after = (budget / CHECK_PART).max(1);
        self.look_after.store(look_after, Ordering::Relaxed);
        let wait_after = (budget / WAIT_PART).max(1);
        self.wait_after.store(wait_after, Ordering::Relaxed);
        // Notify under the lock, so that no writer misses the wake-up.
        let _state = self.state.lock();
        self.looked.notify_all();
    }

    /// Lowers the write rate after a check, if the eviction of keys is behind by `lag`, from 0 to 1. Writers never
    /// stop, because a lowered bound can take long to reach.
    pub(crate) fn await_eviction(&self, lag: f64) {
        let rate = rate((lag * 875.0) as u64, 1_000);
        self.rate.fetch_min(rate, Ordering::Relaxed);
    }

    /// Ends a check and sets the write rate. Compaction can follow `rate_max` bytes per second.
    pub(crate) fn found(&self, held: u64, budget: u64, rate_max: Option<u64>) {
        self.held.store(held, Ordering::Relaxed);
        let for_memory = rate(held.saturating_sub(budget), budget / EXCESS_PART);
        let rate = for_memory.min(rate_max.map_or(u64::MAX, |rate| RATE_MIN.max(rate / 1_000)));
        self.rate.store(rate, Ordering::Relaxed);
        let is_short = rate < NOTED_RATE;
        self.is_short.store(is_short, Ordering::Relaxed);
        if is_short && let Some(omitted) = self.lines.admit() {
            tracing::warn!(
                memory_bytes = held,
                budget_bytes = budget,
                rate_max,
                omitted,
                "throttling writers, because the disk is too slow"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_write_rate_falls_as_the_excess_grows() {
        let budget = 400 * MIB;
        let pressure = Pressure::default();
        let rates = [300, 400, 401, 425, 450, 475, 499, 600].map(|held| {
            pressure.found(held * MIB, budget, None);
            pressure.rate.load(Ordering::Relaxed)
        });
        assert_eq!(rates[..2], [u64::MAX; 2]);
        assert!(rates.is_sorted_by(|a, b| a >= b), "{rates:?}");
        assert_eq!(rates[4], HALFWAY_RATE);
        assert_eq!(rates[7], RATE_MIN, "a removal gets through");
        pressure.found(1, 0, None);
        assert_eq!(pressure.rate.load(Ordering::Relaxed), RATE_MIN);
    }

    #[test]
    fn writers_slow_down_when_compactions_do_not_keep_up() {
        let pressure = Pressure::default();
        pressure.found(MIB, 400 * MIB, Some(HALFWAY_RATE * 1_000));
        assert_eq!(pressure.rate.load(Ordering::Relaxed), HALFWAY_RATE);
        assert!(pressure.is_short());
    }

    #[test]
    fn writers_wait_when_they_are_far_ahead_of_the_check() {
        let (pressure, budget) = (Pressure::default(), 1 << 20);
        pressure.begin_check(0, budget);
        pressure.wrote(budget / WAIT_PART - 1);
        assert!(!pressure.is_unchecked());
        let begun = std::time::Instant::now();
        pressure.wrote(1);
        assert!(begun.elapsed() >= PAUSE_MAX.0, "no check has run");
        pressure.begin_check(0, budget);
        assert!(!pressure.is_unchecked());
    }
}
