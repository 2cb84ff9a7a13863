//! Bit operations on strings. Bit 0 is the most significant bit of the first byte.

mod combine;
pub(crate) mod commands;
mod field;
mod range;

use crate::refusal::{Done, Refusal};
use crate::string::{STRING_BYTES_MAX, length_at};
use tandem_merge::{Draft, Patch};
use tandem_proto::{Reply, number};

/// Validates a bit offset. `None` stands for an argument that is not a number.
fn position(offset: Option<i64>) -> Result<u64, Refusal> {
    let offset = offset.and_then(|offset| u64::try_from(offset).ok());
    offset
        .filter(|offset| offset / 8 < STRING_BYTES_MAX)
        .ok_or(Refusal::Message(
            "bit offset is not an integer or out of range",
        ))
}

/// Reads a bit. Returns `None` beyond the end of the string.
fn bit_at(draft: &Draft<'_>, key: &[u8], offset: u64) -> Result<Option<bool>, Refusal> {
    let (at, length) = (offset as usize / 8, length_at(draft, key)?.unwrap_or(0));
    Ok((at < length).then(|| draft.substring(key, at..at + 1)[0] & 0x80 >> (offset % 8) != 0))
}

/// `SETBIT key offset value`
fn setbit(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let offset = position(number::parse_i64(args[2]))?;
    let is_set = match number::parse_i64(args[3]) {
        Some(0) => false,
        Some(1) => true,
        _ => {
            return Err(Refusal::Message("bit is not an integer or out of range"));
        }
    };
    let old = bit_at(draft, args[1], offset)?;
    let patch = Patch::Bits {
        offset: offset as usize,
        count: 1,
        bits: is_set.into(),
    };
    if old == Some(is_set) {
        draft
            .repeat(|draft| draft.patch(args[1], patch))
            .transpose()?;
    } else {
        draft.patch(args[1], patch)?;
    }
    reply.integer(old.unwrap_or(false).into());
    Ok(())
}

/// `GETBIT key offset`
fn getbit(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let offset = position(number::parse_i64(args[2]))?;
    reply.integer(bit_at(draft, args[1], offset)?.unwrap_or(false).into());
    Ok(())
}
