//! The key hash. It selects stripe and slice, orders the tree and the resync stream, and is the cursor of `SCAN`.
//!
//! It is SipHash-1-3 with a fixed key, and must never change, so that a full resync arrives in the receiver's own
//! order. Because the key is public, an attacker can spend work to put many keys into one slice. That only slows `SCAN`
//! of that slice, since all 64 bits distinguish keys within it.

use siphasher::sip::SipHasher13;
use std::hash::Hasher;

/// Number of stripes per database. Each has one lock.
pub const STRIPES: usize = 64;
/// Number of slices per stripe. Each has one hash table.
pub const SLICES: usize = 64;
/// Maximum key length in bytes. It leaves room for the hash within the tree's limit.
pub const KEY_BYTES_MAX: usize = 65_000;
const _: () = assert!(
    size_of::<u64>() + KEY_BYTES_MAX <= u16::MAX as usize,
    "the tree stores the length of hash and key in two bytes"
);

const SEED: (u64, u64) = (0x7461_6e64_656d_0001, 0x6b65_792d_6f72_6472);

/// Hashes a key. Never returns `u64::MAX`, which the tree reserves for pages.
#[inline]
pub fn hash_key(key: &[u8]) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(SEED.0, SEED.1);
    hasher.write(key);
    hasher.finish().min(u64::MAX - 1)
}

/// Returns the stripe of a hash: its top six bits.
#[inline]
pub fn stripe_of(hash: u64) -> usize {
    (hash >> 58) as usize
}

/// Returns the slice of a hash within its stripe: the next six bits.
#[inline]
pub fn slice_of(hash: u64) -> usize {
    (hash >> 52) as usize & (SLICES - 1)
}

/// Returns the hash for a slice's table. Moves the high bits, which all keys of a slice share, to the middle, because
/// hashbrown derives its tags from the high bits.
#[inline]
pub fn table_hash(hash: u64) -> u64 {
    hash.rotate_left(32)
}

/// One of the `STRIPES * SLICES` slices of a database. Slices are ordered like their hashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SliceId {
    pub(crate) stripe: usize,
    /// Number within the stripe.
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
            stripe: index / SLICES,
            slice: index % SLICES,
        }
    }

    /// Iterates over all slices in order.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Self::nth(0).onwards()
    }

    /// Iterates over this slice and all later ones.
    pub(crate) fn onwards(self) -> impl Iterator<Item = Self> {
        (self.stripe * SLICES + self.slice..STRIPES * SLICES).map(Self::nth)
    }

    /// Returns the lowest hash of the slice.
    pub(crate) fn first(self) -> u64 {
        ((self.stripe * SLICES + self.slice) as u64) << 52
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
