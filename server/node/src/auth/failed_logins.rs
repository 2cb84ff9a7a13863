//! Failed authentications: counted, logged at a limited rate, and answered with increasing delay.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::base::unauthenticated::network_of;
use tandem_lock::Mutex;

/// Number of failures per address that cause no delay.
const FREE_FAILURES: u32 = 10;
const COST: Duration = Duration::from_secs(1);
/// Longest delay.
const DELAY_MAX: Duration = Duration::from_secs(3);
/// Largest number of remembered addresses.
const ADDRESSES_MAX: usize = 4_096;

/// Failed authentications on all ports.
#[derive(Debug, Default)]
pub struct FailedLogins {
    count: AtomicU64,
    /// Time by which all failures of an address have expired.
    expiries: Mutex<HashMap<IpAddr, Instant>>,
    log: LogLimiter,
}

impl FailedLogins {
    /// Counts a failure on a port. Returns the delay of this answer. Other connections from the
    /// same address are not delayed.
    pub fn note(&self, peer: SocketAddr, port: &'static str) -> Duration {
        self.count.fetch_add(1, Ordering::Relaxed);
        if let Some(omitted) = self.log.admit() {
            tracing::warn!(%peer, port, omitted, "authentication failed");
        }
        self.delay(peer.ip(), Instant::now())
    }

    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    fn delay(&self, address: IpAddr, now: Instant) -> Duration {
        let mut expiries = self.expiries.lock();
        if expiries.len() >= ADDRESSES_MAX {
            expiries.retain(|_, expiries| *expiries > now);
        }
        if expiries.len() >= ADDRESSES_MAX {
            // Too many addresses have failed to track each one, so all are delayed.
            return DELAY_MAX;
        }
        let expiries = expiries.entry(network_of(address)).or_insert(now);
        *expiries = (*expiries).max(now) + COST;
        let debt = expiries.duration_since(now);
        let delay = debt.saturating_sub(COST * FREE_FAILURES).min(DELAY_MAX);
        // The delay itself does not extend later delays.
        *expiries = (*expiries).min(now + COST * FREE_FAILURES + DELAY_MAX);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_with_failures_and_decays_with_time() {
        let (failures, now) = (FailedLogins::default(), Instant::now());
        let address = |last: u8| IpAddr::from([10, 0, 0, last]);
        for _ in 0..FREE_FAILURES {
            assert_eq!(failures.delay(address(1), now), Duration::ZERO);
        }
        let delays: Vec<_> = (0..5)
            .map(|_| failures.delay(address(1), now).as_secs())
            .collect();
        assert_eq!(delays, [1, 2, 3, 3, 3]);
        assert_eq!(failures.delay(address(2), now), Duration::ZERO);
        let later = now + Duration::from_mins(1);
        assert_eq!(failures.delay(address(1), later), Duration::ZERO);
    }

    #[test]
    fn the_number_of_tracked_addresses_is_bounded() {
        let (failures, now) = (FailedLogins::default(), Instant::now());
        for number in 0..=ADDRESSES_MAX as u32 {
            failures.delay(IpAddr::from(number.to_be_bytes()), now);
        }
        assert_eq!(failures.expiries.lock().len(), ADDRESSES_MAX);
        let (later, address) = (now + Duration::from_mins(1), IpAddr::from([10, 0, 0, 1]));
        assert_eq!(failures.delay(address, later), Duration::ZERO);
    }
}
