//! Messages from other threads to a worker: new connections, replies of blocked commands, wake-ups.

use super::publication::Publication;
use super::writes::Write;
use mio::{Poll, Token, Waker};
use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, fence};
use std::time::Instant;
use tandem_lock::{Mutex, order};
use tandem_proto::Side;

/// Token of the event that wakes a worker for its inbox.
pub const INBOX: Token = Token(usize::MAX);

/// A message to a worker.
#[derive(Debug)]
pub enum Message {
    /// An accepted connection.
    Connection(TcpStream, ListenerKind),
    /// The reply of a command that ran on another thread, and the writes that it acknowledges.
    Reply(Ticket, Vec<u8>, Vec<Write>),
    /// The encoded command of a blocked client, to be run again from the start.
    Repeat(Ticket, Vec<u8>),
    /// The latest time at which the blocked command with this position in the wait queues runs again.
    RetryAt(Ticket, u64, Instant),
    /// The keys of a client's next commands were read from the disk.
    Loaded(Ticket),
    /// A published message and its subscribers.
    Publication(Arc<Publication>, Arc<Vec<Ticket>>),
    /// Messages of other instances were lost, so subscribers are disconnected.
    Missed,
    /// The same for messages that this worker had no room for, which may have been keyspace events.
    Overflowed,
    /// A `MONITOR` line for a client.
    MonitorLine(Ticket, Arc<[u8]>),
    /// The mailbox of a connection has pending invalidations.
    Invalidated(Ticket),
    /// The feed has output for a follower.
    Fed(Ticket),
    /// Closes the connection with this id (`CLIENT KILL`).
    Kill(u64),
    /// Disconnects clients that have written, each between two commands.
    Disconnect,
    /// Disconnects clients that have written, except those of the `rw-port`.
    Drain,
    /// Disconnects the clients of the client port whose connections have an age in this range of milliseconds.
    Recall(std::ops::RangeInclusive<u64>),
    /// The routing of the `rw-port` has changed.
    Rerouted,
    /// The `rw-port` has begun to refuse clients.
    Refusing,
    /// Databases were swapped.
    Renumbered,
    /// The layout of the partitions has changed.
    Relocated,
    /// Health check: the worker increments the counter.
    Echo(Arc<AtomicUsize>),
    /// Ends the worker's loop.
    Stop,
}

/// The port at which a client has arrived.
#[derive(Debug, Clone, Copy)]
pub struct ListenerKind {
    /// Whether clients use TLS.
    pub is_encrypted: bool,
    pub entrance: Entrance,
    /// The network that its clients come from.
    pub side: Side,
}

/// The purpose of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entrance {
    /// `port` or `tls-port`.
    Ordinary,
    /// The `rw-port`.
    Rw,
    /// That port on the former master of a shard, whose clients are redirected.
    Stray,
    /// The `unixsocket`.
    Unix,
}

/// Identifies a blocked connection by index and id, so that a late reply cannot reach another
/// client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    /// Index in the worker's table.
    pub index: usize,
    pub client: u64,
}

#[derive(Debug)]
pub struct Inbox {
    /// Number of the worker, from 0.
    pub worker: usize,
    messages: Mutex<Vec<Message>, order::Innermost>,
    waiting: AtomicBool,
    /// Whether the worker has to be woken when a commit point moves.
    awaits_commit: AtomicBool,
    publication_bytes: AtomicUsize,
    /// Whether [`Message::Overflowed`] is waiting.
    has_overflowed: AtomicBool,
    /// Uptime from which the worker counts as stalled, unless it begins another turn.
    stalls_at_ms: AtomicU64,
    waker: Waker,
}

/// Creates a poll and an inbox that wakes it. The server needs them before the worker exists.
pub fn poll_with_inbox(worker: usize) -> io::Result<(Poll, Arc<Inbox>)> {
    let poll = Poll::new()?;
    let inbox = Inbox::new(worker, Waker::new(poll.registry(), INBOX)?);
    Ok((poll, inbox))
}

impl Inbox {
    /// Creates an inbox that wakes its worker through `waker`.
    pub fn new(worker: usize, waker: Waker) -> Arc<Self> {
        Arc::new(Self {
            worker,
            messages: Mutex::new(Vec::new()),
            waiting: AtomicBool::new(false),
            awaits_commit: AtomicBool::new(false),
            publication_bytes: AtomicUsize::new(0),
            has_overflowed: AtomicBool::new(false),
            stalls_at_ms: AtomicU64::new(0),
            waker,
        })
    }

    /// Returns the size of the waiting publications and `MONITOR` lines in bytes.
    pub fn publication_bytes(&self) -> usize {
        self.publication_bytes.load(Ordering::Relaxed)
    }

    /// Tells the worker that a publication was dropped.
    pub fn note_overflow(&self) {
        if !self.has_overflowed.swap(true, Ordering::AcqRel) {
            self.send(Message::Overflowed);
        }
    }

    pub fn set_stalls_at_ms(&self, at_ms: u64) {
        self.stalls_at_ms.store(at_ms, Ordering::Relaxed);
    }

    /// Whether the worker is stalled or has just been, in which case it may have missed disconnects.
    pub fn has_stalled(&self, now_ms: u64) -> bool {
        now_ms > self.stalls_at_ms.load(Ordering::Relaxed)
    }

    /// Adds a message and wakes the worker.
    pub fn send(&self, message: Message) {
        let bytes = match &message {
            Message::Publication(publication, _) => publication.bytes(),
            Message::MonitorLine(_, line) => size_of::<Message>() + line.len(),
            _ => 0,
        };
        if bytes > 0 {
            self.publication_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        self.messages.lock().push(message);
        self.wake();
    }

    /// Wakes the worker. Repeated calls before it runs cost one system call.
    pub fn wake(&self) {
        if !self.waiting.swap(true, Ordering::AcqRel)
            && let Err(error) = self.waker.wake()
        {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "worker could not be woken"
            );
        }
    }

    /// Asks to be woken when a commit point moves. Must precede the check of the commit point.
    pub fn await_commit(&self) {
        if !self.awaits_commit.load(Ordering::SeqCst) {
            self.awaits_commit.store(true, Ordering::SeqCst);
        }
        fence(Ordering::SeqCst);
    }

    /// Ends the effect of [`await_commit`](Self::await_commit). Returns whether it had one.
    #[inline]
    pub fn end_commit_wait(&self) -> bool {
        self.awaits_commit.load(Ordering::SeqCst)
            && self.awaits_commit.swap(false, Ordering::SeqCst)
    }

    pub fn take(&self) -> Vec<Message> {
        self.waiting.store(false, Ordering::Release);
        let mut messages = self.messages.lock();
        self.publication_bytes.store(0, Ordering::Relaxed);
        self.has_overflowed.store(false, Ordering::Release);
        std::mem::take(&mut *messages)
    }
}
