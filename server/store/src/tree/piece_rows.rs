//! Reads the rows of one piece in order. They bypass the block cache, where they would displace filters and indexes.

use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use crate::hidden::{Block, BlockType};
use lsm_tree::{InternalValue, Result, Slice};

use super::guide::{Guide, rows_of};
use super::piece::Piece;

/// Size of the first read, which is enough for most blocks. Each further one is twice as large.
const READ_BYTES_MIN: usize = 5 << 10;

/// The rows of a piece within a range of keys.
pub(super) struct PieceRows {
    file: Buffered,
    keys: Range<Slice>,
    block: std::vec::IntoIter<InternalValue>,
}

impl PieceRows {
    pub(super) fn open(piece: &Piece, keys: &Range<Slice>, read_bytes_max: usize) -> Result<Self> {
        let rest = piece.starting_at(&keys.start)?;
        let rest = rest.expect("the piece overlaps the range");
        Ok(Self {
            file: Buffered {
                guide: rest.guide,
                offset: rest.offsets.start,
                buffer: Vec::new(),
                unread: 0..0,
                read_bytes_max,
            },
            keys: rest.keys.start..rest.keys.end.min(keys.end.clone()),
            block: Vec::new().into_iter(),
        })
    }

    pub(super) fn next(&mut self) -> Result<Option<InternalValue>> {
        loop {
            let is_reached = |row: &InternalValue| row.key.user_key >= self.keys.start;
            if let Some(row) = self.block.find(is_reached) {
                return Ok((row.key.user_key < self.keys.end).then_some(row));
            }
            if self.file.offset >= self.file.guide.bytes() {
                return Ok(None);
            }
            let compression = self.file.guide.table.metadata.data_block_compression;
            let block = Block::from_reader(&mut self.file, compression)?;
            if block.header.block_type != BlockType::Data {
                let text = "a block among the rows has another type";
                return Err(io::Error::new(io::ErrorKind::InvalidData, text).into());
            }
            self.block = rows_of(block).into_iter();
        }
    }
}

/// A reader whose buffer grows with use, so that a short scan reads little, and a long one makes few requests.
struct Buffered {
    guide: Arc<Guide>,
    /// Position in the file of the next byte to return.
    offset: u64,
    buffer: Vec<u8>,
    unread: Range<usize>,
    read_bytes_max: usize,
}

impl Read for Buffered {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() {
            let size = (2 * self.buffer.len()).min(self.read_bytes_max);
            self.buffer.resize(size.max(READ_BYTES_MIN), 0);
            let count = self.guide.file()?.read_at(&mut self.buffer, self.offset)?;
            self.unread = 0..count;
        }
        let count = (&self.buffer[self.unread.clone()]).read(out)?;
        self.unread.start += count;
        self.offset += count as u64;
        Ok(count)
    }
}
