//! Reads a stored document value by value, and limits the work of one command.

use super::container::{Children, Container, Home, Item};
use super::failure::{Failure, Result};
use super::taken::starting_with;
use super::value::{Shape, Value};
use super::{earlier, packed};
use crate::collection::holds;
use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use tandem_merge::document::{Content, Form, Link, ROOT, TOP, below, below_packed, owners};
use tandem_merge::{Draft, Elements, Kind};

/// Steps that a command may take in any document. A step is about the time that it takes to visit one value.
const STEPS_MIN: usize = 1_000_000;
/// Further steps for each byte of the document, and the most of those.
const STEPS_PER_BYTE: usize = 4;
const FURTHER_STEPS_MAX: usize = 16_000_000;
/// Most bytes that count for one cell. A longer one is a single string.
const COUNTED_BYTES_MAX: usize = 2048;

/// A value with the way to it.
#[derive(Debug)]
pub(super) struct Node<'d> {
    cells: &'d Elements<'d>,
    pub(super) item: Item<'d>,
    pub(super) parent: Option<Rc<Node<'d>>>,
    prefix: OnceCell<Box<[u8]>>,
    has_cells: OnceCell<bool>,
}

impl<'d> Node<'d> {
    fn new(cells: &'d Elements<'d>, item: Item<'d>, parent: Option<Rc<Self>>) -> Rc<Self> {
        Rc::new(Self {
            cells,
            item,
            parent,
            prefix: OnceCell::new(),
            has_cells: OnceCell::new(),
        })
    }

    pub(super) fn child(self: &Rc<Self>, item: Item<'d>) -> Rc<Self> {
        Self::new(self.cells, item, Some(Rc::clone(self)))
    }

    /// Iterates over the value and the objects and arrays around it, from the inside.
    pub(super) fn outwards(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |node| node.parent.as_deref())
    }

    /// Returns a number that no other value has while the document is open.
    pub(super) fn address(&self) -> usize {
        self.item.content.body.as_ptr().addr()
    }

    /// Returns the name of the cell that it has, or gets when it is changed.
    pub(super) fn cell_name(&self) -> Vec<u8> {
        self.parent.as_ref().map_or_else(Vec::new, |parent| {
            parent
                .container()
                .part()
                .name(parent.prefix(), &self.item.label())
        })
    }

    /// Returns the start of the names of its cells.
    pub(super) fn prefix(&self) -> &[u8] {
        self.prefix.get_or_init(|| {
            let outer = self.parent.as_deref().map_or(TOP, Self::prefix);
            match (self.item.home, self.item.content.form) {
                (Home::Packed(_), _) => below_packed(outer, self.item.index()).into(),
                (Home::Cell(slot), Form::Saved(generation)) => {
                    let mut prefix = below(outer, slot);
                    prefix.extend_from_slice(&generation.0);
                    prefix.into()
                }
                (Home::Cell(_), _) => earlier::prefix(&self.cell_name()).into(),
            }
        })
    }

    /// Whether it may have cells. If not, its body is its JSON.
    pub(super) fn has_cells(&self) -> bool {
        let Content { form, body, .. } = self.item.content;
        let find = || {
            if form == Form::Earlier || packed::counts(body).is_some() {
                return true;
            }
            match &self.parent {
                Some(parent) => {
                    parent.has_cells() && starting_with(self.cells, self.prefix()).next().is_some()
                }
                None => self.cells.len() > 1 || self.cells.value(ROOT).is_none(),
            }
        };
        self.item.is_container() && *self.has_cells.get_or_init(find)
    }

    pub(super) fn container(&self) -> Container<'_, 'd> {
        let has_cells = self.has_cells();
        Container {
            cells: self.cells,
            item: self.item,
            prefix: if has_cells { self.prefix() } else { TOP },
            has_cells,
        }
    }

    pub(super) fn children(&self) -> Children<'_, 'd> {
        self.container().children()
    }

    pub(super) fn member(self: &Rc<Self>, name: &[u8]) -> Option<Rc<Self>> {
        Some(self.child(self.container().member(name)?))
    }
}

/// A document as one command sees it.
#[derive(Debug)]
pub(super) struct Document<'a> {
    pub(super) cells: Elements<'a>,
    steps: Cell<usize>,
    /// It depends on all cells, so only a command that has exceeded [`STEPS_MIN`] computes it.
    steps_max: OnceCell<usize>,
}

impl<'a> Document<'a> {
    /// Returns the document of a key, if it exists. Fails if it has another type.
    pub(super) fn open(draft: &'a Draft<'_>, key: &[u8]) -> Result<Option<Self>> {
        Ok(holds(draft, key, Kind::Json)?.then(|| Self {
            steps_max: OnceCell::new(),
            ..Self::unlimited(draft, key)
        }))
    }

    /// Returns a document for an export, which must not fail.
    pub(super) fn unlimited(draft: &'a Draft<'_>, key: &[u8]) -> Self {
        Self {
            cells: draft.by_name(key, Kind::Json),
            steps: Cell::new(0),
            steps_max: OnceCell::from(usize::MAX),
        }
    }

    /// Counts steps, and fails if there were too many.
    pub(super) fn spend(&self, steps: usize) -> Result {
        let steps = self.steps.get().saturating_add(steps);
        self.steps.set(steps);
        if steps > STEPS_MIN && steps > *self.steps_max.get_or_init(|| self.allowed_steps()) {
            let text = "the path visits too many values; name them more exactly, or use fewer recursive descents \
                        or simpler patterns";
            return Err(Failure::new(text));
        }
        Ok(())
    }

    fn allowed_steps(&self) -> usize {
        let mut bytes = 0;
        self.cells.visit_range(0..self.cells.len(), |_, value| {
            bytes += value.len().min(COUNTED_BYTES_MAX);
        });
        STEPS_MIN + (STEPS_PER_BYTE * bytes).min(FURTHER_STEPS_MAX)
    }

    pub(super) fn root(&self) -> Rc<Node<'_>> {
        let content = match self.cells.value(ROOT) {
            Some(cell) => Content::decode(cell),
            None => self.remnant(),
        };
        Node::new(
            &self.cells,
            Item {
                home: Home::Cell(ROOT),
                content,
            },
            None,
        )
    }

    /// Returns an empty root for the changes that have survived the concurrent removal or expiry of their key.
    fn remnant(&self) -> Content<'static> {
        let owner = self.cells.at(0).and_then(|(name, _)| owners(name).next());
        let Some(Link::Cell([], generation)) = owner.map(|owner| owner.link) else {
            return Content::decode(b"\0{");
        };
        Content {
            place: 0,
            form: Form::Saved(generation),
            body: if generation.is_array() { b"[]" } else { b"{}" },
        }
    }

    /// Calls `each` with the children of a value in the order of the document, and counts them as visited.
    pub(super) fn visit<'d>(
        &self,
        node: &Rc<Node<'d>>,
        mut each: impl FnMut(Rc<Node<'d>>) -> Result,
    ) -> Result {
        if !node.item.is_container() {
            return Ok(());
        }
        let children = node.children();
        self.spend(children.len())?;
        children
            .starting_at(0)
            .try_for_each(|item| each(node.child(item)))
    }

    /// Returns the text of a scalar, and counts the work of reading a long one.
    pub(super) fn read<'d>(&self, item: Item<'d>) -> Result<&'d [u8]> {
        self.spend(item.text().len() / 1024).map(|()| item.text())
    }

    /// Returns a value with all that it contains.
    pub(super) fn value(&self, node: &Rc<Node<'_>>) -> Result<Value> {
        let mut value = match node.item.shape() {
            Shape::Array => Value::Array(Vec::new()),
            Shape::Object => Value::Object(Box::default()),
            _ => return self.read(node.item).map(Value::scalar),
        };
        self.visit(node, |child| {
            let inner = self.value(&child)?;
            if let Value::Object(members) = &mut value {
                members.insert(
                    String::from_utf8_lossy(&child.item.label()).into_owned(),
                    inner,
                );
            } else if let Value::Array(values) = &mut value {
                values.push(inner);
            }
            Ok(())
        })?;
        Ok(value)
    }
}
