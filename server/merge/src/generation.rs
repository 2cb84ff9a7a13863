//! Generations: the lives of a key (merge-model.md, rule 24).
//!
//! A generation is a stamp of a kind that no record has, so it is both a name and a rank:
//!
//! ```text
//! milliseconds: 48 | 1 | counter: 7 | server id: 8
//! ```

use crate::codec::{DecodeError, Reader, put_varint};
use crate::stamp::{GENERATION_BIT, Stamp, ms_of, stamp_of_ms};
use tandem_proto::ServerId;

const SERVER_BITS: u64 = 0xff;

/// Returns the first generation of a server that is neither before the millisecond of `now`, nor up to `above`.
#[inline]
pub(crate) fn generation_after(above: Stamp, now: Stamp, server_id: ServerId) -> Stamp {
    let least = stamp_of_ms(ms_of(now)).max((above | SERVER_BITS) + 1);
    let first_of_ms = stamp_of_ms(ms_of(least)) | GENERATION_BIT;
    least.max(first_of_ms) | (u64::from(server_id.0) & SERVER_BITS)
}

/// A range of generations, inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Span {
    pub(crate) first: Stamp,
    pub(crate) last: Stamp,
}

impl Span {
    /// No generation.
    pub(crate) const NONE: Self = Self { first: 0, last: 0 };
    pub(crate) const BYTES: usize = 2 * size_of::<Stamp>();

    #[inline]
    pub(crate) fn of(generation: Stamp) -> Self {
        Self {
            first: generation,
            last: generation,
        }
    }

    /// Returns all generations up to a time.
    pub(crate) fn up_to(last: Stamp) -> Self {
        Self { first: 1, last }
    }

    #[inline]
    pub(crate) fn is_none(self) -> bool {
        self.last == 0
    }

    #[inline]
    pub(crate) fn meets(self, other: Self) -> bool {
        !self.is_none() && self.first <= other.last && other.first <= self.last
    }

    /// Returns the smallest range that includes both.
    #[must_use]
    pub(crate) fn union(self, other: Self) -> Self {
        match (self.is_none(), other.is_none()) {
            (true, _) => other,
            (_, true) => self,
            _ => Self {
                first: self.first.min(other.first),
                last: self.last.max(other.last),
            },
        }
    }

    pub(crate) fn encode(self, out: &mut impl Extend<u8>) {
        out.extend(self.first.to_le_bytes());
        out.extend(self.last.to_le_bytes());
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            first: reader.fixed64("first generation")?,
            last: reader.fixed64("last generation")?,
        })
    }
}

/// What a write of the type cell says about its generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Role {
    /// Nothing: its writer expected no concurrent write, or shared the data with release 0.3.0.
    #[default]
    Unnamed,
    /// A change to a part has created the key.
    Parts,
    /// A command has replaced the whole key.
    Whole,
    /// The key was removed. Such a write is an *absence*, and no type.
    Absent,
}

/// The facts that a write of the type cell has beside its dot and its generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Naming {
    pub(crate) role: Role,
    /// Whether the elements of its record have the generation as their stamp, and so lose with it.
    pub(crate) dates_elements: bool,
    /// The generations whose TTLs apply, if they are more than its own. For an absence, those that had expired.
    pub(crate) span: Span,
    /// The deadline that its writer had observed, or 0.
    pub(crate) deadline: Stamp,
    /// The stamp of its record, if it has a deadline.
    pub(crate) written: Stamp,
    /// The sequence at which the same origin created the key: 0 if it has not, and [`Self::NEW`] for this record.
    pub(crate) created: u64,
}

const ROLE_MASK: u8 = 3;
const DATES: u8 = 4;
const HAS_SPAN: u8 = 8;
const HAS_DEADLINE: u8 = 16;
const IS_NEW: u8 = 32;
const HAS_CREATION: u8 = 64;

impl Naming {
    pub(crate) const NEW: u64 = u64::MAX;

    /// The naming of a record that replaces the key.
    pub(crate) const WHOLE: Self = Self {
        role: Role::Whole,
        dates_elements: true,
        span: Span::NONE,
        deadline: 0,
        written: 0,
        created: Self::NEW,
    };

    #[inline]
    pub(crate) fn is_named(&self) -> bool {
        self.role != Role::Unnamed
    }

    /// Appends the encoded form, which takes one byte for a new key.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let has_creation = !matches!(self.created, 0 | Self::NEW);
        out.push(
            self.role as u8
                | flag(self.dates_elements, DATES)
                | flag(!self.span.is_none(), HAS_SPAN)
                | flag(self.deadline != 0, HAS_DEADLINE)
                | flag(self.created == Self::NEW, IS_NEW)
                | flag(has_creation, HAS_CREATION),
        );
        if !self.span.is_none() {
            self.span.encode(out);
        }
        if self.deadline != 0 {
            put_varint(out, self.deadline.wrapping_sub(self.written));
            out.extend_from_slice(&self.written.to_le_bytes());
        }
        if has_creation {
            put_varint(out, self.created);
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let flags = reader.byte("flags of a generation")?;
        if flags >= 2 * HAS_CREATION {
            return Err(reader.error("flags of a generation"));
        }
        let roles = [Role::Unnamed, Role::Parts, Role::Whole, Role::Absent];
        let mut naming = Self {
            role: roles[usize::from(flags & ROLE_MASK)],
            dates_elements: flags & DATES != 0,
            created: if flags & IS_NEW == 0 { 0 } else { Self::NEW },
            ..Self::default()
        };
        if flags & HAS_SPAN != 0 {
            naming.span = Span::decode(reader)?;
        }
        if flags & HAS_DEADLINE != 0 {
            let remaining = reader.varint("observed deadline")?;
            let written = reader.fixed64("time of a write")?;
            naming.deadline = written.wrapping_add(remaining);
            naming.written = if naming.deadline == 0 { 0 } else { written };
        }
        if flags & HAS_CREATION != 0 {
            naming.created = reader.varint("creation")?;
        }
        Ok(naming)
    }

    /// Returns the value of a type cell in a record: the generation, and this.
    pub(crate) fn to_value(self, generation: Stamp) -> Vec<u8> {
        let mut value = Vec::with_capacity(32);
        value.extend_from_slice(&generation.to_le_bytes());
        self.encode(&mut value);
        value
    }

    /// Reads the value of a type cell in a record with this stamp, which stands for an unnamed generation.
    #[inline]
    pub(crate) fn of_value(value: &[u8], stamp: Stamp) -> Option<(Stamp, Self)> {
        if value.is_empty() {
            return Some((stamp, Self::default()));
        }
        let mut reader = Reader::new(value);
        let generation = reader.fixed64("generation").ok()?;
        let mut naming = Self::decode(&mut reader).ok()?;
        if naming.deadline != 0 {
            // The record can be stamped later than its writer read the clock, and must not outlive the deadline.
            naming.written = naming.written.max(stamp);
            naming.deadline = naming.deadline.max(stamp);
        }
        let is_valid = generation > 0 && naming.is_named() && reader.is_empty();
        is_valid.then_some((generation, naming))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stamp::is_generation;

    #[test]
    fn a_generation_names_its_server_and_exceeds_what_it_has_to() {
        let now = stamp_of_ms(1_000) + 7;
        let mut last = 0;
        for _ in 0..300 {
            let next = generation_after(last, now, ServerId(258));
            assert!(next > last.max(now) && is_generation(next));
            assert_eq!(next & SERVER_BITS, 2);
            last = next;
        }
        assert_eq!(ms_of(last), 1_002);
    }
}
