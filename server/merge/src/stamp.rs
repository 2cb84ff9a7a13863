//! Stamps and deadlines (merge-model.md, rules 11 and 15).
//!
//! A stamp is 48 bits of Unix milliseconds and 16 bits of counter. A deadline is at the end of its millisecond, so
//! one comparison tells whether content was written up to the deadline. The upper half of the counter is left to
//! generations (`generation.rs`).

/// A reading of an instance's clock: `milliseconds << 16 | counter`.
pub type Stamp = u64;

/// The deadline that `PERSIST` and a `SET` without a TTL write. It never passes, and wins over any other.
pub const NEVER: Stamp = u64::MAX;

/// Largest Unix millisecond a deadline can name.
pub const DEADLINE_MS_MAX: u64 = (1 << 48) - 2;

/// Set in the counter of a generation.
pub(crate) const GENERATION_BIT: u64 = 0x8000;

/// Whether a stamp is a generation.
#[inline]
pub(crate) fn is_generation(stamp: Stamp) -> bool {
    stamp & GENERATION_BIT != 0
}

/// Returns the first stamp of a millisecond.
#[inline]
pub fn stamp_of_ms(ms: u64) -> Stamp {
    ms << 16
}

/// Returns the deadline at the end of this Unix millisecond.
#[inline]
pub fn deadline_of_ms(ms: u64) -> Stamp {
    (ms.min(DEADLINE_MS_MAX) << 16) | 0xffff
}

/// Returns the Unix millisecond of a stamp or deadline.
#[inline]
pub fn ms_of(stamp: Stamp) -> u64 {
    stamp >> 16
}

/// Smallest clock error, in milliseconds, that is corrected at once instead of gradually.
pub const CORRECTION_MIN_MS: u64 = 2 * 60 * 60 * 1000;

/// How far stamps may run ahead of the instance's clock, in milliseconds. A larger lead means that the clock was
/// corrected, and stamps then follow it back.
const LEAD_MAX_MS: u64 = 60 * 1000;

/// Issues the stamps of one writer. They follow the instance's clock, and strictly increase unless it is corrected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Clock {
    /// The last stamp that was issued.
    pub last: Stamp,
}

impl Clock {
    /// Returns the stamp that would be issued at this time.
    #[inline]
    pub fn next(self, now: Stamp) -> Stamp {
        if self.last > now.saturating_add(stamp_of_ms(LEAD_MAX_MS)) {
            now
        } else {
            let next = now.max(self.last + 1);
            if is_generation(next) {
                stamp_of_ms(ms_of(next) + 1)
            } else {
                next
            }
        }
    }

    /// Issues the next stamp.
    #[inline]
    pub fn tick(&mut self, now: Stamp) -> Stamp {
        self.last = self.next(now);
        self.last
    }
}
