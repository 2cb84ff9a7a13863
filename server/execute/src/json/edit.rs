//! Plans the changes of one command to a document, so that a command that fails has changed nothing.

use super::document::{Document, Item, Node};
use super::failure::{Failure, Result};
use super::layout::{self, ADDED_PLACE_MIN, Id, Part, ROOT};
use super::position;
use super::value::{CELLS_MAX, DEPTH_MAX, Value, too_many_values};
use crate::env::Env;
use crate::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};
use tandem_merge::record::{RECORD_BYTES_MAX, TooLarge};
use tandem_merge::{Draft, Kind, Number, json_number, split_json};

/// Bytes that a record needs for an element besides its name and value.
const ELEMENT_BYTES: usize = 4;

#[derive(Debug, Clone, PartialEq)]
enum Change {
    Put(Vec<u8>),
    Remove,
    /// An increment, and the value that it should lead to.
    Add(Number, Vec<u8>),
}

/// Changes to the elements of a key.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Changes {
    /// Whether they replace the whole document.
    replaces: bool,
    /// The objects and arrays around the changed values. They are written again, so that a change survives their
    /// concurrent removal, as that of a field survives the removal of its hash.
    around: BTreeMap<Vec<u8>, Vec<u8>>,
    list: Vec<(Vec<u8>, Change)>,
    /// The names that were written, if a later change may remove the value that they are in.
    written: Option<BTreeSet<Vec<u8>>>,
    /// Change in the number of elements.
    gain: isize,
    bytes: usize,
}

impl Changes {
    /// Returns the changes that make a value the whole document.
    pub(crate) fn whole(value: &Value) -> Result<Self> {
        let mut changes = Self {
            replaces: true,
            ..Self::default()
        };
        changes.write(None, ROOT.to_vec(), (0, value), 0)?;
        changes.check_count(0)
    }

    /// Returns their approximate size in a record.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    fn check_count(self, stored: usize) -> Result<Self> {
        if self.gain > 0 && stored.saturating_add_signed(self.gain) > CELLS_MAX {
            return Err(Failure::new(too_many_values()));
        }
        Ok(self)
    }

    fn push(&mut self, name: Vec<u8>, change: Change) -> Result {
        let (gain, value_bytes) = match &change {
            Change::Put(value) => (1, value.len()),
            Change::Remove => (-1, 0),
            Change::Add(_, value) => (0, value.len()),
        };
        if let (Some(written), Change::Put(_)) = (&mut self.written, &change) {
            written.insert(name.clone());
        }
        self.gain += gain;
        self.bytes += name.len() + value_bytes + ELEMENT_BYTES;
        self.list.push((name, change));
        if self.bytes > RECORD_BYTES_MAX {
            return Err(Refusal::TooLarge(TooLarge { bytes: self.bytes }).into());
        }
        Ok(())
    }

    /// Removes all that is stored under a name, including what concurrent writes of another type have left.
    fn remove_under(&mut self, document: &Document<'_>, name: &[u8]) -> Result {
        let mut names: Vec<_> = document.stored_under(name).map(<[u8]>::to_vec).collect();
        if let Some(written) = &mut self.written {
            let [first, end] =
                [Part::WrittenLength, Part::End].map(|part| Id::of(name).start(part).to_vec());
            names.extend(written.extract_if(first..end, |_| true));
            names.sort_unstable();
            names.dedup();
        }
        names.into_iter().try_for_each(|child| {
            self.remove_under(document, &child)?;
            self.push(child, Change::Remove)
        })
    }

    /// Writes a value with its place. `depth` is the number of objects and arrays around it.
    fn write(
        &mut self,
        old: Option<&Document<'_>>,
        name: Vec<u8>,
        (place, value): (u64, &Value),
        depth: usize,
    ) -> Result {
        old.map_or(Ok(()), |document| self.remove_under(document, &name))?;
        if !matches!(value, Value::Scalar(_)) && depth >= DEPTH_MAX {
            return Err(Failure::new(format_args!(
                "recursion limit exceeded: a document can have at most {DEPTH_MAX} levels"
            )));
        }
        let id = || Id::of(&name);
        let children: Vec<_> = match value {
            Value::Scalar(_) => Vec::new(),
            Value::Array(values) => {
                let (id, length) = (id(), layout::cell(values.len() as u64, &[]));
                self.push(id.start(Part::WrittenLength).to_vec(), Change::Put(length))?;
                let element = |(index, value)| {
                    (
                        id.child(Part::Elements, &position::written(index)),
                        (0, value),
                    )
                };
                (0..).zip(values).map(element).collect()
            }
            Value::Object(members) => {
                let id = id();
                let names = members
                    .keys()
                    .map(|member| id.child(Part::Members, member.as_bytes()));
                names.zip((0..).zip(members.values())).collect()
            }
        };
        for (name, child) in children {
            // What is under a stored child is gone by now. But an expiry can leave members without their object.
            let is_container = !matches!(child.1, Value::Scalar(_));
            let old = old.filter(|document| is_container && document.find(&name).is_none());
            self.write(old, name, child, depth + 1)?;
        }
        self.push(name, Change::Put(layout::cell(place, value.head())))
    }

    /// Writes the changes to a key that is a document or does not exist.
    pub(crate) fn apply(&self, key: &[u8], draft: &mut Draft<'_>, env: &Env<'_>) {
        let deadline = self.replaces.then(|| draft.deadline(key)).flatten();
        if self.replaces {
            draft.delete(key);
        }
        for (name, value) in &self.around {
            draft.put(key, Kind::Json, name, value);
        }
        for (name, change) in &self.list {
            match change {
                Change::Put(value) => _ = draft.put(key, Kind::Json, name, value),
                Change::Remove => _ = draft.remove(key, Kind::Json, name),
                Change::Add(delta, expected) => {
                    let is_added = draft.add(key, Kind::Json, name, *delta).is_ok();
                    let shown = draft.element(key, Kind::Json, name).unwrap_or_default();
                    // A counter adds floats as decimals. With one master, the last digit matters more than merging.
                    let is_near = !env.concurrency.allows_exact_floats()
                        && split_json(&shown).0 == split_json(expected).0;
                    if !is_added || !(is_near || *shown == **expected) {
                        draft.put(key, Kind::Json, name, expected);
                    }
                }
            }
        }
        if let Some(deadline) = deadline {
            draft.expire(key, deadline);
        }
    }
}

/// The changes to a document that are being planned.
pub(super) struct Edit<'d, 'o> {
    pub(super) document: &'d Document<'d>,
    /// The draft and the key of the document.
    source: (&'d Draft<'o>, &'d [u8]),
    changes: Changes,
    /// The place of the member that was added last, by the name of its object.
    last_places: BTreeMap<&'d [u8], u64>,
}

impl<'d, 'o> Edit<'d, 'o> {
    pub(super) fn new(document: &'d Document<'d>, draft: &'d Draft<'o>, key: &'d [u8]) -> Self {
        Self {
            document,
            source: (draft, key),
            changes: Changes::default(),
            last_places: BTreeMap::new(),
        }
    }

    /// Prepares for changes to values that are inside each other. The inner ones must come first.
    pub(super) fn expect_nesting(&mut self) {
        self.changes.written = Some(BTreeSet::new());
    }

    pub(super) fn finish(self) -> Result<Changes> {
        let stored = if self.changes.replaces {
            0
        } else {
            self.document.cells.len()
        };
        self.changes.check_count(stored)
    }

    fn keep<'i>(&mut self, containers: impl Iterator<Item = Item<'i>>) {
        for item in containers {
            if self
                .changes
                .around
                .insert(item.name.to_vec(), item.cell.to_vec())
                .is_some()
            {
                break;
            }
        }
    }

    pub(super) fn replace(&mut self, node: &Node<'_>, value: &Value) -> Result {
        if node.parent.is_none() {
            self.changes = Changes::whole(value)?;
            return Ok(());
        }
        self.keep(node.ancestors());
        self.changes.gain -= 1;
        let (name, place) = (node.item.name.to_vec(), node.item.place());
        self.changes.write(
            Some(self.document),
            name,
            (place, value),
            node.ancestors().count(),
        )
    }

    /// Removes any value but the root.
    pub(super) fn remove(&mut self, node: &Node<'_>) -> Result {
        self.keep(node.ancestors());
        self.changes.push(node.item.name.to_vec(), Change::Remove)?;
        self.changes.remove_under(self.document, node.item.name)
    }

    /// Adds to a number, whose value is `sum` afterwards.
    pub(super) fn increment(&mut self, node: &Node<'_>, delta: Number, sum: Number) -> Result {
        self.keep(node.ancestors());
        let expected = json_number(node.item.cell, sum);
        self.changes
            .push(node.item.name.to_vec(), Change::Add(delta, expected))
    }

    fn add_child(&mut self, parent: &Node<'_>, name: Vec<u8>, child: (u64, &Value)) -> Result {
        self.keep([parent.item].into_iter().chain(parent.ancestors()));
        self.changes.write(
            Some(self.document),
            name,
            child,
            parent.ancestors().count() + 1,
        )
    }

    /// Adds a member after all others of an object, which must not have it.
    pub(super) fn add_member(&mut self, object: &Node<'d>, member: &str, value: &Value) -> Result {
        let ((draft, key), id) = (self.source, object.item.id());
        let name = id.start(Part::LastPlace);
        let place = self.last_places.entry(object.item.name).or_insert_with(|| {
            let stored = self.document.cells.value(&name);
            self.changes.gain += isize::from(stored.is_none());
            // Another master may have added more members than the one whose write has won.
            let all = draft.stored_values(key, Kind::Json, &name).chain(stored);
            all.map(|cell| split_json(cell).0)
                .fold(ADDED_PLACE_MIN - 1, u64::max)
        });
        *place = place.saturating_add(1);
        let place = *place;
        self.changes.gain -= 1;
        self.changes
            .push(name.to_vec(), Change::Put(layout::cell(place, &[])))?;
        self.add_child(
            object,
            id.child(Part::Members, member.as_bytes()),
            (place, value),
        )
    }

    /// Inserts values before the element at `index` of an array, or at its end.
    pub(super) fn insert(
        &mut self,
        array: &Node<'_>,
        index: usize,
        values: &[Value],
        env: &Env<'_>,
    ) -> Result {
        let (document, children) = (self.document, self.document.children(array.item));
        let label = |index| document.at(&children, index).map(Item::label);
        let mut left = index.checked_sub(1).and_then(label).map(<[u8]>::to_vec);
        let writer = env.distinct_writer(self.source.0);
        for value in values {
            let too_deep = "too many elements were inserted between each other at this point of the array; \
                            write the array again with JSON.SET";
            let position = position::between(left.as_deref(), label(index), writer, env.now);
            let position = left.insert(position.ok_or_else(|| Failure::new(too_deep))?);
            self.add_child(
                array,
                array.item.id().child(Part::Elements, position),
                (0, value),
            )?;
        }
        Ok(())
    }
}
