//! The order of insertion of a small hash in a transaction: the stored order, followed by the fields that it adds.

use super::Draft;
use super::pending::Pending;
use super::roster::{LISTED_MAX, Place, Stored};
use crate::effect::{EffectWriter, Kind};
use crate::object::Shown;
use crate::origin::Origins;
use smallvec::SmallVec;
use std::borrow::Cow;

/// Most fields that are sorted for a read (`hash-max-listpack-entries`).
const SORTED_MAX: usize = 512;

impl Pending<'_> {
    /// Emits the roster if the transaction has added fields.
    pub(super) fn write_roster(&self, key: &[u8], origins: &Origins, out: &mut EffectWriter) {
        if self.fields_added == 0 {
            return;
        }
        let kind = Kind::Hash;
        let cells = self.cells[kind as usize].iter();
        let mut added: SmallVec<_, 8> = cells
            .filter_map(|(name, cell)| Some((cell.added?, name)))
            .take(LISTED_MAX + 1)
            .collect();
        if added.is_empty() {
            return;
        }
        added.sort_unstable();
        let added: SmallVec<_, 8> = added.iter().map(|(_, name)| *name).collect();
        let stay = |name: &[u8]| {
            let touched = self.touched(kind, name);
            touched.is_none_or(|cell| cell.added.is_none() && cell.has_value())
        };
        let stored = Stored {
            object: self.base_of(kind),
            now: self.now,
            origins,
        };
        let count = if self.surely_has_more_fields_than(LISTED_MAX) {
            LISTED_MAX + 1
        } else {
            self.count(kind, origins)
        };
        stored.write_roster(key, count, stay, &added, out);
    }
}

impl Draft<'_> {
    /// Iterates over the [`elements`](Self::elements) of a key, and over those of a small hash in the order of insertion.
    pub fn by_insertion<'a>(
        &'a self,
        key: &[u8],
        kind: Kind,
    ) -> impl Iterator<Item = (&'a [u8], Cow<'a, [u8]>)> + 'a {
        let is_sorted = self.has_insertion_order(key, kind);
        let mut unsorted = (!is_sorted).then(|| self.elements(key, kind));
        let mut sorted = is_sorted.then(|| self.sorted_fields(key).into_iter());
        std::iter::from_fn(move || match &mut sorted {
            Some(sorted) => sorted.next().map(|(_, field)| field),
            None => unsorted.as_mut()?.next(),
        })
    }

    /// Returns the fields of a hash in the order of their places.
    fn sorted_fields<'a>(&'a self, key: &[u8]) -> Vec<(Place, Shown<'a>)> {
        let kind = Kind::Hash;
        let count = self.element_count(key, kind);
        let mut fields = Vec::with_capacity(count);
        if count == 0 {
            return fields;
        }
        let pending = self.keys.get(key);
        let stored = Stored {
            object: pending.map_or_else(|| self.base(key), |pending| pending.base_of(kind)),
            now: self.now,
            origins: self.origins,
        };
        let place = stored.places();
        let mut add = |name: &'a [u8], value: Cow<'a, [u8]>| {
            let added = pending.and_then(|pending| pending.touched(kind, name)?.added);
            let place = added.map_or_else(|| place(name), Place::Drafted);
            fields.push((place, (name, value)));
        };
        match pending.filter(|pending| pending.cells[kind as usize].len() <= count) {
            // The order is made here, so a changed copy of the hash is not needed.
            Some(pending) => {
                let is_kept = |(name, _): &Shown<'_>| pending.touched(kind, name).is_none();
                for (name, value) in stored.fields().filter(is_kept) {
                    add(name, value);
                }
                for (name, _) in pending.cells[kind as usize].iter() {
                    if let Some(value) = pending.read(kind, name, self.origins) {
                        add(name, value);
                    }
                }
            }
            None => self
                .elements(key, kind)
                .for_each(|(name, value)| add(name, value)),
        }
        fields.sort_unstable_by_key(|(place, (name, _))| (*place, *name));
        fields
    }

    /// Calls `each` with the elements [by insertion](Self::by_insertion). A large collection that the draft has not
    /// changed is not kept in memory.
    pub fn for_each_element(&self, key: &[u8], kind: Kind, mut each: impl FnMut(&[u8], &[u8])) {
        let is_unchanged = !self.has_insertion_order(key, kind) && !self.keys.contains(key);
        match self.base(key).filter(|_| is_unchanged) {
            Some(object) => object.for_each_element(kind, self.now, self.origins, each),
            None => self
                .by_insertion(key, kind)
                .for_each(|(name, value)| each(name, &value)),
        }
    }

    /// Whether a collection is a hash that is small enough to have an order of insertion.
    pub fn has_insertion_order(&self, key: &[u8], kind: Kind) -> bool {
        kind == Kind::Hash && self.element_count(key, kind) <= SORTED_MAX
    }
}
