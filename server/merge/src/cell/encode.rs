//! The encoding of cells, in a key's state and in leaves.
//!
//! ```text
//! count | (dot, stamp, value) × count | count | contribution × count
//! ```

use super::{Cell, Sibling};
use crate::cell::counter::Entry;
use crate::cell::written::Written;
use crate::codec::{DecodeError, Reader, put_prefixed, put_varint};
use crate::effect::Number;
use crate::origin::{Dot, OriginIndex, put_dot};
use crate::stamp::Stamp;

/// Translates an encoded origin index to a local one. `None` makes decoding fail.
pub(crate) type Map<'m> = &'m dyn Fn(OriginIndex) -> Option<OriginIndex>;

pub(crate) fn put_written(out: &mut Vec<u8>, (dot, stamp): Written) {
    put_dot(out, dot);
    out.extend_from_slice(&stamp.to_le_bytes());
}

fn take_origin(reader: &mut Reader<'_>, map: Map<'_>) -> Result<OriginIndex, DecodeError> {
    let index = OriginIndex(reader.varint32("origin")?);
    map(index).ok_or(reader.error("origin that is known"))
}

pub(crate) fn take_written(reader: &mut Reader<'_>, map: Map<'_>) -> Result<Written, DecodeError> {
    let origin = take_origin(reader, map)?;
    let sequence = reader.varint("sequence")?;
    let stamp = take_stamp(reader)?;
    if sequence == 0 {
        return Err(reader.error("sequence above zero"));
    }
    Ok((Dot { origin, sequence }, stamp))
}

fn take_stamp(reader: &mut Reader<'_>) -> Result<Stamp, DecodeError> {
    let stamp = reader.fixed64("stamp")?;
    if stamp == 0 {
        Err(reader.error("stamp above zero"))
    } else {
        Ok(stamp)
    }
}

pub(crate) fn put_entry(out: &mut Vec<u8>, origin: OriginIndex, entry: &Entry) {
    put_varint(out, u64::from(origin.0));
    put_varint(out, entry.start);
    put_varint(out, entry.sequence);
    entry.sum.encode(out);
    out.extend_from_slice(&entry.stamp.to_le_bytes());
    put_varint(out, entry.removed_sequence);
    if entry.removed_sequence > 0 {
        entry.removed_sum.encode(out);
        put_varint(out, u64::from(entry.remover.origin.0));
        put_varint(out, entry.remover.sequence);
    }
}

pub(crate) fn take_entry(
    reader: &mut Reader<'_>,
    map: Map<'_>,
) -> Result<(OriginIndex, Entry), DecodeError> {
    let origin = take_origin(reader, map)?;
    let (start, sequence) = (reader.varint("start")?, reader.varint("sequence")?);
    if start == 0 || sequence == 0 {
        return Err(reader.error("contribution in order"));
    }
    let sum = Number::decode(reader)?;
    let mut entry = Entry::new(start, sequence, sum, take_stamp(reader)?);
    entry.removed_sequence = reader.varint("removed sequence")?;
    if entry.removed_sequence > 0 {
        entry.removed_sum = Number::decode(reader)?;
        let whose = take_origin(reader, map)?;
        entry.remover = Dot {
            origin: whose,
            sequence: reader.varint("remover")?,
        };
    }
    Ok((origin, entry))
}

impl<'a> Cell<'a> {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.dots.len() as u64);
        for one in &self.dots {
            put_written(out, (one.dot, one.stamp));
            put_prefixed(out, one.value);
        }
        put_varint(out, self.counts.len() as u64);
        for (origin, entry) in &self.counts {
            put_entry(out, *origin, entry);
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'a>, map: Map<'_>) -> Result<Self, DecodeError> {
        let mut cell = Self::default();
        for _ in 0..reader.varint("dot count")? {
            let (dot, stamp) = take_written(reader, map)?;
            let value = reader.prefixed("value")?;
            if cell.dots.iter().any(|one| one.dot == dot) {
                return Err(reader.error("dots of a cell"));
            }
            cell.dots.push(Sibling { dot, stamp, value });
        }
        for _ in 0..reader.varint("contribution count")? {
            let (origin, entry) = take_entry(reader, map)?;
            if cell.counts.iter().any(|(whose, _)| *whose == origin) {
                return Err(reader.error("contributions of a cell"));
            }
            cell.counts.push((origin, entry));
        }
        if cell.is_void() {
            Err(reader.error("cell with content"))
        } else {
            Ok(cell)
        }
    }

    /// Whether a cell that this process has encoded has a write.
    pub(crate) fn has_stored_write(bytes: &[u8]) -> bool {
        bytes[0] > 0
    }

    /// Reads a cell that this process has encoded.
    pub(crate) fn stored(bytes: &'a [u8]) -> Self {
        Self::decode(&mut Reader::new(bytes), &Some).expect("a stored cell decodes")
    }
}
