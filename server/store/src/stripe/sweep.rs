//! The bookkeeping of a stripe for the sweeper: which keys are due, which have expired, and which must wait.

use super::slices::Slice;
use super::{Stripe, next_look_at};
use crate::agenda::Agenda;
use crate::hash::{SliceId, hash_key, slice_of, table_hash};
use crate::tree::{ReadScope, TreeError};
use tandem_merge::{NEVER, Object, Stamp};

/// Number of agenda entries that are tolerated beyond two per object in memory.
const SPARE_ENTRIES: usize = 64;

impl Stripe {
    /// Schedules a key in its slice's agenda, unless `at` is [`NEVER`].
    #[inline]
    pub(crate) fn enter(&mut self, at: Stamp, hash: u64) {
        if at != NEVER {
            self.push_entry(at, hash);
        }
    }

    fn push_entry(&mut self, at: Stamp, hash: u64) {
        let Some(Slice { table, agenda, .. }) = self.slices.schedule(slice_of(hash)) else {
            return;
        };
        agenda.push(at, hash);
        // Rebuilds the agenda when most of its entries are stale.
        if agenda.len() > 2 * table.len() + SPARE_ENTRIES {
            agenda.clear();
            for object in &*table {
                let at = next_look_at(object);
                if at != NEVER {
                    agenda.push(at, hash_key(object.key()));
                }
            }
        }
    }

    /// Removes and returns the next due entry of a slice's agenda.
    pub(crate) fn pop_due(&mut self, id: SliceId, now: Stamp) -> Option<u64> {
        self.slices.pop_due(id, now)
    }

    /// Returns the slices whose agendas may have entries, one bit each.
    pub(crate) fn scheduled(&self) -> u64 {
        self.slices.scheduled()
    }

    /// Calls `read` with each object that an agenda entry may refer to, in a scope of its own. Yields the hash of its
    /// key with the result.
    pub(crate) fn read_due<T>(
        &self,
        entry: u64,
        read: impl Fn(&Object) -> T,
    ) -> impl Iterator<Item = (u64, Result<T, TreeError>)> {
        let objects = self.candidates(entry);
        objects.map(move |(hash, object)| (hash, ReadScope::run(|_| read(object))))
    }

    /// Iterates over the objects in memory that an agenda entry may refer to.
    fn candidates(&self, entry: u64) -> impl Iterator<Item = (u64, &Object)> {
        let tables = self.table(entry).into_iter();
        let near = tables.flat_map(move |table| table.iter_hash(table_hash(entry)));
        near.map(|object| (hash_key(object.key()), object))
            .filter(move |(hash, _)| Agenda::may_refer_to(entry, *hash))
    }

    /// Excludes an expired key from the counts.
    pub(crate) fn note_ended(&mut self, hash: u64) {
        self.interests
            .ends
            .note(hash, crate::key_history::End::Possible);
        self.ended.insert(hash);
    }

    /// Whether the expiry of a key was noted.
    pub(crate) fn has_ended(&self, hash: u64) -> bool {
        self.ended.contains(&hash)
    }

    /// Notes that the garbage of a key must stay until other members have confirmed it.
    pub(crate) fn note_leftovers(&mut self, hash: u64) {
        self.leftovers.push(hash);
    }

    /// Schedules all postponed keys that are in memory again. Returns the number of postponed keys.
    pub(crate) fn recall(&mut self) -> usize {
        let mut stayed = std::mem::take(&mut self.leftovers);
        stayed.extend(&self.ended);
        for hash in &stayed {
            if self.candidates(*hash).next().is_some() {
                self.enter(0, *hash);
            }
        }
        stayed.len()
    }
}
