//! Concurrent changes that give the same bits of a string different values (merge-model.md, rule 18).

use super::contest::{AreRivals, Contest, shown};
use crate::cell::{Sibling, rank};
use crate::collection::leaf::Content;
use crate::context::Context;
use crate::effect::Kind;
use crate::object::Object;
use crate::patch::{Patch, Place};
use std::ops::Range;
use tandem_proto::conflict::Rule;

/// Number of later patches that a patch is compared with. Without a limit, the end of a partition takes quadratic time.
const COMPARED_MAX: usize = 1_024;

/// Returns the indexes of the bits that a patch names.
fn span(patch: Patch<'_>) -> Range<usize> {
    patch.bits().unwrap_or_default()
}

/// Returns a bit of a string that is padded with zeros.
fn bit_of(string: &[u8], index: usize) -> bool {
    string
        .get(index / 8)
        .is_some_and(|byte| byte & (0x80 >> (index % 8)) != 0)
}

/// Returns the value that a patch gives to a bit in its [`span`].
fn written_bit(patch: Patch<'_>, index: usize) -> bool {
    match patch {
        Patch::Write { offset, bytes } => bit_of(bytes, index - 8 * offset),
        Patch::Bits {
            offset,
            count,
            bits,
        } => (bits >> (offset + count - 1 - index)) & 1 == 1,
        _ => false,
    }
}

fn clash(one: Patch<'_>, other: Patch<'_>) -> bool {
    let start = span(one).start.max(span(other).start);
    let end = span(one).end.min(span(other).end);
    (start..end).any(|index| written_bit(one, index) != written_bit(other, index))
}

/// Whether a patch contradicts a part in which the `new` string differs from the `old` one. A patch of bytes is
/// compared in bytes, because a character is lost even if its replacement has the same changed bits.
fn undoes(patch: Patch<'_>, old: &[u8], new: &[u8]) -> bool {
    let Patch::Write { offset, bytes } = patch else {
        return span(patch).any(|index| {
            let wanted = bit_of(new, index);
            bit_of(old, index) != wanted && written_bit(patch, index) != wanted
        });
    };
    let byte_of = |string: &[u8], index: usize| string.get(index).copied().unwrap_or(0);
    bytes.iter().zip(offset..).any(|(written, index)| {
        let wanted = byte_of(new, index);
        byte_of(old, index) != wanted && *written != wanted
    })
}

/// Returns a patch as text, such as `byte 3: abc` or `bit 7: 01`.
pub(super) fn describe(patch: Patch<'_>) -> Vec<u8> {
    match patch {
        Patch::Write { offset, bytes } => [format!("byte {offset}: ").as_bytes(), bytes].concat(),
        Patch::Append(bytes) => [b"appended: ", bytes].concat(),
        Patch::Raise(registers) => format!("{} registers", registers.len()).into_bytes(),
        Patch::Bits { .. } => describe_bits(span(patch), |index| written_bit(patch, index)),
    }
}

fn describe_bits(span: Range<usize>, bit: impl Fn(usize) -> bool) -> Vec<u8> {
    let mut text = format!("bit {}: ", span.start).into_bytes();
    text.extend(span.map(|index| b'0' + u8::from(bit(index))));
    text
}

/// Returns as text the part of a string that a patch overwrites.
fn describe_under(patch: Patch<'_>, string: &[u8]) -> Vec<u8> {
    let Patch::Write { offset, bytes } = patch else {
        return describe_bits(span(patch), |index| bit_of(string, index));
    };
    let end = string.len().min(offset + bytes.len());
    let bytes = string.get(offset..end).unwrap_or_default();
    describe(Patch::Write { offset, bytes })
}

impl Contest<'_> {
    /// Compares the patch of this name with those of `object` that readers apply after it.
    pub(super) fn patch(
        &mut self,
        name: &[u8],
        loser: Sibling<'_>,
        object: &Object,
        are_rivals: AreRivals<'_>,
    ) {
        let patch = Patch::decode(loser.value).filter(|it| !span(*it).is_empty());
        let Some((patch, table)) = patch.zip(object.patched(Kind::String)) else {
            return;
        };
        let origins = self.origins;
        let order = |one: Sibling<'_>| rank(one.dot, one.stamp, origins);
        let rows = table.shown();
        let place = Place::read(name).zip(rows.iter().next_back());
        let (Ok(start) | Err(start)) = rows.rank(&table.target(name, origins));
        for (next, value) in rows.pairs(start..start + COMPARED_MAX + 1) {
            if place.is_some_and(|(place, last)| place.is_on_top(Some(next), last.name)) {
                return;
            }
            if let Some(later) = Patch::decode(value)
                && clash(patch, later)
                && let Some(winner) = shown(&object.cell(Kind::String, next, origins), origins)
                && (next != name || order(winner) > order(loser))
                && are_rivals(loser.dot, winner.dot)
            {
                self.note_patch(loser, &describe(patch), winner, later);
                return;
            }
        }
    }

    /// Compares a change that was written as a whole value with the concurrent patches. `object` must still have the
    /// content that `context` covers, because only the difference from it tells which bits the command has named.
    pub(super) fn fold(
        &mut self,
        folded: Sibling<'_>,
        context: Context<'_>,
        object: &Object,
        are_rivals: AreRivals<'_>,
    ) {
        let table = object.patched(Kind::String);
        if table.is_some_and(|table| table.spares_change(folded.value, context)) {
            return;
        }
        let origins = self.origins;
        let Some(table) = object.patched(Kind::String) else {
            return;
        };
        let mut observed: Vec<u8> = Vec::new();
        let mut unseen = Vec::with_capacity(table.len());
        for row in table.shown().iter() {
            let is_observed = match row.content {
                Content::Plain((dot, _)) => context.covers(dot),
                Content::Full(_) => row.cell().dots.iter().all(|one| context.covers(one.dot)),
            };
            if row.name.is_empty() {
                // A concurrent value has replaced the one that the writer had.
                if !is_observed {
                    return;
                }
                observed.extend_from_slice(row.value);
            } else if let Some(patch) = Patch::decode(row.value) {
                if is_observed {
                    patch.apply(&mut observed);
                } else {
                    unseen.push((row.name, patch));
                }
            }
        }
        for (name, patch) in unseen {
            if undoes(patch, &observed, folded.value)
                && let Some(winner) = shown(&object.cell(Kind::String, name, origins), origins)
                && are_rivals(folded.dot, winner.dot)
            {
                self.note_patch(folded, &describe_under(patch, folded.value), winner, patch);
                return;
            }
        }
    }

    fn note_patch(
        &mut self,
        loser: Sibling<'_>,
        lost: &[u8],
        winner: Sibling<'_>,
        kept: Patch<'_>,
    ) {
        self.note(
            Rule::LaterValue,
            None,
            ((loser.dot, loser.stamp), Some(lost)),
            ((winner.dot, winner.stamp), Some(&describe(kept)[..])),
        );
    }
}
