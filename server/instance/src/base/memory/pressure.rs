//! Connects writers with the thread that checks the memory: they report what they write, and it sets their rate.

use crate::base::token_bucket::{Position, TokenBucket};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tandem_lock::{Condvar, Mutex};
use tandem_store::loading::take_pinned_bytes;

/// Fraction of the budget that, once written, triggers an immediate memory check.
const CHECK_PART: u64 = 16;
/// Fraction of the budget that, once written, makes writers wait for the check. On a busy machine they could otherwise
/// write a whole budget before the checking thread runs.
const WAIT_PART: u64 = 8;

/// Longest wait for a check, and the interval at which a writer looks whether it has run.
const CHECK_TIMEOUT: Duration = Duration::from_millis(100);
const CHECK_POLL_PERIOD: Duration = Duration::from_millis(1);
/// Interval at which a waiting writer looks whether the rate has risen.
const RATE_POLL_PERIOD: Duration = Duration::from_millis(10);

/// Longest pause that one write causes.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The same for a link, whose acknowledgements wait too, unless the rate is below `LOW_RATE`.
const LINK_PAUSE_MAX: Duration = Duration::from_millis(100);
const LOW_RATE: u64 = 1 << 20;

/// Writes after which their thread may have to wait.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Debt {
    position: Position,
    since: Instant,
}

/// The time during which at least one writer has waited.
#[derive(Debug, Default)]
struct Waits {
    total: Duration,
    counted_until: Option<Instant>,
}

/// Memory usage of the objects, and the resulting write rate.
#[derive(Debug)]
pub struct Pressure {
    /// Size of the objects at the last check, in bytes.
    held: AtomicU64,
    peak: AtomicU64,
    /// Resident memory at the start: the program itself.
    pub startup_bytes: u64,
    /// Whether writers are throttled noticeably.
    is_short: AtomicBool,
    /// Allowed write rate in bytes per second; `u64::MAX` for no limit.
    rate: AtomicU64,
    /// Bytes written since the last check, and the number that triggers the next one.
    written: AtomicU64,
    look_after: AtomicU64,
    /// Number of written bytes at which writers wait for the next check.
    wait_after: AtomicU64,
    bucket: Mutex<TokenBucket>,
    state: Mutex<CheckState>,
    signal: Condvar,
    waits: Mutex<Waits>,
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
            bucket: Mutex::new(TokenBucket::new(u64::MAX, Instant::now())),
            state: Mutex::default(),
            signal: Condvar::new(),
            waits: Mutex::default(),
        }
    }
}

impl Pressure {
    /// Returns the size of the objects in bytes.
    pub fn held(&self) -> u64 {
        self.held.load(Ordering::Relaxed)
    }

    /// Returns the largest size so far.
    pub fn peak(&self) -> u64 {
        self.peak.load(Ordering::Relaxed)
    }

    /// Whether writers are throttled noticeably.
    pub fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
    }

    /// Returns the total time during which at least one writer has waited.
    pub fn throttled(&self) -> Duration {
        self.waits.lock().total
    }

    /// Records that a writer has waited between two times.
    pub fn note_wait(&self, from: Instant, until: Instant) {
        let mut waits = self.waits.lock();
        let from = waits
            .counted_until
            .map_or(from, |counted| counted.max(from));
        waits.total += until.saturating_duration_since(from);
        waits.counted_until = Some(until.max(from));
    }

    /// Records writes of clients. Never waits.
    pub(crate) fn charge(&self, bytes: u64) -> Option<Debt> {
        self.charge_up_to(bytes, PAUSE_MAX)
    }

    /// Records a write, and pauses the calling thread if writers are throttled. Not for I/O threads.
    pub fn wrote(&self, bytes: u64) {
        let bytes = bytes + take_pinned_bytes();
        let is_low = self.rate.load(Ordering::Relaxed) < LOW_RATE;
        let pause_max = if is_low { PAUSE_MAX } else { LINK_PAUSE_MAX };
        if let Some(debt) = self.charge_up_to(bytes, pause_max) {
            self.sleep_off(debt, pause_max);
        }
    }

    /// Pauses the calling thread until a debt is paid, or has reached the age `pause_max`.
    pub(crate) fn sleep_off(&self, debt: Debt, pause_max: Duration) {
        while let Some(wait) = self.wait_for(debt)
            && debt.since.elapsed() < pause_max
        {
            std::thread::sleep(wait);
            self.note_wait(debt.since, Instant::now());
        }
    }

    fn charge_up_to(&self, bytes: u64, pause_max: Duration) -> Option<Debt> {
        let written = self.written.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let look_after = self.look_after.load(Ordering::Relaxed);
        if written >= look_after && written - bytes < look_after {
            self.state.lock().is_due = true;
            self.signal.notify_one();
        }
        if self.rate.load(Ordering::Relaxed) == u64::MAX && !self.is_unchecked() {
            return None;
        }
        let since = Instant::now();
        let position = self.bucket.lock().charge(bytes, pause_max, since);
        Some(Debt { position, since })
    }

    /// Returns the time after which a writer should ask again, or `None` if it may continue.
    pub(crate) fn wait_for(&self, debt: Debt) -> Option<Duration> {
        let now = Instant::now();
        if self.is_unchecked() && now < debt.since + CHECK_TIMEOUT {
            return Some(CHECK_POLL_PERIOD);
        }
        let wait = self.bucket.lock().wait_for(debt.position, now)?;
        Some(wait.min(RATE_POLL_PERIOD))
    }

    /// Whether too much was written since the last check.
    #[inline]
    fn is_unchecked(&self) -> bool {
        self.written.load(Ordering::Relaxed) >= self.wait_after.load(Ordering::Relaxed)
    }

    /// Ends the thread that checks the memory.
    pub fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.signal.notify_one();
    }

    /// Waits until the next check. Returns false after `stop`.
    pub fn rest(&self, period: Duration) -> bool {
        let mut state = self.state.lock();
        if !state.is_stopped && !state.is_due {
            self.signal.wait_for(&mut state, period);
        }
        state.is_due = false;
        !state.is_stopped
    }

    /// Starts a check, with the size of the objects before any is unloaded. `budget` is the room for writes, in
    /// memory or on the volume.
    pub fn begin_check(&self, held: u64, budget: u64) {
        self.peak.fetch_max(held, Ordering::Relaxed);
        let look_after = (budget / CHECK_PART).max(1);
        self.look_after.store(look_after, Ordering::Relaxed);
        let wait_after = (budget / WAIT_PART).max(1);
        self.wait_after.store(wait_after, Ordering::Relaxed);
        self.written.store(0, Ordering::Relaxed);
    }

    /// Charges even large writes in full, if they take at most this long to pay.
    pub fn set_strict_time(&self, time: Duration) {
        self.bucket.lock().strict_time = time;
    }

    /// Ends a check, and sets the write rate in bytes per second.
    pub fn end_check(&self, held: u64, rate: Option<u64>, is_short: bool) {
        let rate = rate.unwrap_or(u64::MAX);
        assert!(rate > 0, "writers never stop");
        self.bucket.lock().set_rate(rate, Instant::now());
        self.rate.store(rate, Ordering::Relaxed);
        self.held.store(held, Ordering::Relaxed);
        self.is_short.store(is_short, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_that_overlap_count_once() {
        let pressure = Pressure::default();
        let begun = Instant::now();
        let at = |seconds| begun + Duration::from_secs(seconds);
        for (from, until) in [(0, 3), (1, 2), (2, 4), (9, 10)] {
            pressure.note_wait(at(from), at(until));
        }
        assert_eq!(pressure.throttled(), Duration::from_secs(5));
    }

    #[test]
    fn writers_wait_when_they_are_far_ahead_of_the_check() {
        let (pressure, budget) = (Pressure::default(), 1 << 20);
        pressure.begin_check(0, budget);
        pressure.wrote(budget / WAIT_PART - 1);
        assert!(!pressure.is_unchecked());
        let begun = Instant::now();
        pressure.wrote(1);
        assert!(begun.elapsed() >= CHECK_TIMEOUT, "no check has run");
        pressure.begin_check(0, budget);
        assert!(!pressure.is_unchecked());
    }
}
