//! Discards the end of the log, by building the state again from the last checkpoint.
//!
//! ```text
//!          replay_from     newest record in the tree      cut            head
//! log  ────┼───────────────┼──────────────────────────────┼──────────────┼──▶
//!          └──────────────── replayed ───────────────────▶└─ set aside ──┘
//! ```
//!
//! The log is not truncated. As after a full resync, a new manifest starts at its head, and nothing before that is sent
//! again. After a crash before that manifest, recovery returns to the old state.

use super::replay::Replay;
use super::{Database, Repair};
use crate::background::free;
use crate::cells::Cells;
use crate::counts::Counts;
use crate::error::{ResyncError, StoreError};
use crate::log::{Class, LogReader};
use crate::lsn::Lsn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_merge::VersionVector;

impl Database {
    /// Discards all records from the first one that `kept` does not cover, and copies them to a file. The database must
    /// not receive or write records meanwhile. Returns false if only a full resync can discard them.
    pub fn rewind(&self, kept: &VersionVector) -> Result<bool, StoreError> {
        let mut upkeep = self.upkeep.lock();
        self.persist_log()?;
        let head = self.commit().head();
        let Some(aside) = self.set_aside(kept)? else {
            return Ok(false);
        };
        tracing::warn!(records = aside.writes, file = %aside.file.display(), "writes that no majority had are set aside");
        let cut = aside.start;
        if self.cells.tree().refuses_keys() {
            return Ok(false);
        }
        let Some((replay, counts)) = self.replay_up_to(cut)? else {
            return Ok(false);
        };
        if !replay.history.vv.within(kept) || !self.take_state(replay, head) {
            return Ok(false);
        }
        upkeep.tree_counts = counts;
        // The old manifest would replay later records on top of the discarded ones.
        self.write_checkpoint(&mut upkeep, true, || ())
            .inspect_err(|error| self.poison(error))
    }

    /// Builds the state at an LSN, unless the checkpoint is of no use for that. Also returns the counts of the tree.
    pub(super) fn replay_up_to(&self, cut: Lsn) -> Result<Option<(Replay, Counts)>, StoreError> {
        let tree = self.cells.tree();
        let Some(mut manifest) = self.load_manifest()? else {
            return Ok(None);
        };
        let summary = tree.summary()?;
        let is_ahead = summary.as_ref().is_some_and(|it| it.last_record > cut);
        let is_usable = manifest.tree == tree.name() && manifest.replay_from <= cut && !is_ahead;
        if !is_usable || self.has_holes() || self.is_resyncing() {
            return Ok(None);
        }
        let mut copies = Vec::new();
        if let Some(summary) = summary {
            (manifest.counts, copies) = (summary.counts, summary.copies);
        }
        manifest.history.origins = self.commit().history.origins.clone();
        // An origin that is complete now may not have been at the time of a record (rule 9).
        manifest.history.find_complete(None, None);
        let origins = Arc::new(manifest.history.origins.clone());
        let (contents, large_bytes) = (manifest.contents(), self.options.large_bytes);
        let mut cells = Cells::new(tree, &origins, contents, large_bytes);
        cells.reads_refused_keys = true;
        cells.restore_copies(copies);
        let fresh = super::open::fresh_trees(&self.engine, &self.directory, &self.next_tree);
        let mut replay = Replay::new(cells, manifest.history, fresh, Repair::Refuse);
        let mut reader = LogReader::open(Arc::clone(&self.log), manifest.replay_from)
            .map_err(ResyncError::ReadLog)?;
        while let Some(entry) = reader.next(cut).map_err(ResyncError::ReadLog)? {
            if entry.class == Class::Record {
                replay.entry(entry, &origins)?;
            }
        }
        replay.apply_delayed()?;
        Ok(replay
            .retired
            .is_empty()
            .then_some((replay, contents.counts)))
    }

    /// Replaces the objects and the history, unless the log has grown beyond `head`.
    fn take_state(&self, mut replay: Replay, head: Lsn) -> bool {
        let mut guards = self.cells.lock_all();
        let mut commit = self.commit();
        if commit.head() != head || commit.own().is_some() {
            return false;
        }
        let mut history = replay.history;
        history.origins = commit.history.origins.clone();
        history.seen = history.seen.max(commit.history.seen);
        history.base = history.vv.clone();
        self.cells
            .swap(&mut guards, &mut replay.cells, &history.origins);
        commit.history = history;
        commit.logged_merges.clear();
        self.note_numbering(&mut commit);
        self.serve_from.store(head, Ordering::Release);
        self.point.restart_at(head);
        drop((commit, guards));
        self.renew_unsent();
        self.announce_numbering();
        free(replay.cells);
        true
    }
}
