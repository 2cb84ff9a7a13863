//! A list of keys that is fast to search, because their first bytes lie side by side as numbers.

use std::cmp::Ordering;

use lsm_tree::Slice;

/// Enough for the prefix of a stub, and the first 23 bytes of its key.
const HEAD_WORDS: usize = 5;

/// The first bytes of a key, padded with zeros.
type Head = [u64; HEAD_WORDS];

/// A key that is prepared for searches in many lists.
pub(crate) struct Needle<'k> {
    pub(super) key: &'k [u8],
    head: Head,
}

impl<'k> Needle<'k> {
    pub(super) fn new(key: &'k [u8]) -> Self {
        let mut words = [[0; 8]; HEAD_WORDS];
        let length = key.len().min(size_of::<Head>());
        words.as_flattened_mut()[..length].copy_from_slice(&key[..length]);
        let head = words.map(u64::from_be_bytes);
        Self { key, head }
    }

    /// Returns the hash with which the key begins.
    #[inline]
    pub(super) fn hash(&self) -> u64 {
        self.head[0]
    }
}

#[derive(Default)]
pub(super) struct SortedKeys {
    /// The first word of each head. It decides most searches, within few cache lines.
    hashes: Vec<u64>,
    heads: Vec<Head>,
    keys: Vec<Slice>,
}

impl SortedKeys {
    /// Appends a key that is not lower than the last one.
    pub(super) fn push(&mut self, key: Slice) {
        let needle = Needle::new(&key);
        self.hashes.push(needle.hash());
        self.heads.push(needle.head);
        self.keys.push(key);
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    /// Counts the first keys, whose order relative to the needle is accepted: `is_lt` counts those below it.
    #[inline]
    pub(super) fn count(&self, needle: &Needle<'_>, accepts: fn(Ordering) -> bool) -> usize {
        let mut below = self.hashes.partition_point(|hash| *hash < needle.hash());
        if self.hashes.get(below) != Some(&needle.hash()) {
            return below;
        }
        below += self.heads[below..].partition_point(|head| *head < needle.head);
        if self.heads.get(below).is_none_or(|head| *head > needle.head) {
            return below;
        }
        below + self.keys[below..].partition_point(|key| accepts((**key).cmp(needle.key)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_differ_in_their_padding_or_after_their_heads_keep_their_order() {
        let mut keys = Vec::new();
        for length in [0, 7, 8, 39, 40, 50] {
            for last in [0, 1, 255] {
                keys.push([vec![0; length], vec![last]].concat());
            }
        }
        keys.sort();
        let mut sorted = SortedKeys::default();
        for key in &keys {
            sorted.push(key.as_slice().into());
        }
        for (position, key) in keys.iter().enumerate() {
            let needle = Needle::new(key);
            assert_eq!(sorted.count(&needle, Ordering::is_lt), position);
            assert_eq!(sorted.count(&needle, Ordering::is_le), position + 1);
        }
    }
}
