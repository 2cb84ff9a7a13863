//! The tree, the history and the log of a database as of one moment.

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
    pub(super) replay_from: u64,
    pub(super) head: u64,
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
        // A record that recovery has left out is still in the log, and no checkpoint has followed it.
        let is_complete = database.check_complete().is_ok() || database.cells.tree().refuses_keys();
        if has_holes || history.lost != theirs.lost || !is_complete {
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

    /// Calls `each` with the end, header and effects of all records that the tree or the other side may lack.
    pub(super) fn read_log(
        &mut self,
        mut each: impl FnMut(u64, &RecordHeader, &[u8]) -> Result<(), RepairError>,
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
