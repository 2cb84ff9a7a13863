//! One version of a tree: its sorted runs, which never change. A reader holds the version that it uses.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use crate::hidden::Builder;
use lsm_tree::{InternalValue, Slice, TableId};
use smallvec::SmallVec;

use super::fetched::Fetched;
use super::guide::{Arrived, Guide, Obstacle, Probe, Unread};
use super::list::{Cursor, List, ListedRun};
use super::piece::Piece;
use super::sorted_keys::{Needle, SortedKeys};

/// Number of runs whose filters are asked together.
const PROBES_MAX: usize = 12;

/// Identifies a run while its tree is open. A newer run has a higher id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RunId(pub(super) u64);

/// A failed read of a table.
pub(super) struct Unreadable {
    pub(super) table: TableId,
    pub(super) source: lsm_tree::Error,
}

impl Unreadable {
    pub(super) fn new(piece: &Piece, source: lsm_tree::Error) -> Self {
        piece.guide.suspect();
        let table = piece.guide.table.id();
        Self { table, source }
    }
}

/// Pieces in the order of their keys, without overlaps. All pieces of a table are in the same run.
#[derive(Clone)]
pub(super) struct Run {
    pub(super) id: RunId,
    pub(super) pieces: Vec<Piece>,
    /// Whether a merge is moving its rows into the next older run that is not draining.
    pub(super) is_draining: bool,
}

impl Run {
    pub(super) fn bytes(&self) -> u64 {
        self.pieces.iter().map(Piece::bytes).sum()
    }

    /// Returns the size of the parts of its tables that are in no piece.
    pub(super) fn trimmed_bytes(&self) -> u64 {
        let guides = self.pieces.iter().map(|piece| &piece.guide);
        let sizes: BTreeMap<_, _> = guides.map(|it| (it.table.id(), it.bytes())).collect();
        sizes.values().sum::<u64>() - self.bytes()
    }

    /// Returns the pieces from the first one that may have this key or a higher one.
    pub(super) fn pieces_from(&self, key: &[u8]) -> &[Piece] {
        let first = self.pieces.partition_point(|piece| *piece.keys.end <= *key);
        &self.pieces[first..]
    }

    pub(super) fn pieces_within(&self, keys: &Range<Slice>) -> impl Iterator<Item = &Piece> {
        let pieces = self.pieces_from(&keys.start).iter();
        pieces.take_while(|piece| piece.keys.start < keys.end)
    }

    /// Returns the piece whose range includes a key.
    pub(super) fn piece_at(&self, key: &[u8]) -> Option<&Piece> {
        let first = self.pieces_from(key).first();
        first.filter(|piece| *piece.keys.start <= *key)
    }

    /// Replaces the rows within a range with these pieces.
    pub(super) fn replace(
        &mut self,
        keys: &Range<Slice>,
        new: Vec<Piece>,
    ) -> Result<(), Unreadable> {
        let mut pieces = Vec::new();
        let mut later = Vec::new();
        for piece in &self.pieces {
            let fail = |source| Unreadable::new(piece, source);
            pieces.extend(piece.below(&keys.start).map_err(fail)?);
            later.extend(piece.starting_at(&keys.end).map_err(fail)?);
        }
        pieces.extend(new);
        pieces.extend(later);
        assert!(
            pieces.is_sorted_by(|a, b| a.keys.end <= b.keys.start),
            "the pieces of a run never overlap"
        );
        self.pieces = pieces;
        Ok(())
    }
}

/// Whether any of these runs is known to have a row or a tombstone for a key. An unreadable table has none.
pub(super) fn is_hidden_by(runs: &[Run], key: &[u8]) -> bool {
    let hash = Builder::get_hash(key);
    let mut pieces = runs.iter().filter_map(|run| run.piece_at(key));
    pieces.any(|piece| piece.guide.contains(key, hash).unwrap_or(false))
}

/// Returns the smallest range that includes all pieces of these runs.
pub(super) fn key_range(runs: &[Run]) -> Option<Range<Slice>> {
    let firsts = runs.iter().filter_map(|run| run.pieces.first());
    let lasts = runs.iter().filter_map(|run| run.pieces.last());
    let start = firsts.map(|piece| &piece.keys.start).min()?;
    let end = lasts.map(|piece| &piece.keys.end).max()?;
    Some(start.clone()..end.clone())
}

/// The pieces of a run, in a form that a lookup can search with few cache misses.
#[derive(Default)]
struct Directory {
    /// The start and the end of each piece.
    bounds: SortedKeys,
    tables: Vec<Arc<Guide>>,
}

impl Directory {
    fn of(run: &Run) -> Self {
        let mut directory = Self::default();
        for piece in &run.pieces {
            directory.bounds.push(piece.keys.start.clone());
            directory.bounds.push(piece.keys.end.clone());
            directory.tables.push(Arc::clone(&piece.guide));
        }
        directory
    }

    /// Returns the table of the piece whose range includes a key.
    #[inline]
    fn table_at(&self, needle: &Needle<'_>) -> Option<&Guide> {
        let passed = self.bounds.count(needle, Ordering::is_le);
        let is_in_piece = passed % 2 == 1;
        is_in_piece.then(|| &*self.tables[passed / 2])
    }
}

/// Returns the tables of some runs that may have a key. Each stage of a lookup is done for all runs before the next one,
/// so that their cache misses overlap.
fn tables_at<'d>(runs: &'d [Directory], needle: &Needle<'_>) -> SmallVec<&'d Guide, PROBES_MAX> {
    let mut tables = SmallVec::<&Guide, PROBES_MAX>::new();
    for table in runs.iter().filter_map(|run| run.table_at(needle)) {
        table.prefetch_layout();
        tables.push(table);
    }
    for table in &tables {
        table.prefetch_part(needle);
    }
    tables
}

fn probes<'p>(
    tables: &[&'p Guide],
    needle: &'p Needle<'p>,
    hash: u64,
) -> SmallVec<Probe<'p>, PROBES_MAX> {
    tables
        .iter()
        .map(|table| table.probe(needle, hash))
        .collect()
}

/// The value of a row, and the table that has it.
pub(super) struct Found<'v> {
    pub(super) value: Slice,
    pub(super) table: &'v Guide,
}

/// The rows of a tree at one moment.
#[derive(Default)]
pub(super) struct Version {
    /// The newest run first. Its row for a key hides those of older runs. No run is empty.
    pub(super) runs: Vec<Run>,
    pub(super) cursor: Cursor,
    pub(super) fetched: Fetched,
    /// Size of the stubs on disk, once it is needed.
    pub(super) stub_bytes: OnceLock<u64>,
    /// One for each run.
    directories: Vec<Directory>,
    tables: BTreeMap<TableId, Arc<Guide>>,
    file_bytes: u64,
}

impl Version {
    pub(super) fn new(all_runs: Vec<Run>, mut cursor: Cursor) -> Self {
        let mut runs: Vec<Run> = Vec::new();
        for run in all_runs {
            if !run.pieces.is_empty() {
                runs.push(run);
            } else if let Some(newer) = runs.last_mut() {
                // If the target of a merge is gone, its oldest input takes its place.
                newer.is_draining &= run.is_draining;
            }
        }
        assert!(
            runs.last().is_none_or(|oldest| !oldest.is_draining),
            "each merge has a target"
        );
        cursor.is_requested &= !runs.is_empty();
        let pieces = runs.iter().flat_map(|run| &run.pieces);
        let by_id = pieces.map(|piece| (piece.guide.table.id(), Arc::clone(&piece.guide)));
        let tables: BTreeMap<_, _> = by_id.collect();
        let file_bytes = tables.values().map(|table| table.file_bytes()).sum();
        Self {
            directories: runs.iter().map(Directory::of).collect(),
            runs,
            cursor,
            fetched: Fetched::new(file_bytes),
            stub_bytes: OnceLock::new(),
            file_bytes,
            tables,
        }
    }

    /// Iterates over the tables in the order of their ids.
    pub(super) fn tables(&self) -> impl ExactSizeIterator<Item = &Arc<Guide>> {
        self.tables.values()
    }

    pub(super) fn table(&self, id: TableId) -> Option<&Arc<Guide>> {
        self.tables.get(&id)
    }

    pub(super) fn has_table(&self, id: TableId) -> bool {
        self.tables.contains_key(&id)
    }

    /// Returns the size of the files of all tables.
    pub(super) fn bytes(&self) -> u64 {
        self.file_bytes
    }

    /// Returns a key that no row exceeds.
    pub(super) fn last_key(&self) -> Option<Slice> {
        self.tables().map(|table| table.last_key()).max().cloned()
    }

    /// Searches a row by its key, and the hash of that for the filters.
    pub(super) fn search(&self, key: &[u8], hash: u64) -> lsm_tree::Result<Option<Found<'_>>> {
        self.search_with(key, hash, |table, probe| {
            if !probe.may_match().inspect_err(|_| table.suspect())? {
                return Ok(None);
            }
            table.get(key).inspect_err(|_| table.suspect())
        })
    }

    /// Like [`search`](Self::search), but decodes no large row.
    pub(super) fn search_ahead(&self, key: &[u8], hash: u64) -> Result<Option<Found<'_>>, Unread> {
        self.search_with(key, hash, |table, probe| {
            if !probe.may_match().inspect_err(|_| table.suspect())? {
                return Ok(None);
            }
            table.get_ahead(key).inspect_err(|unread| {
                if matches!(unread, Unread::Failed(_)) {
                    table.suspect();
                }
            })
        })
    }

    /// Like [`search`](Self::search), but stops where it would have to wait for the disk.
    pub(super) fn search_at_hand(
        &self,
        key: &[u8],
        hash: u64,
        arrived: &[Arrived],
    ) -> Result<Option<Found<'_>>, Obstacle> {
        self.search_with(key, hash, |table, probe| table.get_at_hand(probe, arrived))
    }

    /// Calls `get` for the tables whose range includes the key, newest first, until it returns a row.
    #[inline]
    fn search_with<E>(
        &self,
        key: &[u8],
        hash: u64,
        get: impl Fn(&Guide, &Probe<'_>) -> Result<Option<InternalValue>, E>,
    ) -> Result<Option<Found<'_>>, E> {
        let needle = Needle::new(key);
        for runs in self.directories.chunks(PROBES_MAX) {
            let tables = tables_at(runs, &needle);
            for (probe, &table) in probes(&tables, &needle, hash).iter().zip(&tables) {
                if let Some(row) = get(table, probe)? {
                    let exists = !row.is_tombstone();
                    return Ok(exists.then_some(Found {
                        value: row.value,
                        table,
                    }));
                }
            }
        }
        Ok(None)
    }

    /// Whether the filters in memory show that no run has a row. The oldest runs are the most likely to have it.
    pub(super) fn is_known_missing(&self, key: &[u8], hash: u64) -> bool {
        let needle = Needle::new(key);
        self.directories.rchunks(PROBES_MAX).all(|runs| {
            let tables = tables_at(runs, &needle);
            probes(&tables, &needle, hash)
                .iter()
                .rev()
                .all(Probe::is_known_miss)
        })
    }

    /// Returns the stored form.
    pub(super) fn list(&self) -> List {
        let listed = |run: &Run| ListedRun {
            pieces: run.pieces.iter().map(Piece::entry).collect(),
            is_draining: run.is_draining,
        };
        List {
            runs: self.runs.iter().map(listed).collect(),
            cursor: self.cursor.clone(),
        }
    }
}
