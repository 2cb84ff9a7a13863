//! Builds a new state from all objects of the source. A refill then adds the local log.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tandem_merge::codec::Reader;
use tandem_merge::{History, RecordHeader, VersionVector};

use super::ingest::Ingest;
use super::local_log::LocalLog;
use super::side::Side;
use super::source::Chunk;
use super::spool::Spool;
use super::switch::{Kept, switch_merged, switch_replaced};
use super::{Mode, room};
use crate::background::free;
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::lsn::Lsn;
use crate::tree::Tree;

enum Stage {
    /// Receives chunks. The history is the floor, on top of which records will be applied.
    Scan(Ingest, Box<History>),
    /// Receives records.
    Records(Box<Side>),
    /// Has failed or finished.
    Ended,
}

impl Stage {
    fn side(&mut self) -> Result<&mut Side, ResyncError> {
        match self {
            Self::Records(side) => Ok(side),
            _ => Err(ResyncError::Protocol("records before the scan is complete")),
        }
    }
}

/// Dropping it before the switch leaves its tree as a remnant.
pub(super) struct Rebuild {
    database: Arc<Database>,
    pub(super) tree: Arc<Tree>,
    /// Whether a manifest may name the new tree.
    is_named: bool,
    stage: Stage,
    /// Records that wait, with local origin indexes.
    spool: Spool,
    /// Present in a refill.
    log: Option<LocalLog>,
}

impl Drop for Rebuild {
    fn drop(&mut self) {
        match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::Scan(ingest, _) => ingest.abandon(),
            // After a flush, the scanned objects are of no use.
            Stage::Records(side)
                if !self.is_named && !Arc::ptr_eq(&side.cells.tree(), &self.tree) =>
            {
                side.delete_when_unused();
            }
            Stage::Records(_) | Stage::Ended => {}
        }
        if self.is_named {
            self.tree.unmark_as_remnant();
            drop(self.database.release_remnant());
        } else if !self.tree.is_to_be_deleted() {
            self.database.keep_remnant(Arc::clone(&self.tree));
        }
    }
}

impl Rebuild {
    /// Begins with the source's history, in local origin indexes, and the estimated size of its state.
    pub(super) fn begin(
        database: &Arc<Database>,
        mode: Mode,
        mut floor: History,
        bytes: u64,
    ) -> Result<Self, StoreError> {
        let mut log = None;
        if mode == Mode::Refill {
            floor.lost.extend(&database.commit().history.lost);
            log = Some(Self::open_log(database, &floor.vv)?);
        }
        let tree = room::new_tree(database, bytes)?;
        let ingest = Ingest::begin(database, &tree).inspect_err(|_| tree.delete_when_unused())?;
        Ok(Self {
            database: Arc::clone(database),
            tree,
            is_named: false,
            stage: Stage::Scan(ingest, Box::new(floor)),
            spool: Spool::new(Arc::clone(&database.disk), &database.directory),
            log,
        })
    }

    /// Opens the local log before the first record that the source lacks.
    fn open_log(database: &Arc<Database>, theirs: &VersionVector) -> Result<LocalLog, StoreError> {
        database.pin.store(Lsn::ZERO, Ordering::Release);
        let (head, is_ahead) = {
            let commit = database.commit();
            (commit.head(), !commit.history.vv.within(theirs))
        };
        let lsn = if is_ahead {
            let needed = database.needed_from(theirs);
            needed.ok_or(ResyncError::SourceLacksRecords)?
        } else {
            head
        };
        LocalLog::open(database, lsn)
    }

    /// Queues the next chunk. Blocks while the queue is full.
    pub(super) fn chunk(
        &mut self,
        chunk: Chunk,
        packed: Vec<u8>,
        map: &Arc<OriginMap>,
    ) -> Result<(), StoreError> {
        let Stage::Scan(ingest, _) = &self.stage else {
            return Err(ResyncError::Protocol("a chunk after the scan").into());
        };
        if ingest.chunk(chunk, packed, Arc::clone(map)) {
            return Ok(());
        }
        // This returns the error of the thread.
        self.end_scan(VersionVector::new())
    }

    /// Waits until all queued chunks are stored.
    pub(super) fn settle(&self) {
        if let Stage::Scan(ingest, _) = &self.stage {
            ingest.settle();
        }
    }

    /// Completes the scan, of which no object is newer than `scanned`.
    pub(super) fn end_scan(&mut self, scanned: VersionVector) -> Result<(), StoreError> {
        let Stage::Scan(ingest, floor) = std::mem::replace(&mut self.stage, Stage::Ended) else {
            return Err(ResyncError::Protocol("the scan ended twice").into());
        };
        let mut side = ingest.end()?;
        side.begin(*floor, scanned);
        side.learn(&self.database.commit().history.origins);
        self.stage = Stage::Records(Box::new(side));
        self.extend_round();
        Ok(())
    }

    fn extend_round(&mut self) {
        if let Some(log) = &mut self.log {
            log.extend_round();
        }
    }

    pub(super) fn is_scanned(&self) -> bool {
        matches!(self.stage, Stage::Records(_))
    }

    pub(super) fn side(&mut self) -> Result<&mut Side, StoreError> {
        Ok(self.stage.side()?)
    }

    /// Takes a record with local origin indexes. It waits in the spool during the scan, or if earlier ones do.
    pub(super) fn record(
        &mut self,
        header: &RecordHeader,
        effects: &[u8],
    ) -> Result<(), StoreError> {
        if self.is_scanned() && self.spool.is_empty() {
            return self.apply(header, effects);
        }
        self.spool.push_record(header, effects)
    }

    fn apply(&mut self, header: &RecordHeader, effects: &[u8]) -> Result<(), StoreError> {
        let side = self.stage.side()?;
        side.record(&self.database, header, effects)?;
        side.bound_memory(&self.database, effects.len())
    }

    /// Whether more records leave room for the rest of a state of this size, and for their own rows.
    pub(super) fn has_room_for_records(&self, expected_bytes: u64) -> bool {
        let spooled = self.spool.disk_bytes();
        if spooled == 0 || self.is_scanned() {
            return true;
        }
        let unscanned = expected_bytes.saturating_sub(self.tree.disk_bytes());
        room::check(&self.database, spooled.saturating_add(unscanned)).is_ok()
    }

    fn has_local_backlog(&self) -> bool {
        self.log.as_ref().is_some_and(LocalLog::has_backlog)
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.is_scanned() && (self.has_local_backlog() || !self.spool.is_empty())
    }

    /// Applies at least this many bytes of the backlog, or all of it: the spool, then the local log.
    pub(super) fn apply_backlog(&mut self, mut bytes: usize) -> Result<(), StoreError> {
        while bytes > 0 && self.is_scanned() && !self.spool.is_empty() {
            let block = self.spool.pop_block()?;
            let mut records = Reader::new(&block);
            while !records.is_empty() {
                let (header, effects) = RecordHeader::decode(records.prefixed("spooled record")?)?;
                self.apply(&header, effects)?;
            }
            bytes = bytes.saturating_sub(block.len());
            self.extend_round();
        }
        match &mut self.log {
            Some(log) if bytes > 0 && log.has_backlog() => log.step(self.stage.side()?, bytes),
            _ => Ok(()),
        }
    }

    pub(super) fn is_near_end(&mut self) -> bool {
        self.log.as_mut().is_none_or(LocalLog::is_near_end)
    }

    pub(super) fn holds(&mut self, vv: &VersionVector) -> Result<bool, StoreError> {
        if !self.is_scanned() || !self.spool.is_empty() {
            return Ok(false);
        }
        let side = self.stage.side()?;
        if let Some(log) = &mut self.log {
            log.replay_all(side)?;
        }
        Ok(vv.within(&side.history.vv))
    }

    pub(super) fn switch(&mut self) -> Result<(), StoreError> {
        let database = &*self.database;
        let side = self.stage.side()?;
        let switched = match &mut self.log {
            Some(log) => verify(database, side, log)
                .and_then(|()| switch_merged(database, side, log, Kept::Refilled)),
            None => switch_replaced(database, side),
        };
        self.is_named = side.is_named;
        switched?;
        if let Stage::Records(old) = std::mem::replace(&mut self.stage, Stage::Ended) {
            free(old);
        }
        Ok(())
    }
}

/// Checks that a refill has every local record. If the disk has failed before, it also reads the new tree back.
fn verify(database: &Database, side: &mut Side, log: &mut LocalLog) -> Result<(), StoreError> {
    let held = database.commit().history.vv.clone();
    log.replay_all(side)?;
    if !held.within(&side.history.vv) {
        return Err(ResyncError::SourceLacksRecords.into());
    }
    if database.damage().is_none() {
        return Ok(());
    }
    side.write_dirty(database)?;
    let unpaced = &mut |_| ControlFlow::Continue(());
    Ok(side.cells.tree().scrub(unpaced).map(drop)?)
}
