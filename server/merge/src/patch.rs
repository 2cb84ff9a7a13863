//! Changes to a part of a string (merge-model.md, rule 18).
//!
//! A patch of a string is an element beside its value, so it is logged, replicated and merged like the field of a
//! hash. A reader applies all patches to the value, in the order of their names.
//!
//! ```text
//! name  = a number above that of all patches that its writer saw u64 | incarnation of the writer u64
//! value = 0 | bytes     1 | offset | bytes     2 | offset | count | bits     3 | (register u16, value u8) ...
//! ```
//!
//! No effect removes a single patch. So a writer that has to wait for the right to fold names its patches by their
//! *place*, and a change replaces the previous one to the same bits. A new layer begins when a patch would otherwise
//! sort before one that it overlaps.
//!
//! ```text
//! name  = layer, from 2^31 u32 | 0 u32 | first bit u32 | end of the bits u32
//! ```

use crate::codec::{Reader, put_varint};
use crate::effect::{CellId, Effect, Kind};
use crate::hyperloglog::{HyperLogLog, REGISTERS};
use crate::record::RECORD_BYTES_MAX;
use std::ops::Range;

/// Minimum length of a string whose patches are cheaper than its value. A dense HyperLogLog is longer.
pub const LONG_BYTES: usize = 8 << 10;

/// The name of a patch.
pub(crate) type Name = [u8; 16];

/// Returns the name of a patch that follows the element `last`.
pub(crate) fn name_after(last: &[u8], number_min: u64, incarnation: u64) -> Name {
    let last = last.first_chunk().copied().map_or(0, u64::from_be_bytes);
    let number = last.saturating_add(1).max(number_min);
    (u128::from(number) << 64 | u128::from(incarnation)).to_be_bytes()
}

/// Name of the patch that asks for the right to fold. It changes nothing, and sorts before all others.
pub(crate) const TAKEOVER: Name = [0; 16];

/// Whether an effect asks for the right to fold a string. Its writer waits for a record of every other master.
#[inline]
pub fn is_takeover(effect: &Effect<'_>) -> bool {
    matches!(effect, Effect::Put { cell: CellId::Element(Kind::String, name), .. } if **name == TAKEOVER)
}

/// The name of a patch that says which bits it changes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Place {
    layer: u32,
    start: u32,
    end: u32,
}

impl Place {
    /// The first layer, whose names sort after all that begin with a timestamp.
    const LAYER_MIN: u32 = 1 << 31;

    /// Returns the place of a patch in the layer of the element `last`, or `None` if it names no bits.
    pub(crate) fn of(patch: Patch<'_>, last: &[u8]) -> Option<Self> {
        let bits = patch.bits()?;
        Some(Self {
            layer: last.first_chunk().copied().map_or(0, u32::from_be_bytes),
            start: bits.start.try_into().ok()?,
            end: bits.end.try_into().ok()?,
        })
    }

    /// Decodes a name, or returns `None` if it is not a place.
    pub(crate) fn read(name: &[u8]) -> Option<Self> {
        let [layer, [0, 0, 0, 0], start, end] = name.as_chunks::<4>().0 else {
            return None;
        };
        let place = Self {
            layer: u32::from_be_bytes(*layer),
            start: u32::from_be_bytes(*start),
            end: u32::from_be_bytes(*end),
        };
        (place.layer >= Self::LAYER_MIN).then_some(place)
    }

    pub(crate) fn name(self) -> Name {
        (u128::from(self.layer) << 96 | u128::from(self.start) << 32 | u128::from(self.end))
            .to_be_bytes()
    }

    pub(crate) fn in_next_layer(self) -> Self {
        Self {
            layer: self.layer.saturating_add(1).max(Self::LAYER_MIN),
            ..self
        }
    }

    /// Whether no later patch changes these bits, given the names of the `next` patch and of the `last` one.
    pub(crate) fn is_on_top(self, next: Option<&[u8]>, last: &[u8]) -> bool {
        let is_beyond = |name: &[u8]| Self::read(name).is_some_and(|it| it.start >= self.end);
        Self::read(last).is_some_and(|last| last.layer == self.layer) && next.is_none_or(is_beyond)
    }
}

/// Returns an encoded patch of at least this size that changes nothing. Readers ignore the bytes after `bits`.
pub(crate) fn padding(bytes: usize) -> Vec<u8> {
    let nothing = Patch::Bits {
        offset: 0,
        count: 0,
        bits: 0,
    };
    let mut encoded = nothing.encode();
    encoded.resize(bytes.max(encoded.len()), 0);
    encoded
}

/// Whether a string can have an element of this name: its value, or a patch.
pub(crate) fn is_element(name: &[u8]) -> bool {
    name.is_empty() || name.len() == size_of::<Name>()
}

/// A change to a string. A string that is too short for it is padded with zeros.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Patch<'a> {
    /// APPEND.
    Append(&'a [u8]),
    /// SETRANGE.
    Write {
        /// Index of the first byte.
        offset: usize,
        /// The new bytes.
        bytes: &'a [u8],
    },
    /// SETBIT, BITFIELD.
    Bits {
        /// Index of the first bit. Bit 0 is the highest one of the first byte.
        offset: usize,
        /// Number of bits, at most 64.
        count: usize,
        /// The new bits, in the lowest `count` bits.
        bits: u64,
    },
    /// `PFADD`: registers, each encoded by [`Patch::register`]. Has no effect on a string that is not a HyperLogLog.
    Raise(&'a [[u8; 3]]),
}

impl<'a> Patch<'a> {
    /// Encodes a register of a HyperLogLog and its new value.
    pub fn register(index: usize, value: u8) -> [u8; 3] {
        [index as u8, (index >> 8) as u8, value]
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let (tag, numbers, bytes): (u8, &[u64], &[u8]) = match self {
            Self::Append(bytes) => (0, &[], bytes),
            Self::Write { offset, bytes } => (1, &[offset as u64], bytes),
            Self::Bits {
                offset,
                count,
                bits,
            } => (2, &[offset as u64, count as u64, bits], &[]),
            Self::Raise(registers) => (3, &[], registers.as_flattened()),
        };
        let mut out = Vec::with_capacity(16 + bytes.len());
        out.push(tag);
        for number in numbers {
            put_varint(&mut out, *number);
        }
        out.extend_from_slice(bytes);
        out
    }

    /// Decodes a patch, or returns `None` if it is malformed.
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (tag, rest) = bytes.split_first()?;
        let mut reader = Reader::new(rest);
        let mut up_to = |max: usize| {
            let number = reader.varint("number").ok()?;
            (number <= max as u64).then_some(number as usize)
        };
        Some(match tag {
            0 => Self::Append(rest),
            1 => Self::Write {
                offset: up_to(RECORD_BYTES_MAX)?,
                bytes: reader.rest(),
            },
            2 => Self::Bits {
                offset: up_to(8 * RECORD_BYTES_MAX)?,
                count: up_to(64)?,
                bits: reader.varint("bits").ok()?,
            },
            3 => Self::Raise(rest.as_chunks().0),
            _ => return None,
        })
    }

    /// Returns the indexes of the bits that the patch writes, or `None` if they depend on the string.
    pub(crate) fn bits(self) -> Option<Range<usize>> {
        match self {
            Self::Write { offset, bytes } => Some(8 * offset..8 * (offset + bytes.len())),
            Self::Bits { offset, count, .. } => Some(offset..offset + count),
            Self::Append(_) | Self::Raise(_) => None,
        }
    }

    /// Whether it only pads a string, or asks for the right to fold it.
    pub(crate) fn is_void(self) -> bool {
        matches!(self, Self::Bits { count: 0, .. })
    }

    /// Returns the length of a string after this patch. For registers, the string must be a dense HyperLogLog.
    pub(crate) fn length_after(self, length: usize) -> usize {
        match self {
            Self::Append(bytes) => length + bytes.len(),
            Self::Write { offset, bytes } => length.max(offset + bytes.len()),
            Self::Bits { offset, count, .. } => length.max((offset + count).div_ceil(8)),
            Self::Raise(_) => length,
        }
    }

    /// Changes a string.
    pub fn apply(self, string: &mut Vec<u8>) {
        if let Self::Raise(registers) = self {
            raise(string, registers);
            return;
        }
        let (before, after) = (string.len(), self.length_after(string.len()));
        if after > string.capacity() {
            string.reserve_exact(after - before + before / 8);
        }
        string.resize(after, 0);
        self.paint(before, 0, string);
    }

    /// Applies the patch to a `window` that begins at offset `start` of a string of this `length`. Ignores registers.
    pub(crate) fn paint(self, length: usize, start: usize, window: &mut [u8]) {
        match self {
            Self::Append(bytes) => Self::Write {
                offset: length,
                bytes,
            }
            .paint(length, start, window),
            Self::Write { offset, bytes } => {
                let (from, to) = (
                    offset.max(start),
                    (offset + bytes.len()).min(start + window.len()),
                );
                if from < to {
                    window[from - start..to - start]
                        .copy_from_slice(&bytes[from - offset..to - offset]);
                }
            }
            Self::Bits {
                offset,
                count,
                bits,
            } => {
                let end = offset + count;
                for at in offset.max(8 * start)..end.min(8 * (start + window.len())) {
                    let (byte, shift) = (&mut window[at / 8 - start], 7 - at % 8);
                    let bit = (bits >> (end - 1 - at)) as u8 & 1;
                    *byte = *byte & !(1 << shift) | bit << shift;
                }
            }
            Self::Raise(_) => {}
        }
    }

    /// Applies the patch to a string that already has the `later` patches. Returns false if the string has to be
    /// rebuilt from its value instead.
    pub(crate) fn apply_before(self, later: &[Self], string: &mut Vec<u8>) -> bool {
        let mut appended = 0;
        for other in later {
            match (self, other) {
                (Self::Append(_), Self::Append(bytes)) => appended += bytes.len(),
                // These patches are idempotent, so the later ones can simply be applied again.
                (
                    Self::Write { .. } | Self::Bits { .. },
                    Self::Write { .. } | Self::Bits { .. },
                )
                | (Self::Raise(_), Self::Raise(_)) => {}
                _ => return false,
            }
        }
        string.truncate(string.len() - appended);
        self.apply(string);
        for patch in later {
            patch.apply(string);
        }
        true
    }
}

/// Raises registers. The result is dense, so that its bytes do not depend on the order of patches.
fn raise(string: &mut Vec<u8>, registers: &[[u8; 3]]) {
    if !string.is_empty() && HyperLogLog::read(string.as_slice().into()).is_none() {
        return;
    }
    let mut log = HyperLogLog::read(std::mem::take(string).into()).unwrap_or_default();
    if log.make_dense().is_ok() {
        for [low, high, value] in registers {
            let index = usize::from(u16::from_le_bytes([*low, *high]));
            // Only the sparse form can be corrupted.
            log.raise(index % REGISTERS, value % 64).ok();
        }
    }
    *string = log.into_bytes();
}
