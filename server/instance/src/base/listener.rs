//! Opens TCP listeners, which are nonblocking, and sets up their connections.

use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::time::Duration;

/// Backlog of the ports that are not for clients.
const BACKLOG: i32 = 1024;

/// Listens on an address. Unless `is_v6_only`, the address `::` takes the port for IPv4 as well.
pub fn bind(address: SocketAddr, backlog: i32, is_v6_only: bool) -> io::Result<TcpListener> {
    let socket = reserve(address, is_v6_only)?;
    socket.listen(backlog)?;
    Ok(socket.into())
}

/// Binds an address without listening, so that connections are refused and no other socket is assigned the port.
pub fn reserve(address: SocketAddr, is_v6_only: bool) -> io::Result<Socket> {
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
    Ok(socket)
}

/// Listens on one of several addresses with the same port, such as `0.0.0.0` and `::`.
pub fn bind_among(
    address: SocketAddr,
    all: impl IntoIterator<Item = IpAddr>,
) -> io::Result<TcpListener> {
    bind(address, BACKLOG, all.into_iter().any(|ip| ip.is_ipv4()))
}

/// Enables TCP keepalive with the timing of Redis: the first probe after `idle`, then three at
/// intervals of a third of that.
pub fn keep_alive(socket: &impl AsFd, idle: Option<Duration>) -> io::Result<()> {
    let Some(idle) = idle else { return Ok(()) };
    let probes = TcpKeepalive::new()
        .with_time(idle)
        .with_interval((idle / 3).max(Duration::from_secs(1)))
        .with_retries(3);
    SockRef::from(socket).set_tcp_keepalive(&probes)
}
