//! Version vectors with explicit holes (merge-model.md, rules 3 to 7).
//!
//! Rows are indexed by [`OriginIndex`], so two vectors can be compared or joined only if they use the same
//! [`Origins`](crate::Origins) table. [`VersionVector::translate`] converts between tables.
//!
//! A history keeps a vector for every origin that ever existed, and nearly all of them agree on the rows of origins
//! that have ended. Those rows are stored once, and each vector stores only its differences.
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

/// The highest sequence held of each origin, with holes.
///
/// # Invariants
///
/// - `depth ≤ shared.len()`.
/// - `differing` is strictly sorted by index, and all its indexes are below `shared.len()`.
/// - Changing the shared rows changes the representation only, never the value of a row.
#[derive(Debug, Clone, Default)]
pub struct VersionVector {
    shared: Option<SharedRows>,
    /// Number of shared rows that apply to this vector. The others count as empty.
    depth: usize,
    /// Rows that differ from the shared ones, in order of index.
    differing: Vec<(OriginIndex, Row)>,
    /// Rows from index `shared.len()` on.
    rows: Vec<Row>,
}

impl PartialEq for VersionVector {
    /// Compares by value, regardless of sharing and of empty rows.
    fn eq(&self, other: &Self) -> bool {
        self.maybe_differing(other)
            .all(|index| self.row(index) == other.row(index))
    }
}

impl Eq for VersionVector {}

impl VersionVector {
    /// The empty vector.
    pub const EMPTY: Self = Self {
        shared: None,
        depth: 0,
        differing: Vec::new(),
        rows: Vec::new(),
    };

    /// Creates an empty vector.
    pub fn new() -> Self {
        Self::default()
    }

    #[inline]
    fn shared(&self) -> &[Row] {
        self.shared.as_deref().unwrap_or_default()
    }

    /// Returns an upper bound, exclusive, for the indexes of non-empty rows.
    fn len(&self) -> usize {
        self.shared().len() + self.rows.len()
    }

    /// Returns the row of an origin, which is empty if no record of it is held.
    #[inline]
    pub fn row(&self, origin: OriginIndex) -> &Row {
        let (at, shared) = (origin.at(), self.shared());
        if at >= shared.len() {
            return self.rows.get(at - shared.len()).unwrap_or(&EMPTY_ROW);
        }
        match self.slot(origin) {
            Ok(slot) => &self.differing[slot].1,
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
    fn slot(&self, origin: OriginIndex) -> Result<usize, usize> {
        self.differing
            .binary_search_by_key(&origin, |(index, _)| *index)
    }

    /// Returns the highest sequence of an origin, or 0 if no record of it is held.
    #[inline]
    pub fn high(&self, origin: OriginIndex) -> u64 {
        self.row(origin).high
    }

    /// Whether the dot is at or below the highest sequence, and not in a hole.
    #[inline]
    pub fn covers(&self, dot: Dot) -> bool {
        self.row(dot.origin).covers(dot.sequence)
    }

    /// Returns the row of an origin for an update, creating it if necessary.
    #[inline]
    pub fn row_mut(&mut self, origin: OriginIndex) -> &mut Row {
        let at = origin.at().wrapping_sub(self.shared().len());
        if at < self.rows.len() {
            return &mut self.rows[at];
        }
        self.make_row(origin)
    }

    /// Slow path of [`row_mut`](Self::row_mut): copies a shared row, or extends the vector.
    fn make_row(&mut self, origin: OriginIndex) -> &mut Row {
        let (at, base) = (origin.at(), self.shared().len());
        if at >= base {
            let at = at - base;
            self.rows.resize(at + 1, Row::default());
            return &mut self.rows[at];
        }
        let slot = self.slot(origin).unwrap_or_else(|slot| {
            let row = self.shared_row(at).clone();
            self.differing.insert(slot, (origin, row));
            slot
        });
        &mut self.differing[slot].1
    }

    /// Replaces a row.
    pub fn set_row(&mut self, origin: OriginIndex, row: Row) {
        let at = origin.at();
        if at < self.shared().len() && row == *self.shared_row(at) {
            if let Ok(slot) = self.slot(origin) {
                self.differing.remove(slot);
            }
            return;
        }
        *self.row_mut(origin) = row;
    }

    /// Raises the highest sequence to at least `sequence`. The sequences in between count as held.
    #[inline]
    pub fn raise(&mut self, origin: OriginIndex, sequence: u64) {
        let row = self.row_mut(origin);
        row.high = row.high.max(sequence);
    }

    /// Iterates over the non-empty rows in order of index.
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

    /// Whether the vector holds no record.
    pub fn is_empty(&self) -> bool {
        self.rows().next().is_none()
    }

    /// Iterates over the rows after the shared ones.
    fn own_rows(&self) -> impl Iterator<Item = (OriginIndex, &Row)> + '_ {
        let base = self.shared().len();
        self.rows
            .iter()
            .enumerate()
            .map(move |(at, row)| (OriginIndex((base + at) as u32), row))
    }

    /// Iterates over the indexes at which two vectors may differ. There are few if both share their rows.
    pub(crate) fn maybe_differing<'v>(
        &'v self,
        other: &'v Self,
    ) -> impl Iterator<Item = OriginIndex> + 'v {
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

    /// Whether the vector uses this very allocation of shared rows.
    fn has(&self, shared: Option<&SharedRows>) -> bool {
        match (&self.shared, shared) {
            (Some(mine), Some(other)) => Arc::ptr_eq(mine, other),
            (mine, other) => mine.is_none() && other.is_none(),
        }
    }

    /// Returns the shared rows, so that other vectors can use them.
    pub(crate) fn shared_rows(&self) -> Option<&SharedRows> {
        self.shared.as_ref()
    }

    /// Iterates over the indexes of the rows that this vector stores itself.
    pub(crate) fn unshared(&self) -> impl Iterator<Item = OriginIndex> + '_ {
        let differing = self.differing.iter().map(|(index, _)| *index);
        differing.chain(self.own_rows().map(|(index, _)| index))
    }

    /// Switches to other shared rows without changing the vector's value. If the vector currently uses `before`, this
    /// is fast, and `shared` must differ from `before` only at `changed` and by additional rows.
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
        // The new shared rows may extend over this vector's own rows. `depth` must then grow to include those, and the
        // rows in between, which counted as empty, must be restated as such.
        let is_deeper = !self.rows.is_empty();
        let gap = if is_deeper {
            self.depth..shared.len()
        } else {
            0..0
        };
        let restated: Vec<(OriginIndex, Row)> = changed
            .iter()
            .copied()
            .chain(gap.map(index))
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
        self.check_invariants();
    }

    fn check_invariants(&self) {
        let shared = self.shared().len();
        debug_assert!(
            self.depth <= shared,
            "the depth must not exceed the shared rows"
        );
        debug_assert!(
            self.differing.is_sorted_by(|one, next| one.0 < next.0),
            "differing rows must be sorted by index"
        );
        debug_assert!(
            self.differing
                .last()
                .is_none_or(|(index, _)| index.at() < shared),
            "a differing row must replace a shared one"
        );
    }

    /// Slow path of [`share`](Self::share): rebuilds the vector on the given shared rows.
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
        out.check_invariants();
        *self = out;
    }

    /// Appends the differences from the shared rows, which the decoder must already have.
    pub(crate) fn encode_unshared(&self, out: &mut Vec<u8>) {
        put_varint(out, self.depth as u64);
        let differing = self.differing.iter().map(|(index, row)| (*index, row));
        let own = self.own_rows().filter(|(_, row)| row.high > 0);
        let rows: Vec<_> = differing.chain(own).collect();
        encode_rows(rows.iter().copied(), rows.len(), out);
    }

    /// Decodes the output of [`encode_unshared`](Self::encode_unshared).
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

    /// Decodes rows and sets them. `origins` is the length of the table of origins.
    fn take(&mut self, reader: &mut Reader<'_>, origins: usize) -> Result<(), DecodeError> {
        for (origin, row) in SparseVector::decode(reader)?.0 {
            if origin.at() >= origins {
                return Err(reader.error("origin in the table"));
            }
            self.set_row(origin, row);
        }
        Ok(())
    }

    /// Returns the number of rows that this vector stores itself.
    pub(crate) fn width(&self) -> usize {
        self.differing.len() + self.rows.len()
    }

    /// Whether any record below a highest sequence is missing.
    pub fn has_holes(&self) -> bool {
        self.holes().next().is_some()
    }

    /// Iterates over all holes as origin, first and last sequence, inclusive.
    pub fn holes(&self) -> impl Iterator<Item = (OriginIndex, u64, u64)> + '_ {
        self.rows().flat_map(|(origin, row)| {
            row.holes
                .iter()
                .map(move |(first, last)| (origin, *first, *last))
        })
    }

    /// Computes the union with `other` (rule 6).
    pub fn join(&mut self, other: &Self) {
        let maybe_differing: Vec<OriginIndex> = self
            .maybe_differing(other)
            .filter(|index| other.high(*index) > 0 && other.row(*index) != self.row(*index))
            .collect();
        for index in maybe_differing {
            let mut row = self.row(index).clone();
            row.join(other.row(index));
            self.set_row(index, row);
        }
    }

    /// Whether `other` holds every record that this vector holds.
    pub fn within(&self, other: &Self) -> bool {
        self.maybe_differing(other)
            .all(|index| self.row(index).within(other.row(index)))
    }

    /// Whether no highest sequence exceeds that of `other`. Ignores holes.
    pub fn reached_by(&self, other: &Self) -> bool {
        self.maybe_differing(other)
            .all(|index| self.high(index) <= other.high(index))
    }

    /// Converts the vector to another table of origins.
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

    /// Reads the encoded form. `origins` is the length of the table of origins. It bounds the indexes, and with them
    /// the allocation.
    pub fn decode(reader: &mut Reader<'_>, origins: usize) -> Result<Self, DecodeError> {
        let mut out = Self::new();
        out.take(reader, origins)?;
        Ok(out)
    }
}

/// The rows of a received vector, with the sender's indexes. Its size depends on the number of rows and not on their
/// indexes, so it can be decoded safely before the sender's table of origins is known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SparseVector(Vec<(OriginIndex, Row)>);

impl From<&VersionVector> for SparseVector {
    fn from(vector: &VersionVector) -> Self {
        let rows = vector.rows();
        Self(rows.map(|(origin, row)| (origin, row.clone())).collect())
    }
}

impl SparseVector {
    /// Whether it includes a record. The rows must be in order, as those of a [`VersionVector`] are.
    pub(crate) fn covers(&self, dot: Dot) -> bool {
        let found = self
            .0
            .binary_search_by_key(&dot.origin, |(origin, _)| *origin);
        found.is_ok_and(|at| self.0[at].1.covers(dot.sequence))
    }

    /// Iterates over the rows in the order in which they were sent.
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
