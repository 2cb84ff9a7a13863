//! What an I/O thread does with the messages of other threads.

use super::Worker;
use crate::commands::end_departed_subscriptions;
use crate::net::admit::admit;
use crate::net::connection::Hold;
use crate::net::socket::has_left;
use crate::state::session::Session;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tandem_instance::base::inbox::{ListenerKind, Message, Ticket};
use tandem_instance::base::publication::Publication;
use tandem_instance::patience::Stake;
use tandem_proto::Side;

/// Whether an application may have opened this connection through the Service of a group, within the given period.
fn is_recalled(session: &Session, age_ms: &RangeInclusive<u64>) -> bool {
    let route = &session.route;
    !route.is_rw
        && !route.is_tool
        && route.side == Side::Internal
        && session.feed.outlet.is_none()
        && age_ms.contains(&(session.live.since.elapsed().as_millis() as u64))
}

/// Whether a former primary closes this connection before it asks for data.
fn is_application(session: &Session) -> bool {
    !session.route.is_tool && !session.route.changes_roles && session.feed.outlet.is_none()
}

fn hears_clients(session: &Session) -> bool {
    session
        .subscriptions
        .as_ref()
        .is_some_and(|it| it.includes_clients())
}

impl Worker {
    /// Handles all messages. Returns whether the thread is to stop.
    pub(super) fn drain_inbox(&mut self) -> bool {
        let mut stop = false;
        let messages = self.inbox.take();
        // Runs first, so that no message is delivered to a user who has lost access to its channel.
        self.review_users();
        for message in messages {
            match message {
                Message::Connection(socket, listener_kind) => self.admit(socket, listener_kind),
                Message::Reply(ticket, reply, writes) => self.unblock(ticket, &reply, writes),
                Message::Repeat(ticket, request) => {
                    if let Some(connection) = self.resume(ticket) {
                        connection.prepend(&request);
                        self.again.push(ticket.index);
                    }
                }
                Message::RetryAt(ticket, position, time) => self.retry_at(ticket, position, time),
                Message::Loaded(ticket) => {
                    if self.end_loading(ticket) {
                        self.again.push(ticket.index);
                    }
                }
                Message::Rerouted => self.dismiss_rw_clients(),
                Message::Refusing => self.dismiss(|it| it.route.is_rw && !it.route.is_tool),
                Message::Renumbered => self.repeat_moved_waits(),
                Message::Relocated => self.follow_layout(),
                Message::Publication(publication, listeners) => {
                    self.deliver(&publication, &listeners);
                }
                Message::Missed => self.dismiss(hears_clients),
                Message::Overflowed => self.dismiss(|it| it.subscriptions.is_some()),
                Message::MonitorLine(ticket, line) => self.show(ticket, &line),
                Message::Invalidated(ticket) => {
                    if let Some(connection) = self.connections.get_mut(ticket.index) {
                        connection.catch_up(&self.server);
                        self.sending.push(ticket.index);
                    }
                }
                Message::Fed(ticket) => self.sending.push(ticket.index),
                Message::Kill(id) => {
                    let found = self.connections.iter().find(|(_, c)| c.session.id == id);
                    if let Some(index) = found.map(|(index, _)| index) {
                        self.close(index);
                    }
                }
                Message::Disconnect => {
                    for (_, connection) in &mut self.connections {
                        connection.leaving |= connection.session.writer.has_written;
                    }
                }
                Message::Drain => self.dismiss(|it| it.writer.has_written && !it.route.is_rw),
                Message::Recall(age_ms) => self.dismiss(|it| is_recalled(it, &age_ms)),
                Message::Echo(count) => {
                    count.fetch_add(1, Ordering::Release);
                }
                Message::Stop => stop = true,
            }
        }
        stop
    }

    /// Applies changes of users to idle connections, too.
    fn review_users(&mut self) {
        let users = &self.server.frontend.users;
        users.apply_committed(&self.server.instance);
        let generation = users.generation();
        if std::mem::replace(&mut self.reviewed, generation) != generation {
            for (index, connection) in &mut self.connections {
                connection.catch_up(&self.server);
                self.sending.push(index);
            }
        }
    }

    fn admit(&mut self, socket: std::net::TcpStream, listener_kind: ListenerKind) {
        // The first request is served before any event could report that its client has given up.
        let has_closed = self.server.instance.tenure.is_replaceable() && has_left(&socket);
        let entry = self.connections.vacant_entry();
        let index = entry.key();
        let (server, inbox, registry) = (&self.server, &self.inbox, self.poll.registry());
        if let Some(connection) = admit(server, socket, listener_kind, inbox, registry, index) {
            let connection = entry.insert(connection);
            if has_closed {
                connection.set_closed(self.turn.timing.clock);
            }
            self.serve(index);
        }
    }

    /// Ends the connections to the `rw-port` if this instance is not its holder any more, or those to the client port
    /// that takes its place.
    fn dismiss_rw_clients(&mut self) {
        let routing = &self.server.instance.routing;
        if routing.drains_client_port() {
            self.dismiss(is_application);
        } else if !routing.is_open() {
            self.dismiss(|it| it.route.is_rw);
        }
    }

    /// Closes the connections of applications once the role of primary is lost, so that they ask for the next one.
    pub(super) fn close_former_clients(&mut self) {
        let until_ms = self.server.instance.routing.former_clients_until_ms();
        if std::mem::replace(&mut self.former_clients_until_ms, until_ms) >= until_ms {
            return;
        }
        let is_former = |it: &Session| is_application(it) && it.route.opened_ms < until_ms;
        self.dismiss(is_former);
        for (_, connection) in &mut self.connections {
            connection.closing |= is_former(&connection.session) && connection.hold == Hold::Open;
        }
    }

    /// Ends the chosen connections between two commands. Blocked clients and subscribers may never send another one, so
    /// they go at once.
    fn dismiss(&mut self, is_chosen: impl Fn(&Session) -> bool) {
        let mut blocked = Vec::new();
        let all = self.connections.iter_mut();
        for (index, connection) in all.filter(|(_, one)| is_chosen(&one.session)) {
            connection.leaving = true;
            connection.closing |=
                connection.session.subscriptions.is_some() && connection.is_between_commands();
            // A blocked client that is not in the table has a reply on its way.
            if connection.wait.is_some()
                && self
                    .server
                    .frontend
                    .blocked
                    .take(connection.session.id)
                    .is_some()
            {
                blocked.push(index);
            } else {
                self.again.push(index);
            }
        }
        for index in blocked {
            self.close(index);
        }
    }

    /// Ends the waits and subscriptions in partitions that have left, and forgets the writes to them.
    fn follow_layout(&mut self) {
        self.repeat_moved_waits();
        for (index, connection) in &mut self.connections {
            let (_, session, output) = connection.parts();
            session
                .awaited
                .writes
                .forget(|it| self.server.is_elsewhere(it));
            let before = output.len();
            end_departed_subscriptions(&self.server, session, output);
            if output.len() > before {
                session.show();
                self.sending.push(index);
            }
        }
    }

    /// Repeats the blocked commands whose database was swapped or has left, oldest first.
    fn repeat_moved_waits(&self) {
        let moved = self.connections.iter().filter_map(|(_, one)| {
            let (wait, session) = (one.wait.as_ref()?, &one.session);
            let has_moved = self
                .server
                .instance
                .has_moved(session.selected(), wait.database);
            has_moved.then_some((wait.position, session.id, wait.deadline))
        });
        let mut moved: Vec<_> = moved.collect();
        moved.sort_unstable();
        for (_, client, deadline) in moved {
            if let Some(request) = self.server.frontend.blocked.take(client) {
                let left = deadline.map(|end| end.saturating_duration_since(Instant::now()));
                request.repeat_within(left);
            }
        }
    }

    /// Sends a message to its subscribers.
    fn deliver(&mut self, publication: &Publication, listeners: &[Ticket]) {
        for ticket in listeners {
            let connection = self.connections.get_mut(ticket.index);
            let Some(connection) = connection.filter(|one| one.session.ticket() == *ticket) else {
                continue;
            };
            let session = &connection.session;
            if let Some(subscriptions) = &session.subscriptions {
                if connection.unsent() == 0 {
                    self.sending.push(ticket.index);
                }
                let reply = publication.reply_for(subscriptions, session.protocol);
                connection.output.extend_from_slice(reply);
                let awaited = &mut connection.session.awaited;
                awaited.show(self.turn.quorum.generation);
                awaited.stake = Stake::SideEffect;
            }
            self.count_buffers(ticket.index);
        }
    }

    /// Sends a command to a client that has sent `MONITOR`.
    fn show(&mut self, ticket: Ticket, line: &[u8]) {
        let connection = self.connections.get_mut(ticket.index);
        if let Some(connection) = connection.filter(|one| one.session.ticket() == ticket) {
            if connection.unsent() == 0 {
                self.sending.push(ticket.index);
            }
            connection.session.touch_at(self.turn.timing.clock);
            connection.output.extend_from_slice(line);
        }
        self.count_buffers(ticket.index);
    }
}
