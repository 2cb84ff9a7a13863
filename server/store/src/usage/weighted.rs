//! A sample of keys, weighted by size, that estimates the size of all data.
//!
//! A key of at least one *grain* is always in the sample, and counts with its size. A smaller key is in it with the
//! probability `size / grain`, and counts as one grain. The standard error of the sum is at most `1 / sqrt(keys in the
//! sample)` for any mix of sizes. The hash decides, so the sum depends only on the current data: it does not drift, a
//! write needs no old size, and a replay may repeat writes.
//!
//! ```text
//! CRC-32C u32 | log2 of the grain u8 | hash at which the scan continues u64, or 2^64 - 1
//! number of keys | (hash u64, size) of each | hash u64 of each unmeasured collection
//! ```

use std::path::Path;

use crate::disk::{Disk, RealDisk};
use tandem_merge::codec::{DecodeError, Reader, put_varint};

/// The size from which every key is in a sample: a power of two. The default admits all keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Grain(u8);

impl Grain {
    const BITS_MAX: u8 = 48;

    /// Returns the size in bytes.
    pub fn bytes(self) -> u64 {
        1 << self.0
    }

    pub(super) fn doubled(self) -> Self {
        Self((self.0 + 1).min(Self::BITS_MAX))
    }

    /// Whether a key is in the sample. It then also is with every finer grain.
    pub(super) fn admits(self, hash: u64, bytes: u32) -> bool {
        // Stripes and tables use the bits of the hash, so the sample must not depend on only a few of them.
        let draw = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (u128::from(draw) << self.0) >> u64::BITS < u128::from(bytes)
    }

    /// Returns the bytes for which a key in the sample stands.
    pub(super) fn weight(self, bytes: u32) -> u64 {
        self.bytes().max(bytes.into())
    }
}

/// A copy of a sample.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(super) grain: Grain,
    pub(super) scan_from: Option<u64>,
    /// Hash and size of each key, in order.
    pub(super) sizes: Vec<(u64, u32)>,
    pub(super) unmeasured: Vec<u64>,
}

impl Snapshot {
    /// Name of the file in the directory of a tree.
    pub(crate) const FILE: &str = "SIZES";

    /// Reads the sample of the tree in a directory. Returns `None` if it is missing or damaged.
    pub(crate) fn load(directory: &Path) -> Option<Self> {
        let bytes = RealDisk.read(&directory.join(Self::FILE)).ok()??;
        let (crc, body) = bytes.split_first_chunk()?;
        if crc32c::crc32c(body) != u32::from_le_bytes(*crc) {
            return None;
        }
        Self::decode(body).ok()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut body = vec![self.grain.0];
        body.extend(self.scan_from.unwrap_or(u64::MAX).to_le_bytes());
        put_varint(&mut body, self.sizes.len() as u64);
        for (hash, bytes) in &self.sizes {
            body.extend(hash.to_le_bytes());
            put_varint(&mut body, (*bytes).into());
        }
        for hash in &self.unmeasured {
            body.extend(hash.to_le_bytes());
        }
        [&crc32c::crc32c(&body).to_le_bytes(), &body[..]].concat()
    }

    fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(body);
        let grain = Grain(reader.byte("grain")?.min(Grain::BITS_MAX));
        let from = reader.fixed64("scan position")?;
        let mut snapshot = Self {
            grain,
            scan_from: (from != u64::MAX).then_some(from),
            ..Self::default()
        };
        for _ in 0..reader.varint("key count")? {
            let hash = reader.fixed64("hash")?;
            snapshot.sizes.push((hash, reader.varint32("size")?));
        }
        while !reader.is_empty() {
            snapshot.unmeasured.push(reader.fixed64("hash")?);
        }
        Ok(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::hash_key;

    #[test]
    fn a_few_huge_keys_among_many_small_ones_do_not_distort_the_sum() {
        let grain = Grain(11);
        let mut exact = 0;
        let mut weights = Vec::new();
        for number in 0..200_000_u32 {
            let bytes = if number < 3 {
                9 << 20
            } else {
                80 + number % 200
            };
            exact += u64::from(bytes);
            if grain.admits(hash_key(&number.to_le_bytes()), bytes) {
                weights.push(grain.weight(bytes));
            }
        }
        assert!(weights.len() < 20_000);
        assert!(weights.iter().sum::<u64>().abs_diff(exact) < exact / 50);
    }
}
