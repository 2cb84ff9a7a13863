//! Deadlines that writes repeat, and the choice between concurrent deadlines (merge-model.md, rule 11).
//!
//! A deadline names a millisecond, so its counter bits are free to say how it was written:
//!
//! ```text
//! milliseconds: 48 | 1 | 0 if repeated | fingerprint of the deadline that was last shortened, or all ones: 14
//! ```
//! A plain deadline has all of these bits set. The first one keeps a deadline above the stamps of its millisecond.

use crate::stamp::{NEVER, Stamp, ms_of};

const COUNTER: u64 = 0xffff;
/// Clear in a deadline that was raised to the stamp of its record, whose other counter bits mean nothing.
const TAGGED: u64 = 0x8000;
const REQUESTED: u64 = 0x4000;
const FINGERPRINT: u64 = 0x3fff;
/// Number of fingerprints. It is prime, so that round durations do not collide.
const FINGERPRINTS: u64 = 16_381;

/// The deadline of a key, with the way in which it was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deadline(Stamp);

impl Deadline {
    /// Reads the deadline of a TTL cell.
    #[inline]
    pub fn of(stored: Stamp) -> Self {
        if stored & TAGGED == 0 {
            Self(stored | COUNTER)
        } else {
            Self(stored)
        }
    }

    /// Whether a write of content has repeated it, so that no client has asked for a change.
    pub fn is_repeated(self) -> bool {
        self.0 & REQUESTED == 0
    }

    /// Returns the value that repeats it.
    #[inline]
    pub(crate) fn repeated(self) -> Stamp {
        self.0 & !REQUESTED
    }

    /// Returns the value with which a command sets it in place of a `former` deadline.
    pub(crate) fn replacing(self, former: Option<Self>) -> Stamp {
        let shortened = match former {
            _ if self.0 == NEVER => FINGERPRINT,
            Some(former) if self.is_before(former) => former.fingerprint(),
            Some(former) => former.shortened(),
            None => FINGERPRINT,
        };
        (self.0 & !COUNTER) | TAGGED | REQUESTED | shortened
    }

    /// Whether `other`, which was `written` concurrently, only repeats the deadline that this one has shortened.
    pub(crate) fn supersedes(self, other: Self, written: Stamp) -> bool {
        let is_shortened = self.is_before(other) && self.shortened() == other.fingerprint();
        // A command has set the longer deadline again, after it was shortened.
        let is_restored = other.shortened() == other.fingerprint();
        // Content from after this deadline outlives it, and needs the longer one.
        let is_late = written > self.0;
        other.is_repeated() && is_shortened && !is_restored && !is_late
    }

    fn is_before(self, other: Self) -> bool {
        ms_of(self.0) < ms_of(other.0)
    }

    fn fingerprint(self) -> u64 {
        ms_of(self.0) % FINGERPRINTS
    }

    fn shortened(self) -> u64 {
        self.0 & FINGERPRINT
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stamp::{deadline_of_ms, stamp_of_ms};

    fn set(ms: u64, former: Option<Deadline>) -> Deadline {
        Deadline::of(Deadline::of(deadline_of_ms(ms)).replacing(former))
    }

    fn repeat(deadline: Deadline) -> Deadline {
        Deadline::of(deadline.repeated())
    }

    #[test]
    fn plain_and_raised_deadlines_are_not_repeats_and_supersede_nothing() {
        let long = repeat(set(1000, None));
        for stored in [NEVER, deadline_of_ms(10), stamp_of_ms(10) + 1000] {
            assert!(!Deadline::of(stored).is_repeated());
            assert!(!Deadline::of(stored).supersedes(long, 1));
        }
        assert_eq!(set(2000, Some(long)).0, deadline_of_ms(2000));
        let short = set(10, Some(long));
        assert_eq!(Deadline::of(NEVER).replacing(Some(short)), NEVER);
    }

    #[test]
    fn a_shorter_deadline_supersedes_only_timely_repeats_of_the_one_that_it_replaced() {
        let long = set(1000, None);
        let short = set(10, Some(long));
        for short in [short, repeat(short), set(20, Some(short))] {
            assert!(short.supersedes(repeat(long), 1));
            assert!(!short.supersedes(repeat(long), stamp_of_ms(21)));
            assert!(!short.supersedes(long, 1));
            assert!(!short.supersedes(repeat(set(2000, Some(long))), 1));
            assert!(!short.supersedes(repeat(set(1000, Some(short))), 1));
        }
    }
}
