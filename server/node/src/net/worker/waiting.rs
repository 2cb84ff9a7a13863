//! Ends the waits of connections: for a pause, for a majority, and for data that this instance can no longer serve.

use super::Worker;
use crate::commands::cut_over;
use crate::net::connection::{CLOSED_TIMEOUT, Connection, Hold, park};
use crate::state::turn::QuorumView;
use std::time::Duration;
use tandem_instance::base::inbox::Ticket;
use tandem_instance::freshness::Service;
use tandem_instance::patience::{Patience, Stake};
use tandem_link::quorum::Gate;
use tandem_link::tenure::WriteVerdict;
use tandem_proto::shards::slot_of;

/// Redis's reply to blocked clients when the instance stops being a primary.
const ROLE_LOST: &[u8] =
    b"-UNBLOCKED force unblock from blocking operation, instance state changed \
    (master -> replica?)\r\n";

impl Worker {
    /// Checks all waiting connections again.
    pub(super) fn unpark(&mut self) {
        for index in std::mem::take(&mut self.parked) {
            let Some(connection) = self.connections.get_mut(index) else {
                continue;
            };
            connection.is_parked = false;
            if connection.hold == Hold::Paused && is_forsaken(connection, &self.turn.quorum) {
                connection.hold = Hold::Open;
                connection.closing = true;
                self.sending.push(index);
                continue;
            }
            if connection.hold == Hold::Paused {
                self.stalls.review(connection);
                let (session, tenure) = (&connection.session, &self.server.instance.tenure);
                let judge =
                    |doubt| tenure.judge(doubt, session.writer.has_left, self.stalls.now_ms());
                let needs_majority = session.awaited.majority_since_ms.is_some();
                if session.stays_paused(&self.server)
                    || self.server.instance.service() == Service::Delayed
                    || (needs_majority && self.turn.quorum.gate == Gate::Waiting)
                    || session.writer.doubt.map(judge) == Some(WriteVerdict::Wait)
                {
                    park(&mut self.parked, connection, index);
                } else {
                    connection.session.awaited.pause = None;
                    connection.hold = Hold::Open;
                    self.again.push(index);
                }
            }
            if connection.is_withheld || connection.withheld.start().is_some() {
                self.sending.push(index);
            }
        }
    }

    /// Ends the blocked commands that this instance can no longer serve, as after the loss of the writer's role.
    pub(super) fn refuse_waits(&mut self) {
        let blocked = self
            .connections
            .iter()
            .filter(|(_, one)| one.waits_in_vain(&self.server));
        let blocked: Vec<Ticket> = blocked.map(|(_, one)| one.session.ticket()).collect();
        for ticket in blocked {
            if self.server.frontend.blocked.take(ticket.client).is_none() {
                continue;
            }
            let connection = &mut self.connections[ticket.index];
            connection.session.awaited.shown = None;
            let key = connection.wait.as_ref().and_then(|wait| wait.keys.first());
            let reply = match key.and_then(|key| cut_over::moved(&self.server, slot_of(key))) {
                Some(redirection) => redirection.to_resp(),
                None if self.server.instance.closes_silently() => {
                    connection.closing = true;
                    Vec::new()
                }
                None => ROLE_LOST.to_vec(),
            };
            self.unblock(ticket, &reply, Vec::new());
        }
    }
}

/// Whether a command that waits for a majority must never run. A client that has given up would not get the reply, and
/// would lose the job that it carries.
fn is_forsaken(connection: &Connection, quorum: &QuorumView) -> bool {
    let Some(since_ms) = connection.session.awaited.majority_since_ms else {
        return false;
    };
    let waited = Duration::from_millis(quorum.uptime_ms.saturating_sub(since_ms));
    let has_given_up = connection.has_closed() && waited >= CLOSED_TIMEOUT;
    // With a `quorum-timeout`, the gate shuts in time, and the command gets an error.
    let is_overdue = quorum.patience == Patience::Long
        && quorum.gate == Gate::Waiting
        && quorum.is_overdue(since_ms, Stake::Nothing);
    has_given_up || is_overdue
}
