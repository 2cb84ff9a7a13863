//! Passes the connections of other clusters from a replica to its primary.
//!
//! A quorum elects its primary without the operator, so the address for other clusters leads to all of its instances.
//! Bytes are relayed as they are: TLS ends at the primary, which also closes connections that do not authenticate.

use super::control::REPORT_TIMEOUT;
use super::gateway::Gateway;
use super::relay::pass_on;
use super::tunnel::OPEN_TIMEOUT;
use anyhow::Result;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::tasks::boxed;
use tandem_proto::Address;
use tandem_proto::status::LinkKind;
use tandem_proto::status::duplication::DUPLICATION_PORT_OFFSET;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Largest number of forwarded connections of one listener. Each database needs up to two per cluster.
const FORWARDED_MAX: usize = 2048;
/// Delay after a connection could not be accepted.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Returns the primary's port for other clusters, if this instance should forward to it.
///
/// The link has to be up, so that two replicas never forward to each other. Only the default port can be derived from
/// the primary's address.
pub(super) fn destination(gateway: &Gateway) -> Option<Address> {
    let instance = &gateway.shared.instance;
    if instance.is_writable() || !instance.quorum.is_member() || gateway.misdirection().is_some() {
        return None;
    }
    let has_default_port = {
        let config = instance.config.read();
        config.duplication_enabled && config.duplication_port == 0
    };
    let catalog = instance.catalog.known();
    let remotes = catalog.usable_remotes(gateway.deployment.as_deref());
    let is_dialled = remotes.values().any(|it| it.addresses.is_empty());
    if !has_default_port || !is_dialled || catalog.gateway != instance.meta().server_id {
        return None;
    }
    let dials = gateway.shared.dials.lock();
    let mut links = dials.iter().map(|dial| dial.status());
    let link = links.find(|it| it.kind == LinkKind::Replica && it.state.is_up())?;
    Some(Address {
        port: link.port.checked_add(DUPLICATION_PORT_OFFSET)?,
        host: link.host,
    })
}

/// Forwards the connections of a listener. Dropping the task closes them.
pub(super) async fn accept(gateway: Arc<Gateway>, listener: TcpListener, primary: Address) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((socket, address)) = listener.accept().await else {
            sleep(RETRY_DELAY).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        if connections.len() >= FORWARDED_MAX {
            continue;
        }
        let gateway = Arc::clone(&gateway);
        let primary = primary.clone();
        connections.spawn(boxed(async move {
            if let Err(error) = relay(&gateway, socket, &primary).await {
                tracing::debug!(%address, %primary, %error, "failed to forward another cluster");
            }
        }));
    }
}

/// Relays a connection until either side ends it or stalls.
async fn relay(gateway: &Gateway, socket: TcpStream, primary: &Address) -> Result<()> {
    socket.set_nodelay(true)?;
    let connecting = tandem_client::connect((primary.host.as_str(), primary.port));
    let far = timeout(OPEN_TIMEOUT, connecting).await??;
    let limit = gateway.shared.settings().timeout.max(REPORT_TIMEOUT);
    pass_on(Box::new(socket), Box::new(far), limit).await;
    Ok(())
}
