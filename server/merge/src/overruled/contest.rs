//! Decides whether one of two concurrent writes to a key loses, and describes the conflict.

use super::document::{Document, form, prevailing};
use super::found::Found;
use super::text;
use crate::cell::counter::parse_number;
use crate::cell::written::Written;
use crate::cell::{Cell, Sibling, rank};
use crate::document::Form;
use crate::effect::Kind;
use crate::hidden::NOTHING;
use crate::hyperloglog::HyperLogLog;
use crate::object::{Object, TypeDot};
use crate::origin::{Dot, Origins};
use crate::stamp::ms_of;
use tandem_proto::conflict::{Conflict, Excerpt, Rule, Write};
use tandem_proto::{Epoch, ServerId};

/// One side of a conflict: a write, and its value unless it is a removal.
pub(super) type Party<'a> = (Written, Option<&'a [u8]>);

/// Whether two writes are concurrent, and meet in this merge.
pub(super) type AreRivals<'a> = &'a dyn Fn(Dot, Dot) -> bool;

/// The comparison of the concurrent writes to one key.
pub(super) struct Contest<'a> {
    key: &'a [u8],
    pub(super) origins: &'a Origins,
    pub(super) found: &'a mut Found,
    /// The writes that were noted as losers without a field.
    losers: Vec<Dot>,
}

impl<'a> Contest<'a> {
    pub(super) fn new(key: &'a [u8], origins: &'a Origins, found: &'a mut Found) -> Self {
        Self {
            key,
            origins,
            found,
            losers: Vec::new(),
        }
    }

    /// Whether a write has been noted as a loser on the whole key.
    pub(super) fn has_lost_key(&self, dot: Dot) -> bool {
        self.losers.contains(&dot)
    }

    /// Compares two values of an element (rule 1), each with the object that holds it.
    #[cold]
    pub(super) fn values(&mut self, kind: Kind, name: &[u8], held: [(&Object, Sibling<'_>); 2]) {
        if kind == Kind::Json {
            return self.json_values(name, held);
        }
        let mut both = held.map(|(_, write)| write);
        let is_united = |one: &Sibling<'_>| HyperLogLog::read(one.value.into()).is_some();
        if both.iter().all(is_united) {
            return;
        }
        both.sort_unstable_by_key(|one| rank(one.dot, one.stamp, self.origins));
        let [loser, winner] = both;
        let lost = text::value(kind, loser.value);
        let kept = text::value(kind, winner.value);
        if lost != kept {
            self.note(
                Rule::LaterValue,
                text::field(kind, name).as_deref(),
                ((loser.dot, loser.stamp), Some(&lost[..])),
                ((winner.dot, winner.stamp), Some(&kept[..])),
            );
        }
    }

    fn json_values(&mut self, name: &[u8], mut held: [(&Object, Sibling<'_>); 2]) {
        let origins = self.origins;
        let both = held.map(|(_, write)| write);
        if both.iter().any(|one| form(*one) == Form::Unpacked) {
            return;
        }
        if prevailing(&both, origins) == Some(both[0]) {
            held.reverse();
        }
        let [lost, kept] =
            held.map(|(object, write)| Document { object, origins }.text(name, write.value));
        if lost == kept && lost.is_complete {
            return;
        }
        let [(_, loser), (_, winner)] = held;
        let rule = if form(loser).yields_to(form(winner)) {
            Rule::ReplacedParent
        } else {
            Rule::LaterValue
        };
        self.note(
            rule,
            text::field(Kind::Json, name).as_deref(),
            ((loser.dot, loser.stamp), Some(&lost.bytes[..])),
            ((winner.dot, winner.stamp), Some(&kept.bytes[..])),
        );
    }

    /// Notes a change to a JSON cell whose object or array is gone (rule 22). An unknown winner borrows its time.
    pub(super) fn replaced(&mut self, name: &[u8], loser: Write, winner: Option<&Write>) {
        let winner = winner.cloned().unwrap_or(Write {
            server_id: ServerId::NONE,
            epoch: Epoch::NONE,
            incarnation: 0,
            sequence: 0,
            time_ms: loser.time_ms,
            value: None,
        });
        let field = text::field(Kind::Json, name);
        self.add(Rule::ReplacedParent, field.as_deref(), loser, winner);
    }

    /// Notes the increments of a merged cell that do not count, because its value is not a number (rule 9).
    pub(super) fn increments(
        &mut self,
        kind: Kind,
        name: &[u8],
        cell: &Cell<'_>,
        are_rivals: AreRivals<'_>,
    ) {
        let winner = match kind {
            Kind::Json => prevailing(&cell.dots, self.origins),
            _ => shown(cell, self.origins),
        };
        let Some(winner) = winner else {
            return;
        };
        for (origin, entry) in cell.live_entries(&NOTHING) {
            let sequence = entry.sequence;
            let dot = Dot { origin, sequence };
            if are_rivals(dot, winner.dot) && parse_number(kind, winner.value).is_none() {
                let lost = text::increment(&entry);
                let kept = text::value(kind, winner.value);
                self.note(
                    Rule::LaterValue,
                    text::field(kind, name).as_deref(),
                    ((dot, entry.stamp), Some(lost.as_bytes())),
                    ((winner.dot, winner.stamp), Some(&kept[..])),
                );
            }
        }
    }

    /// Notes a write that the creation of another type hides (rule 12).
    pub(super) fn hidden(&mut self, loser: Sibling<'_>, winner: Sibling<'_>) {
        self.note(
            Rule::LaterType,
            None,
            ((loser.dot, loser.stamp), Some(loser.value)),
            ((winner.dot, winner.stamp), Some(winner.value)),
        );
    }

    /// Notes a removal that a write has survived.
    pub(super) fn survived(&mut self, field: Option<&[u8]>, removal: Written, winner: Sibling<'_>) {
        let winner = ((winner.dot, winner.stamp), Some(winner.value));
        self.note(Rule::WriteOverRemoval, field, (removal, None), winner);
    }

    /// Notes a removal whose record is unknown. It borrows time and sequence from the write that has survived it, so
    /// that the entry has an identity and a place in the order.
    pub(super) fn survived_unknown(
        &mut self,
        field: Option<&[u8]>,
        server_id: ServerId,
        winner: Written,
        value: &[u8],
    ) {
        let loser = Write {
            server_id,
            epoch: Epoch::NONE,
            incarnation: 0,
            ..describe((winner, None), self.origins)
        };
        let winner = describe((winner, Some(value)), self.origins);
        self.add(Rule::WriteOverRemoval, field, loser, winner);
    }

    #[cold]
    pub(super) fn note(
        &mut self,
        rule: Rule,
        field: Option<&[u8]>,
        loser: Party<'_>,
        winner: Party<'_>,
    ) {
        let ((dot, _), _) = loser;
        if field.is_none() {
            self.losers.push(dot);
        }
        let winner = describe(winner, self.origins);
        self.add(rule, field, describe(loser, self.origins), winner);
    }

    fn add(&mut self, rule: Rule, field: Option<&[u8]>, loser: Write, winner: Write) {
        let key = self.key;
        let database = self.found.database.0;
        let name_bytes = key.len() + field.map_or(0, <[u8]>::len);
        self.found.add(name_bytes, || Conflict {
            database,
            key: key.to_vec(),
            field: field.map(<[u8]>::to_vec),
            rule,
            loser,
            winner,
            count: 1,
        });
    }
}

pub(super) fn describe(((dot, stamp), value): Party<'_>, origins: &Origins) -> Write {
    let origin = origins.named(dot.origin);
    Write {
        server_id: origin.server_id,
        epoch: origin.epoch,
        incarnation: origin.incarnation,
        sequence: dot.sequence,
        time_ms: ms_of(stamp),
        value: value.map(Excerpt::of),
    }
}

/// Returns a write as a conflict of types shows it: with the string that it has set, or else the name of its type.
pub(super) fn typed<'o>(object: &'o Object, write: TypeDot, origins: &Origins) -> Sibling<'o> {
    let mut strings = object.cell(Kind::String, &[], origins).dots.into_iter();
    strings.find(|one| one.dot == write.dot).unwrap_or(Sibling {
        dot: write.dot,
        stamp: write.stamp,
        value: write.kind.name().as_bytes(),
    })
}

/// Returns the only element of a small hash, set or sorted set. Its removal is replicated as that of the key. With
/// several elements, an overwritten one cannot be told from a new one.
pub(super) fn only_element(object: &Object) -> Option<(Kind, &[u8])> {
    let kind = object.creation_if_small()?.kind;
    let mut cells = object.cells(kind);
    let (name, _) = cells.next()?;
    (!matches!(kind, Kind::List | Kind::Json) && cells.next().is_none()).then_some((kind, name))
}

/// Returns the write of a cell that readers see.
pub(super) fn shown<'v>(cell: &Cell<'v>, origins: &Origins) -> Option<Sibling<'v>> {
    let writes = cell.dots.iter().copied();
    writes.max_by_key(|one| rank(one.dot, one.stamp, origins))
}
