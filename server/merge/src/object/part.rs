//! Splits a large object into parts, each small enough to be copied, sent and merged at once.

use super::general::General;
use super::table::{TableBuilder, shown_value};
use super::{Form, Object};
use crate::codec::{DecodeError, Reader, put_prefixed, put_varint};
use crate::effect::Kind;
use crate::origin::{OriginIndex, Origins};
use crate::position;

/// The last element of a part. Elements are ordered by type, then as in their collection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartEnd {
    kind: Kind,
    name: Vec<u8>,
}

impl PartEnd {
    /// Returns the type of the element.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Appends an encoded end. `None` is the end of the object.
    pub fn encode(end: Option<&Self>, out: &mut Vec<u8>) {
        match end {
            Some(end) => {
                put_varint(out, end.kind as u64 + 1);
                put_prefixed(out, &end.name);
            }
            None => put_varint(out, 0),
        }
    }

    /// Decodes the output of [`encode`](Self::encode). `map` translates origin indexes.
    pub fn decode(
        reader: &mut Reader<'_>,
        map: &dyn Fn(OriginIndex) -> Option<OriginIndex>,
    ) -> Result<Option<Self>, DecodeError> {
        let Some(kind) = reader.byte("end of a part")?.checked_sub(1) else {
            return Ok(None);
        };
        let kind = Kind::from_u8(kind).ok_or(reader.error("kind"))?;
        let name = reader.prefixed("last element")?;
        let name = match kind {
            Kind::List => position::mapped(name, map)?,
            _ => name.to_vec(),
        };
        Ok(Some(Self { kind, name }))
    }
}

impl Object {
    /// Copies about `bytes_max` bytes of the elements from `from` (exclusive) to `to` (inclusive). Also returns where
    /// the copy ends; `None` is the end of the object. Types and deadlines belong to the first part.
    pub fn part(
        &self,
        (from, to): (Option<&PartEnd>, Option<&PartEnd>),
        bytes_max: usize,
        origins: &Origins,
    ) -> (Self, Option<PartEnd>) {
        if let Form::Packed(_) = self.form() {
            let is_first = from.is_none();
            let part = if is_first {
                self.clone()
            } else {
                Self::new(self.key())
            };
            return (part, to.cloned());
        }
        let general = self.general();
        let (mut part, mut bytes) = (General::new(&general.key, 0), 0);
        if from.is_none() {
            part.types.clone_from(&general.types);
            part.ttl.clone_from(&general.ttl);
        }
        for table in &general.tables {
            let kind = table.kind;
            if from.is_some_and(|from| kind < from.kind) || to.is_some_and(|to| kind > to.kind) {
                continue;
            }
            let end_in = |end: Option<&'_ PartEnd>| end.filter(|end| end.kind == kind).cloned();
            let (from, to) = (end_in(from), end_in(to));
            let (mut some, mut full) = (TableBuilder::new(kind), None);
            for row in table.rows_after(from.as_ref().map(|end| &end.name[..]), origins) {
                if to
                    .as_ref()
                    .is_some_and(|to| table.is_after(row.name, &to.name, origins))
                {
                    break;
                }
                some.push(row.name, &row.cell(), shown_value(&row));
                bytes += row.name.len() + row.value.len() + ELEMENT_BYTES;
                if bytes >= bytes_max {
                    let name = row.name.to_vec();
                    full = Some(PartEnd { kind, name });
                    break;
                }
            }
            let some = some.finish();
            if !some.is_empty() {
                part.tables.push(some);
            }
            if full.is_some() {
                return (Self::from_general(part), full);
            }
        }
        (Self::from_general(part), to.cloned())
    }

    /// Adds another part of the same object. The parts must have no element in common.
    pub fn absorb(&mut self, part: Self, origins: &Origins) {
        let (mut general, part) = (self.take_general(), part.into_general());
        general.types.extend(part.types);
        general.ttl.extend(part.ttl);
        for table in &part.tables {
            general.table_mut(table.kind).absorb(table, origins);
        }
        *self = Self::settle(general);
    }

    /// Replaces `old`, which is a [part](Self::part) of this object, with `new`. Only the elements that differ are
    /// written. `is_first` says whether the part has the types and deadlines.
    pub fn replace_part(&mut self, old: &Self, new: &Self, is_first: bool, origins: &Origins) {
        let mut general = self.take_general();
        let (old, new) = (old.general(), new.general());
        if is_first {
            general.types.clone_from(&new.types);
            general.ttl.clone_from(&new.ttl);
        }
        for kind in Kind::ALL {
            let (old, new) = (old.table(kind), new.table(kind));
            if old.is_some() || new.is_some() {
                general.table_mut(kind).replace_part(old, new, origins);
            }
        }
        general.tally.clear();
        general.tidy();
        *self = Self::settle(general);
    }
}

/// Approximate overhead of an element in bytes, besides its name and value.
const ELEMENT_BYTES: usize = 16;
