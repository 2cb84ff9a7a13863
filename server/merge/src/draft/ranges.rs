//! Removes ranges of a list or a stream, in a time and space that do not depend on their length.

use super::Draft;
use super::pending::{Pending, bytes_of};
use crate::collection::order::{Order, Target};
use crate::effect::Kind;
use crate::object::Table;
use crate::origin::Origins;
use crate::position;
use std::ops::Range;

impl Draft<'_> {
    /// `LPOP`, `RPOP`, `LTRIM`, `LREM`: removes a range of indexes. Removing the last element also removes type and
    /// TTL. Returns false if the range has no elements.
    pub fn cut(&mut self, key: &[u8], range: Range<usize>) -> bool {
        self.remove_range(key, Kind::List, range)
    }

    /// Like [`Self::cut`], for the elements of a stream [by name](Self::by_name).
    pub fn cut_stream(&mut self, key: &[u8], range: Range<usize>) -> bool {
        self.remove_range(key, Kind::Stream, range)
    }

    fn remove_range(&mut self, key: &[u8], kind: Kind, range: Range<usize>) -> bool {
        let length = self.element_count(key, kind);
        let range = range.start..range.end.min(length);
        if range.is_empty() {
            return false;
        }
        let origins = self.origins;
        let mut pending = self.pending(key);
        pending.prepare_write(kind, origins);
        if range.len() == length {
            pending.clear();
        } else {
            pending.cut(kind, range, origins);
        }
        true
    }
}

impl Pending<'_> {
    /// Whether a stored element is in a range that was removed.
    #[inline]
    pub(super) fn is_cut(&self, kind: Kind, name: &[u8], origins: &Origins) -> bool {
        // A position is only ever taken from the view, which lacks these elements.
        let (Kind::Stream, Some((first, last))) = (kind, self.cuts.first()) else {
            return false;
        };
        // A second cut builds the view.
        match self.view.get() {
            Some(view) => view.find(name, origins).is_none(),
            None => (&**first..=&**last).contains(&name),
        }
    }

    fn cut(&mut self, kind: Kind, range: Range<usize>, origins: &Origins) {
        let is_as_stored = self.view.get().is_none()
            && self.cuts.is_empty()
            && self.cells[kind as usize].is_empty();
        // Changing a view would copy a path of the stored tree.
        if let Some(base) = self.base_of(kind).filter(|_| is_as_stored) {
            self.used |= 1 << kind as u8;
            self.gain[kind as usize] -= range.len().cast_signed();
            return self.note_cut(&base.view(kind, self.now, origins), range, origins);
        }
        self.view(kind, origins);
        if let Some(mut view) = self.view.take() {
            self.note_cut(&view, range.clone(), origins);
            view.remove_range(range, origins);
            self.view = view.into();
        }
    }

    /// Discards the transaction's own writes in a range of the view, and notes the stored elements in it.
    fn note_cut(&mut self, view: &Table, range: Range<usize>, origins: &Origins) {
        let (rows, written) = (view.shown(), &mut self.cells[view.kind as usize]);
        let mut names = rows.iter_range(range.clone()).map(|row| row.name);
        // Visit the shorter of the two.
        let discarded: Vec<Vec<u8>> = if range.len() <= written.len() {
            names
                .clone()
                .filter(|name| written.contains(name))
                .map(<[u8]>::to_vec)
                .collect()
        } else {
            let order = Order::of(view.kind, origins);
            let rank = |name| rows.rank(&Target::new(order, name, &[]));
            let names = written.iter().map(|(name, _)| name);
            let within = names.filter(|name| rank(name).is_ok_and(|at| range.contains(&at)));
            within.map(<[u8]>::to_vec).collect()
        };
        for name in discarded {
            self.bytes -= written
                .remove(&name)
                .map_or(0, |cell| bytes_of(&name, &cell));
        }
        let is_old =
            |name: &&[u8]| view.kind != Kind::List || position::drafted_index(name).is_none();
        if let Some(first) = names.find(is_old) {
            let last = names.rfind(is_old).unwrap_or(first);
            self.cuts.push((first.to_vec(), last.to_vec()));
            self.cut_kind = Some(view.kind);
        }
    }
}
