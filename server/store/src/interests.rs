//! Observers of the keys of a stripe: transactions that watch them, and clients that wait until they have content.
//! Every change passes here under the stripe's lock, whichever instance made it.

use crate::key_history::{End, Ends, WrittenFields};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use tandem_merge::{CellId, Effect};

/// Returns a number above all earlier ones. It orders waiting clients, and ready keys across stripes.
pub(crate) fn next_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Whether an effect may give a key content of a type that clients can wait for.
pub(crate) fn may_end_wait(effect: &Effect<'_>) -> bool {
    let kind = match effect {
        // Another master may have extended the TTL of content that has expired here.
        Effect::Put {
            cell: CellId::Ttl, ..
        } => return true,
        Effect::Put {
            cell: CellId::Type(kind) | CellId::Element(kind, _),
            ..
        }
        | Effect::Add { kind, .. }
        | Effect::Copy { kind, .. } => kind,
        Effect::Put {
            cell: CellId::Absence,
            ..
        }
        | Effect::SetString { .. }
        | Effect::Discard { .. }
        | Effect::Flush { .. }
        | Effect::Clear { .. }
        | Effect::Expire { .. }
        | Effect::Others { .. }
        | Effect::Remove { .. }
        | Effect::Cut { .. } => return false,
    };
    kind.is_awaited()
}

/// Entries of the table of watches that stay allocated.
const WATCHES_KEPT: usize = 16;

/// The watches and blocked clients of one stripe.
#[derive(Debug, Default)]
pub(crate) struct Interests {
    /// Flags of transactions, by the hash of the key. A watch ends when its flag is set or dropped.
    watches: HashMap<u64, Vec<Weak<AtomicBool>>>,
    /// Number of new watches and changes until ended watches are next removed.
    sweep_in: usize,
    /// Ids of the clients that wait for a key, by their turn in the queue.
    waits: HashMap<Vec<u8>, BTreeMap<u64, u64>>,
    /// Keys of `waits` that a removal makes ready, too.
    woken_by_removal: HashSet<Vec<u8>>,
    /// Keys with waiting clients that have received content, each with the order of that write.
    ready: HashMap<Vec<u8>, u64>,
    pub(crate) fields: WrittenFields,
    pub(crate) ends: Ends,
}

impl Interests {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.watches.is_empty() && self.waits.is_empty() && self.fields.is_empty()
    }

    /// Adds a watch; the flag is set by the next change of the key.
    pub(crate) fn watch(&mut self, hash: u64) -> Arc<AtomicBool> {
        self.sweep_if_due();
        let flag = Arc::new(AtomicBool::new(false));
        let flags = self.watches.entry(hash).or_default();
        flags.push(Arc::downgrade(&flag));
        flag
    }

    /// Queues a client for a key with this turn.
    pub(crate) fn wait(&mut self, key: &[u8], turn: u64, client: u64) {
        self.waits
            .entry(key.to_vec())
            .or_default()
            .insert(turn, client);
    }

    /// Makes removals from a key wake its waiting clients.
    pub(crate) fn wake_on_removal(&mut self, key: &[u8]) {
        self.woken_by_removal.insert(key.to_vec());
    }

    /// Notes that all keys were removed.
    pub(crate) fn flushed(&mut self) {
        self.fields = WrittenFields::default();
        self.ends.note_all(End::Removed);
        self.ready
            .extend(self.woken_by_removal.iter().map(|key| (key.clone(), 0)));
    }

    /// Removes the client with this turn from the queue of a key.
    pub(crate) fn end_wait(&mut self, key: &[u8], turn: u64) {
        if let Some(clients) = self.waits.get_mut(key) {
            clients.remove(&turn);
            if clients.is_empty() {
                self.waits.remove(key);
                self.woken_by_removal.remove(key);
            }
        }
    }

    /// Returns the turn and id of the first client in the queue of a key whose turn is at least `from`.
    pub(crate) fn waiter(&self, key: &[u8], from: u64) -> Option<(u64, u64)> {
        let (turn, client) = self.waits.get(key)?.range(from..).next()?;
        Some((*turn, *client))
    }

    /// Reports a change of a key. `may_serve` means that it may unblock clients, and `is_seen` that it is visible to
    /// them.
    #[cold]
    pub(crate) fn changed(&mut self, (hash, key): (u64, &[u8]), may_serve: bool, is_seen: bool) {
        if is_seen {
            self.notify_watches(hash);
        }
        let wakes = if may_serve {
            self.waits.contains_key(key)
        } else {
            // A write of another type removes a stream, too.
            self.woken_by_removal.contains(key)
        };
        if wakes && !self.ready.contains_key(key) {
            self.ready.insert(key.to_vec(), next_number());
        }
    }

    fn notify_watches(&mut self, hash: u64) {
        let flags = self.watches.remove(&hash).unwrap_or_default();
        for flag in flags.iter().filter_map(Weak::upgrade) {
            flag.store(true, Ordering::Relaxed);
        }
        self.sweep_if_due();
    }

    /// Removes ended watches, after as many calls as there were watches left the last time.
    fn sweep_if_due(&mut self) {
        if self.sweep_in > 0 {
            self.sweep_in -= 1;
            return;
        }
        self.watches.retain(|_, flags| {
            flags.retain(|flag| flag.strong_count() > 0);
            self.sweep_in += flags.len();
            !flags.is_empty()
        });
        self.watches
            .shrink_to(WATCHES_KEPT.max(2 * self.watches.len()));
    }

    /// Reports that the whole state was replaced, so that any key may have changed.
    pub(crate) fn replaced(&mut self) {
        self.fields = WrittenFields::default();
        self.ends.note_all(End::Possible);
        self.ready = self.waits.keys().map(|key| (key.clone(), 0)).collect();
        let hashes: Vec<u64> = self.watches.keys().copied().collect();
        for hash in hashes {
            self.notify_watches(hash);
        }
    }

    #[inline]
    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Takes the keys with waiting clients that have received content since the last call.
    pub(crate) fn take_ready(&mut self) -> HashMap<Vec<u8>, u64> {
        std::mem::take(&mut self.ready)
    }
}

/// Returns the ready keys of several stripes in the order of their writes.
pub(crate) fn in_order(ready: impl Iterator<Item = HashMap<Vec<u8>, u64>>) -> Vec<Vec<u8>> {
    let mut ready: Vec<_> = ready.flatten().map(|(key, number)| (number, key)).collect();
    ready.sort_unstable();
    ready.into_iter().map(|(_, key)| key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_merge::Kind;

    #[test]
    fn a_watch_fires_only_for_its_key_and_is_removed_when_it_ends() {
        let mut interests = Interests::default();
        let (one, other) = (interests.watch(1), interests.watch(2));
        interests.changed((1, b"k"), false, true);
        assert!(one.load(Ordering::Relaxed) && !other.load(Ordering::Relaxed));
        drop((one, other));
        (0..4).for_each(|hash| interests.changed((hash, b"k"), true, true));
        assert!(interests.is_empty());
    }

    #[test]
    fn ended_watches_do_not_accumulate() {
        // A transaction for each new key, and watches of one key that is never written.
        for writes in [true, false] {
            let mut interests = Interests::default();
            let lasting = interests.watch(0);
            for number in 1..1_000 {
                let hash = if writes { number } else { 1 };
                let _flag = interests.watch(hash);
                if writes {
                    interests.changed((hash, b"k"), true, true);
                }
            }
            let held: usize = interests.watches.values().map(Vec::len).sum();
            assert!(held < 8, "{held} watches");
            interests.changed((0, b"k"), true, true);
            assert!(lasting.load(Ordering::Relaxed));
        }
    }

    #[test]
    fn only_writes_to_lists_sorted_sets_and_streams_wake_clients() {
        let (key, value, watermarks) = (
            &b"k"[..],
            &[][..],
            tandem_merge::effect::Watermarks::default(),
        );
        let put = |kind| Effect::Put {
            key,
            cell: CellId::Element(kind, b"e"),
            value,
            watermarks,
        };
        let set = Effect::SetString {
            key,
            value,
            deadline: 0,
            generation: 0,
            watermarks,
        };
        assert!(
            ![put(Kind::Hash), put(Kind::Set), set]
                .iter()
                .any(may_end_wait)
        );
        assert!(
            [Kind::List, Kind::Zset, Kind::Stream]
                .map(put)
                .iter()
                .all(may_end_wait)
        );
    }

    #[test]
    fn clients_wait_in_line_until_a_key_has_content() {
        let mut interests = Interests::default();
        for (turn, client) in [(1, 7), (4, 3), (4, 3), (6, 5)] {
            interests.wait(b"k", turn, client);
        }
        let waiting = [0, 2, 6, 7].map(|from| interests.waiter(b"k", from));
        assert_eq!(waiting, [Some((1, 7)), Some((4, 3)), Some((6, 5)), None]);
        // Another key, and a removal.
        for (key, has_content) in [(&b"other"[..], true), (b"k", false)] {
            interests.changed((1, key), has_content, true);
            assert!(!interests.has_ready());
        }
        interests.changed((1, b"k"), true, true);
        interests.changed((1, b"k"), true, true);
        assert_eq!(in_order([interests.take_ready()].into_iter()), [b"k"]);
        assert!(!interests.has_ready());
        for turn in [4, 1, 6] {
            interests.end_wait(b"k", turn);
        }
        assert!(interests.is_empty());
    }
}
