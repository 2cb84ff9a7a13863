//! Published messages that wait until the records before them were sent.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_link::{Hello, SourceSession};
use tandem_lock::Mutex;
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tandem_store::Lsn;

/// Limit of waiting messages per receiver, in bytes. Beyond it, messages are dropped.
const WAITING_BYTES_MAX: usize = 64 << 20;

/// A message, with the position of the log that has to be sent first.
#[derive(Debug)]
pub struct Waiting {
    pub(crate) database: StoredDatabase,
    pub(crate) lsn: Lsn,
    pub(crate) frame: Arc<[u8]>,
}

/// The messages that wait for a receiver.
#[derive(Debug)]
pub(crate) struct Outbox {
    waiting: Mutex<(usize, VecDeque<Waiting>)>,
    /// Whether the receiver has clients.
    pub(crate) is_open: bool,
    /// Whether the receiver may lack messages: those from before this link, or one that was dropped.
    has_gap: AtomicBool,
}

impl Outbox {
    pub(crate) fn new(hello: &Hello) -> Self {
        Self {
            waiting: Mutex::default(),
            is_open: hello.kind != LinkKind::Handover,
            has_gap: AtomicBool::new(true),
        }
    }

    /// Adds a message. Returns false if the limit is reached.
    pub(crate) fn add(&self, message: Waiting) -> bool {
        let mut waiting = self.waiting.lock();
        let (bytes, messages) = &mut *waiting;
        let has_room = *bytes + message.frame.len() <= WAITING_BYTES_MAX;
        if has_room {
            *bytes += message.frame.len();
            messages.push_back(message);
        } else {
            self.has_gap.store(true, Ordering::Release);
        }
        has_room
    }

    /// Returns whether the receiver may have missed a message since the last call.
    pub(crate) fn take_gap(&self) -> bool {
        self.is_open && self.has_gap.swap(false, Ordering::AcqRel)
    }

    /// Appends the messages that can be sent now, until they exceed `bytes_max`. Returns whether it has stopped there.
    pub(crate) fn take(
        &self,
        session: &SourceSession,
        bytes_max: usize,
        out: &mut Vec<u8>,
    ) -> bool {
        let before = out.len();
        let mut waiting = self.waiting.lock();
        let (bytes, messages) = &mut *waiting;
        while let Some(next) =
            messages.pop_front_if(|next| session.has_sent(next.database, next.lsn))
        {
            *bytes -= next.frame.len();
            out.extend_from_slice(&next.frame);
            if out.len() - before > bytes_max {
                return true;
            }
        }
        false
    }
}
