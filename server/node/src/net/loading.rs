//! The wait of a connection for the keys of its next commands.

use std::sync::Arc;
use tandem_instance::base::inbox::{Inbox, Message, Ticket};

/// Shared by the lookups of those keys. If another thread ends the last one, dropping this wakes the connection.
#[derive(Debug)]
pub(super) struct Loading {
    inbox: Option<Arc<Inbox>>,
    ticket: Ticket,
}

impl Loading {
    pub(super) fn new(inbox: &Arc<Inbox>, ticket: Ticket) -> Self {
        let inbox = Some(Arc::clone(inbox));
        Self { inbox, ticket }
    }

    /// Ends the wait on the connection's own thread, which needs no message.
    pub(super) fn into_ticket(mut self) -> Ticket {
        self.inbox = None;
        self.ticket
    }
}

impl Drop for Loading {
    fn drop(&mut self) {
        if let Some(inbox) = &self.inbox {
            inbox.send(Message::Loaded(self.ticket));
        }
    }
}
