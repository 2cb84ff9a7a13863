//! Replies that wait for a majority, in quorum mode.
//!
//! ```text
//! output   │ sent │ may be sent │ waits for barrier 1 │ waits for barrier 2 │ new │
//!                               ▲ parts[0]            ▲ parts[1]            ▲ judged
//! ```

use crate::base::machine::uptime_ms;
use crate::state::server::Server;
use crate::state::turn::Turn;
use std::collections::VecDeque;
use std::sync::Arc;
use tandem_link::quorum::{Barrier, Gate, Passage};

/// Replaces the replies that no majority has confirmed. The connection is closed after it.
pub(super) const UNCERTAIN: &[u8] =
    b"-UNCERTAIN no majority of the group has confirmed the command; a write may or may not take effect\r\n";

/// Replaces the replies to writes that do not fit into the log, even with the reserve.
pub(super) const UNSAVED: &[u8] = b"-UNCERTAIN no space left on the log's device; the write takes effect if there is space before a restart\r\n";

/// The parts of a connection's output that must not be sent yet.
#[derive(Debug, Default)]
pub(crate) struct Withheld {
    /// Offset at which each part begins, oldest first.
    parts: VecDeque<(usize, Arc<Barrier>)>,
    /// Length of the output when it was last judged.
    judged: usize,
}

impl Withheld {
    /// Returns the offset of the first byte that waits.
    #[inline]
    pub(super) fn start(&self) -> Option<usize> {
        self.parts.front().map(|(start, _)| *start)
    }

    /// Returns the offset of the output that was added since it was last judged.
    #[inline]
    pub(super) fn new_from(&self) -> usize {
        self.judged
    }

    /// Notes that this many bytes were removed from the front of the output.
    pub(super) fn shift(&mut self, count: usize) {
        self.judged = self.judged.saturating_sub(count);
        for (start, _) in &mut self.parts {
            *start -= count;
        }
    }

    /// Forgets all parts. The output has this length, and all of it may be sent.
    #[inline]
    pub(super) fn reset(&mut self, length: usize) {
        self.parts.clear();
        self.judged = length;
    }
}

/// The barriers of one worker.
#[derive(Debug, Default)]
pub(super) struct Barriers {
    /// The barrier after the commands of this turn, once a reply has needed it.
    current: Option<Arc<Barrier>>,
    /// A barrier that has timed out. New commands are refused until it opens, because their replies would wait too.
    stuck: Option<Arc<Barrier>>,
}

impl Barriers {
    #[inline]
    pub(super) fn begin_turn(&mut self, server: &Server, turn: &mut Turn) {
        let (quorum, store) = (&server.instance.quorum, &server.instance.store);
        self.current = None;
        self.stuck
            .take_if(|it| it.passage(quorum, store) != Passage::Pending);
        if self.stuck.is_some() {
            turn.quorum.gate = Gate::Shut;
        }
    }

    /// Withholds the new output of a connection if necessary, and releases what is committed. Must follow all commands
    /// of the turn. `shown` is the generation in which the first command that showed data began. An error is the offset
    /// from which the output must never be sent.
    #[inline]
    pub(super) fn judge(
        &mut self,
        server: &Server,
        turn: &Turn,
        withheld: &mut Withheld,
        length: usize,
        shown: Option<u64>,
    ) -> Result<(), usize> {
        let start = std::mem::replace(&mut withheld.judged, length);
        let (quorum, store) = (&server.instance.quorum, &server.instance.store);
        if let Some(generation) = shown.filter(|_| start < length) {
            if generation != quorum.generation() {
                return Err(withheld.start().unwrap_or(start));
            }
            if quorum.is_member() {
                let begin = || Arc::new(Barrier::new(store, turn.quorum.generation, uptime_ms()));
                let barrier = self.current.get_or_insert_with(begin);
                withheld.parts.push_back((start, Arc::clone(barrier)));
            }
        }
        if !withheld.parts.is_empty() {
            server.instance.logs.await_commit();
        }
        while let Some((start, barrier)) = withheld.parts.front() {
            match barrier.passage(quorum, store) {
                Passage::Open => drop(withheld.parts.pop_front()),
                Passage::Void => return Err(*start),
                Passage::Pending
                    if turn.quorum.uptime_ms
                        < barrier.at_ms().max(quorum.progress_ms()) + turn.quorum.timeout_ms =>
                {
                    break;
                }
                Passage::Pending => {
                    self.stuck.get_or_insert_with(|| Arc::clone(barrier));
                    return Err(*start);
                }
            }
        }
        Ok(())
    }
}
