//! Version vectors with explicit holes (MODEL.md, rules 3 to 7).
//!
//! Rows stand at their [`OriginIndex`]; two vectors can be compared or joined only when they speak
//! of the same [`Origins`](crate::Origins) table. [`VersionVector::translate`] carries one over.
//!
//! A history keeps a vector for each life there ever was, and in nearly all of them most lives have the
//! same rows: those that have ended. Such rows are held once, and each vector by what differs.
//!
//! ```text
//! index      0   1   2   3   4   5   6   7
//! shared     9   4   7   5   8              one array for all vectors of a history
//! vector     9   6   7   .   .   3   .   .   = depth 3, differing {1: 6}, rows [3]
//! ```

mod row;

#[cfg(test)]
mod tests;

use crate::codec::{DecodeError, Reader, put_varint};
use crate::origin::{Dot, OriginIndex};
use std::sync::Arc;

pub use row::{Row, decode_row, encode_row};

static EMPTY_ROW: Row = Row {
    high: 0,
    holes: Vec::new(),
};

/// Rows that the vectors of a history have in common, by index.
pub(crate) type SharedRows = Arc<[Row]>;

/// For each origin the highest sequence held, with holes.
#[derive(Debug, Clone, Default)]
pub struct VersionVector {
    shared: Option<SharedRows>,
    /// How many of the shared rows hold here; those behind are empty.
    depth: usize,
    /// Rows that differ from the shared ones, in order of index.
    differing: Vec<(OriginIndex, Row)>,
    /// Rows behind the shared ones.
    rows: Vec<Row>,
}

impl PartialEq for VersionVector {
    /// Rows of nothing held do not count.
    fn eq(&self, other: &Self) -> bool {
        self.unlike(other)
            .all(|index| self.row(index) == other.row(index))
    }
}

impl Eq for VersionVector {}

impl VersionVector {
    /// Nothing held, for statics.
    pub const EMPTY: Self = Self {
        shared: None,
        depth: 0,
        differing: Vec::new(),
        rows: Vec::new(),
    };

    /// Nothing held.
    pub fn new() -> Self {
        Self::default()
    }

    #[inline]
    fn shared(&self) -> &[Row] {
        self.shared.as_deref().unwrap_or_default()
    }

    /// Number of indexes up to the last one that may hold anything.
    fn len(&self) -> usize {
        self.shared().len() + self.rows.len()
    }

    /// The row of an origin; an empty one when nothing is held.
    #[inline]
    pub fn row(&self, origin: OriginIndex) -> &Row {
        let (at, shared) = (origin.at(), self.shared());
        if at >= shared.len() {
            return self.rows.get(at - shared.len()).unwrap_or(&EMPTY_ROW);
        }
        match self.place(origin) {
            Ok(place) => &self.differing[place].1,
            Err(_) => self.shared_row(at),
        }
    }

    /// Returns the shared row for an index that does not differ.
    #[inline]
    fn shared_row(&self, at: usize) -> &Row {
        if at < self.depth {
            &self.shared()[at]
        } else {
            &EMPTY_ROW
        }
    }

    #[inline]
    fn place(&self, origin: OriginIndex) -> Result<usize, usize> {
        self.differing
            .binary_search_by_key(&origin, |(index, _)| *index)
    }

    /// The highest sequence of an origin; 0 when nothing is held.
    #[inline]
    pub fn high(&self, origin: OriginIndex) -> u64 {
        self.row(origin).high
    }

    /// Whether the write is held: up to the highest and not in a hole.
    #[inline]
    pub fn covers(&self, dot: Dot) -> bool {
        self.row(dot.origin).covers(dot.sequence)
    }

    /// The row for changing it; made when absent.
    #[inline]
    pub fn row_mut(&mut self, origin: OriginIndex) -> &mut Row {
        let at = origin.at().wrapping_sub(self.shared().len());
        if at < self.rows.len() {
            return &mut self.rows[at];
        }
        self.make_row(origin)
    }

    /// Returns a row that is shared, or beyond the last one, for changing it.
    fn make_row(&mut self, origin: OriginIndex) -> &mut Row {
        let (at, base) = (origin.at(), self.shared().len());
        if at >= base {
            let at = at - base;
            self.rows.resize(at + 1, Row::default());
            return &mut self.rows[at];
        }
        let place = self.place(origin).unwrap_or_else(|place| {
            let row = self.shared_row(at).clone();
            self.differing.insert(place, (origin, row));
            place
        });
        &mut self.differing[place].1
    }

    /// Replaces a row.
    pub fn set_row(&mut self, origin: OriginIndex, row: Row) {
        let at = origin.at();
        if at < self.shared().len() && row == *self.shared_row(at) {
            if let Ok(place) = self.place(origin) {
                self.differing.remove(place);
            }
            return;
        }
        *self.row_mut(origin) = row;
    }

    /// Raises the highest sequence, never lowers it; what lies between counts as held.
    #[inline]
    pub fn raise(&mut self, origin: OriginIndex, sequence: u64) {
        let row = self.row_mut(origin);
        row.high = row.high.max(sequence);
    }

    /// Rows that hold anything, in order of index.
    pub fn rows(&self) -> impl Iterator<Item = (OriginIndex, &Row)> + '_ {
        let mut differing = self.differing.iter().peekable();
        let shared = self.shared().iter().enumerate().map(move |(at, _)| {
            let index = OriginIndex(at as u32);
            match differing.next_if(|(other, _)| *other == index) {
                Some((_, row)) => (index, row),
                None => (index, self.shared_row(at)),
            }
        });
        shared
            .chain(self.own_rows())
            .filter(|(_, row)| row.high > 0)
    }

    /// Rows behind the shared ones.
    fn own_rows(&self) -> impl Iterator<Item = (OriginIndex, &Row)> + '_ {
        let base = self.shared().len();
        self.rows
            .iter()
            .enumerate()
            .map(move |(at, row)| (OriginIndex((base + at) as u32), row))
    }

    /// Indexes at which the two may differ: few when they share their rows.
    pub(crate) fn unlike<'v>(&'v self, other: &'v Self) -> impl Iterator<Item = OriginIndex> + 'v {
        let end = self.len().max(other.len());
        let (mine, theirs) = (&self.differing[..], &other.differing[..]);
        let (mine, theirs, depths, rest) = if self.has(other.shared.as_ref()) {
            let depths = self.depth.min(other.depth)..self.depth.max(other.depth);
            (mine, theirs, depths, self.shared().len()..end)
        } else {
            (&[][..], &[][..], 0..0, 0..end)
        };
        let differing = mine.iter().chain(theirs).map(|(index, _)| *index);
        let others = depths.chain(rest).map(|at| OriginIndex(at as u32));
        differing.chain(others)
    }

    /// Whether these are the shared rows.
    fn has(&self, shared: Option<&SharedRows>) -> bool {
        match (&self.shared, shared) {
            (Some(mine), Some(other)) => Arc::ptr_eq(mine, other),
            (mine, other) => mine.is_none() && other.is_none(),
        }
    }

    /// The shared rows, for other vectors.
    pub(crate) fn shared_rows(&self) -> Option<&SharedRows> {
        self.shared.as_ref()
    }

    /// Indexes whose rows are held by this vector alone.
    pub(crate) fn unshared(&self) -> impl Iterator<Item = OriginIndex> + '_ {
        let differing = self.differing.iter().map(|(index, _)| *index);
        differing.chain(self.own_rows().map(|(index, _)| index))
    }

    /// Goes over to other shared rows without holding anything else than before. Where `before` are the
    /// present ones, the new ones differ from them at `changed` alone, and behind them.
    pub(crate) fn share(
        &mut self,
        shared: &SharedRows,
        before: Option<&SharedRows>,
        changed: &[OriginIndex],
    ) {
        if self.shared.is_none() || !self.has(before) {
            return self.restate(shared);
        }
        let base = self.shared().len();
        let index = |at: usize| OriginIndex(at as u32);
        // Own rows may come to stand among the shared ones, which then hold up to there.
        let is_deeper = !self.rows.is_empty();
        let behind = if is_deeper {
            self.depth..shared.len()
        } else {
            0..0
        };
        let restated: Vec<(OriginIndex, Row)> = changed
            .iter()
            .copied()
            .chain(behind.map(index))
            .map(|index| (index, self.row(index).clone()))
            .collect();
        let held = restated
            .iter()
            .filter(|(_, row)| is_deeper && *row != EMPTY_ROW);
        let depth = held.map(|(index, _)| index.at() + 1).max().unwrap_or(0);
        self.rows = self
            .rows
            .split_off((shared.len() - base).min(self.rows.len()));
        self.depth = self.depth.max(depth);
        self.shared = Some(Arc::clone(shared));
        for (index, row) in restated {
            self.set_row(index, row);
        }
        self.differing.shrink_to_fit();
    }

    /// The same from any other form.
    fn restate(&mut self, shared: &SharedRows) {
        let ends = self.rows().map(|(index, _)| index.at() + 1);
        let depth = ends.filter(|end| *end <= shared.len()).max().unwrap_or(0);
        let mut out = Self {
            shared: Some(Arc::clone(shared)),
            depth,
            ..Self::default()
        };
        for at in (0..depth).chain(shared.len()..self.len()) {
            let index = OriginIndex(at as u32);
            out.set_row(index, self.row(index).clone());
        }
        out.differing.shrink_to_fit();
        *self = out;
    }

    /// Appends what differs from the shared rows, which the reader has already.
    pub(crate) fn encode_unshared(&self, out: &mut Vec<u8>) {
        put_varint(out, self.depth as u64);
        let differing = self.differing.iter().map(|(index, row)| (*index, row));
        let own = self.own_rows().filter(|(_, row)| row.high > 0);
        let rows: Vec<_> = differing.chain(own).collect();
        encode_rows(rows.iter().copied(), rows.len(), out);
    }

    /// Reads that form.
    pub(crate) fn decode_unshared(
        reader: &mut Reader<'_>,
        shared: &SharedRows,
        origins: usize,
    ) -> Result<Self, DecodeError> {
        let mut out = Self {
            shared: Some(Arc::clone(shared)),
            depth: reader.varint("shared row count")? as usize,
            ..Self::default()
        };
        if out.depth > shared.len() {
            return Err(reader.error("shared row count"));
        }
        out.take(reader, origins)?;
        Ok(out)
    }

    /// Takes encoded rows in.
    fn take(&mut self, reader: &mut Reader<'_>, origins: usize) -> Result<(), DecodeError> {
        for (origin, row) in SparseVector::decode(reader)?.0 {
            if origin.at() >= origins {
                return Err(reader.error("origin in the table"));
            }
            self.set_row(origin, row);
        }
        Ok(())
    }

    /// Rows that it takes memory for.
    pub(crate) fn width(&self) -> usize {
        self.differing.len() + self.rows.len()
    }

    /// Whether anything is missing below some highest sequence.
    pub fn has_holes(&self) -> bool {
        self.holes().next().is_some()
    }

    /// All holes as (origin, first, last), both inclusive.
    pub fn holes(&self) -> impl Iterator<Item = (OriginIndex, u64, u64)> + '_ {
        self.rows().flat_map(|(origin, row)| {
            row.holes
                .iter()
                .map(move |(first, last)| (origin, *first, *last))
        })
    }

    /// Computes the union with `other` (rule 6).
    pub fn join(&mut self, other: &Self) {
        let unlike: Vec<OriginIndex> = self
            .unlike(other)
            .filter(|index| other.high(*index) > 0 && other.row(*index) != self.row(*index))
            .collect();
        for index in unlike {
            let mut row = self.row(index).clone();
            row.join(other.row(index));
            self.set_row(index, row);
        }
    }

    /// Whether `other` holds all this one holds.
    pub fn within(&self, other: &Self) -> bool {
        self.unlike(other)
            .all(|index| self.row(index).within(other.row(index)))
    }

    /// Whether every highest sequence is at or below `other`'s, holes aside.
    pub fn reached_by(&self, other: &Self) -> bool {
        self.unlike(other)
            .all(|index| self.high(index) <= other.high(index))
    }

    /// Carries the vector over to another table of origins.
    #[must_use]
    pub fn translate(&self, mut map: impl FnMut(OriginIndex) -> OriginIndex) -> Self {
        let mut out = Self::new();
        for (origin, row) in self.rows() {
            out.set_row(map(origin), row.clone());
        }
        out
    }

    /// Appends the encoded form; indexes are those of this vector's table.
    pub fn encode(&self, out: &mut Vec<u8>) {
        encode_rows(self.rows(), self.rows().count(), out);
    }

    /// Reads the encoded form. `origins` is the length of the table that its indexes speak of: memory
    /// is taken by the highest index.
    pub fn decode(reader: &mut Reader<'_>, origins: usize) -> Result<Self, DecodeError> {
        let mut out = Self::new();
        out.take(reader, origins)?;
        Ok(out)
    }
}

/// Rows of a vector as they were sent, by the sender's numbers. It takes memory by its rows, not by
/// their numbers, so that it can be read before the sender's table of origins is at hand.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SparseVector(Vec<(OriginIndex, Row)>);

impl From<&VersionVector> for SparseVector {
    fn from(vector: &VersionVector) -> Self {
        let rows = vector.rows();
        Self(rows.map(|(origin, row)| (origin, row.clone())).collect())
    }
}

impl SparseVector {
    /// The rows, as they were sent.
    pub fn rows(&self) -> impl Iterator<Item = (OriginIndex, &Row)> + '_ {
        self.0.iter().map(|(origin, row)| (*origin, row))
    }

    /// Appends the encoded form, which is that of a [`VersionVector`].
    pub fn encode(&self, out: &mut Vec<u8>) {
        encode_rows(self.rows(), self.0.len(), out);
    }

    /// Reads the encoded form.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut rows = Vec::new();
        for _ in 0..reader.varint("row count")? {
            let origin = OriginIndex(reader.varint32("origin index")?);
            rows.push((origin, decode_row(reader)?));
        }
        Ok(Self(rows))
    }
}

fn encode_rows<'r>(
    rows: impl Iterator<Item = (OriginIndex, &'r Row)>,
    count: usize,
    out: &mut Vec<u8>,
) {
    put_varint(out, count as u64);
    for (origin, row) in rows {
        put_varint(out, u64::from(origin.0));
        encode_row(row, out);
    }
}
