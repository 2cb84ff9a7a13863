//! The Bloom filter of a table.
//!
//! A lookup asks one filter in each run, so a byte of filter saves more work than a byte of any object. Within a budget,
//! a part that was read is *pinned*: it stays until its table goes, and is used without a lock. The rest go through the
//! block cache.

use std::num::NonZeroU64;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use crate::hidden::{Block, BlockHandle, KeyedBlockHandle, StandardBloomFilterReader};
use lsm_tree::{CompressionType, Result};
use rustix::fs::{Advice, fadvise};

use super::Guide;
use crate::prefetch::{prefetch_address, prefetch_whole};
use crate::tree::sorted_keys::Needle;

/// Fraction of the budget that is left to the tables of checkpoints. Their runs are small, so each part is used often.
const NEW_TABLES_PART: u64 = 16;
/// Length of lsm-tree's header before the bits. If this is wrong, only a prefetch is wasted.
const HEADER_BYTES: usize = 22;
/// Size of the read for a part that is to be pinned. Hashes are spread evenly, so its neighbours are needed soon.
const WINDOW_BYTES: u64 = 64 << 10;

/// A lookup in one table. It is begun in several tables at once, so that their cache misses overlap.
pub(crate) struct Probe<'g> {
    guide: &'g Guide,
    pub(super) needle: &'g Needle<'g>,
    pub(super) hash: u64,
    pub(super) pinned: Option<&'g [u8]>,
}

impl Probe<'_> {
    /// Whether a filter that is in memory rules the key out.
    pub(crate) fn is_known_miss(&self) -> bool {
        self.pinned.is_some() && matches!(self.may_match(), Ok(false))
    }

    /// Whether the table may have the key.
    pub(crate) fn may_match(&self) -> Result<bool> {
        match self.pinned {
            Some(bits) => matches(bits, self.hash),
            None => self.guide.ask_unpinned(self.needle, self.hash),
        }
    }
}

pub(super) fn matches(bits: &[u8], hash: u64) -> Result<bool> {
    Ok(StandardBloomFilterReader::new(bits)?.contains_hash(hash))
}

impl Guide {
    /// The first stage of a lookup: prefetches what [`prefetch_part`](Self::prefetch_part) reads.
    #[inline]
    pub(crate) fn prefetch_layout(&self) {
        prefetch_whole(&self.layout);
    }

    /// The second stage: prefetches what [`probe`](Self::probe) reads.
    #[inline]
    pub(crate) fn prefetch_part(&self, needle: &Needle<'_>) {
        if let Some(Some(layout)) = self.layout.get() {
            layout.filter.prefetch(needle.hash());
        }
    }

    /// Begins a lookup by a key and its hash for the filters. Reads no file.
    pub(crate) fn probe<'g>(&'g self, needle: &'g Needle<'g>, hash: u64) -> Probe<'g> {
        let pinned = self.pinned_part(needle);
        if let Some(bits) = pinned {
            let count = 8 * bits.len().saturating_sub(HEADER_BYTES);
            let first = hash.checked_rem(count as u64).unwrap_or(0) as usize;
            prefetch_address(bits.as_ptr().addr());
            prefetch_address(bits.as_ptr().addr() + HEADER_BYTES + first / 8);
        }
        Probe {
            guide: self,
            needle,
            hash,
            pinned,
        }
    }

    fn pinned_part(&self, needle: &Needle<'_>) -> Option<&[u8]> {
        let filter = &self.layout.get()?.as_ref()?.filter;
        Some(filter.pinned[filter.parts.find(needle)?].get()?)
    }

    fn ask_unpinned(&self, needle: &Needle<'_>, hash: u64) -> Result<bool> {
        if let Some(filter) = self.layout()?.map(|layout| &layout.filter)
            && let Some(position) = filter.parts.find(needle)
        {
            let part = filter.parts.blocks[position];
            if self.may_pin(part) {
                return matches(self.pin(part, &filter.pinned[position])?, hash);
            }
            return self.ask_cached(part, hash);
        }
        let part = match self.table.regions.filter_tli {
            Some(top) => self
                .seek(top, needle.key)?
                .map(KeyedBlockHandle::into_inner),
            None => self.table.regions.filter,
        };
        part.map_or(Ok(true), |part| self.ask_cached(part, hash))
    }

    fn ask_cached(&self, part: BlockHandle, hash: u64) -> Result<bool> {
        matches(&self.cached(part, CompressionType::None)?.data, hash)
    }

    pub(super) fn may_pin(&self, part: BlockHandle) -> bool {
        let mut budget = self.caches.pinned_bytes_max.load(Ordering::Relaxed);
        if !self.is_ingested.load(Ordering::Relaxed) {
            budget -= budget / NEW_TABLES_PART;
        }
        self.caches.pinned_bytes.load(Ordering::Relaxed) + u64::from(part.size()) <= budget
    }

    fn pin<'s>(&self, part: BlockHandle, slot: &'s OnceLock<Box<[u8]>>) -> Result<&'s [u8]> {
        let file = self.file()?;
        let start = *part.offset() / WINDOW_BYTES * WINDOW_BYTES;
        let length = NonZeroU64::new(WINDOW_BYTES);
        // This only saves later reads, which report their own errors.
        fadvise(&*file, start, length, Advice::WillNeed).ok();
        let block = Block::from_file(&file, part, CompressionType::None)?;
        Ok(slot.get_or_init(|| {
            let total = &self.caches.pinned_bytes;
            total.fetch_add(block.data.len() as u64, Ordering::Relaxed);
            Box::from(&*block.data)
        }))
    }
}

#[cfg(test)]
mod tests {
    use crate::tree::{Engine, Tree, TreeError};

    #[test]
    fn filters_are_pinned_within_their_budget_and_go_with_their_tables() -> Result<(), TreeError> {
        let directory = tempfile::tempdir().unwrap();
        let engine = Engine::new(1 << 20, 64);
        let tree = Tree::create(&engine, directory.path())?;
        let mut even = (0..60_000).step_by(2);
        tree.ingest(|_, sink| even.try_for_each(|hash| sink.put(hash, b"k", Some(&b"v"[..]))))?;
        for budget in [0, 20_000, 40_000] {
            engine.limit_filters(budget);
            for hash in (0..60_000).step_by(7) {
                assert_eq!(tree.get(hash, b"k")?.is_some(), hash % 2 == 0);
            }
            let pinned = engine.filter_bytes();
            assert!((budget / 2..=budget).contains(&pinned), "{pinned} bytes");
        }
        drop(tree);
        assert_eq!(engine.filter_bytes(), 0);
        Ok(())
    }
}
