//! The journal in memory: decides which conflicts are new, which are folded, and when entries are dropped.

use super::entries::Entries;
use super::entry::Entry;
use std::collections::{HashSet, VecDeque};
use tandem_proto::conflict::Order;
use tandem_proto::status::ConflictsStatus;

/// Largest size of all entries.
pub(super) const BYTES_MAX: usize = 8 << 20;
/// Length of the longest key that gets an entry. Keys are never cut, because permissions apply to the whole key.
pub(super) const KEY_BYTES_MAX: usize = 16 << 10;
/// Number of conflicts that are recognised when they are reported again. The same number applies to folded ones.
pub(super) const TRACES_MAX: usize = 100_000;

/// The settings of a journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// Largest number of entries. With 0, conflicts are only counted.
    pub entries_max: usize,
    /// Whether entries have values and fields.
    pub keeps_values: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            entries_max: 10_000,
            keeps_values: true,
        }
    }
}

/// How the journal has learned of a conflict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Report {
    /// A merge has just found it.
    Fresh,
    /// Recovery has found it again, so the file has probably counted it.
    Replayed,
    /// Another instance has sent it, and may be the only one that has seen it.
    Imported,
}

/// The record that a conflict was counted. It outlasts the entry.
#[derive(Debug, Clone, Copy)]
pub(super) struct Trace {
    pub(super) fingerprint: u64,
    /// Time of the losing write.
    pub(super) time_ms: u64,
}

/// The record of the conflicts that were counted.
#[derive(Debug, Clone, Default)]
pub(super) struct Ledger {
    /// The highest cursor so far. An entry gets the next one when it is added, and whenever its count rises.
    pub(super) last_cursor: u64,
    /// Number of counted conflicts that no entry includes.
    pub(super) dropped: u64,
    /// A time after those of all discarded traces. A conflict from before it may have been counted already.
    pub(super) horizon_ms: u64,
    pub(super) traces: VecDeque<Trace>,
    /// The fingerprints of folded conflicts. They are apart from the traces, so that a hot key cannot move the horizon.
    pub(super) repeats: VecDeque<u64>,
}

/// The state that survives a restart.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) ledger: Ledger,
    /// The entries with their cursors, oldest first.
    pub(super) entries: Vec<(u64, Entry)>,
}

/// The contents, within their limits.
#[derive(Debug, Default)]
pub(super) struct Ring {
    ledger: Ledger,
    entries: Entries,
    settings: Settings,
    /// The fingerprints of the traces and the repeats.
    known: HashSet<u64>,
    /// Rises with each change of the contents.
    version: u64,
    /// Number of imports from before the horizon, since the start.
    ignored: u64,
}

impl Ring {
    pub(super) fn new(contents: Contents, settings: Settings) -> Self {
        let Contents { ledger, entries } = contents;
        let mut known: HashSet<u64> = ledger.repeats.iter().copied().collect();
        known.extend(ledger.traces.iter().map(|it| it.fingerprint));
        let mut ring = Self {
            ledger,
            known,
            ..Self::default()
        };
        for (cursor, mut entry) in entries {
            // Release 0.2.0 has stored an entry for each write.
            if let Some((_, mut earlier)) = ring.entries.take(entry.subject) {
                earlier.fold(entry, true);
                entry = earlier;
            }
            ring.entries.insert(cursor, entry);
        }
        ring.configure(settings);
        ring
    }

    pub(super) fn contents(&self) -> Contents {
        Contents {
            ledger: self.ledger.clone(),
            entries: self.entries.to_vec(),
        }
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn ignored(&self) -> u64 {
        self.ignored
    }

    pub(super) fn status(&self) -> ConflictsStatus {
        ConflictsStatus {
            total: self.entries.writes() + self.ledger.dropped,
            kept: self.entries.len() as u64,
            dropped: self.ledger.dropped,
        }
    }

    pub(super) fn configure(&mut self, settings: Settings) {
        self.settings = settings;
        if !settings.keeps_values && self.entries.omit_values() {
            self.version += 1;
        }
        self.trim();
    }

    pub(super) fn add(&mut self, mut entry: Entry, report: Report) {
        if entry.conflict.count == 1 && self.known.contains(&entry.fingerprint) {
            return;
        }
        if !self.settings.keeps_values {
            entry.omit_values();
        }
        match self.entries.take(entry.subject) {
            Some(kept) => self.add_repeat(kept, entry, report),
            None => self.add_first(entry, report),
        }
        self.trim();
    }

    pub(super) fn entries(&self) -> &Entries {
        &self.entries
    }

    pub(super) fn omit_values_at(&mut self, cursor: u64) {
        self.version += u64::from(self.entries.omit_values_at(cursor));
    }

    pub(super) fn count_dropped(&mut self, count: u64) {
        self.ledger.dropped += count;
        self.version += count;
    }

    /// Forgets all conflicts. Cursors stay valid.
    pub(super) fn clear(&mut self) {
        self.version += self.status().total;
        self.ledger = Ledger {
            last_cursor: self.ledger.last_cursor,
            ..Ledger::default()
        };
        self.entries = Entries::default();
        self.known.clear();
    }

    /// Returns the entry at a cursor, or else the next one in this order, with its own cursor.
    pub(super) fn seek(&self, cursor: u64, order: Order) -> Option<(u64, &Entry)> {
        self.entries.seek(cursor, order)
    }

    /// Adds a conflict whose subject has no entry.
    fn add_first(&mut self, entry: Entry, report: Report) {
        let trace = Trace {
            fingerprint: entry.fingerprint,
            time_ms: entry.conflict.loser.time_ms,
        };
        if self.known.contains(&trace.fingerprint) {
            return;
        }
        // Its trace may have been discarded. It would then count twice, and could circle between instances.
        if report != Report::Fresh && trace.time_ms < self.ledger.horizon_ms {
            self.ignored += u64::from(report == Report::Imported);
            return;
        }
        self.remember(trace);
        if entry.conflict.key.len() > KEY_BYTES_MAX {
            self.count_dropped(entry.conflict.count);
            return;
        }
        self.append(entry);
    }

    /// Folds a conflict into the entry of its subject, which the caller has taken out, and puts that entry back.
    fn add_repeat(&mut self, (cursor, mut kept): (u64, Entry), entry: Entry, report: Report) {
        let fingerprint = entry.fingerprint;
        let is_unknown = fingerprint != kept.fingerprint && !self.known.contains(&fingerprint);
        let may_be_forgotten = report != Report::Fresh && self.ledger.repeats.len() >= TRACES_MAX;
        let is_unseen = is_unknown && !may_be_forgotten;
        let count = kept.conflict.count;
        kept.fold(entry, is_unseen);
        let has_risen = kept.conflict.count > count;
        if is_unseen || (is_unknown && has_risen) {
            self.remember_repeat(fingerprint);
        }
        // The new cursor makes links send the entry again. Counts only rise, so that ends when all instances agree.
        if has_risen {
            self.append(kept);
        } else {
            self.entries.insert(cursor, kept);
        }
    }

    fn append(&mut self, entry: Entry) {
        self.ledger.last_cursor += 1;
        self.entries.insert(self.ledger.last_cursor, entry);
        self.version += 1;
    }

    fn remember(&mut self, trace: Trace) {
        let ledger = &mut self.ledger;
        if ledger.traces.len() >= TRACES_MAX
            && let Some(oldest) = ledger.traces.pop_front()
        {
            self.known.remove(&oldest.fingerprint);
            ledger.horizon_ms = ledger.horizon_ms.max(oldest.time_ms.saturating_add(1));
        }
        self.known.insert(trace.fingerprint);
        ledger.traces.push_back(trace);
    }

    fn remember_repeat(&mut self, fingerprint: u64) {
        if self.ledger.repeats.len() >= TRACES_MAX
            && let Some(oldest) = self.ledger.repeats.pop_front()
        {
            self.known.remove(&oldest);
        }
        self.known.insert(fingerprint);
        self.ledger.repeats.push_back(fingerprint);
        self.version += 1;
    }

    fn trim(&mut self) {
        while (self.entries.len() > self.settings.entries_max || self.entries.bytes() > BYTES_MAX)
            && let Some(evicted) = self.entries.evict()
        {
            self.count_dropped(evicted.conflict.count);
        }
    }
}
