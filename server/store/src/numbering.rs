//! The numbering: which stored database a client reaches under which number. `SWAPDB` changes it, and moves no data.
//!
//! Logs, links and directories always use the stored number. A database keeps the numbering in its history, and the
//! newest numbering of any database is in effect. A local record carries that numbering unless its database has it, so
//! every prefix of a log has the number under which its writes were made.
//!
//! A numbering is written as closed origins (merge-model.md, rule 10) that no writer can have, one for number 0 and one
//! for each other number that has moved. Every release keeps those across flushes, checkpoints and full resyncs.
//!
//! ```text
//! server id 2^32 - 1 | epoch: 1, generation (63 bits) | incarnation: writer (48 bits), number (8), stored number (8)
//! ```

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tandem_lock::{RwLock, order};
use tandem_merge::{History, Origin, Stamp};

/// The least origin that is an entry of a numbering.
const FIRST_ENTRY: Origin = Origin {
    server_id: u32::MAX,
    epoch: 1 << 63,
    incarnation: 0,
};

/// Whether a closed origin is an entry of a numbering.
pub fn is_entry(origin: &Origin) -> bool {
    *origin >= FIRST_ENTRY
}

/// Returns the epoch and the writer of an entry, which identify and order numberings.
fn id_of(entry: &Origin) -> (u64, u64) {
    (entry.epoch, entry.incarnation >> 16)
}

/// A permutation of the database numbers. The default is the identity, before any `SWAPDB`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Numbering {
    id: (u64, u64),
    /// The stored number for each number that clients select. A missing number maps to itself.
    stored: BTreeMap<u32, u32>,
}

impl Numbering {
    /// Returns the stored number of the database that clients select as `number`.
    #[inline]
    pub fn stored(&self, number: u32) -> u32 {
        self.stored.get(&number).copied().unwrap_or(number)
    }

    /// Returns the number under which clients select a stored database.
    pub fn number_of(&self, stored: u32) -> u32 {
        let found = self.stored.iter().find(|(_, one)| **one == stored);
        found.map_or(stored, |(number, _)| *number)
    }

    /// Iterates over the stored numbers of the databases that clients select under another number.
    pub fn moved(&self) -> impl Iterator<Item = u32> {
        let pairs = self.stored.iter();
        pairs.filter_map(|(number, stored)| (number != stored).then_some(*stored))
    }

    /// Whether databases were ever swapped, even if they were swapped back.
    pub fn has_swapped(&self) -> bool {
        self.id != (0, 0)
    }

    /// Returns the next numbering. Its generation follows the clock, so that the later of two concurrent swaps wins.
    pub(crate) fn swapped(&self, (one, other): (u32, u32), now: Stamp, writer: Origin) -> Self {
        let mut stored = self.stored.clone();
        stored.extend([(one, self.stored(other)), (other, self.stored(one))]);
        stored.retain(|number, stored| number != stored);
        stored.entry(0).or_insert(0);
        let epoch = (FIRST_ENTRY.epoch | now).max(self.id.0.saturating_add(1));
        let id = (epoch, writer.incarnation >> 16);
        Self { id, stored }
    }

    /// Iterates over the entries that a record carries.
    pub fn entries(&self) -> impl Iterator<Item = Origin> {
        self.stored.iter().map(|(number, stored)| Origin {
            epoch: self.id.0,
            incarnation: self.id.1 << 16 | u64::from(number << 8 | stored),
            ..FIRST_ENTRY
        })
    }

    /// Returns the newest numbering of a history, and removes the older ones from it.
    fn take_newest(history: &mut History) -> Option<Self> {
        let id = id_of(history.ends.range(FIRST_ENTRY..).next_back()?.0);
        let ends = &mut history.ends;
        ends.retain(|origin, _| !is_entry(origin) || id_of(origin) == id);
        let pair = |(entry, _): (&Origin, _)| {
            let [.., number, stored] = entry.incarnation.to_be_bytes();
            (number.into(), stored.into())
        };
        let stored: BTreeMap<u32, u32> = ends.range(FIRST_ENTRY..).map(pair).collect();
        let mut targets: Vec<u32> = stored.values().copied().collect();
        targets.sort_unstable();
        // Anything but a permutation would hide a database.
        let is_permutation = stored.keys().eq(&targets);
        is_permutation.then_some(Self { id, stored })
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
    held: BTreeMap<u32, Arc<Numbering>>,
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
    pub fn missing_in(&self, stored: u32) -> Option<Arc<Numbering>> {
        let state = self.state.read();
        let held = state.held.get(&stored).map_or((0, 0), |held| held.id);
        (held < state.current.id).then(|| Arc::clone(&state.current))
    }

    /// Sets the function that is called after each change, by the thread that made it and without locks on data. Only
    /// the first one is used.
    pub fn set_on_change(&self, on_change: Box<dyn Fn() + Send + Sync>) {
        drop(self.on_change.set(on_change));
    }

    /// Reads the numbering in a database's history, and updates the current one. Call [`Self::announce`] afterwards.
    #[cold]
    pub(crate) fn note(&self, stored: u32, history: &mut History) {
        let mut state = self.state.write();
        let before = match Numbering::take_newest(history) {
            Some(numbering) => state.held.insert(stored, Arc::new(numbering)),
            None => state.held.remove(&stored),
        };
        let newest = state.held.values().max_by_key(|held| held.id);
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
