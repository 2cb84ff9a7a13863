//! The socket or pipe under a [`Line`](super::line::Line). Reads and writes never wait, and fail with `WouldBlock`
//! instead.

use super::watcher::Watcher;
use rustls::ServerConnection;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use tandem_instance::base::tls_session::TlsIo;
use tandem_instance::socket::Socket;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, Interest, ReadBuf};
use tokio_rustls::TlsStream;

pub(crate) enum Medium {
    /// An accepted connection. It belongs to no runtime, so any thread can use it.
    Socket(Box<Accepted>),
    /// A pipe, whose other end some other connection carries.
    Pipe(DuplexStream),
}

pub(crate) struct Accepted {
    socket: Arc<TcpStream>,
    tls: Option<ServerConnection>,
    watcher: Watcher,
}

fn at_once<T>(poll: impl FnOnce(&mut Context<'_>) -> Poll<io::Result<T>>) -> io::Result<T> {
    match poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => Err(ErrorKind::WouldBlock.into()),
    }
}

fn poll_read(
    pipe: &mut DuplexStream,
    context: &mut Context<'_>,
    space: &mut [u8],
) -> Poll<io::Result<usize>> {
    let mut buffer = ReadBuf::new(space);
    ready!(Pin::new(pipe).poll_read(context, &mut buffer))?;
    match buffer.filled().len() {
        0 => Poll::Ready(Err(ErrorKind::UnexpectedEof.into())),
        count => Poll::Ready(Ok(count)),
    }
}

impl Medium {
    /// Takes an accepted connection out of the runtime.
    pub(crate) fn accepted(socket: Socket) -> io::Result<Self> {
        let (socket, tls) = match socket {
            Socket::Left(socket) => (socket, None),
            Socket::Right(TlsStream::Server(stream)) => {
                let (socket, session) = stream.into_inner();
                (socket, Some(session))
            }
            Socket::Right(TlsStream::Client(_)) => unreachable!("a source accepts its links"),
        };
        let socket = Arc::new(socket.into_std()?);
        let watcher = Watcher::new(&socket)?;
        Ok(Self::Socket(Box::new(Accepted {
            socket,
            tls,
            watcher,
        })))
    }

    /// Returns the socket, for a thread that waits until it is readable.
    pub(crate) fn socket(&self) -> Option<&Arc<TcpStream>> {
        match self {
            Self::Socket(accepted) => Some(&accepted.socket),
            Self::Pipe(_) => None,
        }
    }

    /// Keeps input from waking the runtime, until the next poll.
    pub(crate) fn pause_watching(&mut self) {
        if let Self::Socket(accepted) = self {
            accepted.watcher.pause();
        }
    }

    /// Waits for input. A pipe cannot report that without reading it, so this returns the bytes that it has read.
    pub(super) fn poll_input(
        &mut self,
        context: &mut Context<'_>,
        space: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Socket(it) => it
                .watcher
                .poll_ready(context, Interest::READABLE)
                .map_ok(|()| 0),
            Self::Pipe(pipe) => poll_read(pipe, context, space),
        }
    }

    /// Waits for room. Likewise, this returns the bytes that it has written to a pipe.
    pub(super) fn poll_room(
        &mut self,
        context: &mut Context<'_>,
        unsent: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Socket(it) => it
                .watcher
                .poll_ready(context, Interest::WRITABLE)
                .map_ok(|()| 0),
            Self::Pipe(pipe) => Pin::new(pipe).poll_write(context, unsent),
        }
    }
}

impl Read for Medium {
    fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Socket(accepted) => {
                let mut socket = &*accepted.socket;
                match &mut accepted.tls {
                    Some(session) => TlsIo { session, socket }.read(space),
                    None => socket.read(space),
                }
            }
            Self::Pipe(pipe) => at_once(|context| poll_read(pipe, context, space)),
        }
    }
}

impl Write for Medium {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Socket(accepted) => {
                let mut socket = &*accepted.socket;
                match &mut accepted.tls {
                    Some(session) => TlsIo { session, socket }.write(bytes),
                    None => socket.write(bytes),
                }
            }
            Self::Pipe(pipe) => at_once(|context| Pin::new(pipe).poll_write(context, bytes)),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        if let Self::Socket(accepted) = self
            && let Some(session) = &mut accepted.tls
        {
            let socket = &*accepted.socket;
            return TlsIo { session, socket }.flush();
        }
        Ok(())
    }
}
