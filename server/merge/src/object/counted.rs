//! The counted form: a counter that several origins have written, in one allocation.
//!
//! ```text
//! 253 | store flags u8 | flags u8 | lengths of key, types and TTLs: u8 each | first end u64 | deadline u64
//!     | key | types | TTLs | cell
//! ttl = dot | deadline | stamp | first and last generation
//! ```
//! Types and the cell have their stored encoding, and each time in a TTL is the difference from a near one. The two times
//! in front and the flags are derived, so that an increment need not read the generations. The cell has live
//! contributions of integers, and at most one short value. Nothing has lost. Changes other than those of [`apply`] go
//! through a `General`.

use super::general::{General, Writer};
use super::head::encode::{put_type, take_type};
use super::head::{TtlDot, TypeDot};
use super::table::Table;
use crate::cell::Cell;
use crate::cell::counter::Entry;
use crate::cell::written::u64_at;
use crate::codec::{DecodeError, Reader, put_varint, unzigzag, zigzag};
use crate::effect::{CellId, Effect, Kind, Number};
use crate::generation::Span;
use crate::origin::{Origins, put_dot, take_dot};
use crate::rivals::Rivals;
use crate::stamp::Stamp;

/// First byte of this form. As the flags of a packed string it would mean a value without a type, which cannot occur.
pub(super) const MARK: u8 = 253;

const IS_NAMED: u8 = 1;
const HAS_RIVAL_GENERATIONS: u8 = 2;
const HAS_DIFFERING_DEADLINES: u8 = 4;

const FLAGS_AT: usize = 2;
const LENGTHS_AT: usize = 3;
const FIRST_END_AT: usize = 6;
const DEADLINE_AT: usize = 14;
const KEY_AT: usize = 22;

/// Longest value that an increment copies. No number needs more.
const VALUE_BYTES_MAX: usize = 32;

/// The bytes of a counter.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Counted<'a>(pub(super) &'a [u8]);

impl<'a> Counted<'a> {
    /// Packs an object, if this form can hold its state.
    pub(super) fn pack(general: &General) -> Option<Box<[u8]>> {
        let [table] = &general.tables[..] else {
            return None;
        };
        if table.kind != Kind::String || table.is_patched() || table.has_dead() {
            return None;
        }
        let cell = table.rows().next()?.cell();
        let is_number = match &cell.dots[..] {
            [] => true,
            [only] => only.value.len() <= VALUE_BYTES_MAX,
            _ => false,
        };
        if cell.counts.is_empty() || !is_number || !cell.has_integer_sums() {
            return None;
        }
        let mut encoded = Vec::with_capacity(64);
        cell.encode(&mut encoded);
        Self::assemble(&general.key, general, &encoded)
    }

    /// Packs an encoded cell with the types and TTLs of `head`.
    fn assemble(key: &[u8], head: &General, cell: &[u8]) -> Option<Box<[u8]>> {
        let is_string = |one: &TypeDot| one.kind == Kind::String && !one.is_absence();
        if head.types.is_empty() || !head.types.iter().all(is_string) {
            return None;
        }
        let (first_end, deadline) = head.plain_term()?;
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let flags = flag(head.is_named(), IS_NAMED)
            | flag(head.has_rival_generations(), HAS_RIVAL_GENERATIONS)
            | flag(head.has_differing_deadlines(), HAS_DIFFERING_DEADLINES);
        let mut out = Vec::with_capacity(256);
        out.extend_from_slice(&[MARK, head.store_flags, flags, 0, 0, 0]);
        out.extend_from_slice(&first_end.to_le_bytes());
        out.extend_from_slice(&deadline.to_le_bytes());
        out.extend_from_slice(key);
        let types_at = out.len();
        head.types.iter().for_each(|one| put_type(one, &mut out));
        let ttls_at = out.len();
        let near = [deadline, head.types[0].stamp];
        head.ttl.iter().for_each(|one| put_ttl(one, near, &mut out));
        let lengths = [key.len(), ttls_at - types_at, out.len() - ttls_at];
        for (at, length) in (LENGTHS_AT..).zip(lengths) {
            out[at] = u8::try_from(length).ok()?;
        }
        Some([&out, cell].concat().into())
    }

    /// Returns where the key, the types and the TTLs end.
    #[inline]
    fn ends(self) -> [usize; 3] {
        let length = |index: usize| usize::from(self.0[LENGTHS_AT + index]);
        let key = KEY_AT + length(0);
        [key, key + length(1), key + length(1) + length(2)]
    }

    #[inline]
    pub(super) fn key(self) -> &'a [u8] {
        &self.0[KEY_AT..self.ends()[0]]
    }

    /// Returns the input of [`type_writes`].
    #[inline]
    pub(super) fn encoded_types(self) -> &'a [u8] {
        let [key, types, _] = self.ends();
        &self.0[key..types]
    }

    pub(super) fn ttl_writes(self) -> impl Iterator<Item = TtlDot> {
        let [_, types, ttls] = self.ends();
        let mut reader = Reader::new(&self.0[types..ttls]);
        std::iter::from_fn(move || {
            if reader.is_empty() {
                return None;
            }
            let near = [
                self.deadline(),
                type_writes(self.encoded_types()).next()?.stamp,
            ];
            Some(take_ttl(&mut reader, near).expect("it was encoded here"))
        })
    }

    fn encoded_cell(self) -> &'a [u8] {
        &self.0[self.ends()[2]..]
    }

    pub(super) fn cell(self) -> Cell<'a> {
        Cell::stored(self.encoded_cell())
    }

    pub(super) fn is_named(self) -> bool {
        self.0[FLAGS_AT] & IS_NAMED != 0
    }

    pub(super) fn has_rival_generations(self) -> bool {
        self.0[FLAGS_AT] & HAS_RIVAL_GENERATIONS != 0
    }

    pub(super) fn has_differing_deadlines(self) -> bool {
        self.0[FLAGS_AT] & HAS_DIFFERING_DEADLINES != 0
    }

    /// Returns the time after which all of it has expired, which may be `NEVER`, or 0 if there is none.
    pub(super) fn deadline(self) -> Stamp {
        u64_at(self.0, DEADLINE_AT)
    }

    /// Whether nothing has expired, so that clients see its [`deadline`](Self::deadline).
    pub(super) fn is_intact(self, now: Stamp) -> bool {
        now <= u64_at(self.0, FIRST_END_AT)
    }

    /// Returns all that decides on generations and expiry: the types, the TTLs, and the cell if it has a value.
    pub(super) fn head(self) -> General {
        let mut head = General::new(&[], self.0[1]);
        head.types.extend(type_writes(self.encoded_types()));
        head.ttl.extend(self.ttl_writes());
        if Cell::has_stored_write(self.encoded_cell()) {
            head.tables.push(Table::of_string(&self.cell()));
        }
        head
    }

    pub(super) fn unpack(self) -> General {
        let mut general = self.head();
        general.key = self.key().into();
        if general.tables.is_empty() {
            general.tables.push(Table::of_string(&self.cell()));
        }
        general
    }
}

#[inline]
pub(super) fn type_writes(encoded: &[u8]) -> impl Iterator<Item = TypeDot> {
    let mut reader = Reader::new(encoded);
    std::iter::from_fn(move || {
        (!reader.is_empty()).then(|| take_type(&mut reader, &Some).expect("it was encoded here"))
    })
}

/// Appends a TTL, given the deadline of the key and its first generation.
fn put_ttl(write: &TtlDot, [deadline, generation]: [Stamp; 2], out: &mut Vec<u8>) {
    put_dot(out, write.dot);
    for (time, near) in [
        (write.deadline, deadline),
        (write.stamp, generation),
        (write.span.first, generation),
        (write.span.last, write.span.first),
    ] {
        put_varint(out, zigzag(time.wrapping_sub(near).cast_signed()));
    }
}

fn take_ttl(
    reader: &mut Reader<'_>,
    [deadline, generation]: [Stamp; 2],
) -> Result<TtlDot, DecodeError> {
    let dot = take_dot(reader, usize::MAX)?;
    let mut time = |near: Stamp| Ok(near.wrapping_add_signed(unzigzag(reader.varint("time")?)));
    let (deadline, stamp, first) = (time(deadline)?, time(generation)?, time(generation)?);
    let last = time(first)?;
    Ok(TtlDot {
        dot,
        stamp,
        deadline,
        span: Span { first, last },
    })
}

/// Applies an increment, or writes the type or the TTL. Returns `None`, and changes nothing, if the effect does
/// anything else, or leads to another form.
pub(super) fn apply(
    bytes: &mut Box<[u8]>,
    effect: &Effect<'_>,
    from: Writer<'_>,
    origins: &Origins,
) -> Option<Rivals> {
    let counted = Counted(bytes);
    match *effect {
        Effect::Add {
            kind: Kind::String,
            start,
            sum: sum @ Number::Int(_),
            ..
        } => {
            let mut cell = counted.cell();
            let entry = Entry::of_increment(start, sum, (from.dot, from.stamp));
            cell.add(from.dot.origin, entry);
            let is_contested = cell.dots.iter().any(|one| !from.context.covers(one.dot));
            let (at, mut encoded) = (counted.ends()[2], Vec::with_capacity(128));
            cell.encode(&mut encoded);
            drop(cell);
            if bytes.len() == at + encoded.len() {
                bytes[at..].copy_from_slice(&encoded);
            } else {
                *bytes = [&bytes[..at], &encoded].concat().into();
            }
            Some(Rivals::possible_if(is_contested))
        }
        Effect::Put {
            cell: CellId::Type(_) | CellId::Ttl,
            watermarks,
            ..
        } if watermarks.is_empty() => {
            let mut head = counted.head();
            let rivals = head.apply(effect, from, origins);
            // The packed form is smaller.
            *bytes = Counted::assemble(counted.key(), &head, counted.encoded_cell())
                .filter(|_| !head.has_single_writes() || counted.cell().counts.len() > 1)?;
            Some(rivals)
        }
        _ => None,
    }
}
