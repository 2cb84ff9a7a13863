//! The tree, the history and the log of a database as of one moment.

use crate::lsn::Lsn;
use std::sync::Arc;

use tandem_merge::{History, RecordHeader, VersionVector};

use super::error::RepairError;
use crate::background::yield_core;
use crate::database::{Database, Upkeep};
use crate::log::{Class, LogReader};
use crate::tree::Tree;

/// A consistent view of a database. The tree has the effects of all records up to `replay_from`, and none after `head`.
pub(super) struct Baseline {
    pub(super) tree: Arc<Tree>,
    /// The history at `head`.
    pub(super) history: History,
    /// The other side's history, with local indexes.
    pub(super) theirs: History,
    pub(super) replay_from: Lsn,
    head: Lsn,
    log: LogReader,
}

impl Baseline {
    /// Takes the view under the checkpoint lock.
    pub(super) fn take(
        database: &Database,
        upkeep: &Upkeep,
        theirs: &History,
    ) -> Result<Self, RepairError> {
        let commit = database.commit();
        let history = commit.history.clone();
        let head = commit.head();
        drop(commit);
        let theirs = history.clone().adopt(theirs);
        let has_holes = [&history.vv, &theirs.vv]
            .into_iter()
            .any(VersionVector::has_holes);
        if has_holes || history.lost != theirs.lost || !is_recoverable(database) {
            return Err(RepairError::Incomplete);
        }
        if upkeep.tree_changed {
            return Err(RepairError::Replaced);
        }
        database.flush(head)?;
        let mut from = upkeep.replay_from;
        if !history.vv.within(&theirs.vv) {
            let needed = database.needed_from(&theirs.vv);
            from = from.min(needed.ok_or(RepairError::LogPurged)?);
        }
        let log = LogReader::open(Arc::clone(&database.log), from)?;
        // After a purge in the meantime, the reader may begin too late.
        if !database.commit().history.can_serve(&theirs.vv) {
            return Err(RepairError::LogPurged);
        }
        Ok(Self {
            tree: database.cells.tree(),
            history,
            theirs,
            replay_from: upkeep.replay_from,
            head,
            log,
        })
    }

    /// Returns the LSN after which the tree has no effect of a record. No checkpoint may have followed the view.
    pub(super) fn newest_in_tree(&self) -> Lsn {
        match self.tree.summary() {
            Ok(Some(summary)) => summary.last_record.max(self.replay_from),
            Ok(None) => self.replay_from,
            Err(_) => self.head,
        }
    }

    /// Calls `each` with the end, header and effects of all records that the tree or the other side may lack.
    pub(super) fn read_log(
        &mut self,
        mut each: impl FnMut(Lsn, &RecordHeader, &[u8]) -> Result<(), RepairError>,
    ) -> Result<(), RepairError> {
        while let Some(entry) = self.log.next(self.head)? {
            if entry.class == Class::Record {
                let (header, effects) = RecordHeader::decode(entry.payload)?;
                each(entry.end, &header, effects)?;
            }
            yield_core();
        }
        Ok(())
    }
}

/// Whether the tree and the log together have the effects of all records that are held.
pub(super) fn is_recoverable(database: &Database) -> bool {
    // A record that recovery has left out is still in the log, and no checkpoint has followed it.
    database.check_complete().is_ok() || database.cells.tree().refuses_keys()
}

/// Returns the history of the last checkpoint, with all origins that are known now.
pub(super) fn saved_history(database: &Database, upkeep: &Upkeep) -> Result<History, RepairError> {
    let Some(manifest) = database.load_manifest()? else {
        return Err(RepairError::Incomplete);
    };
    if manifest.tree != database.cells.tree().name() || manifest.replay_from != upkeep.replay_from {
        return Err(RepairError::Replaced);
    }
    let mut history = manifest.history;
    history
        .origins
        .clone_from(&database.commit().history.origins);
    Ok(history)
}
