//! The conflicts between a record and the stored writes that it has not observed. It reads only the elements that
//! applying the record reads too.

use super::contest::{Contest, is_set_by, typed};
use super::found::Found;
use super::text;
use crate::cell::{Sibling, rank};
use crate::context::Context;
use crate::effect::{CellId, Effect, EffectReader, Kind};
use crate::object::fields::scheduled;
use crate::object::{Object, TtlDot, TypeDot};
use crate::origin::{Dot, Origins};
use crate::position;
use crate::stamp::{End, Stamp};
use crate::vv::VersionVector;
use std::collections::BTreeSet;

/// A record that is about to be applied.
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
    /// Finds the conflicts on one key, before any effect is applied to it. `first` is the record's first effect on the
    /// key, and `rest` has the effects after it.
    #[inline]
    pub fn compare<'e>(
        &self,
        object: &Object,
        first: &Effect<'e>,
        rest: &EffectReader<'e>,
        origins: &Origins,
        found: &mut Found,
    ) {
        if matches!(self.context, Context::Everything) || object.is_seen_by(self.context) {
            return;
        }
        let key = object.key();
        let mut meeting = Meeting {
            record: *self,
            object,
            contest: Contest {
                key,
                origins,
                found,
            },
        };
        meeting.compare(first, rest);
    }

    fn is_concurrent(&self, dot: Dot) -> bool {
        dot.origin != self.dot.origin
            && !self.context.covers(dot)
            && self.replayed.is_none_or(|held| held.covers(dot))
    }

    fn writing<'v>(&self, value: &'v [u8]) -> Sibling<'v> {
        Sibling {
            dot: self.dot,
            stamp: self.stamp,
            value,
        }
    }
}

/// Iterates over `first` and the effects on the same key that follow it. Applying the record reports an invalid one.
fn on_same_key<'e>(
    first: &Effect<'e>,
    rest: &EffectReader<'e>,
) -> impl Iterator<Item = Effect<'e>> + use<'e> {
    let key = first.key();
    let mut rest = rest.clone();
    let later = std::iter::from_fn(move || rest.next_effect().ok().flatten());
    std::iter::once(*first).chain(later.take_while(move |effect| effect.key() == key))
}

/// A record, and an object that may have concurrent writes.
struct Meeting<'a> {
    record: Arrival<'a>,
    object: &'a Object,
    contest: Contest<'a>,
}

impl<'a> Meeting<'a> {
    fn compare<'e>(&mut self, first: &Effect<'e>, rest: &EffectReader<'e>) {
        let begin = self.contest.found.conflicts.len();
        let mut written = None;
        let mut created = None;
        let mut string = None;
        let mut expires_fields = false;
        for effect in on_same_key(first, rest) {
            match effect {
                Effect::SetString {
                    value, deadline, ..
                } => {
                    created = Some(Kind::String);
                    string = Some(value);
                    self.put(Kind::String, &[], value);
                    self.expire(deadline, created);
                }
                Effect::Put { cell, value, .. } => match cell {
                    CellId::Type(kind) => created = Some(kind),
                    CellId::Ttl => {
                        if let Some(end) = End::decode(value) {
                            self.expire(end.deadline, created);
                        }
                    }
                    CellId::Element(Kind::FieldExpiry, _) => {
                        expires_fields |= cell.expiring_field().is_some();
                    }
                    CellId::Element(kind, name) => {
                        written = Some(kind);
                        self.put(kind, name, value);
                    }
                },
                Effect::Add { kind, .. } => written = Some(kind),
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
        if let Some(kind) = created.or(written) {
            self.compare_types(kind, created.is_some(), string);
        } else if matches!(first, Effect::Clear { .. }) {
            self.remove(Kind::String, &[]);
            self.clear_collection();
        } else if expires_fields {
            // Beside a value or an increment, an expiry shares the fate of that write.
            for effect in on_same_key(first, rest) {
                self.expire_field(&effect);
            }
        }
        if self.contest.found.conflicts.len() > begin {
            self.withdraw_sweeps(begin, on_same_key(first, rest));
        }
    }

    /// Iterates over the concurrent writes to an element that has this name in the record.
    fn rivals(&self, kind: Kind, name: &[u8]) -> impl Iterator<Item = Sibling<'a>> + use<'a> {
        let record = self.record;
        let object = self.object;
        let origins = self.contest.origins;
        let writes = if kind == Kind::List {
            let position = position::from_record(name, record.dot, origins);
            position
                .map(|name| object.cell(kind, &name, origins).dots)
                .unwrap_or_default()
        } else {
            object.cell(kind, name, origins).dots
        };
        writes
            .into_iter()
            .filter(move |one| record.is_concurrent(one.dot))
    }

    fn put(&mut self, kind: Kind, name: &[u8], value: &[u8]) {
        if !text::is_contestable(kind, name) || (kind == Kind::List && position::is_push(name)) {
            return;
        }
        for rival in self.rivals(kind, name) {
            self.contest
                .values(kind, name, [rival, self.record.writing(value)]);
        }
    }

    fn expire(&mut self, deadline: Stamp, created: Option<Kind>) {
        let Arrival { dot, stamp, .. } = self.record;
        let deadline = deadline.max(stamp);
        for rival in self.object.ttl_writes() {
            let are_sets = created == Some(Kind::String) && is_set_by(self.object, rival.dot);
            if self.record.is_concurrent(rival.dot) && !are_sets {
                self.contest.expiries([
                    rival,
                    TtlDot {
                        dot,
                        stamp,
                        deadline,
                    },
                ]);
            }
        }
    }

    /// Notes the expiry of a field in this effect if it loses. A stored one may be repeated by an increment, so it is
    /// judged only where its own record arrives.
    fn expire_field(&mut self, effect: &Effect<'_>) {
        let expiry = |write: Sibling<'_>| {
            End::decode(write.value).map(|end| TtlDot {
                dot: write.dot,
                stamp: write.stamp,
                deadline: end.deadline,
            })
        };
        if let Effect::Put { cell, value, .. } = *effect
            && let CellId::Element(kind, name) = cell
            && let Some(field) = cell.expiring_field()
            && let Some(loser) = expiry(self.record.writing(value))
        {
            let rivals = self.rivals(kind, name).filter_map(expiry);
            let longest = rivals.max_by_key(|one| one.deadline);
            if let Some(winner) = longest.filter(|one| one.deadline > loser.deadline) {
                self.contest.outlasted(Some(field), loser, winner);
            }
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
        if let Some(winner) = winner.filter(|one| !text::is_container(kind, one.value)) {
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

    /// Notes the removal of a collection's only element, which is replicated as that of the key. With several
    /// elements, an overwritten one cannot be told from a new one.
    fn clear_collection(&mut self) {
        let object = self.object;
        let Some(TypeDot { kind, dot, .. }) = object.creation_if_small() else {
            return;
        };
        if kind == Kind::List || !self.record.context.covers(dot) {
            return;
        }
        let mut cells = object.cells(kind);
        if let Some((name, _)) = cells.next()
            && cells.next().is_none()
        {
            self.remove(kind, name);
        }
    }

    /// Compares a write of this type with the concurrent creations of other types.
    fn compare_types(&mut self, kind: Kind, creates: bool, string: Option<&[u8]>) {
        let object = self.object;
        let origins = self.contest.origins;
        let order = |one: TypeDot| rank(one.dot, one.stamp, origins);
        for rival in object.type_writes() {
            if rival.kind == kind
                || !self.record.is_concurrent(rival.dot)
                || !object.has_visible(rival.kind, 0)
            {
                continue;
            }
            let write = self
                .record
                .writing(string.unwrap_or(kind.name().as_bytes()));
            let other = typed(object, rival, origins);
            let mut creations = object.type_writes().filter(|one| one.kind == kind);
            if creates && rank(write.dot, write.stamp, origins) > order(rival) {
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
                if deadline < self.record.stamp {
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
