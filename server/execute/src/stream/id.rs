//! Ids of stream entries: a time in milliseconds, and a sequence number within that millisecond.

use crate::refusal::Refusal;
use std::ops::RangeInclusive;
use tandem_proto::Reply;

/// The id of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct StreamId {
    pub(crate) ms: u64,
    pub(crate) number: u64,
}

/// Error for an invalid id.
const INVALID: Refusal = Refusal::Message("Invalid stream ID specified as stream command argument");

/// Parses an unsigned integer like Redis' `string2ull`.
fn parse(text: &[u8]) -> Option<u64> {
    let is_number = !text.is_empty() && text.iter().all(u8::is_ascii_digit);
    std::str::from_utf8(text)
        .ok()?
        .parse()
        .ok()
        .filter(|_| is_number)
}

impl StreamId {
    pub(crate) const MIN: Self = Self { ms: 0, number: 0 };
    pub(crate) const MAX: Self = Self {
        ms: u64::MAX,
        number: u64::MAX,
    };
    pub(crate) const ALL: RangeInclusive<Self> = Self::MIN..=Self::MAX;

    /// Parses `ms-number`, or `ms` alone with `number` as the default.
    pub(crate) fn parse(text: &[u8], number: u64) -> Result<Self, Refusal> {
        let mut parts = text.splitn(2, |byte| *byte == b'-');
        let ms = parts.next().and_then(parse).ok_or(INVALID)?;
        let number = match parts.next() {
            Some(text) => parse(text).ok_or(INVALID)?,
            None => number,
        };
        Ok(Self { ms, number })
    }

    /// Parses a list of ids, in which a missing number is 0.
    pub(crate) fn parse_all(texts: &[&[u8]]) -> Result<Vec<Self>, Refusal> {
        texts.iter().map(|text| Self::parse(text, 0)).collect()
    }

    /// Parses the start of a range: `-`, `+`, an id, or `(` and an exclusive id.
    pub(crate) fn parse_start(text: &[u8]) -> Result<Self, Refusal> {
        match text {
            [b'(', rest @ ..] if !rest.is_empty() => Self::parse(rest, 0)?
                .next()
                .ok_or(Refusal::Message("invalid start ID for the interval")),
            _ => Self::parse_bound(text, 0),
        }
    }

    /// Parses the end of a range, which has the same forms as the start.
    pub(crate) fn parse_end(text: &[u8]) -> Result<Self, Refusal> {
        match text {
            [b'(', rest @ ..] if !rest.is_empty() => Self::parse(rest, u64::MAX)?
                .previous()
                .ok_or(Refusal::Message("invalid end ID for the interval")),
            _ => Self::parse_bound(text, u64::MAX),
        }
    }

    fn parse_bound(text: &[u8], number: u64) -> Result<Self, Refusal> {
        match text {
            b"-" => Ok(Self::MIN),
            b"+" => Ok(Self::MAX),
            _ => Self::parse(text, number),
        }
    }

    /// Returns the next id, or `None` after the greatest one.
    pub(crate) fn next(self) -> Option<Self> {
        match self.number.checked_add(1) {
            Some(number) => Some(Self { number, ..self }),
            None => Some(Self {
                ms: self.ms.checked_add(1)?,
                number: 0,
            }),
        }
    }

    /// Returns the previous id, or `None` before the smallest one.
    pub(crate) fn previous(self) -> Option<Self> {
        match self.number.checked_sub(1) {
            Some(number) => Some(Self { number, ..self }),
            None => Some(Self {
                ms: self.ms.checked_sub(1)?,
                number: u64::MAX,
            }),
        }
    }

    /// Encodes the id so that byte order equals id order.
    pub(crate) fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.ms) << 64 | u128::from(self.number)).to_be_bytes()
    }

    /// Reverses [`Self::to_bytes`].
    pub(crate) fn from_bytes(bytes: [u8; 16]) -> Self {
        let both = u128::from_be_bytes(bytes);
        Self {
            ms: (both >> 64) as u64,
            number: both as u64,
        }
    }

    /// Writes the id to a reply as text.
    pub(crate) fn answer(self, reply: &mut Reply<'_>) {
        let (mut ms, mut number) = (itoa::Buffer::new(), itoa::Buffer::new());
        reply.bulk(
            [ms.format(self.ms), "-", number.format(self.number)]
                .concat()
                .as_bytes(),
        );
    }
}

impl std::fmt::Display for StreamId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.ms, self.number)
    }
}
