//! The entries in memory, by cursor, subject and key. Chooses the entry that a full journal drops.

use super::entry::Entry;
use siphasher::sip::SipHasher13;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use tandem_proto::conflict::Order;

/// In a full journal, a key may have one of this many entries before it has to give up its own.
const SHARES: usize = 1_000;

/// At most one entry for each subject.
#[derive(Debug, Default)]
pub(super) struct Entries {
    by_cursor: BTreeMap<u64, Entry>,
    /// The cursor of each subject.
    by_subject: HashMap<u64, u64>,
    /// The cursors of each key, by its hash.
    by_key: HashMap<u64, BTreeSet<u64>>,
    /// The number of entries and the hash of each key.
    key_sizes: BTreeSet<(usize, u64)>,
    bytes: usize,
    writes: u64,
}

impl Entries {
    pub(super) fn len(&self) -> usize {
        self.by_cursor.len()
    }

    /// Returns the size of all entries.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the sum of their counts.
    pub(super) fn writes(&self) -> u64 {
        self.writes
    }

    /// Returns all entries with their cursors, oldest first.
    pub(super) fn to_vec(&self) -> Vec<(u64, Entry)> {
        self.iter().map(|(at, entry)| (at, entry.clone())).collect()
    }

    /// Returns the entry at a cursor, or else the next one in this order, with its own cursor.
    pub(super) fn seek(&self, cursor: u64, order: Order) -> Option<(u64, &Entry)> {
        let (found, entry) = match order {
            Order::OldestFirst => self.by_cursor.range(cursor..).next(),
            Order::NewestFirst => self.by_cursor.range(..=cursor).next_back(),
        }?;
        Some((*found, entry))
    }

    /// Adds an entry. Its cursor and its subject must be unused.
    pub(super) fn insert(&mut self, cursor: u64, entry: Entry) {
        self.bytes += entry.bytes();
        self.writes += entry.conflict.count;
        self.by_subject.insert(entry.subject, cursor);
        self.change_key(&entry, |cursors| cursors.insert(cursor));
        self.by_cursor.insert(cursor, entry);
    }

    /// Removes the entry of a subject, and returns it with its cursor.
    pub(super) fn take(&mut self, subject: u64) -> Option<(u64, Entry)> {
        let cursor = *self.by_subject.get(&subject)?;
        Some((cursor, self.remove(cursor)?))
    }

    /// Removes the oldest entry of the key with the most entries if that exceeds its share, and else the oldest of all.
    pub(super) fn evict(&mut self) -> Option<Entry> {
        let &(size, key) = self.key_sizes.last()?;
        let cursor = if size > (self.len() / SHARES).max(1) {
            self.by_key.get(&key)?.first()
        } else {
            self.by_cursor.keys().next()
        };
        let cursor = *cursor?;
        self.remove(cursor)
    }

    /// Removes all values and fields. Returns whether there were any.
    pub(super) fn omit_values(&mut self) -> bool {
        let mut had_values = false;
        for entry in self.by_cursor.values_mut() {
            had_values |= entry.omit_values();
        }
        self.bytes = self.by_cursor.values().map(Entry::bytes).sum();
        had_values
    }

    /// Removes the values and the field of one entry. Returns whether there were any.
    pub(super) fn omit_values_at(&mut self, cursor: u64) -> bool {
        self.by_cursor.get_mut(&cursor).is_some_and(|entry| {
            self.bytes -= entry.bytes();
            let had_values = entry.omit_values();
            self.bytes += entry.bytes();
            had_values
        })
    }

    /// Iterates over all entries with their cursors, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &Entry)> {
        self.by_cursor.iter().map(|(at, entry)| (*at, entry))
    }

    fn remove(&mut self, cursor: u64) -> Option<Entry> {
        let entry = self.by_cursor.remove(&cursor)?;
        self.bytes -= entry.bytes();
        self.writes -= entry.conflict.count;
        self.by_subject.remove(&entry.subject);
        self.change_key(&entry, |cursors| cursors.remove(&cursor));
        Some(entry)
    }

    fn change_key(&mut self, entry: &Entry, change: impl FnOnce(&mut BTreeSet<u64>) -> bool) {
        let hasher = SipHasher13::new_with_keys(entry.conflict.database.into(), 0);
        let key = hasher.hash(&entry.conflict.key);
        let cursors = self.by_key.entry(key).or_default();
        self.key_sizes.remove(&(cursors.len(), key));
        change(cursors);
        if cursors.is_empty() {
            self.by_key.remove(&key);
        } else {
            self.key_sizes.insert((cursors.len(), key));
        }
    }
}
