//! Estimates from samples whether new rows are worth compressing.
//!
//! Writers may be waiting for a checkpoint, so it compresses only if that saves half of what it writes. A run that is
//! too short for a verdict wastes little space, and a merge compresses it later.

use std::io;

use crate::hidden::{Block, BlockType};
use lsm_tree::{CompressionType, Result};

/// Size of a sample, which is that of a block.
const SAMPLE_BYTES: usize = 4 << 10;
/// Size of the rows between two samples.
const GAP_BYTES: usize = 256 << 10;
/// Size of the rows for one verdict.
const VERDICT_BYTES: usize = 4 << 20;

/// The samples of a run since its last verdict.
#[derive(Default)]
pub(super) struct Compressibility {
    row_bytes: usize,
    /// The value of `row_bytes` at which the next sample begins.
    next_sample: usize,
    /// The values of the unfinished sample, and the size of their keys. Keys count as incompressible, because a block
    /// omits their common prefixes anyway.
    values: Vec<u8>,
    key_bytes: usize,
    /// Size of the finished samples, before and after compression.
    plain_bytes: usize,
    compressed_bytes: usize,
}

impl Compressibility {
    /// Notes the next row.
    pub(super) fn note(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.row_bytes += key.len() + value.len();
        if self.row_bytes < self.next_sample {
            return Ok(());
        }
        self.key_bytes += key.len();
        let taken = value.len().min(SAMPLE_BYTES);
        self.values.extend_from_slice(&value[..taken]);
        if self.key_bytes + self.values.len() >= SAMPLE_BYTES {
            self.finish_sample()?;
        }
        Ok(())
    }

    fn finish_sample(&mut self) -> Result<()> {
        let header = Block::write_into(
            &mut io::sink(),
            &self.values,
            BlockType::Data,
            CompressionType::Lz4,
        )?;
        self.plain_bytes += self.key_bytes + self.values.len();
        self.compressed_bytes += self.key_bytes + header.data_length as usize;
        self.values.clear();
        self.key_bytes = 0;
        self.next_sample = self.row_bytes + GAP_BYTES;
        Ok(())
    }

    /// Once there were enough rows, returns whether they compress to half their size, and begins again.
    pub(super) fn take_verdict(&mut self) -> Option<bool> {
        if self.row_bytes < VERDICT_BYTES {
            return None;
        }
        let samples = std::mem::take(self);
        Some(2 * samples.compressed_bytes <= samples.plain_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::{CompressionType, VERDICT_BYTES};
    use crate::tree::{Engine, Tree, TreeError};

    const VALUE_BYTES: usize = VERDICT_BYTES / 8;

    /// Writes a run, and returns the compression of its last table.
    fn ingest(tree: &Tree, rows: u64, value: &[u8]) -> Result<CompressionType, TreeError> {
        tree.ingest(|_, sink| (0..rows).try_for_each(|hash| sink.put(hash, b"k", Some(value))))?;
        assert_eq!(tree.get(rows - 1, b"k")?.as_deref(), Some(value));
        let version = tree.files().unwrap().version();
        let last = version.runs[0].pieces.last().unwrap();
        Ok(last.guide.table.metadata.data_block_compression)
    }

    #[test]
    fn checkpoints_compress_while_their_rows_compress_well() -> Result<(), TreeError> {
        let directory = tempfile::tempdir().unwrap();
        let tree = Tree::create(&Engine::new(1 << 20, 8), directory.path())?;
        let mut value = vec![b'v'; VALUE_BYTES];
        assert_eq!(ingest(&tree, 16, &value)?, CompressionType::Lz4);
        assert_eq!(ingest(&tree, 1, &value)?, CompressionType::Lz4);
        assert!(tree.disk_bytes() < 9 * VALUE_BYTES as u64);
        fastrand::fill(&mut value);
        assert_eq!(ingest(&tree, 10, &value)?, CompressionType::None);
        Ok(())
    }
}
