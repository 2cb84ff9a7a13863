//! Reads several runs as one, for scans and compactions.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::ops::Range;

use lsm_tree::{InternalValue, Slice};

use super::piece::Piece;
use super::piece_rows::PieceRows;
use super::version::{Run, Unreadable};

/// Size of the read buffers of all runs together.
const BUFFERS_BYTES: usize = 2 << 20;
const READ_BYTES_MAX: usize = 128 << 10;

/// The position in one run. It holds only the tables that it has yet to finish.
struct Source {
    pieces: VecDeque<Piece>,
    /// The position in the first piece.
    rows: Option<PieceRows>,
    read_bytes_max: usize,
}

impl Source {
    fn next(&mut self, keys: &Range<Slice>) -> Result<Option<InternalValue>, Unreadable> {
        while let Some(piece) = self.pieces.front() {
            let fail = |source| Unreadable::new(piece, source);
            let rows = match &mut self.rows {
                Some(rows) => rows,
                none => {
                    none.insert(PieceRows::open(piece, keys, self.read_bytes_max).map_err(fail)?)
                }
            };
            if let Some(row) = rows.next().map_err(fail)? {
                return Ok(Some(row));
            }
            self.rows = None;
            self.pieces.pop_front();
        }
        Ok(None)
    }
}

/// The next row of a source. The greatest one has the lowest key, and then the newest run.
struct Head {
    row: InternalValue,
    source: usize,
}

impl Ord for Head {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_key = other.row.key.user_key.cmp(&self.row.key.user_key);
        by_key.then(other.source.cmp(&self.source))
    }
}

impl PartialOrd for Head {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Head {}

/// An iterator over the newest row of each key, which may be a tombstone. It ends after an error.
pub(super) struct NewestRows {
    keys: Range<Slice>,
    sources: Vec<Source>,
    /// Empty until the first row is requested.
    heads: BinaryHeap<Head>,
    is_started: bool,
    read_bytes: u64,
    read_rows: u64,
}

impl NewestRows {
    /// Takes runs with the newest one first. Reads nothing yet.
    pub(super) fn new(runs: &[Run], keys: Range<Slice>) -> Self {
        let source = |run: &Run| Source {
            pieces: run.pieces_within(&keys).cloned().collect(),
            rows: None,
            read_bytes_max: READ_BYTES_MAX.min(BUFFERS_BYTES / runs.len()),
        };
        Self {
            sources: runs.iter().map(source).collect(),
            keys,
            heads: BinaryHeap::new(),
            is_started: false,
            read_bytes: 0,
            read_rows: 0,
        }
    }

    /// Returns the key of the row after the one that was returned last.
    pub(super) fn next_key(&self) -> Option<&Slice> {
        self.heads.peek().map(|head| &head.row.key.user_key)
    }

    /// Returns the uncompressed size of the rows so far, including hidden ones.
    pub(super) fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// Returns the number of those rows.
    pub(super) fn read_rows(&self) -> u64 {
        self.read_rows
    }

    fn start(&mut self) -> Result<(), Unreadable> {
        self.is_started = true;
        for (index, source) in self.sources.iter_mut().enumerate() {
            if let Some(row) = source.next(&self.keys)? {
                self.heads.push(Head { row, source: index });
            }
        }
        Ok(())
    }

    /// Takes the first row, and advances its source.
    fn take(&mut self) -> Result<Option<InternalValue>, Unreadable> {
        let Some(mut head) = self.heads.peek_mut() else {
            return Ok(None);
        };
        let row = match self.sources[head.source].next(&self.keys)? {
            Some(next) => std::mem::replace(&mut head.row, next),
            None => PeekMut::pop(head).row,
        };
        self.read_bytes += (row.key.user_key.len() + row.value.len()) as u64;
        self.read_rows += 1;
        Ok(Some(row))
    }

    fn read(&mut self) -> Result<Option<InternalValue>, Unreadable> {
        if !self.is_started {
            self.start()?;
        }
        let Some(newest) = self.take()? else {
            return Ok(None);
        };
        while self.next_key() == Some(&newest.key.user_key) {
            self.take()?;
        }
        Ok(Some(newest))
    }
}

impl Iterator for NewestRows {
    type Item = Result<InternalValue, Unreadable>;

    fn next(&mut self) -> Option<Self::Item> {
        let read = self.read();
        if read.is_err() {
            self.heads.clear();
        }
        read.transpose()
    }
}
