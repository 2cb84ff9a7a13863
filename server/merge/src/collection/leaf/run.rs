//! Adds several elements at one end of a leaf of a list. Its own elements move once, instead of once for each.

use super::{
    BYTES_MAX, Content, LISTED_BYTES_MAX, Leaf, LeafBuilder, LeafRow, ROW_HEAD_MAX, ROWS_MAX,
};
use crate::cell::written::Written;
use crate::origin::Origins;
use crate::position::{self, Side};
use smallvec::SmallVec;
use std::sync::Arc;

/// Elements that one record pushes beyond an end of a leaf.
pub(crate) struct Run<'l, 'v> {
    leaf: Leaf<'l>,
    side: Side,
    /// Positions and values, from the innermost to the outermost.
    pushed: SmallVec<(Vec<u8>, &'v [u8]), 16>,
    /// Upper bound for the size of the leaf with them.
    bytes: usize,
}

impl<'l, 'v> Run<'l, 'v> {
    /// Returns `None` unless the leaf has the usual form of a list, and room for `count_min` more elements.
    pub(crate) fn new(leaf: Leaf<'l>, side: Side, count_min: usize) -> Option<Self> {
        let is_usual = leaf.len > 0 && leaf.width == 2 && !leaf.is_keyed();
        (is_usual && leaf.len + count_min <= ROWS_MAX).then(|| Self {
            leaf,
            side,
            pushed: SmallVec::new(),
            bytes: leaf.used().len(),
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.pushed.len()
    }

    /// Takes an element if it fits, and sorts beyond all others. Returns whether it did.
    pub(crate) fn push(&mut self, name: Vec<u8>, value: &'v [u8], origins: &Origins) -> bool {
        let outermost = match (self.pushed.last(), self.side) {
            (Some((last, _)), _) => &last[..],
            (None, Side::Left) => self.leaf.name(0),
            (None, Side::Right) => self.leaf.name(self.leaf.len - 1),
        };
        let order = position::compare(&name, outermost, origins);
        let is_beyond = match self.side {
            Side::Left => order.is_lt(),
            Side::Right => order.is_gt(),
        };
        let bytes = self.bytes + LISTED_BYTES_MAX + ROW_HEAD_MAX + name.len() + value.len();
        if !is_beyond || bytes > BYTES_MAX || self.leaf.len + self.len() >= ROWS_MAX {
            return false;
        }
        self.bytes = bytes;
        self.pushed.push((name, value));
        true
    }

    /// Returns the leaf with the elements, as writes of one record.
    pub(crate) fn finish(&self, written: Written) -> Arc<[u8]> {
        let leaf = self.leaf;
        let mut builder = LeafBuilder {
            base: Some(leaf.base()),
            rows: Vec::with_capacity(ROWS_MAX),
            elements: Vec::with_capacity(self.bytes),
        };
        let rows = self.pushed.iter().map(|(name, value)| LeafRow {
            name,
            value,
            content: Content::Plain(written),
        });
        match self.side {
            Side::Left => {
                rows.rev().for_each(|row| builder.push(0, &row));
                copy(leaf, &mut builder);
            }
            Side::Right => {
                copy(leaf, &mut builder);
                rows.for_each(|row| builder.push(0, &row));
            }
        }
        builder.finish(false)
    }
}

/// Appends the elements of a leaf as they are encoded. The builder must have the same base.
fn copy(leaf: Leaf<'_>, builder: &mut LeafBuilder) {
    let offset = builder.elements.len();
    let ends = (0..leaf.len).map(|index| (0, offset + leaf.end(index)));
    builder.rows.extend(ends);
    let elements = &leaf.bytes[leaf.byte_range(0..leaf.len)];
    builder.elements.extend_from_slice(elements);
}
