//! Binds the ports of new services, and checks that those of new instances are free.

use std::collections::BTreeMap;

use tandem_api::{InstanceName, ServiceName};
use tandem_config::LINK_PORT_OFFSET;
use tandem_plan::Address;
use tokio::net::TcpListener;

use super::ports::Ports;
use super::proxy::Proxy;
use crate::error::Error;

/// Checks that the ports of an instance are free, so that a conflict is reported instead of causing a crash loop.
pub(crate) async fn check_ports(name: &InstanceName, ports: &Ports) -> Result<(), Error> {
    let address = ports.instance(name);
    let link_port = address.port.saturating_add(LINK_PORT_OFFSET);
    let sentinel = ports.sentinel(name).map(|port| (port, "Sentinel clients"));
    let always = [(address.port, "clients"), (link_port, "links")];
    for (port, what) in always.into_iter().chain(sentinel) {
        let listening = TcpListener::bind((address.host.as_str(), port)).await;
        listening.map_err(|source| Error::Listen {
            address: format!("{}:{port}", address.host),
            what: format!("the {what} of {name}"),
            source,
        })?;
    }
    Ok(())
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
