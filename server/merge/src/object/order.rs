//! The orders that elements stand in: by a key of 64 bits, and by name where keys are equal.

use crate::effect::Kind;
use crate::origin::Origins;
use crate::position;
use siphasher::sip::SipHasher13;
use std::cmp::Ordering;
use std::sync::Arc;

const SEED: (u64, u64) = (0x7461_6e64_656d_0002, 0x6873_6361_6e2d_6f72);
/// Bits of a name's place, so that clients which read a cursor as a float do not round it.
const PLACE_BITS: u32 = 53;

/// Returns the place of a name among the elements of a collection, below 2^53.
pub fn place(name: &[u8]) -> u64 {
    SipHasher13::new_with_keys(SEED.0, SEED.1).hash(name) >> (u64::BITS - PLACE_BITS)
}

/// Returns the score that an element of a sorted set has as its value.
pub fn score(value: &[u8]) -> f64 {
    value.try_into().map_or(0.0, f64::from_le_bytes)
}

/// An order of elements.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Order<'o> {
    /// By [`place`].
    Place,
    /// By [`score`], as clients see a sorted set.
    Score,
    /// By [`position`], as clients see a list.
    Position(&'o Origins),
    /// By the names themselves, as a stream has its elements.
    Name,
}

impl<'o> Order<'o> {
    /// Returns the order in which a collection of this type is stored.
    #[inline]
    pub(crate) fn of(kind: Kind, origins: &'o Origins) -> Self {
        match kind {
            Kind::List => Self::Position(origins),
            Kind::Stream | Kind::String | Kind::FieldExpiry => Self::Name,
            _ => Self::Place,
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
            Self::Place => place(name),
            Self::Score => ascending(score(value)),
            Self::Position(_) => position::key(name),
            Self::Name => beginning(name),
        }
    }

    /// Returns a name that separates two neighbours with the same key. Members with the same score may be long, and
    /// separators stay in memory, so theirs is the shortest one.
    pub(crate) fn separator(self, before: &[u8], name: &[u8]) -> Arc<[u8]> {
        let Self::Score = self else {
            return name.into();
        };
        let common = before
            .iter()
            .zip(name)
            .take_while(|(one, other)| one == other);
        name[..name.len().min(common.count() + 1)].into()
    }

    #[inline]
    fn compare_names(self, one: &[u8], other: &[u8]) -> Ordering {
        match self {
            Self::Place | Self::Score | Self::Name => one.cmp(other),
            Self::Position(origins) => position::compare(one, other, origins),
        }
    }
}

/// Returns the key by which a collection of this type orders a name.
pub(crate) fn key_of(kind: Kind, name: &[u8]) -> u64 {
    match kind {
        Kind::List => position::key(name),
        Kind::Stream | Kind::String | Kind::FieldExpiry => beginning(name),
        _ => place(name),
    }
}

/// The first eight bytes of a name, as a number that is in the order of names.
fn beginning(name: &[u8]) -> u64 {
    let padded = || std::array::from_fn(|at| name.get(at).copied().unwrap_or(0));
    u64::from_be_bytes(name.first_chunk().copied().unwrap_or_else(padded))
}

/// Maps scores to numbers in the same order. Both zeros are equal.
fn ascending(score: f64) -> u64 {
    let bits = (score + 0.0).to_bits();
    if bits >> 63 == 0 {
        bits | 1 << 63
    } else {
        !bits
    }
}

/// A position in an order: that of the element with this key and name.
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

    /// The position of a name in the order of places.
    #[inline]
    pub(crate) fn named(name: &'a [u8]) -> Self {
        Self::new(Order::Place, name, &[])
    }

    /// Compares an element with this position. Its name is needed only where the keys are equal.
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
