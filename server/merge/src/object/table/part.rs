//! Reading a collection from a given element on, and reassembling it from parts.

use super::{CounterCounts, Stored, Table};
use crate::cell::Cell;
use crate::collection::leaf::{Content, LeafRow};
use crate::collection::rows::Rows;
use crate::hidden::NOTHING;
use crate::origin::Origins;

/// Returns the visible value of an element, ignoring expiry.
pub(crate) fn shown_value<'a>(row: &LeafRow<'a>) -> Option<&'a [u8]> {
    let is_shown = matches!(row.content, Content::Plain(_)) || row.cell().is_visible(&NOTHING);
    is_shown.then_some(row.value)
}

impl Table {
    /// Iterates over the elements after `name`, visible or not. `None` starts at the beginning.
    pub(crate) fn rows_after(
        &self,
        name: Option<&[u8]>,
        origins: &Origins,
    ) -> impl Iterator<Item = LeafRow<'_>> {
        let target = name.map(|name| self.target(name, origins));
        let first = |rows: &Rows| {
            let rank = target.as_ref().map(|target| rows.rank(target));
            rank.map_or(0, |rank| rank.map_or_else(|after| after, |at| at + 1))
        };
        let unseen = self.unseen.as_ref().map_or(0, |rows| first(rows));
        self.rows_from([first(&self.shown), unseen])
    }

    /// Whether `name` sorts after `other`.
    pub(crate) fn is_after(&self, name: &[u8], other: &[u8], origins: &Origins) -> bool {
        let target = self.target(other, origins);
        let key = target.order.key(name, &[]);
        target.compare(key, || name).is_gt()
    }

    /// Adds the elements of another table. The tables must have no element in common.
    pub(crate) fn absorb(&mut self, other: &Self, origins: &Origins) {
        self.replace_part(None, Some(other), origins);
    }

    /// Replaces the elements in `old`, which are copies of some in this table, with those in `new`.
    pub(crate) fn replace_part(
        &mut self,
        old: Option<&Self>,
        new: Option<&Self>,
        origins: &Origins,
    ) {
        for row in old.iter().flat_map(|table| table.rows()) {
            if new.is_none_or(|table| table.find(row.name, origins).is_none()) {
                let nothing = Stored::new(&Cell::default(), None);
                let target = self.target(row.name, origins);
                self.store(&target, CounterCounts::of(&row.cell()), &nothing);
            }
        }
        let Some(new) = new else {
            return;
        };
        self.newest = self.newest.max(new.newest);
        self.contributors.join(new.contributors);
        for row in new.rows() {
            let cell = row.cell();
            let stored = Stored::new(&cell, shown_value(&row));
            let former = old.and_then(|table| table.find(row.name, origins));
            let former = former.map(|row| Stored::new(&row.cell(), shown_value(&row)));
            if former.as_ref() == Some(&stored) {
                continue;
            }
            if let Some(latest) = &mut self.latest {
                latest.note_cell(&cell);
            }
            let before = former.map_or_else(CounterCounts::default, |it| it.counters);
            let target = self.target(row.name, origins);
            self.store(&target, before, &stored);
        }
    }
}
