//! Reads a stored document value by value, and limits the work of one command.

use super::failure::{Failure, Result};
use super::layout::{self, Id, Part, ROOT};
use super::position::{self, APPENDED_MIN};
use super::value::{Shape, Value};
use crate::collection::holds;
use smallvec::SmallVec;
use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use tandem_merge::{Draft, Elements, Kind, split_json};

/// Steps that a command may take in any document. A step is about the time that it takes to visit one value.
const STEPS_MIN: usize = 1_000_000;
/// Further steps for each value of the document.
const STEPS_PER_VALUE: usize = 8;

/// A stored value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Item<'d> {
    pub(super) name: &'d [u8],
    /// The place and the text.
    pub(super) cell: &'d [u8],
}

impl<'d> Item<'d> {
    fn new((name, cell): (&'d [u8], &'d [u8])) -> Self {
        Self { name, cell }
    }

    pub(super) fn place(self) -> u64 {
        split_json(self.cell).0
    }

    /// Returns the text of a scalar, and the opening bracket of anything else.
    pub(super) fn text(self) -> &'d [u8] {
        split_json(self.cell).1
    }

    pub(super) fn shape(self) -> Shape {
        Shape::of(self.text())
    }

    /// Returns the name of a member, or the position of an element.
    pub(super) fn label(self) -> &'d [u8] {
        layout::label(self.name)
    }

    pub(super) fn id(self) -> Id {
        Id::of(self.name)
    }
}

/// A value with the way to it.
#[derive(Debug)]
pub(super) struct Node<'d> {
    pub(super) item: Item<'d>,
    pub(super) parent: Option<Rc<Node<'d>>>,
}

impl<'d> Node<'d> {
    pub(super) fn child(self: &Rc<Self>, item: Item<'d>) -> Rc<Self> {
        Rc::new(Self {
            item,
            parent: Some(Rc::clone(self)),
        })
    }

    /// Iterates over the objects and arrays around the value, from the inside.
    pub(super) fn ancestors(&self) -> impl Iterator<Item = Item<'d>> {
        std::iter::successors(self.parent.as_deref(), |node| node.parent.as_deref())
            .map(|node| node.item)
    }
}

/// The children of an object or array, as indexes of elements. The second range follows hidden elements.
#[derive(Debug, Clone, Default)]
pub(super) struct Children([Range<usize>; 2]);

impl Children {
    pub(super) fn len(&self) -> usize {
        self.0[0].len() + self.0[1].len()
    }
}

/// A document as one command sees it.
#[derive(Debug)]
pub(super) struct Document<'a> {
    pub(super) cells: Elements<'a>,
    steps_left: Cell<usize>,
}

impl<'a> Document<'a> {
    /// Returns the document of a key, if it exists. Fails if it has another type.
    pub(super) fn open(draft: &'a Draft<'_>, key: &[u8]) -> Result<Option<Self>> {
        Ok(holds(draft, key, Kind::Json)?.then(|| {
            let document = Self::unlimited(draft, key);
            document
                .steps_left
                .set(STEPS_MIN + STEPS_PER_VALUE * document.cells.len());
            document
        }))
    }

    /// Returns a document for an export, which must not fail.
    pub(super) fn unlimited(draft: &'a Draft<'_>, key: &[u8]) -> Self {
        Self {
            cells: draft.by_name(key, Kind::Json),
            steps_left: Cell::new(usize::MAX),
        }
    }

    /// Counts steps, and fails if there were too many.
    pub(super) fn spend(&self, steps: usize) -> Result {
        let left = self.steps_left.get().checked_sub(steps);
        let text = "the path visits too many values; name them more exactly, or use fewer recursive descents \
                    or simpler patterns";
        self.steps_left.set(left.ok_or_else(|| Failure::new(text))?);
        Ok(())
    }

    pub(super) fn root(&self) -> Rc<Node<'_>> {
        // Every write repeats the root, but an expiry can hide it if it came from a slower clock.
        let cell = self.cells.value(ROOT).unwrap_or(b"\0{");
        Rc::new(Node {
            item: Item { name: ROOT, cell },
            parent: None,
        })
    }

    /// Returns the value with this name.
    pub(super) fn find(&self, name: &[u8]) -> Option<Item<'_>> {
        self.cells.at(self.cells.rank(name)?).map(Item::new)
    }

    pub(super) fn member(&self, object: Item<'_>, name: &[u8]) -> Option<Item<'_>> {
        (object.shape() == Shape::Object)
            .then(|| self.find(&object.id().child(Part::Members, name)))?
    }

    fn between(&self, id: Id, first: Part, end: Part) -> Range<usize> {
        self.cells.count_before(&id.start(first))..self.cells.count_before(&id.start(end))
    }

    /// Iterates over all that is stored directly under a name, whether it is visible or not.
    pub(super) fn stored_under(&self, name: &[u8]) -> impl Iterator<Item = &[u8]> + use<'_> {
        let range = self.between(Id::of(name), Part::WrittenLength, Part::End);
        self.cells.range(range).map(|(name, _)| name)
    }

    /// Returns the children of a value. Those of an object are in the order of their names.
    pub(super) fn children(&self, item: Item<'_>) -> Children {
        match item.shape() {
            Shape::Object => Children([self.between(item.id(), Part::Members, Part::End), 0..0]),
            Shape::Array => self.elements(item.id()),
            _ => Children::default(),
        }
    }

    fn elements(&self, id: Id) -> Children {
        let all = self.between(id, Part::Elements, Part::LastPlace);
        let Some(length) = self.cells.value(&id.start(Part::WrittenLength)) else {
            return Children([all, 0..0]);
        };
        let hidden = hidden_numbers(length);
        let index = |number| {
            self.cells
                .count_before(&id.child(Part::Elements, &position::written(number)))
        };
        let end = index(hidden.start);
        let resumed = if end == all.end {
            end
        } else {
            index(hidden.end)
        };
        Children([all.start..end, resumed..all.end])
    }

    /// Returns the child at an index.
    pub(super) fn at(&self, children: &Children, index: usize) -> Option<Item<'_>> {
        let [first, second] = children.0.clone();
        self.cells
            .at(first.chain(second).nth(index)?)
            .map(Item::new)
    }

    /// Returns the index of the child with this name.
    pub(super) fn index_of(&self, children: &Children, name: &[u8]) -> Option<usize> {
        let ([first, second], at) = (&children.0, self.cells.rank(name)?);
        let later = || {
            second
                .contains(&at)
                .then(|| first.len() + at - second.start)
        };
        first.contains(&at).then(|| at - first.start).or_else(later)
    }

    /// Returns the children of a value in the order of the document, and counts them as visited.
    pub(super) fn in_order(&self, item: Item<'_>) -> Result<SmallVec<[Item<'_>; 8]>> {
        let (mut items, shape) = (SmallVec::<[Item<'_>; 8]>::new(), item.shape());
        if !matches!(shape, Shape::Object | Shape::Array) {
            return Ok(items);
        }
        // One search and a scan are faster than the searches for both ends.
        let id = item.id();
        let (first, wanted) = if shape == Shape::Object {
            (Part::Members, Part::Members)
        } else {
            (Part::WrittenLength, Part::Elements)
        };
        let (first, wanted) = (id.start(first), id.start(wanted));
        let mut hidden = 0..0;
        for child in self
            .cells
            .range(self.cells.count_before(&first)..usize::MAX)
            .map(Item::new)
        {
            if child.name.starts_with(&wanted) {
                if shape == Shape::Object || !hidden.contains(&position::number(child.label())) {
                    items.push(child);
                }
            } else if child.name == first {
                hidden = hidden_numbers(child.cell);
            } else {
                break;
            }
        }
        if shape == Shape::Object {
            items.sort_by_key(|member| member.place());
        }
        self.spend(items.len()).map(|()| items)
    }

    /// Returns the text of a scalar, and counts the work of reading a long one.
    pub(super) fn read<'d>(&self, item: Item<'d>) -> Result<&'d [u8]> {
        self.spend(item.cell.len() / 1024).map(|()| item.text())
    }

    /// Returns a value with all that it contains.
    pub(super) fn value(&self, item: Item<'_>) -> Result<Value> {
        let children = self.in_order(item)?.into_iter();
        let member = |child: Item<'_>| {
            Ok((
                String::from_utf8_lossy(child.label()).into_owned(),
                self.value(child)?,
            ))
        };
        Ok(match item.shape() {
            Shape::Array => Value::Array(
                children
                    .map(|child| self.value(child))
                    .collect::<Result<_>>()?,
            ),
            Shape::Object => Value::Object(Box::new(children.map(member).collect::<Result<_>>()?)),
            _ => Value::scalar(self.read(item)?),
        })
    }
}

/// Returns the numbers of the positions that lie beyond the length with which an array was written. Elements there are
/// the end of a longer array that was written concurrently, and has lost.
fn hidden_numbers(written_length: &[u8]) -> Range<i64> {
    split_json(written_length).0.min(APPENDED_MIN as u64) as i64..APPENDED_MIN
}
