//! Turns the changes of one command to values into changes to cells (documents.md).

use super::changes::{Change, Changes, Increment};
use super::container::{Home, Item};
use super::document::{Document, Node};
use super::failure::{Failure, Result};
use super::packed::{self, Packed};
use super::sweep::{self, Taking};
use super::text::DEPTH_MAX;
use super::value::Shape;
use super::{earlier, position};
use crate::env::Env;
use std::borrow::Cow;
use std::collections::BTreeMap;
use tandem_merge::document::{Content, Form, Generation, Part, ROOT, TOP, below};
use tandem_merge::{Draft, Elements, Kind, Number};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Least place of a member that is added to an object.
const ADDED_PLACE_MIN: u64 = 1 << 21;
/// Size of the changes up to which removals of packed children are [announced](Change::Announce).
const ANNOUNCED_BYTES_MAX: usize = 4 << 10;

/// Returns the place after which members are added to an object.
pub(super) fn last_place(cells: &Elements<'_>, object: &Node<'_>) -> u64 {
    let written = packed::counts(object.item.content.body).map_or(0, |counts| counts.0 as u64);
    let added = cells.value(&Part::LastPlace.name(object.prefix(), &[]));
    added.map_or(written.max(ADDED_PLACE_MIN - 1), |cell| {
        Content::decode(cell).place
    })
}

/// The cell that a value is written to.
struct Target<'t> {
    /// Prefix of the container.
    outer: &'t [u8],
    name: Vec<u8>,
    place: u64,
    /// Whether there was no value before.
    is_new: bool,
}

impl Target<'_> {
    fn root(is_new: bool) -> Self {
        Self {
            outer: TOP,
            name: ROOT.to_vec(),
            place: 0,
            is_new,
        }
    }

    fn write(self, value: &Packed, draft: &Draft<'_>, changes: &mut Changes) -> Result {
        let mut content = Content {
            place: self.place,
            form: Form::Plain,
            body: &value.body,
        };
        if is_container(value) {
            // Masters that create the same empty value can both fill it.
            let is_shared = self.is_new && matches!(content.body, b"{}" | b"[]");
            let hash = if is_shared {
                0
            } else {
                digest(value, draft.change_hash())
            };
            let generation = Generation::new(hash, Shape::of(content.body) == Shape::Array);
            let slot = self.name.get(self.outer.len()..).unwrap_or_default();
            let mut prefix = below(self.outer, slot);
            prefix.extend_from_slice(&generation.0);
            changes.push_runs(&prefix, value)?;
            content.form = Form::Saved(generation);
        }
        changes.push(self.name, Change::Put(content.encode()))
    }
}

fn is_container(value: &Packed) -> bool {
    matches!(Shape::of(&value.body), Shape::Object | Shape::Array)
}

/// Hashes the content, so that two values differ in their generation even if a clock repeats a reading.
fn digest(value: &Packed, seed: u64) -> u64 {
    let mut hash = xxh3_64_with_seed(&value.body, seed);
    for (_, run) in &value.runs {
        hash = xxh3_64_with_seed(run, hash);
    }
    value
        .nested
        .iter()
        .fold(hash, |hash, (_, inner)| digest(inner, hash))
}

/// Returns the changes that make a value the whole document.
pub(super) fn whole(value: &Packed, draft: &Draft<'_>, key: &[u8]) -> Result<Changes> {
    let mut changes = Changes::replacing();
    Target::root(draft.kind(key).is_none()).write(value, draft, &mut changes)?;
    Ok(changes)
}

/// Makes a value the whole document. One that is too large fills the draft until its record is refused.
pub(crate) fn restore(value: &Packed, key: &[u8], draft: &mut Draft<'_>, env: &Env<'_>) {
    let mut changes = Changes::oversized();
    let target = Target::root(draft.kind(key).is_none());
    target.write(value, draft, &mut changes).ok();
    changes.apply(key, draft, env);
}

/// The changes to a document that are being planned. Changes to inner values must come before those to outer ones.
pub(super) struct Edit<'d, 'o> {
    pub(super) document: &'d Document<'d>,
    draft: &'d Draft<'o>,
    key: &'d [u8],
    changes: Changes,
    /// By the prefix of the container.
    takings: BTreeMap<Vec<u8>, Taking>,
    /// The place of the member that was added last, by the address of its object.
    last_places: BTreeMap<usize, u64>,
}

impl<'d, 'o> Edit<'d, 'o> {
    pub(super) fn new(document: &'d Document<'d>, draft: &'d Draft<'o>, key: &'d [u8]) -> Self {
        Self {
            document,
            draft,
            key,
            changes: Changes::default(),
            takings: BTreeMap::new(),
            last_places: BTreeMap::new(),
        }
    }

    pub(super) fn finish(mut self) -> Result<Changes> {
        let cells = &self.document.cells;
        if self.changes.replaces() || (self.changes.is_empty() && self.takings.is_empty()) {
            return Ok(self.changes);
        }
        for (prefix, taking) in self.takings {
            taking.plan(cells, &prefix, &mut self.changes)?;
        }
        sweep::remove_hidden(self.document, self.draft, self.key, &mut self.changes)?;
        Ok(self.changes)
    }

    /// Writes the unpacked containers around a change again, so that a concurrent removal leaves no child without them.
    fn keep(&mut self, container: &Node<'_>) -> Result {
        for node in container.outwards().filter(|node| is_earlier(node)) {
            let name = node.cell_name();
            if self.changes.contains(&name) {
                break;
            }
            self.changes
                .push(name, Change::Put(node.item.content.encode()))?;
        }
        Ok(())
    }

    fn remove_all(&mut self, start: &[u8]) -> Result {
        while let Some((prefix, _)) = self.takings.range(start.to_vec()..).next()
            && prefix.starts_with(start)
        {
            let prefix = prefix.clone();
            self.takings.remove(&prefix);
        }
        self.changes.remove_all(&self.document.cells, start)
    }

    /// Removes all that is inside the value of a cell, and inside those that have lost against it.
    fn empty_cell(&mut self, parent: &Node<'_>, name: &[u8]) -> Result {
        if is_earlier(parent) {
            earlier::remove_under(&mut self.changes, &self.document.cells, name)?;
        }
        self.remove_all(&below(parent.prefix(), &name[parent.prefix().len()..]))
    }

    /// Marks a child as taken if it is packed, and removes all that is inside it.
    fn take(&mut self, parent: &Node<'_>, node: &Node<'_>) -> Result {
        if matches!(node.item.home, Home::Cell(_)) {
            return Ok(());
        }
        let taking = self
            .takings
            .entry(parent.prefix().to_vec())
            .or_insert_with(|| Taking {
                runs: packed::counts(parent.item.content.body).map(|_| parent.item.shape()),
                indexes: Vec::new(),
            });
        taking.indexes.push(node.item.index());
        if node.item.is_container() {
            self.remove_all(node.prefix())?;
        }
        Ok(())
    }

    fn write(&mut self, parent: &Node<'_>, target: Target<'_>, value: &Packed) -> Result {
        if parent.outwards().count() + value.depth > DEPTH_MAX {
            return Err(Failure::new(format_args!(
                "recursion limit exceeded: a document can have at most {DEPTH_MAX} levels"
            )));
        }
        self.keep(parent)?;
        self.empty_cell(parent, &target.name)?;
        target.write(value, self.draft, &mut self.changes)
    }

    pub(super) fn replace(&mut self, node: &Node<'_>, value: &Packed) -> Result {
        let Some(parent) = &node.parent else {
            self.changes = whole(value, self.draft, self.key)?;
            return Ok(());
        };
        self.take(parent, node)?;
        let target = Target {
            outer: parent.prefix(),
            name: node.cell_name(),
            place: node.item.content.place,
            is_new: false,
        };
        self.write(parent, target, value)
    }

    /// Removes any value but the root.
    pub(super) fn remove(&mut self, node: &Node<'_>) -> Result {
        let Some(parent) = &node.parent else {
            return Ok(());
        };
        self.keep(parent)?;
        self.take(parent, node)?;
        let name = node.cell_name();
        if matches!(node.item.home, Home::Cell(_)) {
            self.empty_cell(parent, &name)?;
            self.changes.push(name, Change::Remove)?;
        } else if self.draft.concurrency().is_possible()
            && self.changes.bytes() < ANNOUNCED_BYTES_MAX
        {
            self.changes.push(name, Change::Announce)?;
        }
        Ok(())
    }

    /// Adds to a number, whose value is `sum` afterwards.
    pub(super) fn increment(&mut self, node: &Node<'_>, delta: Number, sum: &[u8]) -> Result {
        if let Some(parent) = &node.parent {
            self.keep(parent)?;
            self.take(parent, node)?;
        }
        let old = node.item.content;
        let unpacked = Content {
            form: Form::Unpacked,
            ..old
        };
        let expected = Content {
            form: Form::Plain,
            body: sum,
            ..old
        };
        let increment = Increment {
            unpacked: matches!(node.item.home, Home::Packed(_)).then(|| unpacked.encode()),
            delta,
            expected: expected.encode(),
        };
        self.changes
            .push(node.cell_name(), Change::Add(increment.into()))
    }

    /// Adds a member after all others of an object, which must not have it.
    pub(super) fn add_member(&mut self, object: &Node<'_>, member: &str, value: &Packed) -> Result {
        let outer = object.prefix();
        let name = Part::LastPlace.name(outer, &[]);
        let last = self.last_places.entry(object.address()).or_insert_with(|| {
            // Another master may have added more members than the one whose write has won.
            let all = self.draft.stored_values(self.key, Kind::Json, &name);
            all.map(|cell| Content::decode(cell).place)
                .fold(last_place(&self.document.cells, object), u64::max)
        });
        *last = last.saturating_add(1);
        let place = *last;
        let counter = Content {
            place,
            form: Form::Plain,
            body: &[],
        };
        self.changes.push(name, Change::Put(counter.encode()))?;
        let name = Part::Members.name(outer, member.as_bytes());
        self.write(
            object,
            Target {
                outer,
                name,
                place,
                is_new: true,
            },
            value,
        )
    }

    /// Inserts values between two neighbours, where `None` is an end of the array. Returns the length of the last
    /// position, in bytes.
    pub(super) fn insert(
        &mut self,
        array: &Node<'_>,
        neighbours: [Option<Item<'_>>; 2],
        values: &[Packed],
        env: &Env<'_>,
    ) -> Result<usize> {
        let [mut left, right] = neighbours.map(|item| item.map_or_default(Item::label));
        let writer = env.distinct_writer(self.draft);
        let outer = array.prefix();
        for value in values {
            left = Cow::Owned(position::between(&left, &right, writer, env.now));
            let name = Part::Elements.name(outer, &left);
            self.write(
                array,
                Target {
                    outer,
                    name,
                    place: 0,
                    is_new: true,
                },
                value,
            )?;
        }
        Ok(left.len())
    }
}

fn is_earlier(node: &Node<'_>) -> bool {
    node.item.content.form == Form::Earlier
}
