//! Reads the children of one object or array: the packed ones that are not taken, and those that have a cell.

use super::name_filter::{self, Probe};
use super::taken::{Taken, is_taken, starting_with};
use super::value::{Shape, quote, unquote};
use super::{earlier, packed, position, scan};
use std::borrow::Cow;
use std::ops::Range;
use tandem_merge::Elements;
use tandem_merge::document::{Content, Form, Part, split_number};

/// Where a child is stored.
#[derive(Debug, Clone, Copy)]
pub(super) enum Home<'d> {
    /// In the cell that has this name after the prefix. It is empty for the root.
    Cell(&'d [u8]),
    /// In the body or a run of its container, with this quoted name if it is a member. Its place is its index.
    Packed(&'d [u8]),
}

/// A stored value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Item<'d> {
    pub(super) home: Home<'d>,
    pub(super) content: Content<'d>,
}

impl<'d> Item<'d> {
    fn packed((index, (quoted, body)): (usize, (&'d [u8], &'d [u8]))) -> Self {
        Self {
            home: Home::Packed(quoted),
            content: Content {
                place: index as u64,
                form: Form::Plain,
                body,
            },
        }
    }

    pub(super) fn index(self) -> usize {
        self.content.place as usize
    }

    /// Returns the text of a scalar, and the opening bracket of anything else.
    pub(super) fn text(self) -> &'d [u8] {
        if self.is_container() {
            &self.content.body[..1]
        } else {
            self.content.body
        }
    }

    pub(super) fn shape(self) -> Shape {
        Shape::of(self.content.body)
    }

    pub(super) fn is_container(self) -> bool {
        matches!(self.shape(), Shape::Object | Shape::Array)
    }

    /// Returns the name of a member, or the position of an element.
    pub(super) fn label(self) -> Cow<'d, [u8]> {
        match self.home {
            Home::Cell(slot) => slot.get(1..).unwrap_or_default().into(),
            Home::Packed([]) => position::written(self.index() as i64).into(),
            Home::Packed(quoted) => unquote(quoted),
        }
    }
}

/// Iterates over the runs of a container with the indexes of their first children, from the one with this index.
pub(super) fn runs_from<'d>(
    cells: &'d Elements<'d>,
    prefix: &[u8],
    index: usize,
) -> impl Iterator<Item = (usize, &'d [u8])> + use<'d> {
    let mut start = Part::Runs.numbered(prefix, index + 1);
    let first = cells.count_before(&start).saturating_sub(1);
    start.truncate(prefix.len() + 1);
    let mut rest = cells.range(first..usize::MAX).peekable();
    rest.next_if(|(name, _)| **name < *start);
    rest.map_while(move |(name, run)| Some((split_number(name.strip_prefix(&*start)?)?.0, run)))
}

type Items<'d> = Box<dyn Iterator<Item = Item<'d>> + 'd>;

/// An object or array. Any other value reads as one without children.
#[derive(Debug, Clone, Copy)]
pub(super) struct Container<'p, 'd> {
    pub(super) cells: &'d Elements<'d>,
    pub(super) item: Item<'d>,
    pub(super) prefix: &'p [u8],
    /// Whether a cell may have its prefix. If not, its body is its JSON.
    pub(super) has_cells: bool,
}

impl<'p, 'd> Container<'p, 'd> {
    /// Returns the part that has the cells of its children.
    pub(super) fn part(self) -> Part {
        if self.item.shape() == Shape::Array {
            Part::Elements
        } else {
            Part::Members
        }
    }

    fn is_packed(self) -> bool {
        self.item.is_container() && self.item.content.form != Form::Earlier
    }

    /// Iterates over the packed children from an index, whether they are taken or not.
    pub(super) fn packed_from(self, start: usize) -> Items<'d> {
        let body = self.item.content.body;
        if !self.is_packed() {
            return Box::new(std::iter::empty());
        }
        if packed::counts(body).is_none() {
            return Box::new(
                scan::children(body)
                    .enumerate()
                    .skip(start)
                    .map(Item::packed),
            );
        }
        let shape = self.item.shape();
        let entries = runs_from(self.cells, self.prefix, start).flat_map(move |(first, run)| {
            (first..)
                .zip(packed::entries(run, shape))
                .skip(start.saturating_sub(first))
        });
        Box::new(entries.map(Item::packed))
    }

    /// Returns a packed child, whether it is taken or not.
    pub(super) fn packed_at(self, index: usize) -> Option<Item<'d>> {
        self.packed_from(index)
            .next()
            .filter(|item| item.index() == index)
    }

    fn packed_member(self, name: &[u8]) -> Option<Item<'d>> {
        let mut quoted = Vec::with_capacity(name.len() + 2);
        quote(name, &mut quoted);
        let is_wanted = |item: &Item<'_>| matches!(item.home, Home::Packed(it) if *it == *quoted);
        match packed::counts(self.item.content.body) {
            None => self.packed_from(0).find(is_wanted),
            Some((count, 0)) => {
                let stored = || self.cells.value(&Part::Buckets.numbered(self.prefix, 0));
                let filter = (count >= name_filter::MEMBERS_MIN).then(stored).flatten();
                let probe = Probe::new(&quoted);
                runs_from(self.cells, self.prefix, 0)
                    .filter(|(first, _)| probe.may_be_in(filter.unwrap_or_default(), *first))
                    .find_map(|(first, run)| {
                        let mut entries = (first..).zip(packed::entries(run, Shape::Object));
                        entries
                            .find(|(_, (name, _))| **name == *quoted)
                            .map(Item::packed)
                    })
            }
            Some((_, buckets)) => {
                let name = Part::Buckets.numbered(self.prefix, packed::bucket_of(&quoted, buckets));
                let indexes = packed::candidates(self.cells.value(&name)?, &quoted);
                indexes
                    .filter_map(|index| self.packed_at(index))
                    .find(is_wanted)
            }
        }
    }

    fn in_cell(self, (name, cell): (&'d [u8], &'d [u8])) -> Item<'d> {
        Item {
            home: Home::Cell(&name[self.prefix.len()..]),
            content: Content::decode(cell),
        }
    }

    pub(super) fn member(self, name: &[u8]) -> Option<Item<'d>> {
        if self.item.shape() != Shape::Object {
            return None;
        }
        if !self.has_cells {
            return self.packed_member(name);
        }
        if let Some(rank) = self.cells.rank(&Part::Members.name(self.prefix, name)) {
            return Some(self.in_cell(self.cells.at(rank)?));
        }
        self.packed_member(name)
            .filter(|item| !is_taken(self.cells, self.prefix, item.index()))
    }

    /// Whether an object or array inside it may have cells.
    pub(super) fn has_cells_below(self) -> bool {
        self.has_cells
            && starting_with(self.cells, Part::Below.name(self.prefix, &[]))
                .next()
                .is_some()
    }

    pub(super) fn children(self) -> Children<'p, 'd> {
        let counts = packed::counts(self.item.content.body).filter(|_| self.is_packed());
        let mut children = Children {
            container: self,
            packed_count: counts.map_or_else(|| self.packed_from(0).count(), |counts| counts.0),
            taken: Taken::default(),
            ranks: [0..0, 0..0],
        };
        if !self.has_cells {
            return children;
        }
        if children.packed_count > 0 {
            children.taken = Taken::read(self.cells, self.prefix, 0..children.packed_count);
        }
        let mut name = self.part().name(self.prefix, &[]);
        let start = self.cells.count_before(&name);
        name[self.prefix.len()] += 1;
        let all = start..self.cells.count_before(&name);
        children.ranks = if self.is_packed() || self.part() == Part::Members {
            [all, 0..0]
        } else {
            earlier::visible_elements(self.cells, self.prefix, all)
        };
        children
    }
}

/// The visible children of an object or array.
#[derive(Debug)]
pub(super) struct Children<'p, 'd> {
    container: Container<'p, 'd>,
    /// Number of packed children, including the taken ones.
    packed_count: usize,
    taken: Taken,
    /// Ranks of the children's cells. Only an array of release 0.1.0 needs the second range.
    ranks: [Range<usize>; 2],
}

impl<'d> Children<'_, 'd> {
    pub(super) fn len(&self) -> usize {
        self.packed_left() + self.cell_count()
    }

    /// Whether they are exactly those that were written to runs.
    pub(super) fn are_all_in_runs(&self) -> bool {
        let has_runs = packed::counts(self.container.item.content.body).is_some();
        has_runs && self.packed_left() == self.packed_count && self.cell_count() == 0
    }

    fn packed_left(&self) -> usize {
        self.taken.left_before(self.packed_count)
    }

    fn cell_count(&self) -> usize {
        self.ranks[0].len() + self.ranks[1].len()
    }

    /// Iterates over the children that have a cell, in the order of their labels.
    fn cells_from(&self, skipped: usize) -> impl Iterator<Item = Item<'d>> {
        let [mut first, mut second] = self.ranks.clone();
        second.start += skipped.saturating_sub(first.len());
        first.start += skipped;
        let container = self.container;
        let ranges = [first, second]
            .into_iter()
            .filter(|ranks| !ranks.is_empty());
        let cells = ranges.flat_map(move |ranks| container.cells.range(ranks));
        cells.map(move |cell| container.in_cell(cell))
    }

    /// Iterates over the packed children that are not taken.
    fn packed_from(&self, skipped: usize) -> impl Iterator<Item = Item<'d>> {
        let items: Items<'d> = if skipped < self.packed_left() {
            let possible = skipped..skipped + self.packed_count - self.packed_left();
            let first = partition_point(possible, |it| self.taken.left_before(it + 1) <= skipped);
            self.container.packed_from(first)
        } else {
            Box::new(std::iter::empty())
        };
        items.filter(|item| !self.taken.contains(item.index()))
    }

    /// Returns the index of the first packed child that follows a child with a cell.
    fn next_packed(&self, item: Item<'_>) -> usize {
        let index = match self.container.part() {
            Part::Elements => position::number(&item.label()).saturating_add(1).max(0) as usize,
            _ => item.index(),
        };
        index.min(self.packed_count)
    }

    /// Iterates over the children in the order of the document. Only an array can begin at another index than 0.
    pub(super) fn starting_at(&self, index: usize) -> impl Iterator<Item = Item<'d>> {
        let possible = index.saturating_sub(self.packed_left())..index.min(self.cell_count());
        let cells_before = partition_point(possible, |count| {
            let item = self.cells_from(count).next();
            item.is_some_and(|it| count + self.taken.left_before(self.next_packed(it)) < index)
        });
        let mut cells = self.cells_from(cells_before).fuse();
        let mut members = Vec::new();
        if self.container.part() == Part::Members {
            members.extend(&mut cells);
            members.sort_by_key(|member: &Item<'_>| member.content.place);
        }
        let cells = members.into_iter().chain(cells);
        let mut cells = cells.map(|item| (self.next_packed(item), item)).peekable();
        let mut packed = self.packed_from(index - cells_before).peekable();
        std::iter::from_fn(move || {
            let Some(&(next_packed, _)) = cells.peek() else {
                return packed.next();
            };
            let earlier = packed.next_if(|item| item.index() < next_packed);
            earlier.or_else(|| Some(cells.next()?.1))
        })
    }

    /// Returns the element at an index.
    pub(super) fn at(&self, index: usize) -> Option<Item<'d>> {
        (index < self.len()).then(|| self.starting_at(index).next())?
    }

    /// Returns the index of the element with this position.
    pub(super) fn index_of(&self, label: &[u8]) -> Option<usize> {
        let Container { cells, prefix, .. } = self.container;
        let name = Part::Elements.name(prefix, label);
        let rank = cells.count_before(&name);
        let before = |ranks: &Range<usize>| (ranks.start..ranks.end.min(rank)).len();
        let cells_before: usize = self.ranks.iter().map(before).sum();
        if let Some(cell) = cells.at(rank).filter(|cell| *cell.0 == *name) {
            let next_packed = self.next_packed(self.container.in_cell(cell));
            let is_visible = self.ranks.iter().any(|ranks| ranks.contains(&rank));
            return is_visible.then(|| cells_before + self.taken.left_before(next_packed));
        }
        let number = position::number(label);
        let index = usize::try_from(number).ok()?;
        let is_packed = index < self.packed_count && position::written(number) == label;
        (is_packed && !self.taken.contains(index))
            .then(|| cells_before + self.taken.left_before(index))
    }
}

/// Like [`slice::partition_point`], for a range of numbers.
fn partition_point(mut range: Range<usize>, is_before: impl Fn(usize) -> bool) -> usize {
    while !range.is_empty() {
        let middle = range.start.midpoint(range.end);
        if is_before(middle) {
            range.start = middle + 1;
        } else {
            range.end = middle;
        }
    }
    range.start
}
