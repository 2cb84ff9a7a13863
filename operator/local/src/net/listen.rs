//! Binds the ports of new services, and checks that those of new instances are free.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Duration;

use tandem_api::{InstanceName, ServiceName};
use tandem_config::LINK_PORT_OFFSET;
use tandem_plan::Address;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use super::ports::Ports;
use super::proxy::Proxy;
use crate::error::Error;

/// Time to wait for a port that is in use. A killed server loses its arguments in `/proc` before the kernel closes its
/// sockets, so it cannot be found and awaited.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Checks that the ports of an instance are free, so that a conflict is reported instead of causing a crash loop.
pub(crate) async fn check_ports(name: &InstanceName, ports: &Ports) -> Result<(), Error> {
    let address = ports.instance(name);
    let link_port = address.port.saturating_add(LINK_PORT_OFFSET);
    let sentinel = ports.sentinel(name).map(|port| (port, "Sentinel clients"));
    let always = [(address.port, "clients"), (link_port, "links")];
    for (port, what) in always.into_iter().chain(sentinel) {
        let outcome = wait_until_free(&address.host, port).await;
        outcome.map_err(|source| Error::Listen {
            address: format!("{}:{port}", address.host),
            what: format!("the {what} of {name}"),
            source,
        })?;
    }
    Ok(())
}

/// Waits until a port can be bound, for at most [`RELEASE_TIMEOUT`].
async fn wait_until_free(host: &str, port: u16) -> io::Result<()> {
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    loop {
        let may_retry = Instant::now() < deadline;
        match TcpListener::bind((host, port)).await {
            Err(error) if may_retry && error.kind() == ErrorKind::AddrInUse => {}
            outcome => return outcome.map(drop),
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Starts a proxy for each service.
pub(crate) async fn listen(
    services: BTreeMap<ServiceName, Address>,
) -> Result<BTreeMap<ServiceName, Proxy>, Error> {
    let mut proxies = BTreeMap::new();
    for (name, address) in services {
        let proxy = Proxy::listen(&address)
            .await
            .map_err(|source| Error::Listen {
                address: address.to_string(),
                what: name.to_string(),
                source,
            })?;
        proxies.insert(name, proxy);
    }
    Ok(proxies)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn a_port_that_is_released_during_the_check_is_free() {
        // A bound socket that does not listen keeps the kernel from assigning the port to another test.
        let reservation = TcpSocket::new_v4().unwrap();
        reservation.set_reuseaddr(true).unwrap();
        reservation.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = reservation.local_addr().unwrap();
        let dying = TcpListener::bind(address).await.unwrap();

        let mut check = Box::pin(wait_until_free("127.0.0.1", address.port()));
        let early = check.as_mut().now_or_never();
        assert!(early.is_none(), "{early:?}");
        drop(dying);
        check.await.unwrap();
    }
}
