//! Deadlines that writes repeat, and the choice between concurrent deadlines (merge-model.md, rule 11).
//!
//! A deadline names a millisecond, so its counter bits are free to say how it was written:
//!
//! ```text
//! milliseconds: 48 | untagged | repeated | creation of the key: 8 | shortened | number of changes: 5
//! ```
//! These bits are stored inverted, so a plain deadline has all of them set. The first one keeps a deadline above the
//! stamps of its millisecond.

use crate::stamp::{Stamp, ms_of};

const COUNTER: u64 = 0xffff;
/// Clear in a deadline that was raised to the stamp of its record, whose other counter bits mean nothing.
const TAGGED: u64 = 0x8000;
const REQUESTED: u64 = 0x4000;
const CREATION_SHIFT: u32 = 6;
const SHORTENED: u64 = 0x20;
/// The count stops here. If it wrapped around, an outdated deadline could look newer than its extension.
const CHANGES_MAX: u64 = 0x1f;
/// Extensions count only up to here, so that a TTL that is refreshed all the time can still be shortened.
const EXTENSIONS_MAX: u64 = 15;
/// Number of fingerprints. It is prime, so that round durations do not collide.
const CREATIONS: u64 = 251;

/// A fingerprint of the write that created a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Creation(u8);

impl Creation {
    /// Stands for every creation of the key.
    pub(crate) const ANY: Self = Self(0);

    /// Returns the fingerprint of a type cell with this stamp.
    pub(crate) fn at(stamp: Stamp) -> Self {
        let time = ms_of(stamp) + (stamp & COUNTER);
        Self((time % CREATIONS) as u8 + 1)
    }

    /// Whether a deadline that names this creation applies to `other`.
    pub(crate) fn includes(self, other: Self) -> bool {
        self == Self::ANY || self == other
    }
}

/// A summary of the changes to the TTL of a key since its creation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lineage {
    pub(crate) creation: Creation,
    /// Whether any change has shortened the TTL.
    pub(crate) is_shortened: bool,
    /// Number of changes. It is never below that of a deadline that was replaced.
    pub(crate) changes: u64,
}

impl Lineage {
    /// Reads the lineage that `PERSIST` has left in its stamp. A later stamp of its record can have displaced it.
    pub(crate) fn of_persist(stamp: Stamp) -> Self {
        let mut lineage = Deadline::of(stamp).lineage();
        if stamp & TAGGED == 0 {
            lineage.changes = CHANGES_MAX;
        }
        lineage
    }

    /// Counts a change from the deadline `former` to `new`.
    pub(crate) fn changed(mut self, former: Stamp, new: Stamp) -> Self {
        let shortens = ms_of(new) < ms_of(former);
        let limit = if shortens {
            CHANGES_MAX
        } else {
            EXTENSIONS_MAX
        };
        self.changes += u64::from(self.changes < limit);
        self.is_shortened |= shortens;
        self
    }

    /// Returns the millisecond of `time` with this lineage in its counter bits.
    pub(crate) fn tag(self, time: Stamp) -> Stamp {
        let creation = u64::from(self.creation.0) << CREATION_SHIFT;
        let shortened = if self.is_shortened { SHORTENED } else { 0 };
        (time | COUNTER) & !(creation | shortened | self.changes)
    }
}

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
    #[inline]
    pub fn is_repeated(self) -> bool {
        self.0 & REQUESTED == 0
    }

    /// Whether it is a repeat that stays when the key is created again.
    pub(crate) fn is_carried(self) -> bool {
        self.is_repeated() && self.lineage().creation == Creation::ANY
    }

    /// Returns the value that repeats it.
    #[inline]
    pub(crate) fn repeated(self) -> Stamp {
        self.0 & !REQUESTED
    }

    pub(crate) fn lineage(self) -> Lineage {
        let bits = !self.0;
        Lineage {
            creation: Creation((bits >> CREATION_SHIFT) as u8),
            is_shortened: bits & SHORTENED != 0,
            changes: bits & CHANGES_MAX,
        }
    }

    /// Whether `other`, which was written concurrently, only repeats a deadline from before this one was shortened.
    pub(crate) fn supersedes(self, other: Self) -> bool {
        let mine = self.lineage();
        let theirs = other.lineage();
        let is_uncounted = mine.changes == CHANGES_MAX && !self.is_repeated();
        let is_newer = mine.changes > theirs.changes || is_uncounted;
        let is_shorter = mine.is_shortened && ms_of(self.0) < ms_of(other.0);
        other.is_repeated() && theirs.creation.includes(mine.creation) && is_shorter && is_newer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stamp::{NEVER, deadline_of_ms, stamp_of_ms};

    fn change(former: Deadline, ms: u64) -> Deadline {
        let new = deadline_of_ms(ms);
        Deadline::of(former.lineage().changed(former.0, new).tag(new))
    }

    fn repeat(deadline: Deadline) -> Deadline {
        Deadline::of(deadline.repeated())
    }

    #[test]
    fn plain_and_raised_deadlines_are_not_repeats_and_supersede_nothing() {
        let long = repeat(Deadline::of(deadline_of_ms(1000)));
        for stored in [NEVER, deadline_of_ms(10), stamp_of_ms(10) + 1000] {
            assert!(!Deadline::of(stored).is_repeated());
            assert!(!Deadline::of(stored).supersedes(long));
        }
    }

    #[test]
    fn a_deadline_supersedes_the_repeats_of_its_predecessors_but_never_of_its_successors() {
        let mut chain = vec![Deadline::of(deadline_of_ms(500))];
        for step in 0..200 {
            let new = change(chain[chain.len() - 1], 100 + step * 617 % 1000);
            for old in &chain {
                assert_eq!(new.supersedes(repeat(*old)), ms_of(new.0) < ms_of(old.0));
                assert!(!new.supersedes(*old));
                assert!(!repeat(*old).supersedes(repeat(new)));
            }
            chain.push(new);
        }
    }
}
