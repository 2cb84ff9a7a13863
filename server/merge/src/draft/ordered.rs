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
use super::amendments::{Amended, Amendments, Source};
use super::pending::Pending;
use crate::cell::written::UNWRITTEN;
use crate::collection::order::{Order, Target, ascending};
use crate::collection::rows::Rows;
use crate::effect::Kind;
use crate::object::{Object, Table};
use crate::origin::{Dot, Origin, OriginIndex, Origins};
use crate::position::Side;
use crate::stamp::Stamp;
use std::borrow::Cow;
use std::ops::Range;
use tandem_proto::{Epoch, ServerId};

/// Number of writes that the ordered reads of one key may place among its stored elements, over all reads. After that,
/// a changed copy is cheaper, because it serves all further reads.
const AMENDMENTS_MAX: usize = 12;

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
    /// The pending writes that `table` lacks.
    amendments: Option<Amendments<'a>>,
}

impl<'a> Elements<'a> {
    /// Returns the visible elements of an object of this type, in the order in which clients see them.
    pub fn of(object: &'a Object, kind: Kind, now: Stamp, origins: &'a Origins) -> Self {
        let order = if kind == Kind::Zset {
            Order::Score
        } else {
            Order::of(kind, origins)
        };
        Self::new(object.view(kind, now, origins), order)
    }

    #[inline]
    fn new(table: Cow<'a, Table>, order: Order<'a>) -> Self {
        Self {
            table,
            order,
            amendments: None,
        }
    }

    /// Returns the index and the value of an element that is among the amendments.
    fn written(&self, name: &[u8]) -> Option<(usize, &[u8])> {
        self.amendments.as_ref()?.written(name)
    }

    /// Whether the amendments remove or overwrite an element of the table.
    fn hides(&self, name: &[u8]) -> bool {
        self.amendments
            .as_ref()
            .is_some_and(|amendments| amendments.hides(name))
    }

    /// Returns the value of an element. Must not be used in the order by score.
    pub fn value(&self, name: &[u8]) -> Option<&[u8]> {
        match self.written(name) {
            Some((_, value)) => Some(value),
            None if self.hides(name) => None,
            None => self.rows().value(&Target::new(self.order, name, &[])),
        }
    }

    /// Like [`Self::value`], but returns all concurrent writes with their authors, beginning with the visible one.
    pub fn concurrent_writes(&self, name: &[u8], authors: Authors<'_>) -> Vec<(Origin, &[u8])> {
        if let Some((_, value)) = self.written(name) {
            return vec![(authors.of(UNWRITTEN.0), value)];
        }
        if self.hides(name) {
            return Vec::new();
        }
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
        let target = Target::new(self.order, name, &[]);
        let (Ok(rank) | Err(rank)) = self.rows().rank(&target);
        self.index_of(&target, rank)
    }

    /// Returns the index of a target that has `rank` elements of the table before it.
    fn index_of(&self, target: &Target<'_>, rank: usize) -> usize {
        let amendments = self.amendments.as_ref();
        amendments.map_or(rank, |amendments| amendments.count_before(target, rank))
    }

    fn rows(&self) -> &Rows {
        match self.order {
            Order::Hash | Order::Position(_) | Order::Name => self.table.shown(),
            Order::Score => self.table.by_score(),
        }
    }

    /// Returns the number of elements.
    #[inline]
    pub fn len(&self) -> usize {
        let stored = self.table.shown().len();
        let amendments = self.amendments.as_ref();
        amendments.map_or(stored, |amendments| amendments.count(stored))
    }

    /// Whether there are no elements.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the name and value at an index.
    pub fn at(&self, index: usize) -> Option<(&[u8], &[u8])> {
        match &self.amendments {
            None => self.rows().at(index),
            Some(_) if index >= self.len() => None,
            Some(amendments) => match amendments.source(index) {
                Source::Added(pair) => Some(pair),
                Source::Stored(rank) => self.rows().at(rank),
            },
        }
    }

    /// Returns the index of an element.
    pub fn rank(&self, name: &[u8]) -> Option<usize> {
        if let Some((index, _)) = self.written(name) {
            return Some(index);
        }
        if self.hides(name) {
            return None;
        }
        let value = match self.order {
            Order::Score => self.table.shown().value(&Target::named(name))?,
            Order::Hash | Order::Position(_) | Order::Name => &[],
        };
        let target = Target::new(self.order, name, value);
        let rank = self.rows().rank(&target).ok()?;
        Some(self.index_of(&target, rank))
    }

    /// Like [`slice::partition_point`], with a predicate on name and value.
    pub fn partition_point(&self, mut before: impl FnMut(&[u8], &[u8]) -> bool) -> usize {
        if self.amendments.is_none() {
            let rows = self.rows();
            return rows.partition_point(|row| before(row.name, row.value));
        }
        // The predicate must not see a hidden element.
        let mut open = 0..self.len();
        while !open.is_empty() {
            let middle = usize::midpoint(open.start, open.end);
            match self.at(middle) {
                Some((name, value)) if before(name, value) => open.start = middle + 1,
                _ => open.end = middle,
            }
        }
        open.start
    }

    /// Returns the number of members with a score below `bound`, or up to it if `is_inclusive`. Only for the order by
    /// score.
    pub fn count_below(&self, bound: f64, is_inclusive: bool) -> usize {
        let end = ascending(bound) + u64::from(is_inclusive);
        if self.amendments.is_none() {
            return self.rows().count_below(end, self.order);
        }
        self.partition_point(|name, value| self.order.key(name, value) < end)
    }

    /// Whether a sample of the elements finds some that are only on disk.
    pub fn is_partly_on_disk(&self) -> bool {
        self.table.shown().is_partly_on_disk()
    }

    /// Calls `each` with the values, beginning on one side, until it returns false. Unlike [`Self::range`], this does
    /// not load the collection into memory.
    pub fn visit(&self, from: Side, mut each: impl FnMut(&[u8]) -> bool) {
        self.visit_from(0..usize::MAX, from, |_, value| each(value));
    }

    /// Like [`Self::visit`], for the names and values in a range of indexes.
    pub fn visit_range(&self, range: Range<usize>, mut each: impl FnMut(&[u8], &[u8])) {
        self.visit_from(range, Side::Left, |name, value| {
            each(name, value);
            true
        });
    }

    fn visit_from(
        &self,
        range: Range<usize>,
        from: Side,
        mut each: impl FnMut(&[u8], &[u8]) -> bool,
    ) {
        let rows = self.rows();
        match &self.amendments {
            Some(amendments) => amendments.visit(rows, range, from, &mut each),
            None => {
                rows.visit(range, from, &mut |row| each(row.name, row.value));
            }
        }
    }

    /// Iterates over a range of indexes, clamped to the length.
    #[inline]
    pub fn range(
        &self,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> + ExactSizeIterator {
        let rows = self.rows();
        let stored = |ranks| rows.pairs(ranks);
        Amended::new(self.amendments.as_ref(), range, self.len(), stored)
    }
}

impl Draft<'_> {
    /// Returns the elements of a key ordered by [`name_hash`](crate::name_hash); empty if the key has another type.
    pub fn by_hash(&self, key: &[u8], kind: Kind) -> Elements<'_> {
        self.ordered(key, kind, Order::Hash)
    }

    /// Returns a cheaper substitute for [`by_hash`](Self::by_hash), if the key is a hash with many expired fields. It
    /// has all visible names, and up to twice as many others. Only [`element`](Self::element) has the values.
    pub fn candidates(&self, key: &[u8], kind: Kind) -> Option<Elements<'_>> {
        if kind != Kind::Hash || self.keys.contains(key) {
            return None;
        }
        let table = self.base(key)?.candidates(kind, self.now, self.origins)?;
        Some(Elements::new(table, Order::Hash))
    }

    /// Returns the members of a sorted set ordered by score and name; empty if the key has another type.
    pub fn by_score(&self, key: &[u8]) -> Elements<'_> {
        self.ordered(key, Kind::Zset, Order::Score)
    }

    /// Returns the elements of a list from head to tail; empty if the key has another type. Their names are their
    /// positions, which clients never see.
    pub fn by_position(&self, key: &[u8]) -> Elements<'_> {
        self.ordered(key, Kind::List, Order::Position(self.origins))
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
        self.ordered(key, kind, Order::Name)
    }

    /// Returns the elements of a key as the transaction sees them.
    fn ordered<'a>(&'a self, key: &[u8], kind: Kind, order: Order<'a>) -> Elements<'a> {
        let origins = self.origins;
        let empty = || Cow::Owned(Table::new(kind));
        let table = if self.kind(key) != Some(kind) {
            empty()
        } else if let Some(pending) = self.keys.get(key) {
            if let Some(amended) = pending.amended(kind, order) {
                return amended;
            }
            Cow::Borrowed(pending.view(kind, origins))
        } else {
            let base = self.base(key);
            base.map_or_else(empty, |base| base.view(kind, self.now, origins))
        };
        Elements::new(table, order)
    }
}

impl Pending<'_> {
    /// Returns the stored elements with the pending writes among them, if those are few and plain.
    fn amended<'a>(&'a self, kind: Kind, order: Order<'a>) -> Option<Elements<'a>> {
        let cells = &self.cells[kind as usize];
        let placed = self.placed.get() + cells.len();
        let is_plain = self.view.get().is_none()
            && self.cuts.is_empty()
            && placed <= AMENDMENTS_MAX
            && cells.iter().all(|(_, cell)| cell.addition.is_none());
        // The elements of a document or a filter are not read as they were written.
        if !is_plain || kind.is_module() {
            return None;
        }
        let table = self.base_of(kind)?.tree(kind, self.now)?;
        self.placed.set(placed);
        let mut elements = Elements::new(Cow::Borrowed(table), order);
        if !cells.is_empty() {
            let writes = cells.iter().map(|(name, cell)| (name, cell.put.as_deref()));
            let trees = (elements.rows(), table.shown());
            elements.amendments = Some(Amendments::new(trees, order, writes));
        }
        Some(elements)
    }
}
