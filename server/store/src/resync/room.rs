//! Creates the tree of a full resync, and keeps it from filling the volume.
//!
//! The tree begins with the tables of the last attempt, or else with those of the database, so it needs room only for
//! what differs. That amount is not known in advance.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::database::Database;
use crate::disk::Space;
use crate::error::{ResyncError, StoreError};
use crate::tree::Tree;

/// Tables are not shared if they have this many times the size of the state that replaces them.
const OVERSIZE_FACTOR: u64 = 4;
/// Number of runs above which a tree with shared tables is compacted. Rewriting such a table frees no space.
const SHARED_RUNS_MAX: u64 = 48;
/// Time after running out of room in which an attempt needs room for a whole copy, so that it cannot fail again.
const CAUTIOUS_TIME: Duration = Duration::from_hours(1);

/// Returns the tree for a state of about `bytes`. Fails if that clearly does not fit.
pub(super) fn new_tree(database: &Database, bytes: u64) -> Result<Arc<Tree>, StoreError> {
    let base = choose_base(database, bytes);
    let shared_bytes = base.as_ref().map_or(0, |it| it.shareable_bytes());
    let needed = check_start(database, bytes, shared_bytes)?;
    let tree = database.fresh_tree();
    let mut prepared = tree.mark_as_remnant();
    if let Some(base) = base {
        prepared = prepared.and_then(|()| tree.share_rows_of(&base));
    }
    prepared.inspect_err(|_| tree.delete_when_unused())?;
    if check(database, needed).is_err() {
        drop(database.release_remnant());
    }
    Ok(tree)
}

/// Fails if a state of about `bytes` clearly does not fit beside the `shared_bytes` that it may have in common with
/// existing tables. Returns the least room that it needs.
pub(super) fn check_start(
    database: &Database,
    bytes: u64,
    shared_bytes: u64,
) -> Result<u64, StoreError> {
    let outgrown_at = *database.outgrown_at.lock();
    let needed = if outgrown_at.is_some_and(|at| at.elapsed() < CAUTIOUS_TIME) {
        bytes
    } else {
        // The size of the source includes its garbage, its stubs and its indexes.
        bytes.saturating_sub(shared_bytes + shared_bytes / 2)
    };
    let releasable = database.remnant_bytes().saturating_sub(shared_bytes);
    // An empty state only frees space.
    if bytes > 0 {
        check(database, needed.saturating_sub(releasable))?;
    }
    Ok(needed)
}

/// Returns the tree whose tables are worth sharing.
fn choose_base(database: &Database, bytes: u64) -> Option<Arc<Tree>> {
    let own = database.cells.tree();
    let base = match database.remnant() {
        // The last attempt could not read a table, although it drops those with a wrong checksum.
        Some(remnant) if remnant.damage().is_some() => return None,
        Some(remnant) if remnant.shareable_bytes() >= own.shareable_bytes() / 2 => remnant,
        _ => own,
    };
    let is_useful = base.shareable_bytes() / OVERSIZE_FACTOR < bytes;
    is_useful.then_some(base)
}

/// Checks that a tree can grow by this many bytes. If not, it is marked for removal. No manifest may name it.
pub(super) fn check_growth(
    database: &Database,
    tree: &Tree,
    bytes: usize,
) -> Result<(), StoreError> {
    check_more(database, bytes).inspect_err(|_| tree.delete_when_unused())
}

/// Checks that a full resync can add this many bytes. If not, it has to give up its files.
pub(super) fn check_more(database: &Database, bytes: usize) -> Result<(), StoreError> {
    if bytes == 0 {
        return Ok(());
    }
    check(database, bytes as u64).inspect_err(|_| {
        *database.outgrown_at.lock() = Some(Instant::now());
        drop(database.release_remnant());
    })
}

/// Checks that this many bytes fit.
pub(super) fn check(database: &Database, needed: u64) -> Result<(), StoreError> {
    let space = database.disk.space(&database.directory);
    let space = space.map_err(StoreError::io("ask for the disk's free space"))?;
    compare(database, space, needed)
}

fn compare(database: &Database, space: Space, needed: u64) -> Result<(), StoreError> {
    let spare = database.resync_spare_bytes(space, needed);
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
    // Once it has added as much as it can have begun with, rewriting the shared tables costs less than its garbage.
    let is_cheap =
        !tree.shares_tables() || tree.disk_bytes() > 2 * database.cells.tree().disk_bytes();
    let is_due = || is_cheap || tree.compaction_report().runs > SHARED_RUNS_MAX;
    while is_due() && database.compact_step_of(tree)? {}
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reserve::SPARE_BYTES;
    use crate::resync::tests::world::Site;

    #[test]
    fn a_refusal_states_the_needed_and_free_bytes() {
        let site = Site::new(1, 0);
        let fits = |free_bytes, needed| {
            let space = Space {
                free_bytes,
                total_bytes: 1 << 40,
            };
            compare(&site.database, space, needed)
        };
        assert!(fits((10 << 20) + SPARE_BYTES, 10 << 20).is_ok());
        assert!(fits((100 << 30) + SPARE_BYTES, 100 << 30).is_err());
        let error = fits(5_000, 1_000_000).expect_err("refused").to_string();
        assert!(
            error.contains("1000000") && error.contains("5000"),
            "{error}"
        );
    }

    #[test]
    fn a_disk_with_room_is_accepted() {
        let site = Site::new(1, 0);
        check(&site.database, 1).expect("a byte fits");
        check(&site.database, u64::MAX / 2).expect_err("this never fits");
    }
}
