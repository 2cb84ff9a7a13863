//! The socket of a client, with or without TLS. Both behave alike: a short read means that there is
//! no more input, and written bytes are sent by the next flush at the latest.

use crate::instance::socket::Socket;
use mio::net::TcpStream;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::{ServerConfig, ServerConnection};
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::TlsAcceptor;

/// Longest wait for a client to close its end.
const LINGER_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) enum ClientSocket {
    /// Without TLS.
    Clear(TcpStream),
    /// With TLS.
    Encrypted(Box<Encrypted>),
}

/// A socket and its TLS session.
#[derive(Debug)]
pub(crate) struct Encrypted {
    socket: TcpStream,
    session: ServerConnection,
    config: Arc<ServerConfig>,
}

impl ClientSocket {
    /// Creates a socket. `tls` is set for TLS.
    pub(crate) fn new(socket: TcpStream, tls: Option<Arc<ServerConfig>>) -> io::Result<Self> {
        Ok(match tls {
            None => Self::Clear(socket),
            Some(config) => {
                let session =
                    ServerConnection::new(Arc::clone(&config)).map_err(io::Error::other)?;
                Self::Encrypted(Box::new(Encrypted {
                    socket,
                    session,
                    config,
                }))
            }
        })
    }

    /// Returns the socket for the event loop.
    pub(crate) fn source(&mut self) -> &mut TcpStream {
        match self {
            Self::Clear(socket) => socket,
            Self::Encrypted(tls) => &mut tls.socket,
        }
    }

    /// Closes the socket without a reset, which would discard replies that the client has not received: closes the
    /// direction of the replies, and skips requests until the client closes too.
    pub(crate) async fn linger(self) -> io::Result<()> {
        let socket = match self {
            Self::Clear(socket) => socket,
            Self::Encrypted(tls) => tls.socket,
        };
        socket.shutdown(Shutdown::Write)?;
        let mut socket = tokio::net::TcpStream::from_std(socket.into())?;
        let mut sink = tokio::io::sink();
        let skipped = tokio::io::copy(&mut socket, &mut sink);
        tokio::time::timeout(LINGER_MAX, skipped).await?.map(drop)
    }

    /// Continues the connection in the current runtime.
    pub(crate) async fn into_async(self) -> io::Result<Socket> {
        let adopt = |socket: TcpStream| tokio::net::TcpStream::from_std(socket.into());
        match self {
            Self::Clear(socket) => Ok(Socket::Left(adopt(socket)?)),
            Self::Encrypted(tls) => {
                let Encrypted {
                    socket,
                    session,
                    config,
                } = *tls;
                // The established session takes the place of a new one, so there is no second handshake.
                let resume = |new: &mut ServerConnection| *new = session;
                let stream = TlsAcceptor::from(config).accept_with(adopt(socket)?, resume);
                Ok(Socket::Right(stream.await?.into()))
            }
        }
    }

    /// Closes the TLS session, if the socket can send the message at once.
    pub(crate) fn end(&mut self) {
        if let Self::Encrypted(tls) = self {
            tls.session.send_close_notify();
            drop(tls.push());
        }
    }
}

impl Read for ClientSocket {
    fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Clear(socket) => socket.read(space),
            Self::Encrypted(tls) => tls.read(space),
        }
    }
}

impl Write for ClientSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Clear(socket) => socket.write(bytes),
            Self::Encrypted(tls) => tls.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Clear(_) => Ok(()),
            Self::Encrypted(tls) => tls.push(),
        }
    }
}

/// Whether the client has closed its end, even if there is unread input.
pub(crate) fn has_left(socket: &std::net::TcpStream) -> bool {
    let mut polled = [PollFd::new(socket, PollFlags::RDHUP)];
    poll(&mut polled, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
}

fn would_block<T>(result: &io::Result<T>) -> bool {
    matches!(result, Err(error) if error.kind() == io::ErrorKind::WouldBlock)
}

impl Encrypted {
    fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < space.len() {
            match self.session.reader().read(&mut space[filled..]) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let received = self.session.read_tls(&mut self.socket);
                    if would_block(&received) && filled > 0 {
                        break;
                    }
                    if received? == 0 {
                        break;
                    }
                    if let Err(error) = self.session.process_new_packets() {
                        // Sends the TLS alert with the reason.
                        drop(self.push());
                        return Err(io::Error::new(io::ErrorKind::InvalidData, error));
                    }
                }
                // Many clients close the connection without closing the TLS session.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.push()?;
        let count = self.session.writer().write(bytes)?;
        let pushed = self.push();
        if count == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        if would_block(&pushed) {
            return Ok(count);
        }
        pushed.map(|()| count)
    }

    /// Writes encrypted bytes to the socket.
    fn push(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            self.session.write_tls(&mut self.socket)?;
        }
        Ok(())
    }
}
