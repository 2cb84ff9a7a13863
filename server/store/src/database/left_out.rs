//! Applies the records that recovery has [left out](super::unknown), once the rows that they need are readable.
//!
//! The replay is repeated beside the current objects, and writes no file. After a crash, recovery does the same.

use std::sync::atomic::Ordering;

use super::Database;
use crate::background::free;
use crate::error::StoreError;

impl Database {
    /// Makes the objects complete again. Returns false if the data is being replaced, or has changed meanwhile. Blocks.
    pub(crate) fn replay_left_out(&self) -> Result<bool, StoreError> {
        let mut upkeep = self.upkeep.lock();
        let tree = self.cells.tree();
        if !tree.refuses_keys() {
            return Ok(false);
        }
        let head = self.commit().head();
        self.flush(head)?;
        let Some((mut replay, counts)) = self.replay_up_to(head)? else {
            return Ok(false);
        };
        let mut guards = self.cells.lock_all();
        let commit = self.commit();
        let held = &commit.history.vv;
        if !held.within(&replay.history.vv) || !replay.history.vv.within(held) {
            return Ok(false);
        }
        self.cells
            .swap(&mut guards, &mut replay.cells, &commit.history.origins);
        upkeep.tree_counts = counts;
        tree.end_refusal();
        self.lacks_record.store(false, Ordering::Release);
        drop(commit);
        drop(guards);
        self.renew_unsent();
        self.cells.has_ready.store(true, Ordering::Release);
        self.has_news.store(true, Ordering::Release);
        free(replay.cells);
        tracing::info!(
            database = self.number.0,
            "applied the writes that needed a damaged data file"
        );
        Ok(true)
    }
}
