//! The index by time, which lists the stored keys that need the sweeper.
//!
//! ```text
//! 2^64 - 1 | 0 | 2 u8                                 state of the index
//! 2^64 - 1 | 0 | 3 + lane u8 | position u64 | key     size of the key's state in sectors u16
//! ```
//!
//! A run that writes a key also writes its rows, and removes those of its former state. A row is only a hint: the
//! sweeper decides by the key's own state or stub.

use super::error::TreeError;
use super::index_state::IndexState;
use super::row_key::{HASH_BYTES, PAGE_HASH};
use super::scope::ReadScope;
use super::{Sink, Tree};
use crate::counts::TreeContents;
use crate::due::{Due, Interval, Lane};
use lsm_tree::Slice;
use tandem_merge::Object;

const STATE_KEY: [u8; 9] = [0, 0, 0, 0, 0, 0, 0, 0, 2];
/// Unit of the size in a row.
const SECTOR_BYTES: usize = 512;
/// Bytes of earlier tombstones that a run may pass in order to raise a floor.
const PASSED_BYTES_MAX: usize = 1 << 20;

/// A place in a lane.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct IndexKey {
    pub(crate) position: u64,
    pub(crate) key: Vec<u8>,
}

impl IndexKey {
    /// Returns the place before all keys at a position.
    pub(crate) fn first_at(position: u64) -> Self {
        let key = Vec::new();
        Self { position, key }
    }

    /// Returns the approximate size of its row.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.len()
    }
}

/// A row that was read.
#[derive(Debug)]
pub(crate) struct IndexRow {
    pub(crate) at: IndexKey,
    /// Size of the key's state, rounded down to sectors; `None` for a tombstone.
    pub(crate) state_bytes: Option<usize>,
}

impl IndexRow {
    fn decode((row, value): (Slice, Option<Slice>)) -> Option<Self> {
        let (position, key) = row
            .get(HASH_BYTES + STATE_KEY.len()..)?
            .split_first_chunk()?;
        let sectors = value.map(|it| it.first_chunk().copied().map_or(0, u16::from_le_bytes));
        Some(Self {
            at: IndexKey {
                position: u64::from_be_bytes(*position),
                key: key.to_vec(),
            },
            state_bytes: sectors.map(|sectors| usize::from(sectors) * SECTOR_BYTES),
        })
    }
}

/// Appends the part of a row's key that follows [`PAGE_HASH`].
fn put_name(out: &mut Vec<u8>, lane: Lane, position: u64, key: &[u8]) {
    out.extend_from_slice(&[0; 8]);
    out.push(3 + lane as u8);
    out.extend_from_slice(&position.to_be_bytes());
    out.extend_from_slice(key);
}

/// Returns when an object is due, which may read a page. If that is damaged, the sweeper has to keep trying the key.
pub(crate) fn read_due(object: &Object) -> Result<Due, TreeError> {
    match ReadScope::run(|_| Due::of(object.summary())) {
        Err(error) if error.marks_tree() => Ok(Due::ALWAYS),
        due => due,
    }
}

impl Tree {
    /// Reads the state of the index. A tree without one has to be indexed, unless it has no expiries and no counters.
    pub(crate) fn load_index(&self, contents: TreeContents) {
        let may_have_garbage = contents.counts.expires > 0 || contents.has_counters;
        let mut state = match self.get(PAGE_HASH, &STATE_KEY) {
            Ok(Some(row)) => IndexState::decode(&row).unwrap_or(IndexState::UNKNOWN),
            Ok(None) if may_have_garbage && !self.is_empty() => IndexState {
                unindexed: Interval::ALL,
                ..IndexState::default()
            },
            Ok(None) => IndexState::default(),
            Err(_) => IndexState::UNKNOWN,
        };
        if state.unindexed.is_empty() {
            state.unindexed = std::mem::take(&mut state.skipped);
        }
        self.set_index(state);
    }

    /// Takes over the state that a run has stored, once that run is visible.
    pub(crate) fn set_index(&self, state: IndexState) {
        *self.index.lock() = state;
    }

    /// Stores that all keys have to be indexed again. No other run may be written meanwhile.
    pub(crate) fn restart_indexing(&self) -> Result<(), TreeError> {
        let state = IndexState::UNKNOWN;
        self.ingest(|_, sink| sink.put(PAGE_HASH, &STATE_KEY, Some(state.encode())))?;
        self.set_index(state);
        Ok(())
    }

    /// Returns a position below which a lane has no keys.
    pub(crate) fn index_floor(&self, lane: Lane) -> u64 {
        self.index.lock().floors[lane as usize]
    }

    /// Whether all readable keys have their rows.
    pub(crate) fn is_indexed(&self) -> bool {
        self.index.lock().unindexed.is_empty()
    }

    /// Iterates over a snapshot of a lane, including its tombstones.
    pub(crate) fn index_rows(
        &self,
        lane: Lane,
        from: &IndexKey,
    ) -> impl Iterator<Item = Result<IndexRow, TreeError>> + use<> {
        let mut first = PAGE_HASH.to_be_bytes().to_vec();
        let mut end = first.clone();
        put_name(&mut first, lane, from.position, &from.key);
        put_name(&mut end, lane, u64::MAX, &[]);
        let rows = self.rows_between(&first, &end);
        rows.filter_map(|row| row.map(IndexRow::decode).transpose())
    }
}

/// A row that a run writes or removes.
struct Edit {
    lane: Lane,
    position: u64,
    key_at: usize,
    key_bytes: u16,
    /// `None` removes the row.
    sectors: Option<u16>,
}

impl Edit {
    fn place<'k>(&self, keys: &'k [u8]) -> (Lane, u64, &'k [u8]) {
        let key = &keys[self.key_at..][..self.key_bytes.into()];
        (self.lane, self.position, key)
    }
}

/// The changes that one run makes to the index. No other run may be written to the tree meanwhile.
pub(crate) struct IndexEdits<'t> {
    tree: &'t Tree,
    pub(super) state: IndexState,
    edits: Vec<Edit>,
    keys: Vec<u8>,
}

impl<'t> IndexEdits<'t> {
    pub(crate) fn new(tree: &'t Tree) -> Self {
        Self {
            tree,
            state: *tree.index.lock(),
            edits: Vec::new(),
            keys: Vec::new(),
        }
    }

    /// Returns the memory that the changes take.
    pub(super) fn bytes(&self) -> usize {
        self.edits.len() * size_of::<Edit>() + self.keys.len()
    }

    /// Adds the rows of a key's new state.
    pub(crate) fn add(&mut self, hash: u64, key: &[u8], due: Due, state_bytes: usize) {
        let sectors = u16::try_from(state_bytes / SECTOR_BYTES).unwrap_or(u16::MAX);
        self.push(hash, key, due, Some(sectors));
    }

    /// Removes the rows of a former state, except for those that are also added.
    pub(crate) fn remove(&mut self, hash: u64, key: &[u8], due: Due) {
        self.push(hash, key, due, None);
    }

    fn push(&mut self, hash: u64, key: &[u8], due: Due, sectors: Option<u16>) {
        for lane in Lane::ALL {
            let Some(position) = due.position(lane, hash) else {
                continue;
            };
            if !self.keys.ends_with(key) {
                self.keys.extend_from_slice(key);
            }
            self.edits.push(Edit {
                lane,
                position,
                key_at: self.keys.len() - key.len(),
                key_bytes: key.len() as u16,
                sectors,
            });
        }
    }

    /// Writes the changes, unless the run changes nothing. Must follow the stubs and precede all pages. Returns the
    /// argument for [`Tree::set_index`].
    pub(crate) fn write(&mut self, sink: &mut Sink<'_>) -> Result<IndexState, TreeError> {
        if sink.count == 0 && self.state == *self.tree.index.lock() {
            return Ok(self.state);
        }
        let keys = &self.keys;
        self.edits
            .sort_unstable_by_key(|edit| (edit.place(keys), edit.sectors.is_none()));
        self.edits.dedup_by_key(|edit| edit.place(keys));
        self.state.floors = Lane::ALL.map(|lane| self.new_floor(lane));
        sink.put(PAGE_HASH, &STATE_KEY, Some(self.state.encode()))?;
        let mut name = Vec::new();
        for edit in &self.edits {
            let (lane, position, key) = edit.place(keys);
            name.clear();
            put_name(&mut name, lane, position, key);
            let value = edit
                .sectors
                .map(|sectors| Slice::from(&sectors.to_le_bytes()[..]));
            sink.put(PAGE_HASH, &name, value)?;
        }
        self.edits = Vec::new();
        self.keys = Vec::new();
        Ok(self.state)
    }

    /// Returns the floor of a lane after the sorted changes. Reads the rows that they remove from its front, and a
    /// bounded number of earlier tombstones.
    fn new_floor(&self, lane: Lane) -> u64 {
        let edits = self.edits.iter().filter(|edit| edit.lane == lane);
        let first_added = edits.clone().find(|edit| edit.sectors.is_some());
        let first_added = first_added.map_or(u64::MAX, |edit| edit.position);
        let mut floor = self.state.floors[lane as usize];
        if first_added <= floor {
            return first_added;
        }
        let mut removed = edits.map(|edit| edit.place(&self.keys)).peekable();
        let mut passed_bytes = 0;
        for row in self.tree.index_rows(lane, &IndexKey::first_at(floor)) {
            let Ok(row) = row else { return floor };
            floor = row.at.position;
            if floor >= first_added {
                break;
            }
            let place = (lane, floor, row.at.key.as_slice());
            while removed.next_if(|other| *other < place).is_some() {}
            if removed.peek() == Some(&place) {
                continue;
            }
            passed_bytes += row.at.bytes();
            if row.state_bytes.is_some() || passed_bytes > PASSED_BYTES_MAX {
                return floor;
            }
        }
        first_added
    }
}
