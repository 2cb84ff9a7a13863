//! Replies that wait for a majority, in quorum mode.
//!
//! ```text
//! output   │ sent │ may be sent │ waits for barrier 1 │ waits for barrier 2 │ new │
//!                               ▲ parts[0]            ▲ parts[1]            ▲ judged
//! ```

use crate::state::server::Server;
use crate::state::turn::Turn;
use std::collections::VecDeque;
use std::sync::Arc;
use tandem_instance::base::inbox::Inbox;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::identity::StoredRole;
use tandem_instance::patience::{Patience, Stake};
use tandem_link::quorum::{Barrier, Gate, Passage};

/// Number of parts of one output, above which the last one grows. Each part holds a barrier in memory.
const PARTS_MAX: usize = 64;

/// Replaces the replies to commands that have changed nothing. The connection is closed after it.
const UNCONFIRMED: &[u8] =
    b"-MASTERDOWN no majority of the group has confirmed the reply; the command changed nothing, so try again\r\n";

/// Replaces the replies that include a write which no majority has confirmed. The connection is closed after it.
const UNCERTAIN: &[u8] =
    b"-UNCERTAIN no majority of the group has confirmed the command; a write may or may not take effect\r\n";

/// Replaces the replies to writes that do not fit into the log, even with the reserve.
pub(super) const UNSAVED: &[u8] = b"-UNCERTAIN no space left on the log's device; the write takes effect if there is space before a restart\r\n";

/// Replies that wait for the same barrier.
#[derive(Debug)]
struct Part {
    /// Offset in the output.
    start: usize,
    barrier: Arc<Barrier>,
    stake: Stake,
}

/// The replies that were added to an output since it was last judged.
#[derive(Debug, Clone, Copy)]
pub(super) struct NewReplies {
    /// Length of the output.
    pub(super) end: usize,
    /// The generation in which the first command that showed data began.
    pub(super) shown: Option<u64>,
    /// Whether that data may be uncommitted. Otherwise the replies wait only for the lease.
    pub(super) needs_commit: bool,
    pub(super) stake: Stake,
}

/// The decision never to send the rest of an output, and to close its connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Dropped {
    pub(super) offset: usize,
    /// The error that is sent instead, which may be empty.
    pub(super) error: &'static [u8],
}

impl Dropped {
    fn new(offset: usize, patience: Patience, stake: Stake) -> Self {
        let error = match (patience, stake) {
            (Patience::Long, _) | (_, Stake::SideEffect) => b"",
            (Patience::Limited(_), Stake::Nothing) => UNCONFIRMED,
            (Patience::Limited(_), Stake::Write) => UNCERTAIN,
        };
        Self { offset, error }
    }
}

/// The parts of a connection's output that must not be sent yet.
#[derive(Debug, Default)]
pub(crate) struct Withheld {
    /// Oldest first.
    parts: VecDeque<Part>,
    /// Length of the output when it was last judged.
    judged: usize,
}

impl Withheld {
    /// Returns the offset of the first byte that waits.
    #[inline]
    pub(super) fn start(&self) -> Option<usize> {
        self.parts.front().map(|part| part.start)
    }

    /// Returns the offset of the output that was added since it was last judged.
    #[inline]
    pub(super) fn new_from(&self) -> usize {
        self.judged
    }

    /// Notes that this many bytes were removed from the front of the output.
    pub(super) fn shift(&mut self, count: usize) {
        self.judged = self.judged.saturating_sub(count);
        for part in &mut self.parts {
            part.start -= count;
        }
    }

    /// Returns the greatest stake of the parts.
    fn stake(&self) -> Stake {
        let stakes = self.parts.iter().map(|part| part.stake);
        stakes.max().unwrap_or_default()
    }

    fn is_full(&self) -> bool {
        self.parts.len() >= PARTS_MAX
    }

    /// Adds a part. If it takes the place of the last one, its barrier must include all data so far.
    fn push(&mut self, part: Part) {
        let is_full = self.is_full();
        match self.parts.back_mut() {
            Some(last) if is_full => {
                last.barrier = part.barrier;
                last.stake = last.stake.max(part.stake);
            }
            _ => self.parts.push_back(part),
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
#[derive(Debug)]
pub(super) struct Barriers {
    inbox: Arc<Inbox>,
    /// Whether a reply of this turn or an earlier one still waits.
    is_waiting: bool,
    /// The barrier after the commands of this turn, once a reply has needed it.
    current: Option<Arc<Barrier>>,
    /// The same for the replies that need only the lease.
    of_lease: Option<Arc<Barrier>>,
    /// A barrier that is late. A primary runs only reads until it opens, because other replies would wait too.
    stuck: Option<Arc<Barrier>>,
}

impl Barriers {
    pub(super) fn new(server: &Server, inbox: &Arc<Inbox>) -> Self {
        server.instance.logs.enrol_worker(Arc::clone(inbox));
        Self {
            inbox: Arc::clone(inbox),
            is_waiting: false,
            current: None,
            of_lease: None,
            stuck: None,
        }
    }

    /// Whether replies wait for a majority. Valid from the end of a turn until the next one begins.
    #[inline]
    pub(super) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Whether replies of this very turn may wait for a majority.
    #[inline]
    pub(super) fn has_begun_waiting(&self) -> bool {
        self.is_waiting && self.current.is_some()
    }

    #[inline]
    pub(super) fn begin_turn(&mut self, server: &Server, turn: &mut Turn) {
        let (quorum, store) = (&server.instance.quorum, &server.instance.store);
        (self.current, self.of_lease) = (None, None);
        self.is_waiting = false;
        self.stuck
            .take_if(|it| it.passage(quorum, store) != Passage::Pending);
        if self.stuck.is_some() {
            turn.quorum.gate = Gate::Shut;
        }
        if turn.quorum.gate != Gate::Shut {
            return;
        }
        if server.instance.meta().role != StoredRole::Writer {
            // A replica refuses a write at once, and can still show committed keys.
            turn.quorum.gate = Gate::Open;
        } else if turn.quorum.patience == Patience::Long {
            turn.quorum.gate = Gate::Waiting;
        }
    }

    /// Withholds the new replies of a connection if necessary, and releases what is committed. Must follow all commands
    /// of the turn.
    #[inline]
    pub(super) fn judge(
        &mut self,
        server: &Server,
        turn: &Turn,
        withheld: &mut Withheld,
        new: NewReplies,
    ) -> Result<(), Dropped> {
        let start = std::mem::replace(&mut withheld.judged, new.end);
        let (quorum, store) = (&server.instance.quorum, &server.instance.store);
        let view = &turn.quorum;
        if let Some(generation) = new.shown.filter(|_| start < new.end) {
            if generation != quorum.generation() {
                let offset = withheld.start().unwrap_or(start);
                let stake = withheld.stake().max(new.stake);
                return Err(Dropped::new(offset, server.instance.patience(), stake));
            }
            if quorum.is_member() {
                let barrier = if new.needs_commit || withheld.is_full() {
                    let begin = || Arc::new(Barrier::new(store, view.generation, uptime_ms()));
                    self.current.get_or_insert_with(begin)
                } else {
                    let begin = || Arc::new(Barrier::of_lease(view.generation, uptime_ms()));
                    self.of_lease.get_or_insert_with(begin)
                };
                withheld.push(Part {
                    start,
                    barrier: Arc::clone(barrier),
                    stake: new.stake,
                });
            }
        }
        if !withheld.parts.is_empty() {
            self.inbox.await_commit();
        }
        while let Some(Part { start, barrier, .. }) = withheld.parts.front() {
            let passage = barrier.passage(quorum, store);
            if passage == Passage::Open {
                withheld.parts.pop_front();
                continue;
            }
            if passage == Passage::Pending {
                let since_ms = barrier.at_ms().max(quorum.progress_ms());
                let is_late = view.uptime_ms >= since_ms + view.patience.loss_ms();
                if is_late {
                    self.stuck.get_or_insert_with(|| Arc::clone(barrier));
                }
                // A replica cannot tell when it will have a primary again, and its client can ask another instance.
                let is_in_vain = self.stuck.is_some() && !server.instance.role.is_primary();
                if is_in_vain && withheld.stake() == Stake::Nothing {
                    return Err(Dropped {
                        offset: *start,
                        error: UNCONFIRMED,
                    });
                }
                if !is_late {
                    break;
                }
                if !view.is_overdue(since_ms, withheld.stake()) {
                    break;
                }
            }
            return Err(Dropped::new(*start, view.patience, withheld.stake()));
        }
        self.is_waiting |= !withheld.parts.is_empty();
        Ok(())
    }
}
