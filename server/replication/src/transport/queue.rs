//! The queues between the socket and the applying thread.

use super::buffers::{Returns, large_buffer};
use super::shortcut::Shortcut;
use super::wire::WireError;
use std::collections::VecDeque;
use tandem_link::Message;
use tandem_link::receiver::{Ended, LARGE_BATCH_BYTES};
use tandem_proto::StoredDatabase;
use tandem_store::Lsn;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::{Receiver, UnboundedSender};

/// Capacity of the queue in frames. [`queue_bytes`](tandem_instance::base::memory::queue_bytes) is its capacity in bytes.
pub(crate) const QUEUE_FRAMES: usize = 256;
/// Largest size of joined records, which is that of a source's batch.
const JOINED_BYTES_MAX: usize = 256 << 10;

/// Reason why the reader or the writer of a link has stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransportError {
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error(transparent)]
    Ended(#[from] Ended),
}

/// A received frame, which occupies a part of the queue's capacity.
pub(crate) struct Received {
    pub(crate) payload: Vec<u8>,
    _room: OwnedSemaphorePermit,
    returns: Returns,
}

impl Drop for Received {
    fn drop(&mut self) {
        self.returns.give(std::mem::take(&mut self.payload));
    }
}

impl Received {
    /// Creates a frame that occupies `room` until it is dropped.
    pub(crate) fn new(payload: Vec<u8>, room: OwnedSemaphorePermit, returns: Returns) -> Self {
        Self {
            payload,
            _room: room,
            returns,
        }
    }
}

/// The applying thread's ends of the queues of frames and of answers.
pub(crate) struct Queue {
    frames: Receiver<Received>,
    /// Frames that [`Self::join`] has taken and not used. They precede those in `frames`.
    passed: VecDeque<Received>,
    answers: UnboundedSender<Vec<u8>>,
    shortcut: Option<Shortcut<Result<(), TransportError>>>,
    spare: Option<Vec<u8>>,
}

impl Queue {
    pub(crate) fn new(
        frames: Receiver<Received>,
        answers: UnboundedSender<Vec<u8>>,
        shortcut: Option<Shortcut<Result<(), TransportError>>>,
    ) -> Self {
        Self {
            frames,
            passed: VecDeque::new(),
            answers,
            shortcut,
            spare: None,
        }
    }

    /// Whether [`Self::take`] would have to wait.
    pub(crate) fn is_idle(&self) -> bool {
        self.passed.is_empty() && self.frames.is_empty() && !self.frames.is_closed()
    }

    /// Waits for the next frame. Returns `None` when the link has ended.
    pub(crate) fn take(&mut self) -> Option<Received> {
        let received = match (self.passed.pop_front(), &mut self.shortcut) {
            (Some(passed), _) => passed,
            (None, Some(shortcut)) => shortcut.receive(&mut self.frames)?,
            (None, None) => self.frames.blocking_recv()?,
        };
        if received.payload.len() >= LARGE_BATCH_BYTES {
            self.read_ahead();
        }
        Some(received)
    }

    /// Lets the runtime receive further frames during long work.
    pub(crate) fn read_ahead(&mut self) {
        if let Some(shortcut) = &mut self.shortcut {
            shortcut.give_back();
        }
    }

    /// Appends the records that wait directly behind these, so that a receiver which is behind writes and
    /// acknowledges less often. Returns all of them with their LSN, or `None` if none wait.
    ///
    /// Commit points in between are handled afterwards, which only delays them.
    pub(crate) fn join(&mut self, number: StoredDatabase, first: &[u8]) -> Option<(Lsn, Vec<u8>)> {
        if !self.passed.is_empty() {
            return None;
        }
        let mut joined: Option<(Lsn, Vec<u8>)> = None;
        let mut bytes = first.len();
        while self.passed.len() < QUEUE_FRAMES
            && let Ok(next) = self.frames.try_recv()
        {
            match Message::decode(&next.payload) {
                Ok(Message::Records {
                    database,
                    lsn,
                    packed,
                }) if database == number && bytes + packed.len() <= JOINED_BYTES_MAX => {
                    let mut all = joined.map_or_else(|| self.buffer_with(first), |(_, all)| all);
                    all.extend_from_slice(packed);
                    bytes = all.len();
                    joined = Some((lsn, all));
                }
                Ok(Message::Committed { .. }) => self.passed.push_back(next),
                _ => {
                    self.passed.push_back(next);
                    break;
                }
            }
        }
        if bytes >= LARGE_BATCH_BYTES {
            self.read_ahead();
        }
        joined
    }

    fn buffer_with(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut buffer = self.spare.take().unwrap_or_else(large_buffer);
        buffer.clear();
        buffer.extend_from_slice(bytes);
        buffer
    }

    /// Takes back the buffer of joined records, for the next ones.
    pub(crate) fn give_back(&mut self, joined: Vec<u8>) {
        self.spare = Some(joined);
    }

    /// Sends bytes to the source, unless the link has ended.
    pub(crate) fn answer(&self, bytes: Vec<u8>) {
        if bytes.is_empty() {
            return;
        }
        let enqueue = || drop(self.answers.send(bytes));
        match &self.shortcut {
            Some(shortcut) => shortcut.send(enqueue),
            None => enqueue(),
        }
    }
}
