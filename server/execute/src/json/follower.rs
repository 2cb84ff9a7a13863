//! Describes the change of a document to a Redis follower. A record writes all objects and arrays around a changed
//! value, so the names in it lead from the root to each change.

use super::document::{Document, Item};
use super::layout::{self, ADDED_PLACE_MIN, Part};
use super::render::exported;
use super::value::Shape;
use crate::redis::buffer::{Commands, word};
use std::collections::BTreeSet;
use std::ops::Bound;
use tandem_merge::{Draft, split_json};

/// Appends the commands for the elements with these names.
pub(crate) fn describe(
    before: &Draft<'_>,
    after: &Draft<'_>,
    key: &[u8],
    names: &BTreeSet<&[u8]>,
    out: &mut Commands,
) {
    let (before, after) = (
        &Document::unlimited(before, key),
        &Document::unlimited(after, key),
    );
    let mut difference = Difference {
        before,
        after,
        key,
        names,
        out,
    };
    difference.value(b"$", Some(before.root().item), after.root().item);
}

struct Difference<'d, 'a> {
    before: &'d Document<'a>,
    after: &'d Document<'a>,
    key: &'d [u8],
    names: &'d BTreeSet<&'d [u8]>,
    out: &'d mut Commands,
}

impl<'d> Difference<'d, '_> {
    fn value(&mut self, path: &[u8], old: Option<Item<'_>>, new: Item<'_>) {
        let is_alike = old.is_some_and(|old| old.text() == new.text());
        let is_described = is_alike
            && match new.shape() {
                Shape::Object => self.members(path, new),
                Shape::Array => self.elements(path, new),
                _ => true,
            };
        if !is_described {
            self.out
                .push(&[b"JSON.SET", self.key, path, &exported(self.after, new)]);
        }
    }

    /// Returns the names in the record that belong to a part of an object or array.
    fn touched(&self, container: Item<'_>, part: Part) -> impl Iterator<Item = &'d [u8]> + use<'d> {
        let start = container.id().start(part);
        let names = self
            .names
            .range::<[u8], _>((Bound::Included(&start[..]), Bound::Unbounded));
        names
            .copied()
            .take_while(move |name| name.starts_with(&start))
    }

    /// Describes the members of an object. Returns false if it has to be written as a whole.
    fn members(&mut self, path: &[u8], object: Item<'_>) -> bool {
        let (before, after) = (self.before, self.after);
        let touched = self.touched(object, Part::Members);
        let mut members: Vec<_> = touched
            .map(|name| (name, before.find(name), after.find(name)))
            .collect();
        // A member from another master may belong before those that the follower has.
        let last_place = before.cells.value(&object.id().start(Part::LastPlace));
        let last_place = last_place.map_or(ADDED_PLACE_MIN - 1, |cell| split_json(cell).0);
        let keeps_order = members.iter().all(|(_, old, new)| match (old, new) {
            (Some(old), Some(new)) => old.place() == new.place(),
            (None, Some(new)) => new.place() > last_place,
            (_, None) => true,
        });
        // Redis deletes a document whose last member is removed, so removals also come last.
        if !keeps_order || after.children(object).len() == 0 {
            return false;
        }
        members.sort_by_key(|(_, _, new)| (new.is_none(), new.map(Item::place)));
        for (name, old, new) in members {
            // Redis knows no escapes but these two, and takes control characters as they are.
            let escaped = layout::label(name).iter().flat_map(|byte| {
                matches!(byte, b'"' | b'\\')
                    .then_some(b'\\')
                    .into_iter()
                    .chain([*byte])
            });
            let path = [path, b"[\"", &escaped.collect::<Vec<_>>(), b"\"]"].concat();
            match (old, new) {
                (_, Some(new)) => self.value(&path, old, new),
                (Some(_), None) => self.out.push(&[b"JSON.DEL", self.key, &path]),
                (None, None) => {}
            }
        }
        true
    }

    /// Describes the elements of an array. Returns false if it has to be written as a whole.
    fn elements(&mut self, path: &[u8], array: Item<'_>) -> bool {
        if self.touched(array, Part::WrittenLength).next().is_some() {
            return false;
        }
        let (before, after) = (self.before, self.after);
        let (old, new) = (before.children(array), after.children(array));
        let touched = self.touched(array, Part::Elements);
        let indexes: Vec<_> = touched
            .map(|name| (before.index_of(&old, name), after.index_of(&new, name)))
            .collect();
        for removed in indexes.iter().rev() {
            if let (Some(index), None) = *removed {
                self.out
                    .push(&[b"JSON.ARRPOP", self.key, path, &word(index)]);
            }
        }
        for (was, index) in indexes
            .into_iter()
            .filter_map(|(was, index)| Some((was, index?)))
        {
            match (was, after.at(&new, index)) {
                (Some(was), Some(item)) => self.value(
                    &[path, b"[", &word(index), b"]"].concat(),
                    before.at(&old, was),
                    item,
                ),
                (None, Some(item)) => self.out.push(&[
                    b"JSON.ARRINSERT",
                    self.key,
                    path,
                    &word(index),
                    &exported(after, item),
                ]),
                (_, None) => {}
            }
        }
        true
    }
}
