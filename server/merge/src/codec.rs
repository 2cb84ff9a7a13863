//! Varints and length-prefixed bytes, shared by the encodings of records, effects and objects.
//!
//! [`Reader`] never panics: truncated input and overlong numbers return a [`DecodeError`].

use std::cmp::Ordering;

/// Input that is truncated, overlong or has an unknown tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("failed to decode {what} at byte {offset} from the end")]
pub struct DecodeError {
    /// The item that was being read.
    pub what: &'static str,
    /// Number of unread bytes at the failure.
    pub offset: usize,
}

/// A cursor over encoded bytes.
#[derive(Debug, Clone, Copy)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Reads from the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns the unread bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Whether everything has been read.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Returns an error at the current offset.
    pub fn error(&self, what: &'static str) -> DecodeError {
        DecodeError {
            what,
            offset: self.rest.len(),
        }
    }

    /// Reads `count` bytes.
    #[inline]
    pub fn bytes(&mut self, count: usize, what: &'static str) -> Result<&'a [u8], DecodeError> {
        match self.rest.split_at_checked(count) {
            Some((head, tail)) => {
                self.rest = tail;
                Ok(head)
            }
            None => Err(self.error(what)),
        }
    }

    /// Reads one byte.
    #[inline]
    pub fn byte(&mut self, what: &'static str) -> Result<u8, DecodeError> {
        match self.rest.split_first() {
            Some((first, tail)) => {
                self.rest = tail;
                Ok(*first)
            }
            None => Err(self.error(what)),
        }
    }

    /// Reads eight little-endian bytes.
    #[inline]
    pub fn fixed64(&mut self, what: &'static str) -> Result<u64, DecodeError> {
        match self.rest.split_first_chunk::<8>() {
            Some((head, tail)) => {
                self.rest = tail;
                Ok(u64::from_le_bytes(*head))
            }
            None => Err(self.error(what)),
        }
    }

    /// Reads a LEB128 number of at most ten bytes.
    #[inline]
    pub fn varint(&mut self, what: &'static str) -> Result<u64, DecodeError> {
        match self.rest.split_first() {
            Some((first, tail)) if *first < 0x80 => {
                self.rest = tail;
                Ok(u64::from(*first))
            }
            _ => self.long_varint(what),
        }
    }

    fn long_varint(&mut self, what: &'static str) -> Result<u64, DecodeError> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte(what)?;
            if shift == 63 && byte > 1 {
                return Err(self.error(what));
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(self.error(what))
    }

    /// Reads a LEB128 number that must fit 32 bits.
    #[inline]
    pub fn varint32(&mut self, what: &'static str) -> Result<u32, DecodeError> {
        let value = self.varint(what)?;
        u32::try_from(value).map_err(|_| self.error(what))
    }

    /// Reads a length and that many bytes.
    #[inline]
    pub fn prefixed(&mut self, what: &'static str) -> Result<&'a [u8], DecodeError> {
        let count = self.varint(what)?;
        let count = usize::try_from(count).map_err(|_| self.error(what))?;
        self.bytes(count, what)
    }
}

/// Appends a LEB128 number.
#[inline]
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value as u8) | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Reads a varint from trusted bytes, which this process has encoded, and advances `at` past it.
#[inline]
pub(crate) fn take_varint(bytes: &[u8], at: &mut usize) -> u64 {
    let (mut value, mut shift) = (0, 0);
    loop {
        let byte = bytes[*at];
        *at += 1;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return value;
        }
        shift += 7;
    }
}

/// Compares the varints at the start of two trusted slices without decoding them. The last differing byte decides; a
/// byte with a continuation bit is larger than one without.
#[inline]
pub(crate) fn compare_varints(one: &[u8], other: &[u8]) -> Ordering {
    let mut difference = 0;
    for (one, other) in one.iter().zip(other) {
        if one != other {
            difference = i32::from(*one) - i32::from(*other);
        }
        if one & other < 0x80 {
            break;
        }
    }
    difference.cmp(&0)
}

/// Appends a length and the bytes.
#[inline]
pub fn put_prefixed(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Maps a signed number to an unsigned one that is small when the magnitude is.
#[inline]
pub fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

/// Reverses [`zigzag`].
#[inline]
pub fn unzigzag(value: u64) -> i64 {
    ((value >> 1) as i64) ^ -((value & 1) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_numbers_compare_as_the_numbers_do_whatever_follows() {
        let numbers = [
            0,
            1,
            127,
            128,
            129,
            255,
            256,
            16_383,
            16_384,
            16_513,
            u64::MAX,
        ];
        let encode = |number, next| {
            let mut out = Vec::new();
            put_varint(&mut out, number);
            out.push(next);
            out
        };
        for one in numbers {
            for other in numbers {
                let compared = compare_varints(&encode(one, 0xff), &encode(other, 0));
                assert_eq!(compared, one.cmp(&other), "{one} and {other}");
            }
        }
    }
}
