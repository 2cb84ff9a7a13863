//! Gaps: the ranges of a damaged table whose rows cannot be read.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::hidden::Builder;
use tandem_merge::PageId;

use super::piece::{Piece, successor};
use super::row_key::{PAGE_HASH, RowKey, stub_range};
use super::sorted_keys::Needle;
use super::version::{Version, is_hidden_by};

/// The kind of the rows in a gap, which determines how they are restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contents {
    Keys,
    Summary,
    Stubs,
    Index,
    Pages,
}

/// The unreadable beginning of a piece, as far as its rows are of one kind.
pub(crate) struct Gap {
    pub(super) piece: Piece,
    pub(crate) rows: Range<Vec<u8>>,
    pub(crate) contents: Contents,
}

impl Gap {
    /// Covers the first block of a piece, or all of it if the index cannot be read either.
    pub(super) fn at_start_of(piece: Piece) -> Self {
        let start = piece.keys.start.to_vec();
        let mut end = piece.keys.end.to_vec();
        if let Ok(Some(block)) = piece.guide.block_of(&start) {
            end = end.min(successor(block.end_key()).to_vec());
        }
        let stubs = stub_range();
        let borders = [
            (Contents::Keys, PAGE_HASH.to_be_bytes().to_vec()),
            (Contents::Summary, stubs.start.to_vec()),
            (Contents::Stubs, stubs.end.to_vec()),
            (Contents::Index, RowKey::of_page(PageId::MIN).0),
        ];
        let mut contents = Contents::Pages;
        if let Some((kind, border)) = borders.into_iter().find(|(_, border)| start < *border) {
            contents = kind;
            end = end.min(border);
        }
        Self {
            piece,
            rows: start..end,
            contents,
        }
    }

    /// Returns a row of the gap that is known to have had a value.
    pub(crate) fn live_row(&self) -> Option<Vec<u8>> {
        let guide = &self.piece.guide;
        if guide.table.metadata.tombstone_count > 0 {
            return None;
        }
        let row = guide.block_of(&self.rows.start).ok()??.end_key().to_vec();
        self.rows.contains(&row).then_some(row)
    }

    /// Returns the position of its run, unless a compaction has changed the piece.
    pub(super) fn run_in(&self, version: &Version) -> Option<usize> {
        let is_same = |piece: &Piece| {
            piece.guide.table.id() == self.piece.guide.table.id() && piece.keys == self.piece.keys
        };
        let mut runs = version.runs.iter();
        runs.position(|run| run.piece_at(&self.rows.start).is_some_and(is_same))
    }

    /// Whether the newest version of a row may have been in the gap.
    pub(super) fn may_have(&self, version: &Version, row: &[u8]) -> bool {
        let needle = Needle::new(row);
        let probe = self.piece.guide.probe(&needle, Builder::get_hash(row));
        let is_hidden = |run: usize| is_hidden_by(&version.runs[..run], row);
        probe.may_match().unwrap_or(true) && !self.run_in(version).is_some_and(is_hidden)
    }
}

/// All rows that the tree has to show from the start of a gap up to `end`.
pub(crate) struct Filling {
    pub(crate) end: Vec<u8>,
    /// A row has no value here if another table is known to decide it.
    pub(crate) rows: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl Filling {
    /// Leaves no row in a gap.
    pub(crate) fn empty(gap: &Gap) -> Self {
        Self {
            end: gap.rows.end.clone(),
            rows: BTreeMap::new(),
        }
    }
}
