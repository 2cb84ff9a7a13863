//! The encoding of the writes of a key's type and TTL.
//!
//! ```text
//! type = kind, plus 128 if a naming follows | dot | [naming]
//! ttl  = dot | [1 | generations] | deadline + 1
//! ```

use super::{TtlDot, TypeDot};
use crate::cell::encode::{Map, put_written, take_written};
use crate::codec::{DecodeError, Reader, put_varint};
use crate::effect::Kind;
use crate::generation::{Naming, Span};
use crate::stamp::Stamp;

/// Added to the kind of a type that names a generation.
const NAMED_TYPE: u8 = 0x80;
/// Precedes the generations of a TTL. It would stand for the deadline 0, which does not exist.
const NAMED_TTL: u64 = 1;

pub(crate) fn put_type(write: &TypeDot, out: &mut Vec<u8>) {
    let is_named = write.naming.is_named();
    out.push(write.kind as u8 | if is_named { NAMED_TYPE } else { 0 });
    put_written(out, (write.dot, write.stamp));
    if is_named {
        write.naming.encode(out);
    }
}

pub(crate) fn take_type(reader: &mut Reader<'_>, map: Map<'_>) -> Result<TypeDot, DecodeError> {
    let tag = reader.byte("kind")?;
    let kind = Kind::from_u8(tag & !NAMED_TYPE).ok_or(reader.error("kind"))?;
    let (dot, stamp) = take_written(reader, map)?;
    let naming = match tag & NAMED_TYPE {
        0 => Naming::default(),
        _ => Naming::decode(reader)?,
    };
    let write = TypeDot {
        kind,
        dot,
        stamp,
        naming,
    };
    let is_valid = naming.is_named() == (tag & NAMED_TYPE != 0)
        && (!write.is_absence() || kind == Kind::String);
    if is_valid {
        Ok(write)
    } else {
        Err(reader.error("dots of a type cell"))
    }
}

pub(crate) fn put_ttl(write: &TtlDot, out: &mut Vec<u8>) {
    put_written(out, (write.dot, write.stamp));
    if !write.span.is_none() {
        put_varint(out, NAMED_TTL);
        write.span.encode(out);
    }
    put_varint(out, write.deadline.wrapping_add(1));
}

pub(crate) fn take_ttl(reader: &mut Reader<'_>, map: Map<'_>) -> Result<TtlDot, DecodeError> {
    let (dot, stamp) = take_written(reader, map)?;
    let (span, deadline) = match reader.varint("deadline")? {
        NAMED_TTL => (Span::decode(reader)?, reader.varint("deadline")?),
        deadline => (Span::NONE, deadline),
    };
    Ok(TtlDot {
        dot,
        stamp,
        deadline: take_deadline(deadline.wrapping_sub(1), reader)?,
        span,
    })
}

pub(crate) fn take_deadline(deadline: Stamp, reader: &Reader<'_>) -> Result<Stamp, DecodeError> {
    if deadline == 0 {
        Err(reader.error("deadline above zero"))
    } else {
        Ok(deadline)
    }
}
