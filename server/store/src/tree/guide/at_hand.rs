//! Lookups for a thread that must not wait for the disk. They use only what is *at hand*: open files, and blocks in the
//! block cache or the page cache. They report no errors, but leave any difficulty to the ordinary lookup.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::hidden::{Block, BlockHandle, Builder, DataBlock, IndexBlock};
use lsm_tree::{Cache, CompressionType, GlobalTableId, InternalValue, SeqNo, TableId};
use rustix::fs::{Advice, AtFlags, StatxFlags, fadvise, statx};
use rustix::io::{ReadWriteFlags, preadv2};

use super::filter::{Probe, matches};
use super::parts::Parts;
use super::{Guide, Layout, first_from};
use crate::aio::{ALIGNMENT_MAX, READ_BYTES_MAX, Read, is_in_page_cache};
use crate::tree::row_key::is_stub;
use crate::tree::sorted_keys::Needle;

/// The reason why a lookup cannot go on.
pub(crate) enum Obstacle {
    /// It needs a block of rows, which this direct read returns.
    Block(Read, BlockPlace),
    /// It needs something else from this table, for which a thread has to wait.
    Table(TableId),
}

/// The place of a block in its table, and in a direct read.
pub(crate) struct BlockPlace {
    cache: Arc<Cache>,
    table: GlobalTableId,
    handle: BlockHandle,
    compression: CompressionType,
    /// Number of bytes that the read has before the block.
    lead_bytes: usize,
}

/// A block that a direct read has returned.
pub(crate) struct Arrived {
    table: GlobalTableId,
    offset: u64,
    rows: Block,
}

impl BlockPlace {
    /// Verifies the result of the read. Returns `None` if it is short or damaged.
    pub(crate) fn decode(self, read: &[u8]) -> Option<Arrived> {
        let bytes = read.get(self.lead_bytes..self.lead_bytes + self.handle.size() as usize)?;
        let rows = decode(bytes, self.compression)?;
        // If the row is displaced before its command runs, the page cache cannot supply it again.
        let offset = self.handle.offset();
        self.cache.insert_block(self.table, offset, rows.clone());
        Some(Arrived {
            table: self.table,
            offset: *offset,
            rows,
        })
    }
}

fn decode(mut bytes: &[u8], compression: CompressionType) -> Option<Block> {
    let block = Block::from_reader(&mut bytes, compression).ok()?;
    bytes.is_empty().then_some(block)
}

fn range_of(handle: BlockHandle) -> Range<u64> {
    *handle.offset()..*handle.offset() + u64::from(handle.size())
}

impl Guide {
    /// Asks the filter, and returns the row of a key, which may be a tombstone.
    pub(crate) fn get_at_hand(
        &self,
        probe: &Probe<'_>,
        arrived: &[Arrived],
    ) -> Result<Option<InternalValue>, Obstacle> {
        if !self.may_match_at_hand(probe)? {
            return Ok(None);
        }
        let index = self.part_at_hand(&self.layout_at_hand()?.index, probe.needle)?;
        let compression = self.table.metadata.index_block_compression;
        let index = IndexBlock::new(self.cached_at_hand(index, compression)?);
        match first_from(&index, probe.needle.key) {
            Some(block) => self.read_at_hand(probe.needle.key, block.into_inner(), arrived),
            None => Ok(None),
        }
    }

    fn obstacle(&self) -> Obstacle {
        Obstacle::Table(self.table.id())
    }

    fn layout_at_hand(&self) -> Result<&Layout, Obstacle> {
        let layout = self.layout.get().and_then(Option::as_ref);
        layout.ok_or_else(|| self.obstacle())
    }

    fn part_at_hand(&self, parts: &Parts, needle: &Needle<'_>) -> Result<BlockHandle, Obstacle> {
        let position = parts.find(needle).ok_or_else(|| self.obstacle())?;
        Ok(parts.blocks[position])
    }

    fn may_match_at_hand(&self, probe: &Probe<'_>) -> Result<bool, Obstacle> {
        if let Some(bits) = probe.pinned {
            return matches(bits, probe.hash).map_err(|_| self.obstacle());
        }
        let part = self.part_at_hand(&self.layout_at_hand()?.filter.parts, probe.needle)?;
        if self.may_pin(part) {
            return Err(self.obstacle());
        }
        let bits = self.cached_at_hand(part, CompressionType::None)?;
        matches(&bits.data, probe.hash).map_err(|_| self.obstacle())
    }

    /// Returns a part of the filter or the index. These always go through the page cache.
    fn cached_at_hand(
        &self,
        handle: BlockHandle,
        compression: CompressionType,
    ) -> Result<Block, Obstacle> {
        let cache = &self.table.cache;
        if let Some(block) = cache.get_block(self.id, handle.offset()) {
            return Ok(block);
        }
        let block = self.read_page_cache(handle, compression)?;
        let block = block.ok_or_else(|| self.obstacle())?;
        cache.insert_block(self.id, handle.offset(), block.clone());
        Ok(block)
    }

    fn read_at_hand(
        &self,
        key: &[u8],
        handle: BlockHandle,
        arrived: &[Arrived],
    ) -> Result<Option<InternalValue>, Obstacle> {
        // The block cache comes second, because a hit there would make it keep the block.
        let is_it = |it: &&Arrived| it.table == self.id && it.offset == *handle.offset();
        let own = arrived.iter().find(is_it).map(|it| it.rows.clone());
        if let Some(rows) = own.or_else(|| self.table.cache.get_block(self.id, handle.offset())) {
            return Ok(DataBlock::new(rows).point_read(key, SeqNo::MAX));
        }
        // Stubs are small enough for many of them to stay in the page cache.
        let is_clustered = is_stub(key);
        if !is_clustered {
            let name = [self.id.tree_id(), self.id.table_id(), *handle.offset()];
            let hash = Builder::get_hash(name.map(u64::to_le_bytes).as_flattened());
            self.caches.page_cache.note(hash);
        }
        match self.read_page_cache(handle, self.table.metadata.data_block_compression)? {
            Some(rows) => Ok(self.row_in(key, handle, rows)),
            None if is_clustered || !self.caches.is_page_cache_bypassed() => Err(self.obstacle()),
            None => Err(self.direct_read(handle).unwrap_or_else(|| self.obstacle())),
        }
    }

    /// Returns a block if the page cache has it.
    fn read_page_cache(
        &self,
        handle: BlockHandle,
        compression: CompressionType,
    ) -> Result<Option<Block>, Obstacle> {
        let length = handle.size() as usize;
        if length > READ_BYTES_MAX {
            return Err(self.obstacle());
        }
        let file = self.caches.descriptors.access_for_table(&self.id);
        let file = file.ok_or_else(|| self.obstacle())?;
        if !is_in_page_cache(&file, range_of(handle)).map_err(|_| self.obstacle())? {
            return Ok(None);
        }
        let mut bytes = vec![0; length];
        let buffers = &mut [IoSliceMut::new(&mut bytes)];
        if preadv2(&*file, buffers, *handle.offset(), ReadWriteFlags::NOWAIT) != Ok(length) {
            return Err(self.obstacle());
        }
        let block = decode(&bytes, compression);
        block.map(Some).ok_or_else(|| self.obstacle())
    }

    fn direct_read(&self, handle: BlockHandle) -> Option<Obstacle> {
        let file = self.direct_file()?;
        let alignment = u64::from(*self.direct_alignment.get()?);
        let block = range_of(handle);
        let offset = block.start / alignment * alignment;
        let length = (block.end.next_multiple_of(alignment) - offset) as usize;
        let place = BlockPlace {
            cache: Arc::clone(&self.table.cache),
            table: self.id,
            handle,
            compression: self.table.metadata.data_block_compression,
            lead_bytes: (block.start - offset) as usize,
        };
        let read = Read {
            file,
            offset,
            length,
        };
        (length <= READ_BYTES_MAX).then_some(Obstacle::Block(read, place))
    }

    /// Returns the descriptor with `O_DIRECT`. It takes the place of a blob file, which no tree has, so that both kinds
    /// of descriptors share one limit.
    fn direct_file(&self) -> Option<Arc<File>> {
        self.caches.descriptors.access_for_blob_file(&self.id)
    }

    /// Opens the table for direct reads, unless it is open. May wait for the disk.
    pub(crate) fn open_direct(&self) -> io::Result<()> {
        if self.direct_file().is_some() {
            return Ok(());
        }
        let mut options = File::options();
        options.read(true).custom_flags(libc::O_DIRECT);
        let file = options.open(&*self.table.path)?;
        if self.direct_alignment.set(alignment_of(&file)?).is_ok() {
            // This only saves later reads, which report their own errors.
            drop(self.request_index());
        }
        let descriptors = &self.caches.descriptors;
        descriptors.insert_for_blob_file(self.id, Arc::new(file));
        Ok(())
    }

    /// Brings the whole index into the page cache, if those of all tables fit. Each part would otherwise take a thread
    /// and a read of its own.
    fn request_index(&self) -> io::Result<()> {
        let Some(index) = self.table.regions.index else {
            return Ok(());
        };
        let length = u64::from(index.size());
        let table_count = self.caches.table_bytes.load(Ordering::Relaxed) / self.file_bytes();
        let total_bytes = length.saturating_mul(table_count);
        if self.caches.page_cache.has_room_for(total_bytes) {
            let length = NonZeroU64::new(length);
            fadvise(&*self.file()?, *index.offset(), length, Advice::WillNeed)?;
        }
        Ok(())
    }
}

/// Returns the unit of direct reads. Before Linux 6.1, and on some file systems, it is assumed to be the largest.
fn alignment_of(file: &File) -> io::Result<u32> {
    match statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN) {
        Ok(status) if status.stx_mask & StatxFlags::DIOALIGN.bits() != 0 => {
            match status.stx_dio_offset_align {
                alignment @ 1..=ALIGNMENT_MAX => Ok(alignment),
                _ => Err(io::ErrorKind::Unsupported.into()),
            }
        }
        _ => Ok(ALIGNMENT_MAX),
    }
}
