//! The port for clients that speak Sentinel. It tells them where the master is, and takes no part in choosing it.
//!
//! ```text
//! survey ─ statuses ─▶ view, members ─ master, replicas, Sentinels ─▶ connection ─▶ session ─▶ describe
//! ```
//!
//! The port needs no password, like that of a Redis Sentinel by default, and many clients send none there. It shows
//! only addresses, and all its clients have the limits of unauthenticated ones. Its twin for external clients does
//! need the password, and so does `SENTINEL FAILOVER`.

mod connection;
mod describe;
mod failover;
mod members;
mod session;
mod subscriptions;
mod survey;
mod view;

use crate::state::server::Server;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tandem_instance::base::listener::bind_among;
use tandem_instance::base::unauthenticated::{Bounds, ConnectionLimiter};
use tandem_proto::Side;
use tokio::net::TcpListener;

/// One address may have this fraction of the connections.
const ADDRESS_PART: usize = 4;

/// Opens the `sentinel-port`, if there is one. Its tasks end with the runtime.
pub(crate) fn start(server: &Arc<Server>) -> io::Result<()> {
    let config = server.instance.config.read().clone();
    if config.sentinel_port == 0 {
        return Ok(());
    }
    let total = server.clients_max();
    let _runtime = server.runtime.enter();
    let mut audiences = Vec::new();
    for side in [Side::Internal, Side::External] {
        let Some(port) = config.port_on(side, config.sentinel_port) else {
            continue;
        };
        // All clients of a load balancer can have one address.
        let per_address = if side == Side::Internal {
            total.div_ceil(ADDRESS_PART)
        } else {
            total
        };
        let limiter = ConnectionLimiter::new("sentinel", Bounds { total, per_address });
        let (audience, views) = survey::Audience::new(side);
        audiences.push(audience);
        for bind in &config.bind {
            let address = SocketAddr::new(bind.ip, port);
            match bind_among(address, config.bind.iter().map(|one| one.ip))
                .and_then(TcpListener::from_std)
            {
                Ok(listener) => server.spawn(connection::listen(
                    Arc::clone(server),
                    listener,
                    side,
                    Arc::clone(&limiter),
                    views.clone(),
                )),
                Err(_) if bind.is_optional => {}
                Err(error) => {
                    let text = format!("failed to listen on Sentinel address {address}: {error}");
                    return Err(io::Error::new(error.kind(), text));
                }
            }
        }
    }
    server.spawn(survey::run(Arc::clone(server), audiences));
    Ok(())
}
