//! The slices of a stripe. Only those that hold objects take memory, so that a database with few keys
//! is small.

use super::changes::Changes;
use crate::agenda::Agenda;
use crate::due::Due;
use crate::hash::{SLICES, SliceId, slice_of};
use hashbrown::HashTable;
use std::cell::Cell;
use tandem_merge::{Object, Stamp};

/// Index of a slice that is not allocated.
const ABSENT: u8 = u8::MAX;

const _: () = assert!(SLICES <= u64::BITS as usize, "a set of slices is one word");

/// The objects of one slice that are in memory.
#[derive(Debug)]
pub(super) struct Slice {
    pub(super) number: usize,
    pub(super) table: HashTable<Object>,
    /// The times at which its keys expire or need cleaning up.
    pub(super) agenda: Agenda,
    pub(super) changes: Changes,
}

/// The slices of one stripe.
#[derive(Debug)]
pub(super) struct Slices {
    /// For each slice number, its index in `held`.
    indexes: [u8; SLICES],
    held: Vec<Slice>,
    /// One bit per slice whose agenda may have entries.
    scheduled: u64,
    /// The result of [`Self::heap_bytes`], until an allocation may have changed.
    measured: Cell<Option<usize>>,
}

impl Default for Slices {
    fn default() -> Self {
        Self {
            indexes: [ABSENT; SLICES],
            held: Vec::new(),
            scheduled: 0,
            measured: Cell::new(None),
        }
    }
}

impl Slices {
    #[inline]
    pub(super) fn get(&self, number: usize) -> Option<&Slice> {
        self.held.get(usize::from(self.indexes[number]))
    }

    #[inline]
    pub(super) fn get_mut(&mut self, number: usize) -> Option<&mut Slice> {
        self.held.get_mut(usize::from(self.indexes[number]))
    }

    /// Returns a slice in order to add to its agenda.
    pub(super) fn schedule(&mut self, number: usize) -> Option<&mut Slice> {
        self.scheduled |= 1 << number;
        self.resize(number)
    }

    /// Returns a slice for a change that may allocate or free memory.
    #[inline]
    pub(super) fn resize(&mut self, number: usize) -> Option<&mut Slice> {
        self.measured.take();
        self.get_mut(number)
    }

    /// Must be called when an object becomes dirty. `former` describes it as it was before.
    #[inline]
    pub(super) fn note_change(&mut self, hash: u64, former: Due) {
        if let Some(slice) = self.resize(slice_of(hash)) {
            slice.changes.note(hash, former, slice.table.len());
        }
    }

    /// Returns the slices whose agendas may have entries, one bit each.
    pub(super) fn scheduled(&self) -> u64 {
        self.scheduled
    }

    /// Removes and returns the next due entry of a slice's agenda.
    pub(super) fn pop_due(&mut self, id: SliceId, now: Stamp) -> Option<u64> {
        match self.get_mut(id.slice) {
            Some(slice) if slice.agenda.len() > 0 => slice.agenda.pop_due(now, id),
            _ => {
                self.scheduled &= !(1 << id.slice);
                None
            }
        }
    }

    /// Returns the table of a slice, which is created if necessary.
    #[inline]
    pub(super) fn table_for(&mut self, number: usize) -> &mut HashTable<Object> {
        self.measured.take();
        if self.indexes[number] == ABSENT {
            self.add(number);
        }
        &mut self.held[usize::from(self.indexes[number])].table
    }

    #[cold]
    fn add(&mut self, number: usize) {
        self.indexes[number] = self.held.len() as u8;
        self.held.reserve_exact(1);
        self.held.push(Slice {
            number,
            table: HashTable::new(),
            agenda: Agenda::default(),
            changes: Changes::default(),
        });
    }

    /// Frees a slice if it holds nothing. Must follow any change that shrinks its table.
    pub(super) fn release(&mut self, number: usize) {
        self.measured.take();
        if self.get(number).is_some_and(|slice| slice.table.is_empty()) {
            let index = std::mem::replace(&mut self.indexes[number], ABSENT);
            self.held.swap_remove(usize::from(index));
            if let Some(moved) = self.held.get(usize::from(index)) {
                self.indexes[moved.number] = index;
            }
            self.held.shrink_to_fit();
        }
    }

    /// Iterates over the slices that take memory, in any order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Slice> {
        self.held.iter()
    }

    pub(super) fn into_tables(self) -> impl Iterator<Item = HashTable<Object>> {
        self.held.into_iter().map(|slice| slice.table)
    }

    /// Returns the heap size without the objects.
    pub(super) fn heap_bytes(&self) -> usize {
        let bytes = |slice: &Slice| {
            size_of::<Slice>()
                + slice.table.allocation_size()
                + slice.agenda.heap_bytes()
                + slice.changes.heap_bytes()
        };
        let sum = || self.held.iter().map(bytes).sum();
        let total = self.measured.get().unwrap_or_else(sum);
        debug_assert_eq!(total, sum(), "no allocation changes unnoticed");
        self.measured.set(Some(total));
        total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slices_keep_their_objects_when_others_are_freed() {
        let mut slices = Slices::default();
        for number in [7, 63, 0] {
            let table = slices.table_for(number);
            table.insert_unique(0, Object::new(&[number as u8]), |_| 0);
        }
        slices.table_for(7).clear();
        for number in 0..SLICES {
            slices.release(number);
        }
        let key = |number| Some(slices.get(number)?.table.iter().next()?.key().to_vec());
        assert_eq!([7, 63, 0].map(key), [None, Some(vec![63]), Some(vec![0])]);
        assert_eq!(slices.iter().count(), 2);
    }
}
