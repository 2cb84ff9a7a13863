//! Maps an element to its register and rank.

use tandem_merge::hyperloglog::REGISTERS;

const SEED: u64 = 0xADC8_3B19;
const MULTIPLIER: u64 = 0xC6A4_A793_5BD1_E995;
const SHIFT: u32 = 47;
/// Number of hash bits that remain after the register index.
const REST_BITS: u32 = u64::BITS - REGISTERS.trailing_zeros();

/// `MurmurHash64A`.
fn hash(bytes: &[u8]) -> u64 {
    let mut hash = SEED ^ (bytes.len() as u64).wrapping_mul(MULTIPLIER);
    let (words, rest) = bytes.as_chunks::<8>();
    for word in words {
        let mut word = u64::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        word ^= word >> SHIFT;
        hash ^= word.wrapping_mul(MULTIPLIER);
        hash = hash.wrapping_mul(MULTIPLIER);
    }
    if !rest.is_empty() {
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u64::from_le_bytes(last)).wrapping_mul(MULTIPLIER);
    }
    hash ^= hash >> SHIFT;
    hash = hash.wrapping_mul(MULTIPLIER);
    hash ^ hash >> SHIFT
}

/// Returns the register index of an element, and its rank: one more than the number of trailing zeros in the rest of
/// its hash.
pub(super) fn register_and_rank(element: &[u8]) -> (usize, u8) {
    let hash = hash(element);
    let register = hash as usize % REGISTERS;
    let rest = hash >> (u64::BITS - REST_BITS) | 1 << REST_BITS;
    (register, rest.trailing_zeros() as u8 + 1)
}
