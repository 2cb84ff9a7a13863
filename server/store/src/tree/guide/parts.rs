//! The parts of a table's filter or index.
//!
//! lsm-tree searches encoded keys to find the part for a key. Our keys begin with a hash, so a sorted list of numbers
//! does the same.

use std::cmp::Ordering;
use std::fs::File;
use std::num::NonZeroU64;
use std::sync::OnceLock;

use crate::hidden::{Block, BlockHandle, IndexBlock, ParsedItem as _};
use lsm_tree::{CompressionType, Result, Slice};

use crate::prefetch::prefetch_whole;
use crate::tree::row_key::{HASH_BYTES, PAGE_HASH};
use crate::tree::sorted_keys::{Needle, SortedKeys};

/// Blocks in order, each with the hash of its last key.
pub(super) struct Parts {
    ends: Vec<u64>,
    /// The first of those hashes, and the average distance between two. Hashes are spread evenly, so these two predict
    /// the block of a key.
    first_end: u64,
    spacing: NonZeroU64,
    pub(super) blocks: Vec<BlockHandle>,
    /// The last keys of the final blocks, which end with a stub or a page, and so all have the same hash.
    final_keys: SortedKeys,
}

pub(super) fn hash_in(key: &[u8]) -> u64 {
    key.first_chunk::<HASH_BYTES>()
        .map_or(PAGE_HASH, |hash| u64::from_be_bytes(*hash))
}

impl Parts {
    pub(super) fn read(
        file: &File,
        handle: BlockHandle,
        compression: CompressionType,
    ) -> Result<Self> {
        let index = IndexBlock::new(Block::from_file(file, handle, compression)?);
        let entries = index
            .iter()
            .map(|entry| entry.materialize(index.as_slice()));
        let mut parts = Self {
            ends: Vec::with_capacity(index.len()),
            first_end: 0,
            spacing: NonZeroU64::MAX,
            blocks: Vec::with_capacity(index.len()),
            final_keys: SortedKeys::default(),
        };
        for entry in entries {
            let hash = hash_in(entry.end_key());
            if hash == PAGE_HASH {
                parts.final_keys.push(Slice::from(&**entry.end_key()));
            }
            parts.ends.push(hash);
            parts.blocks.push(entry.into_inner());
        }
        // The last block is not full.
        let full_count = parts
            .ends
            .len()
            .saturating_sub(parts.final_keys.len().max(1));
        if let [first, .., last] = parts.ends[..full_count] {
            let spacing = (last - first) / (full_count as u64 - 1);
            parts.first_end = first;
            parts.spacing = NonZeroU64::new(spacing).unwrap_or(NonZeroU64::MAX);
        }
        Ok(parts)
    }

    /// Returns the position of the block that probably precedes the one for a hash.
    #[inline]
    fn predict(&self, hash: u64) -> usize {
        let position = hash.saturating_sub(self.first_end) / self.spacing;
        self.ends.len().min(position as usize)
    }

    /// Counts the blocks that end below a hash. Returns `None` if one ends with it.
    #[inline]
    fn count_below(&self, hash: u64) -> Option<usize> {
        let position = self.predict(hash);
        match self.ends[position..] {
            [before, end, ..] if before < hash && hash < end => Some(position + 1),
            _ => self.ends.binary_search(&hash).err(),
        }
    }

    /// Returns the position of the block for a key, unless the key is beyond the last one, or its hash alone cannot tell.
    #[inline]
    pub(super) fn find(&self, needle: &Needle<'_>) -> Option<usize> {
        let hash = needle.key.first_chunk::<HASH_BYTES>()?;
        let index = match u64::from_be_bytes(*hash) {
            PAGE_HASH => {
                let passed = self.final_keys.count(needle, Ordering::is_lt);
                self.blocks.len() - self.final_keys.len() + passed
            }
            hash => self.count_below(hash)?,
        };
        (index < self.blocks.len()).then_some(index)
    }
}

/// A filter in parts, with the bits of those that stay in memory.
pub(super) struct Filter {
    pub(super) parts: Parts,
    pub(super) pinned: Box<[OnceLock<Box<[u8]>>]>,
}

impl Filter {
    pub(super) fn new(parts: Parts) -> Self {
        let pinned = parts.blocks.iter().map(|_| OnceLock::new()).collect();
        Self { parts, pinned }
    }

    /// Prefetches the entries of the part that probably covers a hash.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        let position = self.parts.predict(hash) + 1;
        if let Some(slot) = self.pinned.get(position) {
            prefetch_whole(slot);
            prefetch_whole(&self.parts.ends[position]);
        }
    }

    pub(super) fn pinned_bytes(&self) -> u64 {
        let parts = self.pinned.iter().filter_map(OnceLock::get);
        parts.map(|bits| bits.len() as u64).sum()
    }
}
