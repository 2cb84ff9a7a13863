//! Packs sorted elements into a leaf.

use super::{
    BYTES_MAX, Content, HEAD, KEYED, LISTED_BYTES_MAX, Leaf, LeafRow, Limit, ROWS_MAX, WIDE,
    allocate, count_byte, set_end,
};
use crate::cell::written::{UNWRITTEN, Written, set_written};
use crate::collection::order::Order;
use std::ops::Range;
use std::sync::Arc;

/// Builds a leaf from sorted elements.
#[derive(Debug, Default)]
pub(crate) struct LeafBuilder {
    pub(super) base: Option<Written>,
    /// Key and end of each element.
    pub(super) rows: Vec<(u64, usize)>,
    pub(super) elements: Vec<u8>,
}

impl LeafBuilder {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(crate) fn is_full(&self, limit: Limit) -> bool {
        let len = self.rows.len();
        let listed_bytes = match limit {
            Limit::Wide => 8 * ROWS_MAX,
            Limit::Narrow => HEAD + LISTED_BYTES_MAX * len,
        };
        len >= ROWS_MAX || self.elements.len() + listed_bytes >= limit.bytes(len + 1)
    }

    /// Whether it has several elements, all with the same key.
    pub(crate) fn has_one_key(&self) -> bool {
        matches!(&self.rows[..], [(first, _), .., (last, _)] if first == last)
    }

    pub(crate) fn push(&mut self, key: u64, row: &LeafRow<'_>) {
        if self.is_empty() {
            self.rows.reserve(ROWS_MAX);
            self.elements.reserve(BYTES_MAX / 4);
        }
        if let Content::Plain(written) = row.content {
            self.base.get_or_insert(written);
        }
        for part in row.encode(self.base.unwrap_or(UNWRITTEN)).parts() {
            self.elements.extend_from_slice(part);
        }
        self.rows.push((key, self.elements.len()));
    }

    /// Adds elements of another leaf.
    pub(crate) fn extend(&mut self, leaf: Leaf<'_>, range: Range<usize>, order: Order<'_>) {
        for index in range {
            self.push(leaf.key(index, order), &leaf.row(index));
        }
    }

    /// Returns the leaf and resets the builder.
    pub(crate) fn finish(&mut self, is_keyed: bool) -> Arc<[u8]> {
        let is_wide = self.elements.len() > usize::from(u16::MAX);
        let (count, width) = (self.rows.len(), if is_wide { 4 } else { 2 });
        let ends = HEAD + if is_keyed { 8 * count } else { 0 };
        let first = ends + width * count;
        let leaf = allocate(first + self.elements.len(), |bytes| {
            bytes[0] = if is_keyed { KEYED } else { 0 } | if is_wide { WIDE } else { 0 };
            bytes[1] = count_byte(count);
            set_written(bytes, 2, self.base.take().unwrap_or(UNWRITTEN));
            let (keys, _) = bytes[HEAD..ends].as_chunks_mut();
            for (to, (key, _)) in keys.iter_mut().zip(&self.rows) {
                *to = key.to_le_bytes();
            }
            for (to, (_, end)) in bytes[ends..first].chunks_exact_mut(width).zip(&self.rows) {
                set_end(to, *end);
            }
            bytes[first..].copy_from_slice(&self.elements);
        });
        self.rows.clear();
        self.elements.clear();
        leaf
    }
}
