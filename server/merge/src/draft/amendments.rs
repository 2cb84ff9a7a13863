//! A few pending writes, placed among the stored elements of a collection.
//!
//! An ordered read after a write sees the stored tree through them. A changed copy of the tree would cost a copy of
//! each node on the path to each written element.
//!
//! ```text
//! rank     0   1   2       3   4
//! stored   a   b   c       e   f      `b` is hidden
//! seen     a       c   d   e   f      `d` is added
//! index    0       1   2   3   4
//! ```

use crate::collection::leaf::{LeafRow, Pair};
use crate::collection::order::{Order, Target};
use crate::collection::rows::Rows;
use crate::position::Side;
use std::ops::Range;

/// The differences between a stored tree and the elements that a transaction sees, in one order.
#[derive(Debug)]
pub(super) struct Amendments<'a> {
    /// The stored elements that were removed or overwritten, by rank and name, ascending.
    hidden: Vec<(usize, &'a [u8])>,
    /// The written elements with their indexes, ascending.
    added: Vec<(usize, Pair<'a>)>,
}

/// Where the element at an index comes from.
pub(super) enum Source<'a> {
    Added(Pair<'a>),
    /// The stored element with this rank.
    Stored(usize),
}

impl<'a> Amendments<'a> {
    /// Places writes with distinct names in `rows`, which has this order. A write without a value is a removal.
    /// `by_name` has the same elements, in the order in which a name can be found.
    pub(super) fn new(
        (rows, by_name): (&Rows, &Rows),
        order: Order<'_>,
        writes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Self {
        let mut hidden = Vec::new();
        let mut added = Vec::new();
        for (name, value) in writes {
            let rank_with = |value: &[u8]| rows.rank(&Target::new(order, name, value));
            let (old, new) = if matches!(order, Order::Score) {
                let old = by_name.value(&Target::named(name));
                (old.map(rank_with), value.map(rank_with))
            } else {
                let found = Some(rank_with(&[]));
                (found, found)
            };
            if let Some(Ok(rank)) = old {
                hidden.push((rank, name));
            }
            if let Some((value, Ok(rank) | Err(rank))) = value.zip(new) {
                added.push((rank, (name, value)));
            }
        }
        hidden.sort_unstable_by_key(|(rank, _)| *rank);
        added.sort_unstable_by(|(rank, one), (other_rank, (name, value))| {
            let within_gap = || compare(*one, &Target::new(order, name, value));
            rank.cmp(other_rank).then_with(within_gap)
        });
        for (added_before, (place, _)) in added.iter_mut().enumerate() {
            let hidden_before = hidden.partition_point(|(rank, _)| *rank < *place);
            *place = *place - hidden_before + added_before;
        }
        Self { hidden, added }
    }

    /// Returns the number of elements, given that of the stored ones.
    pub(super) fn count(&self, stored: usize) -> usize {
        stored - self.hidden.len() + self.added.len()
    }

    /// Returns the index and the value of a written element.
    pub(super) fn written(&self, name: &[u8]) -> Option<(usize, &'a [u8])> {
        let found = self.added.iter().find(|(_, (other, _))| *other == name);
        found.map(|(index, (_, value))| (*index, *value))
    }

    /// Whether the stored element with this name was removed or overwritten.
    pub(super) fn hides(&self, name: &[u8]) -> bool {
        self.hidden.iter().any(|(_, hidden)| *hidden == name)
    }

    /// Returns the number of elements before a target, which has `rank` stored ones before it.
    pub(super) fn count_before(&self, target: &Target<'_>, rank: usize) -> usize {
        let is_before = |(_, pair): &(usize, Pair<'_>)| compare(*pair, target).is_lt();
        let hidden = self.hidden.partition_point(|(hidden, _)| *hidden < rank);
        rank - hidden + self.added.partition_point(is_before)
    }

    pub(super) fn source(&self, index: usize) -> Source<'a> {
        match self.added.iter().find(|(at, _)| *at == index) {
            Some((_, pair)) => Source::Added(*pair),
            None => Source::Stored(self.rank_from(index)),
        }
    }

    /// Returns the ranks of the stored elements in a range of indexes, with the hidden ones among them.
    pub(super) fn ranks(&self, indexes: &Range<usize>) -> Range<usize> {
        self.rank_from(indexes.start)..self.rank_from(indexes.end)
    }

    /// Returns the rank of the first stored element that is seen at an index or after it.
    fn rank_from(&self, index: usize) -> usize {
        let kept = index - self.added.iter().filter(|(at, _)| *at < index).count();
        let hidden = self.hidden.iter().map(|(rank, _)| *rank);
        hidden.fold(kept, |rank, hidden| rank + usize::from(hidden <= rank))
    }

    /// Like [`Rows::visit`], for a range of indexes. `rows` must be the stored elements.
    pub(super) fn visit(
        &self,
        rows: &Rows,
        indexes: Range<usize>,
        from: Side,
        each: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) {
        let mut left = indexes.start..indexes.end.min(self.count(rows.len()));
        while !left.is_empty() {
            let index = match from {
                Side::Left => left.start,
                Side::Right => left.end - 1,
            };
            let (goes_on, done) = match self.source(index) {
                Source::Added((name, value)) => (each(name, value), 1),
                Source::Stored(rank) => {
                    let length = self.run_length(index, rank, from).min(left.len());
                    let run = match from {
                        Side::Left => rank..rank + length,
                        Side::Right => rank + 1 - length..rank + 1,
                    };
                    let mut each_row = |row: LeafRow<'_>| each(row.name, row.value);
                    (rows.visit(run, from, &mut each_row), length)
                }
            };
            match from {
                _ if !goes_on => return,
                Side::Left => left.start += done,
                Side::Right => left.end -= done,
            }
        }
    }

    /// Returns the number of stored elements from the one with this index and rank up to the next amendment.
    fn run_length(&self, index: usize, rank: usize, from: Side) -> usize {
        let distance = |start: usize, other: usize| match from {
            Side::Left => other.checked_sub(start),
            Side::Right => start.checked_sub(other),
        };
        let added = self.added.iter().filter_map(|it| distance(index, it.0));
        let hidden = self.hidden.iter().filter_map(|it| distance(rank, it.0));
        added.chain(hidden).min().unwrap_or(usize::MAX)
    }
}

/// Compares an element with a target.
fn compare((name, value): Pair<'_>, target: &Target<'_>) -> std::cmp::Ordering {
    target.compare(target.order.key(name, value), || name)
}

/// The elements of a range of indexes.
pub(super) struct Amended<'e, I> {
    amendments: Option<&'e Amendments<'e>>,
    /// The indexes that are left. Only used with amendments.
    indexes: Range<usize>,
    /// The ranks that are left in `stored`. Only used with amendments.
    ranks: Range<usize>,
    stored: I,
}

impl<'e, I> Amended<'e, I> {
    /// Begins to iterate over `indexes`, clamped to `count` elements. `stored` yields those of a range of ranks.
    #[inline]
    pub(super) fn new(
        amendments: Option<&'e Amendments<'e>>,
        indexes: Range<usize>,
        count: usize,
        stored: impl FnOnce(Range<usize>) -> I,
    ) -> Self {
        let end = indexes.end.min(count);
        let indexes = indexes.start.min(end)..end;
        let ranks = amendments.map_or(indexes.clone(), |it| it.ranks(&indexes));
        Self {
            amendments,
            indexes,
            stored: stored(ranks.clone()),
            ranks,
        }
    }
}

impl<'e, I: ExactSizeIterator<Item = Pair<'e>>> Iterator for Amended<'e, I> {
    type Item = Pair<'e>;

    #[inline]
    fn next(&mut self) -> Option<Pair<'e>> {
        if let Some(amendments) = self.amendments {
            let rank = match amendments.source(self.indexes.next()?) {
                Source::Added(pair) => return Some(pair),
                Source::Stored(rank) => rank,
            };
            while self.ranks.next()? < rank {
                self.stored.next();
            }
        }
        self.stored.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self.amendments {
            Some(_) => self.indexes.size_hint(),
            None => self.stored.size_hint(),
        }
    }
}

impl<'e, I> DoubleEndedIterator for Amended<'e, I>
where
    I: DoubleEndedIterator<Item = Pair<'e>> + ExactSizeIterator,
{
    #[inline]
    fn next_back(&mut self) -> Option<Pair<'e>> {
        if let Some(amendments) = self.amendments {
            let rank = match amendments.source(self.indexes.next_back()?) {
                Source::Added(pair) => return Some(pair),
                Source::Stored(rank) => rank,
            };
            while self.ranks.next_back()? > rank {
                self.stored.next_back();
            }
        }
        self.stored.next_back()
    }
}

impl<'e, I: ExactSizeIterator<Item = Pair<'e>>> ExactSizeIterator for Amended<'e, I> {}
