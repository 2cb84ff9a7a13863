//! Notices that an I/O thread has stalled or that the instance was unreachable, and marks the connections whose
//! requests may have waited meanwhile. [`tandem_link::tenure`] has the rules.

use super::connection::Connection;
use crate::state::turn::Turn;
use std::time::Duration;
use tandem_instance::base::inbox::Inbox;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::tenure::SharedTenure;
use tandem_link::tenure::Doubt;

/// Stall detection for one thread. It is per thread because a disk can stall one thread while the others answer probes.
#[derive(Debug)]
pub(super) struct StallWatch {
    /// Start of the current turn, by a clock that also runs while the machine is suspended.
    now_ms: u64,
    timeout_ms: u64,
    /// End of the doubt after the last stall.
    stalled_until_ms: u64,
    /// Until then, TCP may still repeat the requests that were dropped during the last isolation.
    repeats_until_ms: u64,
    is_in_doubt: bool,
    is_replaceable: bool,
}

impl StallWatch {
    pub(super) fn new(tenure: &SharedTenure) -> Self {
        Self {
            now_ms: uptime_ms(),
            timeout_ms: tenure.timeout_ms(),
            stalled_until_ms: 0,
            repeats_until_ms: 0,
            is_in_doubt: false,
            is_replaceable: false,
        }
    }

    /// Returns the longest sleep of the thread, which must not look like a stall.
    pub(super) fn sleep_max(&self) -> Duration {
        Duration::from_millis(self.timeout_ms / 4)
    }

    /// Returns the start of the current turn.
    pub(super) fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Notes the start of a turn.
    pub(super) fn begin_turn(&mut self, tenure: &SharedTenure, inbox: &Inbox, turn: &mut Turn) {
        let now_ms = uptime_ms();
        if now_ms > self.now_ms + self.timeout_ms && tenure.is_replaceable() {
            self.stalled_until_ms = now_ms + self.timeout_ms;
        }
        (self.now_ms, self.timeout_ms) = (now_ms, tenure.timeout_ms());
        let has_stalled = now_ms < self.stalled_until_ms;
        let has_lapsed = tenure.has_lapsed(now_ms);
        if has_lapsed {
            self.repeats_until_ms = now_ms + self.timeout_ms;
        }
        self.is_in_doubt = has_stalled || has_lapsed;
        self.is_replaceable = tenure.is_replaceable();
        turn.stalls_at = turn.timing.clock + Duration::from_millis(self.timeout_ms);
        inbox.set_stalls_at_ms(if has_stalled {
            0
        } else {
            now_ms + self.timeout_ms
        });
    }

    /// Raises or ends the doubt about a connection. Called before its input is read.
    #[inline]
    pub(super) fn review(&self, connection: &mut Connection) {
        let seen_ms = std::mem::replace(&mut connection.reviewed_ms, self.now_ms);
        if self.is_in_doubt || connection.session.writer.doubt.is_some() || connection.has_closed()
        {
            self.review_closely(connection, seen_ms);
        }
    }

    #[cold]
    fn review_closely(&self, connection: &mut Connection, seen_ms: u64) {
        let is_old = |at_ms: u64| self.now_ms > at_ms + self.timeout_ms;
        let (has_closed, has_input) = (connection.has_closed(), connection.worth_parsing());
        let session = &mut connection.session;
        let doubt = |is_late| Doubt {
            since_ms: self.now_ms,
            is_late,
        };
        let may_be_repeated = has_closed && self.now_ms < self.repeats_until_ms;
        if (self.is_in_doubt || may_be_repeated) && is_old(seen_ms) {
            session.writer.doubt = Some(doubt(true));
        } else if !has_input {
            session.writer.doubt.take_if(|doubt| is_old(doubt.since_ms));
        }
        let has_given_up = has_closed && !session.writer.has_left;
        if has_given_up && self.is_replaceable {
            session.writer.doubt.get_or_insert(doubt(false));
        }
        session.writer.has_left = has_closed;
    }
}
