//! Observers of the keys of a shard: transactions that watch them, and clients that wait until they have content.
//! Every change passes here under the shard's lock, whichever instance made it.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

/// The interests in one shard.
#[derive(Debug, Default)]
pub(crate) struct Interests {
    /// Flags of transactions, by the hash of the key. A watch ends when its flag is dropped.
    watches: HashMap<u64, Vec<Weak<AtomicBool>>>,
    /// Changes since flags that are gone were removed.
    changes: usize,
    /// Ids of the clients that wait for a key, the longest first.
    waits: HashMap<Vec<u8>, VecDeque<u64>>,
    /// Keys of `waits` that a removal makes ready, too.
    woken_by_removal: HashSet<Vec<u8>>,
    /// Keys with waiting clients that content was written to.
    ready: Vec<Vec<u8>>,
}

impl Interests {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.watches.is_empty() && self.waits.is_empty()
    }

    /// Adds a watch; the flag is set by the next change of the key.
    pub(crate) fn watch(&mut self, hash: u64) -> Arc<AtomicBool> {
        let flag = Arc::new(AtomicBool::new(false));
        let flags = self.watches.entry(hash).or_default();
        flags.push(Arc::downgrade(&flag));
        flag
    }

    /// Has a client wait for a key, behind those that do already.
    pub(crate) fn wait(&mut self, key: &[u8], client: u64) {
        let clients = self.waits.entry(key.to_vec()).or_default();
        if !clients.contains(&client) {
            clients.push_back(client);
        }
    }

    /// Makes removals from a key wake its waiting clients.
    pub(crate) fn wake_on_removal(&mut self, key: &[u8]) {
        self.woken_by_removal.insert(key.to_vec());
    }

    /// Notes that all keys were removed.
    pub(crate) fn flushed(&mut self) {
        self.ready.extend(self.woken_by_removal.iter().cloned());
    }

    /// Ends the wait of a client for a key.
    pub(crate) fn end_wait(&mut self, key: &[u8], client: u64) {
        if let Some(clients) = self.waits.get_mut(key) {
            clients.retain(|one| *one != client);
            if clients.is_empty() {
                self.waits.remove(key);
                self.woken_by_removal.remove(key);
            }
        }
    }

    /// The clients that wait for a key, the longest first.
    pub(crate) fn waiting(&self, key: &[u8]) -> impl Iterator<Item = u64> {
        self.waits.get(key).into_iter().flatten().copied()
    }

    /// A key was changed: content was written to it, or at least clients see the difference.
    #[cold]
    pub(crate) fn changed(&mut self, (hash, key): (u64, &[u8]), has_content: bool, is_seen: bool) {
        if is_seen {
            self.notify_watches(hash);
        }
        let wakes = if has_content {
            self.waits.contains_key(key)
        } else {
            self.woken_by_removal.contains(key)
        };
        if wakes && self.ready.iter().all(|one| one != key) {
            self.ready.push(key.to_vec());
        }
    }

    fn notify_watches(&mut self, hash: u64) {
        let flags = self.watches.get(&hash).into_iter().flatten();
        for flag in flags.filter_map(Weak::upgrade) {
            flag.store(true, Ordering::Relaxed);
        }
        self.changes += 1;
        if self.changes > self.watches.len() {
            self.changes = 0;
            self.watches.retain(|_, flags| {
                flags.retain(|flag| flag.strong_count() > 0);
                !flags.is_empty()
            });
        }
    }

    /// The shard holds another state: any key may have content.
    pub(crate) fn replaced(&mut self) {
        self.ready = self.waits.keys().cloned().collect();
        let hashes: Vec<u64> = self.watches.keys().copied().collect();
        for hash in hashes {
            self.notify_watches(hash);
        }
    }

    #[inline]
    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Takes the keys with waiting clients that content was written to since the last call.
    pub(crate) fn take_ready(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.ready)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watches_are_told_of_their_key_and_forgotten_when_they_end() {
        let mut interests = Interests::default();
        let (one, other) = (interests.watch(1), interests.watch(2));
        interests.changed((1, b"k"), false, true);
        assert!(one.load(Ordering::Relaxed) && !other.load(Ordering::Relaxed));
        drop((one, other));
        (0..4).for_each(|hash| interests.changed((hash, b"k"), true, true));
        assert!(interests.is_empty());
    }

    #[test]
    fn clients_wait_in_line_until_a_key_has_content() {
        let mut interests = Interests::default();
        for client in [7, 3, 7, 5] {
            interests.wait(b"k", client);
        }
        let waiting = |interests: &Interests| interests.waiting(b"k").collect::<Vec<_>>();
        assert_eq!(waiting(&interests), [7, 3, 5]);
        // Another key, and a removal.
        for (key, has_content) in [(&b"other"[..], true), (b"k", false)] {
            interests.changed((1, key), has_content, true);
            assert!(!interests.has_ready());
        }
        interests.changed((1, b"k"), true, true);
        interests.changed((1, b"k"), true, true);
        assert_eq!(interests.take_ready(), [b"k"]);
        assert!(!interests.has_ready());
        for client in [3, 7, 5] {
            interests.end_wait(b"k", client);
        }
        assert!(interests.is_empty());
    }
}
