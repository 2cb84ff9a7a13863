//! Decides whether one of two concurrent writes to a key loses, and describes the conflict.

use super::found::Found;
use super::text;
use crate::cell::written::Written;
use crate::cell::{Sibling, rank};
use crate::deadline::Deadline;
use crate::effect::Kind;
use crate::hyperloglog::HyperLogLog;
use crate::object::{Object, TtlDot, TypeDot};
use crate::origin::{Dot, Origins};
use crate::stamp::ms_of;
use tandem_proto::conflict::{Conflict, Excerpt, Rule, Write};

/// One side of a conflict: a write, and its value unless it is a removal.
type Party<'a> = (Written, Option<&'a [u8]>);

/// The comparison of the concurrent writes to one key.
pub(super) struct Contest<'a> {
    pub(super) key: &'a [u8],
    pub(super) origins: &'a Origins,
    pub(super) found: &'a mut Found,
}

impl Contest<'_> {
    /// Compares two values of an element (rule 1).
    #[cold]
    pub(super) fn values(&mut self, kind: Kind, name: &[u8], mut both: [Sibling<'_>; 2]) {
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

    /// Compares two deadlines (rule 11). A repeated one cannot lose, because no client has asked for it.
    pub(super) fn expiries(&mut self, mut both: [TtlDot; 2]) {
        both.sort_unstable_by_key(|one| one.deadline);
        let [loser, winner] = both;
        let shorter = Deadline::of(loser.deadline);
        if ms_of(loser.deadline) == ms_of(winner.deadline)
            || shorter.is_repeated()
            || shorter.supersedes(Deadline::of(winner.deadline), winner.stamp)
        {
            return;
        }
        self.outlasted(None, loser, winner);
    }

    /// Notes a deadline of the key or of a field that has lost to a later one.
    pub(super) fn outlasted(&mut self, field: Option<&[u8]>, loser: TtlDot, winner: TtlDot) {
        let lost = text::expiry(loser.deadline);
        let kept = text::expiry(winner.deadline);
        self.note(
            Rule::LongerExpiry,
            field,
            ((loser.dot, loser.stamp), Some(lost.as_bytes())),
            ((winner.dot, winner.stamp), Some(kept.as_bytes())),
        );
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

    #[cold]
    fn note(&mut self, rule: Rule, field: Option<&[u8]>, loser: Party<'_>, winner: Party<'_>) {
        let key = self.key;
        let origins = self.origins;
        let database = self.found.database;
        let name_bytes = key.len() + field.map_or(0, <[u8]>::len);
        self.found.add(name_bytes, || Conflict {
            database,
            key: key.to_vec(),
            field: field.map(<[u8]>::to_vec),
            rule,
            loser: describe(loser, origins),
            winner: describe(winner, origins),
        });
    }
}

fn describe(((dot, stamp), value): Party<'_>, origins: &Origins) -> Write {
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

/// Whether this write created the key as a string. Of two such writes, only the values are compared.
pub(super) fn is_set_by(object: &Object, dot: Dot) -> bool {
    object
        .type_writes()
        .any(|one| one.dot == dot && one.kind == Kind::String)
}
