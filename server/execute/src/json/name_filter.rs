//! A Bloom filter that tells which runs of an object may have a member. It takes one byte for each member, so it
//! serves the objects that are too small for a hash index. It is stored as their only bucket, and can never change.

use super::packed::{self, Packed};
use super::value::Shape;
use xxhash_rust::xxh3::xxh3_64;

/// Fewer members are found faster by reading them.
pub(super) const MEMBERS_MIN: usize = 100;
const WORD_BYTES: usize = 8;

/// The bits for the name of a member.
#[derive(Debug, Clone, Copy)]
pub(super) struct Probe {
    bits: u64,
    seed: u32,
}

impl Probe {
    pub(super) fn new(quoted: &[u8]) -> Self {
        let hash = xxh3_64(quoted);
        let bit = |shift: u32| 1u64 << ((hash >> shift) % 64);
        Self {
            bits: bit(32) | bit(40) | bit(48) | bit(56),
            seed: hash as u32,
        }
    }

    /// Returns the index of its word for the run that begins with the child `first`.
    fn word(self, first: usize, word_count: usize) -> usize {
        let mixed = (first as u32)
            .wrapping_mul(0x9e37_79b9)
            .wrapping_add(self.seed);
        ((u64::from(mixed) * word_count as u64) >> 32) as usize
    }

    /// Whether the run that begins with the child `first` may have the member. An empty filter excludes no run.
    pub(super) fn may_be_in(self, filter: &[u8], first: usize) -> bool {
        let (words, _) = filter.as_chunks::<WORD_BYTES>();
        let word = words.get(self.word(first, words.len()));
        word.is_none_or(|word| u64::from_le_bytes(*word) & self.bits == self.bits)
    }
}

/// Returns the filter of a value, if it needs one.
pub(super) fn build(value: &Packed) -> Option<Vec<u8>> {
    let (count, buckets) = packed::counts(&value.body)?;
    if count < MEMBERS_MIN || buckets > 0 || Shape::of(&value.body) != Shape::Object {
        return None;
    }
    let word_count = count / WORD_BYTES;
    let mut words = vec![0u64; word_count];
    for (first, run) in &value.runs {
        for (quoted, _) in packed::entries(run, Shape::Object) {
            let probe = Probe::new(quoted);
            words[probe.word(*first, word_count)] |= probe.bits;
        }
    }
    Some(words.into_iter().flat_map(u64::to_le_bytes).collect())
}
