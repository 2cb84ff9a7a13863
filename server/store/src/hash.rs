//! Where a key lives: the fixed hash that picks shard and slice, orders the tree and the resync
//! stream, and is SCAN's cursor.
//!
//! SipHash-1-3 with a fixed key: equal on every instance and for ever, so that a full resync arrives in the
//! receiver's own order. That the key is public lets an attacker choose keys of one slice, which costs them work and
//! gains a slower SCAN of that slice; inside a slice all 64 bits tell keys apart.

use siphasher::sip::SipHasher13;
use std::hash::Hasher;

/// Shards of a database; each a lock.
pub const SHARDS: usize = 64;
/// Slices of a shard; each a hash table.
pub const SLICES: usize = 64;
/// Longest key in bytes: the tree's limit less the hash in front.
pub const KEY_BYTES_MAX: usize = 65_000;

const SEED: (u64, u64) = (0x7461_6e64_656d_0001, 0x6b65_792d_6f72_6472);

/// The hash of a key: never the largest number, which means something else in a tree.
#[inline]
pub fn hash_key(key: &[u8]) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(SEED.0, SEED.1);
    hasher.write(key);
    hasher.finish().min(u64::MAX - 1)
}

/// The shard of a hash: its top six bits.
#[inline]
pub fn shard_of(hash: u64) -> usize {
    (hash >> 58) as usize
}

/// The slice inside the shard: the next six bits.
#[inline]
pub fn slice_of(hash: u64) -> usize {
    (hash >> 52) as usize & (SLICES - 1)
}

/// The hash as the table of a slice uses it. All keys of a slice have the high bits in common, of
/// which a table makes the tags that spare it looks at other keys: they go to the middle.
#[inline]
pub fn table_hash(hash: u64) -> u64 {
    hash.rotate_left(32)
}

/// One of the `SHARDS * SLICES` slices of a database. Slices are ordered like their hashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SliceId {
    pub(crate) shard: usize,
    /// Number within the shard.
    pub(crate) slice: usize,
}

impl SliceId {
    /// Returns the slice that contains a hash.
    pub(crate) fn of(hash: u64) -> Self {
        Self::nth((hash >> 52) as usize)
    }

    /// Returns the slice with this index among all slices of a database.
    pub(crate) fn nth(index: usize) -> Self {
        Self {
            shard: index / SLICES,
            slice: index % SLICES,
        }
    }

    /// Iterates over all slices in order.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Self::nth(0).onwards()
    }

    /// Iterates over this slice and all later ones.
    pub(crate) fn onwards(self) -> impl Iterator<Item = Self> {
        (self.shard * SLICES + self.slice..SHARDS * SLICES).map(Self::nth)
    }

    /// Returns the lowest hash of the slice.
    pub(crate) fn first(self) -> u64 {
        ((self.shard * SLICES + self.slice) as u64) << 52
    }

    /// Returns the highest hash of the slice.
    pub(crate) fn last(self) -> u64 {
        self.first() | ((1 << 52) - 1)
    }
}

/// Iterates over a set of slices that has one bit for each.
pub(crate) fn slices_in(mut set: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let slice = (set != 0).then(|| set.trailing_zeros() as usize)?;
        set &= set - 1;
        Some(slice)
    })
}
