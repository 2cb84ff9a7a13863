//! An estimate of the space that deleted rows take in a tree.

use super::version::{Run, Version};

/// Size of a page that is assumed until one was written.
const PAGE_BYTES: u64 = 4 << 10;
/// Least size of a tombstone.
const TOMBSTONE_BYTES: u64 = 16;

/// Counts of the pages that this process has written and removed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Turnover {
    written: u64,
    written_bytes: u64,
    /// Removed pages that may still take space.
    removed: u64,
}

impl Turnover {
    /// Counts a written page, or a removed one for `None`. Returns the estimated size of the page that it replaces.
    pub(super) fn note(&mut self, leaf: Option<&[u8]>) -> u64 {
        self.written += u64::from(leaf.is_some());
        self.written_bytes += leaf.map_or(0, <[u8]>::len) as u64;
        self.removed += u64::from(leaf.is_none());
        leaf.map_or(PAGE_BYTES, |_| 0)
    }

    pub(super) fn add(&mut self, other: Self) {
        self.written += other.written;
        self.written_bytes += other.written_bytes;
        self.removed += other.removed;
    }

    /// Estimates the size of the tombstones and of the rows that they hide. Pages are counted separately, because they
    /// may be much larger than the average row.
    pub(super) fn deleted_bytes(&mut self, version: &Version) -> u64 {
        let tombstones_in = |run: &Run| -> u64 {
            let tables = run.tables.iter();
            tables.map(|it| it.table.tombstone_count()).sum()
        };
        let tombstones: u64 = version.runs.iter().map(tombstones_in).sum();
        let hiding = tombstones - version.runs.last().map_or(0, tombstones_in);
        self.removed = self.removed.min(hiding);
        let rows: u64 = (version.tables())
            .map(|it| it.table.metadata.item_count)
            .sum();
        let row_bytes = version.bytes() / (rows - tombstones).max(1);
        let page_bytes = self.written_bytes.checked_div(self.written);
        let pages = self.removed * page_bytes.unwrap_or(PAGE_BYTES);
        let hidden = pages.max(hiding.saturating_mul(row_bytes));
        hidden.saturating_add(tombstones * TOMBSTONE_BYTES)
    }
}
