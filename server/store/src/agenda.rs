//! A priority queue of the times at which the keys of a slice need sweeping. Each entry is one `u64`:
//!
//! ```text
//! time in units of 32 ms, 37 bits | 27 bits of the key's hash
//! ```
//!
//! An entry is only a hint, and may be earlier than the key's expiry: the sweeper then checks the key and schedules it
//! again. Extending a TTL therefore costs nothing here.

use crate::hash::SliceId;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use tandem_merge::Stamp;

/// Bits of the hash in an entry.
const HASH_BITS: u32 = 27;
/// Number of low hash bits that an entry omits. A slice's table does not use them: see
/// [`table_hash`](crate::hash::table_hash).
const SKIPPED_BITS: u32 = 25;
/// Number of low stamp bits that an entry omits: the counter, and 32 ms.
const TIME_SHIFT: u32 = 16 + 5;
/// The last time that fits, in the year 2109.
const TIME_MAX: u64 = (1 << (64 - HASH_BITS)) - 1;

/// The keys of one slice that need sweeping, earliest first.
#[derive(Debug, Default)]
pub(crate) struct Agenda(BinaryHeap<Reverse<u64>>);

impl Agenda {
    /// Schedules a key for the time `at`.
    pub(crate) fn push(&mut self, at: Stamp, hash: u64) {
        let time = (at >> TIME_SHIFT).min(TIME_MAX);
        let part = (hash >> SKIPPED_BITS) & ((1 << HASH_BITS) - 1);
        self.0.push(Reverse(time << HASH_BITS | part));
    }

    /// Removes the next due entry, and returns its hash without the omitted bits.
    pub(crate) fn pop_due(&mut self, now: Stamp, slice: SliceId) -> Option<u64> {
        let Reverse(first) = *self.0.peek()?;
        if first >> HASH_BITS > now >> TIME_SHIFT {
            return None;
        }
        self.0.pop();
        let part = first & ((1 << HASH_BITS) - 1);
        Some(slice.first() | part << SKIPPED_BITS)
    }

    /// Whether an entry may refer to the key with this hash.
    pub(crate) fn may_refer_to(entry: u64, hash: u64) -> bool {
        entry >> SKIPPED_BITS == hash >> SKIPPED_BITS
    }

    /// Returns the number of entries, including those of removed keys.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.0.capacity() * size_of::<u64>()
    }

    pub(crate) fn clear(&mut self) {
        self.0 = BinaryHeap::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::{hash_key, table_hash};
    use hashbrown::HashTable;
    use tandem_merge::stamp::{deadline_of_ms, stamp_of_ms};

    #[test]
    fn keys_are_returned_earliest_first_and_only_when_due() {
        let slice = SliceId {
            stripe: 3,
            slice: 5,
        };
        let first = slice.first();
        let mut agenda = Agenda::default();
        for ms in [9_000, 1_000, 5_000] {
            agenda.push(deadline_of_ms(ms), first | ms << SKIPPED_BITS);
        }
        let mut due = |ms| agenda.pop_due(stamp_of_ms(ms), slice);
        assert_eq!(due(900), None);
        assert_eq!(due(6_000), Some(first | 1_000 << SKIPPED_BITS));
        assert_eq!(due(6_000), Some(first | 5_000 << SKIPPED_BITS));
        assert_eq!(due(6_000), None);
        assert_eq!(due(u64::MAX >> 16), Some(first | 9_000 << SKIPPED_BITS));
    }

    #[test]
    fn an_expiry_beyond_the_range_of_an_entry_is_clamped() {
        let mut agenda = Agenda::default();
        agenda.push(u64::MAX - 1, 1 << SKIPPED_BITS);
        assert_eq!(agenda.pop_due(stamp_of_ms(1 << 41), SliceId::nth(0)), None);
        assert_eq!(agenda.len(), 1);
    }

    #[test]
    fn an_entry_finds_its_key_in_the_table() {
        let mut table = HashTable::new();
        let keys: Vec<u64> = (0..200_000u32)
            .map(|n| hash_key(&n.to_le_bytes()))
            .collect();
        let slice = SliceId::of(keys[0]);
        let here = |hash: &&u64| SliceId::of(**hash) == slice;
        let mut agenda = Agenda::default();
        for hash in keys.iter().filter(here) {
            table.insert_unique(table_hash(*hash), *hash, |hash| table_hash(*hash));
            agenda.push(0, *hash);
        }
        assert!(agenda.len() > 20);
        let mut found = 0;
        while let Some(entry) = agenda.pop_due(0, slice) {
            let mut near = table.iter_hash(table_hash(entry));
            assert!(near.any(|hash| Agenda::may_refer_to(entry, *hash)));
            found += 1;
        }
        assert_eq!(found, table.len());
    }
}
