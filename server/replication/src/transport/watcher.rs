//! Lets the runtime wait for a socket that is *lent* to another thread at times.
//!
//! The runtime wakes up for every packet on a socket that it watches, even if no task reads it. So it watches only a
//! second descriptor, and only between loans.
//!
//! The two sides of a link lend different things with the socket, for different reasons. A source lends its session,
//! which any I/O thread may advance by a few steps that never wait (`state::voter_links`). A receiver lends its reader
//! and writer to the one applying thread, which may hang on the disk, so the runtime must be able to poll them during
//! the loan ([`super::shortcut`]).

use std::io::{self, ErrorKind};
use std::net::TcpStream;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::Interest;

pub(crate) struct Watcher {
    socket: Arc<TcpStream>,
    /// The second descriptor, while the runtime watches it.
    watched: Option<tokio::net::TcpStream>,
    /// That descriptor at other times. It is kept, because no other one may be free later.
    unwatched: Option<TcpStream>,
}

impl Watcher {
    pub(crate) fn new(socket: &Arc<TcpStream>) -> io::Result<Self> {
        Ok(Self {
            socket: Arc::clone(socket),
            watched: None,
            unwatched: Some(socket.try_clone()?),
        })
    }

    /// Keeps the socket from waking the runtime, until the next poll.
    pub(crate) fn pause(&mut self) {
        if let Some(watched) = self.watched.take() {
            self.unwatched = watched.into_std().ok();
        }
    }

    /// Waits until the socket has become readable, or else writable, and consumes that report.
    pub(crate) fn poll_ready(
        &mut self,
        context: &mut Context<'_>,
        wanted: Interest,
    ) -> Poll<io::Result<()>> {
        let watched = if let Some(watched) = self.watched.take() {
            watched
        } else {
            let copy = || self.socket.try_clone();
            tokio::net::TcpStream::from_std(self.unwatched.take().map_or_else(copy, Ok)?)?
        };
        let watched = self.watched.insert(watched);
        if wanted.is_readable() {
            ready!(watched.poll_read_ready(context))?;
        } else {
            ready!(watched.poll_write_ready(context))?;
        }
        drop(watched.try_io(wanted, || Err::<(), _>(ErrorKind::WouldBlock.into())));
        Poll::Ready(Ok(()))
    }
}
