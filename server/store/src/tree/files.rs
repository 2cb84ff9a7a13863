//! Opens the files of a tree with the LSM engine.

use super::error::TreeError;
use super::rows::Rows;
use crate::disk::{Disk, RealDisk};
use crate::readers::Readers;
use lsm_tree::checksum::ChecksummedWriter;
use lsm_tree::config::{
    BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry, PinningPolicy,
};
use lsm_tree::{
    AbstractTree, Cache, CompressionType, Config, DescriptorTable, SequenceNumberCounter,
};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;

/// Bits per row in the filters, by level. A checkpoint writes like level 1. A lookup asks many of its runs, and each
/// wrong answer costs a read.
const FILTER_BITS: [f32; 3] = [16.0, 16.0, 10.0];

/// Checks the two files that list the tables of a tree, and returns the number of the version. Without them the engine
/// would start empty, and with a damaged list it would delete the tables that are not listed.
///
/// ```text
/// current = number of the version u64 | checksum of v<number> u128 | 0
/// ```
pub(super) fn check_version(directory: &Path) -> io::Result<u64> {
    let bad = |path: &Path, what: &str| {
        let text = format!("`{}` {what}", path.display());
        io::Error::new(io::ErrorKind::InvalidData, text)
    };
    let read = |path: &Path| RealDisk.read(path)?.ok_or_else(|| bad(path, "is missing"));
    let current = directory.join("current");
    let bytes = read(&current)?;
    let parts = bytes.split_first_chunk::<8>().and_then(|(number, rest)| {
        let (checksum, kind) = rest.split_first_chunk::<16>()?;
        (kind == [0]).then_some((u64::from_le_bytes(*number), u128::from_le_bytes(*checksum)))
    });
    let (number, checksum) = parts.ok_or_else(|| bad(&current, "is damaged"))?;
    let version = directory.join(format!("v{number}"));
    let mut sum = ChecksummedWriter::new(io::sink());
    sum.write_all(&read(&version)?)?;
    if sum.checksum().into_u128() == checksum {
        Ok(number)
    } else {
        Err(bad(&version, "is damaged, or `current` beside it"))
    }
}

/// Returns the rows in a directory, and whether there are none.
pub(super) fn open_files(
    cache: &Arc<Cache>,
    descriptors: &Arc<DescriptorTable>,
    readers: &Arc<Readers>,
    directory: &Path,
) -> Result<(Rows, bool), TreeError> {
    let fail = |source| TreeError {
        verb: "open",
        directory: directory.to_path_buf(),
        source,
    };
    let sequence = SequenceNumberCounter::default();
    let visible = SequenceNumberCounter::default();
    let tree = Config::new(directory, sequence.clone(), visible.clone())
        .use_cache(Arc::clone(cache))
        .use_descriptor_table(Some(Arc::clone(descriptors)))
        // Partition indexes and filters at all levels. During a compaction, an unpartitioned index pins every block
        // that was read, because it refers to the last key of each. An unpartitioned filter of 600 KB per table evicts
        // everything else from a small cache.
        .index_block_partitioning_policy(PinningPolicy::all(true))
        .filter_block_partitioning_policy(PinningPolicy::all(true))
        .filter_policy(FilterPolicy::new(FILTER_BITS.map(|bits| {
            FilterPolicyEntry::Bloom(BloomConstructionPolicy::BitsPerKey(bits))
        })))
        .data_block_compression_policy(CompressionPolicy::new([
            CompressionType::None,
            CompressionType::None,
            CompressionType::Lz4,
        ]))
        .open()
        .map_err(fail)?;
    let highest = tree.get_highest_seqno().map_or(0, |seqno| seqno + 1);
    sequence.fetch_max(highest);
    visible.fetch_max(highest);
    let empty = tree.table_count() == 0;
    Ok((Rows::files(tree, visible, descriptors, readers), empty))
}
