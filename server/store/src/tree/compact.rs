//! Compaction, which keeps reads cheap and the size on disk bounded.
//!
//! The engine's levelled strategy only considers the sizes of levels. A tombstone is tiny and a page is never
//! overwritten, so that strategy alone would keep removed pages forever. The tree is therefore rewritten when half of
//! it is garbage.
//!
//! Keys are ordered by hash, so each run overlaps the whole tree, and merging it rewrites a whole level. Runs therefore
//! pile up for as long as they leave little garbage.

use super::Tree;
use super::error::TreeError;
use super::rows::Rows;
use super::writeback::Writeback;
use lsm_tree::AbstractTree;
use lsm_tree::AnyTree;
use lsm_tree::compaction::Leveled;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Number of sorted runs above which the tree is compacted.
const RUNS_MAX: u8 = 16;
/// The same, if the runs have replaced a quarter of the tree, or if the volume is nearly full.
const RUNS_WITH_GARBAGE_MAX: u8 = 4;
/// Minimum amount of garbage for a major compaction.
const GARBAGE_BYTES_MIN: u64 = if cfg!(test) { 32 << 10 } else { 4 << 20 };
/// Space that a compaction leaves to the log.
const SPARE_BYTES: u64 = 1 << 20;
/// Pause after a compaction that has failed or lacked room.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// Target size of a table, as in the levelled strategy.
const TABLE_BYTES: u64 = 64 << 20;

impl Tree {
    /// Runs a compaction if one is due. `free_bytes` is the space left on the volume. Blocks; for a background thread.
    pub fn compact(&self, free_bytes: u64) -> Result<(), TreeError> {
        let Some(rows @ Rows::Files { tree, visible, .. }) = self.rows.get() else {
            return Ok(());
        };
        let _one_at_a_time = self.compacting.lock();
        let garbage = self.turnover.lock().garbage_bytes(tree);
        let live = tree.disk_space().saturating_sub(garbage);
        let room = free_bytes.saturating_sub(SPARE_BYTES);
        // The rewrite needs room for the live data, so it must not wait until that is gone.
        let tolerated = if room < 2 * live { live / 4 } else { live };
        let is_major = garbage >= tolerated.max(GARBAGE_BYTES_MIN) && live < room;
        let replaced = self.turnover.lock().replaced_bytes;
        let runs_max = if replaced < (tree.disk_space() / 4).min(free_bytes / 8) {
            RUNS_MAX
        } else {
            RUNS_WITH_GARBAGE_MAX
        };
        let runs = tree.l0_run_count();
        if !is_major && runs <= runs_max.into() {
            return Ok(());
        }
        let is_resting = (*self.stalled_at.lock()).is_some_and(|at| at.elapsed() < RETRY_PAUSE);
        if is_resting || (!is_major && merged_bytes(tree).saturating_sub(replaced) > room) {
            self.stalled_at.lock().get_or_insert_with(Instant::now);
            return Ok(());
        }
        let _writeback = Writeback::begin(&self.directory);
        let compacted = self.writers.run(tree, &self.directory, || {
            if is_major {
                tree.major_compact(TABLE_BYTES, visible.get())
            } else {
                let strategy = Leveled::default().with_l0_threshold(runs_max);
                tree.compact(Arc::new(strategy), visible.get())
            }
        });
        *self.stalled_at.lock() = compacted.is_err().then(Instant::now);
        if compacted.is_ok() && (is_major || tree.l0_run_count() < runs) {
            self.turnover.lock().replaced_bytes -= replaced;
        }
        // The engine would keep the replaced tables until its next compaction. Readers hold the version that they use.
        let released = tree
            .get_version_history_lock()
            .maintenance(&self.directory, visible.get());
        rows.renew();
        compacted
            .and(released)
            .map_err(|e| self.error("compact", e))
    }

    /// Whether compactions are due but cannot run, so that waiting for them is of no use.
    pub fn is_stalled(&self) -> bool {
        self.stalled_at.lock().is_some()
    }

    /// Whether a compaction is in progress.
    pub fn is_compacting(&self) -> bool {
        self.compacting.is_locked()
    }
}

/// Returns the size of the two upper levels that have tables, which a merge of the runs rewrites.
#[expect(
    clippy::redundant_closure_for_method_calls,
    reason = "the type of a level is private"
)]
fn merged_bytes(tree: &AnyTree) -> u64 {
    let version = tree.current_version();
    let sizes = version.iter_levels().map(|level| level.size());
    sizes.filter(|size| *size > 0).take(2).sum()
}
