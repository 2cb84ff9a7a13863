//! Origins, dots and the table that gives each origin a small local number.
//!
//! An [`Origin`] is one writer's one life and means the same everywhere. An [`OriginIndex`] means
//! something only together with the [`Origins`] table of one database of one instance (or of one
//! log segment or link, which carry their own tables).

use crate::codec::{DecodeError, Reader, put_varint};
use std::collections::BTreeMap;

/// One writer's one life: (server id, epoch, incarnation). Orders in that sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin {
    /// The group.
    pub server_id: u32,
    /// The group's epoch when this life began.
    pub epoch: u64,
    /// Random bits that make the life unique.
    pub incarnation: u64,
}

impl Origin {
    /// Appends the encoded form.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(self.server_id));
        put_varint(out, self.epoch);
        out.extend_from_slice(&self.incarnation.to_le_bytes());
    }

    /// Reads the encoded form.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            server_id: reader.varint32("server id")?,
            epoch: reader.varint("epoch")?,
            incarnation: reader.fixed64("incarnation")?,
        })
    }
}

/// Most origins of one database that a decoder accepts.
pub const ORIGINS_MAX: usize = 1 << 20;

/// Local number of an origin: its place in an [`Origins`] table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OriginIndex(pub u32);

impl OriginIndex {
    /// As a place in a vector.
    #[inline]
    pub fn at(self) -> usize {
        self.0 as usize
    }
}

/// Names one write for ever: the `sequence`-th of an origin in its database. Sequences begin at 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The writer of the record.
    pub origin: OriginIndex,
    /// The number of the record within its origin.
    pub sequence: u64,
}

/// Appends a dot.
#[inline]
pub(crate) fn put_dot(out: &mut Vec<u8>, dot: Dot) {
    put_varint(out, u64::from(dot.origin.0));
    put_varint(out, dot.sequence);
}

/// Reads a dot whose origin is in a table of this length.
pub(crate) fn take_dot(reader: &mut Reader<'_>, origins: usize) -> Result<Dot, DecodeError> {
    let origin = OriginIndex(reader.varint32("origin")?);
    if origin.at() >= origins {
        return Err(reader.error("origin in the table"));
    }
    Ok(Dot {
        origin,
        sequence: reader.varint("sequence")?,
    })
}

/// A set of origins of one table, in one word: exact for the first 63, one bit for all others. May
/// say that it has an origin which it has not, never the reverse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct OriginSet(pub u64);

impl OriginSet {
    /// The set of every origin, also of those that are not known yet.
    pub const ALL: Self = Self(u64::MAX);

    /// The set of one origin.
    #[inline]
    pub fn of(index: OriginIndex) -> Self {
        Self(1 << index.0.min(63))
    }

    /// Adds another set.
    #[inline]
    pub fn join(&mut self, other: Self) {
        self.0 |= other.0;
    }

    /// Whether an origin may be in both.
    #[inline]
    pub fn meets(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Whether no origin is in it.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}

/// The origins one database knows; indexes are given in order of arrival and never change.
#[derive(Debug, Clone, Default)]
pub struct Origins {
    list: Vec<Origin>,
    index: BTreeMap<Origin, OriginIndex>,
    /// By index: see [`is_complete`](Self::is_complete). May be shorter than the list.
    complete: Vec<bool>,
    /// All others.
    growing: OriginSet,
}

impl PartialEq for Origins {
    /// Completeness of lives is local knowledge and is not compared.
    fn eq(&self, other: &Self) -> bool {
        self.list == other.list
    }
}

impl Eq for Origins {}

impl Origins {
    /// The index of `origin`, given now if it is new.
    pub fn intern(&mut self, origin: Origin) -> OriginIndex {
        if let Some(index) = self.index.get(&origin) {
            return *index;
        }
        let index = OriginIndex(self.list.len() as u32);
        self.list.push(origin);
        self.index.insert(origin, index);
        self.growing.join(OriginSet::of(index));
        index
    }

    /// Whether a life can add nothing to a counter here that this instance would have to set off
    /// against an earlier removal: its own present life, which sees its own state, and lives that are
    /// over (MODEL.md, rules 9 and 10).
    #[inline]
    pub fn is_complete(&self, index: OriginIndex) -> bool {
        self.complete.get(index.at()).copied().unwrap_or(false)
    }

    /// The lives that are not complete.
    #[inline]
    pub fn growing(&self) -> OriginSet {
        self.growing
    }

    /// Notes which lives are complete, by index. Returns whether that changes anything.
    pub(crate) fn set_complete(&mut self, complete: Vec<bool>) -> bool {
        if complete == self.complete {
            return false;
        }
        self.complete = complete;
        self.growing = OriginSet::default();
        for (index, _) in self.list.iter().enumerate() {
            let index = OriginIndex(index as u32);
            if !self.is_complete(index) {
                self.growing.join(OriginSet::of(index));
            }
        }
        true
    }

    /// The index of `origin` if it is known.
    pub fn get(&self, origin: &Origin) -> Option<OriginIndex> {
        self.index.get(origin).copied()
    }

    /// The origin behind an index of this table.
    #[inline]
    pub fn origin(&self, index: OriginIndex) -> Option<Origin> {
        self.list.get(index.at()).copied()
    }

    /// The same, or zeros, which name no writer, for an index that is not of this table.
    pub(crate) fn named(&self, index: OriginIndex) -> Origin {
        self.origin(index).unwrap_or(Origin {
            server_id: 0,
            epoch: 0,
            incarnation: 0,
        })
    }

    /// How many origins are known.
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Whether none is known.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// All, in order of index.
    pub fn iter(&self) -> impl Iterator<Item = (OriginIndex, Origin)> + '_ {
        self.list
            .iter()
            .enumerate()
            .map(|(at, origin)| (OriginIndex(at as u32), *origin))
    }

    /// Appends the encoded table.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.list.len() as u64);
        for origin in &self.list {
            origin.encode(out);
        }
    }

    /// Reads an encoded table.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let count = reader.varint("origin count")?;
        if count > ORIGINS_MAX as u64 {
            return Err(reader.error("origin count within bounds"));
        }
        let mut origins = Self::default();
        for _ in 0..count {
            origins.intern(Origin::decode(reader)?);
        }
        if origins.len() as u64 != count {
            return Err(reader.error("origin table without repetition"));
        }
        Ok(origins)
    }
}
