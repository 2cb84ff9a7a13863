//! The parts of a table's filter or index.
//!
//! lsm-tree searches encoded keys to find the part for a key. Our keys begin with a hash, so a sorted list of numbers
//! does the same.

use std::cmp::Ordering;
use std::fs::File;
use std::sync::OnceLock;

use lsm_tree::table::block::decoder::ParsedItem as _;
use lsm_tree::table::{Block, BlockHandle, IndexBlock};
use lsm_tree::{CompressionType, Result, Slice};

use crate::tree::row_key::{HASH_BYTES, PAGE_HASH};
use crate::tree::sorted_keys::{Needle, SortedKeys};

/// Blocks in order, each with the hash of its last key.
pub(super) struct Parts {
    ends: Vec<u64>,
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
        Ok(parts)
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
            hash => self.ends.binary_search(&hash).err()?,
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

    pub(super) fn pinned_bytes(&self) -> u64 {
        let parts = self.pinned.iter().filter_map(OnceLock::get);
        parts.map(|bits| bits.len() as u64).sum()
    }
}
