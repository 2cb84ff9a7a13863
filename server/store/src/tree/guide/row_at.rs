//! Finds the row at a byte of a table, for the samples of garbage.

use crate::hidden::{Block, BlockHandle, KeyedBlockHandle, ParsedItem as _};
use lsm_tree::{InternalValue, Result, Slice};

use super::{Guide, rows_of};

/// Position in a block from which on every byte belongs to its last row, because a block ends when it has reached 4 KiB.
const LAST_ROW_OFFSET: u64 = 8 << 10;

/// A row without its value.
pub(crate) struct RowHead {
    pub(crate) key: Slice,
    pub(crate) is_tombstone: bool,
}

impl Guide {
    /// Returns the row that takes the byte at this position, as if all rows of a block were compressed alike.
    pub(crate) fn key_at(&self, offset: u64) -> Result<Option<RowHead>> {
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

    fn entries(&self, index: BlockHandle) -> Result<Vec<KeyedBlockHandle>> {
        let index = self.index(index)?;
        Ok(index
            .iter()
            .map(|entry| entry.materialize(index.as_slice()))
            .collect())
    }
}
