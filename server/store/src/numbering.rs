//! The numbering: which stored database a client reaches under which number. `SWAPDB` changes it, and moves no data.
//!
//! Logs, links and directories always use the stored number. A database keeps the numbering in its history, and the
//! newest numbering of any database is in effect. A local record carries that numbering unless its database has it, so
//! every prefix of a log has the number under which its writes were made.
//!
//! A numbering is written as [marks](crate::mark): one for each number that has moved, and always one for number 0, so
//! that a swap back to the identity has a mark too.

use crate::mark::{self, Mark, SwapEntry, SwapId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tandem_lock::{RwLock, order};
use tandem_merge::{Dot, History, Origin, Stamp};
use tandem_proto::StoredDatabase;

/// A permutation of the database numbers. The default is the identity, before any `SWAPDB`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Numbering {
    /// The swap that produced it.
    swap: Option<SwapId>,
    /// The stored number for each number that clients select. A missing number maps to itself.
    stored: BTreeMap<u32, StoredDatabase>,
}

impl Numbering {
    /// Returns the stored number of the database that clients select as `number`.
    #[inline]
    pub fn stored(&self, number: u32) -> StoredDatabase {
        self.stored
            .get(&number)
            .copied()
            .unwrap_or(StoredDatabase(number))
    }

    /// Returns the number under which clients select a stored database.
    pub fn number_of(&self, stored: StoredDatabase) -> u32 {
        let found = self.stored.iter().find(|(_, one)| **one == stored);
        found.map_or(stored.0, |(number, _)| *number)
    }

    /// Iterates over the stored numbers of the databases that clients select under another number.
    pub fn moved(&self) -> impl Iterator<Item = StoredDatabase> {
        let pairs = self.stored.iter();
        pairs.filter_map(|(number, stored)| (*number != stored.0).then_some(*stored))
    }

    /// Whether databases were ever swapped, even if they were swapped back.
    pub fn has_swapped(&self) -> bool {
        self.swap.is_some()
    }

    /// Returns two numbers that identify its swap on every instance. Archives store them.
    pub fn fingerprint(&self) -> Option<(u64, u64)> {
        self.entries().next().map(SwapEntry::fingerprint)
    }

    /// Returns the record that brought this numbering into a history.
    pub fn record_in(&self, history: &History) -> Option<Dot> {
        self.marks().next()?.record_in(history)
    }

    /// Returns the numbering after a swap of two numbers.
    pub(crate) fn swapped(&self, one: u32, other: u32, now: Stamp, writer: Origin) -> Self {
        let mut stored = self.stored.clone();
        stored.insert(one, self.stored(other));
        stored.insert(other, self.stored(one));
        stored.retain(|number, stored| *number != stored.0);
        stored.entry(0).or_insert(StoredDatabase(0));
        let swap = Some(SwapId::after(self.swap, now, writer));
        Self { swap, stored }
    }

    /// Iterates over its marks. One record must carry them all.
    pub(crate) fn marks(&self) -> impl Iterator<Item = Mark> {
        self.entries().map(Mark::Swap)
    }

    /// The numbers fit, because there are at most 256 selectable databases.
    fn entries(&self) -> impl Iterator<Item = SwapEntry> {
        self.stored.iter().filter_map(|(number, stored)| {
            Some(SwapEntry {
                swap: self.swap?,
                number: *number as u8,
                stored: stored.0 as u8,
            })
        })
    }

    /// Returns the newest numbering of a history, and removes the older ones from it.
    fn take_newest(history: &mut History) -> Option<Self> {
        let newest = SwapEntry::all_in(history).next_back()?.swap;
        mark::forget_other_swaps(history, newest);
        let stored: BTreeMap<u32, StoredDatabase> = SwapEntry::all_in(history)
            .map(|entry| (u32::from(entry.number), StoredDatabase(entry.stored.into())))
            .collect();
        let mut targets: Vec<u32> = stored.values().map(|it| it.0).collect();
        targets.sort_unstable();
        // Anything but a permutation would hide a database.
        let is_permutation = stored.keys().eq(&targets);
        is_permutation.then_some(Self {
            swap: Some(newest),
            stored,
        })
    }
}

/// The numberings of all databases of a store. Its lock is taken after the commit lock of a database.
#[derive(Default)]
pub struct Numberings {
    state: RwLock<State, order::Innermost>,
    version: AtomicU64,
    is_unannounced: AtomicBool,
    on_change: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

#[derive(Default)]
struct State {
    current: Arc<Numbering>,
    /// The numbering of each database that has one, by stored number.
    held: BTreeMap<StoredDatabase, Arc<Numbering>>,
}

impl Numberings {
    /// Returns a number that rises when the numbering changes or becomes [complete](Self::is_complete). It is 0 until
    /// there is a swap.
    #[inline]
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Returns the numbering that is in effect.
    pub fn current(&self) -> Arc<Numbering> {
        Arc::clone(&self.state.read().current)
    }

    /// Whether each database that `SWAPDB` has renumbered has a numbering in its own history.
    pub fn is_complete(&self) -> bool {
        let state = self.state.read();
        let mut moved = state.current.moved();
        moved.all(|stored| state.held.contains_key(&stored))
    }

    /// Returns the current numbering, unless this database's history has it already.
    pub fn missing_in(&self, stored: StoredDatabase) -> Option<Arc<Numbering>> {
        let state = self.state.read();
        let held = state.held.get(&stored).and_then(|held| held.swap);
        (held < state.current.swap).then(|| Arc::clone(&state.current))
    }

    /// Sets the function that is called after each change, by the thread that made it and without locks on data. Only
    /// the first one is used.
    pub fn set_on_change(&self, on_change: Box<dyn Fn() + Send + Sync>) {
        drop(self.on_change.set(on_change));
    }

    /// Reads the numbering in a database's history, and updates the current one. Call [`Self::announce`] afterwards.
    #[cold]
    pub(crate) fn note(&self, stored: StoredDatabase, history: &mut History) {
        let mut state = self.state.write();
        let before = match Numbering::take_newest(history) {
            Some(numbering) => state.held.insert(stored, Arc::new(numbering)),
            None => state.held.remove(&stored),
        };
        let newest = state.held.values().max_by_key(|held| held.swap);
        let newest = newest.cloned().unwrap_or_default();
        let has_changed = newest != state.current;
        let completes = before.is_none() && newest.moved().any(|moved| moved == stored);
        state.current = newest;
        self.is_unannounced.fetch_or(has_changed, Ordering::AcqRel);
        if has_changed || completes {
            self.version.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// Reports a change, if there was one.
    pub(crate) fn announce(&self) {
        if self.is_unannounced.swap(false, Ordering::AcqRel)
            && let Some(on_change) = self.on_change.get()
        {
            on_change();
        }
    }
}

impl std::fmt::Debug for Numberings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.current().fmt(f)
    }
}
