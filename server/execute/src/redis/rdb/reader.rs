//! Reads the lengths, strings and scores of the RDB format. No length in the input is trusted: a string takes memory
//! only as its bytes arrive, and never more than a record holds.

use super::checksum::crc64;
use std::io::{self, Read};
use tandem_merge::record::RECORD_BYTES_MAX;
use tandem_proto::number;

/// Size of the parts in which a long string is read.
const PART_BYTES: usize = 64 << 10;
/// Most bytes of one literal run or back reference in LZF data.
const LZF_STEP_BYTES_MAX: usize = 33;
const LZF_DISTANCE_MAX: usize = 8 << 10;

/// Reason why data in the RDB format cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RdbError {
    /// The input failed or ended early.
    #[error("failed to read the RDB data")]
    Read(#[from] io::Error),
    /// The named part contradicts the format.
    #[error("the RDB data has an invalid {0}; check it with `redis-check-rdb`")]
    Invalid(&'static str),
    /// Keys of a file cannot be read.
    #[error("{count} of the keys cannot be read:\n{}", .lines.join("\n"))]
    Keys {
        /// Number of such keys.
        count: usize,
        /// A line for each key with its reason, and a last one if the list is incomplete.
        lines: Vec<String>,
    },
    /// A record outside of the keys belongs to a newer Redis, or to a fork.
    #[error("RDB opcode {0} belongs to a newer Redis or to a fork; use `tandem copy` instead")]
    Opcode(u8),
    /// Valkey has saved the data while it had only a part of some slots.
    #[error("the source was importing slots; let that migration end, and take a new snapshot")]
    SlotImport,
    /// A value belongs to a newer Redis, or to a fork.
    #[error(
        "RDB type {0} belongs to a newer Redis or to a fork; use `tandem copy`, or delete the key at the source"
    )]
    Type(u8),
    /// A value is a sparse array.
    #[error("the type `array` is not supported; delete the key at the source")]
    Array,
    /// A value belongs to a module, by the name of its type and the version of its encoding.
    #[error("the module type `{0}` in version {1} is not supported; delete the key at the source")]
    Module(String, u64),
    /// A document or a filter cannot be stored, for this reason.
    #[error("{0}")]
    Value(String),
    /// A member of a key has an expiry that was set with `EXPIREMEMBER`.
    #[error(
        "it has members that expire by KeyDB's EXPIREMEMBER; wait for their expiry or delete the key, and save again"
    )]
    MemberExpiry,
    /// A string or an element of this many bytes does not fit in a record.
    #[error("a value of {0} bytes exceeds the limit of {RECORD_BYTES_MAX}; split it at the source")]
    TooLarge(usize),
}

/// An input with the checksum of all bytes that were read from it.
#[derive(Debug)]
pub(crate) struct Reader<R> {
    pub(crate) input: R,
    pub(crate) checksum: u64,
    /// Unread bytes of the string that was too large.
    refused: u64,
}

/// A length, or the encoding of a string.
enum Length {
    Bytes(u64),
    Encoding(u8),
}

impl<R: Read> Reader<R> {
    pub(crate) fn new(input: R) -> Self {
        Self {
            input,
            checksum: 0,
            refused: 0,
        }
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], RdbError> {
        let mut bytes = [0; N];
        self.input.read_exact(&mut bytes)?;
        self.checksum = crc64(self.checksum, &bytes);
        Ok(bytes)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, RdbError> {
        self.array().map(|[byte]| byte)
    }

    /// Reads a Unix time in milliseconds.
    pub(crate) fn time(&mut self) -> Result<i64, RdbError> {
        self.array().map(i64::from_le_bytes)
    }

    fn take(&mut self, count: u64) -> Result<Vec<u8>, RdbError> {
        let count = bounded(count).inspect_err(|_| self.refused = count)?;
        let mut bytes = Vec::new();
        while bytes.len() < count {
            let start = bytes.len();
            bytes.resize(count.min(start + PART_BYTES), 0);
            self.input.read_exact(&mut bytes[start..])?;
        }
        self.checksum = crc64(self.checksum, &bytes);
        Ok(bytes)
    }

    fn length_or_encoding(&mut self) -> Result<Length, RdbError> {
        let first = self.byte()?;
        let low = first & 0x3f;
        Ok(Length::Bytes(match first >> 6 {
            0 => low.into(),
            1 => u16::from_be_bytes([low, self.byte()?]).into(),
            2 if low == 0 => u32::from_be_bytes(self.array()?).into(),
            2 if low == 1 => u64::from_be_bytes(self.array()?),
            2 => return Err(RdbError::Invalid("length")),
            _ => return Ok(Length::Encoding(low)),
        }))
    }

    pub(crate) fn length(&mut self) -> Result<u64, RdbError> {
        match self.length_or_encoding()? {
            Length::Bytes(length) => Ok(length),
            Length::Encoding(_) => Err(RdbError::Invalid("length")),
        }
    }

    pub(crate) fn skip_lengths(&mut self, count: usize) -> Result<(), RdbError> {
        (0..count).try_for_each(|_| self.length().map(drop))
    }

    pub(crate) fn string(&mut self) -> Result<Vec<u8>, RdbError> {
        let integer = |value: i32| Ok(value.to_string().into_bytes());
        match self.length_or_encoding()? {
            Length::Bytes(length) => self.take(length),
            Length::Encoding(0) => integer(i8::from_le_bytes(self.array()?).into()),
            Length::Encoding(1) => integer(i16::from_le_bytes(self.array()?).into()),
            Length::Encoding(2) => integer(i32::from_le_bytes(self.array()?)),
            Length::Encoding(3) => {
                let packed = self.length()?;
                let length = bounded(self.length()?).inspect_err(|_| self.refused = packed)?;
                let string = decompress(&self.take(packed)?, length);
                string.ok_or(RdbError::Invalid("compressed string"))
            }
            Length::Encoding(_) => Err(RdbError::Invalid("string encoding")),
        }
    }

    /// Skips a string of any size.
    pub(crate) fn skip_string(&mut self) -> Result<(), RdbError> {
        match self.string() {
            Err(RdbError::TooLarge(_)) => self.skip_refused(),
            read => read.map(drop),
        }
    }

    /// Skips the string that was too large, if there was one.
    pub(crate) fn skip_refused(&mut self) -> Result<(), RdbError> {
        while self.refused > 0 {
            let count = self.refused.min(PART_BYTES as u64);
            self.take(count)?;
            self.refused -= count;
        }
        Ok(())
    }

    /// Reads a string of this `length`, which may exceed a record, and passes it to `take` in parts.
    pub(crate) fn string_in_parts<E: From<RdbError>>(
        &mut self,
        length: u64,
        take: &mut dyn FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let invalid = || RdbError::Invalid("length of a string");
        match self.length_or_encoding()? {
            Length::Bytes(found) if found == length => {
                let mut starts = (0..length).step_by(PART_BYTES);
                starts.try_for_each(|start| {
                    take(&self.take((length - start).min(PART_BYTES as u64))?)
                })
            }
            Length::Encoding(3) => {
                let (mut unread, mut left) = (self.length()?, self.length()?);
                let (mut packed, mut out, mut passed) = (Vec::new(), Vec::new(), 0);
                if left != length {
                    return Err(invalid().into());
                }
                while unread > 0 || !packed.is_empty() {
                    // At most 23 KiB come of this much.
                    let count = unread.min(256);
                    packed.extend(self.take(count)?);
                    unread -= count;
                    let mut rest = &packed[..];
                    while rest.len() > if unread > 0 { LZF_STEP_BYTES_MAX } else { 0 } {
                        expand(&mut rest, &mut out)
                            .ok_or(RdbError::Invalid("compressed string"))?;
                    }
                    packed = rest.to_vec();
                    if unread == 0 || out.len() >= PART_BYTES {
                        left = left
                            .checked_sub((out.len() - passed) as u64)
                            .ok_or_else(invalid)?;
                        take(&out[passed..])?;
                        out.drain(..out.len().saturating_sub(LZF_DISTANCE_MAX));
                        passed = out.len();
                    }
                }
                if left == 0 {
                    Ok(())
                } else {
                    Err(invalid().into())
                }
            }
            _ => Err(invalid().into()),
        }
    }

    pub(crate) fn binary_score(&mut self) -> Result<f64, RdbError> {
        let score = Some(f64::from_le_bytes(self.array()?));
        let score = score.filter(|score| !score.is_nan());
        score.ok_or(RdbError::Invalid("score"))
    }

    pub(crate) fn text_score(&mut self) -> Result<f64, RdbError> {
        match self.byte()? {
            253 => Err(RdbError::Invalid("score")),
            254 => Ok(f64::INFINITY),
            255 => Ok(f64::NEG_INFINITY),
            length => parse_score(&self.take(length.into())?),
        }
    }
}

pub(crate) fn parse_score(text: &[u8]) -> Result<f64, RdbError> {
    number::parse_f64(text).ok_or(RdbError::Invalid("score"))
}

fn bounded(length: u64) -> Result<usize, RdbError> {
    match usize::try_from(length).unwrap_or(usize::MAX) {
        length @ ..=RECORD_BYTES_MAX => Ok(length),
        length => Err(RdbError::TooLarge(length)),
    }
}

/// Decompresses LZF data that has to result in `length` bytes.
fn decompress(mut packed: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    while !packed.is_empty() && out.len() <= length {
        expand(&mut packed, &mut out)?;
    }
    (out.len() == length).then_some(out)
}

/// Takes one literal run or back reference of LZF data.
fn expand(packed: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    let control = *packed.split_off_first()?;
    let mut run = usize::from(control >> 5);
    if run == 0 {
        out.extend_from_slice(packed.split_off(..=usize::from(control))?);
        return Some(());
    }
    if run == 7 {
        run += usize::from(*packed.split_off_first()?);
    }
    let distance = u16::from_be_bytes([control & 0x1f, *packed.split_off_first()?]);
    let start = out.len().checked_sub(usize::from(distance) + 1)?;
    // The source may overlap the bytes that are being written.
    for at in start..start + run + 2 {
        out.push(out[at]);
    }
    Some(())
}
