//! A denser form of a leaf for elements of similar size. It exists in memory only.
//!
//! ```text
//! flags u8 | count u8 | slot size u8 | name length u8 | value length u8
//!          | base: origin u16, sequence u40, stamp u64 | slot × count
//! slot = [name length u8] | [value length u8] | differences from the base | zeros | name | value
//! ```
//! All slots have the same size, so there is no list of ends. A slot has a length only if that length varies between
//! the elements. Trailing differences that are zero are omitted.

use crate::cell::written::{Written, u64_at};
use crate::codec::{take_varint, unzigzag};
use crate::origin::{Dot, OriginIndex};
use std::ops::Range;

pub(super) const HEAD: usize = 20;
const SEQUENCE_BITS: u32 = 40;
/// Replaces a length in the head if each slot has its own.
pub(super) const VARIES: u8 = u8::MAX;
/// The bytes of a leaf with slots.
#[derive(Clone, Copy)]
pub(super) struct Slots<'a>(pub(super) &'a [u8]);

impl<'a> Slots<'a> {
    #[inline]
    pub(super) fn base(self) -> Written {
        let dot = Dot {
            origin: OriginIndex(u16::from_le_bytes([self.0[5], self.0[6]]).into()),
            sequence: u64_at(self.0, 7) & ((1 << SEQUENCE_BITS) - 1),
        };
        (dot, u64_at(self.0, 12))
    }

    /// Returns the byte range of these elements.
    #[inline]
    pub(super) fn byte_range(self, rows: Range<usize>) -> Range<usize> {
        let size = usize::from(self.0[2]);
        HEAD + size * rows.start..HEAD + size * rows.end
    }

    /// Returns the differences, the name and the value of an element.
    #[inline]
    pub(super) fn parts(self, index: usize) -> [&'a [u8]; 3] {
        let mut slot = &self.0[self.byte_range(index..index + 1)];
        let mut length = |mut length: u8| {
            if length == VARIES {
                (length, slot) = (slot[0], &slot[1..]);
            }
            usize::from(length)
        };
        let (name, value) = (length(self.0[3]), length(self.0[4]));
        let (rest, value) = slot.split_at(slot.len() - value);
        let (differences, name) = rest.split_at(rest.len() - name);
        [differences, name, value]
    }
}

/// Predicts the counter of a stamp: within the millisecond of the base, it advances with the sequence.
#[inline]
pub(super) fn expected_counter(base: Written, later_sequence: u64, later_ms: u64) -> u16 {
    if later_ms == 0 {
        base.1.wrapping_add(later_sequence) as u16
    } else {
        0
    }
}

/// Returns the write that has these differences from the base.
#[inline]
pub(super) fn read_write(differences: &[u8], base: Written) -> Written {
    let mut at = 0;
    let mut next = || {
        if at == differences.len() {
            return 0;
        }
        unzigzag(take_varint(differences, &mut at)) as u64
    };
    let (sequence, counter, ms, origin) = (next(), next(), next(), next());
    let dot = Dot {
        origin: OriginIndex(base.0.origin.0 ^ origin as u32),
        sequence: base.0.sequence.wrapping_add(sequence),
    };
    let counter = expected_counter(base, sequence, ms).wrapping_add(counter as u16);
    (
        dot,
        (base.1 >> 16).wrapping_add(ms) << 16 | u64::from(counter),
    )
}
