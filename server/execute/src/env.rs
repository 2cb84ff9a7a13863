//! The environment of a command.

use crate::expiry::Present;
use tandem_merge::stamp::ms_of;
use tandem_merge::{Concurrency, Draft, Stamp};

/// Circumstances under which Redis gives a command another result.
#[derive(Debug, Clone, Copy)]
pub struct Style {
    /// Whether a script has called the command.
    pub is_script: bool,
    /// Most entries in one step of trimming with `~` (`stream-node-max-entries`); 0 for no limit.
    pub trim_step: usize,
    /// Most bytes in such a step (`stream-node-max-bytes`); 0 for no limit.
    pub trim_step_bytes: usize,
    /// Seconds for which a new stream recognizes an idempotent id (`stream-idmp-duration`).
    pub idempotence_seconds: u64,
    /// Number of such ids for each producer (`stream-idmp-maxsize`).
    pub idempotence_count: u64,
    /// Whether replies always have the fields that older clients refuse (`extended-replies`).
    pub has_extended_replies: bool,
}

impl Style {
    /// The style of a client's command, with the default configuration.
    pub const USUAL: Self = Self {
        is_script: false,
        trim_step: 100,
        trim_step_bytes: 4096,
        idempotence_seconds: 100,
        idempotence_count: 100,
        has_extended_replies: false,
    };
}

/// Inputs of a command other than its arguments and keys.
pub struct Env<'e> {
    /// Clock reading at which the command runs. The time of the draft decides which keys have expired. Both are equal,
    /// except for commands from the replication stream of Redis.
    pub now: Stamp,
    /// Wall clock in Unix milliseconds, for absolute times in arguments and replies.
    pub wall_ms: u64,
    /// The concurrent writes that the command has to expect.
    pub concurrency: Concurrency,
    /// Number derived from the origin of this instance, which keeps the stream ids of different writers apart. It is
    /// read only if concurrent writes are possible, and must not be 0 then.
    pub writer: u32,
    /// The caller and the settings that affect the result.
    pub style: Style,
    /// Returns 64 random bits.
    pub random: &'e mut dyn FnMut() -> u64,
}

impl Env<'_> {
    /// Returns the writer under which this instance stores its state in a stream. All that are alone share writer 0.
    #[inline]
    pub(crate) fn stream_writer(&self) -> u32 {
        if self.concurrency.numbers_stream_entries() {
            self.writer
        } else {
            0
        }
    }

    /// Like [`Self::stream_writer`], but also tells apart masters that are alone, which a duplication can merge later. Among
    /// successive writers the number repeats after 16 epochs, so that restarts do not add writers without end.
    pub(crate) fn distinct_writer(&self, draft: &Draft<'_>) -> u32 {
        match draft.origin() {
            Some(origin) if self.concurrency.has_successive_writers() => {
                origin.server_id.0.rotate_left(4) ^ (origin.epoch.0 % 16) as u32
            }
            _ => self.stream_writer(),
        }
    }

    pub(crate) fn present(&self) -> Present {
        Present {
            now_ms: ms_of(self.now),
            wall_ms: self.wall_ms,
        }
    }

    /// Returns the deadline for a Unix time in milliseconds.
    pub fn deadline_at(&self, unix_ms: i64) -> Stamp {
        self.present().deadline_at(unix_ms)
    }

    /// Returns a random number below `end`.
    pub(crate) fn below(&mut self, end: usize) -> usize {
        // Multiply-shift reduction. The bias is at most `end` / 2^64.
        ((u128::from((self.random)()) * end as u128) >> 64) as usize
    }
}

impl std::fmt::Debug for Env<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Env")
            .field("now", &self.now)
            .field("wall_ms", &self.wall_ms)
            .field("concurrency", &self.concurrency)
            .field("writer", &self.writer)
            .finish_non_exhaustive()
    }
}
