//! Scan cursors: the upper bits of the hash at which a scan continues. 0 starts and ends a scan.

use crate::collection::order::NAME_HASH_BITS;

/// Width of a cursor. It fits a signed 32-bit integer, and the 14 digits with which Lua prints a number.
const CURSOR_BITS: u32 = 31;

/// Converts between cursors and the hashes that order a scan.
#[derive(Debug, Clone, Copy)]
pub struct Cursors {
    /// Width of a hash.
    hash_bits: u32,
}

impl Cursors {
    /// The cursors of `SCAN`.
    pub const KEYS: Self = Self {
        hash_bits: u64::BITS,
    };

    /// The cursors of `HSCAN`, `SSCAN` and `ZSCAN`.
    pub const ELEMENTS: Self = Self {
        hash_bits: NAME_HASH_BITS,
    };

    /// Returns the cursor of a hash. Names with the same cursor have to be returned in the same step.
    #[inline]
    pub fn of(self, hash: u64) -> u64 {
        hash >> (self.hash_bits - CURSOR_BITS)
    }

    /// Returns the hash at which a scan continues.
    pub fn first_hash(self, cursor: u64) -> u64 {
        cursor.saturating_mul(1 << (self.hash_bits - CURSOR_BITS))
    }
}
