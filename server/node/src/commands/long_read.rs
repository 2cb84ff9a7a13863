//! Runs a command that may read much of a database. It begins on the I/O thread, where most of them end. If it takes
//! too long there, it starts again on another thread, and only its own client waits.

use super::context::Context;
use super::flow::Flow;
use super::resolve::refuse_or_redirect;
use super::step::Step;
use crate::state::read_slots::Extent;
use crate::state::server::Server;
use crate::state::session::Session;
use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::base::inbox::Message;
use tandem_merge::Stamp;
use tandem_proto::reply::Reply;
use tandem_store::StoreError;
use tandem_store::cells::GoesOn;

/// Time that all such commands together may take of one turn of an I/O thread.
const INLINE_TIME_MAX: Duration = Duration::from_millis(2);
/// Interval at which the other thread yields its core, and checks whether the client is still there.
const CHECK_PERIOD: Duration = Duration::from_millis(1);

/// One attempt at a command.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub(super) server: &'a Server,
    pub(super) session: &'a Session,
    pub(super) args: &'a [&'a [u8]],
    pub(super) now: Stamp,
    pub(super) goes_on: GoesOn<'a>,
}

/// A command without side effects.
#[derive(Clone, Copy)]
pub(super) struct LongRead {
    pub(super) extent: Extent,
    pub(super) answer: fn(Attempt<'_>, &mut Reply<'_>) -> Result<(), StoreError>,
}

impl LongRead {
    pub(super) fn run(
        self,
        context: &mut Context<'_>,
        step: Step<'_>,
        reply: &mut Reply<'_>,
    ) -> Result<Flow, StoreError> {
        let server = context.server;
        let session = &*context.session;
        let turn = &mut *context.turn;
        let args = step.args;
        let start = reply.written().len();
        let begun = Instant::now();
        let time_left = INLINE_TIME_MAX.saturating_sub(turn.timing.long_reads);
        let attempt = Attempt {
            server,
            session,
            args,
            now: turn.now,
            goes_on: &|| begun.elapsed() < time_left,
        };
        let outcome = (self.answer)(attempt, reply);
        turn.timing.long_reads += begun.elapsed();
        if !matches!(outcome, Err(StoreError::Interrupted)) {
            return outcome.map(|()| Flow::Next);
        }
        reply.rewind(start);
        let deferred = Deferred {
            read: self,
            server: Arc::clone(server),
            session: session.clone_for_background(),
            words: args.iter().map(|word| word.to_vec()).collect(),
            reply_bytes_max: reply.bytes_left(),
            is_logged_as_slow: turn.timing.clock.elapsed() >= turn.limits.slow,
        };
        Ok(Flow::Spawn(Box::pin(async move {
            let _slot = deferred.server.read_slots.take(self.extent).await;
            tokio::task::block_in_place(|| deferred.answer())
        })))
    }
}

/// A command that has left its I/O thread.
struct Deferred {
    read: LongRead,
    server: Arc<Server>,
    session: Session,
    words: Vec<Vec<u8>>,
    reply_bytes_max: usize,
    /// Whether the first attempt has an entry in the slow log.
    is_logged_as_slow: bool,
}

impl Deferred {
    /// Runs the command, and returns its encoded reply.
    fn answer(&self) -> Vec<u8> {
        let Self {
            server, session, ..
        } = self;
        let args: Vec<&[u8]> = self.words.iter().map(Vec::as_slice).collect();
        let begun = Instant::now();
        let checked = Cell::new(begun);
        let goes_on = || {
            if checked.get().elapsed() < CHECK_PERIOD {
                return true;
            }
            std::thread::yield_now();
            checked.set(Instant::now());
            server.clients.is_here(session.id) && !server.upkeep.is_stopped()
        };
        let attempt = Attempt {
            server,
            session,
            args: &args,
            now: server.instance.clock.now(),
            goes_on: &goes_on,
        };
        let mut bytes = Vec::new();
        let mut reply = Reply::new(&mut bytes, session.protocol).bounded(self.reply_bytes_max);
        match (self.read.answer)(attempt, &mut reply) {
            Ok(()) => {}
            Err(StoreError::Interrupted) => return Vec::new(),
            Err(error) => {
                reply.rewind(0);
                refuse_or_redirect(server, Some(session), &error, &mut reply);
            }
        }
        if reply.is_cut() {
            tracing::warn!(
                client = session.id,
                "client disconnected: its reply is too large, see `client-output-buffer-limit`"
            );
            session.inbox.send(Message::Kill(session.id));
            return Vec::new();
        }
        let logs = &server.command_logs;
        let sender = (session.peer, &session.name[..]);
        logs.large_reply.note(bytes.len() as u64, &args, sender);
        if !self.is_logged_as_slow {
            logs.slow
                .note(begun.elapsed().as_micros() as u64, &args, sender);
        }
        bytes
    }
}
