//! Turns an accepted socket into a connection, or refuses it.

use super::connection::Connection;
use super::socket::{ClientSocket, TlsOffer};
use crate::state::clients::Address;
use crate::state::server::Server;
use crate::state::session::{Session, refuse_denied, refuse_full};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use tandem_instance::base::inbox::{Entrance, Inbox, ListenerKind};
use tandem_instance::base::listener::keep_alive;
use tandem_instance::base::machine::uptime_ms;

/// Address of all clients of the Unix socket, which are on this machine.
const UNIX_PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Registers a socket with a worker, at this index of its table.
pub(super) fn admit(
    server: &Arc<Server>,
    socket: std::net::TcpStream,
    ListenerKind {
        is_encrypted,
        entrance,
        side,
    }: ListenerKind,
    inbox: &Arc<Inbox>,
    registry: &Registry,
    index: usize,
) -> Option<Connection> {
    socket.set_nonblocking(true).ok()?;
    let (peer, local) = if entrance == Entrance::Unix {
        (UNIX_PEER, Some(UNIX_PEER))
    } else {
        socket.set_nodelay(true).ok()?;
        keep_alive(&socket, server.keepalive()).ok()?;
        (socket.peer_addr().ok()?, socket.local_addr().ok())
    };
    let accepts_plaintext = !is_encrypted || server.instance.config.read().tls_allow_plaintext;
    if server.denies(peer.ip()) {
        if accepts_plaintext {
            refuse_denied(socket);
        }
        return None;
    }
    let tls = if is_encrypted {
        // There is no identity if TLS was disabled after the start.
        Some(TlsOffer {
            config: Arc::clone(&server.instance.tls.current()?.clients),
            plaintext: accepts_plaintext.then(|| Arc::clone(&server.instance.tls.plaintext)),
        })
    } else {
        None
    };
    let address = Address {
        peer,
        local,
        descriptor: socket.as_raw_fd(),
    };
    let Some(mut session) = Session::admit(server, address, inbox, index) else {
        if accepts_plaintext {
            refuse_full(socket);
        }
        return None;
    };
    (session.route.is_rw, session.route.is_stray) =
        (entrance == Entrance::Rw, entrance == Entrance::Stray);
    session.route.side = side;
    session.route.opened_ms = uptime_ms();
    let mut socket = TcpStream::from_std(socket);
    let interest = Interest::READABLE | Interest::WRITABLE;
    let registered = registry.register(&mut socket, Token(index), interest);
    let Ok(socket) = registered.and_then(|()| ClientSocket::new(socket, tls)) else {
        session.leave(server);
        return None;
    };
    Some(Connection::new(socket, session))
}
