//! Makes the `rw-port` refuse clients while another cluster is the writer, if `rw-port-writer-only` is set.

use crate::state::server::Server;
use std::sync::Arc;
use tandem_instance::base::inbox::Message;

/// Follows the writer and the setting until the server stops. `wake_acceptor` makes the listeners follow.
pub(crate) async fn run(server: Arc<Server>, wake_acceptor: impl Fn()) {
    loop {
        server.instance.catalog.standby_changed.notified().await;
        if review(&server) {
            wake_acceptor();
        }
    }
}

/// Begins or ends the refusal. Returns whether it has done either.
pub(crate) fn review(server: &Server) -> bool {
    let instance = &server.instance;
    let is_wanted = instance.config.read().rw_port_writer_only;
    let refuses = is_wanted && instance.catalog.is_standby();
    if !instance.routing.set_refusing(refuses) {
        return false;
    }
    if refuses {
        tracing::info!("rw-port refuses clients, because this cluster is not the writer");
        server.send_all(&|| Message::Refusing);
    } else {
        tracing::info!("rw-port accepts clients again");
    }
    true
}

/// Whether the `rw-port` listens. That of a shard always does, because the other shards connect to it.
pub(crate) fn is_listening(server: &Server) -> bool {
    server.instance.shards.is_enabled() || !server.instance.routing.refuses()
}
