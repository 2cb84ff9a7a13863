//! Watermarks: the contributions to counters that removals have observed (merge-model.md, rule 9).

use super::names::{CellId, Number};
use crate::codec::{DecodeError, Reader, put_prefixed, put_varint};
use crate::origin::{Origin, Origins};

/// The part of an origin's contribution that a removal has observed (rule 9).
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Watermark {
    /// Origin of the contribution.
    pub origin: Origin,
    /// Sequence at which the contribution began.
    pub start: u64,
    /// Sequence of the last observed change.
    pub sequence: u64,
    /// The observed total.
    pub sum: Number,
}

impl Watermark {
    /// Whether it removes nothing, but gives the contribution the sums that the watermarks beside it remove. Its `start`
    /// is then `sequence` plus the number of origins in `sum`.
    pub fn is_fold(&self) -> bool {
        self.start > self.sequence
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            origin: Origin::decode(reader)?,
            start: reader.varint("watermark start")?,
            sequence: reader.varint("watermark sequence")?,
            sum: Number::decode(reader)?,
        })
    }
}

/// The encoded watermarks of one effect, grouped by cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Watermarks<'a>(pub &'a [u8]);

impl<'a> Watermarks<'a> {
    /// Whether there are no watermarks.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Calls `each` for every watermark with its key (empty unless the effect is a flush) and cell.
    pub fn for_each(
        &self,
        mut each: impl FnMut(&'a [u8], CellId<'a>, Watermark),
    ) -> Result<(), DecodeError> {
        let mut reader = Reader::new(self.0);
        while !reader.is_empty() {
            let key = reader.prefixed("watermark key")?;
            let cell = CellId::decode(&mut reader)?;
            for _ in 0..reader.varint("watermark count")? {
                each(key, cell, Watermark::decode(&mut reader)?);
            }
        }
        Ok(())
    }

    /// Whether any watermark names an origin that may still increment a counter concurrently.
    pub fn names_incomplete_origin(self, origins: &Origins) -> Result<bool, DecodeError> {
        let mut found = false;
        self.for_each(|_, _, watermark| {
            let whose = origins.get(&watermark.origin);
            found |= whose.is_some_and(|whose| !origins.is_complete(whose));
        })?;
        Ok(found)
    }

    /// Splits the watermarks of a flush into runs with the same key. An object needs only its own run, as the
    /// watermarks of an [`Effect::Flush`](super::Effect::Flush).
    pub fn by_key(self) -> impl Iterator<Item = Result<(&'a [u8], Self), DecodeError>> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            let part = leading_key(rest).map(|(key, length)| {
                let (head, tail) = rest.split_at(length);
                rest = tail;
                (key, Self(head))
            });
            if part.is_err() {
                rest = &[];
            }
            Some(part)
        })
    }

    /// Appends the watermarks of one cell. `key` is empty unless the effect is a flush.
    pub fn encode_cell(key: &[u8], cell: &CellId<'_>, watermarks: &[Watermark], out: &mut Vec<u8>) {
        put_prefixed(out, key);
        cell.encode(out);
        put_varint(out, watermarks.len() as u64);
        for watermark in watermarks {
            watermark.origin.encode(out);
            put_varint(out, watermark.start);
            put_varint(out, watermark.sequence);
            watermark.sum.encode(out);
        }
    }
}

/// Returns the first key, and the length in bytes of the run of watermarks with that key.
fn leading_key(watermarks: &[u8]) -> Result<(&[u8], usize), DecodeError> {
    let mut reader = Reader::new(watermarks);
    let mut first = None;
    let mut length = 0;
    while !reader.is_empty() {
        let key = reader.prefixed("watermark key")?;
        if *first.get_or_insert(key) != key {
            break;
        }
        CellId::decode(&mut reader)?;
        for _ in 0..reader.varint("watermark count")? {
            Watermark::decode(&mut reader)?;
        }
        length = watermarks.len() - reader.rest().len();
    }
    Ok((first.unwrap_or_default(), length))
}
