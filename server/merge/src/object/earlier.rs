//! Decodes the state of a key as releases with manifest format 2 stored and sent it. Strings and counters with a single
//! writer had the current encoding. All other keys had this one:
//!
//! ```text
//! 0 | types | ttls | 0, or 1 and the cell of the string | tables: kind, count, (name, cell) in any order
//! ```

use super::Object;
use super::encode::decode_key;
use super::table::{Table, TableBuilder};
use crate::cell::Cell;
use crate::cell::encode::Map;
use crate::codec::{DecodeError, Reader};
use crate::collection::order::key_of;
use crate::effect::Kind;
use crate::hidden::NOTHING;
use crate::origin::{OriginIndex, Origins};

const UNORDERED: u8 = 0;

/// Whether a state has to be read with [`Object::decode_unordered`].
pub fn is_unordered(state: &[u8]) -> bool {
    state.first() == Some(&UNORDERED)
}

impl Object {
    /// Decodes a state for which [`is_unordered`] holds. Such a state does not say which of several concurrent writes
    /// is visible, so that is decided here. `origins` is the table that `map` translates to.
    pub fn decode_unordered(
        key: &[u8],
        state: &[u8],
        map: &dyn Fn(OriginIndex) -> Option<OriginIndex>,
        origins: &Origins,
    ) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(state);
        if reader.byte("object form")? != UNORDERED {
            return Err(reader.error("object form"));
        }
        let mut general = decode_key(key, &mut reader, map)?;
        match reader.byte("string flag")? {
            0 => {}
            1 => {
                let value = (&[][..], Cell::decode(&mut reader, map)?);
                general.tables.push(build(Kind::String, &[value], origins));
            }
            _ => return Err(reader.error("string flag")),
        }
        for _ in 0..reader.varint("table count")? {
            let kind = Kind::from_u8(reader.byte("kind")?)
                .filter(|kind| matches!(kind, Kind::Hash | Kind::Set | Kind::Zset))
                .filter(|kind| general.table(*kind).is_none())
                .ok_or(reader.error("table"))?;
            let elements = take_elements(kind, &mut reader, map)?;
            *general.table_mut(kind) = build(kind, &elements, origins);
        }
        if reader.is_empty() {
            Ok(Self::from_general(general))
        } else {
            Err(reader.error("end of object"))
        }
    }
}

type NamedCell<'a> = (&'a [u8], Cell<'a>);

/// Reads the elements of a table, and sorts them.
fn take_elements<'a>(
    kind: Kind,
    reader: &mut Reader<'a>,
    map: Map<'_>,
) -> Result<Vec<NamedCell<'a>>, DecodeError> {
    let mut elements = Vec::new();
    for _ in 0..reader.varint("element count")? {
        let (name, cell) = (reader.prefixed("element")?, Cell::decode(reader, map)?);
        if kind == Kind::Zset && cell.dots.iter().any(|one| one.value.len() != 8) {
            return Err(reader.error("score of eight bytes"));
        }
        elements.push((name, cell));
    }
    elements.sort_by_cached_key(|(name, _)| (key_of(kind, name), *name));
    let repeats = |pair: &[NamedCell<'_>]| pair[0].0 == pair[1].0;
    if elements.is_empty() || elements.windows(2).any(repeats) {
        return Err(reader.error("distinct elements"));
    }
    Ok(elements)
}

fn build(kind: Kind, elements: &[NamedCell<'_>], origins: &Origins) -> Table {
    let mut table = TableBuilder::new(kind);
    for (name, cell) in elements {
        table.push(name, cell, cell.read(kind, &NOTHING, origins).as_deref());
    }
    table.finish()
}
