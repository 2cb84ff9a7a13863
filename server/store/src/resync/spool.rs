//! A queue of the source's records or objects, which arrive during the scan and can be applied only after it.
//!
//! ```text
//! push ─▶ open block ─▶ file ─▶ file ─▶ pop        block = length u32 LE | crc32c u32 LE | records, each with its length
//! ```
//!
//! The files have no name, so they return their space when they are read, dropped, or lost in a crash.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tandem_merge::RecordHeader;
use tandem_merge::codec::put_prefixed;

use crate::disk::{Disk, DiskFile};
use crate::error::StoreError;

/// The name that a file has until it is open.
const FILE_NAME: &str = "SPOOL";
/// Size from which a block is written.
const BLOCK_BYTES: usize = if cfg!(test) { 300 } else { 256 << 10 };
const HEAD_BYTES: u64 = 8;
/// Usual size of the header of a record.
const HEADER_BYTES: usize = 32;
/// A file ends at this size, or at this fraction of a larger spool, so that few files are open.
const FILE_BYTES_MIN: u64 = 64 * BLOCK_BYTES as u64;
const FILE_FRACTION: u64 = 8;

struct BlockFile {
    file: Arc<dyn DiskFile>,
    read: u64,
    written: u64,
}

impl BlockFile {
    fn create(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let file = disk.create(path)?;
        disk.remove(path)?;
        Ok(Self {
            file,
            read: 0,
            written: 0,
        })
    }

    fn append(&mut self, block: &[u8]) -> io::Result<()> {
        let length = u32::try_from(block.len()).map_err(io::Error::other)?;
        let head = [length.to_le_bytes(), crc32c::crc32c(block).to_le_bytes()];
        self.file.append(self.written, head.as_flattened())?;
        self.file.append(self.written + HEAD_BYTES, block)?;
        self.written += HEAD_BYTES + u64::from(length);
        Ok(())
    }

    fn next_block(&mut self) -> io::Result<Vec<u8>> {
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, "a block is damaged");
        let mut head = [[0; 4]; 2];
        self.file.read_at(self.read, head.as_flattened_mut())?;
        let [length, checksum] = head.map(u32::from_le_bytes);
        let end = self.read + HEAD_BYTES + u64::from(length);
        if length == 0 || end > self.written {
            return Err(damaged());
        }
        let mut block = vec![0; length as usize];
        self.file.read_at(self.read + HEAD_BYTES, &mut block)?;
        if crc32c::crc32c(&block) != checksum {
            return Err(damaged());
        }
        self.read = end;
        Ok(block)
    }
}

/// Records in the order of their arrival. After an error, it must not be used again.
pub(super) struct Spool {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Each has at least one unread block.
    files: VecDeque<BlockFile>,
    open_block: Vec<u8>,
}

impl Spool {
    pub(super) fn new(disk: Arc<dyn Disk>, directory: &Path) -> Self {
        Self {
            disk,
            path: directory.join(FILE_NAME),
            files: VecDeque::new(),
            open_block: Vec::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.open_block.is_empty()
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        self.files.iter().map(|it| it.written).sum()
    }

    pub(super) fn push_record(
        &mut self,
        header: &RecordHeader,
        effects: &[u8],
    ) -> Result<(), StoreError> {
        let mut record = Vec::with_capacity(effects.len() + HEADER_BYTES);
        header.encode(&mut record);
        record.extend_from_slice(effects);
        self.push_item(&record)
    }

    pub(super) fn push_item(&mut self, item: &[u8]) -> Result<(), StoreError> {
        self.push(item)
            .map_err(StoreError::io("store the data of a full resync"))
    }

    /// Takes the oldest items, each prefixed with its length.
    pub(super) fn pop_block(&mut self) -> Result<Vec<u8>, StoreError> {
        self.pop()
            .map_err(StoreError::io("read the data of a full resync"))
    }

    fn push(&mut self, record: &[u8]) -> io::Result<()> {
        put_prefixed(&mut self.open_block, record);
        if self.open_block.len() < BLOCK_BYTES {
            return Ok(());
        }
        let bytes_max = FILE_BYTES_MIN.max(self.disk_bytes() / FILE_FRACTION);
        if self.files.back().is_none_or(|it| it.written >= bytes_max) {
            let file = BlockFile::create(&*self.disk, &self.path)?;
            self.files.push_back(file);
        }
        let file = self.files.back_mut().expect("a file has room");
        file.append(&std::mem::take(&mut self.open_block))
    }

    fn pop(&mut self) -> io::Result<Vec<u8>> {
        let Some(file) = self.files.front_mut() else {
            return Ok(std::mem::take(&mut self.open_block));
        };
        let block = file.next_block()?;
        if file.read == file.written {
            self.files.pop_front();
        }
        Ok(block)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    #[test]
    fn records_return_in_order_and_leave_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let mut spool = Spool::new(Arc::new(RealDisk), directory.path());
        let mut pushed = Vec::new();
        let mut popped = Vec::new();
        for number in 0..2_000 {
            let record = number.to_string().repeat(number % 40);
            spool.push(record.as_bytes()).unwrap();
            put_prefixed(&mut pushed, record.as_bytes());
            if number % 50 == 0 {
                popped.extend(spool.pop().unwrap());
            }
        }
        assert!(spool.files.len() > 2);
        assert!(RealDisk.list(directory.path()).unwrap().is_empty());
        while !spool.is_empty() {
            popped.extend(spool.pop().unwrap());
        }
        assert_eq!(popped, pushed);
        assert_eq!(spool.disk_bytes(), 0);
    }

    #[test]
    fn a_damaged_block_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        for offset in [0, 3, 5, 100] {
            let mut spool = Spool::new(Arc::new(RealDisk), directory.path());
            spool.push(&[7; BLOCK_BYTES]).unwrap();
            spool.files[0].file.append(offset, &[1]).unwrap();
            assert!(spool.pop().is_err(), "at {offset}");
        }
    }
}
