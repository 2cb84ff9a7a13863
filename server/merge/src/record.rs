//! The record: one command or transaction of one writer in one database, as it is logged and replicated
//! (merge-model.md, rules 2 and 3).
//!
//! ```text
//! flags u8 | origin varint | sequence varint | stamp u64 LE | [gains] | [closes] | [step of a merge] | effects ...
//! ```
//!
//! Origin indexes refer to the table of the log segment or link. Effects contain full origins, so a receiver copies
//! them to its own log without decoding them.

use crate::codec::{DecodeError, Reader, put_prefixed, put_varint};
use crate::origin::{ORIGINS_MAX, Origin, OriginIndex};
use crate::stamp::Stamp;
use crate::vv::{Row, decode_row, encode_row};
use std::borrow::Cow;

/// Maximum size of a record's effects in bytes; a larger write is refused. A link frame has room for this and the
/// header.
pub const RECORD_BYTES_MAX: usize = 64 << 20;

/// Minimum size in bytes that an element counts towards that limit in commands that can produce many, such as `RESTORE`
/// and `SORT`. A draft needs much more memory per element than the record.
pub const ELEMENT_BYTES_MIN: usize = 32;

/// A write whose record would exceed [`RECORD_BYTES_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "this write is a record of {bytes} bytes, at most {RECORD_BYTES_MAX} are possible; write it in \
     several smaller commands or transactions"
)]
pub struct TooLarge {
    /// Size of its effects in bytes, as far as they were drafted.
    pub bytes: usize,
}

const SETTLED: u8 = 1;
const CLOSES: u8 = 2;
const GAINS: u8 = 4;
const WHOLE: u8 = 8;
const MERGE_STEP: u8 = 16;

/// The decoded header that precedes the effects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordHeader {
    /// The writer of the record.
    pub origin: OriginIndex,
    /// Number of the record within its origin; from 1, without gaps.
    pub sequence: u64,
    /// Time of the write, by the writer's clock.
    pub stamp: Stamp,
    /// Rows of the writer's context that have changed since its previous record. Never includes the writer's row.
    pub gains: Vec<(OriginIndex, Row)>,
    /// Whether `gains` is the whole context, as in an origin's first record.
    pub whole: bool,
    /// Whether the writer held all that any instance of its group holds (rule 10).
    pub settled: bool,
    /// Earlier origins of the writer's group that this record closes.
    pub closes: Vec<Origin>,
    /// A step of a merge, which the writer passes to its replicas. Such a record has no effects, and is a heartbeat to
    /// all other readers.
    pub merge_step: Vec<u8>,
}

impl RecordHeader {
    /// Creates a header without gains or flags, which is the usual case.
    pub fn plain(origin: OriginIndex, sequence: u64, stamp: Stamp) -> Self {
        Self {
            origin,
            sequence,
            stamp,
            gains: Vec::new(),
            whole: false,
            settled: false,
            closes: Vec::new(),
            merge_step: Vec::new(),
        }
    }

    /// Appends the encoded header; the effects follow it.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut flags = 0;
        if self.settled {
            flags |= SETTLED;
        }
        if !self.closes.is_empty() {
            flags |= CLOSES;
        }
        if !self.gains.is_empty() || self.whole {
            flags |= GAINS;
        }
        if self.whole {
            flags |= WHOLE;
        }
        if !self.merge_step.is_empty() {
            flags |= MERGE_STEP;
        }
        encode_start(flags, self.origin, self.sequence, self.stamp, out);
        if flags & GAINS != 0 {
            put_varint(out, self.gains.len() as u64);
            for (origin, row) in &self.gains {
                put_varint(out, u64::from(origin.0));
                encode_row(row, out);
            }
        }
        if flags & CLOSES != 0 {
            put_varint(out, self.closes.len() as u64);
            for origin in &self.closes {
                origin.encode(out);
            }
        }
        if flags & MERGE_STEP != 0 {
            put_prefixed(out, &self.merge_step);
        }
    }

    /// Decodes a header, and returns it with the encoded effects that follow.
    pub fn decode(record: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let mut reader = Reader::new(record);
        let flags = reader.byte("record flags")?;
        if flags & !(SETTLED | CLOSES | GAINS | WHOLE | MERGE_STEP) != 0 {
            return Err(reader.error("record flags"));
        }
        let origin = origin_index(&mut reader)?;
        let sequence = reader.varint("sequence")?;
        if sequence == 0 {
            return Err(reader.error("sequence above zero"));
        }
        let stamp = reader.fixed64("stamp")?;
        let mut header = Self::plain(origin, sequence, stamp);
        header.settled = flags & SETTLED != 0;
        header.whole = flags & WHOLE != 0;
        if flags & GAINS != 0 {
            for _ in 0..reader.varint("gain count")? {
                let gained = origin_index(&mut reader)?;
                header.gains.push((gained, decode_row(&mut reader)?));
            }
        }
        if flags & CLOSES != 0 {
            for _ in 0..reader.varint("close count")? {
                header.closes.push(Origin::decode(&mut reader)?);
            }
        }
        if flags & MERGE_STEP != 0 {
            header.merge_step = reader.prefixed("step of a merge")?.to_vec();
        }
        Ok((header, reader.rest()))
    }
}

/// Appends the header of a record without gains and closes: the hot path of a local write.
#[inline]
pub fn encode_plain(origin: OriginIndex, sequence: u64, stamp: Stamp, out: &mut Vec<u8>) {
    encode_start(0, origin, sequence, stamp, out);
}

#[inline]
fn encode_start(flags: u8, origin: OriginIndex, sequence: u64, stamp: Stamp, out: &mut Vec<u8>) {
    out.push(flags);
    put_varint(out, u64::from(origin.0));
    put_varint(out, sequence);
    out.extend_from_slice(&stamp.to_le_bytes());
}

/// Decodes only origin and sequence, which tell a source whether a receiver already holds the record.
#[inline]
pub fn peek(record: &[u8]) -> Result<(OriginIndex, u64), DecodeError> {
    let mut reader = Reader::new(record);
    reader.byte("record flags")?;
    let origin = origin_index(&mut reader)?;
    Ok((origin, reader.varint("sequence")?))
}

/// Whether an encoded record closes origins.
#[inline]
pub fn has_closes(record: &[u8]) -> bool {
    record.first().is_some_and(|flags| flags & CLOSES != 0)
}

/// Whether an encoded record has a [step of a merge](RecordHeader::merge_step).
#[inline]
pub fn has_merge_step(record: &[u8]) -> bool {
    record.first().is_some_and(|flags| flags & MERGE_STEP != 0)
}

/// Returns a record without its step of a merge, in the form that every release can read.
#[inline]
pub fn without_merge_step(record: &[u8]) -> Result<Cow<'_, [u8]>, DecodeError> {
    if !has_merge_step(record) {
        return Ok(Cow::Borrowed(record));
    }
    let (mut header, effects) = RecordHeader::decode(record)?;
    header.merge_step.clear();
    let mut stripped = Vec::new();
    header.encode(&mut stripped);
    stripped.extend_from_slice(effects);
    Ok(Cow::Owned(stripped))
}

fn origin_index(reader: &mut Reader<'_>) -> Result<OriginIndex, DecodeError> {
    let index = OriginIndex(reader.varint32("origin index")?);
    if index.at() >= ORIGINS_MAX {
        return Err(reader.error("origin index within bounds"));
    }
    Ok(index)
}
