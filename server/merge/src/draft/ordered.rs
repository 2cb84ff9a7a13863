//! The elements of one type of a key, in one of four orders:
//!
//! ```text
//! by hash      a fixed hash of the name: for scan cursors and random choice
//! by score     then by member: a sorted set as clients see it
//! by position  a list as clients see it
//! by name      a stream
//! ```
//! Ranges by score or name, ranks, cursors and random choices are all built on [`Elements`].

use super::Draft;
use crate::collection::order::{Order, Target};
use crate::collection::rows::Rows;
use crate::effect::Kind;
use crate::object::{Object, Table};
use crate::origin::{Dot, Origin, OriginIndex, Origins};
use crate::position::Side;
use crate::stamp::Stamp;
use std::borrow::Cow;
use std::ops::Range;
use tandem_proto::{Epoch, ServerId};

/// Names the origins that wrote the elements of a draft.
#[derive(Debug, Clone, Copy, Default)]
pub struct Authors<'a> {
    origins: Option<&'a Origins>,
    own: Option<OriginIndex>,
}

impl Authors<'_> {
    /// Returns the origin of a write, or one of all zeros if it is unknown.
    fn of(self, dot: Dot) -> Origin {
        // The pending writes of the draft have no dot yet.
        let index = (dot.sequence > 0).then_some(dot.origin).or(self.own);
        let known = index.and_then(|index| self.origins?.origin(index));
        known.unwrap_or(Origin {
            server_id: ServerId::NONE,
            epoch: Epoch::NONE,
            incarnation: 0,
        })
    }
}

/// An ordered view of the elements of one type of a key. A lookup by index or by name takes logarithmic time.
#[derive(Debug)]
pub struct Elements<'a> {
    table: Cow<'a, Table>,
    order: Order<'a>,
}

impl<'a> Elements<'a> {
    /// Returns the visible elements of an object of this type, in the order in which clients see them.
    pub fn of(object: &'a Object, kind: Kind, now: Stamp, origins: &'a Origins) -> Self {
        let table = object.view(kind, now, origins);
        let order = if kind == Kind::Zset {
            Order::Score
        } else {
            Order::of(kind, origins)
        };
        Self { table, order }
    }

    /// Returns the value of an element. Must not be used in the order by score.
    pub fn value(&self, name: &[u8]) -> Option<&[u8]> {
        self.rows().value(&Target::new(self.order, name, &[]))
    }

    /// Like [`Self::value`], but returns all concurrent writes with their authors, beginning with the visible one.
    pub fn concurrent_writes(&self, name: &[u8], authors: Authors<'_>) -> Vec<(Origin, &[u8])> {
        let Some(row) = self.rows().find(&Target::new(self.order, name, &[])) else {
            return Vec::new();
        };
        let cell = row.cell();
        let writes = cell.dots.iter().map(|one| (authors.of(one.dot), one.value));
        let mut writes: Vec<_> = writes.collect();
        writes.sort_unstable_by_key(|(author, value)| (*value != row.value, *author));
        writes
    }

    /// Returns the number of elements before a name, which need not exist. Must not be used in the order by score.
    pub fn count_before(&self, name: &[u8]) -> usize {
        let (Ok(count) | Err(count)) = self.rows().rank(&Target::new(self.order, name, &[]));
        count
    }

    fn rows(&self) -> &Rows {
        match self.order {
            Order::Hash | Order::Position(_) | Order::Name => self.table.shown(),
            Order::Score => self.table.by_score(),
        }
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.table.shown().len()
    }

    /// Whether there are no elements.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the name and value at an index.
    pub fn at(&self, index: usize) -> Option<(&[u8], &[u8])> {
        self.rows().at(index)
    }

    /// Returns the index of an element.
    pub fn rank(&self, name: &[u8]) -> Option<usize> {
        let value = match self.order {
            Order::Score => self.table.shown().value(&Target::named(name))?,
            Order::Hash | Order::Position(_) | Order::Name => &[],
        };
        let target = Target::new(self.order, name, value);
        self.rows().rank(&target).ok()
    }

    /// Like [`slice::partition_point`], with a predicate on name and value.
    pub fn partition_point(&self, mut before: impl FnMut(&[u8], &[u8]) -> bool) -> usize {
        let rows = self.rows();
        rows.partition_point(|row| before(row.name, row.value))
    }

    /// Calls `each` with the values, beginning on one side, until it returns false. Unlike [`Self::range`], this does
    /// not load the collection into memory.
    pub fn visit(&self, from: Side, mut each: impl FnMut(&[u8]) -> bool) {
        self.rows()
            .visit(0..usize::MAX, from, &mut |row| each(row.value));
    }

    /// Like [`Self::visit`], for the names and values in a range of indexes.
    pub fn visit_range(&self, range: Range<usize>, mut each: impl FnMut(&[u8], &[u8])) {
        self.rows().visit(range, Side::Left, &mut |row| {
            each(row.name, row.value);
            true
        });
    }

    /// Iterates over a range of indexes, clamped to the length.
    #[inline]
    pub fn range(
        &self,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> + ExactSizeIterator {
        self.rows().pairs(range)
    }
}

impl Draft<'_> {
    /// Returns the elements of a key ordered by [`name_hash`](crate::name_hash); empty if the key has another type.
    pub fn by_hash(&self, key: &[u8], kind: Kind) -> Elements<'_> {
        let table = self.view(key, kind);
        Elements {
            table,
            order: Order::Hash,
        }
    }

    /// Returns a cheaper substitute for [`by_hash`](Self::by_hash), if the key is a hash with many expired fields. It
    /// has all visible names, and up to twice as many others. Only [`element`](Self::element) has the values.
    pub fn candidates(&self, key: &[u8], kind: Kind) -> Option<Elements<'_>> {
        if kind != Kind::Hash || self.keys.contains(key) {
            return None;
        }
        let table = self.base(key)?.candidates(kind, self.now, self.origins)?;
        Some(Elements {
            table,
            order: Order::Hash,
        })
    }

    /// Returns the members of a sorted set ordered by score and name; empty if the key has another type.
    pub fn by_score(&self, key: &[u8]) -> Elements<'_> {
        let table = self.view(key, Kind::Zset);
        Elements {
            table,
            order: Order::Score,
        }
    }

    /// Returns the elements of a list from head to tail; empty if the key has another type. Their names are their
    /// positions, which clients never see.
    pub fn by_position(&self, key: &[u8]) -> Elements<'_> {
        let table = self.view(key, Kind::List);
        Elements {
            table,
            order: Order::Position(self.origins),
        }
    }

    /// Returns the values of all concurrent writes to an element, as they were before this draft.
    pub fn stored_values(
        &self,
        key: &[u8],
        kind: Kind,
        name: &[u8],
    ) -> impl Iterator<Item = &[u8]> {
        let cell = self
            .base(key)
            .map(|base| base.cell(kind, name, self.origins));
        cell.unwrap_or_default()
            .dots
            .into_iter()
            .map(|one| one.value)
    }

    /// Returns the table for [`Elements::concurrent_writes`].
    pub fn authors(&self) -> Authors<'_> {
        Authors {
            origins: Some(self.origins),
            own: self.own,
        }
    }

    /// Returns the elements of a type that is sorted by name; empty if the key has another type.
    pub fn by_name(&self, key: &[u8], kind: Kind) -> Elements<'_> {
        let table = self.view(key, kind);
        Elements {
            table,
            order: Order::Name,
        }
    }

    /// Returns the elements of a key as the transaction sees them.
    fn view(&self, key: &[u8], kind: Kind) -> Cow<'_, Table> {
        if self.kind(key) != Some(kind) {
            return Cow::Owned(Table::new(kind));
        }
        match (self.keys.get(key), self.base(key)) {
            (Some(pending), _) => Cow::Borrowed(pending.view(kind, self.origins)),
            (None, Some(base)) => base.view(kind, self.now, self.origins),
            (None, None) => Cow::Owned(Table::new(kind)),
        }
    }
}
