//! The port for clients that speak Sentinel. It tells them where the master is, and takes no part in choosing it.
//!
//! ```text
//! survey ─ statuses of the instances ─▶ view ─ master and replicas ─▶ connection ─▶ session ─▶ describe
//! ```
//!
//! The port needs no password, like that of a Redis Sentinel by default, and many clients send none there. It shows
//! only addresses, and all its clients have the limits of unauthenticated ones.

mod connection;
mod describe;
mod session;
mod subscriptions;
mod survey;
mod view;

use crate::auth::unauthenticated::{Bounds, ConnectionLimiter};
use crate::base::listener::bind_among;
use crate::state::server::Server;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::watch;

/// One address may have this fraction of the connections.
const ADDRESS_PART: usize = 4;

/// Opens the `sentinel-port`, if there is one. Its tasks end with the runtime.
pub(crate) fn start(server: &Arc<Server>) -> io::Result<()> {
    let (port, binds) = {
        let config = server.instance.config.read();
        (config.sentinel_port, config.bind.clone())
    };
    if port == 0 {
        return Ok(());
    }
    let total = server.clients_max();
    let per_address = total.div_ceil(ADDRESS_PART);
    let limiter = ConnectionLimiter::new("sentinel", Bounds { total, per_address });
    let (publisher, views) = watch::channel(view::View::default());
    let _runtime = server.runtime.enter();
    for bind in &binds {
        let address = SocketAddr::new(bind.ip, port);
        match bind_among(address, binds.iter().map(|one| one.ip)).and_then(TcpListener::from_std) {
            Ok(listener) => server.spawn(connection::listen(
                Arc::clone(server),
                listener,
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
    server.spawn(survey::run(Arc::clone(server), publisher));
    Ok(())
}
