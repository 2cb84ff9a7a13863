//! The share of one I/O thread in the write rate. It belongs to the thread, so more connections get no more of it.

use super::memory::{Debt, Pressure};
use std::time::Duration;

/// Number of bytes that a thread writes before it is charged.
const QUANTUM_BYTES: u64 = 16 << 10;

/// Decides whether the thread may run a write now.
#[derive(Debug, Default)]
pub struct Allowance {
    uncharged_bytes: u64,
    debt: Option<Debt>,
    /// Whether other writers are ahead of the current connection.
    pub has_queue: bool,
}

impl Allowance {
    /// Notes a write.
    #[inline]
    pub fn spend(&mut self, bytes: u64) {
        self.uncharged_bytes += bytes;
    }

    /// Charges the writes so far, unless they are few.
    #[inline]
    pub fn charge(&mut self, pressure: &Pressure) {
        if self.uncharged_bytes >= QUANTUM_BYTES {
            self.debt = pressure.charge(std::mem::take(&mut self.uncharged_bytes));
        }
    }

    /// Returns the time after which to ask again, or `None` if the thread may write.
    #[inline]
    pub fn wait(&mut self, pressure: &Pressure) -> Option<Duration> {
        self.charge(pressure);
        let wait = pressure.wait_for(self.debt?);
        if wait.is_none() {
            self.debt = None;
        }
        wait
    }

    /// Pauses until the thread may write. Not for I/O threads.
    pub fn sleep(&mut self, pressure: &Pressure) {
        self.charge(pressure);
        if let Some(debt) = self.debt.take() {
            pressure.sleep_off(debt, Duration::MAX);
        }
    }

    /// Whether the current connection may write.
    #[inline]
    pub fn admits(&mut self, pressure: &Pressure) -> bool {
        !self.has_queue && self.wait(pressure).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    #[test]
    fn a_thread_without_connections_sleeps_until_its_writes_are_paid() {
        let pressure = Pressure::default();
        let begun = Instant::now();
        pressure.end_check(0, Some(10 * QUANTUM_BYTES), true);
        let mut allowance = Allowance::default();
        allowance.spend(QUANTUM_BYTES);
        allowance.sleep(&pressure);
        assert!(begun.elapsed() >= Duration::from_millis(50));
        assert!(allowance.admits(&pressure));
    }
}
