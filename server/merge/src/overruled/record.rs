//! The conflicts between a record and the stored writes that it has not observed.

use super::contest::{Contest, only_element, typed};
use super::found::Found;
use super::text;
use crate::cell::{Sibling, rank};
use crate::context::Context;
use crate::effect::{CellId, Effect, Kind};
use crate::hidden::NOTHING;
use crate::object::fields::{is_marker_time, scheduled};
use crate::object::{Object, TypeDot};
use crate::origin::{Dot, Origins};
use crate::position;
use crate::stamp::Stamp;
use crate::vv::VersionVector;
use std::collections::BTreeSet;

/// A record that is being applied.
#[derive(Debug, Clone, Copy)]
pub struct Arrival<'a> {
    /// Its dot.
    pub dot: Dot,
    /// Its stamp.
    pub stamp: Stamp,
    /// Its context.
    pub context: Context<'a>,
    /// In a replay, the records so far. The objects may have later writes, which can have observed this record.
    pub replayed: Option<&'a VersionVector>,
}

impl Arrival<'_> {
    #[inline]
    pub(super) fn is_concurrent(&self, dot: Dot) -> bool {
        dot.origin != self.dot.origin
            && !self.context.covers(dot)
            && self.replayed.is_none_or(|held| held.covers(dot))
    }

    /// Whether one of two writes belongs to the record, and the other is concurrent with it.
    fn are_rivals(&self, one: Dot, other: Dot) -> bool {
        (one == self.dot && self.is_concurrent(other))
            || (other == self.dot && self.is_concurrent(one))
    }

    fn writing<'v>(&self, value: &'v [u8]) -> Sibling<'v> {
        Sibling {
            dot: self.dot,
            stamp: self.stamp,
            value,
        }
    }
}

/// A record, and an object that may have concurrent writes.
pub(super) struct Meeting<'a> {
    record: Arrival<'a>,
    object: &'a Object,
    contest: Contest<'a>,
}

impl<'a> Meeting<'a> {
    pub(super) fn new(
        record: Arrival<'a>,
        object: &'a Object,
        origins: &'a Origins,
        found: &'a mut Found,
    ) -> Self {
        Self {
            record,
            object,
            contest: Contest::new(object.key(), origins, found),
        }
    }

    /// Compares the removal of the key, before it is applied. If it `leaves_absence`, that is compared with the values of a string.
    pub(super) fn clear(&mut self, leaves_absence: bool) {
        let object = self.object;
        if !leaves_absence {
            self.remove(Kind::String, &[]);
        }
        if object
            .type_writes()
            .all(|one| self.record.context.covers(one.dot))
            && let Some((kind, name)) = only_element(object)
        {
            self.remove(kind, name);
        }
    }

    /// Compares the new value of a string with its patches, before it is applied.
    pub(super) fn fold(&mut self, value: &[u8]) {
        let record = self.record;
        let are_rivals = |one, other| record.are_rivals(one, other);
        self.contest.fold(
            record.writing(value),
            record.context,
            self.object,
            &are_rivals,
        );
    }

    /// Compares the elements that applied effects name.
    pub(super) fn compare_elements<'e>(
        &mut self,
        effects: impl Iterator<Item = Effect<'e>> + Clone,
    ) {
        let begin = self.contest.found.conflicts.len();
        for effect in effects.clone() {
            match effect {
                Effect::SetString { value, .. } => self.put(Kind::String, &[], value),
                Effect::Put {
                    cell: CellId::Element(kind, name),
                    value,
                    ..
                } => self.put(kind, name, value),
                Effect::Add { kind, element, .. } => self.compare_increments(kind, element),
                Effect::Remove {
                    cell: CellId::Element(kind, name),
                    ..
                } => self.remove(kind, name),
                Effect::Cut { first, last, .. } => {
                    self.remove(Kind::List, first);
                    if last != first {
                        self.remove(Kind::List, last);
                    }
                }
                _ => {}
            }
        }
        if self.contest.found.conflicts.len() > begin {
            self.withdraw_sweeps(begin, effects);
        }
    }

    /// Compares the type that applied effects have written.
    pub(super) fn compare_type<'e>(&mut self, effects: impl Iterator<Item = Effect<'e>>) {
        let mut written = None;
        let mut created = None;
        let mut string = None;
        for effect in effects {
            match effect {
                Effect::SetString { value, .. } => {
                    created = Some(Kind::String);
                    string = Some(value);
                }
                Effect::Put {
                    cell: CellId::Type(kind),
                    ..
                } => created = Some(kind),
                Effect::Put {
                    cell: CellId::Element(kind, _),
                    ..
                }
                | Effect::Add { kind, .. }
                    if kind != Kind::FieldExpiry =>
                {
                    written = Some(kind);
                }
                _ => {}
            }
        }
        if let Some(kind) = created.or(written) {
            self.compare_creations(kind, created.is_some(), string);
        }
    }

    /// Compares the generation and the deadline that the record has written, if any.
    pub(super) fn compare_head(&mut self) {
        let are_rivals = |one, other| self.record.are_rivals(one, other);
        self.contest.generations(self.object, &are_rivals);
        self.contest.deadlines(self.object, &are_rivals);
    }

    /// Iterates over the concurrent writes to an element that has this name in the record.
    fn rivals(&self, kind: Kind, name: &[u8]) -> impl Iterator<Item = Sibling<'a>> + use<'a> {
        let record = self.record;
        let object = self.object;
        let origins = self.contest.origins;
        let writes = if kind == Kind::List {
            let position = position::from_record(name, record.dot, origins);
            position.map_or_default(|name| object.cell(kind, &name, origins).dots)
        } else {
            object.cell(kind, name, origins).dots
        };
        writes
            .into_iter()
            .filter(move |one| record.is_concurrent(one.dot))
    }

    fn put(&mut self, kind: Kind, name: &[u8], value: &[u8]) {
        let record = self.record;
        let are_rivals = |one, other| record.are_rivals(one, other);
        // The write may have the stamp of its generation.
        let own = self.object.stamp_of_elements(kind, record.dot);
        let write = Sibling {
            stamp: own.unwrap_or(record.stamp),
            ..record.writing(value)
        };
        if let Some(field) = CellId::Element(kind, name).expiring_field() {
            self.contest
                .field_deadlines(self.object, field, &are_rivals);
        } else if kind == Kind::String && !name.is_empty() {
            self.contest.patch(name, write, self.object, &are_rivals);
        } else if text::is_contestable(kind, name)
            && (kind != Kind::List || !position::is_push(name))
        {
            for rival in self.rivals(kind, name) {
                self.contest
                    .values(kind, name, [(self.object, rival), (self.object, write)]);
            }
            self.compare_increments(kind, name);
        }
    }

    fn compare_increments(&mut self, kind: Kind, name: &[u8]) {
        if text::can_hide_increments(kind) && self.object.has_contributions() {
            let are_rivals = |one, other| self.record.are_rivals(one, other);
            let cell = self.object.cell(kind, name, self.contest.origins);
            self.contest.increments(kind, name, &cell, &are_rivals);
        }
    }

    fn remove(&mut self, kind: Kind, name: &[u8]) {
        let can_return = match kind {
            Kind::Set => true,
            // A concurrent entry with the same id is another entry.
            Kind::Stream => false,
            _ => text::is_contestable(kind, name),
        };
        if !can_return {
            return;
        }
        let origins = self.contest.origins;
        let winner = self
            .rivals(kind, name)
            .max_by_key(|one| rank(one.dot, one.stamp, origins));
        if let Some(winner) = winner.filter(|one| !text::is_repeated(kind, one.value)) {
            let value = text::value(kind, winner.value);
            let winner = Sibling {
                dot: winner.dot,
                stamp: winner.stamp,
                value: &value,
            };
            let removal = (self.record.dot, self.record.stamp);
            self.contest
                .survived(text::field(kind, name).as_deref(), removal, winner);
        }
    }

    /// Compares a write of this type with the concurrent creations of other types.
    fn compare_creations(&mut self, kind: Kind, creates: bool, string: Option<&[u8]>) {
        let object = self.object;
        let origins = self.contest.origins;
        let order = |one: TypeDot| rank(one.dot, one.stamp, origins);
        for rival in object.type_writes() {
            if rival.kind == kind
                || !self.record.is_concurrent(rival.dot)
                || !object.has_visible(rival.kind, &NOTHING)
            {
                continue;
            }
            let write = self
                .record
                .writing(string.unwrap_or(kind.name().as_bytes()));
            let other = typed(object, rival, origins);
            let mut creations = object.type_writes().filter(|one| one.kind == kind);
            let own = object.type_writes().find(|one| one.dot == write.dot);
            if creates && own.is_some_and(|own| order(own) > order(rival)) {
                self.contest.hidden(other, write);
            } else if creations.all(|one| order(one) < order(rival)) {
                self.contest.hidden(write, other);
            }
        }
    }

    /// Withdraws the conflicts from `begin` on that concern the removal of a field which had expired (rule 20).
    #[cold]
    fn withdraw_sweeps<'e>(&mut self, begin: usize, effects: impl Iterator<Item = Effect<'e>>) {
        let mut expired: BTreeSet<&[u8]> = BTreeSet::new();
        for effect in effects {
            if let Effect::Remove {
                cell: CellId::Element(Kind::FieldExpiry, name),
                ..
            } = effect
            {
                let (deadline, field) = scheduled(name);
                if deadline < self.record.stamp && !is_marker_time(deadline) {
                    expired.insert(field);
                }
            }
        }
        let conflicts = &mut self.contest.found.conflicts;
        let mut latest = conflicts.split_off(begin);
        latest.retain(|one| {
            let has_expired = one.field.as_deref().is_some_and(|it| expired.contains(it));
            one.loser.value.is_some() || !has_expired
        });
        conflicts.append(&mut latest);
    }
}
