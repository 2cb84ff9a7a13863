//! The new state that a full resync builds while the old one serves clients.

use super::room;
use crate::cells::Cells;
use crate::counts::{Counts, TreeContents};
use crate::database::{Database, is_at_writer_state, lock_effects};
use crate::error::{ResyncError, StoreError};
use crate::hash::{SLICES, STRIPES};
use crate::record_info::{ConflictSearch, RecordInfo};
use crate::tree::Tree;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_merge::effect::has_copies;
use tandem_merge::history::Admission;
use tandem_merge::overruled::Found;
use tandem_merge::{History, Origins, RecordHeader, VersionVector};

/// Number of records after which memory use is checked.
const CHECK_RECORDS: usize = 16;
/// Bytes of records after which memory use is checked.
const CHECK_BYTES: usize = 64 << 10;

/// Cells and history that are not visible to clients yet.
pub(super) struct Side {
    pub(super) cells: Cells,
    pub(super) history: History,
    /// No scanned object is newer than this.
    scanned: VersionVector,
    /// Key counts of the tree.
    pub(super) tree_counts: Counts,
    /// Trees that a flush of the whole database has replaced.
    pub(super) retired: Vec<Arc<Tree>>,
    /// Whether a manifest may name its tree, so that it is too late to give up for lack of room.
    pub(super) is_named: bool,
    /// Records applied since memory use was last checked.
    unchecked_records: usize,
    /// Size of those records.
    unchecked_bytes: usize,
    /// Bytes of records since the dirty objects were last written.
    logged: u64,
}

impl Side {
    /// Takes over the tree that the scan has written. [`begin`](Self::begin) supplies the history.
    pub(super) fn new(tree: Arc<Tree>, contents: TreeContents, large_bytes: usize) -> Self {
        let history = History::default();
        let origins = Arc::new(history.origins.clone());
        Self {
            cells: Cells::new(tree, &origins, contents, large_bytes),
            history,
            scanned: VersionVector::new(),
            tree_counts: contents.counts,
            retired: Vec::new(),
            is_named: false,
            unchecked_records: 0,
            unchecked_bytes: 0,
            logged: 0,
        }
    }

    /// Starts accepting records on top of the history `floor`.
    pub(super) fn begin(&mut self, floor: History, scanned: VersionVector) {
        self.scanned = scanned;
        self.history = floor;
        self.share_origins();
    }

    /// Adopts the database's origin table, which only grows.
    pub(super) fn learn(&mut self, origins: &Origins) {
        let known = self.history.origins.len();
        if origins.len() > known {
            self.history.origins = origins.clone();
            self.share_origins();
        }
    }

    /// Passes the origin table to the cells, with no origin marked complete. The local origin keeps adding to counters
    /// in the old state, without seeing the removals that arrive here (rule 9).
    fn share_origins(&mut self) {
        self.history.find_complete(None, None);
        let origins = Arc::new(self.history.origins.clone());
        self.cells.set_origins_unshared(&origins);
    }

    /// Adds the history of a source, once its objects are merged. None of them is newer than `scanned`.
    pub(super) fn join_history(&mut self, theirs: &History, scanned: &VersionVector) {
        self.history.join_state(theirs);
        self.scanned.join(scanned);
        self.share_origins();
    }

    /// Applies a record with the database's origin indexes, unless it is held already.
    pub(super) fn record(
        &mut self,
        database: &Database,
        header: &RecordHeader,
        effects: &[u8],
    ) -> Result<(), StoreError> {
        let known = self.history.origins.len();
        let mut origins = header.gains.iter().map(|(origin, _)| origin);
        if header.origin.at() >= known || origins.any(|it| it.at() >= known) {
            self.learn(&database.commit().history.origins);
        }
        // Local records are replayed like those of any other origin, so no origin counts as local.
        if self.history.admit(header, None)? == Admission::Skip {
            return Ok(());
        }
        // NOTE: cells may be newer than the history (fuzzy cut), so `Context::Everything` would cover too much.
        let vector = self
            .history
            .last_context(header.origin)
            .cloned()
            .unwrap_or_default();
        let seen = has_copies(effects).then_some(&vector);
        if seen.is_some()
            && !(self.scanned.within(&self.history.vv) && is_at_writer_state(&self.history, header))
        {
            return Err(ResyncError::CopiedDuringScan.into());
        }
        self.history.note(header);
        let (mut guards, _) = lock_effects(&self.cells, effects)?;
        let record = RecordInfo::new(header, Some(&vector));
        let fresh = &mut || database.fresh_tree();
        let mut found = Found::new(database.number);
        let search = ConflictSearch {
            found: &mut found,
            replayed: Some(&self.history.vv),
        };
        let old = self
            .cells
            .apply(&mut guards, effects, record, seen, fresh, Some(search))?;
        drop(guards);
        database.note_found(found);
        if old.is_some() {
            self.tree_counts = Counts::default();
        }
        self.retired.extend(old);
        Ok(())
    }

    /// Bounds memory by writing dirty objects to the tree and unloading clean ones. Must be called with the size of each
    /// record.
    pub(super) fn bound_memory(
        &mut self,
        database: &Database,
        record: usize,
    ) -> Result<(), StoreError> {
        self.logged += record as u64;
        self.unchecked_records += 1;
        self.unchecked_bytes += record;
        if self.unchecked_records < CHECK_RECORDS && self.unchecked_bytes < CHECK_BYTES {
            return Ok(());
        }
        (self.unchecked_records, self.unchecked_bytes) = (0, 0);
        let max = database.options.side_bytes;
        let (mut bytes, mut unsaved) = self.cells.memory();
        if unsaved.is_worth_writing(max, self.logged) {
            self.save(database)?;
            unsaved.dirty = 0;
        }
        let wanted = bytes.saturating_sub(unsaved.dirty + max);
        if wanted > 0 {
            for at in 0..STRIPES * SLICES {
                self.cells.unload_slice(at / SLICES, at % SLICES, wanted);
            }
            bytes = self.cells.memory().0;
        }
        database.side_bytes.store(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Writes the dirty objects if they fit on the volume, and compacts the tree if that is due.
    pub(super) fn save(&mut self, database: &Database) -> Result<(), StoreError> {
        if !self.is_named {
            room::check_growth(database, &self.cells.tree(), self.cells.memory().1.dirty)?;
        }
        self.write_dirty(database)?;
        room::compact(database, &self.cells.tree())
    }

    /// Writes all dirty objects to the tree.
    pub(super) fn write_dirty(&mut self, database: &Database) -> Result<(), StoreError> {
        let tree = self.cells.tree();
        // During the switch, the manifest names this tree while local records are still applied to it.
        let (counts, last_record) = (&mut self.tree_counts, &database.point.last_record);
        self.cells
            .ingest_dirty(&tree, counts, last_record, || database.persist_log())?;
        self.cells.flushed();
        self.logged = 0;
        Ok(())
    }

    /// Deletes its trees once they are no longer in use.
    pub(super) fn delete_when_unused(&self) {
        self.cells.tree().delete_when_unused();
        for tree in &self.retired {
            tree.delete_when_unused();
        }
    }
}
