//! The journal as the threads of an instance share it. Only opening, saving and clearing wait for the disk.

use super::entry::Entry;
use super::exchange::{pack, unpack};
use super::file::JournalFile;
use super::ring::{Contents, Report, Ring, Settings};
use crate::disk::Disk;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tandem_lock::{Mutex, order};
use tandem_merge::codec::DecodeError;
use tandem_merge::overruled::Found;
use tandem_proto::conflict::{COUNT_MAX, Conflict, Order, Page, Query};
use tandem_proto::status::ConflictsStatus;

/// Size at which an export ends.
const EXPORT_BYTES: usize = 128 << 10;

/// The journal of an instance. The default one has no file.
#[derive(Default)]
pub struct ConflictJournal {
    ring: Mutex<Ring, order::Innermost>,
    file: Option<JournalFile>,
    /// The version of the ring that the file has.
    saved: Mutex<u64, order::ConflictsFile>,
    has_save_failed: AtomicBool,
    is_recovering: AtomicBool,
    on_entry: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl std::fmt::Debug for ConflictJournal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConflictJournal").finish_non_exhaustive()
    }
}

impl ConflictJournal {
    /// Loads the journal of a data directory, or begins an empty one if its file is unreadable. Call
    /// [`end_recovery`](Self::end_recovery) after the logs were replayed.
    pub fn open(disk: Arc<dyn Disk>, directory: &Path, settings: Settings) -> Self {
        let file = JournalFile {
            disk,
            directory: directory.to_path_buf(),
        };
        let contents = file.load().unwrap_or_else(|error| {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "failed to read the journal of conflicts; starting an empty one"
            );
            Contents::default()
        });
        Self {
            is_recovering: AtomicBool::new(!contents.ledger.traces.is_empty()),
            ring: Mutex::new(Ring::new(contents, settings)),
            file: Some(file),
            ..Self::default()
        }
    }

    /// Stops assuming that the file may have counted the conflicts that the databases report.
    pub fn end_recovery(&self) {
        self.is_recovering.store(false, Ordering::Relaxed);
    }

    /// Applies settings, also to the entries that are kept already.
    pub fn configure(&self, settings: Settings) {
        self.ring.lock().configure(settings);
    }

    /// Returns the counts.
    pub fn status(&self) -> ConflictsStatus {
        self.ring.lock().status()
    }

    /// Returns the number of imports since the start that were too old to tell whether the counts include them.
    pub fn ignored(&self) -> u64 {
        self.ring.lock().ignored()
    }

    /// Registers the callback that runs when there may be more to [export](Self::export). It must not block. Only the
    /// first call has an effect.
    pub fn set_on_entry(&self, notify: Box<dyn Fn() + Send + Sync>) {
        drop(self.on_entry.set(notify));
    }

    /// Forgets all conflicts, also on disk, because the instance joins another data set.
    pub fn clear(&self) {
        let _saving = self.saved.lock();
        self.ring.lock().clear();
        if let Some(file) = &self.file
            && let Err(error) = file.remove()
        {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "failed to remove the journal of the former data set; the next save replaces it"
            );
        }
    }

    /// Takes the result of a search for conflicts.
    #[inline]
    pub(crate) fn note_found(&self, found: Found) {
        if found.excess > 0 {
            self.note_unrecorded(found.excess);
        }
        if !found.conflicts.is_empty() {
            self.note(found.conflicts);
        }
    }

    pub(crate) fn note(&self, found: Vec<Conflict>) {
        let report = if self.is_recovering.load(Ordering::Relaxed) {
            Report::Replayed
        } else {
            Report::Fresh
        };
        for entry in found.into_iter().map(Entry::new) {
            self.add(entry, report);
        }
    }

    fn add(&self, entry: Entry, report: Report) {
        self.ring.lock().add(entry, report);
        if let Some(notify) = self.on_entry.get() {
            notify();
        }
    }

    pub(crate) fn note_unrecorded(&self, count: u64) {
        if !self.is_recovering.load(Ordering::Relaxed) {
            self.ring.lock().count_dropped(count);
        }
    }

    /// Returns the page with the cursor, order and count of a query. `show` runs without a lock, and returns an entry
    /// as the client sees it, or `None` to skip it.
    pub fn read(&self, query: &Query<'_>, show: impl Fn(&Conflict) -> Option<Conflict>) -> Page {
        let mut page = Page::default();
        let mut next = match query.order {
            Order::NewestFirst if query.cursor == 0 => u64::MAX,
            _ => query.cursor,
        };
        let mut examined = 0;
        while let Some((cursor, conflict)) = self.seek(next, query.order) {
            if examined == COUNT_MAX || page.conflicts.len() == query.count {
                page.cursor = cursor;
                break;
            }
            page.conflicts.extend(show(&conflict));
            examined += 1;
            next = match query.order {
                Order::OldestFirst => cursor + 1,
                Order::NewestFirst => cursor - 1,
            };
        }
        page
    }

    fn seek(&self, cursor: u64, order: Order) -> Option<(u64, Arc<Conflict>)> {
        let ring = self.ring.lock();
        let (found, entry) = ring.seek(cursor, order)?;
        Some((found, Arc::clone(&entry.conflict)))
    }

    /// Returns the entries that have a value or a field, with their cursors. An entry that changes gets a new cursor.
    pub fn with_values(&self) -> Vec<(u64, Arc<Conflict>)> {
        let ring = self.ring.lock();
        let entries = ring.entries().iter().filter(|(_, it)| it.has_values());
        entries
            .map(|(cursor, entry)| (cursor, Arc::clone(&entry.conflict)))
            .collect()
    }

    /// Removes the values and fields of these entries. They leave the disk with the next [`save`](Self::save).
    pub fn omit_values(&self, cursors: &[u64]) {
        let mut ring = self.ring.lock();
        for cursor in cursors {
            ring.omit_values_at(*cursor);
        }
    }

    /// Encodes the next entries for another instance, and advances the cursor, which begins at 0.
    pub fn export(&self, cursor: &mut u64) -> Vec<u8> {
        let mut packed = Vec::new();
        let ring = self.ring.lock();
        while let Some((number, entry)) = ring.seek(*cursor, Order::OldestFirst) {
            pack(entry, &mut packed);
            *cursor = number + 1;
            if packed.len() >= EXPORT_BYTES {
                break;
            }
        }
        packed
    }

    /// Adds the entries of another instance's [export](Self::export) that are new here.
    pub fn import(&self, packed: &[u8]) -> Result<(), DecodeError> {
        for entry in unpack(packed)? {
            self.add(entry, Report::Imported);
        }
        Ok(())
    }

    /// Makes all changes so far durable. A failure is logged once, and the next call tries again.
    pub fn save(&self) {
        let Some(file) = &self.file else { return };
        let mut saved = self.saved.lock();
        let ring = self.ring.lock();
        let version = ring.version();
        if version == *saved {
            return;
        }
        let contents = ring.contents();
        drop(ring);
        let stored = file.store(&contents);
        let had_failed = self
            .has_save_failed
            .swap(stored.is_err(), Ordering::Relaxed);
        match stored {
            Ok(()) => *saved = version,
            Err(_) if had_failed => {}
            Err(error) => tracing::warn!(
                error = &error as &dyn std::error::Error,
                "failed to save the journal of conflicts; a restart may lose its newest entries"
            ),
        }
    }

    /// Whether the last save has failed.
    pub fn has_save_failed(&self) -> bool {
        self.has_save_failed.load(Ordering::Relaxed)
    }
}
