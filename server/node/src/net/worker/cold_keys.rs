//! Drives the direct reads of an I/O thread, and resumes the connections whose keys have arrived.

use super::Worker;
use crate::net::connection::Hold;
use crate::net::loading::Loading;
use mio::unix::SourceFd;
use mio::{Interest, Token};
use std::os::fd::AsRawFd;
use tandem_instance::base::inbox::Ticket;

/// Token of the event for ended reads. It names no connection, so the event only begins a turn.
const DISK: Token = Token(usize::MAX - 7);

impl Worker {
    /// Must be called in every turn, after the last other command has run.
    #[inline]
    pub(super) fn load_keys(&mut self) {
        if self.batch.reader.is_idle() {
            return;
        }
        self.batch.reader.collect();
        for ticket in self.advance_lookups() {
            if self.end_loading(ticket) {
                self.serve(ticket.index);
            }
        }
        // Those connections may have gone on to further keys.
        for ticket in self.advance_lookups() {
            if self.end_loading(ticket) {
                self.again.push(ticket.index);
            }
        }
    }

    fn advance_lookups(&mut self) -> Vec<Ticket> {
        let registry = self.poll.registry();
        let finished = self.batch.reader.advance(|signal| {
            registry.register(&mut SourceFd(&signal.as_raw_fd()), DISK, Interest::READABLE)
        });
        finished.into_iter().map(Loading::into_ticket).collect()
    }

    /// Lets a connection run its commands. Returns false if it no longer waits for their keys.
    pub(super) fn end_loading(&mut self, ticket: Ticket) -> bool {
        match self.connections.get_mut(ticket.index) {
            Some(one) if one.session.ticket() == ticket && one.hold == Hold::Loading => {
                one.hold = Hold::Open;
                true
            }
            _ => false,
        }
    }
}
