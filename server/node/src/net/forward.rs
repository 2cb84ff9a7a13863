//! Passes new connections to the workers, or forwards those to the `rw-port` if another instance is its holder.
//! Bytes are relayed as they are, so TLS and authentication end at the holder.

use super::socket::has_left;
use crate::state::server::Server;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::inbox::{Entrance, ListenerKind, Message};
use tandem_instance::base::listener::keep_alive;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::routing::Destination;
use tandem_link::routing::FORWARD_MS;
use tandem_proto::Side;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

/// Longest wait of a new connection for a holder.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// Delay before a waiting connection tries again, unless its destination changes first.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Time after a switch in which Services may still lead to the former master of a shard. A client that comes later has
/// that address from an old topology, and would come back to it until it is redirected.
const ROUTES_SETTLE_MS: u64 = 5_000;
/// Timeout for the last replies of the holder.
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
    let reaching = reach(
        server,
        socket.local_addr()?,
        listener_kind.side,
        &mut destination,
    );
    let holder = timeout(WAIT_MAX, reaching).await??;
    // Its request has waited, here or in the kernel, and the client has given up.
    if has_left(&socket) {
        return Ok(());
    }
    let Some(holder) = holder else {
        server.send_next(Message::Connection(socket, listener_kind));
        return Ok(());
    };
    // Counted as a writer, so that the operator sees that routes still lead here.
    let id = server.clients.next_id();
    server.clients.wrote(id);
    let relayed = relay(server, socket, holder, &mut destination).await;
    server.clients.leave(id);
    relayed
}

/// Returns a connection to the holder, or `None` if this instance serves the port.
///
/// A voter expects a successor if the holder is gone, and its first beacon if it has just started. It keeps the client
/// waiting for either.
async fn reach(
    server: &Server,
    local: SocketAddr,
    side: Side,
    destination: &mut watch::Receiver<Destination>,
) -> io::Result<Option<TcpStream>> {
    let instance = &server.instance;
    loop {
        let decided = destination.wait_for(|to| *to != Destination::Undecided);
        let decided = decided.await.map(|to| to.clone());
        let Destination::Holder(holder) = decided.map_err(io::Error::other)? else {
            return Ok(None);
        };
        // The holder tells the side of a client by the port.
        let port = instance.config.read().port_on(side, holder.port);
        let port = port.ok_or(io::ErrorKind::AddrNotAvailable)?;
        let is_voter = instance.quorum.is_bound();
        if !is_voter || may_connect(instance) {
            let connected = tokio::select! {
                connected = connect_elsewhere(&holder.host, port, local) => connected,
                // The address of a deleted pod does not answer at all.
                _ = destination.changed() => Err(io::ErrorKind::Interrupted.into()),
            };
            match connected {
                Ok(Some(stream)) => return Ok(Some(stream)),
                Err(error) if !is_voter => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        drop(timeout(RETRY_PAUSE, destination.changed()).await);
    }
}

/// Connects to the holder, or returns `None` if its host and port lead to `local`, where the client has arrived.
///
/// An instance with a new volume can learn a route to its predecessor, whose name or address it has. If the client has
/// used another address of this instance, it is forwarded once, and that connection is then recognised.
async fn connect_elsewhere(
    host: &str,
    port: u16,
    local: SocketAddr,
) -> io::Result<Option<TcpStream>> {
    let addresses: Vec<SocketAddr> = lookup_host((host, port)).await?.collect();
    let is_own = |address: &SocketAddr| {
        let ip = address.ip().to_canonical();
        ip.is_unspecified() || ip == local.ip().to_canonical()
    };
    if port == local.port() && addresses.iter().any(is_own) {
        return Ok(None);
    }
    TcpStream::connect(addresses.as_slice()).await.map(Some)
}

/// Whether a voter has joined its group, and can rely on the address of the holder. That of a missing one may belong to
/// another server by now, unless an operator keeps it up to date.
fn may_connect(instance: &Instance) -> bool {
    let tenure = instance.tenure.with(|it| it.clone());
    let route = instance.routing.announced();
    let is_missing =
        route.is_some_and(|route| instance.neighbours.with(|it| it.is_missing(&route.holder)));
    !tenure.is_new() && (!is_missing || tenure.is_probed(uptime_ms()))
}

/// Relays a connection. It ends by closing the direction of the requests first, so that the client receives the reply
/// to every command that has run.
async fn relay(
    server: &Server,
    client: std::net::TcpStream,
    mut holder: TcpStream,
    destination: &mut watch::Receiver<Destination>,
) -> io::Result<()> {
    let mut client = TcpStream::from_std(client)?;
    keep_alive(&client, server.keepalive())?;
    keep_alive(&holder, server.keepalive())?;
    client.set_nodelay(true)?;
    holder.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_holder, mut to_holder) = holder.split();
    let ending = Notify::new();
    let replies = async {
        let copied = tokio::io::copy(&mut from_holder, &mut to_client).await;
        ending.notify_one();
        // Also if the holder has reset the connection: the client would wait for a reply.
        to_client.shutdown().await.and(copied.map(drop))
    };
    let requests = async {
        tokio::select! {
            _ = relay_requests(server, &mut from_client, &mut to_holder) => {}
            () = expiry(server) => {}
            _ = destination.changed() => {}
        }
        ending.notify_one();
        drop(to_holder.shutdown().await);
        // Closing a socket with unread input would reset it, and discard replies.
        tokio::io::copy(&mut from_client, &mut tokio::io::sink()).await
    };
    let both = async { tokio::join!(replies, requests).0 };
    let overdue = async {
        ending.notified().await;
        sleep(HOLDER_TIMEOUT).await;
    };
    tokio::select! {
        result = both => result,
        () = overdue => Err(io::ErrorKind::TimedOut.into()),
    }
}

/// Returns when a connection has been forwarded for long enough.
async fn expiry(server: &Server) {
    sleep(Duration::from_millis(FORWARD_MS)).await;
    if server.instance.quorum.is_bound() {
        server.instance.routing.linger().await;
    }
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

#[cfg(test)]
mod tests {
    use super::connect_elsewhere;
    use std::net::TcpListener;

    #[tokio::test]
    async fn an_instance_recognises_itself_by_any_form_of_its_address() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        for host in ["127.0.0.1", "::ffff:127.0.0.1", "localhost"] {
            let connected = connect_elsewhere(host, local.port(), local).await;
            assert!(connected.unwrap().is_none(), "{host}");
        }
    }
}
