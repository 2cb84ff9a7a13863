//! Limits for connections that are not authenticated yet, in total and per address.
//!
//! If a limit is reached, the oldest connection is closed, preferably one from the same address. A
//! client that opens many idle connections therefore only affects itself.

use crate::base::log_limiter::LogLimiter;
use std::collections::VecDeque;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use tandem_lock::Mutex;
use tokio::sync::oneshot;

/// Bounds of [`ConnectionLimiter`].
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Largest number of connections.
    pub total: usize,
    /// Largest number of connections from one address.
    pub per_address: usize,
}

/// The unauthenticated connections of a port.
#[derive(Debug)]
pub struct ConnectionLimiter {
    /// Purpose of the port, for log lines.
    port: &'static str,
    bounds: Bounds,
    list: Mutex<List>,
    log: LogLimiter,
}

#[derive(Debug, Default)]
struct List {
    entries: VecDeque<Registration>,
    /// Number of the next connection.
    next: u64,
}

#[derive(Debug)]
struct Registration {
    number: u64,
    address: IpAddr,
    /// Whether the connection is exempt from being closed.
    is_authenticated: bool,
    /// Dropping the sender evicts the connection.
    _gone: oneshot::Sender<()>,
}

/// A connection's slot in the limiter, released on drop.
#[derive(Debug)]
pub struct Permit {
    limiter: Arc<ConnectionLimiter>,
    number: u64,
    gone: oneshot::Receiver<()>,
}

impl ConnectionLimiter {
    /// Creates an empty list. `port` is the port's purpose, for log lines.
    pub fn new(port: &'static str, bounds: Bounds) -> Arc<Self> {
        Arc::new(Self {
            port,
            bounds,
            list: Mutex::default(),
            log: LogLimiter::new(),
        })
    }

    /// Registers a connection, and closes an older one if a limit is reached. Returns `None` if all
    /// others are authenticated.
    pub fn admit(self: &Arc<Self>, address: IpAddr) -> Option<Permit> {
        let address = network_of(address);
        let mut list = self.list.lock();
        let List { entries, next } = &mut *list;
        let same = entries.iter().filter(|entry| entry.address == address);
        let is_address_full = same.count() >= self.bounds.per_address;
        if is_address_full || entries.len() >= self.bounds.total {
            if let Some(omitted) = self.log.admit() {
                tracing::warn!(
                    port = self.port,
                    %address,
                    connections = entries.len(),
                    omitted,
                    "too many unauthenticated connections, closing the oldest one"
                );
            }
            let oldest = entries.iter().position(|entry| {
                !entry.is_authenticated && (!is_address_full || entry.address == address)
            });
            entries.remove(oldest?);
        }
        let number = *next;
        *next += 1;
        let (sender, gone) = oneshot::channel();
        entries.push_back(Registration {
            number,
            address,
            is_authenticated: false,
            _gone: sender,
        });
        drop(list);
        Some(Permit {
            limiter: Arc::clone(self),
            number,
            gone,
        })
    }
}

impl Permit {
    /// Runs `work`. Returns `None` if the connection is evicted first.
    pub async fn hold<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            _ = &mut self.gone => None,
        }
    }

    /// Marks the connection as authenticated, which exempts it from eviction.
    pub fn mark_authenticated(&self) {
        let mut list = self.limiter.list.lock();
        let mut entries = list.entries.iter_mut();
        if let Some(entry) = entries.find(|entry| entry.number == self.number) {
            entry.is_authenticated = true;
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut list = self.limiter.list.lock();
        list.entries.retain(|entry| entry.number != self.number);
    }
}

/// Returns the part of an address that limits apply to: the /64 network for IPv6.
pub fn network_of(address: IpAddr) -> IpAddr {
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

    async fn is_evicted(permit: &mut Permit) -> bool {
        // Completed work takes precedence over eviction.
        assert_eq!(permit.hold(ready(1)).await, Some(1));
        let idle = permit.hold(pending::<()>());
        tokio::time::timeout(std::time::Duration::ZERO, idle)
            .await
            .is_ok()
    }

    #[tokio::test]
    async fn the_oldest_connection_of_the_same_address_is_evicted_first() {
        let limiter = ConnectionLimiter::new("test", BOUNDS);
        let mut other = limiter.admit(address(1)).expect("there is room");
        let mut silent = Vec::new();
        for _ in 0..100 {
            silent.push(
                limiter
                    .admit(address(2))
                    .expect("evicts an older connection"),
            );
        }
        assert!(
            !is_evicted(&mut other).await,
            "another address is left alone"
        );
        let (old, new) = silent.split_at_mut(98);
        for permit in old {
            assert!(is_evicted(permit).await);
        }
        for permit in new {
            assert!(!is_evicted(permit).await);
        }
    }

    #[tokio::test]
    async fn an_authenticated_connection_is_not_evicted() {
        let limiter = ConnectionLimiter::new("test", BOUNDS);
        let mut known = limiter.admit(address(1)).expect("there is room");
        known.mark_authenticated();
        let mut silent = limiter.admit(address(2)).expect("there is room");
        let more: Vec<_> = (3..=5).map(|last| limiter.admit(address(last))).collect();
        assert!(more.iter().all(Option::is_some));
        assert!(!is_evicted(&mut known).await && is_evicted(&mut silent).await);
        for permit in more.iter().flatten() {
            permit.mark_authenticated();
        }
        assert!(limiter.admit(address(6)).is_none(), "none can be evicted");
        drop(known);
        assert!(limiter.admit(address(6)).is_some());
    }

    #[test]
    fn an_ipv6_network_counts_as_one_address() {
        let network = |text: &str| network_of(text.parse().expect("an address"));
        assert_eq!(network("2001:db8::1"), network("2001:db8::ffff:0:1"));
        assert_ne!(network("2001:db8::1"), network("2001:db8:0:1::1"));
        assert_eq!(network("::ffff:10.0.0.1"), address(1));
    }
}
