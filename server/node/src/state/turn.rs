//! State of one iteration of an I/O thread's event loop, which commands use.

use super::interpreter::Interpreter;
use super::lookup::Lookup;
use crate::notify::unblock::Answer;
use crate::stats::commands::CommandCounts;
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::base::allowance::Allowance;
use tandem_instance::patience::{Patience, Replacement, Stake};
use tandem_link::quorum::Gate;
use tandem_merge::{Concurrency, EffectWriter, Stamp};
use tandem_proto::StoredDatabase;
use tandem_store::loading::take_pinned_bytes;
use tandem_store::{Lsn, Receipt};

/// Limits of replies that wait for a client (`client-output-buffer-limit`).
#[derive(Debug, Clone, Copy)]
pub struct OutputLimits {
    /// Size at which the client is disconnected at once.
    pub hard_bytes: usize,
    /// Size at which the client is disconnected after `soft_duration`; 0 for no limit.
    pub soft_bytes: usize,
    pub soft_duration: Duration,
}

impl OutputLimits {
    const NONE: Self = Self {
        hard_bytes: usize::MAX,
        soft_bytes: 0,
        soft_duration: Duration::ZERO,
    };
}

/// Counts since the statistics of the server were last updated.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Reads that found a key.
    pub hits: u64,
    /// Reads that found no key.
    pub misses: u64,
    /// Bytes received from clients.
    pub input_bytes: u64,
    /// Bytes sent to clients.
    pub output_bytes: u64,
}

/// The state of the quorum at the start of a turn.
#[derive(Debug)]
pub struct QuorumView {
    /// Number of the role; see `Quorum::generation`.
    pub generation: u64,
    /// Whether commands on data run, in quorum mode.
    pub gate: Gate,
    /// Uptime, in quorum mode.
    pub uptime_ms: u64,
    pub patience: Patience,
    pub replacement: Replacement,
}

impl QuorumView {
    /// Whether a client has waited too long for a majority.
    pub(crate) fn is_overdue(&self, since_ms: u64, stake: Stake) -> bool {
        self.uptime_ms >= since_ms + self.patience.wait_ms(self.replacement, stake)
    }
}

/// The limits that apply during a turn.
#[derive(Debug)]
pub struct Limits {
    /// Threshold for slow commands.
    pub slow: Duration,
    /// Limits of replies for ordinary clients.
    pub output: OutputLimits,
    /// Limits of replies for clients with subscriptions.
    pub pubsub_output: OutputLimits,
    /// Largest size of an incomplete request or a queued transaction.
    pub request_bytes_max: usize,
}

/// Measures the commands of a thread.
#[derive(Debug)]
pub struct Timing {
    /// Statistics of each command in this thread.
    pub counts: Arc<CommandCounts>,
    /// Numbers of quick commands whose duration was not measured yet; see [`Turn::measure`].
    quick: SmallVec<usize, 16>,
    /// Recent average duration of a quick command.
    quick_nanos: u64,
    /// End of the last measured command.
    pub clock: Instant,
    /// Set by commands that are known to be quick.
    pub is_quick: bool,
    /// Time that reads of many keys have taken in this turn.
    pub long_reads: Duration,
}

/// State of a turn, including the databases whose log has to be written at its end.
#[derive(Debug)]
pub struct Turn {
    pub(crate) touched: SmallVec<(StoredDatabase, Lsn), 2>,
    /// Index in `touched` by the low byte of the database. An index that leads to another database is out of date.
    touched_at: [u16; 256],
    /// Replies to blocked clients, sent after the log was written.
    pub answers: Vec<Answer>,
    /// Current time, read after the requests have arrived.
    pub now: Stamp,
    /// Unix milliseconds of the wall clock, read at the same time.
    pub wall_ms: u64,
    /// Tag of the current origin; see [`Instance::writer_tag`](tandem_instance::Instance::writer_tag).
    pub writer_tag: u32,
    /// The concurrent writes that commands have to expect.
    pub concurrency: Concurrency,
    /// Buffer for the effects of a command.
    pub effects: EffectWriter,
    /// Time after which the turn counts as a stall, and runs no more writes.
    pub stalls_at: Instant,
    /// The caller and the settings that affect the results of data commands.
    pub style: tandem_execute::Style,
    /// Result of the lookup of the current command.
    pub lookup: Lookup,
    /// Random generator for commands such as `SPOP`. Not for secrets.
    pub random: fastrand::Rng,
    /// The Lua interpreter, created on first use.
    pub interpreter: Option<Interpreter>,
    pub(crate) allowance: Allowance,
    pub traffic: Traffic,
    pub quorum: QuorumView,
    pub limits: Limits,
    pub timing: Timing,
}

impl Turn {
    /// Creates the state of a turn without writes.
    pub(crate) fn new(counts: Arc<CommandCounts>) -> Self {
        Self {
            timing: Timing {
                counts,
                quick: SmallVec::new(),
                quick_nanos: 0,
                clock: Instant::now(),
                is_quick: false,
                long_reads: Duration::ZERO,
            },
            touched: SmallVec::new(),
            touched_at: [0; 256],
            answers: Vec::new(),
            now: 0,
            wall_ms: 0,
            writer_tag: 0,
            concurrency: Concurrency::Excluded,
            effects: EffectWriter::default(),
            allowance: Allowance::default(),
            traffic: Traffic::default(),
            stalls_at: Instant::now(),
            quorum: QuorumView {
                generation: 0,
                gate: Gate::Open,
                uptime_ms: 0,
                patience: Patience::Long,
                replacement: Replacement::Unlikely,
            },
            limits: Limits {
                slow: Duration::MAX,
                output: OutputLimits::NONE,
                pubsub_output: OutputLimits::NONE,
                request_bytes_max: usize::MAX,
            },
            style: tandem_execute::Style::USUAL,
            lookup: Lookup::default(),
            random: fastrand::Rng::with_seed(tandem_instance::base::random::random_u64()),
            interpreter: None,
        }
    }

    /// Notes a quick command. Several of them share one reading of the clock.
    #[inline]
    pub fn ran_quickly(&mut self, number: usize) {
        self.timing.quick.push(number);
    }

    /// Reads the clock and updates the statistics of the commands since the last reading. Quick
    /// commands get equal shares, up to their recent average. The rest of the time belongs to
    /// `ended`, and is returned.
    pub fn measure(&mut self, ended: Option<usize>) -> Duration {
        let now = Instant::now();
        let passed = now.duration_since(self.timing.clock).as_nanos() as u64;
        self.timing.clock = now;
        let quick = self.timing.quick.len() as u64;
        let mut each = passed / (quick + u64::from(ended.is_some())).max(1);
        if ended.is_some() {
            each = each.min(self.timing.quick_nanos);
        } else if quick > 0 {
            self.timing.quick_nanos = each;
        }
        for number in self.timing.quick.drain(..) {
            self.timing.counts.called(number, each);
        }
        let rest = passed - each * quick;
        if let Some(number) = ended {
            self.timing.counts.called(number, rest);
        }
        Duration::from_nanos(rest)
    }

    /// Notes a write, so that the log is written up to it at the end of the turn.
    #[inline]
    pub fn wrote(&mut self, database: StoredDatabase, receipt: &Receipt) {
        self.allowance.spend(receipt.bytes + take_pinned_bytes());
        self.touch(database, receipt.lsn);
    }

    /// Has a log written up to this LSN at the end of the turn.
    #[inline]
    pub(crate) fn touch(&mut self, database: StoredDatabase, end: Lsn) {
        let at = &mut self.touched_at[usize::from(database.0 as u8)];
        match self.touched.get_mut(usize::from(*at)) {
            Some((number, lsn)) if *number == database => *lsn = (*lsn).max(end),
            _ => {
                *at = self.touched.len() as u16;
                self.touched.push((database, end));
            }
        }
    }
}
