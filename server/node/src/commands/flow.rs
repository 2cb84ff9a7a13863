//! Control flow of a connection.

use std::pin::Pin;
use std::time::Instant;
use tandem_instance::socket::Socket;
use tandem_proto::StoredDatabase;
use tandem_proto::reply::{Protocol, Reply, encoded};
use tokio::task::block_in_place;

/// A command that is blocked on keys.
#[derive(Debug)]
pub struct Wait {
    /// Number of the command in the statistics.
    pub command: usize,
    /// Database of the keys.
    pub database: StoredDatabase,
    pub keys: Vec<Vec<u8>>,
    /// Position in the wait queues of the keys.
    pub position: u64,
    /// When the command times out; `None` for never.
    pub deadline: Option<Instant>,
    /// When the command runs again, because it can find data then without a write.
    pub retry: Option<Instant>,
    /// Whether the instance was a writer. As in Redis, the loss of that role also ends a read.
    pub began_on_writer: bool,
}

impl Wait {
    /// Returns when the wait ends, unless a write ends it before.
    pub fn end(&self) -> Option<Instant> {
        self.deadline.into_iter().chain(self.retry).min()
    }
}

/// A command that runs outside of the workers. Returns the encoded reply.
pub type Job = Pin<Box<dyn Future<Output = Vec<u8>> + Send>>;

/// A task that speaks its own protocol over the socket of a client.
pub struct Successor(pub Box<dyn FnOnce(Socket) + Send>);

impl std::fmt::Debug for Successor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Successor")
    }
}

/// The next action of a connection after a command.
pub enum Flow {
    /// Runs the next command.
    Next,
    /// Sends the remaining replies and closes.
    Close,
    /// Sends the remaining replies and passes the socket on. The client must wait for them before it sends more.
    PassSocket(Successor),
    /// Waits for the reply of a job.
    Spawn(Job),
    /// Waits for a reply that another thread sends to the worker's inbox.
    AwaitReply,
    /// Blocks until one of the keys has data.
    Blocked(Wait),
    /// Discards all replies and closes, because the reply exceeds its limit.
    Abort,
    /// Repeats the command after the end of a pause. It had no effect so far.
    RetryAfterPause,
    /// Repeats the command when the write rate allows it. It had no effect so far.
    Throttled,
    /// Repeats the command after a job, whose reply is empty. The command has changed no data so far.
    RetryAfter(Job),
}

impl Flow {
    /// Runs a command that waits for a sync, without stopping the other clients of its worker. Its reply must be the
    /// same in both protocols.
    pub(super) fn syncing(command: impl FnOnce(&mut Reply<'_>) + Send + 'static) -> Self {
        Self::Spawn(Box::pin(async {
            block_in_place(|| encoded(Protocol::Resp2, command))
        }))
    }
}

impl std::fmt::Debug for Flow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Next => "Next",
            Self::Close => "Close",
            Self::PassSocket(_) => "PassSocket",
            Self::Spawn(_) => "Spawn",
            Self::AwaitReply => "AwaitReply",
            Self::Blocked(_) => "Blocked",
            Self::Abort => "Abort",
            Self::RetryAfterPause => "RetryAfterPause",
            Self::Throttled => "Throttled",
            Self::RetryAfter(_) => "RetryAfter",
        })
    }
}
