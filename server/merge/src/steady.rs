//! The clock of an instance, which stamps writes and decides expiry. It runs at the pace of the machine's uptime, and
//! approaches the wall clock so slowly that TTLs stay accurate.
//!
//! ```text
//!            ╱ wall clock, set forward
//!          ╷╱     ╱
//!          │   ╱          steady clock: 1 % faster until they meet
//!         ╱╱
//!        ╱
//! ```

use crate::stamp::CORRECTION_MIN_MS;

/// The machine's two clocks at one moment, in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reading {
    /// Time since boot, which cannot be set.
    pub uptime_us: i64,
    /// Unix time; a person or a time service can set it.
    pub wall_us: i64,
}

/// The clock slews towards the wall clock by at most one part in this many. That is the drift which distributed locks
/// allow for (`CLOCK_DRIFT_FACTOR` of Redlock).
const SLEW_PART: i64 = 100;
/// Difference from which the clock jumps to the wall clock, because one of the two is grossly wrong.
const CORRECTION_MIN_US: i64 = CORRECTION_MIN_MS as i64 * 1000;
/// Differences below this many milliseconds come from reading the two clocks one after the other.
const SAME_MS: u64 = 20;

/// A clock that does not follow steps of the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SteadyClock {
    /// The clock's time minus the machine's uptime.
    offset_us: i64,
    /// Uptime of the last slew.
    slewed_us: i64,
}

impl SteadyClock {
    /// Starts at the wall clock, or continues with the `former` offset of a process that ran since the machine's last
    /// boot. The clock does not start before `last_ms`, the latest time known to have been issued. Either value is
    /// ignored if it is grossly wrong.
    pub fn begin(now: Reading, former: Option<i64>, last_ms: u64) -> Self {
        let wall = now.wall_us - now.uptime_us;
        let last = (last_ms as i64).saturating_mul(1000) - now.uptime_us;
        let near = |offset: i64| offset.abs_diff(wall) < CORRECTION_MIN_US as u64;
        let offset = former.filter(|offset| near(*offset)).unwrap_or(wall);
        Self {
            offset_us: if near(last) { offset.max(last) } else { offset },
            slewed_us: now.uptime_us,
        }
    }

    /// Returns the clock's time minus the machine's uptime, in microseconds.
    pub fn offset_us(&self) -> i64 {
        self.offset_us
    }

    /// Returns the clock's lead over the wall clock, in microseconds.
    pub fn ahead_us(&self, now: Reading) -> i64 {
        now.uptime_us + self.offset_us - now.wall_us
    }

    /// Moves the clock towards the wall clock, as far as the elapsed time allows. If it had to jump instead, returns
    /// the jump in microseconds.
    pub fn slew(&mut self, now: Reading) -> Option<i64> {
        let ahead = self.ahead_us(now);
        let allowed = (now.uptime_us - self.slewed_us).max(0) / SLEW_PART;
        self.slewed_us = now.uptime_us;
        if ahead.abs() >= CORRECTION_MIN_US {
            self.offset_us -= ahead;
            return Some(-ahead);
        }
        self.offset_us -= ahead.clamp(-allowed, allowed);
        None
    }
}

/// Returns the Unix milliseconds to use for absolute times of clients. While the clocks agree this is the steady time
/// `now_ms`, so that a deadline reads back as it was set.
pub fn wall_beside(now_ms: u64, wall_ms: u64) -> u64 {
    if now_ms.abs_diff(wall_ms) < SAME_MS {
        now_ms
    } else {
        wall_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;
    const HOUR: i64 = 3600 * SECOND;
    const WALL: i64 = 1_700_000_000 * SECOND;

    /// A machine whose wall clock can be set.
    struct Machine(Reading);

    impl Machine {
        fn new() -> Self {
            Self(Reading {
                uptime_us: 50 * SECOND,
                wall_us: WALL,
            })
        }

        fn set_by(&mut self, us: i64) {
            self.0.wall_us += us;
        }

        /// Advances time, and slews ten times a second.
        fn pass(&mut self, clock: &mut SteadyClock, us: i64) {
            for _ in 0..us / 100_000 {
                self.0.uptime_us += 100_000;
                self.0.wall_us += 100_000;
                assert_eq!(clock.slew(self.0), None);
            }
        }

        fn time(&self, clock: &SteadyClock) -> i64 {
            self.0.uptime_us + clock.offset_us()
        }
    }

    #[test]
    fn ten_seconds_last_ten_seconds_however_the_wall_clock_is_set() {
        for step in [-HOUR, -60 * SECOND, -5 * SECOND, 0, 5 * SECOND, HOUR] {
            let mut machine = Machine::new();
            let mut clock = SteadyClock::begin(machine.0, None, 0);
            assert_eq!(machine.time(&clock), WALL);
            machine.set_by(step);
            machine.pass(&mut clock, 10 * SECOND);
            let passed = machine.time(&clock) - WALL;
            assert!(passed.abs_diff(10 * SECOND) <= 100_000, "{step}: {passed}");
        }
    }

    #[test]
    fn the_clock_converges_to_the_wall_clock_without_going_back() {
        for step in [-5 * SECOND, 5 * SECOND] {
            let mut machine = Machine::new();
            let mut clock = SteadyClock::begin(machine.0, None, 0);
            machine.set_by(step);
            let mut last = machine.time(&clock);
            for _ in 0..510 {
                machine.pass(&mut clock, SECOND);
                assert!(machine.time(&clock) > last);
                last = machine.time(&clock);
            }
            assert_eq!(clock.ahead_us(machine.0), 0);
        }
    }

    #[test]
    fn a_gross_error_is_corrected_at_once() {
        for step in [-3 * HOUR, 300_000 * HOUR] {
            let mut machine = Machine::new();
            let mut clock = SteadyClock::begin(machine.0, None, 0);
            machine.set_by(step);
            assert_eq!(clock.slew(machine.0), Some(step));
            assert_eq!(clock.ahead_us(machine.0), 0);
        }
    }

    #[test]
    fn a_restart_continues_the_clock_of_the_former_process() {
        let mut machine = Machine::new();
        let mut clock = SteadyClock::begin(machine.0, None, 0);
        machine.set_by(-60 * SECOND);
        machine.pass(&mut clock, SECOND);
        let again = SteadyClock::begin(machine.0, Some(clock.offset_us()), 0);
        assert_eq!(machine.time(&again), machine.time(&clock));
    }

    #[test]
    fn after_a_reboot_the_clock_starts_no_earlier_than_the_last_stamp() {
        let machine = Machine::new();
        let time = |last_us: i64| {
            let clock = SteadyClock::begin(machine.0, None, (last_us / 1000) as u64);
            machine.time(&clock)
        };
        assert_eq!(time(WALL - HOUR), WALL);
        assert_eq!(time(WALL + HOUR), WALL + HOUR);
        // Stamps from a clock that was grossly ahead are ignored.
        assert_eq!(time(WALL + 9000 * HOUR), WALL);
    }

    #[test]
    fn the_steady_time_is_used_while_the_clocks_agree() {
        assert_eq!(wall_beside(1000, 1003), 1000);
        assert_eq!(wall_beside(1000, 7000), 7000);
    }
}
