//! An I/O thread with its connections and its event loop.

mod buffers;
mod cold_keys;
mod messages;
mod throttled;
mod waiting;

use super::batch::Batch;
use super::connection::{CLOSED_TIMEOUT, Connection, Hold, park};
use super::input::Input;
use super::stall::StallWatch;
use super::withheld::{Barriers, UNSAVED};
use crate::commands;
use crate::commands::{Successor, Wait};
use crate::state::server::Server;
use crate::state::turn::Turn;
use crate::state::turn_boundary::{begin_turn, read_clocks, write_logs};
use mio::{Events, Poll};
use slab::Slab;
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tandem_instance::base::inbox::{INBOX, Inbox, Ticket};
use tandem_instance::base::memory::arguments_max;
use tandem_instance::base::writes::{Write, WriteStatus};
use tandem_proto::resp::Limits;
use tandem_replication::source::direct::DirectLinks;

/// Interval at which idle times and limits are checked.
const HOUSEKEEPING: Duration = Duration::from_secs(1);
/// How long a reply waits for space in the log.
const STUCK_TIMEOUT: Duration = Duration::from_secs(1);
/// Size above which the buffer for effects is released after a command.
const EFFECTS_KEPT_BYTES: usize = 1 << 20;

pub struct Worker {
    poll: Poll,
    inbox: Arc<Inbox>,
    server: Arc<Server>,
    connections: Slab<Connection>,
    /// Connections that can continue without a new event.
    again: Vec<usize>,
    /// Connections with replies to be sent at the end of the turn.
    sending: Vec<usize>,
    /// Connections that wait for the log or for the end of a pause.
    parked: Vec<usize>,
    /// Connections whose next write waits for the write rate, with the start of the wait, oldest first.
    throttled: VecDeque<(Ticket, Instant)>,
    /// Times at which blocked clients time out or try again.
    deadlines: BTreeSet<(Instant, Ticket)>,
    /// Waits that have ended but are still in the queues of their keys.
    forgotten: Vec<Wait>,
    /// Input buffer that connections share.
    input: Input,
    batch: Batch,
    turn: Turn,
    stalls: StallWatch,
    barriers: Barriers,
    direct: DirectLinks,
    limits: Limits,
    housekept: Instant,
    /// The value of the routing for which the former clients were last closed.
    former_clients_until_ms: u64,
    /// Generation of the users that was applied to all connections.
    reviewed: u64,
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker")
            .field("connections", &self.connections.len())
            .finish_non_exhaustive()
    }
}

impl Worker {
    /// Creates a worker without connections.
    pub fn new(poll: Poll, inbox: Arc<Inbox>, server: Arc<Server>) -> Self {
        let counts = server.stats.commands.register();
        Self {
            stalls: StallWatch::new(&server.instance.tenure),
            barriers: Barriers::new(&server, &inbox),
            direct: DirectLinks::default(),
            poll,
            inbox,
            server,
            connections: Slab::new(),
            again: Vec::new(),
            sending: Vec::new(),
            parked: Vec::new(),
            throttled: VecDeque::new(),
            deadlines: BTreeSet::new(),
            forgotten: Vec::new(),
            input: Input::default(),
            batch: Batch::default(),
            turn: Turn::new(counts),
            limits: Limits {
                args_max: arguments_max(),
                ..Limits::default()
            },
            housekept: Instant::now(),
            former_clients_until_ms: 0,
            reviewed: 0,
        }
    }

    /// Runs the event loop until stopped.
    pub fn run(mut self) {
        self.server.instance.elections.enrol_worker();
        let mut events = Events::with_capacity(1024);
        loop {
            match self.wait(&mut events) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => {
                    tracing::error!(
                        error = &error as &dyn std::error::Error,
                        "event loop failed"
                    );
                    return;
                }
                Ok(()) => {}
            }
            let generation = self.turn.quorum.generation;
            begin_turn(&self.server, &mut self.turn);
            self.barriers.begin_turn(&self.server, &mut self.turn);
            let tenure = &self.server.instance.tenure;
            self.stalls.begin_turn(tenure, &self.inbox, &mut self.turn);
            if self.turn.quorum.generation != generation {
                self.refuse_waits();
            }
            self.close_former_clients();
            let mut stop = false;
            for event in &events {
                if event.token() == INBOX {
                    stop = self.drain_inbox();
                    continue;
                }
                let index = event.token().0;
                if let Some(connection) = self.connections.get_mut(index) {
                    if event.is_read_closed() || event.is_write_closed() {
                        connection.set_closed(self.turn.timing.clock);
                    } else if event.is_readable() {
                        connection.set_readable();
                    }
                    if event.is_write_closed()
                        && connection.is_abandoned(&self.server, Duration::ZERO)
                    {
                        // Closes connections whose client does not read replies any more.
                        self.close(index);
                    } else {
                        self.serve(index);
                    }
                }
            }
            self.end_waits();
            for index in std::mem::take(&mut self.again) {
                self.serve(index);
            }
            self.resume_writers();
            self.load_keys();
            self.end_turn();
            if self.housekept.elapsed() >= HOUSEKEEPING {
                self.housekept = Instant::now();
                self.housekeeping();
                let instance = &self.server.instance;
                if !instance.is_writable()
                    || instance.catalog.is_in_use()
                    || instance.succession.is_complete()
                {
                    self.refuse_waits();
                }
            }
            if stop {
                return;
            }
        }
    }

    /// Returns the time until the next turn is due without an event.
    fn timeout(&mut self) -> Duration {
        let sleep_max = HOUSEKEEPING.min(self.stalls.sleep_max());
        let timeout = match self.deadlines.first() {
            _ if !self.again.is_empty() => Duration::ZERO,
            Some((end, _)) => sleep_max.min(end.saturating_duration_since(Instant::now())),
            None => sleep_max,
        };
        let pause = self.server.pause.present();
        let timeout = pause.map_or(timeout, |(_, left)| timeout.min(left));
        self.throttle_wait()
            .map_or(timeout, |wait| timeout.min(wait))
    }

    /// Waits for events. While replies wait for a majority, it also reads the acks of the voters.
    fn wait(&mut self, events: &mut Events) -> io::Result<()> {
        let timeout = self.timeout();
        let Some(links) = self.server.links() else {
            return self.poll.poll(events, Some(timeout));
        };
        self.direct.refresh(&links.shared);
        if !self.barriers.is_waiting() {
            self.inbox.end_commit_wait();
            return self.poll.poll(events, Some(timeout));
        }
        if !self.direct.has_lent() {
            return self.poll.poll(events, Some(timeout));
        }
        if self.direct.wait(self.poll.registry().as_fd(), timeout)? {
            self.poll.poll(events, Some(Duration::ZERO))?;
        } else {
            events.clear();
        }
        // The turn that follows checks all waiting replies, so it needs no wake-up for these acks.
        self.inbox.end_commit_wait();
        self.direct.receive(&links.shared);
        let users = &self.server.frontend.users;
        users.apply_committed(&self.server.instance);
        Ok(())
    }

    /// Sends the written records to the voters, if their links are lent.
    fn send_records(&self) {
        if let Some(links) = self.server.links() {
            self.direct.send(&links.shared);
        }
    }

    fn unblock(&mut self, ticket: Ticket, reply: &[u8], writes: Vec<Write>) {
        let connection = self.connections.get(ticket.index);
        let connection = connection.filter(|one| one.session.id == ticket.client);
        let blocked_command = connection.and_then(|one| Some(one.wait.as_ref()?.command));
        if reply.first() == Some(&b'-') {
            self.server.stats.commands.answered_error(reply);
            if let Some(command) = blocked_command {
                self.turn.timing.counts.failed(command);
            }
        }
        if self.resume(ticket).is_none() {
            return;
        }
        let connection = &mut self.connections[ticket.index];
        // A client that pops a job must first learn what changed before the push. The reply of a
        // write is never cached, so invalidations may overtake it.
        if blocked_command.is_some() && !writes.is_empty() {
            connection.catch_up(&self.server);
        }
        for write in writes {
            connection.session.awaited.writes.add(write);
        }
        if connection.session.end_command() {
            connection.output.extend_from_slice(reply);
        }
        self.serve(ticket.index);
    }

    /// Ends the wait of a connection for another thread, and returns it unless it was closed.
    fn resume(&mut self, ticket: Ticket) -> Option<&mut Connection> {
        let connection = self.connections.get_mut(ticket.index)?;
        if connection.session.id != ticket.client || connection.hold != Hold::AwaitingReply {
            return None;
        }
        (connection.hold, connection.runs_script) = (Hold::Open, false);
        if let Some(wait) = connection.wait.take() {
            self.forget_wait(ticket, wait);
        }
        self.connections.get_mut(ticket.index)
    }

    /// Removes a finished wait from the queues of its keys. The removal is deferred while a script holds the locks.
    fn forget_wait(&mut self, ticket: Ticket, wait: Wait) {
        if let Some(end) = wait.end() {
            self.deadlines.remove(&(end, ticket));
        }
        if self.server.scripts.is_busy() {
            self.forgotten.push(wait);
        } else {
            end_wait(&self.server, &wait);
        }
    }

    /// Replies to blocked clients whose timeout has expired, and repeats the commands whose retry is due.
    fn end_waits(&mut self) {
        let now = Instant::now();
        while let Some((end, ticket)) = self.deadlines.first().copied()
            && end <= now
        {
            self.deadlines.pop_first();
            let Some(request) = self.server.frontend.blocked.take(ticket.client) else {
                continue;
            };
            let connection = self.connections.get(ticket.index);
            let deadline = connection.and_then(|one| one.wait.as_ref()?.deadline);
            if deadline.is_some_and(|deadline| deadline <= now) {
                self.unblock(ticket, &request.nothing(), Vec::new());
            } else {
                request.repeat_within(deadline.map(|deadline| deadline - now));
            }
        }
    }

    /// Brings the retry of a blocked command forward, unless the wait with this position has ended.
    fn retry_at(&mut self, ticket: Ticket, position: u64, time: Instant) {
        let connection = self.connections.get_mut(ticket.index);
        let wait = connection.and_then(|one| one.wait.as_mut());
        let Some(wait) = wait.filter(|wait| wait.position == position) else {
            return;
        };
        if let Some(end) = wait.end() {
            if end <= time {
                return;
            }
            self.deadlines.remove(&(end, ticket));
        }
        wait.retry = Some(time);
        self.deadlines.insert((time, ticket));
    }

    /// Reads and runs the commands of a connection, up to its share of the turn.
    fn serve(&mut self, index: usize) {
        let Some(connection) = self.connections.get_mut(index) else {
            return;
        };
        self.stalls.review(connection);
        let is_dismissed = connection.session.route.is_rw && !self.server.instance.routing.serves();
        connection.closing |= is_dismissed && connection.hold != Hold::AwaitingReply;
        connection.borrow(&mut self.input);
        let bytes_max = self.turn.limits.request_bytes_max;
        if connection.should_read(bytes_max) && connection.read().is_err() {
            connection.return_unused(&mut self.input);
            self.close(index);
            return;
        }
        // After the read, so that a request sees all changes that were acknowledged before it, and no TTL begins before
        // its request was sent.
        connection.catch_up(&self.server);
        read_clocks(&self.server, &mut self.turn);
        let unsent = connection.unsent();
        connection.session.touch_at(self.turn.timing.clock);
        while connection.may_run() && connection.worth_parsing() {
            let goes_on = self.batch.run(
                connection,
                &self.server,
                &self.inbox,
                &mut self.turn,
                &self.limits,
            );
            if connection.hold == Hold::Throttled {
                self.throttled
                    .push_back((connection.session.ticket(), self.turn.timing.clock));
                self.turn.allowance.has_queue = true;
            }
            if !goes_on {
                break;
            }
        }
        connection.return_unused(&mut self.input);
        connection.catch_up(&self.server);
        connection.session.activity.buffered = connection.parts().0.len();
        connection.session.show();
        if connection.hold == Hold::Paused {
            park(&mut self.parked, connection, index);
        }
        if let Some(end) = connection.wait.as_ref().and_then(Wait::end) {
            self.deadlines.insert((end, connection.session.ticket()));
        }
        if connection.wait.is_some() && connection.may_be_gone(bytes_max) {
            // The reply that the client waits for might never be delivered.
            self.close(index);
            return;
        }
        connection.leaving |= connection.session.route.is_misdirected;
        // Directly after a reply, no request of the client can be lost.
        connection.closing |=
            connection.leaving && connection.unsent() > unsent && connection.is_between_commands();
        if connection.is_ended() && !connection.worth_parsing() && connection.hold == Hold::Open {
            connection.closing = true;
        }
        if connection.should_read(bytes_max) {
            self.again.push(index);
        }
        self.sending.push(index);
        self.count_buffers(index);
    }

    /// Writes the log once for all commands, then sends the records and the replies.
    fn end_turn(&mut self) {
        let has_written = !self.turn.touched.is_empty();
        write_logs(&self.server, &mut self.turn);
        if has_written {
            self.send_records();
        }
        if !self.forgotten.is_empty() && !self.server.scripts.is_busy() {
            for wait in std::mem::take(&mut self.forgotten) {
                end_wait(&self.server, &wait);
            }
        }
        commands::flush_stats(&self.server, &mut self.turn);
        self.turn.effects.shrink(EFFECTS_KEPT_BYTES);
        self.unpark();
        for index in std::mem::take(&mut self.sending) {
            self.send(index);
        }
        // The replies may wait for the records of another thread, such as that of a long script.
        if !has_written && self.barriers.has_begun_waiting() {
            self.send_records();
        }
    }

    fn send(&mut self, index: usize) {
        let connection = self.connections.get_mut(index);
        let Some(connection) = connection.filter(|one| !one.awaits_verdict(&self.server)) else {
            return;
        };
        connection.take_feed();
        // The only place where replies are sent, so none is sent before the log contains its writes, and a majority the
        // data that it shows.
        let new = connection.take_new_replies(self.turn.quorum.generation);
        if !connection.is_withheld {
            connection.unsaved_from = connection
                .withheld
                .start()
                .unwrap_or(connection.withheld.new_from());
        }
        let (server, turn) = (&self.server, &self.turn);
        if let Err(dropped) = self
            .barriers
            .judge(server, turn, &mut connection.withheld, new)
        {
            connection.give_up_replies(dropped.offset, dropped.error);
            connection.unsaved_from = connection.unsaved_from.min(dropped.offset);
        } else if connection.withheld.start().is_some() {
            park(&mut self.parked, connection, index);
        }
        let (store, durability) = (&self.server.instance.store, self.server.durability());
        let was_withheld = connection.is_withheld;
        match connection
            .session
            .awaited
            .writes
            .progress(store, durability)
        {
            WriteStatus::Saved => {
                if std::mem::take(&mut connection.is_withheld) {
                    self.again.push(index);
                }
            }
            WriteStatus::Stuck if connection.session.idle() >= STUCK_TIMEOUT => {
                connection.give_up_replies(connection.unsaved_from, UNSAVED);
                connection.session.awaited.writes.give_up();
            }
            WriteStatus::Pending | WriteStatus::Stuck => {
                connection.is_withheld = true;
                park(&mut self.parked, connection, index);
                return;
            }
            WriteStatus::Lost => {
                connection.drop_replies();
                connection.closing = true;
            }
        }
        let is_delayed = connection.is_detached() || connection.hold == Hold::Throttled;
        let keeps_replies =
            connection.hold == Hold::Loading || (is_delayed && connection.has_closed());
        if keeps_replies && !connection.closing {
            // The client may have left. A failed send would discard the commands that have yet to run.
            return;
        }
        let outcome = connection.send();
        let unsent = connection.unsent() as u64;
        connection.session.live.unsent.store(unsent, Relaxed);
        let (input, output) = connection.take_traffic();
        self.turn.traffic.input_bytes += input;
        self.turn.traffic.output_bytes += output;
        match outcome {
            Ok(true) if connection.closing => self.close(index),
            Ok(true) => {
                let has_work = connection.may_run() && connection.worth_parsing();
                if (has_work || connection.has_feed()) && !self.again.contains(&index) {
                    self.again.push(index);
                }
            }
            Ok(false) => {
                if connection.is_over(&self.turn, self.turn.timing.clock) {
                    connection.log_output_overflow();
                    self.close(index);
                }
            }
            // The client has left, and its next commands have only waited for the sync.
            Err(_) if was_withheld && connection.may_run() && connection.worth_parsing() => {
                connection.drop_replies();
            }
            Err(_) => self.close(index),
        }
        self.count_buffers(index);
    }

    fn close(&mut self, index: usize) {
        if let Some(mut connection) = self.connections.try_remove(index) {
            if connection.successor.is_none() {
                connection.socket.end();
            }
            drop(self.poll.registry().deregister(connection.socket.source()));
            if let Some(wait) = connection.wait.take() {
                let ticket = connection.session.ticket();
                self.server.frontend.blocked.take(ticket.client);
                self.forget_wait(ticket, wait);
            }
            self.server
                .clients
                .buffers
                .count(&connection.session.live.counted_bytes, 0);
            connection.session.leave(&self.server);
            if let Some(Successor(begin)) = connection.successor {
                let socket = connection.socket.into_async();
                self.server.spawn(async { drop(socket.await.map(begin)) });
            } else if connection.session.route.is_rw && !connection.has_closed() {
                let closed = connection.socket.linger();
                self.server.spawn(async { drop(closed.await) });
            }
        }
    }

    fn housekeeping(&mut self) {
        self.server.instance.elections.pulse();
        self.limits.bulk_bytes_max = self.server.bulk_bytes_max();
        let timeout = self.server.idle_timeout();
        let now = self.turn.timing.clock;
        let mut ended = Vec::new();
        for (index, connection) in &mut self.connections {
            let is_idle =
                connection.has_timed_out(timeout) || connection.listens_in_vain(&self.server);
            // A client that does not read causes no events.
            let is_over = connection.is_over(&self.turn, now);
            if is_over {
                connection.log_output_overflow();
            }
            if is_idle || is_over || connection.is_abandoned(&self.server, CLOSED_TIMEOUT) {
                ended.push(index);
            }
        }
        for index in ended {
            self.close(index);
        }
    }
}

/// Removes a client from the wait queues of its keys.
fn end_wait(server: &Server, wait: &Wait) {
    if let Some(database) = server.instance.store.get(wait.database) {
        database.end_wait(&wait.keys, wait.position);
    }
}
