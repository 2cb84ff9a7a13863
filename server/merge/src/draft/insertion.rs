//! The order in which the elements of a collection were written, derived from their dots and stamps. Instances that
//! hold the same records agree on it, however the records arrived.
//!
//! An element has the place of its oldest live write. An increment leaves that write in place, and a new value replaces
//! it. All elements of one record have the same dot, so they are ordered by name.

use super::Draft;
use crate::cell::{Cell, rank};
use crate::effect::Kind;
use crate::origin::{Dot, Origins};
use crate::stamp::Stamp;
use std::borrow::Cow;

/// A live write to an element, or the first increment of a contribution.
struct Write<'a> {
    dot: Dot,
    /// Upper bound for the stamp of the write. A contribution stores only the stamp of its last increment.
    stamp: Stamp,
    name: &'a [u8],
    /// Index of the element in the stored order.
    index: usize,
}

impl Draft<'_> {
    /// Returns the fields of a hash with their values, oldest first; empty if the key has another type. Sorts all
    /// fields, so it suits small hashes only.
    pub fn by_insertion(&self, key: &[u8]) -> Vec<(&[u8], Cow<'_, [u8]>)> {
        let (kind, origins) = (Kind::Hash, self.origins);
        let pending = self.keys.get(key);
        let base = pending.map_or_else(|| self.base(key), |pending| pending.base_of(kind));
        let hide = base.map_or(0, |base| base.hidden_upto(self.now));
        let mut cells = base.into_iter().flat_map(|base| base.cells(kind));

        let count = self.element_count(key, kind);
        let (mut fields, mut writes) = (Vec::with_capacity(count), Vec::with_capacity(count));
        for (index, (name, value)) in self.elements(key, kind).enumerate() {
            let cell = match pending.and_then(|pending| pending.touched(kind, name)) {
                // Fields and cells are stored in the same order, so one pass finds all of them.
                None => cells.find(|one| one.0 == name).map(|one| one.1),
                Some(touched) if touched.replaced => None,
                Some(_) => base.map(|base| base.cell(kind, name, origins)),
            };
            for (dot, stamp) in cell.iter().flat_map(|cell| live_writes(cell, hide)) {
                writes.push(Write {
                    dot,
                    stamp,
                    name,
                    index,
                });
            }
            fields.push(Some((name, value)));
        }
        sort_by_age(&mut writes, origins);

        let mut ordered = Vec::with_capacity(count);
        ordered.extend(writes.iter().filter_map(|write| fields[write.index].take()));
        // The other fields were written by this transaction, whose record will be the newest.
        let stored = ordered.len();
        ordered.extend(fields.into_iter().flatten());
        ordered[stored..].sort_unstable_by_key(|(name, _)| *name);
        ordered
    }
}

/// Iterates over the writes and contributions of a cell that are stamped after `hide`.
fn live_writes(cell: &Cell<'_>, hide: Stamp) -> impl Iterator<Item = (Dot, Stamp)> {
    let values = cell.dots.iter().filter(move |one| one.stamp > hide);
    let contributions = cell.live_entries(hide).map(|(origin, entry)| {
        let sequence = entry.start;
        (Dot { origin, sequence }, entry.stamp)
    });
    values.map(|one| (one.dot, one.stamp)).chain(contributions)
}

/// Sorts the writes of each origin by sequence, and interleaves the origins by stamp.
fn sort_by_age(writes: &mut [Write<'_>], origins: &Origins) {
    writes.sort_unstable_by_key(|write| (write.dot.origin.0, write.dot.sequence, write.name));
    for run in writes.chunk_by_mut(|one, other| one.dot.origin == other.dot.origin) {
        // A write is at least as old as every later write of its origin.
        let mut bound = Stamp::MAX;
        for write in run.iter_mut().rev() {
            bound = bound.min(write.stamp);
            write.stamp = bound;
        }
    }
    writes.sort_by_key(|write| rank(write.dot, write.stamp, origins));
}
