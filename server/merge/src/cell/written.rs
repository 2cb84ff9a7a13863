//! A dot with its stamp, which identifies and dates one write, and fixed-width accessors for packed bytes.

use crate::origin::{Dot, OriginIndex};
use crate::stamp::Stamp;

/// A dot and its stamp.
pub(crate) type Written = (Dot, Stamp);

/// Placeholder where a format requires a write but none exists.
pub(crate) const UNWRITTEN: Written = (
    Dot {
        origin: OriginIndex(0),
        sequence: 0,
    },
    0,
);

/// Bytes of a dot and its stamp in their packed form.
pub(crate) const WRITTEN_BYTES: usize = 20;

#[inline]
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

#[inline]
pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// Reads `origin u32 | sequence u64 | stamp u64`.
#[inline]
pub(crate) fn written_at(bytes: &[u8], at: usize) -> Written {
    let dot = Dot {
        origin: OriginIndex(u32_at(bytes, at)),
        sequence: u64_at(bytes, at + 4),
    };
    (dot, u64_at(bytes, at + 12))
}

/// Writes what [`written_at`] reads.
#[inline]
pub(crate) fn set_written(bytes: &mut [u8], at: usize, (dot, stamp): Written) {
    bytes[at..at + 4].copy_from_slice(&dot.origin.0.to_le_bytes());
    bytes[at + 4..at + 12].copy_from_slice(&dot.sequence.to_le_bytes());
    bytes[at + 12..at + 20].copy_from_slice(&stamp.to_le_bytes());
}

/// Appends what [`written_at`] reads.
pub(crate) fn put_written(out: &mut Vec<u8>, dot: Dot, stamp: Stamp) {
    let at = out.len();
    out.resize(at + WRITTEN_BYTES, 0);
    set_written(out, at, (dot, stamp));
}
