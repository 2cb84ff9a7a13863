//! An estimate of the garbage in a tree.

use lsm_tree::{AbstractTree, AnyTree};

/// Size of a page that is assumed until one was written.
const PAGE_BYTES: u64 = 4 << 10;

/// Counts of the pages and rows that this process has written, replaced and removed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Turnover {
    written: u64,
    written_bytes: u64,
    /// Removed pages that may still take space.
    removed: u64,
    /// Estimated size of the rows that the runs since the last compaction have replaced.
    pub(super) replaced_bytes: u64,
}

impl Turnover {
    /// Counts a written page, or a removed one for `None`.
    pub(super) fn note(&mut self, leaf: Option<&[u8]>) {
        self.written += u64::from(leaf.is_some());
        self.written_bytes += leaf.map_or(0, <[u8]>::len) as u64;
        self.removed += u64::from(leaf.is_none());
        self.replaced_bytes += leaf.map_or(PAGE_BYTES, |_| 0);
    }

    pub(super) fn add(&mut self, other: Self) {
        self.written += other.written;
        self.written_bytes += other.written_bytes;
        self.removed += other.removed;
        self.replaced_bytes += other.replaced_bytes;
    }

    /// Estimates the bytes that tombstones hide. Pages are counted separately, because they may be much larger than
    /// the average row.
    pub(super) fn garbage_bytes(&mut self, tree: &AnyTree) -> u64 {
        let tombstones = tree.tombstone_count();
        self.removed = self.removed.min(tombstones);
        let rows = (tree.approximate_len() as u64).saturating_sub(tombstones);
        let row_bytes = tree.disk_space() / rows.max(1);
        let page_bytes = self.written_bytes.checked_div(self.written);
        let pages = self.removed * page_bytes.unwrap_or(PAGE_BYTES);
        pages.max(tombstones.saturating_mul(row_bytes))
    }
}
