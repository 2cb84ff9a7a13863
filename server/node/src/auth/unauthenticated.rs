//! Limits for connections that are not authenticated yet, in total and per address.
//!
//! If a limit is reached, the oldest connection is closed, preferably one from the same address. A
//! client that opens many idle connections therefore only affects itself.

use crate::base::log_limiter::LogLimiter;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Bounds of [`Newcomers`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    /// Largest number of connections.
    pub(crate) total: usize,
    /// Largest number of connections from one address.
    pub(crate) per_address: usize,
}

/// The unauthenticated connections of a port.
#[derive(Debug)]
pub(crate) struct Newcomers {
    /// Purpose of the port, for log lines.
    port: &'static str,
    bounds: Bounds,
    list: Mutex<List>,
    log: LogLimiter,
}

#[derive(Debug, Default)]
struct List {
    places: VecDeque<Place>,
    /// Number of the next connection.
    next: u64,
}

#[derive(Debug)]
struct Place {
    number: u64,
    address: IpAddr,
    /// Whether the connection is exempt from being closed.
    is_identified: bool,
    /// Dropping the sender evicts the connection.
    _gone: oneshot::Sender<()>,
}

/// A connection's slot in the limiter, released on drop.
#[derive(Debug)]
pub(crate) struct Seat {
    newcomers: Arc<Newcomers>,
    number: u64,
    gone: oneshot::Receiver<()>,
}

impl Newcomers {
    /// Creates an empty list. `port` is the port's purpose, for log lines.
    pub(crate) fn new(port: &'static str, bounds: Bounds) -> Arc<Self> {
        Arc::new(Self {
            port,
            bounds,
            list: Mutex::default(),
            log: LogLimiter::new(),
        })
    }

    /// Registers a connection, and closes an older one if a limit is reached. Returns `None` if all
    /// others are authenticated.
    pub(crate) fn admit(self: &Arc<Self>, address: IpAddr) -> Option<Seat> {
        let address = network_of(address);
        let mut list = self.list.lock();
        let List { places, next } = &mut *list;
        let same = places.iter().filter(|place| place.address == address);
        let is_address_full = same.count() >= self.bounds.per_address;
        if is_address_full || places.len() >= self.bounds.total {
            if let Some(omitted) = self.log.admit() {
                tracing::warn!(
                    port = self.port,
                    %address,
                    connections = places.len(),
                    omitted,
                    "too many unauthenticated connections, closing the oldest one"
                );
            }
            let oldest = places.iter().position(|place| {
                !place.is_identified && (!is_address_full || place.address == address)
            });
            places.remove(oldest?);
        }
        let number = *next;
        *next += 1;
        let (sender, gone) = oneshot::channel();
        places.push_back(Place {
            number,
            address,
            is_identified: false,
            _gone: sender,
        });
        drop(list);
        Some(Seat {
            newcomers: Arc::clone(self),
            number,
            gone,
        })
    }
}

impl Seat {
    /// Runs `work`. Returns `None` if the connection is evicted first.
    pub(crate) async fn hold<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            _ = &mut self.gone => None,
        }
    }

    /// Marks the connection as authenticated, which exempts it from eviction.
    pub(crate) fn identified(&self) {
        let mut list = self.newcomers.list.lock();
        let mut places = list.places.iter_mut();
        if let Some(place) = places.find(|place| place.number == self.number) {
            place.is_identified = true;
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut list = self.newcomers.list.lock();
        list.places.retain(|place| place.number != self.number);
    }
}

/// Returns the part of an address that limits apply to: the /64 network for IPv6.
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let network = u128::from(address) & (u128::MAX << 64);
            Ipv6Addr::from(network).into()
        }
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};

    const BOUNDS: Bounds = Bounds {
        total: 4,
        per_address: 2,
    };

    fn address(last: u8) -> IpAddr {
        [10, 0, 0, last].into()
    }

    async fn is_gone(seat: &mut Seat) -> bool {
        // Completed work takes precedence over eviction.
        assert_eq!(seat.hold(ready(1)).await, Some(1));
        let look = seat.hold(pending::<()>());
        tokio::time::timeout(std::time::Duration::ZERO, look)
            .await
            .is_ok()
    }

    #[tokio::test]
    async fn the_oldest_silent_connection_of_the_same_address_goes_first() {
        let newcomers = Newcomers::new("test", BOUNDS);
        let mut other = newcomers.admit(address(1)).expect("there is room");
        let mut silent = Vec::new();
        for _ in 0..100 {
            silent.push(
                newcomers
                    .admit(address(2))
                    .expect("takes the place of an older one"),
            );
        }
        assert!(!is_gone(&mut other).await, "another address is left alone");
        let (old, new) = silent.split_at_mut(98);
        for seat in old {
            assert!(is_gone(seat).await);
        }
        for seat in new {
            assert!(!is_gone(seat).await);
        }
    }

    #[tokio::test]
    async fn an_identified_connection_keeps_its_place() {
        let newcomers = Newcomers::new("test", BOUNDS);
        let mut known = newcomers.admit(address(1)).expect("there is room");
        known.identified();
        let mut silent = newcomers.admit(address(2)).expect("there is room");
        let more: Vec<_> = (3..=5).map(|last| newcomers.admit(address(last))).collect();
        assert!(more.iter().all(Option::is_some));
        assert!(!is_gone(&mut known).await && is_gone(&mut silent).await);
        for seat in more.iter().flatten() {
            seat.identified();
        }
        assert!(newcomers.admit(address(6)).is_none(), "all places are kept");
        drop(known);
        assert!(newcomers.admit(address(6)).is_some());
    }

    #[test]
    fn a_host_of_ipv6_is_one_address() {
        let network = |text: &str| network_of(text.parse().expect("an address"));
        assert_eq!(network("2001:db8::1"), network("2001:db8::ffff:0:1"));
        assert_ne!(network("2001:db8::1"), network("2001:db8:0:1::1"));
        assert_eq!(network("::ffff:10.0.0.1"), address(1));
    }
}
