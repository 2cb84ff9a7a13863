//! The keys of a slice that have changed since a checkpoint took it, so that the next one need not visit the others.

use crate::due::Due;
use crate::hash::table_hash;
use hashbrown::HashTable;
use tandem_merge::Object;

/// Keys are listed until one in this many has changed. A visit of all objects then costs little more than the lookups,
/// and the list stays below two bytes per object.
const LISTED_PART: usize = 8;

/// A set of keys that includes all changed ones.
#[derive(Debug)]
enum Keys {
    /// Hashes, which may repeat.
    Listed(Vec<u64>),
    All,
}

/// The changes in one slice.
#[derive(Debug)]
pub(crate) struct Changes {
    keys: Keys,
    /// Hashes of keys, each with a state that the index by time may still list.
    former: Vec<(u64, Due)>,
}

impl Default for Changes {
    fn default() -> Self {
        Self {
            keys: Keys::Listed(Vec::new()),
            former: Vec::new(),
        }
    }
}

impl Changes {
    /// Notes a key that becomes dirty, in a slice with `object_count` objects.
    #[inline]
    pub(super) fn note(&mut self, hash: u64, former: Due, object_count: usize) {
        if former != Due::NEVER {
            self.former.push((hash, former));
        }
        if let Keys::Listed(hashes) = &mut self.keys
            && hashes.last() != Some(&hash)
        {
            if hashes.len() < object_count / LISTED_PART {
                hashes.push(hash);
            } else {
                self.keys = Keys::All;
            }
        }
    }

    /// Returns the hashes of the keys with their former states.
    pub(super) fn into_former(self) -> Vec<(u64, Due)> {
        self.former
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(&self.keys, Keys::Listed(hashes) if hashes.is_empty())
    }

    /// Whether all objects of the slice have to be visited.
    pub(crate) fn is_all(&self) -> bool {
        matches!(self.keys, Keys::All)
    }

    /// Returns the buckets of the objects that may have changed, some of them more than once.
    pub(super) fn buckets(&self, table: &HashTable<Object>) -> Vec<usize> {
        match &self.keys {
            Keys::All => table.iter_buckets().collect(),
            Keys::Listed(hashes) => {
                let near = |hash: &u64| table.iter_hash_buckets(table_hash(*hash));
                hashes.iter().flat_map(near).collect()
            }
        }
    }

    /// Prepares for [`former_of`](Self::former_of).
    pub(super) fn sort(&mut self) {
        self.former.sort_unstable();
        self.former.dedup();
    }

    /// Iterates over the former states of the keys with this hash.
    pub(crate) fn former_of(&self, hash: u64) -> impl Iterator<Item = Due> {
        let first = self.former.partition_point(|(other, _)| *other < hash);
        let rest = self.former[first..].iter();
        rest.map_while(move |(other, due)| (*other == hash).then_some(*due))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let listed = match &self.keys {
            Keys::Listed(hashes) => hashes.capacity(),
            Keys::All => 0,
        };
        listed * size_of::<u64>() + self.former.capacity() * size_of::<(u64, Due)>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::hash_key;

    #[test]
    fn few_changes_visit_few_objects_and_many_take_no_memory() {
        let mut table = HashTable::with_capacity(1_000);
        let keys = (0..1_000u32).map(u32::to_le_bytes);
        for key in keys.clone() {
            table.insert_unique(table_hash(hash_key(&key)), Object::new(&key), |_| 0);
        }
        let mut changes = Changes::default();
        for key in keys.clone().take(10) {
            changes.note(hash_key(&key), Due::NEVER, table.len());
        }
        assert!((10..20).contains(&changes.buckets(&table).len()));
        for key in keys {
            changes.note(hash_key(&key), Due::NEVER, table.len());
        }
        assert_eq!(changes.buckets(&table).len(), 1_000);
        assert_eq!(changes.heap_bytes(), 0);
    }
}
