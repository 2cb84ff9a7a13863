//! The positions in a log that quorum mode compares; see [`Database::committed`](crate::Database::committed).

use crate::lsn::{AtomicLsn, Lsn};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_merge::{Effect, EffectReader};

/// Number of slots among which the keys are divided. A read also waits for a write to another key of its slot.
const SLOTS: usize = 2_048;

fn slot_of(key: &[u8]) -> usize {
    crc32c::crc32c(key) as usize % SLOTS
}

#[derive(Debug)]
pub(crate) struct CommitPoint {
    /// Whether the database is in quorum mode. Otherwise every record counts as committed.
    pub(crate) is_tracked: AtomicBool,
    pub(crate) committed: AtomicLsn,
    /// LSN after the last record. Stored under the commit lock, before the effects of the record are visible.
    pub(crate) last_record: AtomicLsn,
    /// The same for the last record that may concern any key.
    last_of_all: AtomicLsn,
    /// The same for each slot, from the first record in quorum mode on.
    last_by_slot: OnceLock<Box<[AtomicLsn]>>,
}

impl CommitPoint {
    pub(crate) fn new(last_record: Lsn) -> Self {
        Self {
            is_tracked: AtomicBool::new(false),
            committed: AtomicLsn::new(Lsn::ZERO),
            last_record: AtomicLsn::new(last_record),
            last_of_all: AtomicLsn::new(last_record),
            last_by_slot: OnceLock::new(),
        }
    }

    /// Enters or leaves quorum mode, under the commit lock.
    pub(crate) fn track(&self, is_tracked: bool) {
        if !self.is_tracked.load(Ordering::Acquire) {
            let so_far = self.last_record.load(Ordering::Acquire);
            self.last_of_all.store(so_far, Ordering::Release);
        }
        self.is_tracked.store(is_tracked, Ordering::Release);
    }

    /// Notes a record that ends at `lsn`, under the commit lock. `has_marks` says that it has more than effects.
    #[inline]
    pub(crate) fn note_record(&self, lsn: Lsn, effects: &[u8], has_marks: bool) {
        self.last_record.store(lsn, Ordering::Release);
        if self.is_tracked.load(Ordering::Acquire)
            && (has_marks || self.note_keys(lsn, effects).is_none())
        {
            self.last_of_all.store(lsn, Ordering::Release);
        }
    }

    /// Returns `None` if the effects are not limited to the keys that were noted.
    fn note_keys(&self, lsn: Lsn, effects: &[u8]) -> Option<()> {
        let new = || (0..SLOTS).map(|_| AtomicLsn::default()).collect();
        let slots = self.last_by_slot.get_or_init(new);
        let mut reader = EffectReader::new(effects);
        let mut is_noted = false;
        while let Some(effect) = reader.next_effect().ok()? {
            if !is_noted {
                slots[slot_of(effect.key()?)].store(lsn, Ordering::Release);
            }
            if let Effect::Copy { source, .. } = effect {
                slots[slot_of(source)].store(lsn, Ordering::Release);
            }
            is_noted = reader.has_more_on_key();
        }
        Some(())
    }

    /// Returns an LSN that covers every record whose effects a reader of this key may have seen.
    #[inline]
    pub(crate) fn last_of(&self, key: &[u8]) -> Lsn {
        let slots = self.last_by_slot.get();
        let own = slots.map_or(Lsn::ZERO, |it| it[slot_of(key)].load(Ordering::Acquire));
        own.max(self.last_of_all.load(Ordering::Acquire))
    }

    /// Notes that the state was replaced at this LSN. The new state is not known to be committed.
    pub(crate) fn restart_at(&self, head: Lsn) {
        self.committed.store(Lsn::ZERO, Ordering::Release);
        self.last_record.store(head, Ordering::Release);
        self.last_of_all.store(head, Ordering::Release);
    }
}
