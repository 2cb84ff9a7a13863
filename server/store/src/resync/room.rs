//! Creates the tree of a full resync, and keeps it from filling the volume.
//!
//! The tree begins with the tables of the last attempt, or else with those of the database, so it needs room only for
//! what differs. How much that is shows only during the transfer.

use std::sync::Arc;

use super::Mode;
use crate::database::Database;
use crate::error::{ResyncError, StoreError};
use crate::reserve::resync_spare_bytes;
use crate::tree::Tree;

/// Tables are not shared if they have this many times the size of the state that replaces them.
const OVERSIZE_FACTOR: u64 = 4;
/// Number of runs above which a tree with shared tables is compacted. Rewriting such a table frees no space.
const SHARED_RUNS_MAX: u64 = 48;

/// Returns the tree for a state of about `bytes`. Fails if that clearly does not fit.
pub(super) fn new_tree(
    database: &Database,
    mode: Mode,
    bytes: u64,
) -> Result<Arc<Tree>, StoreError> {
    let base = database.draft().unwrap_or_else(|| database.cells.tree());
    let key_bytes = base.key_bytes();
    let shares = mode == Mode::Merge || key_bytes / OVERSIZE_FACTOR < bytes;
    let shared_bytes = if shares { key_bytes } else { 0 };
    // The size of the source includes its garbage, its stubs and its indexes.
    let needed = bytes.saturating_sub(shared_bytes + shared_bytes / 2);
    let releasable = database.draft_bytes().saturating_sub(shared_bytes);
    check(database, needed.saturating_sub(releasable), bytes)?;
    let tree = database.fresh_tree();
    let mut prepared = tree.mark_as_draft();
    if shares {
        prepared = prepared.and_then(|()| tree.share_keys_of(&base));
    }
    prepared.inspect_err(|_| tree.delete_when_unused())?;
    if check(database, needed, bytes).is_err() {
        drop(database.release_draft());
    }
    Ok(tree)
}

/// Fails unless the volume has room for `needed` more bytes of a tree with `table_bytes`.
pub(super) fn check(database: &Database, needed: u64, table_bytes: u64) -> Result<(), StoreError> {
    let space = database.disk.space(&database.directory);
    let space = space.map_err(StoreError::io("ask for the disk's free space"))?;
    let spare = resync_spare_bytes(space, table_bytes.max(database.cells.tree().disk_bytes()));
    let free = space.free_bytes;
    if free < needed.saturating_add(spare) {
        return Err(ResyncError::NoSpace {
            needed,
            spare,
            free,
        }
        .into());
    }
    Ok(())
}

/// Runs the steps of compaction that cannot wait for the switch.
pub(super) fn compact(database: &Database, tree: &Tree) -> Result<(), StoreError> {
    let is_due = || !tree.shares_tables() || tree.compaction_report().runs > SHARED_RUNS_MAX;
    while is_due() && database.compact_step_of(tree)? {}
    Ok(())
}
