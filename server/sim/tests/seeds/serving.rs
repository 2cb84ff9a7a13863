//! An instance's side of the clients' connections: it accepts or forwards them, and runs or discards their writes. The
//! decisions are made in the same order as in the server.

use crate::dial::index;
use crate::failure::Failure;
use crate::instance::QUORUM_TIMEOUT_MS;
use crate::network::{Arrival, Connection, Packet, State};
use crate::sabotage::Sabotage;
use crate::world::World;
use tandem_link::quorum::{Gate, Passage};
use tandem_link::routing::{FORWARD_MS, Phase};
use tandem_link::tenure::{Doubt, WriteVerdict};

/// Longest wait of a new connection for a holder, and of a forwarded one for its last replies.
const WAIT_MS_MAX: u64 = 5_000;

impl World {
    /// Whether clients arrive at an `rw-port`.
    pub(crate) fn has_rw_port(&self) -> bool {
        !self.settings.has_relay && self.sabotage != Sabotage::NoRwPort
    }

    /// Runs a turn of an instance for all its connections.
    pub(crate) fn serve(&mut self, at: usize) -> Result<(), Failure> {
        let is_in_doubt = self.begin_turn(at);
        let all = self.network.open.iter();
        let own = all.filter_map(|(id, one)| (one.to == at && one.is_established).then_some(*id));
        let mut has_writers = false;
        for id in own.collect::<Vec<_>>() {
            let Some(mut connection) = self.network.open.remove(&id) else {
                continue;
            };
            self.read(&mut connection);
            if let State::Undecided(until_ms) = connection.state {
                self.accept(&mut connection, until_ms);
            }
            match (connection.state, is_in_doubt) {
                (State::Served, Some(is_in_doubt)) => self.work(&mut connection, is_in_doubt)?,
                (State::Forwarded(..) | State::Flushing(..), _) => self.forward(&mut connection),
                _ => {}
            }
            has_writers |= connection.has_written && connection.state != State::Closed;
            self.network.open.insert(id, connection);
        }
        let uptime_ms = self.uptime_ms(at);
        let front = &mut self.instances[at].front;
        if std::mem::replace(&mut front.has_writers, has_writers) {
            front.writer_seen_ms = uptime_ms;
        }
        Ok(())
    }

    /// Notices a stall of the worker. Returns whether requests may be old, or `None` while the disk blocks it.
    fn begin_turn(&mut self, at: usize) -> Option<bool> {
        let (uptime_ms, has_lapsed) = (self.uptime_ms(at), self.has_lapsed(at));
        let instance = &mut self.instances[at];
        let front = &mut instance.front;
        front.is_blocked &= instance.pause.is_some();
        if front.is_blocked {
            return None;
        }
        let timeout_ms = front.tenure.borrow().timeout_ms();
        if uptime_ms > front.turn_ms + timeout_ms && instance.identity.is_replaceable() {
            front.stalled_until_ms = uptime_ms + timeout_ms;
        }
        if has_lapsed {
            front.repeats_until_ms = uptime_ms + timeout_ms;
        }
        front.turn_ms = uptime_ms;
        Some(uptime_ms < front.stalled_until_ms || has_lapsed)
    }

    pub(crate) fn has_lapsed(&self, at: usize) -> bool {
        let tenure = &self.instances[at].front.tenure;
        self.is_managed(at) && !tenure.borrow().is_current(self.uptime_ms(at))
    }

    /// Takes the packets that have arrived.
    fn read(&mut self, connection: &mut Connection) {
        let mut request = None;
        while let Some(packet) = connection.requests.receive(self.now_ms) {
            match packet {
                Packet::Request(new, arrival) => request = Some((new, arrival)),
                _ => connection.has_closed = true,
            }
        }
        if let Some((request, arrival)) = request {
            let arrival = arrival.unwrap_or(Arrival {
                follows_absence: self.history.was_absent(connection.to, self.now_ms),
                has_closed: connection.has_closed,
            });
            connection.input = Some((request, arrival));
        }
    }

    fn close(&mut self, connection: &mut Connection) {
        connection.state = State::Closed;
        connection.replies.send(Packet::Close, self.packet_due());
    }

    /// Replies with an error, and closes the connection.
    fn refuse(&mut self, connection: &mut Connection) {
        let due_ms = self.packet_due();
        connection.replies.send(Packet::Reply(None), due_ms);
        self.close(connection);
    }

    /// Serves, holds or forwards a new connection.
    fn accept(&mut self, connection: &mut Connection, until_ms: Option<u64>) {
        let (at, uptime_ms) = (connection.to, self.uptime_ms(connection.to));
        let instance = &self.instances[at];
        let routing = &instance.front.routing;
        let is_open = instance.role.role().may_serve() && routing.phase() == Phase::Open;
        let mut holder = routing.holder().map(|holder| index(holder.port));
        // The holder may be a former volume of this instance.
        holder.take_if(|it| *it == at);
        if instance.quorum().is_bound() {
            // A voter keeps the client waiting for its first beacon, or for a successor.
            let is_new = instance.front.tenure.borrow().is_new();
            holder.take_if(|it| is_new || self.instances[*it].store.is_none());
        }
        if connection.input.is_none() && !connection.has_closed {
            return;
        }
        if !self.has_rw_port() || (is_open && until_ms.is_none()) {
            connection.state = State::Served;
        } else if connection.has_closed || until_ms.is_some_and(|ms| uptime_ms >= ms) {
            self.close(connection);
        } else if let Some(holder) = holder {
            let onward = self.network.connect(at, holder);
            connection.state = State::Forwarded(onward, uptime_ms + FORWARD_MS);
            connection.has_written = true;
        } else if is_open {
            connection.state = State::Served;
        } else {
            connection.state = State::Undecided(until_ms.or(Some(uptime_ms + WAIT_MS_MAX)));
        }
    }

    /// Passes requests on to the holder while they cannot be old, and passes all its replies back.
    fn forward(&mut self, connection: &mut Connection) {
        let (at, due_ms) = (connection.to, self.packet_due());
        if let State::Forwarded(onward, until_ms) = connection.state {
            let holder = self.instances[at].front.routing.holder();
            let holder = holder.map(|holder| index(holder.port));
            let is_holder = self.network.open.get(&onward).map(|one| one.to) == holder;
            let tenure = &self.instances[at].front.tenure;
            let may_forward =
                !self.is_managed(at) || tenure.borrow().may_forward(self.uptime_ms(at));
            let is_old = !may_forward && self.sabotage != Sabotage::NoDoubt;
            let instance = &self.instances[at];
            let lingers = instance.quorum().is_bound() && instance.front.released_ms < until_ms;
            let mut is_over = !is_holder || (self.uptime_ms(at) >= until_ms && !lingers);
            if let Some((request, arrival)) = connection.input.take() {
                is_over |= is_old;
                if !is_over {
                    // This instance is to blame only if the retry was acknowledged before it passed the request on.
                    let arrival = self.history.is_overtaken(request).then_some(arrival);
                    let packet = Packet::Request(request, arrival);
                    self.network.send(onward, packet, due_ms);
                }
            }
            if is_over || connection.has_closed {
                self.network.send(onward, Packet::Close, due_ms);
                connection.state = State::Flushing(onward, self.uptime_ms(at) + WAIT_MS_MAX);
            }
        }
        if let State::Flushing(onward, until_ms) = connection.state
            && self.uptime_ms(at) >= until_ms
        {
            self.network.abandon(onward, due_ms);
            self.close(connection);
        }
        while let State::Forwarded(onward, _) | State::Flushing(onward, _) = connection.state
            && let Some(packet) = self.network.receive(onward, self.now_ms)
        {
            if let Packet::Reply(_) = packet {
                connection.replies.send(packet, due_ms);
            } else {
                self.network.abandon(onward, due_ms);
                self.close(connection);
            }
        }
    }

    /// Returns the number of connections that a voter has forwarded for longer than others would.
    pub(crate) fn lingering(&self, at: usize) -> usize {
        if !self.instances[at].quorum().is_bound() {
            return 0;
        }
        let own = self.network.open.values().filter(|it| it.to == at);
        own.filter(|it| matches!(it.state, State::Forwarded(_, ms) if ms <= self.uptime_ms(at)))
            .count()
    }

    /// The worker's part: runs the request of a connection, unless it has to wait or to be discarded.
    fn work(&mut self, connection: &mut Connection, is_in_doubt: bool) -> Result<(), Failure> {
        let at = connection.to;
        let instance = &self.instances[at];
        if instance.front.is_blocked {
            return Ok(());
        }
        if let Some(barrier) = &connection.barrier {
            let is_late = self.uptime_ms(at) >= barrier.at_ms() + QUORUM_TIMEOUT_MS;
            match instance.passage(barrier) {
                Passage::Open => connection.barrier = None,
                Passage::Pending if !is_late => return Ok(()),
                Passage::Pending | Passage::Void => {
                    self.refuse(connection);
                    return Ok(());
                }
            }
        }
        if let Some(reply) = connection.output.take() {
            let is_written = instance.databases().all(|one| one.flush_all().is_ok());
            let reply = if is_written { reply } else { Packet::Close };
            connection.replies.send(reply, self.packet_due());
        }
        let instance = &self.instances[at];
        let phase = instance.front.routing.phase();
        let may_serve = instance.role.role().may_serve();
        let is_open = !self.has_rw_port() || (may_serve && phase == Phase::Open);
        let is_served = is_open || (may_serve && phase == Phase::Draining);
        if is_served && (connection.input.is_some() || connection.has_closed) {
            self.review(connection, is_in_doubt);
        }
        if let Some((request, arrival)) = connection.input.filter(|_| is_served) {
            match self.gate(at) {
                Gate::Open => {}
                Gate::Waiting => return Ok(()),
                Gate::Shut => {
                    self.refuse(connection);
                    return Ok(());
                }
            }
            match self.judge(connection, is_open) {
                WriteVerdict::Wait => return Ok(()),
                WriteVerdict::Discard => {
                    self.report.discarded += 1;
                    self.refuse(connection);
                    return Ok(());
                }
                WriteVerdict::Run => {}
            }
            let reply = self.run_request(at, request, arrival)?;
            (connection.input, connection.has_written) = (None, true);
            connection.output = Some(Packet::Reply(reply));
            connection.barrier = reply.and_then(|_| self.withhold(at, false, None));
            let instance = &mut self.instances[at];
            instance.front.is_blocked = instance.pause.is_some();
            // Sends the reply, unless the disk has blocked the worker.
            return self.work(connection, is_in_doubt);
        }
        if !is_open || connection.has_closed {
            self.close(connection);
        }
        Ok(())
    }

    /// Raises a doubt about a connection whose request may have waited.
    fn review(&self, connection: &mut Connection, is_in_doubt: bool) {
        let (at, since_ms) = (connection.to, self.uptime_ms(connection.to));
        let seen_ms = std::mem::replace(&mut connection.reviewed_ms, since_ms);
        let doubt = |is_late| Doubt { since_ms, is_late };
        let front = &self.instances[at].front;
        let may_be_repeated = connection.has_closed && since_ms < front.repeats_until_ms;
        if (is_in_doubt || may_be_repeated)
            && since_ms > seen_ms + front.tenure.borrow().timeout_ms()
        {
            connection.doubt = Some(doubt(true));
        }
        let has_given_up = connection.has_closed && !connection.has_left;
        if has_given_up && self.instances[at].identity.is_replaceable() {
            connection.doubt.get_or_insert(doubt(false));
        }
        connection.has_left = connection.has_closed;
    }

    fn judge(&mut self, connection: &mut Connection, is_open: bool) -> WriteVerdict {
        let uptime_ms = self.uptime_ms(connection.to);
        let instance = &mut self.instances[connection.to];
        let is_judged = instance.own().is_some() && self.sabotage != Sabotage::NoDoubt;
        let Some(doubt) = connection.doubt.filter(|_| is_judged) else {
            return WriteVerdict::Run;
        };
        let front = &mut instance.front;
        let verdict = front
            .tenure
            .get_mut()
            .judge(doubt, connection.has_left, uptime_ms);
        front.wants_check |= verdict == WriteVerdict::Wait;
        match verdict {
            WriteVerdict::Run if !is_open => WriteVerdict::Wait,
            WriteVerdict::Run => {
                connection.doubt = None;
                WriteVerdict::Run
            }
            other => other,
        }
    }

    /// `TANDEM DISCONNECT`: closes the connections of all clients, between two commands.
    pub(crate) fn disconnect(&mut self, at: usize) {
        let due_ms = self.packet_due();
        for connection in self.network.open.values_mut() {
            let is_between = connection.input.is_none() && connection.output.is_none();
            if connection.to == at && connection.state == State::Served && is_between {
                connection.state = State::Closed;
                connection.replies.send(Packet::Close, due_ms);
            }
        }
    }
}
