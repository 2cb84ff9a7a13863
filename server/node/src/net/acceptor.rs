//! Accepts clients. After a failure, such as a lack of file
//! descriptors, it retries periodically, because the end of the condition causes no event.

use super::unix::UnixSocket;
use crate::state::accept_health::AcceptHealth;
use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token, Waker};
use socket2::Socket;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tandem_instance::base::inbox::{Entrance, ListenerKind};
use tandem_instance::base::listener::{bind, reserve};
use tandem_proto::Side;

/// Delay before the next attempt after a failure.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// An address that clients connect to.
#[derive(Debug, Clone, Copy)]
pub struct ListenAddress {
    pub address: SocketAddr,
    /// Whether the server may start if the system does not have the address.
    pub is_optional: bool,
    pub listener_kind: ListenerKind,
}

/// An address of the `rw-port` that does not listen.
struct Suspended {
    address: SocketAddr,
    listener_kind: ListenerKind,
    _reservation: Option<Socket>,
}

/// The listening sockets.
pub struct Acceptor {
    poll: Poll,
    listeners: Vec<(TcpListener, ListenerKind)>,
    suspended: Vec<Suspended>,
    backlog: i32,
    unix: Option<UnixSocket>,
    rw_port: Option<u16>,
    accepting: Arc<AcceptHealth>,
    stop: Arc<AtomicBool>,
    waker: Arc<Waker>,
}

impl std::fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Acceptor").finish_non_exhaustive()
    }
}

/// The token of all TCP listeners. Each event makes the acceptor try all of them.
const TCP: Token = Token(0);
const STOP: Token = Token(usize::MAX);
const UNIX: Token = Token(usize::MAX - 1);

impl Acceptor {
    /// Listens on all addresses. Fails if an address cannot be bound, unless it is optional and the
    /// system does not have it. For an `rw-port` of 0, the system chooses one for all addresses.
    pub fn bind(
        binds: &[ListenAddress],
        backlog: i32,
        accepting: Arc<AcceptHealth>,
    ) -> io::Result<Self> {
        let poll = Poll::new()?;
        let mut listeners = Vec::new();
        let mut rw_port = None;
        for listen in binds {
            let mut address = listen.address;
            let ListenerKind { entrance, side, .. } = listen.listener_kind;
            let is_rw = entrance == Entrance::Rw && side == Side::Internal;
            if let Some(port) = rw_port.filter(|_| is_rw) {
                address.set_port(port);
            }
            let mut listener = match bind(address, backlog, true) {
                Ok(listener) => TcpListener::from_std(listener),
                Err(error) if listen.is_optional && error.kind() != io::ErrorKind::AddrInUse => {
                    continue;
                }
                Err(error) => {
                    let text = format!("failed to listen on {address}: {error}");
                    return Err(io::Error::new(error.kind(), text));
                }
            };
            poll.registry()
                .register(&mut listener, TCP, Interest::READABLE)?;
            if is_rw {
                rw_port = Some(listener.local_addr()?.port());
            }
            listeners.push((listener, listen.listener_kind));
        }
        let waker = Arc::new(Waker::new(poll.registry(), STOP)?);
        Ok(Self {
            poll,
            listeners,
            suspended: Vec::new(),
            backlog,
            unix: None,
            rw_port,
            accepting,
            stop: Arc::new(AtomicBool::new(false)),
            waker,
        })
    }

    /// Listens on a Unix socket as well. A `mode` of 0 leaves its permissions to the umask.
    pub fn bind_unix(&mut self, path: &Path, mode: u32, backlog: i32) -> io::Result<()> {
        let mut socket = UnixSocket::bind(path, mode, backlog).map_err(|error| {
            let path = path.display();
            let text = format!("failed to listen on `{path}`: {error}; set another `unixsocket`");
            io::Error::new(error.kind(), text)
        })?;
        self.poll
            .registry()
            .register(&mut socket.listener, UNIX, Interest::READABLE)?;
        self.unix = Some(socket);
        Ok(())
    }

    /// Returns the number of the `rw-port`.
    pub fn rw_port(&self) -> Option<u16> {
        self.rw_port
    }

    /// Returns a function that ends [`Acceptor::run`].
    pub fn stopper(&self) -> impl Fn() + Send + Sync + 'static {
        let (stop, waker) = (Arc::clone(&self.stop), Arc::clone(&self.waker));
        move || {
            stop.store(true, Ordering::Release);
            drop(waker.wake());
        }
    }

    /// Returns a function that makes [`Acceptor::run`] ask again whether the `rw-port` listens.
    pub fn waker(&self) -> impl Fn() + Send + Sync + use<> {
        let waker = Arc::clone(&self.waker);
        move || drop(waker.wake())
    }

    /// Closes the listeners of the `rw-port`, so that the system refuses connections.
    fn suspend_rw(&mut self) -> io::Result<()> {
        let is_rw = |(_, kind): &(_, ListenerKind)| kind.entrance == Entrance::Rw;
        while let Some(at) = self.listeners.iter().position(is_rw) {
            let address = self.listeners[at].0.local_addr()?;
            let (listener, listener_kind) = self.listeners.remove(at);
            drop(listener);
            self.suspended.push(Suspended {
                address,
                listener_kind,
                _reservation: reserve(address, true).ok(),
            });
        }
        Ok(())
    }

    /// Opens the listeners of the `rw-port` again.
    fn resume_rw(&mut self) -> io::Result<()> {
        while let Some(one) = self.suspended.last() {
            let mut listener = TcpListener::from_std(bind(one.address, self.backlog, true)?);
            self.poll
                .registry()
                .register(&mut listener, TCP, Interest::READABLE)?;
            self.listeners.push((listener, one.listener_kind));
            self.suspended.pop();
        }
        Ok(())
    }

    /// Passes new connections to `take` until stopped. The `rw-port` listens only while `is_rw_listening` says so.
    pub fn run(
        mut self,
        take: impl Fn(TcpStream, ListenerKind),
        is_rw_listening: impl Fn() -> bool,
    ) {
        let mut events = Events::with_capacity(64);
        let mut timeout = Some(Duration::ZERO);
        while !self.stop.load(Ordering::Acquire) {
            if let Err(error) = self.poll.poll(&mut events, timeout)
                && error.kind() != io::ErrorKind::Interrupted
            {
                // No clients can connect any more, which health checks have to report.
                self.accepting.failed(&error);
                return;
            }
            let adjusted = if is_rw_listening() {
                self.resume_rw()
            } else {
                self.suspend_rw()
            };
            let over_tcp = self
                .listeners
                .iter()
                .try_for_each(|(listener, listener_kind)| {
                    let accept = || listener.accept().map(|(socket, _)| socket.into());
                    accept_waiting(accept, |socket| take(socket, *listener_kind))
                });
            let over_unix = self.unix.iter().try_for_each(|listener| {
                let listener_kind = ListenerKind {
                    is_encrypted: false,
                    entrance: Entrance::Unix,
                    side: Side::Internal,
                };
                accept_waiting(|| listener.accept(), |socket| take(socket, listener_kind))
            });
            timeout = match over_tcp.and(over_unix).and(adjusted) {
                Ok(()) => {
                    self.accepting.succeeded();
                    None
                }
                Err(error) => {
                    self.accepting.failed(&error);
                    Some(RETRY_DELAY)
                }
            };
        }
    }
}

/// Accepts all pending connections.
fn accept_waiting(
    accept: impl Fn() -> io::Result<TcpStream>,
    take: impl Fn(TcpStream),
) -> io::Result<()> {
    loop {
        match accept() {
            Ok(socket) => take(socket),
            Err(error) => match error.kind() {
                io::ErrorKind::WouldBlock => return Ok(()),
                // The client has disconnected before it was accepted.
                io::ErrorKind::Interrupted | io::ErrorKind::ConnectionAborted => {}
                _ => return Err(error),
            },
        }
    }
}
