//! Reads the TTL cell of a key: which deadline counts, and which content has expired (merge-model.md, rule 11).

use super::counted::Counted;
use super::general::General;
use super::head::{TtlDot, TypeDot};
use super::lives::Lives;
use super::{Form, Object, Repr, packed};
use crate::deadline::{Creation, Deadline};
use crate::hidden::Hidden;
use crate::origin::Dot;
use crate::rules::{Rule, off};
use crate::stamp::{NEVER, Stamp};
use smallvec::SmallVec;

impl Object {
    /// Returns the deadline after which the key can be swept, which may be [`NEVER`], or 0 if there is none.
    #[inline]
    pub fn deadline(&self) -> Stamp {
        match self.only_deadline() {
            Some(end) if !Deadline::of(end).is_repeated() => end,
            _ => self.read_deadline(),
        }
    }

    /// Returns the deadline in the TTL cell, or 0 if there is none, if nothing can be hidden until then.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a command asks several times")]
    fn only_deadline(&self) -> Option<Stamp> {
        match self.form() {
            Form::Packed(bytes) => Some(packed::deadline(bytes)),
            Form::Small(small) => Some(small.deadline()),
            Form::General(general) => match (&general.types[..], &general.ttl[..]) {
                ([only], []) if !only.naming.is_named() => Some(0),
                ([only], [ttl]) if !only.naming.is_named() && ttl.span.is_none() => {
                    Some(ttl.deadline)
                }
                _ => None,
            },
            Form::Counted(_) => None,
        }
    }

    #[inline(never)]
    fn read_deadline(&self) -> Stamp {
        if let Form::Counted(counted) = self.form() {
            return counted.deadline();
        }
        match self.rival_lives() {
            Some(lives) => lives.last_deadline(),
            None => self.deadline_at(NEVER),
        }
    }

    /// Returns the deadline that clients see: one that has not passed and is not [`NEVER`].
    #[inline]
    pub fn visible_deadline(&self, now: Stamp) -> Option<Stamp> {
        if let Form::Counted(counted) = self.form() {
            return match counted.deadline() {
                _ if !counted.is_intact(now) => Self::head_of(counted).visible_deadline(now),
                0 | NEVER => None,
                end => Some(end),
            };
        }
        let end = match self.rival_lives() {
            Some(lives) => lives.deadline(now),
            None => self.deadline_at(now),
        };
        (end != 0 && now <= end && end < NEVER).then_some(end)
    }

    /// Returns the content that has expired at `now`, or lost.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a command asks several times")]
    pub fn hidden(&self, now: Stamp) -> Hidden {
        match self.only_deadline() {
            Some(end) if end == 0 || end >= now => Hidden::up_to(0),
            _ => self.read_hidden(now),
        }
    }

    #[inline(never)]
    fn read_hidden(&self, now: Stamp) -> Hidden {
        match self.form() {
            Form::Counted(counted) if counted.is_intact(now) => return Hidden::up_to(0),
            Form::Counted(counted) => return Self::head_of(counted).hidden(now),
            _ => {}
        }
        if let Some(lives) = self.rival_lives() {
            return lives.hidden(now);
        }
        let end = self.first_deadline();
        if end == 0 || end >= now {
            Hidden::up_to(0)
        } else {
            Hidden::up_to(self.hidden_after(end, now))
        }
    }

    #[cold]
    fn head_of(counted: Counted<'_>) -> Self {
        Self(Repr::General(Box::new(counted.head())))
    }

    #[inline]
    fn rival_lives(&self) -> Option<Box<Lives>> {
        match self.form() {
            Form::General(general) => general.lives(),
            Form::Packed(_) | Form::Counted(_) | Form::Small(_) => None,
        }
    }

    /// Iterates over the records that every master must have observed before the key is removed as expired.
    pub fn deadline_dots(&self) -> impl Iterator<Item = Dot> + '_ {
        let request = self.ttl_writes().max_by_key(|one| one.deadline);
        let deciding = self
            .type_writes()
            .filter(move |one| one.naming.deadline != 0 && !one.expires_by(request.as_ref()));
        self.ttl_dots().chain(deciding.map(|one| one.dot))
    }

    /// Returns the time of the latest absence, and the records of all. They stay until every master has observed them.
    pub fn absence(&self) -> (Stamp, SmallVec<Dot, 2>) {
        let latest = self
            .absences()
            .map(|one| one.stamp.max(one.naming.written))
            .max();
        (
            latest.unwrap_or(0),
            self.absences().map(|one| one.dot).collect(),
        )
    }

    /// Whether it has an absence, or nothing but content that has lost.
    pub fn is_unsettled(&self) -> bool {
        self.has_absence()
            || (self.holds_content() && !self.has_content() && !self.hidden(0).is_nothing())
    }

    /// Returns the stamp of the earliest write that has created the key, or 0 if there is none.
    pub fn created_at(&self) -> Stamp {
        self.type_writes().map(|one| one.stamp).min().unwrap_or(0)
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
            Form::Counted(_) | Form::General(_) => {
                self.ttl_writes().map(|one| one.stamp).max().unwrap_or(0)
            }
        }
    }

    /// Returns the time before which nothing expires, or 0 if nothing does. It can be that of an orphan.
    #[inline]
    pub(crate) fn first_deadline(&self) -> Stamp {
        match self.form() {
            Form::Packed(bytes) => packed::deadline(bytes),
            Form::Counted(counted) => counted.head().winning_deadline(),
            Form::Small(small) => small.deadline(),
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
    /// Returns the time up to which nothing is hidden, and the [deadline](Object::deadline). Returns `None` if content
    /// has lost, or if clients see another deadline until then.
    pub(super) fn plain_term(&self) -> Option<(Stamp, Stamp)> {
        let (first, shown, last) = match (self.lives(), self.winning_deadline()) {
            (Some(lives), _) if lives.losers().next().is_some() => return None,
            (Some(lives), _) => (
                lives.first_deadline(),
                lives.deadline(0),
                lives.last_deadline(),
            ),
            (None, 0) => (NEVER, 0, 0),
            (None, first) => (first, first, self.deadline_after(first)),
        };
        (shown == last || (shown, last) == (0, NEVER)).then_some((first, last))
    }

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

    pub(super) fn counted_ttl(&self) -> impl Iterator<Item = &TtlDot> {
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
            || (write.is_orphan(self.types.iter().copied().filter(|one| !one.is_absence()))
                && !all().any(updates))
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
