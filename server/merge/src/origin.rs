//! Origins, dots, and the table that gives each origin a small local index.
//!
//! An [`Origin`] identifies one term of one writer, and means the same everywhere. An [`OriginIndex`] is valid only
//! with one [`Origins`] table: that of a database at one instance, of a log segment, or of a link.

use crate::codec::{DecodeError, Reader, put_varint};
use std::collections::{BTreeMap, BTreeSet};

pub use tandem_proto::{Epoch, ServerId};

/// One term of one writer. Origins sort by server id, then epoch, then incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin {
    /// Server id of the writer's group.
    pub server_id: ServerId,
    /// The group's epoch when this origin began.
    pub epoch: Epoch,
    /// Random bits that make the origin unique (rule 8).
    pub incarnation: u64,
}

impl Origin {
    /// Appends the encoded form.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(self.server_id.0));
        put_varint(out, self.epoch.0);
        out.extend_from_slice(&self.incarnation.to_le_bytes());
    }

    /// Reads the encoded form.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            server_id: ServerId(reader.varint32("server id")?),
            epoch: Epoch(reader.varint("epoch")?),
            incarnation: reader.fixed64("incarnation")?,
        })
    }
}

/// Maximum number of origins of one database that a decoder accepts.
pub const ORIGINS_MAX: usize = 1 << 20;

/// Index of an origin in an [`Origins`] table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OriginIndex(pub u32);

impl OriginIndex {
    /// Returns the index as a `usize`.
    #[inline]
    pub fn at(self) -> usize {
        self.0 as usize
    }
}

/// Permanent identifier of one record within a database. Sequences begin at 1.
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

/// An approximate set of origin indexes in one word: exact for the first 63, with one bit for all others. It has false
/// positives, but no false negatives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct OriginSet(pub u64);

impl OriginSet {
    /// The set of all origins, including future ones.
    pub const ALL: Self = Self(u64::MAX);

    /// Returns the set of one origin.
    #[inline]
    pub fn of(index: OriginIndex) -> Self {
        Self(1 << index.0.min(63))
    }

    /// Adds another set.
    #[inline]
    pub fn join(&mut self, other: Self) {
        self.0 |= other.0;
    }

    /// Whether the sets may intersect.
    #[inline]
    pub fn meets(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Whether the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}

/// A local origin that has received all records of its group. It owns the strings of the group's earlier origins
/// (merge-model.md, rule 18).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heir {
    /// The local origin.
    pub origin: Origin,
    /// Server ids of the groups that write to the database.
    pub members: BTreeSet<ServerId>,
    /// Whether the data set was shared with other groups when the members were listed.
    pub is_shared: bool,
    /// Whether it also owns the strings without a value of any member. True in at most one group.
    pub is_first: bool,
}

/// The origins that one database knows. Indexes are assigned in order of arrival and never change.
#[derive(Debug, Clone, Default)]
pub struct Origins {
    list: Vec<Origin>,
    index: BTreeMap<Origin, OriginIndex>,
    /// By index: see [`is_complete`](Self::is_complete). May be shorter than the list.
    complete: Vec<bool>,
    /// The origins that are not complete.
    growing: OriginSet,
    heir: Option<Box<Heir>>,
    admits_generations: bool,
}

impl PartialEq for Origins {
    /// Ignores all but the origins, because the rest is local knowledge.
    fn eq(&self, other: &Self) -> bool {
        self.list == other.list
    }
}

impl Eq for Origins {}

impl Origins {
    /// Returns the index of `origin`, assigning the next one if it is new.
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

    /// Whether no increment of this origin can arrive that is concurrent with a removal applied here, so that removals
    /// need no watermark for it. This holds for the local origin, which observes the local state, and for origins that
    /// are over (merge-model.md, rules 9 and 10).
    #[inline]
    pub fn is_complete(&self, index: OriginIndex) -> bool {
        self.complete.get(index.at()).copied().unwrap_or(false)
    }

    /// Whether all origins have the same server id.
    pub fn has_one_group(&self) -> bool {
        let mut groups = self.index.keys().map(|origin| origin.server_id);
        let first = groups.next();
        groups.next_back().is_none_or(|last| Some(last) == first)
    }

    /// Returns the origins that are not complete.
    #[inline]
    pub fn growing(&self) -> OriginSet {
        self.growing
    }

    /// Sets which origins are complete, by index. Returns whether that has changed.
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

    /// Returns the last local origin that became the heir of its group.
    pub fn heir(&self) -> Option<&Heir> {
        self.heir.as_deref()
    }

    /// Sets the heir. Returns whether it has changed.
    pub fn set_heir(&mut self, heir: Heir) -> bool {
        let has_changed = self.heir() != Some(&heir);
        self.heir = Some(Box::new(heir));
        has_changed
    }

    /// Whether all instances can read records that name generations (rule 24).
    #[inline]
    pub fn admits_generations(&self) -> bool {
        self.admits_generations
    }

    /// Notes that all instances can read records that name generations.
    pub fn admit_generations(&mut self) {
        self.admits_generations = true;
    }

    /// Returns the index of `origin` if it is known.
    pub fn get(&self, origin: &Origin) -> Option<OriginIndex> {
        self.index.get(origin).copied()
    }

    /// Returns the origin at an index.
    #[inline]
    pub fn origin(&self, index: OriginIndex) -> Option<Origin> {
        self.list.get(index.at()).copied()
    }

    /// Returns the origin at an index, or an origin of all zeros if the index is out of range.
    pub(crate) fn named(&self, index: OriginIndex) -> Origin {
        self.origin(index).unwrap_or(Origin {
            server_id: ServerId::NONE,
            epoch: Epoch::NONE,
            incarnation: 0,
        })
    }

    /// Returns the number of origins.
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Whether the table is empty.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Iterates over the origins in order of index.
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
