//! The packed form: a string or counter in one allocation. This is the hot case.
//!
//! ```text
//! flags u8 | store flags u8 | [type: dot, stamp] | [value: dot, stamp] | [ttl: dot, stamp] | [deadline u64]
//!   | [contribution, [its removed part]] | key length u8, or u32 and the names with their length u8 | key | value
//! ```
//! A dot is an origin u32 and a sequence u64. `SET` writes type, value and deadline under one dot, which is then stored
//! once. A key without a type is empty, or has only the contribution that a removal has left. Any state that does not
//! fit this form is a `General`.

mod change;

pub(crate) use change::{add, changed, put_deadline, put_type, put_value, set_string};

use super::head::{Names, TtlDot, TypeDot};
use crate::cell::Cell;
use crate::cell::counter::Entry;
use crate::cell::written::{
    WRITTEN_BYTES as DOT_BYTES, Written, put_written, u32_at, u64_at, written_at,
};
use crate::context::Context;
use crate::effect::{Kind, Number};
use crate::generation::{Naming, Role, Span};
use crate::hidden::NOTHING;
use crate::origin::{Dot, OriginIndex};
use crate::stamp::{NEVER, Stamp};

const HAS_VALUE: u8 = 1;
const VALUE_DOT: u8 = 2;
const TTL_MASK: u8 = 0b1100;
const TTL_NONE: u8 = 0;
const TTL_NEVER: u8 = 0b0100;
const TTL_SAME_DOT: u8 = 0b1000;
const TTL_OWN_DOT: u8 = 0b1100;
const HAS_ENTRY: u8 = 16;
/// The key is long, or its type or TTL names generations.
const EXTENDED: u8 = 32;
const TYPELESS: u8 = 64;
const REMOVED: u8 = 128;

/// Offset of the type cell's stamp.
const STAMP_AT: usize = 14;
const ENTRY_BYTES: usize = 4 + 8 + 8 + 9 + 8;
/// Size of the lengths of a long key and of the names.
const EXTENSION_BYTES: usize = 4 + 1;
const REMOVED_BYTES: usize = 8 + 9 + 4 + 8;

/// The fields of the packed form, borrowed from its bytes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Scalar<'a> {
    /// The write of the type cell, whose type is string, or an absence. Without a type, the key has at most a contribution.
    pub(crate) born: Option<Written>,
    /// The value and its write.
    pub(crate) value: Option<(Dot, Stamp, &'a [u8])>,
    /// The write of the TTL cell, and its deadline.
    pub(crate) ttl: Option<(Dot, Stamp, Stamp)>,
    /// One origin's contribution.
    pub(crate) entry: Option<(OriginIndex, Entry)>,
    pub(crate) names: Names,
    pub(crate) key: &'a [u8],
}

fn number_bytes(number: Number) -> [u8; 9] {
    let (tag, bits) = match number {
        Number::Int(value) => (0, value as u64),
        Number::Float(value) => (1, value.to_bits()),
    };
    let mut out = [tag; 9];
    out[1..].copy_from_slice(&bits.to_le_bytes());
    out
}

fn number_at(bytes: &[u8], at: usize) -> Number {
    let bits = u64_at(bytes, at + 1);
    if bytes[at] == 0 {
        Number::Int(bits as i64)
    } else {
        Number::Float(f64::from_bits(bits))
    }
}

/// Byte offsets of the fields, which depend on the flags.
#[derive(Debug, Clone, Copy)]
struct Offsets {
    value: usize,
    ttl: usize,
    deadline: usize,
    entry: usize,
    /// The names end where the key begins.
    names: usize,
    key: usize,
    key_end: usize,
}

#[inline]
fn offsets(bytes: &[u8]) -> Offsets {
    let flags = bytes[0];
    let mut at = 2;
    if flags & TYPELESS == 0 {
        at += DOT_BYTES;
    }
    let value = at;
    if flags & VALUE_DOT != 0 {
        at += DOT_BYTES;
    }
    let ttl = at;
    if flags & TTL_MASK == TTL_OWN_DOT {
        at += DOT_BYTES;
    }
    let deadline = at;
    if flags & TTL_SAME_DOT != 0 {
        at += 8;
    }
    let entry = at;
    if flags & HAS_ENTRY != 0 {
        at += ENTRY_BYTES;
    }
    if flags & REMOVED != 0 {
        at += REMOVED_BYTES;
    }
    let (names, key, length) = if flags & EXTENDED == 0 {
        (at + 1, at + 1, usize::from(bytes[at]))
    } else {
        let names = at + EXTENSION_BYTES;
        let key = names + usize::from(bytes[names - 1]);
        (names, key, u32_at(bytes, at) as usize)
    };
    Offsets {
        value,
        ttl,
        deadline,
        entry,
        names,
        key,
        key_end: key + length,
    }
}

impl<'a> Scalar<'a> {
    /// Returns an empty key.
    pub(crate) fn void(key: &'a [u8]) -> Self {
        Self {
            born: None,
            value: None,
            ttl: None,
            entry: None,
            names: Names::default(),
            key,
        }
    }

    /// Builds the result of SET: type, value and deadline under one dot. `generation` is 0 if it names none.
    #[inline]
    pub(crate) fn set(
        key: &'a [u8],
        value: &'a [u8],
        deadline: Stamp,
        generation: Stamp,
        (dot, mut stamp): Written,
    ) -> Self {
        let deadline = deadline.max(stamp).max(generation);
        let mut names = Names::default();
        if generation != 0 {
            stamp = generation;
            names.naming = Naming::WHOLE;
            names.ttl = Span::of(generation);
        }
        Self {
            born: Some((dot, stamp)),
            value: Some((dot, stamp, value)),
            ttl: Some((dot, stamp, deadline)),
            entry: None,
            names,
            key,
        }
    }

    /// Returns the write of the type cell, or the absence.
    #[inline]
    pub(crate) fn type_write(&self) -> Option<TypeDot> {
        self.born.map(|(dot, stamp)| TypeDot {
            kind: Kind::String,
            dot,
            stamp,
            naming: self.names.naming,
        })
    }

    #[inline]
    pub(crate) fn ttl_write(&self) -> Option<TtlDot> {
        self.ttl.map(|(dot, stamp, deadline)| TtlDot {
            dot,
            stamp,
            deadline,
            span: self.names.ttl,
        })
    }

    fn flags(&self) -> u8 {
        let mut flags = 0;
        if self.born.is_none() {
            flags |= TYPELESS;
        }
        if let Some((dot, stamp, _)) = self.value {
            flags |= HAS_VALUE;
            if self.born != Some((dot, stamp)) {
                flags |= VALUE_DOT;
            }
        }
        flags |= match self.ttl {
            None => TTL_NONE,
            Some((dot, stamp, deadline)) if self.born == Some((dot, stamp)) => {
                if deadline == NEVER {
                    TTL_NEVER
                } else {
                    TTL_SAME_DOT
                }
            }
            Some(_) => TTL_OWN_DOT,
        };
        if let Some((_, entry)) = &self.entry {
            flags |= HAS_ENTRY;
            flags |= if entry.removed_sequence > 0 {
                REMOVED
            } else {
                0
            };
        }
        if self.key.len() > usize::from(u8::MAX) || !self.names.is_empty() {
            flags |= EXTENDED;
        }
        flags
    }

    fn size(&self, flags: u8) -> usize {
        let mut size = 2 + self.key.len() + self.value.map_or(0, |(_, _, value)| value.len());
        size += if flags & EXTENDED == 0 {
            1
        } else {
            EXTENSION_BYTES
        };
        size += if flags & TYPELESS == 0 { DOT_BYTES } else { 0 };
        size += if flags & VALUE_DOT != 0 { DOT_BYTES } else { 0 };
        size += if flags & TTL_MASK == TTL_OWN_DOT {
            DOT_BYTES
        } else {
            0
        };
        size += if flags & TTL_SAME_DOT != 0 { 8 } else { 0 };
        size += if flags & REMOVED != 0 {
            REMOVED_BYTES
        } else {
            0
        };
        size + if flags & HAS_ENTRY != 0 {
            ENTRY_BYTES
        } else {
            0
        }
    }

    /// Encodes the packed form into one allocation of exactly its size.
    pub(crate) fn pack(&self, store_flags: u8) -> Box<[u8]> {
        let flags = self.flags();
        let names = self.names.to_bytes(self.born.map_or(0, |(_, stamp)| stamp));
        let mut out = Vec::with_capacity(self.size(flags) + names.len());
        out.push(flags);
        out.push(store_flags);
        if let Some((dot, stamp)) = self.born {
            put_written(&mut out, dot, stamp);
        }
        if flags & VALUE_DOT != 0
            && let Some((dot, stamp, _)) = self.value
        {
            put_written(&mut out, dot, stamp);
        }
        if let Some((dot, stamp, deadline)) = self.ttl {
            if flags & TTL_MASK == TTL_OWN_DOT {
                put_written(&mut out, dot, stamp);
            }
            if flags & TTL_SAME_DOT != 0 {
                out.extend_from_slice(&deadline.to_le_bytes());
            }
        }
        if let Some((origin, entry)) = &self.entry {
            out.extend_from_slice(&origin.0.to_le_bytes());
            out.extend_from_slice(&entry.start.to_le_bytes());
            out.extend_from_slice(&entry.sequence.to_le_bytes());
            out.extend_from_slice(&number_bytes(entry.sum));
            out.extend_from_slice(&entry.stamp.to_le_bytes());
            if flags & REMOVED != 0 {
                out.extend_from_slice(&entry.removed_sequence.to_le_bytes());
                out.extend_from_slice(&number_bytes(entry.removed_sum));
                out.extend_from_slice(&entry.remover.origin.0.to_le_bytes());
                out.extend_from_slice(&entry.remover.sequence.to_le_bytes());
            }
        }
        if flags & EXTENDED == 0 {
            out.push(u8::try_from(self.key.len()).expect("a longer key sets EXTENDED"));
        } else {
            let length = u32::try_from(self.key.len()).expect("a key fits into a record");
            out.extend_from_slice(&length.to_le_bytes());
            out.push(u8::try_from(names.len()).expect("names are short"));
            out.extend_from_slice(&names);
        }
        out.extend_from_slice(self.key);
        if let Some((_, _, value)) = self.value {
            out.extend_from_slice(value);
        }
        out.into_boxed_slice()
    }

    /// Decodes the packed form.
    pub(crate) fn read(bytes: &'a [u8]) -> Self {
        let flags = bytes[0];
        let offsets = offsets(bytes);
        let born = (flags & TYPELESS == 0).then(|| written_at(bytes, 2));
        let value = (flags & HAS_VALUE != 0).then(|| {
            let at = if flags & VALUE_DOT == 0 {
                2
            } else {
                offsets.value
            };
            let (dot, stamp) = written_at(bytes, at);
            (dot, stamp, &bytes[offsets.key_end..])
        });
        let ttl = (flags & TTL_MASK != TTL_NONE).then(|| {
            let own = flags & TTL_MASK == TTL_OWN_DOT;
            let (dot, stamp) = written_at(bytes, if own { offsets.ttl } else { 2 });
            let timed = flags & TTL_SAME_DOT != 0;
            (
                dot,
                stamp,
                if timed {
                    u64_at(bytes, offsets.deadline)
                } else {
                    NEVER
                },
            )
        });
        let entry = (flags & HAS_ENTRY != 0).then(|| {
            let at = offsets.entry;
            let mut entry = Entry::new(
                u64_at(bytes, at + 4),
                u64_at(bytes, at + 12),
                number_at(bytes, at + 20),
                u64_at(bytes, at + 29),
            );
            if flags & REMOVED != 0 {
                let at = at + ENTRY_BYTES;
                entry.removed_sequence = u64_at(bytes, at);
                entry.removed_sum = number_at(bytes, at + 8);
                entry.remover = Dot {
                    origin: OriginIndex(u32_at(bytes, at + 17)),
                    sequence: u64_at(bytes, at + 21),
                };
            }
            (OriginIndex(u32_at(bytes, at)), entry)
        });
        Self {
            born,
            value,
            ttl,
            entry,
            names: Names::read(
                born.map_or(0, |(_, stamp)| stamp),
                &bytes[offsets.names..offsets.key],
            ),
            key: &bytes[offsets.key..offsets.key_end],
        }
    }

    /// Returns the string's cell.
    pub(crate) fn cell(&self) -> Cell<'a> {
        let value = self.value;
        let mut cell = value.map_or_else(Cell::default, |(dot, stamp, value)| {
            Cell::plain(dot, stamp, value)
        });
        cell.counts.extend(self.entry);
        cell
    }

    /// Returns the largest stamp of type and content.
    pub(crate) fn newest(&self) -> Stamp {
        let born = self.born.filter(|_| self.names.naming.role != Role::Absent);
        let born = born.map_or(0, |(_, stamp)| stamp);
        let value = self.value.map_or(0, |(_, stamp, _)| stamp);
        born.max(value)
            .max(self.entry.map_or(0, |(_, entry)| entry.stamp))
    }

    /// Returns the contribution that survives a removal with this context and without watermarks.
    fn entry_after(&self, context: Context<'_>) -> Option<(OriginIndex, Entry)> {
        self.entry
            .filter(|(origin, entry)| !entry.is_observed(*origin, context))
    }

    /// Whether the context covers every dot, and no contribution has to be kept.
    pub(super) fn is_covered(&self, context: Context<'_>) -> bool {
        self.entry_after(context).is_none()
            && self.born.is_none_or(|(dot, _)| context.covers(dot))
            && self.value.is_none_or(|(dot, _, _)| context.covers(dot))
            && self.ttl.is_none_or(|(dot, _, _)| context.covers(dot))
    }
}

#[inline]
pub(crate) fn key(bytes: &[u8]) -> &[u8] {
    let offsets = offsets(bytes);
    &bytes[offsets.key..offsets.key_end]
}

/// Whether the key has neither a type nor a contribution.
#[inline]
pub(crate) fn is_void(bytes: &[u8]) -> bool {
    bytes[0] & (TYPELESS | HAS_ENTRY) == TYPELESS
}

/// Whether the key has a type cell.
#[inline]
pub(crate) fn is_born(bytes: &[u8]) -> bool {
    bytes[0] & TYPELESS == 0
}

/// Whether the type or the TTL names generations.
#[inline]
pub(crate) fn is_named(bytes: &[u8]) -> bool {
    bytes[0] & EXTENDED != 0 && !names(bytes).is_empty()
}

#[inline]
fn names(bytes: &[u8]) -> &[u8] {
    let offsets = offsets(bytes);
    &bytes[offsets.names..offsets.key]
}

/// Returns the write of the type cell, or the absence.
#[inline]
pub(crate) fn type_write(bytes: &[u8]) -> Option<TypeDot> {
    let (dot, stamp) = is_born(bytes).then(|| written_at(bytes, 2))?;
    let names = if bytes[0] & EXTENDED == 0 {
        &[]
    } else {
        names(bytes)
    };
    Some(TypeDot {
        kind: Kind::String,
        dot,
        stamp,
        naming: Names::read(stamp, names).naming,
    })
}

/// Returns the deadline of the TTL cell, or 0 if there is none.
#[inline]
pub(crate) fn deadline(bytes: &[u8]) -> Stamp {
    match bytes[0] & TTL_MASK {
        TTL_NONE => 0,
        TTL_NEVER => NEVER,
        _ => u64_at(bytes, offsets(bytes).deadline),
    }
}

/// Returns the stamp of the TTL cell if it has its own dot, else 0.
pub(crate) fn ttl_stamp(bytes: &[u8]) -> Stamp {
    if bytes[0] & TTL_MASK == TTL_OWN_DOT {
        written_at(bytes, offsets(bytes).ttl).1
    } else {
        0
    }
}

/// Whether the string cell holds anything, visible or not.
#[inline]
pub(crate) fn holds_content(bytes: &[u8]) -> bool {
    bytes[0] & (HAS_VALUE | HAS_ENTRY) != 0
}

/// Whether the string has visible content, ignoring expiry.
#[inline]
pub(crate) fn has_content(bytes: &[u8]) -> bool {
    if bytes[0] & (HAS_VALUE | VALUE_DOT) == HAS_VALUE && u64_at(bytes, STAMP_AT) > 0 {
        return true;
    }
    Scalar::read(bytes).cell().is_visible(&NOTHING)
}

/// Whether the key is exactly the result of a `SET` without a deadline.
#[inline]
pub(crate) fn is_lasting_value(bytes: &[u8]) -> bool {
    bytes[0] & !EXTENDED == HAS_VALUE | TTL_NEVER && u64_at(bytes, STAMP_AT) > 0
}

/// Returns stamp and value of a plain string without a contribution. This is the fast path of `GET`.
#[inline]
pub(crate) fn plain_value(bytes: &[u8]) -> Option<(Stamp, &[u8])> {
    if bytes[0] & (HAS_VALUE | HAS_ENTRY | VALUE_DOT) != HAS_VALUE {
        return None;
    }
    let offsets = offsets(bytes);
    Some((u64_at(bytes, STAMP_AT), &bytes[offsets.key_end..]))
}

/// Returns the origin of the stored contribution.
#[inline]
pub(crate) fn contributor(bytes: &[u8]) -> Option<OriginIndex> {
    (bytes[0] & HAS_ENTRY != 0).then(|| OriginIndex(u32_at(bytes, offsets(bytes).entry)))
}

/// Whether a removal has taken any part of the stored contribution.
#[inline]
pub(crate) fn has_removed(bytes: &[u8]) -> bool {
    bytes[0] & REMOVED != 0
}

/// An integer that a single origin increments. This is the fast path of `INCR`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Counter<'a> {
    pub(crate) origin: OriginIndex,
    pub(crate) start: u64,
    pub(crate) sum: i64,
    /// The value that the contribution is added to.
    pub(crate) base: Option<&'a [u8]>,
}

/// Returns the counter, if the key has an integer contribution from which nothing was removed.
#[inline]
pub(crate) fn counter(bytes: &[u8]) -> Option<Counter<'_>> {
    if bytes[0] & (HAS_ENTRY | REMOVED) != HAS_ENTRY {
        return None;
    }
    let offset = offsets(bytes);
    let Number::Int(sum) = number_at(bytes, offset.entry + 20) else {
        return None;
    };
    Some(Counter {
        origin: OriginIndex(u32_at(bytes, offset.entry)),
        start: u64_at(bytes, offset.entry + 4),
        sum,
        base: (bytes[0] & HAS_VALUE != 0).then(|| &bytes[offset.key_end..]),
    })
}
