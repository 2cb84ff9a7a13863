//! Describes the change of a document to a Redis follower. The names in a record lead from the root to each change.

use super::document::{Document, Node};
use super::edit::last_place;
use super::position;
use super::render::exported;
use super::taken::Taken;
use super::value::Shape;
use crate::redis::buffer::{Commands, word};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::rc::Rc;
use tandem_merge::Draft;
use tandem_merge::document::{BLOCK_CHILDREN, Link, Owner, Part, is_in_bitmap, split_number};

/// Appends the commands for the elements with these names.
pub(crate) fn describe(
    before: &Draft<'_>,
    after: &Draft<'_>,
    key: &[u8],
    names: &BTreeSet<&[u8]>,
    out: &mut Commands,
) {
    let before = &Document::unlimited(before, key);
    let after = &Document::unlimited(after, key);
    let mut difference = Difference {
        before,
        after,
        key,
        names,
        out,
    };
    difference.value(b"$", Some(&before.root()), &after.root());
}

struct Difference<'d, 'a> {
    before: &'d Document<'a>,
    after: &'d Document<'a>,
    key: &'d [u8],
    names: &'d BTreeSet<&'d [u8]>,
    out: &'d mut Commands,
}

impl<'d> Difference<'d, '_> {
    fn value(&mut self, path: &[u8], old: Option<&Rc<Node<'d>>>, new: &Rc<Node<'d>>) {
        let alike = old.filter(|old| old.item.content.body == new.item.content.body);
        let is_described = alike.is_some_and(|old| match new.item.shape() {
            Shape::Object | Shape::Array if old.prefix() != new.prefix() => false,
            Shape::Object => self.members(path, old, new),
            Shape::Array => self.elements(path, old, new),
            _ => true,
        });
        if !is_described {
            self.out
                .push(&[b"JSON.SET", self.key, path, &exported(self.after, new)]);
        }
    }

    /// Returns the names in the record that belong to a part of an object or array.
    fn touched(&self, prefix: &[u8], part: Part) -> Vec<&'d [u8]> {
        let start = part.name(prefix, &[]);
        let names = self
            .names
            .range::<[u8], _>((Bound::Included(&start[..]), Bound::Unbounded));
        names
            .copied()
            .take_while(|name| name.starts_with(&start))
            .collect()
    }

    /// Returns the labels of the children that the record may have changed.
    fn labels(&self, old: &Node<'d>) -> BTreeSet<Cow<'d, [u8]>> {
        let container = old.container();
        let prefix = old.prefix();
        let packed = |index: usize| match container.part() {
            Part::Elements => Some(Cow::Owned(position::written(index as i64))),
            _ => Some(container.packed_at(index)?.label()),
        };
        let mut labels = BTreeSet::new();
        for name in self.touched(prefix, container.part()) {
            labels.insert(Cow::Borrowed(&name[prefix.len() + 1..]));
        }
        for name in self.touched(prefix, Part::Below) {
            labels.extend(
                Owner::after(name, prefix.len()).and_then(|owner| match owner.link {
                    Link::Packed(index) => packed(index),
                    Link::Cell(slot, _) => slot.get(1..).map(Cow::Borrowed),
                }),
            );
        }
        let blocks = self.touched(prefix, Part::Taken).into_iter();
        for (number, bitmap) in blocks.filter_map(|name| split_number(&name[prefix.len() + 1..])) {
            let indexes = number * BLOCK_CHILDREN..number * BLOCK_CHILDREN + 8 * bitmap.len();
            let known = Taken::read(&self.before.cells, prefix, indexes.clone());
            let taken = indexes.filter(|it| is_in_bitmap(bitmap, *it) && !known.contains(*it));
            labels.extend(taken.filter_map(packed));
        }
        labels
    }

    /// Describes the members of an object. Returns false if it has to be written as a whole.
    fn members(&mut self, path: &[u8], before: &Rc<Node<'d>>, after: &Rc<Node<'d>>) -> bool {
        let labels = self.labels(before);
        let mut members: Vec<_> = labels
            .iter()
            .map(|name| (name, before.member(name), after.member(name)))
            .collect();
        // A member from another master may belong before those that the follower has.
        let last_place = last_place(&self.before.cells, before);
        let place = |node: &Rc<Node<'_>>| node.item.content.place;
        let keeps_order = members.iter().all(|(_, old, new)| match (old, new) {
            (Some(old), Some(new)) => place(old) == place(new),
            (None, Some(new)) => place(new) > last_place,
            (_, None) => true,
        });
        // Redis deletes a document whose last member is removed, so removals also come last.
        let only_removes = members.iter().all(|(_, _, new)| new.is_none());
        if !keeps_order || (only_removes && after.children().len() == 0) {
            return false;
        }
        members.sort_by_key(|(_, _, new)| (new.is_none(), new.as_ref().map(place)));
        for (name, old, new) in members {
            // Redis knows no escapes but these two, and takes control characters as they are.
            let escaped = name.iter().flat_map(|byte| {
                matches!(byte, b'"' | b'\\')
                    .then_some(b'\\')
                    .into_iter()
                    .chain([*byte])
            });
            let path = [path, b"[\"", &escaped.collect::<Vec<_>>(), b"\"]"].concat();
            match (old, new) {
                (old, Some(new)) => self.value(&path, old.as_ref(), &new),
                (Some(_), None) => self.out.push(&[b"JSON.DEL", self.key, &path]),
                (None, None) => {}
            }
        }
        true
    }

    /// Describes the elements of an array. Returns false if it has to be written as a whole.
    fn elements(&mut self, path: &[u8], before: &Rc<Node<'d>>, after: &Rc<Node<'d>>) -> bool {
        let old = before.children();
        let new = after.children();
        let is_mostly_removed = old.len() > 2 * new.len() + BLOCK_CHILDREN;
        if is_mostly_removed || !self.touched(after.prefix(), Part::WrittenLength).is_empty() {
            return false;
        }
        let labels = self.labels(before);
        let indexes: Vec<_> = labels
            .iter()
            .map(|label| (old.index_of(label), new.index_of(label)))
            .collect();
        for removed in indexes.iter().rev() {
            if let (Some(index), None) = *removed {
                self.out
                    .push(&[b"JSON.ARRPOP", self.key, path, &word(index)]);
            }
        }
        for (was, index) in indexes {
            let Some((index, item)) = index.and_then(|index| Some((index, new.at(index)?))) else {
                continue;
            };
            let element = after.child(item);
            if let Some(was) = was.and_then(|was| old.at(was)) {
                let path = [path, b"[", &word(index), b"]"].concat();
                self.value(&path, Some(&before.child(was)), &element);
            } else {
                let json = exported(self.after, &element);
                self.out
                    .push(&[b"JSON.ARRINSERT", self.key, path, &word(index), &json]);
            }
        }
        true
    }
}
