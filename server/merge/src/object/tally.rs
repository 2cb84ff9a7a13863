//! Remembers how many fields of a hash have expired, so that commands need not check each one while it waits for its
//! removal (merge-model.md, rule 20).
//!
//! The tally is a cache, and is never stored. A read moves it to the reader's time, which checks the fields that have
//! expired since the last read. An effect on one field corrects it, and other changes to the content discard it.

use super::fields::{schedule_name, scheduled};
use super::general::Writer;
use super::table::Table;
use super::tally_slot::Tally;
use super::{Object, Repr};
use crate::codec::DecodeError;
use crate::collection::leaf::Pair;
use crate::effect::{CellId, Effect, Kind};
use crate::hidden::NOTHING;
use crate::origin::Origins;
use crate::position::Side;
use crate::rivals::Rivals;
use crate::stamp::{NEVER, Stamp};
use std::borrow::Cow;

/// Most due entries of a schedule that a command checks one by one.
const UNTALLIED_MAX: usize = 32;
/// Number of expired fields per live one from which the live ones are listed.
const LISTED_RATIO_MIN: usize = 2;

impl Tally {
    /// Moves to another time. It can be an earlier one, because each command reads the clock before it locks the key.
    fn move_to(&mut self, now: Stamp, hash: &Object, origins: &Origins) {
        let is_forward = now > self.now;
        let from = hash.due_count(self.now.min(now));
        let to = hash.due_count(self.now.max(now));
        self.now = now;
        for (at, field) in hash.schedule(from..to) {
            if hash.field_deadline(field, 0, origins) == Some(at) {
                self.recount(!is_forward, is_forward);
                self.list(field, !is_forward, origins);
            }
        }
    }

    /// Whether a field counts as expired. Within a record, its expiry can be ahead of the schedule or behind it.
    fn counts(&self, hash: &Object, field: &[u8], origins: &Origins) -> bool {
        let deadline = hash.field_deadline(field, 0, origins).unwrap_or(NEVER);
        deadline < self.now && hash.has_entry(&schedule_name(deadline, field), origins)
    }

    fn recount(&mut self, was_expired: bool, is_expired: bool) {
        let change = isize::from(is_expired) - isize::from(was_expired);
        self.expired_count = self.expired_count.saturating_add_signed(change);
    }

    fn list(&mut self, field: &[u8], is_live: bool, origins: &Origins) {
        if let Some(live) = &mut self.live {
            live.set_view(field, is_live.then_some(&[][..]), origins);
            if live.len() > self.expired_count {
                self.live = None;
            }
        }
    }

    /// Returns the names of the live fields, if they are a minority.
    fn live_names(&mut self, hash: &Object, origins: &Origins) -> Option<Table> {
        let stored = hash.table(Kind::Hash)?.shown();
        let live_count = stored.len().saturating_sub(self.expired_count);
        if self.live.is_none() && self.expired_count >= live_count * LISTED_RATIO_MIN {
            let mut live = Table::new(Kind::Hash);
            stored.visit(0..usize::MAX, Side::Left, &mut |row| {
                if !hash.has_expired(Kind::Hash, row.name, self.now, origins) {
                    live.set_view(row.name, Some(&[]), origins);
                }
                live.len() < live_count
            });
            self.live = Some(live);
        }
        self.live.clone()
    }
}

/// The fields whose expiry or existence an effect can change.
#[derive(Clone, Copy)]
enum Reach<'a> {
    None,
    One(&'a [u8]),
    Any,
}

impl<'a> Reach<'a> {
    fn of(effect: &Effect<'a>) -> Self {
        let cell = match *effect {
            Effect::Put { cell, .. } | Effect::Remove { cell, .. } => cell,
            Effect::Add { kind, element, .. } => CellId::Element(kind, element),
            _ => return Self::Any,
        };
        match cell {
            CellId::Element(Kind::Hash, field) => Self::One(field),
            CellId::Element(Kind::FieldExpiry, name @ [0, ..]) => Self::One(scheduled(name).1),
            _ => cell.expiring_field().map_or(Self::None, Self::One),
        }
    }
}

impl Object {
    /// Returns the number of elements of a type that have [`expired`](Self::expired).
    pub(crate) fn expired_count(&self, kind: Kind, now: Stamp, origins: &Origins) -> usize {
        if self.needs_tally(kind, now) {
            self.read_tally(now, origins, |tally| tally.expired_count)
        } else {
            self.expired(kind, now, origins).count()
        }
    }

    /// Returns the visible fields of a hash with their values, if most of its fields have expired.
    #[inline]
    pub(super) fn few_live_fields(
        &self,
        kind: Kind,
        now: Stamp,
        origins: &Origins,
    ) -> Option<Vec<Pair<'_>>> {
        let Cow::Owned(live) = self.candidates(kind, now, origins)? else {
            return None;
        };
        let stored = self.table(kind)?;
        let names = live.shown().iter();
        let rows = names.filter_map(|row| stored.find(row.name, origins));
        Some(rows.map(|row| (row.name, row.value)).collect())
    }

    /// If many fields have expired, returns the names of the live ones, or all stored fields if a third of them live.
    #[inline]
    pub(crate) fn candidates(
        &self,
        kind: Kind,
        now: Stamp,
        origins: &Origins,
    ) -> Option<Cow<'_, Table>> {
        if !self.needs_tally(kind, now) {
            return None;
        }
        match self.read_tally(now, origins, |tally| tally.live_names(self, origins)) {
            Some(live) => Some(Cow::Owned(live)),
            None => self.table(kind).map(Cow::Borrowed),
        }
    }

    #[inline]
    fn needs_tally(&self, kind: Kind, now: Stamp) -> bool {
        kind == Kind::Hash
            && self.has_more_due_than(UNTALLIED_MAX, now)
            && self.hidden(now).is_nothing()
    }

    #[cold]
    fn read_tally<T>(
        &self,
        now: Stamp,
        origins: &Origins,
        read: impl FnOnce(&mut Tally) -> T,
    ) -> T {
        let general = self.general();
        let mut slot = general.tally.lock();
        let failures = self.read_failures();
        let mut tally = slot.take().unwrap_or_default();
        tally.move_to(now, self, origins);
        let result = read(&mut tally);
        if self.read_failures() == failures {
            *slot = Some(tally);
        }
        result
    }

    /// Returns a number that changes when a page cannot be read. Such a page appears empty, which spoils a tally.
    fn read_failures(&self) -> usize {
        let tables = [Kind::Hash, Kind::FieldExpiry].map(|kind| self.table(kind));
        let tables = tables.into_iter().flatten();
        tables.map(|table| table.shown().read_failures()).sum()
    }

    #[inline]
    fn tally_mut(&mut self) -> Option<&mut Option<Box<Tally>>> {
        match &mut self.0 {
            Repr::General(general) => Some(general.tally.get_mut()),
            Repr::Inline(_) => None,
        }
    }

    /// Applies an effect to a collection, and corrects its tally if it has one.
    #[inline]
    pub(super) fn apply_and_tally(
        &mut self,
        effect: &Effect<'_>,
        from: Writer<'_>,
        origins: &Origins,
    ) -> Result<Rivals, DecodeError> {
        match self.tally_mut().and_then(Option::take) {
            Some(tally) => self.apply_with(tally, effect, from, origins),
            None => self.apply_to_collection(effect, from, origins),
        }
    }

    #[cold]
    fn apply_with(
        &mut self,
        mut tally: Box<Tally>,
        effect: &Effect<'_>,
        from: Writer<'_>,
        origins: &Origins,
    ) -> Result<Rivals, DecodeError> {
        let failures = self.read_failures();
        let rivals = match Reach::of(effect) {
            Reach::Any => return self.apply_to_collection(effect, from, origins),
            Reach::None => self.apply_to_collection(effect, from, origins)?,
            Reach::One(field) => {
                let was_expired = tally.counts(self, field, origins);
                let rivals = self.apply_to_collection(effect, from, origins)?;
                let is_expired = tally.counts(self, field, origins);
                let is_stored = self.cell(Kind::Hash, field, origins).is_visible(&NOTHING);
                tally.recount(was_expired, is_expired);
                tally.list(field, is_stored && !is_expired, origins);
                rivals
            }
        };
        if self.has_more_due_than(UNTALLIED_MAX, tally.now)
            && self.read_failures() == failures
            && let Some(slot) = self.tally_mut()
        {
            *slot = Some(tally);
        }
        Ok(rivals)
    }
}
