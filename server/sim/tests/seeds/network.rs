//! Connections of clients. Like TCP, they delay packets and keep their order, and lose none while both ends run.

use std::collections::{BTreeMap, VecDeque};
use tandem_link::quorum::Barrier;
use tandem_link::tenure::Doubt;

/// The machines of the clients, as an end of a connection or of a cut.
pub(crate) const CLIENTS: usize = usize::MAX - 1;

/// A write of an application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    /// `INCR` of the one counter that hands out ids.
    NextId,
    /// `SET` of a register. Each retry has a higher value.
    Set { key: u64, value: i64 },
    /// `SET` of a new counter with a TTL.
    Create { key: u64, ttl_ms: u64 },
    /// `INCR` of such a counter.
    Touch { key: u64 },
    /// `PEXPIRE` of it, beyond the end of the run.
    Extend { key: u64 },
}

/// How a request has reached the first instance on its way.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Arrival {
    /// Whether that instance had just been unreachable for the hang timeout, by its own clock.
    pub(crate) follows_absence: bool,
    /// Whether the client's close had arrived, too.
    pub(crate) has_closed: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Packet {
    Request(Request, Option<Arrival>),
    /// An integer, 0 for `OK`, or `None` for an error.
    Reply(Option<i64>),
    Close,
    /// No process has accepted the connection, or the process has ended.
    Reset,
}

/// One direction of a connection: packets with their time of arrival.
#[derive(Debug, Default)]
pub(crate) struct Pipe(pub(crate) VecDeque<(u64, Packet)>);

impl Pipe {
    pub(crate) fn send(&mut self, packet: Packet, due_ms: u64) {
        self.0.push_back((due_ms, packet));
    }

    pub(crate) fn receive(&mut self, now_ms: u64) -> Option<Packet> {
        let arrived = self.0.pop_front_if(|(due_ms, _)| *due_ms <= now_ms)?;
        Some(arrived.1)
    }
}

/// The instance's state for a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// Waits for a holder of `-rw`. Once accepted, it waits until this uptime.
    Undecided(Option<u64>),
    Served,
    /// Forwards its requests over another connection, until this uptime.
    Forwarded(ConnectionId, u64),
    /// Only relays the last replies from that connection, until this uptime.
    Flushing(ConnectionId, u64),
    Closed,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Connection {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) requests: Pipe,
    pub(crate) replies: Pipe,
    /// Whether the handshake is complete. Otherwise nothing was sent yet.
    pub(crate) is_established: bool,
    /// Whether the client has closed it.
    pub(crate) is_abandoned: bool,
    // The remaining fields belong to the instance.
    pub(crate) state: State,
    pub(crate) input: Option<(Request, Arrival)>,
    /// Whether the client's close has arrived.
    pub(crate) has_closed: bool,
    /// Whether the worker has seen that close.
    pub(crate) has_left: bool,
    pub(crate) has_written: bool,
    /// Uptime at which the worker last looked at it.
    pub(crate) reviewed_ms: u64,
    pub(crate) doubt: Option<Doubt>,
    /// A reply that waits for the log.
    pub(crate) output: Option<Packet>,
    /// What that reply also waits for in quorum mode.
    pub(crate) barrier: Option<Barrier>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConnectionId(u64);

#[derive(Debug, Default)]
pub(crate) struct Network {
    pub(crate) open: BTreeMap<ConnectionId, Connection>,
    last: ConnectionId,
}

impl Network {
    pub(crate) fn connect(&mut self, from: usize, to: usize) -> ConnectionId {
        self.last.0 += 1;
        let connection = Connection {
            from,
            to,
            requests: Pipe::default(),
            replies: Pipe::default(),
            is_established: false,
            is_abandoned: false,
            state: State::Undecided(None),
            input: None,
            has_closed: false,
            has_left: false,
            has_written: false,
            reviewed_ms: 0,
            doubt: None,
            output: None,
            barrier: None,
        };
        self.open.insert(self.last, connection);
        self.last
    }

    pub(crate) fn send(&mut self, id: ConnectionId, packet: Packet, due_ms: u64) {
        if let Some(connection) = self.open.get_mut(&id) {
            connection.requests.send(packet, due_ms);
        }
    }

    pub(crate) fn receive(&mut self, id: ConnectionId, now_ms: u64) -> Option<Packet> {
        self.open.get_mut(&id)?.replies.receive(now_ms)
    }

    /// Closes the client's end. Its requests stay on their way.
    pub(crate) fn abandon(&mut self, id: ConnectionId, due_ms: u64) {
        self.send(id, Packet::Close, due_ms);
        if let Some(connection) = self.open.get_mut(&id) {
            connection.is_abandoned = true;
        }
    }

    /// Closes an instance's end of all its connections.
    pub(crate) fn close(&mut self, at: usize, due_ms: u64) {
        for connection in self.open.values_mut().filter(|one| one.to == at) {
            connection.replies.send(Packet::Close, due_ms);
        }
    }

    /// Ends the connections of a process that has ended. A machine without power sends no reset.
    pub(crate) fn end(&mut self, at: usize, reset_ms: Option<u64>) {
        for connection in self.open.values_mut() {
            if connection.to == at {
                connection.state = State::Closed;
                let due_ms = reset_ms.unwrap_or(u64::MAX);
                connection.replies.send(Packet::Reset, due_ms);
            }
            if connection.from == at {
                connection.is_abandoned = true;
                connection.requests.0.clear();
                connection.requests.send(Packet::Close, 0);
            }
        }
    }
}
