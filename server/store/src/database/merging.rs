//! The parts of a merge that concern the database in use: its steps in the log, and the fork on which it works.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tandem_merge::{Dot, EffectWriter, OriginIndex, Stamp, VersionVector};

use super::append::Extras;
use super::{Commit, Database};
use crate::error::{ResyncError, StoreError};
use crate::lsn::Lsn;
use crate::manifest::Manifest;
use crate::tree::Tree;

impl Commit {
    /// Notes that these records can no longer be sent.
    pub(super) fn raise_base(&mut self, purged: &VersionVector) {
        self.history.base.join(purged);
        self.logged_merges.raise_bases(purged);
    }

    /// Returns the records of a replica together with those that it will get by repeating the merges in the log.
    pub fn with_logged_merges(&self, held: &VersionVector) -> VersionVector {
        if held.has_holes() {
            return held.clone();
        }
        self.logged_merges.add_gains(held)
    }
}

impl Database {
    /// Like [`needed_from`](Self::needed_from), for a replica that repeats the merges in the log.
    pub fn needed_by_replica(&self, held: &VersionVector) -> Option<Lsn> {
        let reached = self.commit().with_logged_merges(held);
        self.needed_from(&reached)
    }

    /// Returns the bytes per second to which writers must be slowed, so that a full resync catches up with them.
    pub fn catch_up_rate(&self) -> Option<u64> {
        self.catch_up_rate.load().map(u64::from)
    }

    /// Appends a record with a step of a merge. Fails unless `origin` still writes to this database.
    pub(crate) fn append_merge_step(
        &self,
        origin: OriginIndex,
        merge_step: &[u8],
        now: Stamp,
    ) -> Result<Dot, StoreError> {
        if !self.place().is_written() {
            return Err(StoreError::Moved(self.number));
        }
        let extras = Extras {
            merge_step,
            ..Extras::default()
        };
        let receipt = self.append_own(Some(origin), &EffectWriter::default(), now, extras)?;
        Ok(receipt.dot)
    }

    /// Writes a checkpoint, and returns its manifest with a second tree that shares its tables. The log is pinned from
    /// there on. Returns `None` if a flush has overtaken the checkpoint.
    pub(crate) fn fork(&self) -> Result<Option<(Manifest, Arc<Tree>)>, StoreError> {
        let mut upkeep = self.upkeep.lock();
        self.pin.store(self.replay_from(), Ordering::Release);
        if !self.write_checkpoint(&mut upkeep, true, || self.await_commit())? {
            return Ok(None);
        }
        let Some(manifest) = self.load_manifest()? else {
            return Err(ResyncError::Protocol("the manifest does not read back").into());
        };
        let base = self.cells.tree();
        if manifest.tree != base.name() {
            return Ok(None);
        }
        let fork = self.fresh_tree();
        let shared = fork.share_all_of(&base);
        shared.inspect_err(|_| fork.delete_when_unused())?;
        Ok(Some((manifest, fork)))
    }
}
