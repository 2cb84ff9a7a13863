//! The keys of a copy that are not known to be equal on both sides. The cut-over has to compare only these.
//!
//! Once a pass over all keys has begun, and unless [`Ledger::needs_pass`], every key is in one of four states:
//!
//! - the pass has yet to reach it;
//! - it was equal when it was last compared, and neither server has changed it since;
//! - a feed is going to report it;
//! - it is listed here.

use std::collections::{BTreeMap, BTreeSet};

use crate::exchange::Bytes;

/// The reason why the target cannot get an exact copy of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Flaw {
    /// Its last copy has failed.
    Failed,
    /// The source lists it, but reads it as missing.
    Hidden,
    /// The target has a group of this stream before entries that it has read.
    Rewound,
    /// The target has the bytes of this HyperLogLog, but cannot use them.
    HyperLogLog,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// Whether all changes on both sides have been named since the last pass began.
    is_complete: bool,
    /// Keys that either side has changed since they were last compared.
    changed: BTreeSet<Bytes>,
    /// Keys that can change without a report.
    unwatched: BTreeSet<Bytes>,
    flaws: BTreeMap<Bytes, Flaw>,
    /// At least the number of hashes with fields that expire. Tandem counts those as expiring keys, and Redis does not.
    pub(super) expiring_hashes: usize,
}

impl Ledger {
    /// Notes the start of a pass. `is_watched` says whether the changes on both sides are reported from now on.
    pub(super) fn begin_pass(&mut self, is_watched: bool) {
        *self = Self {
            is_complete: is_watched,
            ..Self::default()
        };
    }

    /// Notes that any key may have changed.
    pub(super) fn lose_track(&mut self) {
        self.is_complete = false;
        self.changed.clear();
        self.unwatched.clear();
    }

    /// Whether only a pass over all keys can show that the copy is complete.
    pub(super) fn needs_pass(&self) -> bool {
        // Only a scan can tell whether a hidden key is gone.
        !self.is_complete || self.count(Flaw::Hidden) > 0
    }

    pub(super) fn note_changed(&mut self, keys: impl IntoIterator<Item = Bytes>) {
        if self.is_complete {
            self.changed.extend(keys);
        }
    }

    pub(super) fn note_unwatched(&mut self, key: Bytes) {
        if self.is_complete {
            self.unwatched.insert(key);
        }
    }

    /// Returns the changed keys, which the caller has to compare. Those with a flaw wait for the cut-over, because
    /// copying them again would change them again.
    pub(super) fn take_changed(&mut self) -> Vec<Bytes> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed.filter(|key| !self.has_flaw(key)).collect()
    }

    /// Returns the changed keys and those with a flaw, which the caller has to compare.
    pub(super) fn take_doubtful(&mut self) -> Vec<Bytes> {
        let mut keys = std::mem::take(&mut self.changed);
        keys.extend(std::mem::take(&mut self.flaws).into_keys());
        keys.into_iter().collect()
    }

    /// Returns the keys that can change without a report. The caller has to compare them, and to note them again.
    pub(super) fn take_unwatched(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.unwatched).into_iter().collect()
    }

    pub(super) fn set_flaw(&mut self, key: Bytes, flaw: Flaw) {
        self.flaws.insert(key, flaw);
    }

    /// Notes that a key has been copied. A comparison will find the flaws that it has kept, unless it is hidden.
    pub(super) fn note_copied(&mut self, key: &[u8]) {
        if self
            .flaws
            .get(key)
            .is_some_and(|flaw| *flaw != Flaw::Hidden)
        {
            self.flaws.remove(key);
        }
        if self.is_complete {
            self.changed.insert(key.to_vec());
        }
    }

    pub(super) fn has_flaw(&self, key: &[u8]) -> bool {
        self.flaws.contains_key(key)
    }

    pub(super) fn has_flaws(&self) -> bool {
        !self.flaws.is_empty()
    }

    pub(super) fn count(&self, flaw: Flaw) -> usize {
        self.flaws.values().filter(|it| **it == flaw).count()
    }

    /// Returns the number of keys that the target lacks.
    pub(super) fn lacking_count(&self) -> usize {
        self.count(Flaw::Failed) + self.count(Flaw::Hidden)
    }
}

#[cfg(test)]
mod tests {
    use super::{Flaw, Ledger};

    fn watched() -> Ledger {
        let mut ledger = Ledger::default();
        assert!(ledger.needs_pass());
        ledger.begin_pass(true);
        ledger
    }

    #[test]
    fn a_key_with_a_flaw_is_compared_only_at_the_cut_over() {
        let mut ledger = watched();
        ledger.note_changed([b"a".to_vec(), b"b".to_vec()]);
        ledger.set_flaw(b"b".to_vec(), Flaw::Failed);
        assert_eq!(ledger.take_changed(), [b"a"]);
        assert!(!ledger.needs_pass());
        assert_eq!(ledger.take_doubtful(), [b"b"]);
    }

    #[test]
    fn copying_a_hidden_key_does_not_clear_it() {
        let mut ledger = watched();
        ledger.set_flaw(b"k".to_vec(), Flaw::Hidden);
        ledger.note_copied(b"k");
        assert!(ledger.needs_pass());
        assert_eq!(ledger.lacking_count(), 1);
    }
}
