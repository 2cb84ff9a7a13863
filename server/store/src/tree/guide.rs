//! An open table. It looks up the row of a key with less work than lsm-tree's own lookup.
//!
//! lsm-tree searches encoded keys to find the part of the filter and of the index for a key, in each run. Our keys
//! begin with a hash, so a sorted list of numbers does the same. lsm-tree also caches each block of rows, where it
//! displaces filters and indexes although the object is then kept in its stripe.

use super::fetched::ROW_BYTES_MAX;
use super::list::Listed;
use super::row_key::{HASH_BYTES, PAGE_HASH};
use lsm_tree::table::block::decoder::ParsedItem as _;
use lsm_tree::table::filter::standard_bloom::StandardBloomFilterReader;
use lsm_tree::table::{Block, BlockHandle, DataBlock, IndexBlock};
use lsm_tree::{
    CompressionType, DescriptorTable, GlobalTableId, InternalValue, Result, SeqNo, Slice, Table,
};
use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// A table, with the places of the parts of its filter and its index.
pub(super) struct Guide {
    pub(super) table: Table,
    id: GlobalTableId,
    descriptors: Arc<DescriptorTable>,
    /// Read on first use. `None` for a table that an earlier release has written in one part.
    parts: OnceLock<Option<[Parts; 2]>>,
    /// Whether the stored list may name the table. If not, dropping this removes the file.
    is_listed: AtomicBool,
}

impl Drop for Guide {
    fn drop(&mut self) {
        // A removed file holds its space until it is closed.
        self.descriptors.remove_for_table(&self.id);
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
        let (ends, blocks) = entries
            .map(|entry| (hash_in(entry.end_key()), entry.into_inner()))
            .unzip();
        Ok(Self { ends, blocks })
    }

    /// Returns the block for a hash, unless the hash alone cannot tell.
    fn find(&self, hash: u64) -> Option<BlockHandle> {
        self.blocks
            .get(self.ends.binary_search(&hash).err()?)
            .copied()
    }
}

impl Guide {
    pub(super) fn new(table: Table, id: GlobalTableId, descriptors: Arc<DescriptorTable>) -> Self {
        Self {
            table,
            id,
            descriptors,
            parts: OnceLock::new(),
            is_listed: AtomicBool::new(false),
        }
    }

    pub(super) fn set_listed(&self, is_listed: bool) {
        self.is_listed.store(is_listed, Ordering::Relaxed);
    }

    pub(super) fn entry(&self) -> Listed {
        Listed {
            id: self.table.id(),
            checksum: self.table.checksum(),
            sequence: self.table.global_seqno(),
        }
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

    /// Like [`Table::get`], for a table whose rows are all visible.
    pub(super) fn get(&self, key: &[u8], filter_hash: u64) -> Result<Option<InternalValue>> {
        let hash = hash_in(key);
        let parts = self.parts()?.filter(|_| hash != PAGE_HASH);
        let Some((filter, index)) =
            parts.and_then(|[filters, indexes]| filters.find(hash).zip(Some(indexes)))
        else {
            return self.table.get(key, SeqNo::MAX, filter_hash);
        };
        let filter = self.cached(filter, CompressionType::None)?;
        if !StandardBloomFilterReader::new(&filter.data)?.contains_hash(filter_hash) {
            return Ok(None);
        }
        let Some(index) = index.find(hash) else {
            return self.table.get(key, SeqNo::MAX, filter_hash);
        };
        let metadata = &self.table.metadata;
        let index = IndexBlock::new(self.cached(index, metadata.index_block_compression)?);
        let mut entries = index.iter();
        entries.seek(key, SeqNo::MAX);
        let Some(entry) = entries.next() else {
            return Ok(None);
        };
        let (handle, compression) = (
            entry.materialize(index.as_slice()).into_inner(),
            metadata.data_block_compression,
        );
        if let Some(rows) = self.table.cache.get_block(self.id, handle.offset()) {
            return Ok(DataBlock::new(rows).point_read(key, SeqNo::MAX));
        }
        let rows = Block::from_file(&*self.file()?, handle, compression)?;
        let row = DataBlock::new(rows.clone()).point_read(key, SeqNo::MAX);
        // A long row that was read ahead reaches its command through the cache.
        if row
            .as_ref()
            .is_some_and(|row| key.len() + row.value.len() > ROW_BYTES_MAX)
        {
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

    fn file(&self) -> Result<Arc<File>> {
        if let Some(file) = self.descriptors.access_for_table(&self.id) {
            return Ok(file);
        }
        let file = Arc::new(File::open(&*self.table.path)?);
        self.descriptors
            .insert_for_table(self.id, Arc::clone(&file));
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use crate::disk::Space;
    use crate::tree::{Engine, Tree, TreeError};
    use std::collections::BTreeMap;

    /// Many keys share a hash here, so that the ends of filters, indexes and blocks fall among them.
    #[test]
    fn lookups_find_the_newest_row_of_each_key() -> Result<(), TreeError> {
        let directory = tempfile::tempdir().unwrap();
        let tree = Tree::create(&Engine::new(64 << 10, 2), directory.path())?;
        let (mut random, mut model) = (fastrand::Rng::with_seed(1), BTreeMap::new());
        let place = |number: u32| (u64::from(number / 3) << 40, number.to_be_bytes());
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
                sink.note_replaced(1 << 30);
                Ok::<_, TreeError>(())
            })?;
            while tree.compact_step(|| Space::UNBOUNDED)? {}
            for number in (0..40_100).filter(|_| round >= 3) {
                let (hash, key) = place(number);
                let expected = model.get(&number).and_then(Option::as_deref);
                assert_eq!(tree.get(hash, &key)?.as_deref(), expected, "key {number}");
            }
        }
        assert!(tree.run_count() < 6, "the runs were compacted");
        Ok(())
    }
}
