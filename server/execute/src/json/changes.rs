//! The planned changes to the cells of a document. A command applies them last, so one that fails has changed nothing.

use super::failure::Result;
use super::name_filter;
use super::packed::Packed;
use super::taken::starting_with;
use crate::env::Env;
use crate::refusal::Refusal;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use tandem_merge::document::{Content, Part, below_packed};
use tandem_merge::record::{RECORD_BYTES_MAX, TooLarge};
use tandem_merge::{Draft, Elements, Kind, Number};

/// Bytes that a record needs for a cell besides its name and value.
const CELL_BYTES: usize = 4;

#[derive(Debug)]
pub(super) enum Change {
    Put(Vec<u8>),
    /// A put of a run or a bucket, which needs no copy.
    Share(Arc<[u8]>),
    Remove,
    /// The removal of a cell that a packed child would have had. The journal of conflicts needs it.
    Announce,
    Add(Box<Increment>),
}

#[derive(Debug)]
pub(super) struct Increment {
    /// The cell to start from, if the number was packed.
    pub(super) unpacked: Option<Vec<u8>>,
    pub(super) delta: Number,
    /// The cell that it should lead to.
    pub(super) expected: Vec<u8>,
}

impl Increment {
    fn apply(&self, key: &[u8], name: &[u8], draft: &mut Draft<'_>, env: &Env<'_>) {
        if let Some(cell) = &self.unpacked {
            draft.put(key, Kind::Json, name, cell);
        }
        let is_added = draft.add(key, Kind::Json, name, self.delta).is_ok();
        let cell = draft.element(key, Kind::Json, name).unwrap_or_default();
        let shown = Content::decode(&cell);
        let expected = Content::decode(&self.expected);
        // A counter adds floats as decimals. With one master, the last digit matters more than merging.
        let is_near = shown.body == expected.body || !env.concurrency.allows_exact_floats();
        if !is_added || !is_near || shown.place != expected.place {
            draft.put(key, Kind::Json, name, &self.expected);
        }
    }
}

/// Changes to the cells of a key. A later change to a cell replaces an earlier one.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// Whether they replace the whole document.
    replaces: bool,
    cells: BTreeMap<Vec<u8>, Change>,
    bytes: usize,
    /// Bytes by which they may exceed a record.
    slack_bytes: usize,
}

impl Changes {
    /// Returns changes that begin with the removal of all cells.
    pub(super) fn replacing() -> Self {
        Self {
            replaces: true,
            ..Self::default()
        }
    }

    /// Like [`Self::replacing`], but they fail only when they are far too large for a record.
    pub(super) fn oversized() -> Self {
        Self {
            slack_bytes: RECORD_BYTES_MAX / 2,
            ..Self::replacing()
        }
    }

    pub(super) fn replaces(&self) -> bool {
        self.replaces
    }

    /// Returns their approximate size in a record.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }

    pub(super) fn contains(&self, name: &[u8]) -> bool {
        self.cells.contains_key(name)
    }

    /// Adds a change. Fails if they no longer fit a record.
    pub(super) fn push(&mut self, name: Vec<u8>, change: Change) -> Result {
        let value_bytes = match &change {
            Change::Put(value) => value.len(),
            Change::Share(value) => value.len(),
            Change::Remove | Change::Announce => 0,
            Change::Add(increment) => increment.expected.len(),
        };
        self.bytes += name.len() + value_bytes + CELL_BYTES;
        self.cells.insert(name, change);
        if self.bytes > RECORD_BYTES_MAX + self.slack_bytes {
            return Err(Refusal::TooLarge(TooLarge { bytes: self.bytes }).into());
        }
        Ok(())
    }

    /// Writes the runs and buckets of a value.
    pub(super) fn push_runs(&mut self, prefix: &[u8], value: &Packed) -> Result {
        for (first, run) in &value.runs {
            self.push(
                Part::Runs.numbered(prefix, *first),
                Change::Share(Arc::clone(run)),
            )?;
        }
        for (number, bucket) in value.buckets.iter().enumerate() {
            self.push(
                Part::Buckets.numbered(prefix, number),
                Change::Share(Arc::clone(bucket)),
            )?;
        }
        if let Some(filter) = name_filter::build(value) {
            self.push(Part::Buckets.numbered(prefix, 0), Change::Put(filter))?;
        }
        for (index, inner) in &value.nested {
            self.push_runs(&below_packed(prefix, *index), inner)?;
        }
        Ok(())
    }

    /// Returns the names that begin with `start`, of the cells that exist after the changes so far.
    pub(super) fn names_from(&self, stored: &Elements<'_>, start: &[u8]) -> Vec<Vec<u8>> {
        let planned = self
            .cells
            .range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        let written = planned
            .take_while(|(name, _)| name.starts_with(start))
            .filter(|(_, change)| !matches!(change, Change::Remove | Change::Announce))
            .map(|(name, _)| name.clone());
        let unchanged = starting_with(stored, start).filter(|(name, _)| !self.contains(name));
        unchanged
            .map(|(name, _)| name.to_vec())
            .chain(written)
            .collect()
    }

    /// Removes the stored and planned cells whose names begin with `start`.
    pub(super) fn remove_all(&mut self, stored: &Elements<'_>, start: &[u8]) -> Result {
        let mut names = self.names_from(stored, start).into_iter();
        names.try_for_each(|name| self.push(name, Change::Remove))
    }

    /// Writes the changes to a key that is a document or does not exist.
    pub(super) fn apply(&self, key: &[u8], draft: &mut Draft<'_>, env: &Env<'_>) {
        let deadline = self.replaces.then(|| draft.deadline(key)).flatten();
        if self.replaces {
            draft.delete_keeping_ttl(key);
        }
        // A document without the cell of its root must not be empty in between, which would end its TTL.
        let is_removal = |cell: &(&Vec<u8>, &Change)| matches!(cell.1, Change::Remove);
        let writes = self.cells.iter().filter(|cell| !is_removal(cell));
        for (name, change) in writes.chain(self.cells.iter().filter(is_removal)) {
            match change {
                Change::Put(value) => _ = draft.put(key, Kind::Json, name, value),
                Change::Share(value) => _ = draft.put(key, Kind::Json, name, value),
                Change::Remove => _ = draft.remove(key, Kind::Json, name),
                Change::Announce => {
                    draft.put(key, Kind::Json, name, &[]);
                    draft.remove(key, Kind::Json, name);
                }
                Change::Add(increment) => increment.apply(key, name, draft, env),
            }
        }
        if let Some(deadline) = deadline {
            draft.expire(key, deadline);
        }
    }
}
