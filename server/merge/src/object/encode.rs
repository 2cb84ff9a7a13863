//! The encoding of a key's state, for LSM trees, full resyncs and fingerprints. It omits the key, and refers to origins
//! by local index.
//!
//! ```text
//! 1 | flags | [type dot] | [value dot] | [ttl dot, deadline] | [entry] | value | [names]      a string or counter
//! 2 | types | ttls | tables: kind, count, elements in order                          all others
//! element = name | cell | [visible value, unless the cell is a single write]
//! ```
//! A large collection in an LSM tree has another encoding: see `disk`.

use super::general::General;
use super::head::encode::{put_ttl, put_type, take_deadline, take_ttl, take_type};
use super::head::{Names, TypeDot};
use super::packed::{self, Scalar};
use super::table::TableBuilder;
use super::{Form, Object, Repr};
use crate::cell::Cell;
use crate::cell::encode::{Map, put_entry, put_written, take_entry, take_written};
use crate::codec::{DecodeError, Reader, put_prefixed, put_varint};
use crate::collection::leaf::LeafRow;
use crate::collection::order::key_of;
use crate::effect::Kind;
use crate::generation::Role;
use crate::hidden::NOTHING;
use crate::origin::OriginIndex;
use crate::position;
use siphasher::sip::SipHasher13;
use std::borrow::Cow;

const GENERAL: u8 = 2;
const PACKED: u8 = 1;

const BORN: u8 = 1;
const VALUE: u8 = 2;
const VALUE_DOT: u8 = 4;
const TTL: u8 = 8;
const TTL_DOT: u8 = 16;
const ENTRY: u8 = 32;
const NAMES: u8 = 64;

impl Object {
    /// Appends the state without the key.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self.form() {
            Form::Packed(bytes) => {
                let scalar = Scalar::read(bytes);
                if packed::is_void(bytes) || (packed::is_born(bytes) && !packed::has_removed(bytes))
                {
                    encode_scalar(&scalar, out);
                } else {
                    encode_general(&General::from_scalar(&scalar, 0), out);
                }
            }
            Form::Counted(counted) => encode_general(&counted.unpack(), out),
            Form::Small(small) => encode_general(&small.unpack(), out),
            Form::General(general) => encode_general(general, out),
        }
    }

    /// Decodes a state. `map` translates origin indexes; if it returns `None`, decoding fails.
    pub fn decode(
        key: &[u8],
        state: &[u8],
        map: &dyn Fn(OriginIndex) -> Option<OriginIndex>,
    ) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(state);
        let object = match reader.byte("object form")? {
            PACKED => Self(Repr::Inline(decode_scalar(key, &mut reader, map)?.pack(0))),
            GENERAL => Self::from_general(decode_general(key, &mut reader, map)?),
            _ => return Err(reader.error("object form")),
        };
        if reader.is_empty() {
            Ok(object)
        } else {
            Err(reader.error("end of object"))
        }
    }

    /// Appends an encoded state with other origin indexes. Fails like [`decode`](Self::decode).
    pub fn translate(
        state: &[u8],
        map: &dyn Fn(OriginIndex) -> Option<OriginIndex>,
        out: &mut Vec<u8>,
    ) -> Result<(), DecodeError> {
        match state.strip_prefix(&[PACKED]) {
            Some(rest) => encode_scalar(&decode_scalar(&[], &mut Reader::new(rest), map)?, out),
            None => Self::decode(&[], state, map)?.encode(out),
        }
        Ok(())
    }

    /// Whether an encoded state may have contributions. Reads only its first two bytes.
    pub fn may_be_counted(state: &[u8]) -> bool {
        !matches!(state, [PACKED, flags, ..] if flags & ENTRY == 0)
    }

    /// Returns a hash of the encoded state.
    pub fn fingerprint(&self) -> u64 {
        let mut state = Vec::new();
        self.encode(&mut state);
        SipHasher13::new().hash(&state)
    }
}

/// Decodes the state of a string or counter without copying its value. The result has an empty key.
pub(super) fn stored_scalar(state: &[u8]) -> Option<Scalar<'_>> {
    let rest = state.strip_prefix(&[PACKED])?;
    decode_scalar(&[], &mut Reader::new(rest), &Some).ok()
}

fn encode_scalar(scalar: &Scalar<'_>, out: &mut Vec<u8>) {
    let Scalar {
        born,
        value,
        ttl,
        entry,
        names,
        key: _,
    } = scalar;
    let mut flags = 0;
    flags |= if born.is_some() { BORN } else { 0 };
    let value_dot = value.map(|(dot, stamp, _)| (dot, stamp));
    let ttl_dot = ttl.map(|(dot, stamp, _)| (dot, stamp));
    flags |= if value.is_some() { VALUE } else { 0 };
    flags |= if value.is_some() && value_dot != *born {
        VALUE_DOT
    } else {
        0
    };
    flags |= if ttl.is_some() { TTL } else { 0 };
    flags |= if ttl.is_some() && ttl_dot != *born {
        TTL_DOT
    } else {
        0
    };
    flags |= if entry.is_some() { ENTRY } else { 0 };
    flags |= if names.is_empty() { 0 } else { NAMES };
    out.push(PACKED);
    out.push(flags);
    if let Some(written) = *born {
        put_written(out, written);
    }
    if let Some(written) = value_dot.filter(|_| flags & VALUE_DOT != 0) {
        put_written(out, written);
    }
    if let Some((dot, stamp, deadline)) = *ttl {
        if flags & TTL_DOT != 0 {
            put_written(out, (dot, stamp));
        }
        put_varint(out, deadline.wrapping_add(1));
    }
    if let Some((origin, entry)) = entry {
        put_entry(out, *origin, entry);
    }
    if let Some((_, _, value)) = value {
        put_prefixed(out, value);
    }
    if let Some((_, stamp)) = born.filter(|_| !names.is_empty()) {
        names.encode(stamp, out);
    }
}

fn decode_scalar<'a>(
    key: &'a [u8],
    reader: &mut Reader<'a>,
    map: Map<'_>,
) -> Result<Scalar<'a>, DecodeError> {
    let flags = reader.byte("object flags")?;
    let known = BORN | VALUE | VALUE_DOT | TTL | TTL_DOT | ENTRY | NAMES;
    let own = |has: u8, dot: u8| flags & dot != 0 && flags & has == 0;
    let orphan = flags & BORN == 0 && flags != 0;
    if flags & !known != 0 || orphan || own(VALUE, VALUE_DOT) || own(TTL, TTL_DOT) {
        return Err(reader.error("object flags"));
    }
    let mut scalar = Scalar::void(key);
    if flags & BORN == 0 {
        return Ok(scalar);
    }
    let born = take_written(reader, map)?;
    scalar.born = Some(born);
    let value = if flags & VALUE_DOT != 0 {
        take_written(reader, map)?
    } else {
        born
    };
    if flags & TTL != 0 {
        let (dot, stamp) = if flags & TTL_DOT != 0 {
            take_written(reader, map)?
        } else {
            born
        };
        let deadline = reader.varint("deadline")?.wrapping_sub(1);
        scalar.ttl = Some((dot, stamp, take_deadline(deadline, reader)?));
    }
    if flags & ENTRY != 0 {
        let (origin, entry) = take_entry(reader, map)?;
        if entry.removed_sequence != 0 {
            return Err(reader.error("contribution without removal"));
        }
        scalar.entry = Some((origin, entry));
    }
    if flags & VALUE != 0 {
        scalar.value = Some((value.0, value.1, reader.prefixed("value")?));
    }
    if flags & NAMES != 0 {
        scalar.names = Names::decode(born.1, reader)?;
        let ttl = scalar.ttl_write();
        let fits = scalar
            .type_write()
            .is_some_and(|it| it.expires_by(ttl.as_ref()))
            && (ttl.is_some() || scalar.names.ttl.is_none())
            && (scalar.value.is_none() || scalar.names.naming.role != Role::Absent);
        if !fits || scalar.names.is_empty() {
            return Err(reader.error("names of a string"));
        }
    }
    Ok(scalar)
}

fn encode_row(row: &LeafRow<'_>, out: &mut Vec<u8>) {
    put_prefixed(out, row.name);
    let cell = row.cell();
    cell.encode(out);
    if cell.as_plain().is_none() && cell.is_visible(&NOTHING) {
        put_prefixed(out, row.value);
    }
}

/// An element's name, cell and visible value.
type Element<'a> = (Cow<'a, [u8]>, Cell<'a>, Option<&'a [u8]>);

fn take_element<'a>(
    kind: Kind,
    reader: &mut Reader<'a>,
    map: Map<'_>,
) -> Result<Element<'a>, DecodeError> {
    let name = reader.prefixed("element")?;
    let cell = Cell::decode(reader, map)?;
    let value = match &cell.dots[..] {
        [one] if cell.counts.is_empty() => Some(one.value),
        _ if cell.is_visible(&NOTHING) => Some(reader.prefixed("visible value")?),
        _ => None,
    };
    let mut values = cell.dots.iter().map(|one| one.value).chain(value);
    if kind == Kind::Zset && values.any(|value| value.len() != 8) {
        return Err(reader.error("score of eight bytes"));
    }
    let name = match kind {
        Kind::String if !crate::patch::is_element(name) => {
            return Err(reader.error("name of a patch"));
        }
        Kind::List if !cell.counts.is_empty() => {
            return Err(reader.error("list without contributions"));
        }
        Kind::List => Cow::Owned(position::mapped(name, map)?),
        _ => Cow::Borrowed(name),
    };
    Ok((name, cell, value))
}

fn encode_general(general: &General, out: &mut Vec<u8>) {
    out.push(GENERAL);
    encode_key(general, out);
    put_varint(out, general.tables.len() as u64);
    for table in &general.tables {
        out.push(table.kind as u8);
        put_varint(out, table.len() as u64);
        table.visit(&mut |row| {
            encode_row(&row, out);
            true
        });
    }
}

/// Appends types and deadlines.
pub(super) fn encode_key(general: &General, out: &mut Vec<u8>) {
    put_varint(out, general.types.len() as u64);
    general.types.iter().for_each(|one| put_type(one, out));
    put_varint(out, general.ttl.len() as u64);
    general.ttl.iter().for_each(|one| put_ttl(one, out));
}

fn take_kind(reader: &mut Reader<'_>) -> Result<Kind, DecodeError> {
    let number = reader.byte("kind")?;
    Kind::from_u8(number).ok_or(reader.error("kind"))
}

/// Reads what [`encode_key`] wrote.
pub(super) fn decode_key(
    key: &[u8],
    reader: &mut Reader<'_>,
    map: Map<'_>,
) -> Result<General, DecodeError> {
    let mut general = General::new(key, 0);
    for _ in 0..reader.varint("type count")? {
        let new = take_type(reader, map)?;
        let is_same = |one: &TypeDot| one.cell() == new.cell() && one.dot == new.dot;
        if general.types.iter().any(is_same) {
            return Err(reader.error("dots of a type cell"));
        }
        general.types.push(new);
    }
    for _ in 0..reader.varint("deadline count")? {
        let new = take_ttl(reader, map)?;
        if general.ttl.iter().any(|one| one.dot == new.dot) {
            return Err(reader.error("dots of a deadline"));
        }
        general.ttl.push(new);
    }
    Ok(general)
}

fn decode_general(
    key: &[u8],
    reader: &mut Reader<'_>,
    map: Map<'_>,
) -> Result<General, DecodeError> {
    let mut general = decode_key(key, reader, map)?;
    for _ in 0..reader.varint("table count")? {
        let kind = take_kind(reader)?;
        let count = reader.varint("element count")?;
        if general.tables.last().is_some_and(|last| last.kind >= kind) || count == 0 {
            return Err(reader.error("table"));
        }
        let mut elements = TableBuilder::new(kind);
        let mut last = None;
        for _ in 0..count {
            let (name, cell, value) = take_element(kind, reader, map)?;
            elements.push(&name, &cell, value);
            // The order of a list depends on the table of origins, so it is not checked. Only searches rely on it.
            if kind != Kind::List {
                let at = Some((key_of(kind, &name), name));
                if last >= at {
                    return Err(reader.error("elements in order"));
                }
                last = at;
            }
        }
        general.tables.push(elements.finish());
    }
    Ok(general)
}
