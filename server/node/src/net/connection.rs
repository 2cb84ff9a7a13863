//! A client connection: socket, buffers and state.

use super::input::Input;
use super::socket::ClientSocket;
use super::withheld::{NewReplies, Withheld};
use crate::commands::{Successor, Wait};
use crate::state::clients::Access;
use crate::state::server::Server;
use crate::state::session::{Login, Session};
use crate::state::turn::Turn;
use std::io::{self, Read, Write};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tandem_instance::patience::Stake;
use tandem_proto::reply::Reply;
use tandem_store::StoreError;
use tandem_store::cells::Round;

/// Size of a read. Connections that have sent more than this get a larger buffer.
const READ_BYTES: usize = 64 << 10;
/// Size up to which an incomplete request is moved to the shared buffer for the next read. The
/// connection then holds no more memory than it has sent.
const MOVED_BYTES_MAX: usize = 8 << 10;
/// Size of unsent replies above which no further commands are run.
const UNSENT_BYTES_MAX: usize = 1 << 20;

/// How long a client that has closed its end can wait for a reply. It may only have finished sending.
pub(super) const CLOSED_TIMEOUT: Duration = Duration::from_secs(1);
/// Idle time after which a client in a reserved place is disconnected.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Idle time after which a connection that should leave is closed.
const LEAVING_IDLE: Duration = Duration::from_millis(100);

/// Reason why a connection does not read input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hold {
    /// It reads input.
    Open,
    /// A command runs in another thread.
    AwaitingReply,
    /// The next command waits for the end of a pause.
    Paused,
    /// The next commands wait for their keys to be read from the disk.
    Loading,
    /// The next command is a write that waits for its share of the write rate.
    Throttled,
}

/// A client connection, owned by one worker.
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a fact of its own about the socket"
)]
pub(crate) struct Connection {
    pub socket: ClientSocket,
    pub session: Session,
    pub hold: Hold,
    /// Keys and timeout of a blocked command.
    pub wait: Option<Wait>,
    /// Number of the next commands for which the disk was read ahead.
    pub loaded: usize,
    /// The last round of reads for them, if another one has to follow.
    pub round: Option<Round>,
    /// Whether a script of the client runs on another thread.
    pub runs_script: bool,
    /// Whether to close the connection after all replies were sent.
    pub closing: bool,
    /// The task that gets the socket then.
    pub successor: Option<Successor>,
    /// Whether to close the connection as soon as it is idle, because its client should connect to
    /// another instance.
    pub leaving: bool,
    /// Whether replies wait for the log. No commands are run meanwhile.
    pub is_withheld: bool,
    /// Offset of the first of these replies.
    pub unsaved_from: usize,
    /// Whether the connection is in its worker's list of waiting connections.
    pub is_parked: bool,
    /// Uptime at which the worker last checked the connection for stalls; 0 for a new one.
    pub reviewed_ms: u64,
    input: Input,
    /// Whether `input` is the shared buffer.
    is_lent: bool,
    /// Number of bytes that the parser needs to continue.
    wanted: usize,
    pub output: Vec<u8>,
    sent: usize,
    /// The part of `output` that waits for a majority.
    pub withheld: Withheld,
    /// Bytes received and sent that were not added to the statistics yet.
    traffic: (u64, u64),
    /// Whether the kernel may have more input.
    readable: bool,
    eof: bool,
    /// Time at which the client was seen to have closed its end.
    closed_at: Option<Instant>,
    /// Time since which the replies exceed the soft limit.
    over_soft: Option<Instant>,
}

impl Connection {
    /// Creates a connection.
    pub(crate) fn new(socket: ClientSocket, session: Session) -> Self {
        Self {
            socket,
            session,
            hold: Hold::Open,
            wait: None,
            loaded: 0,
            round: None,
            runs_script: false,
            closing: false,
            successor: None,
            leaving: false,
            is_withheld: false,
            unsaved_from: 0,
            is_parked: false,
            reviewed_ms: 0,
            input: Input::default(),
            is_lent: false,
            wanted: 0,
            output: Vec::new(),
            sent: 0,
            withheld: Withheld::default(),
            traffic: (0, 0),
            readable: true,
            eof: false,
            closed_at: None,
            over_soft: None,
        }
    }

    /// Whether the connection waits for a reply, for the log or for a majority.
    pub(crate) fn is_held(&self) -> bool {
        self.hold != Hold::Open || self.is_withheld || self.withheld.start().is_some()
    }

    /// Whether a long command runs on a copy of its keys, and has yet to be committed here.
    #[inline]
    pub(crate) fn is_detached(&self) -> bool {
        self.hold == Hold::AwaitingReply && self.session.awaited.detached.is_some()
    }

    /// Whether the client has closed its end while one of its writes awaits a verdict. The connection must stay open
    /// until then, and must not provoke a reset by sending earlier replies.
    #[inline]
    pub(crate) fn awaits_verdict(&self, server: &Server) -> bool {
        self.hold == Hold::Paused
            && self.has_closed()
            && self.session.writer.doubt.is_some()
            && server.paused().is_none()
    }

    /// Applies changes of the user and writes waiting invalidations. Called between commands.
    #[inline]
    pub(crate) fn catch_up(&mut self, server: &Server) {
        let session = &mut self.session;
        session.review(server);
        self.closing |= session.user.login == Login::Revoked;
        if !session.caching.mailbox.has_pending() {
            return;
        }
        // An invalidation must not overtake the reply that it concerns.
        let is_served = self.wait.is_some() && server.frontend.blocked.get(session.id).is_none();
        if !self.runs_script && !is_served {
            let mut reply = Reply::new(&mut self.output, session.protocol);
            session
                .caching
                .mailbox
                .deliver(session.subscriptions.is_some(), &mut reply);
        }
    }

    /// Takes the next output for a follower, once the previous one was sent.
    #[inline]
    pub(crate) fn take_feed(&mut self) {
        if let Some(outlet) = &self.session.feed.outlet
            && self.unsent() == 0
        {
            self.closing |= outlet.take(&mut self.output);
        }
    }

    /// Whether output for a follower is waiting.
    #[inline]
    pub(crate) fn has_feed(&self) -> bool {
        self.session
            .feed
            .outlet
            .as_ref()
            .is_some_and(|it| it.has_news())
    }

    /// Notes that the client has closed its end. It may still read replies.
    pub(crate) fn set_closed(&mut self, now: Instant) {
        self.readable = true;
        self.closed_at.get_or_insert(now);
    }

    /// Whether the client was seen to have closed its end.
    pub(crate) fn has_closed(&self) -> bool {
        self.closed_at.is_some()
    }

    /// Puts a request in front of the input.
    pub(crate) fn prepend(&mut self, request: &[u8]) {
        self.input = Input::keep(&[request, self.input.pending()].concat());
        self.wanted = 0;
    }

    fn is_input_full(&self, bytes_max: usize) -> bool {
        self.input.pending().len() >= bytes_max
    }

    /// Whether a blocked client has closed its end, or has sent so much that this would go unnoticed. Logs the latter.
    pub(crate) fn may_be_gone(&self, bytes_max: usize) -> bool {
        let is_full = self.is_input_full(bytes_max);
        if is_full {
            let client = self.session.id;
            tracing::warn!(
                client,
                bytes_max,
                "client disconnected: too much input behind a blocking command"
            );
        }
        is_full || self.closed_at.is_some()
    }

    /// Whether the client has closed its end for at least this time while it waits for a reply.
    /// Such a client has either disconnected or only finished sending.
    pub(crate) fn is_abandoned(&self, server: &Server, after: Duration) -> bool {
        self.is_held()
            && self.closed_at.is_some_and(|at| at.elapsed() >= after)
            && !matches!(self.hold, Hold::Loading | Hold::Throttled)
            && !self.is_detached()
            && !self.awaits_verdict(server)
    }

    /// Whether the connection has been idle for too long. `timeout` is that of all clients; zero for none.
    pub(crate) fn has_timed_out(&self, timeout: Duration) -> bool {
        let (session, idle) = (&self.session, self.session.idle());
        !self.is_held()
            && session.subscriptions.is_none()
            && session.feed.outlet.is_none()
            && ((!timeout.is_zero() && idle > timeout && !session.is_monitor())
                || (self.leaving && session.transaction.is_none() && idle > LEAVING_IDLE)
                || (session.access == Access::Administrator && idle > ADMIN_TIMEOUT))
    }

    /// Whether the client awaits messages or invalidations, although a cluster has taken over.
    pub(crate) fn listens_in_vain(&self, server: &Server) -> bool {
        server.instance.succession.is_complete()
            && (self.session.subscriptions.is_some() || self.session.caching.tracking.is_some())
    }

    /// Whether the client is blocked by a command that this instance can no longer serve.
    pub(crate) fn waits_in_vain(&self, server: &Server) -> bool {
        let (instance, session) = (&server.instance, &self.session);
        let is_closed = || {
            instance
                .store
                .get(session.database)
                .is_some_and(|it| matches!(it.check_open(), Err(StoreError::Closed(_))))
        };
        let writes = || {
            server
                .frontend
                .blocked
                .get(session.id)
                .is_some_and(|it| it.spec.is_write())
        };
        self.wait.as_ref().is_some_and(|wait| {
            // No reply to a command of an earlier generation is sent, so it must not take an element.
            let is_void = session.awaited.shown != Some(instance.quorum.generation());
            if instance.succession.is_complete() || (is_void && instance.quorum.is_member()) {
                true
            } else if instance.is_writable() {
                is_closed() && writes()
            } else {
                wait.began_on_writer || writes()
            }
        })
    }

    /// Whether the waiting replies exceed their limits.
    pub(crate) fn is_over(&mut self, turn: &Turn, now: Instant) -> bool {
        let limits = match self.session.subscriptions {
            Some(_) => turn.limits.pubsub_output,
            None => turn.limits.output,
        };
        let unsent = self.unsent();
        if limits.soft_bytes == 0 || unsent <= limits.soft_bytes {
            self.over_soft = None;
        } else if now.duration_since(*self.over_soft.get_or_insert(now)) >= limits.soft_duration {
            return true;
        }
        unsent > limits.hard_bytes
    }

    /// Notes that the kernel has input.
    pub(crate) fn set_readable(&mut self) {
        self.readable = true;
        if let Some(outlet) = &self.session.feed.outlet {
            outlet.note_input();
        }
    }

    /// Whether the kernel may have more input.
    pub(crate) fn is_readable(&self) -> bool {
        self.readable && !self.eof
    }

    /// Whether input should be read now. A blocked client's input is buffered up to `bytes_max`. Otherwise its
    /// disconnection would go unnoticed behind that input, and it could still be served.
    pub(crate) fn should_read(&self, bytes_max: usize) -> bool {
        let is_wanted = if self.wait.is_some() {
            !self.is_input_full(bytes_max)
        } else {
            // Commands that have waited for the disk run first, because a failed read would discard them.
            let has_enough = self.loaded > 0 || self.is_input_full(READ_BYTES);
            self.may_run() && !(has_enough && self.worth_parsing())
        };
        self.is_readable() && is_wanted
    }

    /// Whether the client has closed its end and all its input was read.
    pub(crate) fn is_ended(&self) -> bool {
        self.eof
    }

    /// Whether commands can be run: none is pending, and there are not too many unsent replies.
    pub(crate) fn may_run(&self) -> bool {
        self.hold == Hold::Open
            && !self.is_withheld
            && !self.closing
            && self.unsent() < UNSENT_BYTES_MAX
    }

    /// Whether the client has received all replies and no further request was read.
    pub(crate) fn is_between_commands(&self) -> bool {
        self.hold == Hold::Open
            && self.session.transaction.is_none()
            && self.input.pending().is_empty()
            && !self.is_readable()
    }

    /// Returns the number of unsent bytes.
    pub(crate) fn unsent(&self) -> usize {
        self.output.len() - self.sent
    }

    /// Returns the memory that the client makes the server hold. A follower's has a bound of its own.
    #[inline]
    pub(crate) fn held_bytes(&self) -> usize {
        let queued = self.session.transaction.as_ref().map_or(0, |it| it.bytes);
        let output = self
            .session
            .feed
            .outlet
            .as_ref()
            .map_or(self.output.len(), |_| 0);
        let subscribed = self.session.subscriptions.as_ref();
        let names = (self.session).held_name_bytes(self.hold == Hold::AwaitingReply);
        self.input.size() + queued + output + names + subscribed.map_or(0, |it| it.bytes())
    }

    /// Discards all unsent replies.
    pub(crate) fn drop_replies(&mut self) {
        self.output.clear();
        self.sent = 0;
        self.withheld.reset(0);
    }

    /// Describes the replies that are not judged yet. `generation` is that of the turn.
    #[inline]
    pub(super) fn take_new_replies(&mut self, generation: u64) -> NewReplies {
        let awaited = &mut self.session.awaited;
        let mut new = NewReplies {
            end: self.output.len(),
            shown: awaited.shown,
            needs_commit: awaited.needs_commit,
            stake: awaited.stake,
        };
        if awaited.writes.has_unsent() {
            new.shown.get_or_insert(generation);
            new.needs_commit = true;
            new.stake = Stake::Write;
        }
        if self.hold != Hold::AwaitingReply {
            awaited.shown = None;
            awaited.needs_commit = false;
            awaited.stake = Stake::Nothing;
        }
        new
    }

    /// Replaces the replies from this offset on with an error, which may be empty, and closes the connection.
    pub(crate) fn give_up_replies(&mut self, offset: usize, error: &[u8]) {
        self.output.truncate(offset);
        self.output.extend_from_slice(error);
        self.withheld.reset(self.output.len());
        self.session.awaited.shown = None;
        // A reply that is still on its way is not for the client any more.
        (self.hold, self.closing) = (Hold::Open, true);
    }

    /// Returns the bytes received and sent since the last call.
    pub(crate) fn take_traffic(&mut self) -> (u64, u64) {
        std::mem::take(&mut self.traffic)
    }

    /// Uses the shared buffer for a turn, unless the connection has much input of its own.
    #[inline]
    pub(crate) fn borrow(&mut self, shared: &mut Input) {
        let held = self.input.pending().len();
        if held <= MOVED_BYTES_MAX {
            std::mem::swap(&mut self.input, shared);
            if held > 0 {
                self.input.room(held).copy_from_slice(shared.pending());
                self.input.fill(held);
            }
            *shared = Input::default();
            self.is_lent = true;
        }
    }

    /// Returns the shared buffer and copies the remaining input.
    #[inline]
    pub(crate) fn return_unused(&mut self, shared: &mut Input) {
        if self.is_lent {
            std::mem::swap(&mut self.input, shared);
            self.is_lent = false;
            self.input = Input::keep(shared.pending());
            shared.clear();
        } else if self.input.pending().len() <= MOVED_BYTES_MAX {
            self.input = Input::keep(self.input.pending());
        }
    }

    /// Reads once. A short read means that the kernel has no more input (epoll(7), edge-triggered).
    pub(crate) fn read(&mut self) -> io::Result<()> {
        let held = self.input.pending().len();
        // The buffer doubles only when it is full. Announced sizes alone do not allocate memory.
        let missing = match self.wait {
            Some(_) => held.next_power_of_two() - held,
            None => self.wanted.saturating_sub(held),
        };
        let free = self.input.size() - held;
        let room_max = if free >= READ_BYTES { free } else { held };
        let room = missing.clamp(READ_BYTES, room_max.max(READ_BYTES));
        let space = self.input.room(room);
        let result = loop {
            match self.socket.read(space) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => break other,
            }
        };
        match result {
            Ok(count) => {
                self.input.fill(count);
                self.traffic.0 += count as u64;
                let live = &self.session.live;
                live.input_bytes.fetch_add(count as u64, Relaxed);
                self.eof |= count == 0;
                // The end of the stream causes no further event, so reading continues until then.
                self.readable = count == room || self.closed_at.is_some();
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.readable = false;
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Whether the parser has enough input to continue.
    #[inline]
    pub(crate) fn worth_parsing(&self) -> bool {
        let held = self.input.pending().len();
        held > 0 && held >= self.wanted
    }

    /// Removes a processed request of this size.
    #[inline]
    pub(crate) fn consume(&mut self, count: usize) {
        self.input.consume(count);
        self.loaded = self.loaded.saturating_sub(1);
        self.wanted = 0;
    }

    /// Sets the number of bytes that the parser needs.
    pub(crate) fn want(&mut self, count: usize) {
        self.wanted = count.max(self.input.pending().len() + 1);
    }

    /// Borrows input, session and output separately, for running a command.
    #[inline]
    pub(crate) fn parts(&mut self) -> (&[u8], &mut Session, &mut Vec<u8>) {
        (self.input.pending(), &mut self.session, &mut self.output)
    }

    /// Logs that the client is disconnected because of its waiting replies.
    pub(crate) fn log_output_overflow(&self) {
        tracing::warn!(
            client = self.session.id,
            unsent_bytes = self.unsent(),
            "client disconnected: too many unread replies, see `client-output-buffer-limit`"
        );
    }

    /// Discards all unsent replies and closes the connection.
    pub(crate) fn abort(&mut self) {
        self.output = Vec::new();
        self.drop_replies();
        self.closing = true;
    }

    /// Releases sent bytes as soon as commands can run again. Otherwise a client that always has
    /// some unsent replies would keep all of them in memory.
    fn drop_sent(&mut self) {
        let unsent = self.unsent();
        if self.sent > unsent && unsent < UNSENT_BYTES_MAX {
            self.output.drain(..self.sent);
            self.withheld.shift(self.sent);
            self.sent = 0;
            self.output.shrink_to(UNSENT_BYTES_MAX);
        }
    }

    /// Sends the replies. Returns whether all were sent.
    pub(crate) fn send(&mut self) -> io::Result<bool> {
        let end = self.withheld.start().unwrap_or(self.output.len());
        while self.sent < end {
            match self.socket.write(&self.output[self.sent..end]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    self.sent += count;
                    self.traffic.1 += count as u64;
                    let live = &self.session.live;
                    live.output_bytes.fetch_add(count as u64, Relaxed);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.drop_sent();
                    return Ok(false);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        match self.socket.flush() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            other => other?,
        }
        if end < self.output.len() {
            self.drop_sent();
            return Ok(false);
        }
        self.over_soft = None;
        self.drop_replies();
        if self.output.capacity() > 1 << 20 {
            self.output = Vec::new();
        }
        Ok(true)
    }
}

/// Adds a connection to those that are checked at the end of each turn.
pub(super) fn park(parked: &mut Vec<usize>, connection: &mut Connection, index: usize) {
    if !std::mem::replace(&mut connection.is_parked, true) {
        parked.push(index);
    }
}
