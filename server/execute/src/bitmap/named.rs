//! The bits that a command names. Keyspace events compare them to tell whether it has changed anything.

use super::{bit_at, field, position};
use tandem_merge::Draft;
use tandem_proto::{CommandId, number};

/// Reads the bit or the fields that a `SETBIT` or `BITFIELD` names. Returns `None` if there is nothing to read.
pub fn named_bits(id: CommandId, args: &[&[u8]], draft: &Draft<'_>) -> Option<Vec<i64>> {
    match (id, args) {
        (CommandId::SetBit, [_, key, offset, _]) => {
            let offset = position(number::parse_i64(offset)).ok()?;
            let bit = bit_at(draft, key, offset).ok().flatten()?;
            Some(vec![i64::from(bit)])
        }
        (CommandId::BitField, [_, key, words @ ..]) => field::read_fields(key, words, draft),
        _ => None,
    }
}
