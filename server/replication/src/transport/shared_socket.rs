//! A connection for whose bytes either the runtime waits, or a thread to which it is *lent*.

use super::watcher::Watcher;
use rustls::Connection;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tandem_instance::base::tls_session::{read_some, send_records, would_block};
use tandem_instance::socket::Socket;
use tandem_lock::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio_rustls::TlsStream;
use tokio_util::either::Either;

/// Largest size of one read. Its buffer has to be cleared first, however few bytes have arrived.
const READ_BYTES_MAX: usize = 64 << 10;

/// A connection, with or without TLS. None of its methods waits for the network.
pub(crate) struct SharedSocket(Mutex<State>);

/// The reader and writer of a [`SharedSocket`].
pub(crate) struct SharedStream(pub(crate) Arc<SharedSocket>);

struct State {
    tcp: Tcp,
    tls: Option<Connection>,
    watcher: Watcher,
    /// Whether a read that has to wait leaves it to the borrower to poll it again.
    is_lent: bool,
    is_write_blocked: bool,
}

struct Tcp {
    stream: Arc<TcpStream>,
    /// Whether the last read took all bytes, so that another is not worth its system call until more are reported.
    is_drained: bool,
}

impl Read for Tcp {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_drained {
            return Err(ErrorKind::WouldBlock.into());
        }
        let read = (&*self.stream).read(buffer);
        self.is_drained = match read {
            Ok(count) => (1..buffer.len()).contains(&count),
            Err(_) => would_block(&read),
        };
        read
    }
}

impl SharedSocket {
    /// Takes over a connection after its handshakes.
    pub(crate) fn new(socket: Socket) -> io::Result<Self> {
        let (stream, tls) = match socket {
            Either::Left(stream) => (stream, None),
            Either::Right(TlsStream::Client(stream)) => {
                let (stream, tls) = stream.into_inner();
                (stream, Some(Connection::Client(tls)))
            }
            Either::Right(TlsStream::Server(stream)) => {
                let (stream, tls) = stream.into_inner();
                (stream, Some(Connection::Server(tls)))
            }
        };
        let stream = Arc::new(stream.into_std()?);
        Ok(Self(Mutex::new(State {
            watcher: Watcher::new(&stream)?,
            tcp: Tcp {
                stream,
                is_drained: false,
            },
            tls,
            is_lent: false,
            is_write_blocked: false,
        })))
    }

    /// Returns the socket for the caller to wait on. Ends the loan instead if the reader has not taken all bytes,
    /// because it then waits for something else.
    pub(crate) fn lend(&self) -> Option<Arc<TcpStream>> {
        let mut state = self.0.lock();
        state.is_lent = state.tcp.is_drained;
        if !state.is_lent {
            return None;
        }
        if !state.is_write_blocked {
            state.watcher.pause();
        }
        Some(Arc::clone(&state.tcp.stream))
    }

    /// Ends the loan. The caller then has the reader polled again.
    pub(crate) fn give_back(&self) {
        self.0.lock().is_lent = false;
    }

    /// Makes the next read of a lent socket look for new bytes. The caller then polls the reader.
    pub(crate) fn expect_bytes(&self) {
        let mut state = self.0.lock();
        if state.is_lent {
            state.tcp.is_drained = false;
        }
    }
}

impl State {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.tls {
            Some(Connection::Client(client)) => read_some(client, &mut self.tcp, buffer),
            Some(Connection::Server(server)) => read_some(server, &mut self.tcp, buffer),
            None => self.tcp.read(buffer),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        match &mut self.tls {
            Some(tls) => tls.writer().write(bytes),
            None => (&*self.tcp.stream).write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut stream = &*self.tcp.stream;
        match &mut self.tls {
            Some(Connection::Client(client)) => send_records(client, &mut stream),
            Some(Connection::Server(server)) => send_records(server, &mut stream),
            None => Ok(()),
        }
    }

    fn poll_output<T>(
        &mut self,
        context: &mut Context<'_>,
        output: impl Fn(&mut Self) -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        loop {
            let written = output(self);
            self.is_write_blocked = would_block(&written);
            if !self.is_write_blocked {
                return Poll::Ready(written);
            }
            ready!(self.watcher.poll_ready(context, Interest::WRITABLE))?;
        }
    }
}

impl SharedStream {
    fn with<T>(&self, work: impl FnOnce(&mut State) -> T) -> T {
        let SharedSocket(state) = &*self.0;
        work(&mut state.lock())
    }
}

impl AsyncRead for SharedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining().min(READ_BYTES_MAX);
        self.with(|state| {
            loop {
                let read = state.read(buffer.initialize_unfilled_to(room));
                if !would_block(&read) {
                    return Poll::Ready(read.map(|count| buffer.advance(count)));
                }
                if state.is_lent {
                    return Poll::Pending;
                }
                ready!(state.watcher.poll_ready(context, Interest::READABLE))?;
                state.tcp.is_drained = false;
            }
        })
    }
}

impl AsyncWrite for SharedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.with(|state| state.poll_output(context, |it| it.write(bytes)))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|state| state.poll_output(context, State::flush))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|state| {
            ready!(state.poll_output(context, State::flush))?;
            Poll::Ready(state.tcp.stream.shutdown(std::net::Shutdown::Write))
        })
    }
}
