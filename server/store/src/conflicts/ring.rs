//! The journal in memory: decides which conflicts are new, and which entries are dropped.

use super::entry::Entry;
use std::collections::{HashSet, VecDeque};
use tandem_proto::conflict::Order;
use tandem_proto::status::ConflictsStatus;

/// Largest size of all entries.
pub(super) const BYTES_MAX: usize = 8 << 20;
/// Length of the longest key that gets an entry. Keys are never cut, because permissions apply to the whole key.
pub(super) const KEY_BYTES_MAX: usize = 16 << 10;
/// Number of conflicts that are recognised when they are reported again.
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

/// The state that survives a restart.
#[derive(Debug, Clone, Default)]
pub(super) struct Contents {
    /// Number of entries that have left. The entry at index `i` has the cursor `removed + i + 1`.
    pub(super) removed: u64,
    /// Number of counted conflicts without an entry.
    pub(super) dropped: u64,
    /// A time after those of all discarded traces. A conflict from before it may have been counted already.
    pub(super) horizon_ms: u64,
    pub(super) traces: VecDeque<Trace>,
    pub(super) entries: VecDeque<Entry>,
}

/// The contents, within their limits.
#[derive(Debug, Default)]
pub(super) struct Ring {
    contents: Contents,
    settings: Settings,
    /// The fingerprints of the traces.
    known: HashSet<u64>,
    /// The size of the entries.
    bytes: usize,
    /// Rises with each change of the contents.
    version: u64,
    /// Number of imports from before the horizon, since the start.
    ignored: u64,
}

impl Ring {
    pub(super) fn new(contents: Contents, settings: Settings) -> Self {
        let mut ring = Self {
            known: contents.traces.iter().map(|it| it.fingerprint).collect(),
            contents,
            ..Self::default()
        };
        ring.configure(settings);
        ring
    }

    pub(super) fn contents(&self) -> &Contents {
        &self.contents
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn ignored(&self) -> u64 {
        self.ignored
    }

    pub(super) fn status(&self) -> ConflictsStatus {
        let kept = self.contents.entries.len() as u64;
        let dropped = self.contents.dropped;
        ConflictsStatus {
            total: kept + dropped,
            kept,
            dropped,
        }
    }

    pub(super) fn configure(&mut self, settings: Settings) {
        self.settings = settings;
        if !settings.keeps_values {
            for entry in &mut self.contents.entries {
                if entry.omit_values() {
                    self.version += 1;
                }
            }
        }
        self.bytes = self.contents.entries.iter().map(Entry::bytes).sum();
        self.trim();
    }

    pub(super) fn add(&mut self, mut entry: Entry, report: Report) {
        let trace = Trace {
            fingerprint: entry.fingerprint,
            time_ms: entry.conflict.loser.time_ms,
        };
        if self.known.contains(&trace.fingerprint) {
            return;
        }
        // Its trace may have been discarded. It would then count twice, and could circle between instances.
        if report != Report::Fresh && trace.time_ms < self.contents.horizon_ms {
            self.ignored += u64::from(report == Report::Imported);
            return;
        }
        self.remember(trace);
        if entry.conflict.key.len() > KEY_BYTES_MAX {
            self.count_dropped(1);
            return;
        }
        if !self.settings.keeps_values {
            entry.omit_values();
        }
        self.bytes += entry.bytes();
        self.contents.entries.push_back(entry);
        self.version += 1;
        self.trim();
    }

    pub(super) fn count_dropped(&mut self, count: u64) {
        self.contents.dropped += count;
        self.version += count;
    }

    /// Forgets all conflicts. Cursors stay valid.
    pub(super) fn clear(&mut self) {
        let status = self.status();
        self.contents = Contents {
            removed: self.contents.removed + status.kept,
            ..Contents::default()
        };
        self.known.clear();
        self.bytes = 0;
        self.version += status.total;
    }

    /// Returns the entry at a cursor, or else the next one in this order, with its own cursor.
    pub(super) fn seek(&self, cursor: u64, order: Order) -> Option<(u64, &Entry)> {
        let entries = &self.contents.entries;
        let removed = self.contents.removed;
        let found = match order {
            Order::OldestFirst => cursor.max(removed + 1),
            Order::NewestFirst => cursor.min(removed + entries.len() as u64),
        };
        let index = usize::try_from(found.checked_sub(removed + 1)?).ok()?;
        Some((found, entries.get(index)?))
    }

    fn remember(&mut self, trace: Trace) {
        let contents = &mut self.contents;
        if contents.traces.len() >= TRACES_MAX
            && let Some(oldest) = contents.traces.pop_front()
        {
            self.known.remove(&oldest.fingerprint);
            contents.horizon_ms = contents.horizon_ms.max(oldest.time_ms.saturating_add(1));
        }
        self.known.insert(trace.fingerprint);
        contents.traces.push_back(trace);
    }

    fn trim(&mut self) {
        while (self.contents.entries.len() > self.settings.entries_max || self.bytes > BYTES_MAX)
            && let Some(oldest) = self.contents.entries.pop_front()
        {
            self.bytes -= oldest.bytes();
            self.contents.removed += 1;
            self.count_dropped(1);
        }
    }
}
