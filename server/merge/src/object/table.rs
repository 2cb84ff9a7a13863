//! The elements of one type of one key.

mod builder;
mod copy;
mod dead;
mod disk;
mod latest;
mod overlay;
mod part;
mod text;

pub(crate) use builder::TableBuilder;
pub(crate) use disk::Tree;
pub(crate) use part::shown_value;

use crate::cell::Cell;
use crate::cell::counter::Entry;
use crate::cell::written::{UNWRITTEN, Written};
use crate::collection::leaf::{Content, Leaf, LeafRow};
use crate::collection::order::{Order, Target, key_of};
use crate::collection::rows::{Rows, RowsBuilder};
use crate::context::Context;
use crate::effect::{Kind, Watermark};
use crate::hidden::{EVERYTHING, Hidden, NOTHING};
use crate::origin::{Dot, OriginIndex, OriginSet, Origins};
use crate::position::Side;
use crate::rivals::Rivals;
use crate::stamp::Stamp;
use latest::Latest;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// The elements of one type of one key, in the [`Order`] of that type. A copy takes constant time.
#[derive(Debug, Clone)]
pub(crate) struct Table {
    pub(crate) kind: Kind,
    /// The visible elements, ignoring expiry.
    shown: Rows,
    /// The elements that have only dead contributions left.
    unseen: Option<Box<Rows>>,
    /// Names of the visible elements that have dead contributions. Not stored, so it is incomplete after a load.
    overwritten: Option<Box<Rows>>,
    /// The members of a sorted set, ordered by score. Built on first use, and always present once they exceed one leaf:
    /// it is never built from pages, because reading them may fail.
    by_score: OnceLock<Box<Rows>>,
    /// A string with its patches applied. Built on first use.
    text: OnceLock<Arc<overlay::Text>>,
    counters: CounterCounts,
    /// Upper bound for the stamps of all elements.
    newest: Stamp,
    /// The origins that may have contributions.
    contributors: OriginSet,
    /// `None` if unknown: for a single leaf, and for a collection that an earlier release has stored.
    latest: Option<Box<Latest>>,
}

/// Numbers of the elements whose removal needs extra work.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct CounterCounts {
    /// Elements with contributions.
    counted: u32,
    /// Elements with dead contributions.
    dead: u32,
}

impl CounterCounts {
    fn of(cell: &Cell<'_>) -> Self {
        Self {
            counted: u32::from(!cell.counts.is_empty()),
            dead: u32::from(cell.has_dead()),
        }
    }
}

/// A cell, encoded for storage in a leaf.
#[derive(PartialEq)]
struct Stored {
    counters: CounterCounts,
    /// The visible value.
    value: Option<Vec<u8>>,
    /// The write of a plain cell. Otherwise `cell` has the encoded cell, or is empty if nothing is left.
    written: Option<Written>,
    cell: Vec<u8>,
}

impl Stored {
    fn new(cell: &Cell<'_>, value: Option<&[u8]>) -> Self {
        let written = cell.as_plain();
        let mut bytes = Vec::new();
        if written.is_none() && !cell.is_void() {
            cell.encode(&mut bytes);
        }
        Self {
            counters: CounterCounts::of(cell),
            value: value.map(<[u8]>::to_vec),
            written,
            cell: bytes,
        }
    }

    fn row<'a>(&'a self, name: &'a [u8]) -> LeafRow<'a> {
        LeafRow {
            name,
            value: self.value.as_deref().unwrap_or_default(),
            content: match self.written {
                Some(written) => Content::Plain(written),
                None => Content::Full(&self.cell),
            },
        }
    }

    fn is_void(&self) -> bool {
        self.written.is_none() && self.cell.is_empty()
    }
}

impl Table {
    pub(crate) fn new(kind: Kind) -> Self {
        Self {
            kind,
            shown: Rows::default(),
            unseen: None,
            overwritten: None,
            by_score: OnceLock::new(),
            text: OnceLock::new(),
            counters: CounterCounts::default(),
            newest: 0,
            contributors: OriginSet::default(),
            latest: None,
        }
    }

    /// Makes a table of a leaf without contributions.
    pub(crate) fn of_leaf(kind: Kind, leaf: Leaf<'_>, newest: Stamp) -> Self {
        let shown = Rows::of_leaf(leaf);
        Self {
            shown,
            newest,
            ..Self::new(kind)
        }
    }

    /// Makes the table of a string without patches.
    pub(super) fn of_string(cell: &Cell<'_>) -> Self {
        // Only the sum of floats depends on the order of the origins, and the compact forms have at most one.
        let value = cell.read(Kind::String, &NOTHING, &Origins::default());
        let mut string = TableBuilder::new(Kind::String);
        string.push(&[], cell, value.as_deref());
        string.finish()
    }

    /// Returns the leaf from which [`of_leaf`](Self::of_leaf) makes the same table, if there is one.
    pub(crate) fn as_leaf(&self) -> Option<Leaf<'_>> {
        self.shown
            .only_leaf()
            .filter(|_| self.counters.counted == 0 && !self.has_pages())
    }

    /// Whether a write with this context removes all content of any cell, so that the cell need not be read.
    fn is_covered(&self, context: Context<'_>) -> bool {
        matches!(context, Context::Everything) && self.counters.counted == 0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.shown.is_empty() && self.unseen.is_none()
    }

    /// Returns the number of elements, visible or not.
    pub(crate) fn len(&self) -> usize {
        self.shown.len() + self.unseen.as_ref().map_or(0, |rows| rows.len())
    }

    /// Returns the visible elements in order, ignoring expiry.
    pub(crate) fn shown(&self) -> &Rows {
        &self.shown
    }

    /// Whether any of these origins may have contributed to an element.
    pub(crate) fn is_counted_by(&self, origins: OriginSet) -> bool {
        self.counters.counted > 0 && self.contributors.meets(origins)
    }

    pub(crate) fn has_dead(&self) -> bool {
        self.counters.dead > 0
    }

    /// Whether removing the content stamped up to `upto` is known to leave nothing, not even a dead contribution.
    pub(crate) fn goes_whole(&self, context: Context<'_>, upto: Stamp) -> bool {
        self.newest <= upto && self.counters.dead == 0 && self.is_seen_by(context)
    }

    /// Whether a context is known to cover all writes and contributions.
    pub(super) fn is_seen_by(&self, context: Context<'_>) -> bool {
        let latest = self.latest.as_ref().filter(|_| self.counters.counted == 0);
        matches!(context, Context::Everything)
            || latest.is_some_and(|latest| latest.is_seen_by(context))
    }

    pub(crate) fn newest(&self) -> Stamp {
        self.newest
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let shown = self.shown.heap_bytes();
        let by_score = match self.by_score.get() {
            Some(scores) if self.shown.is_tree() => scores.heap_bytes(),
            // A small order by score counts as much as the members, whether or not it is built, because a read must not
            // change the total. The same goes for the text of a patched string.
            _ if self.kind == Kind::Zset || self.is_patched() => shown,
            _ => 0,
        };
        shown + by_score + self.unseen.as_ref().map_or(0, |rows| rows.heap_bytes())
    }

    /// Iterates over all elements in order, visible or not.
    pub(crate) fn rows(&self) -> impl Iterator<Item = LeafRow<'_>> {
        self.rows_from([0, 0])
    }

    /// Returns the elements in order, skipping `shown` visible and `unseen` hidden ones.
    fn rows_from(&self, [shown, unseen]: [usize; 2]) -> impl Iterator<Item = LeafRow<'_>> {
        let mut shown = self.shown.iter_range(shown..usize::MAX);
        let rows = self.unseen.iter();
        let unseen = rows.flat_map(move |rows| rows.iter_range(unseen..usize::MAX));
        let mut unseen = unseen.peekable();
        let mut next = shown.next();
        std::iter::from_fn(move || match (&next, unseen.peek()) {
            (Some(one), Some(other)) if is_before(self.kind, other, one) => unseen.next(),
            (None, _) => unseen.next(),
            _ => std::mem::replace(&mut next, shown.next()),
        })
    }

    /// Returns the search target for a name.
    #[inline]
    pub(crate) fn target<'a>(&self, name: &'a [u8], origins: &'a Origins) -> Target<'a> {
        Target::new(Order::of(self.kind, origins), name, &[])
    }

    pub(crate) fn find(&self, name: &[u8], origins: &Origins) -> Option<LeafRow<'_>> {
        self.at(&self.target(name, origins))
    }

    fn at(&self, target: &Target<'_>) -> Option<LeafRow<'_>> {
        let unseen = || self.unseen.as_ref()?.find(target);
        self.shown.find(target).or_else(unseen)
    }

    /// Returns the number of visible elements.
    pub(crate) fn visible_count(&self, hide: &Hidden) -> usize {
        if hide.is_nothing() {
            return self.shown.len();
        }
        if self.newest <= hide.least() {
            return 0;
        }
        let rows = self.shown.iter();
        rows.filter(|row| row.cell().is_visible(hide)).count()
    }

    #[inline]
    pub(crate) fn is_visible(&self, hide: &Hidden) -> bool {
        self.kind != Kind::FieldExpiry
            && !self.shown.is_empty()
            && (hide.is_nothing() || self.shows(hide))
    }

    #[inline(never)]
    fn shows(&self, hide: &Hidden) -> bool {
        self.newest > hide.least() && self.shown.iter().any(|row| row.cell().is_visible(hide))
    }

    /// Returns the members of a sorted set, ordered by score and name.
    pub(crate) fn by_score(&self) -> &Rows {
        self.by_score.get_or_init(|| {
            let mut members: Vec<(u64, LeafRow<'_>)> = self
                .shown
                .iter()
                .map(|row| (Order::Score.key(row.name, row.value), without_write(&row)))
                .collect();
            members.sort_unstable_by(|(key, one), (other_key, other)| {
                key.cmp(other_key).then_with(|| one.name.cmp(other.name))
            });
            let mut builder = RowsBuilder::by_score();
            for (key, row) in &members {
                builder.push(*key, row);
            }
            Box::new(builder.finish())
        })
    }

    /// Sets or removes a visible element, and updates the order by score.
    fn show(&mut self, target: &Target<'_>, new: Option<&LeafRow<'_>>) {
        self.text.take();
        if let Some(scores) = self.by_score.get_mut() {
            let old = self.shown.value(target);
            if old != new.map(|row| row.value) {
                if let Some(score) = old {
                    scores.change(&Target::new(Order::Score, target.name, score), None);
                }
                if let Some(row) = new {
                    let target = Target::new(Order::Score, row.name, row.value);
                    scores.change(&target, Some(&without_write(row)));
                }
            }
        }
        let was_tree = self.shown.is_tree();
        self.shown.change(target, new);
        if !was_tree && self.shown.is_tree() {
            self.latest = Some(Box::new(Latest::of(&self.shown)));
            if self.kind == Kind::Zset {
                self.by_score();
            }
        }
    }

    /// Stores a changed cell in the tree that matches its visibility.
    fn store(&mut self, target: &Target<'_>, before: CounterCounts, cell: &Stored) {
        self.counters.counted = self.counters.counted + cell.counters.counted - before.counted;
        self.counters.dead = self.counters.dead + cell.counters.dead - before.dead;
        let row = cell.row(target.name);
        let is_shown = cell.value.is_some();
        self.show(target, is_shown.then_some(&row));
        let is_unseen = !is_shown && !cell.is_void();
        change_side(&mut self.unseen, target, is_unseen.then_some(&row));
        if before.dead + cell.counters.dead > 0 {
            let is_overwritten = is_shown && cell.counters.dead > 0;
            change_side(
                &mut self.overwritten,
                target,
                is_overwritten.then_some(&name_only(target.name)),
            );
        }
    }

    /// Changes the cell of one element, and drops the element if the cell becomes empty.
    fn change(&mut self, name: &[u8], origins: &Origins, change: impl FnOnce(&mut Cell<'_>)) {
        let target = self.target(name, origins);
        let (before, after) = {
            let old = self.at(&target);
            let mut cell = old.map_or_else(Cell::default, |row| row.cell());
            let before = CounterCounts::of(&cell);
            change(&mut cell);
            if old.is_none() && cell.is_void() {
                return;
            }
            (before, self.stored(&cell, origins))
        };
        self.store(&target, before, &after);
    }

    fn stored(&self, cell: &Cell<'_>, origins: &Origins) -> Stored {
        Stored::new(cell, cell.read(self.kind, &NOTHING, origins).as_deref())
    }

    pub(crate) fn put(
        &mut self,
        name: &[u8],
        context: Context<'_>,
        written: Written,
        value: &[u8],
        origins: &Origins,
    ) -> Rivals {
        if self.shown.supersedes(written.0) {
            return Rivals::Absent;
        }
        self.newest = self.newest.max(written.1);
        if let Some(latest) = &mut self.latest {
            latest.note(written.0);
        }
        let target = self.target(name, origins);
        let old = if self.is_covered(context) {
            None
        } else {
            self.at(&target)
        };
        let goes = |old: Dot| old == written.0 || context.covers(old);
        if old.is_none_or(|row| matches!(row.content, Content::Plain((dot, _)) if goes(dot))) {
            let content = Content::Plain(written);
            self.show(
                &target,
                Some(&LeafRow {
                    name,
                    value,
                    content,
                }),
            );
            return Rivals::Absent;
        }
        let mut cell = old.map_or_else(Cell::default, |row| row.cell());
        let before = CounterCounts::of(&cell);
        cell.put(context, written, value);
        let has_other_value = cell
            .dots
            .iter()
            .any(|one| one.dot != written.0 && one.value != value);
        let rivals =
            Rivals::possible_if(has_other_value || cell.live_entries(&NOTHING).next().is_some());
        let after = self.stored(&cell, origins);
        drop(cell);
        self.store(&target, before, &after);
        rivals
    }

    /// Sets or removes an element's value regardless of its writes. Only for views, which are never stored.
    pub(crate) fn set_view(&mut self, name: &[u8], value: Option<&[u8]>, origins: &Origins) {
        let content = Content::Plain(UNWRITTEN);
        let row = value.map(|value| LeafRow {
            name,
            value,
            content,
        });
        self.show(&self.target(name, origins), row.as_ref());
    }

    /// See [`Rows::change_outermost`]. Only for new elements of a list, from a record that has [`put`](Self::put) one.
    pub(super) fn push_with(
        &mut self,
        side: Side,
        push: impl FnOnce(&mut Arc<[u8]>) -> Option<isize>,
    ) {
        self.shown.change_outermost(side, push);
    }

    /// Removes a range of a list or a stream, regardless of the writes.
    pub(crate) fn remove_range(&mut self, range: Range<usize>, origins: &Origins) {
        self.shown
            .remove_range(range, Order::of(self.kind, origins));
    }

    /// Returns the indexes of the visible elements between two names, inclusive.
    pub(crate) fn between(&self, (first, last): (&[u8], &[u8]), origins: &Origins) -> Range<usize> {
        let rank = |name| self.shown.rank(&self.target(name, origins));
        let start = rank(first).unwrap_or_else(|after| after);
        let end = rank(last).map_or_else(|after| after, |index| index + 1);
        start..end.max(start)
    }

    /// Removes the list elements between two positions, inclusive, as far as the context covers them.
    pub(crate) fn cut(
        &mut self,
        (first, last): (&[u8], &[u8]),
        context: Context<'_>,
        origins: &Origins,
    ) -> Rivals {
        if first == last {
            return self.remove(first, context, origins);
        }
        let range = self.between((first, last), origins);
        let mut is_seen = |row: LeafRow<'_>| {
            let dots = row.cell().dots;
            dots.iter().all(|one| context.covers(one.dot))
        };
        if self.is_seen_by(context) || self.shown.visit(range.clone(), Side::Left, &mut is_seen) {
            self.remove_range(range, origins);
            return Rivals::Absent;
        }
        let names: Vec<Vec<u8>> = self
            .shown
            .iter_range(range)
            .map(|row| row.name.to_vec())
            .collect();
        for name in &names {
            self.remove(name, context, origins);
        }
        Rivals::Possible
    }

    pub(crate) fn remove(
        &mut self,
        name: &[u8],
        context: Context<'_>,
        origins: &Origins,
    ) -> Rivals {
        let target = self.target(name, origins);
        let shown = || self.shown.find(&target).map(|row| row.content);
        if self.is_covered(context)
            || matches!(shown(), Some(Content::Plain((dot, _))) if context.covers(dot))
        {
            self.show(&target, None);
            return Rivals::Absent;
        }
        let mut rivals = Rivals::Absent;
        self.change(name, origins, |cell| {
            cell.remove(context, &EVERYTHING);
            rivals = Rivals::possible_if(!cell.dots.is_empty());
        });
        rivals
    }

    pub(crate) fn add(
        &mut self,
        name: &[u8],
        origin: OriginIndex,
        entry: Entry,
        context: Context<'_>,
        origins: &Origins,
    ) -> Rivals {
        let sequence = entry.sequence;
        if self.shown.supersedes(Dot { origin, sequence }) {
            return Rivals::Absent;
        }
        self.newest = self.newest.max(entry.stamp);
        self.contributors.join(OriginSet::of(origin));
        let mut rivals = Rivals::Absent;
        self.change(name, origins, |cell| {
            cell.add(origin, entry);
            rivals = Rivals::possible_if(cell.dots.iter().any(|one| !context.covers(one.dot)));
        });
        rivals
    }

    pub(crate) fn apply_watermark(
        &mut self,
        name: &[u8],
        whose: (OriginIndex, bool),
        watermark: &Watermark,
        remover: Dot,
        origins: &Origins,
    ) {
        self.change(name, origins, |cell| {
            cell.apply_watermark(whose, watermark, remover);
        });
    }

    pub(crate) fn apply_watermark_naively(
        &mut self,
        name: &[u8],
        origin: OriginIndex,
        watermark: &Watermark,
        context: Context<'_>,
        origins: &Origins,
    ) {
        self.change(name, origins, |cell| {
            cell.apply_watermark_naively(origin, watermark, context);
        });
    }

    /// Removes from all elements the part of `which` that the context covers.
    pub(crate) fn remove_all(&mut self, context: Context<'_>, which: &Hidden, origins: &Origins) {
        if self.goes_whole(context, which.least()) {
            *self = Self::new(self.kind);
            return;
        }
        if self.has_pages() && self.remove_few(context, which, origins) {
            return;
        }
        let mut left = TableBuilder::new(self.kind);
        self.visit(&mut |row| {
            let mut cell = row.cell();
            cell.remove(context, which);
            left.push(
                row.name,
                &cell,
                cell.read(self.kind, &NOTHING, origins).as_deref(),
            );
            true
        });
        *self = left.finish();
    }
}

/// Changes a tree that exists only while it has elements.
fn change_side(side: &mut Option<Box<Rows>>, target: &Target<'_>, new: Option<&LeafRow<'_>>) {
    if new.is_some() || side.is_some() {
        side.get_or_insert_default().change(target, new);
        side.take_if(|rows| rows.is_empty());
    }
}

fn name_only(name: &[u8]) -> LeafRow<'_> {
    LeafRow {
        name,
        value: &[],
        content: Content::Plain(UNWRITTEN),
    }
}

/// Whether one element sorts before another. Only for types that can have invisible elements.
fn is_before(kind: Kind, one: &LeafRow<'_>, other: &LeafRow<'_>) -> bool {
    (key_of(kind, one.name), one.name) < (key_of(kind, other.name), other.name)
}

/// Returns a member without its dot, as the order by score stores it.
fn without_write<'a>(row: &LeafRow<'a>) -> LeafRow<'a> {
    LeafRow {
        content: Content::Plain(UNWRITTEN),
        ..*row
    }
}

#[cfg(test)]
mod tests;
