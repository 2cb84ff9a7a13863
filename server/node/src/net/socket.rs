//! The socket of a client, with or without TLS. Both behave alike: a short read means that there is
//! no more input, and written bytes are sent by the next flush at the latest.

use mio::net::TcpStream;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::{ServerConfig, ServerConnection};
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;
use tandem_client::anonymous::{self, CONSENT, REQUEST};
use tandem_instance::base::plaintext::{
    OPENING_BYTES, PlaintextClient, PlaintextClients, is_handshake,
};
use tandem_instance::base::tls_session::TlsIo;
use tandem_instance::socket::Socket;
use tokio_rustls::TlsAcceptor;

/// Longest wait for a client to close its end.
const LINGER_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct ClientSocket {
    socket: TcpStream,
    tls: Option<Box<Encrypted>>,
    /// Set if the client has declined TLS.
    counted: Option<PlaintextClient>,
    /// Number of bytes received so far, while they are all the beginning of a [`REQUEST`].
    requested: Option<usize>,
}

/// The TLS settings of a port.
#[derive(Debug)]
pub(crate) struct TlsOffer {
    pub(crate) config: Arc<ServerConfig>,
    /// Set while the client may decline TLS, which it does with its first bytes.
    pub(crate) plaintext: Option<Arc<PlaintextClients>>,
}

/// A TLS session.
#[derive(Debug)]
struct Encrypted {
    session: ServerConnection,
    offer: TlsOffer,
}

impl ClientSocket {
    /// Creates a socket. `offer` is set on a port with TLS.
    pub(crate) fn new(socket: TcpStream, offer: Option<TlsOffer>) -> io::Result<Self> {
        Ok(Self {
            socket,
            tls: offer.map(Encrypted::new).transpose()?.map(Box::new),
            counted: None,
            requested: Some(0),
        })
    }

    /// Returns the socket for the event loop.
    pub(crate) fn source(&mut self) -> &mut TcpStream {
        &mut self.socket
    }

    /// Closes the socket without a reset, which would discard replies that the client has not received: closes the
    /// direction of the replies, and skips requests until the client closes too.
    pub(crate) async fn linger(self) -> io::Result<()> {
        drop(self.counted);
        self.socket.shutdown(Shutdown::Write)?;
        let mut socket = tokio::net::TcpStream::from_std(self.socket.into())?;
        let mut sink = tokio::io::sink();
        let skipped = tokio::io::copy(&mut socket, &mut sink);
        tokio::time::timeout(LINGER_MAX, skipped).await?.map(drop)
    }

    /// Continues the connection in the current runtime.
    pub(crate) async fn into_async(self) -> io::Result<Socket> {
        let socket = tokio::net::TcpStream::from_std(self.socket.into())?;
        let Some(tls) = self.tls else {
            return Ok(Socket::Left(socket));
        };
        let Encrypted { session, offer } = *tls;
        // The established session takes the place of a new one, so there is no second handshake.
        let resume = |new: &mut ServerConnection| *new = session;
        let stream = TlsAcceptor::from(offer.config).accept_with(socket, resume);
        Ok(Socket::Right(stream.await?.into()))
    }

    /// Reads without TLS. Instances and the operator begin by asking for [encryption](anonymous).
    fn read_plain(&mut self, space: &mut [u8]) -> io::Result<usize> {
        while let Some(held) = self.requested {
            space[..held].copy_from_slice(&REQUEST[..held]);
            let filled = held + self.socket.read(&mut space[held..])?;
            if filled == held || !REQUEST.starts_with(&space[..filled]) {
                self.requested = None;
                return Ok(filled);
            }
            self.requested = Some(filled);
            if filled == REQUEST.len() {
                // These are the first bytes that the socket sends, so it has room for them.
                self.socket.write_all(CONSENT)?;
                let offer = TlsOffer {
                    config: anonymous::server_config(),
                    plaintext: None,
                };
                let tls = self.tls.insert(Box::new(Encrypted::new(offer)?));
                return tls.on(&mut self.socket).read(space);
            }
        }
        self.socket.read(space)
    }

    /// Closes the TLS session, if the socket can send the message at once.
    pub(crate) fn end(&mut self) {
        if let Some(tls) = &mut self.tls
            && tls.offer.plaintext.is_none()
        {
            tls.session.send_close_notify();
            drop(tls.on(&mut self.socket).flush());
        }
    }
}

impl Read for ClientSocket {
    fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else {
            return self.read_plain(space);
        };
        if let Some(clients) = &tls.offer.plaintext {
            let mut opening = [0; OPENING_BYTES];
            let count = self.socket.peek(&mut opening)?;
            if !is_handshake(&opening[..count]) {
                // The health check of a load balancer sends nothing.
                self.counted = (count > 0).then(|| clients.enter());
                self.tls = None;
                return self.read_plain(space);
            }
            tls.offer.plaintext = None;
        }
        tls.on(&mut self.socket).read(space)
    }
}

impl Write for ClientSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            None => self.socket.write(bytes),
            Some(tls) => tls.on(&mut self.socket).write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.tls {
            None => Ok(()),
            Some(tls) => tls.on(&mut self.socket).flush(),
        }
    }
}

/// Whether the client has closed its end, even if there is unread input.
pub(crate) fn has_left(socket: &std::net::TcpStream) -> bool {
    let mut polled = [PollFd::new(socket, PollFlags::RDHUP)];
    poll(&mut polled, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
}

impl Encrypted {
    fn new(offer: TlsOffer) -> io::Result<Self> {
        let session = ServerConnection::new(Arc::clone(&offer.config)).map_err(io::Error::other)?;
        Ok(Self { session, offer })
    }

    fn on<'s>(&'s mut self, socket: &'s mut TcpStream) -> TlsIo<'s, &'s mut TcpStream> {
        let session = &mut self.session;
        TlsIo { session, socket }
    }
}
