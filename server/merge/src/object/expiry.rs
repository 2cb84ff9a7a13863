//! Reads the TTL cell of a key: which deadline counts, and which content has expired (merge-model.md, rule 11).

use super::general::{General, TtlDot, TypeDot};
use super::{Form, Object, packed};
use crate::deadline::{Creation, Deadline};
use crate::origin::Dot;
use crate::rules::{Rule, off};
use crate::stamp::{NEVER, Stamp, ms_of};

impl Object {
    /// Returns the deadline after which the key can be swept, which may be [`NEVER`], or 0 if there is none.
    #[inline]
    pub fn deadline(&self) -> Stamp {
        self.deadline_at(NEVER)
    }

    /// Returns the deadline that clients see: one that has not passed and is not [`NEVER`].
    #[inline]
    pub fn visible_deadline(&self, now: Stamp) -> Option<Stamp> {
        let end = self.deadline_at(now);
        (end != 0 && now <= end && end < NEVER).then_some(end)
    }

    /// Returns the stamp up to which content has expired at `now`, or 0 if nothing has.
    #[inline]
    pub fn hidden_upto(&self, now: Stamp) -> Stamp {
        let end = self.first_deadline();
        if end == 0 || end >= now {
            0
        } else {
            self.hidden_after(end, now)
        }
    }

    /// Returns the stamp of the earliest write that has created the key, or 0 if there is none.
    pub fn created_at(&self) -> Stamp {
        self.type_writes().map(|one| one.stamp).min().unwrap_or(0)
    }

    /// Iterates over the records that let the key live beyond the millisecond of `end`.
    pub fn renewals(&self, end: Stamp) -> impl Iterator<Item = Dot> + '_ {
        let writes = self.ttl_writes();
        let later = writes.filter(move |one| ms_of(one.deadline) > ms_of(end));
        later.map(|one| one.dot)
    }

    /// Returns the stamp up to which content has expired, given that the `first` deadline has passed.
    fn hidden_after(&self, first: Stamp, now: Stamp) -> Stamp {
        match (self.deadline(), self.form()) {
            (0, _) => 0,
            _ if off(Rule::LateContent) => NEVER - 1,
            (last, Form::General(general)) if last >= now => {
                let stamps = general.counted_ttl().map(|one| one.stamp);
                stamps.fold(first, Stamp::max)
            }
            (last, _) => last.max(self.ttl_stamp()),
        }
    }

    /// Returns the largest stamp in the TTL cell. Content that the writer of a deadline had observed expires with it,
    /// even if a faster clock has stamped it.
    pub(crate) fn ttl_stamp(&self) -> Stamp {
        match self.form() {
            Form::Packed(bytes) => packed::ttl_stamp(bytes),
            Form::Small(small) => small.ttl().map_or(0, |ttl| ttl.stamp),
            Form::General(general) => {
                let stamps = general.ttl.iter().map(|one| one.stamp);
                stamps.max().unwrap_or(0)
            }
        }
    }

    /// Returns the time before which nothing expires, or 0 if nothing does. It can be that of an orphan.
    #[inline]
    pub(crate) fn first_deadline(&self) -> Stamp {
        match self.form() {
            Form::Packed(bytes) => packed::deadline(bytes),
            Form::Small(small) => small.ttl().map_or(0, |ttl| ttl.deadline),
            Form::General(general) if general.ttl.is_empty() => 0,
            Form::General(general) => general.winning_deadline(),
        }
    }

    /// Returns the deadline that applies at `now`, or 0 if there is none.
    #[inline]
    fn deadline_at(&self, now: Stamp) -> Stamp {
        let first = self.first_deadline();
        match self.form() {
            Form::General(general) if first != 0 && first < now => general.deadline_after(first),
            Form::General(_) => first,
            _ if Deadline::of(first).is_repeated() && self.has_orphan() => 0,
            _ => first,
        }
    }

    fn has_orphan(&self) -> bool {
        self.ttl_writes()
            .any(|one| one.is_orphan(self.type_writes()))
    }
}

impl General {
    /// Returns the latest deadline that counts, or 0 if there is none.
    fn winning_deadline(&self) -> Stamp {
        self.counted_ttl()
            .map(|one| one.deadline)
            .max()
            .unwrap_or(0)
    }

    /// Returns the deadline of the content that was written after `first`: the one that its writers have repeated.
    fn deadline_after(&self, first: Stamp) -> Stamp {
        let late = self.ttl.iter().filter(|one| one.stamp > first);
        late.map(|one| one.deadline).fold(first, Stamp::max)
    }

    fn counted_ttl(&self) -> impl Iterator<Item = &TtlDot> {
        self.ttl.iter().filter(|one| !self.is_outdated(**one))
    }

    /// Whether a write only repeats a deadline that was shortened, or that ended with its key.
    fn is_outdated(&self, write: TtlDot) -> bool {
        let deadline = Deadline::of(write.deadline);
        if !deadline.is_repeated() {
            return false;
        }
        let all = || self.ttl.iter().map(|other| Deadline::of(other.deadline));
        // A command that has carried the TTL over to the new key must not undo a change to it.
        let updates = |other: Deadline| {
            other.is_carried() && other.lineage().changes < deadline.lineage().changes
        };
        all().any(|other| other.supersedes(deadline))
            || (write.is_orphan(self.types.iter().copied()) && !all().any(updates))
    }
}

impl TtlDot {
    /// Whether it repeats the deadline of a key that was removed, and created again before that deadline. `types` are
    /// the live writes of the type cells.
    pub(crate) fn is_orphan(self, types: impl Iterator<Item = TypeDot>) -> bool {
        let deadline = Deadline::of(self.deadline);
        // The counter bits of a deadline that was raised to the stamp of its record mean nothing.
        if !deadline.is_repeated() || self.deadline == self.stamp {
            return false;
        }
        let creation = deadline.lineage().creation;
        let mut is_replaced = false;
        for one in types {
            if one.dot == self.dot || creation.includes(Creation::at(one.stamp)) {
                return false;
            }
            is_replaced |= one.stamp <= self.deadline;
        }
        is_replaced
    }
}
