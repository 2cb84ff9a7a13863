//! The cells that concern a key as a whole: its type and its TTL.

pub(super) mod encode;

use crate::codec::{DecodeError, Reader};
use crate::effect::{CellId, Kind};
use crate::end::End;
use crate::generation::{Naming, Role, Span};
use crate::origin::Dot;
use crate::stamp::Stamp;

/// One live write of a type cell, or an absence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TypeDot {
    pub(crate) kind: Kind,
    pub(crate) dot: Dot,
    /// Its generation, or the stamp of its record if it names none.
    pub(crate) stamp: Stamp,
    pub(crate) naming: Naming,
}

impl TypeDot {
    /// Reads the write of a record. Returns `None` for another cell, or an invalid value.
    #[inline]
    pub(crate) fn new(cell: &CellId<'_>, value: &[u8], (dot, stamp): (Dot, Stamp)) -> Option<Self> {
        let (stamp, naming) = Naming::of_value(value, stamp)?;
        let kind = match (cell, naming.role) {
            (CellId::Absence, Role::Absent) => Kind::String,
            (CellId::Type(kind), Role::Unnamed | Role::Parts | Role::Whole) => *kind,
            _ => return None,
        };
        Some(Self {
            kind,
            dot,
            stamp,
            naming,
        })
    }

    #[inline]
    pub(crate) fn is_absence(&self) -> bool {
        self.naming.role == Role::Absent
    }

    pub(crate) fn cell(&self) -> CellId<'static> {
        if self.is_absence() {
            CellId::Absence
        } else {
            CellId::Type(self.kind)
        }
    }

    /// Returns the generation, if the elements of this type in the same record take it as their stamp.
    #[inline]
    pub(crate) fn stamp_of_elements(&self, kind: Kind) -> Option<Stamp> {
        (self.naming.dates_elements && kind.owner() == self.kind).then_some(self.stamp)
    }

    /// Returns the generations whose TTLs apply.
    #[inline]
    pub(crate) fn span(&self) -> Span {
        self.naming.span.union(Span::of(self.stamp))
    }

    /// Returns the sequence at which its origin created the key, or 0 if another has.
    #[inline]
    pub(crate) fn created(&self) -> u64 {
        if self.naming.is_named() {
            self.naming.created.min(self.dot.sequence)
        } else {
            self.dot.sequence
        }
    }

    /// Whether a TTL applies to it. The range of a replacement that keeps its TTL also includes those of its rivals.
    #[inline]
    pub(crate) fn is_named_by(&self, ttl: &TtlDot) -> bool {
        let span = self.span();
        let is_of_rival = self.naming.role == Role::Whole
            && span.first < ttl.span.first
            && ttl.span.last < self.stamp;
        ttl.applies_to(span) && !is_of_rival
    }

    /// Whether this TTL alone tells when a key with only this type expires. The compact forms hold no other keys.
    #[inline]
    pub(crate) fn expires_by(&self, ttl: Option<&TtlDot>) -> bool {
        let Naming {
            deadline, written, ..
        } = self.naming;
        ttl.map_or(deadline == 0 || self.is_absence(), |ttl| {
            !self.is_absence() && self.is_named_by(ttl) && deadline.min(written) <= ttl.deadline
        })
    }
}

/// One live write of the TTL cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TtlDot {
    pub(crate) dot: Dot,
    /// The record's stamp, or that of the newest content it had observed, whichever is later.
    pub(crate) stamp: Stamp,
    pub(crate) deadline: Stamp,
    /// The generations that its writer had observed. If it names none, it applies to all.
    pub(crate) span: Span,
}

impl TtlDot {
    /// Reads the write of a record. A deadline before the stamp of the record is raised to that stamp.
    #[inline]
    pub(crate) fn new(value: &[u8], (dot, stamp): (Dot, Stamp)) -> Option<Self> {
        let (end, span) = End::decode_with_span(value)?;
        Some(Self {
            dot,
            stamp: stamp.max(end.seen),
            deadline: end.deadline.max(stamp),
            span,
        })
    }

    #[inline]
    pub(crate) fn applies_to(&self, generations: Span) -> bool {
        self.span.is_none() || self.span.meets(generations)
    }
}

/// What the compact forms store about generations, for their one type and their one TTL.
///
/// ```text
/// naming | 0 (the TTL names no generation), 1 (it names those of the type), or 2 and its own
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Names {
    pub(crate) naming: Naming,
    pub(crate) ttl: Span,
}

impl Names {
    pub(crate) fn of(born: Option<&TypeDot>, ttl: Option<&TtlDot>) -> Self {
        Self {
            naming: born.map_or_default(|it| it.naming),
            ttl: ttl.map_or_default(|it| it.span),
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        !self.naming.is_named() && self.ttl.is_none()
    }

    /// Appends the encoded form, for a type with this stamp.
    pub(crate) fn encode(&self, stamp: Stamp, out: &mut Vec<u8>) {
        self.naming.encode(out);
        if self.ttl.is_none() {
            out.push(0);
        } else if self.ttl == self.naming.span.union(Span::of(stamp)) {
            out.push(1);
        } else {
            out.push(2);
            self.ttl.encode(out);
        }
    }

    pub(crate) fn decode(stamp: Stamp, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let naming = Naming::decode(reader)?;
        let ttl = match reader.byte("generations of a TTL")? {
            0 => Span::NONE,
            1 => naming.span.union(Span::of(stamp)),
            2 => Span::decode(reader)?,
            _ => return Err(reader.error("generations of a TTL")),
        };
        Ok(Self { naming, ttl })
    }

    /// Reads the names of a compact form in memory, which has no bytes for empty ones.
    #[inline]
    pub(crate) fn read(stamp: Stamp, bytes: &[u8]) -> Self {
        if bytes.is_empty() {
            return Self::default();
        }
        Self::decode(stamp, &mut Reader::new(bytes)).expect("the names were encoded here")
    }

    /// Returns the bytes for [`read`](Self::read).
    #[inline]
    pub(crate) fn to_bytes(self, stamp: Stamp) -> Vec<u8> {
        if self.is_empty() {
            return Vec::new();
        }
        let mut bytes = Vec::with_capacity(32);
        self.encode(stamp, &mut bytes);
        bytes
    }
}
