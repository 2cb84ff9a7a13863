//! An open table. It looks up the row of a key with less work than lsm-tree's own lookup.
//!
//! lsm-tree searches encoded keys to find the part of the filter and of the index for a key, in each run. Our keys
//! begin with a hash, so a sorted list of numbers does the same. lsm-tree also caches each block of rows, where it
//! displaces filters and indexes although the object is then kept in its stripe.

use super::fetched::ROW_BYTES_MAX;
use super::row_key::{HASH_BYTES, PAGE_HASH};
use lsm_tree::table::block::decoder::ParsedItem as _;
use lsm_tree::table::filter::standard_bloom::StandardBloomFilterReader;
use lsm_tree::table::{Block, BlockHandle, DataBlock, IndexBlock, KeyedBlockHandle};
use lsm_tree::{
    Cache, CompressionType, DescriptorTable, GlobalTableId, InternalValue, Result, SeqNo, Slice,
    Table,
};
use std::fs::File;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// Position in a block from which on every byte belongs to its last row, because a block ends when it has reached 4 KiB.
const LAST_ROW_OFFSET: u64 = 8 << 10;

/// The block cache and the open files, which all trees of a process share.
pub(super) struct Caches {
    pub(super) blocks: Arc<Cache>,
    pub(super) descriptors: Arc<DescriptorTable>,
    /// Size of the files of all open tables.
    pub(super) table_bytes: AtomicU64,
}

/// A row without its value.
pub(super) struct RowHead {
    pub(super) key: Slice,
    pub(super) is_tombstone: bool,
}

/// A table, with the places of the parts of its filter and its index.
pub(super) struct Guide {
    pub(super) table: Table,
    id: GlobalTableId,
    caches: Arc<Caches>,
    /// Read on first use. `None` for a table that an earlier release has written in one part.
    parts: OnceLock<Option<[Parts; 2]>>,
    /// Whether the stored list may name the table. If not, dropping this removes the file.
    is_listed: AtomicBool,
}

impl Drop for Guide {
    fn drop(&mut self) {
        // A removed file holds its space until it is closed.
        self.caches.descriptors.remove_for_table(&self.id);
        self.caches
            .table_bytes
            .fetch_sub(self.file_bytes(), Ordering::Relaxed);
        if !*self.is_listed.get_mut() {
            // The next start tries again.
            drop(std::fs::remove_file(&*self.table.path));
        }
    }
}

/// Blocks in order, each with the hash of its last key.
struct Parts {
    ends: Vec<u64>,
    blocks: Vec<BlockHandle>,
    /// The last keys of the final blocks, which end with a stub or a page, and so all have the same hash.
    final_keys: Vec<Slice>,
}

fn hash_in(key: &[u8]) -> u64 {
    key.first_chunk::<HASH_BYTES>()
        .map_or(PAGE_HASH, |hash| u64::from_be_bytes(*hash))
}

impl Parts {
    fn read(file: &File, handle: BlockHandle, compression: CompressionType) -> Result<Self> {
        let index = IndexBlock::new(Block::from_file(file, handle, compression)?);
        let entries = index
            .iter()
            .map(|entry| entry.materialize(index.as_slice()));
        let mut parts = Self {
            ends: Vec::with_capacity(index.len()),
            blocks: Vec::with_capacity(index.len()),
            final_keys: Vec::new(),
        };
        for entry in entries {
            let hash = hash_in(entry.end_key());
            if hash == PAGE_HASH {
                parts.final_keys.push(entry.end_key()[HASH_BYTES..].into());
            }
            parts.ends.push(hash);
            parts.blocks.push(entry.into_inner());
        }
        Ok(parts)
    }

    /// Returns the block for a key, unless the key is beyond the last one, or its hash alone cannot tell.
    fn find(&self, key: &[u8]) -> Option<BlockHandle> {
        let (hash, rest) = key.split_first_chunk::<HASH_BYTES>()?;
        let index = match u64::from_be_bytes(*hash) {
            PAGE_HASH => {
                let passed = self.final_keys.partition_point(|end| **end < *rest);
                self.blocks.len() - self.final_keys.len() + passed
            }
            hash => self.ends.binary_search(&hash).err()?,
        };
        self.blocks.get(index).copied()
    }
}

/// Returns the rows of a block.
pub(super) fn rows_of(block: Block) -> Vec<InternalValue> {
    let block = DataBlock::new(block);
    let mut rows = Vec::with_capacity(block.len());
    rows.extend(block.iter().map(|row| row.materialize(block.as_slice())));
    rows
}

impl Guide {
    pub(super) fn new(table: Table, id: GlobalTableId, caches: &Arc<Caches>) -> Self {
        let guide = Self {
            table,
            id,
            caches: Arc::clone(caches),
            parts: OnceLock::new(),
            is_listed: AtomicBool::new(false),
        };
        caches
            .table_bytes
            .fetch_add(guide.file_bytes(), Ordering::Relaxed);
        guide
    }

    pub(super) fn set_listed(&self, is_listed: bool) {
        self.is_listed.store(is_listed, Ordering::Relaxed);
    }

    /// Returns the size of the file, without its short table of contents.
    pub(super) fn file_bytes(&self) -> u64 {
        let last = self.table.regions.metadata;
        *last.offset() + u64::from(last.size())
    }

    /// Returns the size of the rows on disk, without the index and the filter.
    pub(super) fn bytes(&self) -> u64 {
        self.table.metadata.file_size
    }

    pub(super) fn first_key(&self) -> &Slice {
        self.table.metadata.key_range.min()
    }

    pub(super) fn last_key(&self) -> &Slice {
        self.table.metadata.key_range.max()
    }

    /// Returns the row of a key, which may be a tombstone.
    pub(super) fn get(&self, key: &[u8], filter_hash: u64) -> Result<Option<InternalValue>> {
        match self.candidate(key, filter_hash)? {
            Some(block) => self.read(key, block.into_inner()),
            None => Ok(None),
        }
    }

    /// Whether there is a row or a tombstone for a key. A large row is not read, because it ends its block.
    pub(super) fn contains(&self, key: &[u8], filter_hash: u64) -> Result<bool> {
        match self.candidate(key, filter_hash)? {
            Some(block) if **block.end_key() == *key => Ok(true),
            Some(block) => Ok(self.read(key, block.into_inner())?.is_some()),
            None => Ok(false),
        }
    }

    /// Returns the position of the first block with this key or a higher one, or else the end of the rows.
    pub(super) fn offset_of(&self, key: &[u8]) -> Result<u64> {
        let block = self.block_of(key)?;
        Ok(block.map_or(self.bytes(), |block| *block.offset()))
    }

    /// Returns the row that takes the byte at this position, as if all rows of a block were compressed alike.
    pub(super) fn key_at(&self, offset: u64) -> Result<Option<RowHead>> {
        let Some(block) = self.block_at(offset)? else {
            return Ok(None);
        };
        if offset - *block.offset() >= LAST_ROW_OFFSET {
            return Ok(Some(RowHead {
                key: Slice::from(&**block.end_key()),
                is_tombstone: false,
            }));
        }
        let block = block.into_inner();
        let compression = self.table.metadata.data_block_compression;
        let rows = rows_of(Block::from_file(&*self.file()?, block, compression)?);
        let size_of = |row: &InternalValue| (row.key.user_key.len() + row.value.len()) as u64;
        let total: u64 = rows.iter().map(size_of).sum();
        let wanted = total * (offset - *block.offset()) / u64::from(block.size());
        let mut passed = 0;
        for row in &rows {
            passed += size_of(row);
            if passed > wanted {
                return Ok(Some(RowHead {
                    key: Slice::from(&*row.key.user_key),
                    is_tombstone: row.is_tombstone(),
                }));
            }
        }
        Ok(None)
    }

    /// Returns the block that includes a position.
    fn block_at(&self, offset: u64) -> Result<Option<KeyedBlockHandle>> {
        let top = self.entries(self.table.regions.tli)?;
        let includes = |block: &KeyedBlockHandle| {
            (*block.offset()..*block.offset() + u64::from(block.size())).contains(&offset)
        };
        if self.table.regions.index.is_none() {
            return Ok(top.into_iter().find(includes));
        }
        let mut parts = 0..top.len();
        // The first guess is right if the blocks have similar sizes.
        let mut guess = (top.len() as u64 * offset / self.bytes()) as usize;
        while parts.contains(&guess) {
            let blocks = self.entries(*top[guess].as_ref())?;
            if blocks.first().is_some_and(|first| *first.offset() > offset) {
                parts.end = guess;
            } else if let Some(block) = blocks.into_iter().find(includes) {
                return Ok(Some(block));
            } else {
                parts.start = guess + 1;
            }
            guess = parts.start.midpoint(parts.end);
        }
        Ok(None)
    }

    /// Returns the block that may have a key, unless the filter rules that out.
    fn candidate(&self, key: &[u8], filter_hash: u64) -> Result<Option<KeyedBlockHandle>> {
        let regions = &self.table.regions;
        let by_hash = self.parts()?.and_then(|[filters, _]| filters.find(key));
        let filter = match (by_hash, regions.filter_tli) {
            (Some(part), _) => Some(part),
            (None, Some(top)) => self.seek(top, key)?.map(KeyedBlockHandle::into_inner),
            (None, None) => regions.filter,
        };
        if let Some(filter) = filter {
            let filter = self.cached(filter, CompressionType::None)?;
            if !StandardBloomFilterReader::new(&filter.data)?.contains_hash(filter_hash) {
                return Ok(None);
            }
        }
        self.block_of(key)
    }

    /// Returns the first block with this key or a higher one.
    fn block_of(&self, key: &[u8]) -> Result<Option<KeyedBlockHandle>> {
        let regions = &self.table.regions;
        let by_hash = self.parts()?.and_then(|[_, indexes]| indexes.find(key));
        let index = match (by_hash, regions.index) {
            (Some(part), _) => Some(part),
            (None, Some(_)) => self
                .seek(regions.tli, key)?
                .map(KeyedBlockHandle::into_inner),
            (None, None) => Some(regions.tli),
        };
        index.map_or(Ok(None), |index| self.seek(index, key))
    }

    fn index(&self, handle: BlockHandle) -> Result<IndexBlock> {
        let compression = self.table.metadata.index_block_compression;
        Ok(IndexBlock::new(self.cached(handle, compression)?))
    }

    fn entries(&self, index: BlockHandle) -> Result<Vec<KeyedBlockHandle>> {
        let index = self.index(index)?;
        Ok(index
            .iter()
            .map(|entry| entry.materialize(index.as_slice()))
            .collect())
    }

    /// Returns the first entry of an index block that ends with this key or a higher one.
    fn seek(&self, index: BlockHandle, key: &[u8]) -> Result<Option<KeyedBlockHandle>> {
        let index = self.index(index)?;
        let mut entries = index.iter();
        entries.seek(key, SeqNo::MAX);
        Ok(entries
            .next()
            .map(|entry| entry.materialize(index.as_slice())))
    }

    fn read(&self, key: &[u8], handle: BlockHandle) -> Result<Option<InternalValue>> {
        let compression = self.table.metadata.data_block_compression;
        if let Some(rows) = self.table.cache.get_block(self.id, handle.offset()) {
            return Ok(DataBlock::new(rows).point_read(key, SeqNo::MAX));
        }
        let rows = Block::from_file(&*self.file()?, handle, compression)?;
        let row = DataBlock::new(rows.clone()).point_read(key, SeqNo::MAX);
        // A long row that was read ahead reaches its command through the cache.
        let is_long = |row: &InternalValue| key.len() + row.value.len() > ROW_BYTES_MAX;
        // Stubs and pages are often used together with their neighbours.
        let is_clustered = hash_in(key) == PAGE_HASH;
        if is_clustered || row.as_ref().is_some_and(is_long) {
            self.table
                .cache
                .insert_block(self.id, handle.offset(), rows);
        }
        Ok(row)
    }

    fn parts(&self) -> Result<Option<&[Parts; 2]>> {
        if self.parts.get().is_none() {
            let (regions, compression) = (
                self.table.regions,
                self.table.metadata.index_block_compression,
            );
            let read = |handle| Parts::read(&*self.file()?, handle, compression);
            let parts = match regions.filter_tli.zip(regions.index) {
                Some((filter, _)) => Some([read(filter)?, read(regions.tli)?]),
                None => None,
            };
            self.parts.get_or_init(|| parts);
        }
        Ok(self.parts.get().and_then(Option::as_ref))
    }

    fn cached(&self, handle: BlockHandle, compression: CompressionType) -> Result<Block> {
        if let Some(block) = self.table.cache.get_block(self.id, handle.offset()) {
            return Ok(block);
        }
        let block = Block::from_file(&*self.file()?, handle, compression)?;
        self.table
            .cache
            .insert_block(self.id, handle.offset(), block.clone());
        Ok(block)
    }

    pub(super) fn file(&self) -> io::Result<Arc<File>> {
        if let Some(file) = self.caches.descriptors.access_for_table(&self.id) {
            return Ok(file);
        }
        let file = Arc::new(File::open(&*self.table.path)?);
        self.caches
            .descriptors
            .insert_for_table(self.id, Arc::clone(&file));
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use crate::disk::Space;
    use crate::tree::{Engine, Tree, TreeError};
    use std::collections::BTreeMap;

    /// Many keys share a hash here, so that the ends of filters, indexes and blocks fall among them. The last ones
    /// have the hash of pages.
    #[test]
    fn lookups_find_the_newest_row_of_each_key() -> Result<(), TreeError> {
        let directory = tempfile::tempdir().unwrap();
        let tree = Tree::create(&Engine::new(64 << 10, 2), directory.path())?;
        let (mut random, mut model) = (fastrand::Rng::with_seed(1), BTreeMap::new());
        let place = |number: u32| {
            (
                u64::from(number / 3).saturating_mul(1 << 51),
                number.to_be_bytes(),
            )
        };
        for round in 0..6u8 {
            tree.ingest(|_, sink| {
                for number in 0..40_000 {
                    if random.u8(..4) == 0 {
                        let length = if random.u16(..1000) == 0 {
                            20_000
                        } else {
                            random.usize(..200)
                        };
                        let value = (random.u8(..8) > 0).then(|| vec![round; length]);
                        let (hash, key) = place(number);
                        sink.put(hash, &key, value.as_deref())?;
                        model.insert(number, value);
                    }
                }
                Ok::<_, TreeError>(())
            })?;
            while tree.compact_step(|| Space::UNBOUNDED)? {}
            for number in (0..40_100).filter(|_| round >= 3) {
                let (hash, key) = place(number);
                let expected = model.get(&number).and_then(Option::as_deref);
                assert_eq!(tree.get(hash, &key)?.as_deref(), expected, "key {number}");
            }
        }
        assert!(
            tree.compaction_report().steps > 0,
            "the runs were compacted"
        );
        Ok(())
    }
}
