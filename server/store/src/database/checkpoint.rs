//! Checkpoints: dirty objects go to the tree in one sorted run, and the log before them is no longer
//! needed for recovery.
//!
//! ```text
//! 1 under the commit lock: P = head, history at P
//! 2 slice by slice under its stripe lock: encode dirty objects (may be newer than P: a fuzzy cut)
//! 3 sync the log to its current head, then publish the run: the tree is never ahead of the log
//! 4 manifest: tree, P, history at P           ← commit point
//! ```
//!
//! Replay from P over newer cells is harmless because effects are absolute (rule 2). For the same reason, a checkpoint
//! that lacks room can write one range of keys at a time, without step 4, while compaction frees what they replace.

use super::Database;
use super::begin::unmark_new;
use super::upkeep::Upkeep;
use crate::cells::Extent;
use crate::counts::Counts;
use crate::disk::Space;
use crate::error::StoreError;
use crate::lsn::Lsn;
use crate::manifest::Manifest;
use crate::tree::{Tree, table_bytes};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Shortest pause after a failed checkpoint. Each attempt encodes all dirty objects, so a long one rests for longer.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Pause after a part, in which compaction finds its garbage.
const PART_PAUSE: Duration = Duration::from_millis(150);
/// Fraction of the room that a part may take. Compaction needs the rest.
const PART_OF_ROOM: u64 = 4;

/// Size of a flushed tree that is worth a checkpoint, which removes it.
const FLUSHED_BYTES_MIN: u64 = 256 << 10;

impl Database {
    /// Keeps an old tree until a manifest no longer names it. May be called with stripes locked.
    pub(crate) fn retire(&self, old: Arc<Tree>) {
        self.retired.lock().push(old);
    }

    /// Replaces the manifest on disk with one that names `tree`. See [`Manifest`] for the invariants.
    pub(crate) fn store_manifest(
        &self,
        manifest: &Manifest,
        tree: &Tree,
    ) -> Result<(), StoreError> {
        assert!(
            manifest.replay_from <= self.log.synced(),
            "a manifest is never ahead of the synced log"
        );
        assert!(
            self.log.oldest_lsn() <= manifest.replay_from,
            "the log that a manifest needs is never purged"
        );
        assert!(
            !tree.is_to_be_deleted(),
            "a manifest never names a deleted tree"
        );
        manifest.store(&*self.disk, &self.directory)?;
        if self.lacks_manifest.swap(false, Ordering::AcqRel) {
            unmark_new(&*self.disk, &self.directory);
        }
        Ok(())
    }

    /// Reads the manifest. Returns `None` if it is missing or damaged.
    pub(crate) fn load_manifest(&self) -> Result<Option<Manifest>, StoreError> {
        if self.lacks_manifest.load(Ordering::Acquire) {
            return Ok(Some(Manifest::first()));
        }
        let loaded = Manifest::load(&*self.disk, &self.directory);
        let loaded = loaded.map_err(StoreError::io("read the manifest"))?;
        Ok(loaded.ok().flatten().map(|(manifest, _)| manifest))
    }

    /// Records that a stored manifest names `tree`, and releases the trees that it has replaced.
    pub(crate) fn manifest_stored(&self, upkeep: &mut Upkeep, tree: &Arc<Tree>, replay_from: Lsn) {
        upkeep.replay_from = replay_from;
        upkeep.tree_changed = false;
        self.replay_from.store(replay_from, Ordering::Release);
        if !upkeep.retired.is_empty() {
            // Its links would keep the space of the flushed tables.
            drop(self.release_remnant());
        }
        for old in upkeep.retired.drain(..) {
            assert!(
                !Arc::ptr_eq(&old, tree),
                "the tree of the manifest is never deleted"
            );
            old.delete_when_unused();
        }
        if !self.has_holes() {
            upkeep.remove_abandoned(&self.engine);
        }
    }

    /// Returns the LSN from which a restart would replay.
    pub fn replay_from(&self) -> Lsn {
        self.replay_from.load(Ordering::Acquire)
    }

    /// Returns the bytes of log since the start of the last checkpoint, which a restart would replay.
    pub fn unsaved_log(&self) -> u64 {
        self.log.written().bytes_since(self.replay_from())
    }

    /// Whether the log has grown enough since the last checkpoint.
    pub fn wants_checkpoint(&self) -> bool {
        self.unsaved_log() >= self.options.checkpoint_log_bytes
            || self.needs_checkpoint.load(Ordering::Acquire)
            || self.lacks_room()
            || self
                .retired
                .lock()
                .iter()
                .any(|old| old.disk_bytes() >= FLUSHED_BYTES_MIN)
    }

    /// Whether keys were removed since the last checkpoint, so that the next one may free space.
    pub fn has_shrunk(&self) -> bool {
        let saved = self.upkeep.try_lock().map(|it| it.tree_counts.keys);
        saved.is_some_and(|keys| self.cells.keys() < keys)
    }

    /// Whether the last checkpoint has failed or was partial, because the volume is full.
    pub fn lacks_room(&self) -> bool {
        self.lacks_room.load(Ordering::Acquire)
    }

    /// Whether a checkpoint is being written.
    pub fn is_checkpointing(&self) -> bool {
        self.upkeep.is_locked()
    }

    /// Whether no checkpoint is being written, none has just failed, and none would delay the switch of a merge.
    pub fn is_ready_for_checkpoint(&self) -> bool {
        if self.switch_due.lock().is_some_and(|it| Instant::now() < it) {
            return false;
        }
        let is_rested = |until| Instant::now() >= until || !self.retired.lock().is_empty();
        let upkeep = self.upkeep.try_lock();
        upkeep.is_some_and(|upkeep| upkeep.rests_until.is_none_or(is_rested))
    }

    /// Writes a checkpoint. Returns false if a flush replaced the tree meanwhile; the caller should then retry.
    pub fn checkpoint(&self) -> Result<bool, StoreError> {
        Ok(self.attempt_checkpoint(None)? == Some(Extent::Whole))
    }

    /// Writes a checkpoint. If the volume `is_short` of space or the last one has [lacked room](Self::lacks_room), writes
    /// only as much of it as leaves room for compaction.
    pub fn advance_checkpoint(&self, is_short: bool) -> Result<(), StoreError> {
        let frees_tree = !self.retired.lock().is_empty();
        if frees_tree || !(is_short || self.lacks_room()) {
            return self.checkpoint().map(drop);
        }
        let space = self.disk.space(&self.directory).unwrap_or(Space::UNBOUNDED);
        let rewrite_bytes = 2 * table_bytes(space, self.cells.tree().disk_bytes());
        let bytes_max = space.free_bytes.saturating_sub(rewrite_bytes) / PART_OF_ROOM;
        if self.is_compacting() && bytes_max < rewrite_bytes {
            return Ok(());
        }
        // Without any room, a small checkpoint may still free the log.
        let bytes_max = Some(bytes_max).filter(|bytes| *bytes > 0);
        self.attempt_checkpoint(bytes_max).map(drop)
    }

    /// Writes a run of about `bytes_max` at most, and a manifest if it has all changes. Returns `None` if a flush has
    /// replaced the tree meanwhile.
    fn attempt_checkpoint(&self, bytes_max: Option<u64>) -> Result<Option<Extent>, StoreError> {
        let mut upkeep = self.upkeep.lock();
        let begun = Instant::now();
        let is_forced = self.needs_checkpoint.swap(false, Ordering::AcqRel);
        let done = self.write_run(&mut upkeep, is_forced, bytes_max, || self.await_commit());
        if is_forced && !matches!(done, Ok(Some(Extent::Whole))) {
            self.needs_checkpoint.store(true, Ordering::Release);
        }
        let (pause, lacks_room) = match &done {
            Ok(Some(Extent::Whole) | None) => (None, false),
            Ok(Some(Extent::Part)) => (Some(PART_PAUSE), true),
            Err(error) => (
                Some(RETRY_PAUSE.max(begun.elapsed() * 4)),
                error.is_out_of_space(),
            ),
        };
        upkeep.rests_until = pause.map(|it| Instant::now() + it);
        self.lacks_room.store(lacks_room, Ordering::Release);
        done
    }

    /// Makes the log durable. Must be called before a run becomes visible, because a tree must never be ahead of the
    /// log.
    pub(crate) fn persist_log(&self) -> Result<(), StoreError> {
        self.flush_all()?;
        self.log.sync()?;
        Ok(())
    }

    /// `delay` runs before the run becomes visible.
    pub(super) fn write_checkpoint(
        &self,
        upkeep: &mut Upkeep,
        is_forced: bool,
        delay: impl FnOnce(),
    ) -> Result<bool, StoreError> {
        Ok(self.write_run(upkeep, is_forced, None, delay)? == Some(Extent::Whole))
    }

    fn write_run(
        &self,
        upkeep: &mut Upkeep,
        is_forced: bool,
        bytes_max: Option<u64>,
        delay: impl FnOnce(),
    ) -> Result<Option<Extent>, StoreError> {
        let ((replay_from, serve_from), history, stamp, tree, retired) = {
            // A flush holds all stripes from appending its record until it has replaced the tree. Locking one stripe
            // therefore gives the tree that belongs to this LSN, so a tree is always older than any flush that is
            // replayed on top of it.
            let _no_flush = self.cells.lock_stripe(0);
            let commit = self.commit.lock();
            let retired = std::mem::take(&mut *self.retired.lock());
            let (history, stamp) = (commit.history.clone(), commit.clock.last);
            let positions = (commit.head(), self.serve_from());
            (positions, history, stamp, self.cells.tree(), retired)
        };
        assert!(
            upkeep.replay_from <= replay_from,
            "checkpoints never move backwards"
        );
        if !retired.is_empty() {
            upkeep.tree_counts = Counts::default();
            upkeep.tree_changed = true;
            upkeep.retired.extend(retired);
        }
        // Dead contributions are dropped without a record, so objects can be dirty although the log has not grown.
        let is_clean = || self.cells.memory().1.dirty == 0;
        if replay_from == upkeep.replay_from && !upkeep.tree_changed && !is_forced && is_clean() {
            return Ok(Some(Extent::Whole));
        }
        self.check_complete()?;
        let seal = || {
            self.store_sizes(&tree)?;
            // A replay over this run would not find the overruled writes again.
            self.options.conflicts.save();
            self.persist_log().map(|()| delay())
        };
        let counts = &mut upkeep.tree_counts;
        let last_record = &self.point.last_record;
        let ingested = self
            .cells
            .ingest_part(&tree, counts, last_record, bytes_max, seal);
        if !Arc::ptr_eq(&tree, &self.cells.tree()) {
            // Writes after the flush went to the tree that was removed.
            self.cells.redirty_flushed();
            upkeep.tree_counts = Counts::default();
            upkeep.tree_changed = true;
            return ingested.map(|_| None);
        }
        if ingested? == Extent::Part {
            self.cells.flushed();
            return Ok(Some(Extent::Part));
        }
        let manifest = Manifest {
            tree: tree.name(),
            replay_from,
            history,
            counts: upkeep.tree_counts,
            counted: self.cells.counted(),
            stamp,
            serve_from,
            hollow: self.lacks_most_data(),
        };
        self.store_manifest(&manifest, &tree)?;
        self.cells.flushed();
        self.cells.forget_copies(&manifest.history.vv);
        self.manifest_stored(upkeep, &tree, replay_from);
        Ok(Some(Extent::Whole))
    }
}

#[cfg(test)]
mod tests;
