//! The switch, in which the new state replaces the old one in the manifest and in memory.
//!
//! ```text
//! merge     local log replayed to P ─▶ side tree holds all up to P ─▶ manifest (side tree, P) ─▶ pause,
//!           replay P..head, swap.  A crash in between restarts on the side tree and replays from P.
//! refill    side tree has every local record, and reads back correctly ─▶ as a merge
//! replace   side tree holds all ─▶ pause: manifest (side tree, P = head, nothing before P is served), swap
//! ```

use super::Mode;
use super::full_resync::FullResync;
use super::side::Side;
use crate::background::free;
use crate::cells::Guards;
use crate::database::{Commit, Database, Upkeep};
use crate::error::{ResyncError, StoreError};
use crate::manifest::Manifest;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tandem_lock::MutexGuard;
use tandem_merge::History;

/// Bytes of the local log that may remain to be replayed while clients are paused.
const PAUSE_BYTES: u64 = 64 << 10;
/// Maximum number of rounds to get below [`PAUSE_BYTES`]. After that, the pause is unbounded.
const ROUNDS_MAX: usize = 20;

impl FullResync {
    /// Switches to the new state. The caller has checked that it [`holds`](Self::holds) everything that the source
    /// scanned. For [`Mode::Replace`], the database must not be a writer.
    ///
    /// Returns the duration of the switch. After an error, the database keeps its old state.
    pub fn switch(mut self) -> Result<Duration, StoreError> {
        let begun = Instant::now();
        let mut side = self.take_side()?;
        let switched = match self.mode {
            Mode::Merge => self.switch_merged(&mut side),
            Mode::Refill => self
                .verify(&mut side)
                .and_then(|()| self.switch_merged(&mut side)),
            Mode::Replace => self.switch_replaced(&mut side),
        };
        if switched.is_err() {
            self.put_back(side);
        } else {
            // The side now holds the old state, which is freed in the background.
            free(side);
            self.database.announce_numbering();
        }
        switched.map(|()| begun.elapsed())
    }

    /// Checks that a refill has every local record, and reads its tree back, because the disk has failed before.
    fn verify(&mut self, side: &mut Side) -> Result<(), StoreError> {
        let held = self.database.commit().history.vv.clone();
        self.replay_local_log(side)?;
        if !held.within(&side.history.vv) {
            return Err(ResyncError::SourceLacksRecords.into());
        }
        side.write_dirty(&self.database)?;
        let unpaced = &mut |_| ControlFlow::Continue(());
        Ok(side.cells.tree().scrub(unpaced).map(drop)?)
    }

    fn switch_merged(&mut self, side: &mut Side) -> Result<(), StoreError> {
        self.catch_up_local_log(side)?;
        let database = Arc::clone(&self.database);
        let mut upkeep = database.upkeep.lock();
        // A refill takes such a record from the log.
        if self.mode == Mode::Merge {
            database.check_complete()?;
        }
        side.write_dirty(&database)?;
        for tree in side.retired.drain(..) {
            tree.delete_when_unused();
        }
        let tree = side.cells.tree();
        let manifest = Manifest {
            tree: tree.name(),
            replay_from: self.own.lsn(),
            history: self.history_after_switch(side)?,
            counts: side.tree_counts,
            counted: side.cells.counted(),
            stamp: database.commit().clock.last,
            serve_from: database.serve_from(),
            hollow: database.lacks_most_data() && side.history.vv.has_holes(),
        };

        // No replay finds the conflicts of the merge again.
        database.options.conflicts.save();
        // The manifest may name the new tree from here on, even if storing it fails.
        self.is_named = true;
        side.is_named = true;
        upkeep.tree_changed = true;
        database.store_manifest(&manifest, &tree)?;
        self.catch_up_local_log(side)?;
        let guards = database.cells.lock_all();
        let mut commit = loop {
            self.replay_local_log(side)?;
            let commit = database.commit();
            if commit.head() == self.own.lsn() {
                break commit;
            }
        };
        let own = commit.own();
        side.learn(&commit.history.origins);
        let history = std::mem::take(&mut side.history);
        commit.history.switch(history, own)?;
        if self.mode == Mode::Refill {
            database.lacks_record.store(false, Ordering::Release);
        }
        let flushed_after = std::mem::take(&mut side.retired);
        exchange(&database, side, guards, commit, &mut upkeep);
        database.renew_unsent();
        database.manifest_stored(&mut upkeep, &tree, manifest.replay_from);
        // A flush after P has replaced the tree that the manifest names. The next checkpoint names the new one.
        upkeep.tree_changed = !flushed_after.is_empty();
        upkeep.retired.extend(flushed_after);
        Ok(())
    }

    /// Replays the local log until little of it remains.
    fn catch_up_local_log(&mut self, side: &mut Side) -> Result<(), StoreError> {
        for _ in 0..ROUNDS_MAX {
            if self.replay_local_log(side)? <= PAUSE_BYTES {
                break;
            }
        }
        Ok(())
    }

    /// Returns the side's history with the log base that it will have after the switch. Fails if the source has more
    /// records of the local origin than this instance.
    fn history_after_switch(&self, side: &Side) -> Result<History, StoreError> {
        let (mut here, own) = {
            let commit = self.database.commit();
            (commit.history.clone(), commit.own())
        };
        let mut history = side.history.clone();
        here.switch(side.history.clone(), own)?;
        history.base = here.base;
        Ok(history)
    }

    fn switch_replaced(&mut self, side: &mut Side) -> Result<(), StoreError> {
        let database = Arc::clone(&self.database);
        let mut upkeep = database.upkeep.lock();
        side.write_dirty(&database)?;
        for tree in side.retired.drain(..) {
            tree.delete_when_unused();
        }
        let guards = database.cells.lock_all();
        let mut commit = loop {
            database.flush_all()?;
            database.log.sync()?;
            let commit = database.commit();
            if commit.head() == database.log.durable() {
                break commit;
            }
        };
        if commit.own().is_some() {
            return Err(ResyncError::ReceiverWrites.into());
        }
        let mut history = std::mem::take(&mut side.history);
        history.origins = commit.history.origins.clone();
        history.seen = history.seen.max(commit.history.seen);
        // The old log is no longer served, so a receiver that lacks any of these records needs a full resync.
        history.base = history.vv.clone();
        let tree = side.cells.tree();
        let manifest = Manifest {
            tree: tree.name(),
            replay_from: commit.head(),
            history,
            counts: side.tree_counts,
            counted: side.cells.counted(),
            stamp: commit.clock.last,
            serve_from: commit.head(),
            hollow: false,
        };
        self.is_named = true;
        upkeep.tree_changed = true;
        database.store_manifest(&manifest, &tree)?;
        commit.history = manifest.history;
        database.lacks_record.store(false, Ordering::Release);
        database.point.restart_at(manifest.serve_from);
        database
            .serve_from
            .store(manifest.serve_from, Ordering::Release);
        exchange(&database, side, guards, commit, &mut upkeep);
        database.renew_unsent();
        database.manifest_stored(&mut upkeep, &tree, manifest.replay_from);
        Ok(())
    }
}

/// Swaps the objects of the side and the database, and releases the locks. `commit` already has the new history.
fn exchange(
    database: &Database,
    side: &mut Side,
    mut guards: Guards<'_>,
    mut commit: MutexGuard<'_, Commit>,
    upkeep: &mut Upkeep,
) {
    database.note_numbering(&mut commit);
    let old = database
        .cells
        .swap(&mut guards, &mut side.cells, &commit.history.origins);
    let has_holes = commit.history.vv.has_holes();
    database.holes.store(has_holes, Ordering::Release);
    database.hollow.fetch_and(has_holes, Ordering::AcqRel);
    // NOTE: this must precede the unlock, because a later flush retires a tree that the manifest names.
    upkeep.retired.append(&mut database.retired.lock());
    drop(commit);
    database.cells.has_ready.store(true, Ordering::Release);
    drop(guards);
    old.delete_when_unused();
    upkeep.tree_counts = side.tree_counts;
}
