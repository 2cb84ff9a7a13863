//! Opens TCP listeners. They are nonblocking.

use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};

/// Backlog of the ports that are not for clients.
const BACKLOG: i32 = 1024;

/// Listens on an address. Unless `is_v6_only`, the address `::` takes the port for IPv4 as well.
pub(crate) fn bind(address: SocketAddr, backlog: i32, is_v6_only: bool) -> io::Result<TcpListener> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    socket.set_reuse_address(true)?;
    if address.is_ipv6() && is_v6_only {
        socket.set_only_v6(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    Ok(socket.into())
}

/// Listens on one of several addresses with the same port, such as `0.0.0.0` and `::`.
pub fn bind_among(
    address: SocketAddr,
    all: impl IntoIterator<Item = IpAddr>,
) -> io::Result<TcpListener> {
    bind(address, BACKLOG, all.into_iter().any(|ip| ip.is_ipv4()))
}
