//! Passes new connections to the workers, or forwards those to the `rw-port` if another instance is its holder.
//! Bytes are relayed as they are, so TLS and authentication end at the holder.

use super::socket::has_left;
use crate::base::inbox::{Entrance, ListenerKind, Message};
use crate::base::machine::uptime_ms;
use crate::instance::routing::Destination;
use crate::state::server::Server;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tandem_proto::Address;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::watch;
use tokio::time::timeout;

/// Longest wait of a new connection for a holder.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// Time after which no more requests are forwarded. The client then reconnects, usually directly to the holder.
const FORWARD_MAX: Duration = Duration::from_secs(2);
/// Time after a switch in which Services may still lead to the former master of a shard. A client that comes later has
/// that address from an old topology, and would come back to it until it is redirected.
const ROUTES_SETTLE_MS: u64 = 5_000;
/// Timeout for reaching the holder, and for its last replies.
const HOLDER_TIMEOUT: Duration = Duration::from_secs(5);
const BUFFER_BYTES: usize = 16 << 10;

/// Serves, holds or forwards a new connection.
pub(crate) fn accept(
    server: &Arc<Server>,
    socket: std::net::TcpStream,
    listener_kind: ListenerKind,
) {
    let routing = &server.instance.routing;
    if listener_kind.entrance != Entrance::Rw || routing.is_open() {
        return server.send_next(Message::Connection(socket, listener_kind));
    }
    if routing.forwarding_ms() > ROUTES_SETTLE_MS && server.instance.is_listed(listener_kind.side) {
        let stray = ListenerKind {
            entrance: Entrance::Stray,
            ..listener_kind
        };
        return server.send_next(Message::Connection(socket, stray));
    }
    let is_admitted = socket.peer_addr().is_ok_and(|at| !server.denies(at.ip()));
    if !is_admitted || routing.forwarded() >= server.clients_max() {
        return;
    }
    let (task, destination) = (Arc::clone(server), routing.destination());
    server.spawn(async move {
        if let Err(error) = route(&task, socket, listener_kind, destination).await {
            let error = &error as &dyn std::error::Error;
            tracing::debug!(error, "connection to the rw-port closed");
        }
    });
}

async fn route(
    server: &Server,
    socket: std::net::TcpStream,
    listener_kind: ListenerKind,
    mut destination: watch::Receiver<Destination>,
) -> io::Result<()> {
    let decided = destination.wait_for(|to| *to != Destination::Undecided);
    let decided = timeout(WAIT_MAX, decided).await?.map(|to| to.clone());
    // Its request has waited, here or in the kernel, and the client has given up.
    if has_left(&socket) {
        return Ok(());
    }
    match decided {
        Ok(Destination::Holder(mut holder)) => {
            // The holder tells the side of a client by the port.
            let port = server
                .instance
                .config
                .read()
                .port_on(listener_kind.side, holder.port);
            holder.port = port.ok_or(io::ErrorKind::AddrNotAvailable)?;
            // Counted as a writer, so that the operator sees that routes still lead here.
            let id = server.clients.next_id();
            server.clients.wrote(id);
            let relayed = relay(server, socket, &holder, &mut destination).await;
            server.clients.leave(id);
            return relayed;
        }
        Ok(Destination::Here) => server.send_next(Message::Connection(socket, listener_kind)),
        Ok(Destination::Undecided) | Err(_) => {}
    }
    Ok(())
}

/// Relays a connection for a short time. It ends by closing the direction of the requests first, so that the client
/// receives the reply to every command that has run.
async fn relay(
    server: &Server,
    client: std::net::TcpStream,
    holder: &Address,
    destination: &mut watch::Receiver<Destination>,
) -> io::Result<()> {
    let mut client = TcpStream::from_std(client)?;
    let connecting = TcpStream::connect((holder.host.as_str(), holder.port));
    let mut holder = tokio::select! {
        connected = timeout(HOLDER_TIMEOUT, connecting) => connected??,
        // The address of a deleted pod does not answer at all.
        _ = destination.changed() => return Ok(()),
    };
    client.set_nodelay(true)?;
    holder.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_holder, mut to_holder) = holder.split();
    let replies = async {
        let copied = tokio::io::copy(&mut from_holder, &mut to_client).await;
        // Also if the holder has reset the connection: the client would wait for a reply.
        to_client.shutdown().await.and(copied.map(drop))
    };
    let requests = async {
        tokio::select! {
            _ = timeout(FORWARD_MAX, relay_requests(server, &mut from_client, &mut to_holder)) => {}
            _ = destination.changed() => {}
        }
        drop(to_holder.shutdown().await);
        // Closing a socket with unread input would reset it, and discard replies.
        tokio::io::copy(&mut from_client, &mut tokio::io::sink()).await
    };
    let both = async { tokio::join!(replies, requests).0 };
    timeout(FORWARD_MAX + HOLDER_TIMEOUT, both).await?
}

/// Relays requests while this instance is known to be reachable. After a stall they could be old, and the holder would
/// take them for new ones.
async fn relay_requests(
    server: &Server,
    client: &mut ReadHalf<'_>,
    holder: &mut WriteHalf<'_>,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let count = client.read(&mut buffer).await?;
        if count == 0 || !server.instance.tenure.may_forward(uptime_ms()) {
            return Ok(());
        }
        holder.write_all(&buffer[..count]).await?;
    }
}
