//! Brings stubs back into the page cache in large reads.
//!
//! Reads of values displace the stubs. A volume that limits its requests per second would then need minutes to return
//! them block by block, and each `SET` would wait for it.

use std::num::NonZeroU64;
use std::ops::Range;

use lsm_tree::{Result, Slice};
use rustix::fs::{Advice, fadvise};

use super::files::Files;
use super::guide::Guide;
use super::piece::Piece;
use super::row_key::stub_range;
use super::version::Version;

/// Size of a read that cloud volumes count as one request.
const WINDOW_BYTES: u64 = 256 << 10;
/// Assumed room for stubs in the page cache, as a multiple of the block cache. By default, the page cache can have
/// eight times its size.
const BLOCK_CACHES: u64 = 5;

/// Requests the neighbours of a stub that had to be read from the disk, unless there are too many stubs to keep.
pub(super) fn read_around(
    files: &Files,
    version: &Version,
    table: &Guide,
    key: &[u8],
) -> Result<()> {
    if !do_stubs_fit(files, version) {
        return Ok(());
    }
    let start = table.offset_of(key)? / WINDOW_BYTES * WINDOW_BYTES;
    let length = NonZeroU64::new(WINDOW_BYTES);
    let advised = fadvise(&*table.file()?, start, length, Advice::WillNeed);
    Ok(advised.map_err(std::io::Error::from)?)
}

fn do_stubs_fit(files: &Files, version: &Version) -> bool {
    let bytes = *version.stub_bytes.get_or_init(|| {
        let keys = stub_range();
        let pieces = version.runs.iter().flat_map(|run| run.pieces_within(&keys));
        pieces
            .map(|piece| bytes_within(piece, &keys).unwrap_or(0))
            .sum()
    });
    let share = files.share_of(version);
    bytes as f64 <= (BLOCK_CACHES * files.caches.blocks.capacity()) as f64 * share
}

fn bytes_within(piece: &Piece, keys: &Range<Slice>) -> Option<u64> {
    let rest = piece.starting_at(&keys.start).ok()??;
    Some(rest.below(&keys.end).ok()??.bytes())
}
