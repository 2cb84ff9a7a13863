//! The bounded buffer between the thread of a follower and its connection.

use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::base::inbox::{Inbox, Message, Ticket};
use tandem_lock::{Condvar, Mutex};

/// Size of the buffered output at which the follower's thread blocks.
const BYTES_MAX: usize = 256 << 10;

#[derive(Debug, Default)]
struct Shared {
    bytes: Vec<u8>,
    is_finished: bool,
    is_closed: bool,
    is_acknowledged: bool,
    /// When input from the follower last arrived.
    heard_at: Option<Instant>,
}

/// Output on its way to one connection.
#[derive(Debug)]
pub(crate) struct Outlet {
    shared: Mutex<Shared>,
    changed: Condvar,
    inbox: Arc<Inbox>,
    ticket: Ticket,
}

impl Outlet {
    pub(crate) fn new(inbox: Arc<Inbox>, ticket: Ticket) -> Self {
        Self {
            shared: Mutex::default(),
            changed: Condvar::new(),
            inbox,
            ticket,
        }
    }

    /// Appends output as soon as there is room. Returns false if the connection is closed, or has taken nothing for
    /// this time.
    pub(super) fn send(&self, bytes: &[u8], timeout: Duration) -> bool {
        let mut shared = self.shared.lock();
        let is_full = |it: &mut Shared| it.bytes.len() >= BYTES_MAX && !it.is_closed;
        self.changed.wait_while_for(&mut shared, is_full, timeout);
        if shared.is_closed || is_full(&mut shared) {
            return false;
        }
        if shared.bytes.is_empty() {
            self.inbox.send(Message::Fed(self.ticket));
        }
        shared.bytes.extend_from_slice(bytes);
        true
    }

    /// Closes the connection after all output was sent.
    pub(super) fn finish(&self) {
        self.shared.lock().is_finished = true;
        self.inbox.send(Message::Fed(self.ticket));
    }

    /// Closes the connection at once.
    pub(super) fn abort(&self) {
        self.inbox.send(Message::Kill(self.ticket.client));
    }

    /// Waits up to this time for the first `REPLCONF ACK`, and returns whether it has arrived.
    pub(super) fn await_acknowledgement(&self, timeout: Duration) -> bool {
        let mut shared = self.shared.lock();
        let waits = |it: &mut Shared| !it.is_acknowledged && !it.is_closed;
        self.changed.wait_while_for(&mut shared, waits, timeout);
        shared.is_acknowledged
    }

    /// Returns the time without input from the follower, counted from `begun` at the earliest.
    pub(super) fn silence(&self, begun: Instant) -> Duration {
        let heard_at = self.shared.lock().heard_at;
        heard_at.map_or(begun, |at| at.max(begun)).elapsed()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.shared.lock().is_closed
    }

    /// Moves the waiting output to `output`. Returns whether it is the last.
    pub(crate) fn take(&self, output: &mut Vec<u8>) -> bool {
        let mut shared = self.shared.lock();
        output.append(&mut shared.bytes);
        self.changed.notify_one();
        shared.is_finished
    }

    /// Whether [`take`](Self::take) would return output, or report its end.
    pub(crate) fn has_news(&self) -> bool {
        let shared = self.shared.lock();
        shared.is_finished || !shared.bytes.is_empty()
    }

    /// Notes that input has arrived. Any input counts, because Redis sends only newlines while it loads a snapshot.
    pub(crate) fn note_input(&self) {
        self.shared.lock().heard_at = Some(Instant::now());
    }

    /// Notes that the follower has loaded its snapshot.
    pub(crate) fn acknowledge(&self) {
        self.shared.lock().is_acknowledged = true;
        self.changed.notify_one();
    }

    /// Notes that the connection is closed, which ends the thread.
    pub(crate) fn close(&self) {
        self.shared.lock().is_closed = true;
        self.changed.notify_one();
    }
}
