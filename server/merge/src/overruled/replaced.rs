//! The changes inside a JSON object or array that a concurrent write has replaced or removed (merge-model.md, rule 22).
//! The two writes name different cells, so no comparison of one cell finds them.

use super::contest::{Contest, describe};
use super::document::{Cause, Document, form};
use super::record::Arrival;
use super::text;
use crate::cell::{Cell, Sibling};
use crate::document::{self, Form, Link, ROOT};
use crate::effect::{CellId, Effect, Kind};
use crate::hidden::NOTHING;
use crate::origin::Dot;
use std::collections::BTreeMap;
use tandem_proto::conflict::{EXCERPT_BYTES_MAX, Write};

/// Memory for the values that a merge of two states has replaced in one key.
const REPLACED_BYTES_MAX: usize = 16 << 20;

/// The visible objects and arrays that a record may hide, from before it was applied.
#[derive(Debug)]
pub(super) struct Endangered {
    root: Option<Vec<u8>>,
    /// Whether the record removes the root that is shown.
    clears: bool,
    prefixes: Vec<Vec<u8>>,
}

impl Endangered {
    pub(super) fn by<'e>(
        record: Arrival<'_>,
        effects: impl Iterator<Item = Effect<'e>>,
        before: Document<'_>,
    ) -> Self {
        let stays =
            |root: Sibling<'_>| record.is_concurrent(root.dot) && form(root) != Form::Earlier;
        let mut clears = false;
        let mut prefixes = Vec::new();
        for effect in effects {
            match json_name(&effect) {
                Some([]) => {}
                Some(name) if document::has_content(name) => {
                    prefixes.extend(before.prefix_in(name));
                }
                Some(name) => prefixes.extend(before.newly_taken(name)),
                None => clears |= matches!(effect, Effect::Clear { .. }),
            }
        }
        prefixes.sort_unstable();
        prefixes.dedup_by(|inner, outer| inner.starts_with(outer));
        prefixes.retain(|prefix| {
            before.under(prefix).next().is_some() && before.cause(prefix).is_none()
        });
        Self {
            root: before.root_prefix(),
            clears: clears && !before.shown(ROOT).is_some_and(stays),
            prefixes,
        }
    }

    /// Notes the concurrent changes that the record has hidden.
    pub(super) fn note_hidden(
        mut self,
        record: Arrival<'_>,
        after: Document<'_>,
        contest: &mut Contest<'_>,
    ) {
        self.prefixes.retain(|prefix| after.cause(prefix).is_some());
        if self.clears || self.root != after.root_prefix() {
            self.prefixes = vec![self.root.unwrap_or_default()];
        }
        let removal = describe(((record.dot, record.stamp), None), after.origins);
        for prefix in &self.prefixes {
            let cause = after.cause(prefix);
            let winner = cause
                .and_then(|it| winner(&it, after))
                .unwrap_or_else(|| removal.clone());
            for (name, cell) in after.under(prefix) {
                if document::has_content(name) && after.cause(name).is_some() {
                    for loser in changes(after, name, &cell, |dot| record.is_concurrent(dot)) {
                        contest.replaced(name, loser, Some(&winner));
                    }
                }
            }
        }
    }
}

/// Returns the name of the JSON cell that an effect changes.
#[inline]
pub(super) fn json_name<'e>(effect: &Effect<'e>) -> Option<&'e [u8]> {
    match *effect {
        Effect::Put {
            cell: CellId::Element(Kind::Json, name),
            ..
        }
        | Effect::Remove {
            cell: CellId::Element(Kind::Json, name),
            ..
        }
        | Effect::Add {
            kind: Kind::Json,
            element: name,
            ..
        } => Some(name),
        _ => None,
    }
}

/// Notes the changes of a record that are hidden when they arrive.
pub(super) fn note_late<'e>(
    record: Arrival<'_>,
    effects: impl Iterator<Item = Effect<'e>>,
    after: Document<'_>,
    contest: &mut Contest<'_>,
) {
    let mut written = None;
    let mut removed: Option<&[u8]> = None;
    for effect in effects {
        let Some(name) = json_name(&effect).filter(|name| document::has_content(name)) else {
            continue;
        };
        if matches!(effect, Effect::Remove { .. }) {
            // The cells inside a value are removed with it, and have greater names.
            removed = Some(removed.map_or(name, |least| least.min(name)));
            continue;
        }
        if written.replace(name) == Some(name) {
            continue;
        }
        let cause = after.cause(name).filter(|cause| match cause {
            Cause::Replaced(_, write) | Cause::Taken(write) => {
                record.replayed.is_none() || record.is_concurrent(write.dot)
            }
            // In a replay, the removal may have observed this record.
            Cause::Removed => record.replayed.is_none(),
        });
        if let Some(cause) = cause {
            let cell = after.object.cell(Kind::Json, name, after.origins);
            for loser in changes(after, name, &cell, |dot| dot == record.dot) {
                contest.replaced(name, loser, winner(&cause, after).as_ref());
            }
        }
    }
    // Beside a write, removals only clean up.
    if let Some(name) = removed.filter(|_| written.is_none())
        && let Some(cause) = after.cause(name)
        && let Cause::Replaced(_, write) | Cause::Taken(write) = &cause
        && record.is_concurrent(write.dot)
    {
        let removal = describe(((record.dot, record.stamp), None), after.origins);
        contest.replaced(name, removal, winner(&cause, after).as_ref());
    }
}

/// The objects and arrays that one of two states shows, and their merge does not. A cell sorts after those that can
/// hide it, so the parts of a large key can be compared in their order.
#[derive(Debug, Default)]
pub(super) struct Replaced {
    /// The write that has replaced each prefix, if it is known.
    winners: BTreeMap<Vec<u8>, Option<Write>>,
    /// The roots that have lost their cell, and with it their packed children.
    emptied: Vec<Vec<u8>>,
    bytes: usize,
}

impl Replaced {
    /// Compares the roots, which are in the first part.
    pub(super) fn compare_root(&mut self, state: Document<'_>, merged: Document<'_>) {
        let Some(prefix) = state.root_prefix() else {
            return;
        };
        let is_removed = merged.shown(ROOT).is_none();
        if is_removed && merged.root_prefix().is_none_or(|it| it == prefix) {
            self.emptied.push(prefix);
        } else {
            self.add_if_broken(prefix, merged);
        }
    }

    /// Notes the changes in a part of a state that the merge hides. `is_news` accepts those that the other state lacks.
    pub(super) fn compare(
        &mut self,
        state: Document<'_>,
        merged: Document<'_>,
        is_news: impl Fn(Dot) -> bool,
        contest: &mut Contest<'_>,
    ) {
        for (name, _) in merged.under(ROOT) {
            for prefix in state.newly_taken(name) {
                self.add_if_broken(prefix, merged);
            }
        }
        for (name, cell) in state
            .under(ROOT)
            .filter(|(name, _)| document::has_content(name))
        {
            let hidden_by = document::owners(name).find_map(|owner| match owner.link {
                Link::Packed(_) if self.emptied.iter().any(|it| it == owner.outer) => Some(&None),
                _ => self.winners.get(owner.prefix),
            });
            if let Some(winner) = hidden_by {
                for loser in changes(state, name, &cell, &is_news) {
                    contest.replaced(name, loser, winner.as_ref());
                }
            } else if let Some(prefix) = state.prefix_in(name) {
                self.add_if_broken(prefix, merged);
            }
        }
    }

    fn add_if_broken(&mut self, prefix: Vec<u8>, merged: Document<'_>) {
        let owner = document::owners(&prefix).last();
        let cause = owner.and_then(|it| merged.broken_link(&it));
        if let Some(cause) = cause.filter(|_| self.bytes < REPLACED_BYTES_MAX) {
            self.bytes += prefix.len() + size_of::<Write>() + EXCERPT_BYTES_MAX;
            self.winners.insert(prefix, winner(&cause, merged));
        }
    }
}

/// Describes the write that hides a cell, if it has left a trace.
fn winner(cause: &Cause<'_>, document: Document<'_>) -> Option<Write> {
    match cause {
        Cause::Replaced(name, write) => Some(describe_value(document, name, *write)),
        Cause::Taken(write) => Some(describe(((write.dot, write.stamp), None), document.origins)),
        Cause::Removed => None,
    }
}

fn describe_value(document: Document<'_>, name: &[u8], write: Sibling<'_>) -> Write {
    let text = document.text(name, write.value);
    describe(
        ((write.dot, write.stamp), Some(&text.bytes[..])),
        document.origins,
    )
}

/// Describes the values and increments that clients have written to a cell in the wanted records.
fn changes(
    document: Document<'_>,
    name: &[u8],
    cell: &Cell<'_>,
    is_wanted: impl Fn(Dot) -> bool,
) -> Vec<Write> {
    let mut changes = Vec::new();
    for write in &cell.dots {
        if is_wanted(write.dot) && form(*write) != Form::Unpacked {
            changes.push(describe_value(document, name, *write));
        }
    }
    for (origin, entry) in cell.live_entries(&NOTHING) {
        let sequence = entry.sequence;
        let dot = Dot { origin, sequence };
        if is_wanted(dot) {
            let sum = text::increment(&entry);
            changes.push(describe(
                ((dot, entry.stamp), Some(sum.as_bytes())),
                document.origins,
            ));
        }
    }
    changes
}
