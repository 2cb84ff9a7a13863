//! The switch, in which the new state replaces the old one in the manifest and in memory.
//!
//! ```text
//! merge     local log replayed to P ─▶ side tree holds all up to P ─▶ manifest (side tree, P) ─▶ pause,
//!           replay P..head, swap.  A crash in between restarts on the side tree and replays from P.
//! refill    side tree has every local record, and reads back correctly ─▶ as a merge
//! replace   side tree holds all ─▶ pause: manifest (side tree, P = head, nothing before P is served), swap
//! ```

use super::local_log::{LocalLog, NEAR_BYTES};
use super::side::Side;
use crate::cells::Guards;
use crate::database::{Commit, Database, Upkeep};
use crate::error::{ResyncError, StoreError};
use crate::logged_merges::LoggedMerge;
use crate::manifest::Manifest;
use std::sync::atomic::Ordering;
use tandem_lock::MutexGuard;
use tandem_merge::{Dot, History, VersionVector};

/// Maximum number of rounds to get within [`NEAR_BYTES`] of the end of the log. Writers are slowed meanwhile, so that
/// each round is shorter than the last.
const ROUNDS_MAX: usize = 50;

/// The origin of a side that keeps the local writes.
pub(super) enum Kept<'a> {
    /// It was built from the source's state and the local log, which also has any record that the old objects lack.
    Refilled,
    /// It was built from the local objects. The function gets the rows that the version vector gains, while clients are
    /// paused. It returns the record that makes replicas switch, if there is one.
    Merged(&'a mut dyn FnMut(&VersionVector) -> Option<Dot>),
}

/// Switches to a side that keeps the local writes. Afterwards the side has the old objects.
pub(super) fn switch_merged(
    database: &Database,
    side: &mut Side,
    log: &mut LocalLog,
    mut kept: Kept<'_>,
) -> Result<(), StoreError> {
    catch_up(side, log)?;
    let mut upkeep = database.upkeep.lock();
    if matches!(kept, Kept::Merged(_)) {
        database.check_complete()?;
    }
    side.write_dirty(database)?;
    for tree in side.retired.drain(..) {
        tree.delete_when_unused();
    }
    let tree = side.cells.tree();
    let manifest = Manifest {
        tree: tree.name(),
        replay_from: log.lsn(),
        history: history_after_switch(database, side)?,
        counts: side.tree_counts,
        counted: side.cells.counted(),
        stamp: database.commit().clock.last,
        serve_from: database.serve_from(),
        hollow: database.lacks_most_data() && side.history.vv.has_holes(),
    };

    // No replay finds the conflicts of the merge again.
    database.options.conflicts.save();
    // The side may have replayed records that changed no object, and so synced no log.
    database.persist_log()?;
    // The manifest may name the new tree from here on, even if storing it fails.
    side.is_named = true;
    upkeep.tree_changed = true;
    database.store_manifest(&manifest, &tree)?;
    catch_up(side, log)?;
    let guards = database.cells.lock_all();
    let gained = gains(&database.commit().history.vv, &side.history.vv);
    let switch = match &mut kept {
        Kept::Merged(announce) => announce(&gained),
        Kept::Refilled => None,
    };
    let mut commit = loop {
        log.replay_all(side)?;
        let commit = database.commit();
        if commit.head() == log.lsn() {
            break commit;
        }
    };
    let own = commit.own();
    let former_base = commit.history.base.clone();
    side.learn(&commit.history.origins);
    let history = std::mem::take(&mut side.history);
    commit.history.switch(history, own)?;
    if let Some(switch) = switch {
        commit.logged_merges.push(LoggedMerge {
            switch,
            former_base,
            gained,
        });
    }
    if matches!(kept, Kept::Refilled) {
        database.lacks_record.store(false, Ordering::Release);
    }
    let flushed_after = std::mem::take(&mut side.retired);
    exchange(database, side, guards, commit, &mut upkeep);
    database.renew_unsent();
    database.manifest_stored(&mut upkeep, &tree, manifest.replay_from);
    // A flush after P has replaced the tree that the manifest names. The next checkpoint names the new one.
    upkeep.tree_changed = !flushed_after.is_empty();
    upkeep.retired.extend(flushed_after);
    Ok(())
}

/// Returns the rows in which `after` is higher.
fn gains(before: &VersionVector, after: &VersionVector) -> VersionVector {
    let mut gained = VersionVector::new();
    for (origin, row) in after.rows() {
        if row.high > before.high(origin) {
            gained.raise(origin, row.high);
        }
    }
    gained
}

/// Replays the local log until little of it remains.
fn catch_up(side: &mut Side, log: &mut LocalLog) -> Result<(), StoreError> {
    for _ in 0..ROUNDS_MAX {
        if log.replay_all(side)? <= NEAR_BYTES {
            break;
        }
    }
    Ok(())
}

/// Returns the side's history with the log base that it will have after the switch. Fails if the source has more
/// records of the local origin than this instance.
fn history_after_switch(database: &Database, side: &Side) -> Result<History, StoreError> {
    let (mut here, own) = {
        let commit = database.commit();
        (commit.history.clone(), commit.own())
    };
    let mut history = side.history.clone();
    here.switch(side.history.clone(), own)?;
    history.base = here.base;
    Ok(history)
}

/// Switches to a side that replaces the local state. The database must not be a writer.
pub(super) fn switch_replaced(database: &Database, side: &mut Side) -> Result<(), StoreError> {
    let mut upkeep = database.upkeep.lock();
    side.write_dirty(database)?;
    for tree in side.retired.drain(..) {
        tree.delete_when_unused();
    }
    let guards = database.cells.lock_all();
    let mut commit = loop {
        database.flush_all()?;
        database.log.sync()?;
        let commit = database.commit();
        if commit.head() == database.log.synced() {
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
    side.is_named = true;
    upkeep.tree_changed = true;
    database.store_manifest(&manifest, &tree)?;
    commit.history = manifest.history;
    commit.logged_merges.clear();
    database.lacks_record.store(false, Ordering::Release);
    database.point.restart_at(manifest.serve_from);
    database
        .serve_from
        .store(manifest.serve_from, Ordering::Release);
    exchange(database, side, guards, commit, &mut upkeep);
    database.renew_unsent();
    database.manifest_stored(&mut upkeep, &tree, manifest.replay_from);
    Ok(())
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
