//! Lets throttled connections write in turn. The thread serves its other connections meanwhile.

use super::Worker;
use crate::net::connection::{CLOSED_TIMEOUT, Hold};
use std::time::{Duration, Instant};

impl Worker {
    /// Returns the longest sleep of the thread, if writers are waiting.
    pub(super) fn throttle_wait(&mut self) -> Option<Duration> {
        if self.throttled.is_empty() {
            return None;
        }
        let wait = self.turn.allowance.wait(&self.server.instance.pressure);
        Some(wait.unwrap_or_default())
    }

    /// Serves the waiting writers for as long as the rate allows. One that is throttled again goes to the back.
    pub(super) fn resume_writers(&mut self) {
        let Some((_, since)) = self.throttled.front() else {
            return;
        };
        self.server
            .instance
            .pressure
            .note_wait(*since, Instant::now());
        for _ in 0..self.throttled.len() {
            let pressure = &self.server.instance.pressure;
            if self.turn.allowance.wait(pressure).is_some() {
                break;
            }
            let Some((ticket, since)) = self.throttled.pop_front() else {
                break;
            };
            if let Some(connection) = self.connections.get_mut(ticket.index)
                && connection.session.ticket() == ticket
                && connection.hold == Hold::Throttled
            {
                connection.hold = Hold::Open;
                if connection.has_closed() && since.elapsed() >= CLOSED_TIMEOUT {
                    // The client has given up. Its write could undo a later one on another connection.
                    connection.closing = true;
                    self.sending.push(ticket.index);
                    continue;
                }
                self.turn.allowance.has_queue = false;
                self.serve(ticket.index);
            }
        }
        self.turn.allowance.has_queue = !self.throttled.is_empty();
    }
}
