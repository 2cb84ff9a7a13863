//! The sort orders of elements: by a 64-bit key, then by name.

use crate::kind::{Kind, Sorting};
use crate::origin::Origins;
use crate::position;
use siphasher::sip::SipHasher13;
use std::cmp::Ordering;
use std::sync::Arc;

const SEED: (u64, u64) = (0x7461_6e64_656d_0002, 0x6873_6361_6e2d_6f72);
/// Width of a name's hash. Stored collections are sorted by it, so it must never change.
pub(crate) const NAME_HASH_BITS: u32 = 53;

/// Returns the hash that orders a name within a hash, set or sorted set. Its upper bits are a scan cursor.
pub fn name_hash(name: &[u8]) -> u64 {
    SipHasher13::new_with_keys(SEED.0, SEED.1).hash(name) >> (u64::BITS - NAME_HASH_BITS)
}

/// Returns the score that an element of a sorted set has as its value.
pub fn score(value: &[u8]) -> f64 {
    value.try_into().map_or(0.0, f64::from_le_bytes)
}

/// An order of elements.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Order<'o> {
    /// By [`name_hash`].
    Hash,
    /// By [`score`], as clients see a sorted set.
    Score,
    /// By [`position`], as clients see a list.
    Position(&'o Origins),
    /// By name, as in a stream.
    Name,
}

impl<'o> Order<'o> {
    /// Returns the order in which a collection of this type is stored.
    #[inline]
    pub(crate) fn of(kind: Kind, origins: &'o Origins) -> Self {
        match kind.sorting() {
            Sorting::Position => Self::Position(origins),
            Sorting::Name => Self::Name,
            Sorting::Hash => Self::Hash,
        }
    }

    /// Whether collections in this order are mostly used at their ends.
    #[inline]
    pub(crate) fn is_queue(self) -> bool {
        matches!(self, Self::Position(_) | Self::Name)
    }

    /// Whether the leaves of a tree store the keys. Those of a list are mostly equal and quick to compute.
    pub(crate) fn stores_keys(self) -> bool {
        !matches!(self, Self::Position(_))
    }

    #[inline]
    pub(crate) fn key(self, name: &[u8], value: &[u8]) -> u64 {
        match self {
            Self::Hash => name_hash(name),
            Self::Score => ascending(score(value)),
            Self::Position(_) => position::key(name),
            Self::Name => prefix_key(name),
        }
    }

    /// Returns a name that separates two neighbours with the same key. Except in a list, it is the shortest such prefix,
    /// because names may be long and an inner node has many separators.
    pub(crate) fn separator(self, before: &[u8], name: &[u8]) -> Arc<[u8]> {
        if let Self::Position(_) = self {
            return name.into();
        }
        let common = before
            .iter()
            .zip(name)
            .take_while(|(one, other)| one == other);
        name[..name.len().min(common.count() + 1)].into()
    }

    #[inline]
    fn compare_names(self, one: &[u8], other: &[u8]) -> Ordering {
        match self {
            Self::Hash | Self::Score | Self::Name => one.cmp(other),
            Self::Position(origins) => position::compare(one, other, origins),
        }
    }
}

/// Returns the key by which a collection of this type orders a name.
pub(crate) fn key_of(kind: Kind, name: &[u8]) -> u64 {
    match kind.sorting() {
        Sorting::Position => position::key(name),
        Sorting::Name => prefix_key(name),
        Sorting::Hash => name_hash(name),
    }
}

/// Returns the first eight bytes of a name as a number that sorts like the name.
fn prefix_key(name: &[u8]) -> u64 {
    let padded = || std::array::from_fn(|at| name.get(at).copied().unwrap_or(0));
    u64::from_be_bytes(name.first_chunk().copied().unwrap_or_else(padded))
}

/// Maps scores to numbers in the same order. Both zeros are equal.
pub(crate) fn ascending(score: f64) -> u64 {
    let bits = (score + 0.0).to_bits();
    if bits >> 63 == 0 {
        bits | 1 << 63
    } else {
        !bits
    }
}

/// A search target: the sort key and name of an element, in one order.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) order: Order<'a>,
    pub(crate) key: u64,
    pub(crate) name: &'a [u8],
}

impl<'a> Target<'a> {
    #[inline]
    pub(crate) fn new(order: Order<'a>, name: &'a [u8], value: &[u8]) -> Self {
        let key = order.key(name, value);
        Self { order, key, name }
    }

    /// Returns the target for a name in the order by hash.
    #[inline]
    pub(crate) fn named(name: &'a [u8]) -> Self {
        Self::new(Order::Hash, name, &[])
    }

    /// Compares an element with this target. Calls `name` only if the keys are equal.
    #[inline]
    pub(crate) fn compare<'n>(&self, key: u64, name: impl FnOnce() -> &'n [u8]) -> Ordering {
        let names = || self.order.compare_names(name(), self.name);
        key.cmp(&self.key).then_with(names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_ascend_as_numbers_do_and_zeros_are_equal() {
        let scores = [
            f64::NEG_INFINITY,
            -1e300,
            -2.5,
            -1e-300,
            0.0,
            1e-300,
            1.0,
            f64::INFINITY,
        ];
        assert!(scores.map(ascending).is_sorted_by(|a, b| a < b));
        assert_eq!(ascending(-0.0), ascending(0.0));
    }
}
