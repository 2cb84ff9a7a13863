//! When a key needs the sweeper, and where that puts it in the index by time.

use tandem_merge::stamp::{ms_of, stamp_of_ms};
use tandem_merge::{NEVER, Stamp, Summary};

/// A part of the index by time. A key has at most one position in each lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Keys without content or with dead contributions, which are always due. The position is the key's hash.
    Leftovers,
    /// Keys that expire, or whose fields do. The position is the millisecond, followed by 16 bits of the hash, so that
    /// keys which expire together are read in the order of the tree.
    Expiry,
}

impl Lane {
    pub(crate) const ALL: [Self; 2] = [Self::Leftovers, Self::Expiry];

    /// Returns the position below which keys are due.
    pub(crate) fn due_below(self, now: Stamp) -> u64 {
        match self {
            Self::Leftovers => u64::MAX,
            Self::Expiry => stamp_of_ms(ms_of(now)),
        }
    }
}

/// The millisecond of an object's next expiry, and in the lowest bit whether it has leftovers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Due(u64);

impl Due {
    /// The object needs no sweeping.
    pub(crate) const NEVER: Self = Self(NEVER >> 16 << 1);
    /// The object is due at any time.
    pub(crate) const ALWAYS: Self = Self(Self::NEVER.0 | 1);

    #[inline]
    pub(crate) fn of(summary: Summary) -> Self {
        Self(ms_of(summary.next_end) << 1 | u64::from(summary.has_leftovers))
    }

    /// Returns the position in a lane of the key with this hash. It is below `u64::MAX`.
    pub(crate) fn position(self, lane: Lane, hash: u64) -> Option<u64> {
        let end_ms = self.0 >> 1;
        match lane {
            Lane::Leftovers => (self.0 & 1 != 0).then_some(hash),
            Lane::Expiry => (end_ms != ms_of(NEVER)).then(|| stamp_of_ms(end_ms) | hash >> 48),
        }
    }
}

/// The positions or hashes from `start` on and below `end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Interval {
    pub(crate) start: u64,
    pub(crate) end: u64,
}

impl Interval {
    pub(crate) const ALL: Self = Self::new(0, u64::MAX);

    pub(crate) const fn new(start: u64, end: u64) -> Self {
        Self { start, end }
    }

    /// Returns the interval of one position.
    pub(crate) fn at(position: u64) -> Self {
        Self::new(position, position.saturating_add(1))
    }

    pub(crate) fn is_empty(self) -> bool {
        self.start >= self.end
    }

    /// Returns the part that is also in `other`.
    pub(crate) fn within(self, other: Self) -> Self {
        Self::new(self.start.max(other.start), self.end.min(other.end))
    }

    /// Grows until it includes `other`.
    pub(crate) fn cover(&mut self, other: Self) {
        if self.is_empty() {
            *self = other;
        } else if !other.is_empty() {
            self.start = self.start.min(other.start);
            self.end = self.end.max(other.end);
        }
    }
}

/// The positions of a stripe's keys that are due and only on disk, although the sweeper may have passed their rows.
#[derive(Debug, Default)]
pub(crate) struct Missed {
    /// The sweeper has passed no row that is due after this time.
    swept_at: Stamp,
    lanes: [Interval; 2],
}

impl Missed {
    /// Notes a key that leaves memory.
    pub(crate) fn note(&mut self, due: Due, hash: u64) {
        for lane in Lane::ALL {
            if let Some(position) = due.position(lane, hash)
                && position < lane.due_below(self.swept_at)
            {
                self.lanes[lane as usize].cover(Interval::at(position));
            }
        }
    }

    /// Notes keys whose positions are unknown.
    pub(crate) fn note_all(&mut self) {
        self.lanes = [Interval::ALL; 2];
    }

    /// Returns the positions since the last call, by lane. Must be called before the sweeper advances to `now`.
    pub(crate) fn take(&mut self, now: Stamp) -> [Interval; 2] {
        self.swept_at = now;
        std::mem::take(&mut self.lanes)
    }
}
