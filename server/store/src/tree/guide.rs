//! An open table. It looks up the row of a key with less work than lsm-tree's own lookup.
//!
//! lsm-tree caches each block of rows, where it displaces filters and indexes although the object is then kept in its
//! stripe.

mod at_hand;
mod filter;
mod parts;
mod row_at;

pub(crate) use at_hand::{Arrived, BlockPlace, Obstacle};
pub(super) use filter::Probe;

use super::caches::Caches;
use super::fetched::ROW_BYTES_MAX;
use super::row_key::{PAGE_HASH, page_number};
use super::sorted_keys::Needle;
use crate::background::free;
use crate::hidden::{Block, BlockHandle, DataBlock, IndexBlock, KeyedBlockHandle, ParsedItem as _};
use lsm_tree::{CompressionType, GlobalTableId, InternalValue, Result, SeqNo, Slice, Table};
use parts::{Filter, Parts, hash_in};
use std::cell::Cell;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// Size on disk of the largest block that is decoded ahead of its command. Dozens of threads read ahead at once.
const AHEAD_BYTES_MAX: u32 = 64 << 10;

/// The reason why reading ahead has returned no row.
pub(super) enum Unread {
    /// Its block is large, and was only brought into the page cache.
    Large,
    Failed(lsm_tree::Error),
}

impl From<lsm_tree::Error> for Unread {
    fn from(error: lsm_tree::Error) -> Self {
        Self::Failed(error)
    }
}

/// The parts of a table's filter and index.
struct Layout {
    filter: Filter,
    /// Boxed, so that a lookup which ends at the filter touches less memory.
    index: Box<Parts>,
}

/// A table, with the places of the parts of its filter and its index.
pub(crate) struct Guide {
    pub(super) table: Table,
    id: GlobalTableId,
    caches: Arc<Caches>,
    /// Whether a read of the file has failed.
    is_suspect: AtomicBool,
    /// Read on first use. `None` for a table that an earlier release has written in one part.
    layout: OnceLock<Option<Layout>>,
    /// The unit of direct reads, once the table was opened for them.
    direct_alignment: OnceLock<u32>,
    /// Whether the stored list may name the table. If not, dropping this removes the file.
    is_listed: AtomicBool,
    /// Whether the table is left to its last reader, which may be a thread that serves clients.
    is_left_to_readers: AtomicBool,
    /// Whether a checkpoint has written the table. After a start, this is known only for uncompressed ones.
    is_ingested: AtomicBool,
}

impl Drop for Guide {
    fn drop(&mut self) {
        // A removed file holds its space until it is closed.
        self.caches.descriptors.remove_for_table(&self.id);
        self.caches.descriptors.remove_for_blob_file(&self.id);
        self.caches
            .table_bytes
            .fetch_sub(self.file_bytes(), Ordering::Relaxed);
        if let Some(Some(layout)) = self.layout.get() {
            let total = &self.caches.pinned_bytes;
            total.fetch_sub(layout.filter.pinned_bytes(), Ordering::Relaxed);
        }
        if *self.is_listed.get_mut() {
            return;
        }
        // The kernel frees a removed file's blocks on its last close, which can be slow.
        let open = self
            .is_left_to_readers
            .get_mut()
            .then(|| File::open(&*self.table.path));
        // The next start tries again.
        drop(std::fs::remove_file(&*self.table.path));
        if let Some(Ok(file)) = open {
            free(file);
        }
    }
}

/// Returns the rows of a block.
pub(super) fn rows_of(block: Block) -> Vec<InternalValue> {
    let block = DataBlock::new(block);
    let mut rows = Vec::with_capacity(block.len());
    rows.extend(block.iter().map(|row| row.materialize(block.as_slice())));
    rows
}

/// Returns the first entry of an index block that ends with this key or a higher one.
fn first_from(index: &IndexBlock, key: &[u8]) -> Option<KeyedBlockHandle> {
    let mut entries = index.iter();
    entries.seek(key, SeqNo::MAX);
    let entry = entries.next()?;
    Some(entry.materialize(index.as_slice()))
}

/// Whether the last page for which this thread has read a block is close to this one.
fn is_near_last_page(page: u64) -> bool {
    /// About two blocks.
    const DISTANCE_MAX: u64 = 16;
    thread_local!(static LAST: Cell<u64> = const { Cell::new(0) });
    LAST.replace(page).abs_diff(page) <= DISTANCE_MAX
}

impl Guide {
    pub(super) fn new(table: Table, id: GlobalTableId, caches: &Arc<Caches>) -> Self {
        let is_plain = table.metadata.data_block_compression == CompressionType::None;
        let guide = Self {
            table,
            id,
            caches: Arc::clone(caches),
            is_suspect: AtomicBool::new(false),
            layout: OnceLock::new(),
            direct_alignment: OnceLock::new(),
            is_listed: AtomicBool::new(false),
            is_left_to_readers: AtomicBool::new(false),
            is_ingested: AtomicBool::new(is_plain),
        };
        caches
            .table_bytes
            .fetch_add(guide.file_bytes(), Ordering::Relaxed);
        guide
    }

    pub(super) fn set_listed(&self, is_listed: bool) {
        self.is_listed.store(is_listed, Ordering::Relaxed);
    }

    pub(super) fn set_ingested(&self, is_ingested: bool) {
        self.is_ingested.store(is_ingested, Ordering::Relaxed);
    }

    /// Drops an unlisted table. If a reader still has it, a background thread frees its space afterwards.
    pub(super) fn release(self: Arc<Self>) {
        if let Err(shared) = Arc::try_unwrap(self) {
            shared.is_left_to_readers.store(true, Ordering::Relaxed);
        }
    }

    /// Notes a failed read, so that a repair of the tree replaces this table.
    #[cold]
    pub(super) fn suspect(&self) {
        self.is_suspect.store(true, Ordering::SeqCst);
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.is_suspect.load(Ordering::SeqCst)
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

    /// Returns the row of a key, which may be a tombstone. Does not ask the filter.
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<InternalValue>> {
        match self.block_of(key)? {
            Some(block) => self.read(key, block.into_inner()),
            None => Ok(None),
        }
    }

    /// Like [`get`](Self::get), but takes little memory whatever the size of the row.
    pub(super) fn get_ahead(
        &self,
        key: &[u8],
    ) -> std::result::Result<Option<InternalValue>, Unread> {
        let Some(handle) = self.block_of(key)?.map(KeyedBlockHandle::into_inner) else {
            return Ok(None);
        };
        if handle.size() <= AHEAD_BYTES_MAX {
            return Ok(self.read(key, handle)?);
        }
        let file = self.file().map_err(lsm_tree::Error::from)?;
        let mut part = vec![0; AHEAD_BYTES_MAX as usize];
        for at in (0..handle.size()).step_by(part.len()) {
            // The command repeats the read, and reports its error.
            drop(file.read_at(&mut part, *handle.offset() + u64::from(at)));
        }
        Err(Unread::Large)
    }

    /// Whether there is a row or a tombstone for a key. A large row is not read, because it ends its block.
    pub(super) fn contains(&self, key: &[u8], filter_hash: u64) -> Result<bool> {
        if !self.probe(&Needle::new(key), filter_hash).may_match()? {
            return Ok(false);
        }
        match self.block_of(key)? {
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

    /// Returns the first block with this key or a higher one.
    pub(super) fn block_of(&self, key: &[u8]) -> Result<Option<KeyedBlockHandle>> {
        let regions = &self.table.regions;
        let parts = self.layout()?.map(|layout| &layout.index);
        let by_hash = parts.and_then(|parts| Some(parts.blocks[parts.find(&Needle::new(key))?]));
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

    fn seek(&self, index: BlockHandle, key: &[u8]) -> Result<Option<KeyedBlockHandle>> {
        Ok(first_from(&self.index(index)?, key))
    }

    fn read(&self, key: &[u8], handle: BlockHandle) -> Result<Option<InternalValue>> {
        let compression = self.table.metadata.data_block_compression;
        if let Some(rows) = self.table.cache.get_block(self.id, handle.offset()) {
            return Ok(DataBlock::new(rows).point_read(key, SeqNo::MAX));
        }
        let rows = Block::from_file(&*self.file()?, handle, compression)?;
        Ok(self.row_in(key, handle, rows))
    }

    /// Returns the row of a key from a block that was just read, and caches the block if it is needed again.
    fn row_in(&self, key: &[u8], handle: BlockHandle, rows: Block) -> Option<InternalValue> {
        let row = DataBlock::new(rows.clone()).point_read(key, SeqNo::MAX);
        // A long row that was read ahead reaches its command through the cache.
        let is_long = |row: &InternalValue| key.len() + row.value.len() > ROW_BYTES_MAX;
        // Stubs are used together with their neighbours, like the pages of a scan. Scattered pages would only displace the indexes.
        let is_clustered = match page_number(key) {
            0 => hash_in(key) == PAGE_HASH,
            page => is_near_last_page(page),
        };
        if is_clustered || row.as_ref().is_some_and(is_long) {
            self.table
                .cache
                .insert_block(self.id, handle.offset(), rows);
        }
        row
    }

    fn layout(&self) -> Result<Option<&Layout>> {
        if self.layout.get().is_none() {
            let regions = self.table.regions;
            let compression = self.table.metadata.index_block_compression;
            let read = |handle| Parts::read(&*self.file()?, handle, compression);
            let layout = match regions.filter_tli.zip(regions.index) {
                Some((filter, _)) => Some(Layout {
                    filter: Filter::new(read(filter)?),
                    index: Box::new(read(regions.tli)?),
                }),
                None => None,
            };
            self.layout.get_or_init(|| layout);
        }
        Ok(self.layout.get().and_then(Option::as_ref))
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
