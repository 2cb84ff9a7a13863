//! The receiver's side of a full resync, from the first chunk to the switch.

use super::compare::Comparison;
use super::ingest::Ingest;
use super::side::Side;
use super::source::Chunk;
use super::{Mode, room};
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::log::{Class, LogReader};
use crate::tree::Tree;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_merge::{History, RecordHeader, VersionVector};

enum Stage {
    /// Receives chunks. The history is the floor, on top of which records will be applied.
    Scan(Ingest, Box<History>),
    /// Receives records.
    Records(Box<Side>),
    /// Has failed or finished.
    Ended,
}

/// A full resync of one database that is being received. Dropping it before the switch leaves its tree as a remnant.
pub struct FullResync {
    pub(super) database: Arc<Database>,
    pub(super) mode: Mode,
    pub(super) tree: Arc<Tree>,
    /// Whether a manifest may name the new tree.
    pub(super) is_named: bool,
    stage: Stage,
    comparison: Comparison,
    chunk_bytes: u64,
    /// The join of the version vectors of all chunks.
    scanned: VersionVector,
    /// Reads the local log from the LSN of the floor on.
    pub(super) own: LogReader,
    map: Arc<OriginMap>,
}

impl std::fmt::Debug for FullResync {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FullResync")
            .field("database", &self.database.number)
            .field("mode", &self.mode)
            .finish_non_exhaustive()
    }
}

impl Drop for FullResync {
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
        self.database.pin.store(u64::MAX, Ordering::Release);
        self.database.side_bytes.store(0, Ordering::Relaxed);
        self.database.resyncing.store(false, Ordering::Release);
    }
}

/// Whether a database is damaged. If its log lacks records that the source needs, only a merge can keep them, and one
/// is tried unless it is known to fail.
fn needs_refill(database: &Database, theirs: &History) -> bool {
    if database.damage().is_none() {
        return false;
    }
    let mut history = database.commit().history.clone();
    let source = history.adopt(theirs).vv;
    history.can_serve(&source) || database.check_scannable().is_err()
}

impl FullResync {
    /// Starts receiving. `theirs` is the source's history at the start of its scan, `map` translates its origin
    /// indexes, and `bytes` is the estimated size of its state. A merge into a damaged tree becomes a refill.
    pub fn begin(
        database: &Arc<Database>,
        mode: Mode,
        theirs: &History,
        map: &OriginMap,
        bytes: u64,
    ) -> Result<Self, StoreError> {
        let mode = match mode {
            Mode::Merge if needs_refill(database, theirs) => Mode::Refill,
            mode => mode,
        };
        if database.resyncing.swap(true, Ordering::AcqRel) {
            return Err(ResyncError::InProgress.into());
        }
        database.pin.store(0, Ordering::Release);
        let begun = Self::prepare(database, mode, theirs, map, bytes);
        if begun.is_err() {
            database.pin.store(u64::MAX, Ordering::Release);
            database.resyncing.store(false, Ordering::Release);
        }
        begun
    }

    fn prepare(
        database: &Arc<Database>,
        mode: Mode,
        theirs: &History,
        map: &OriginMap,
        bytes: u64,
    ) -> Result<Self, StoreError> {
        let (floor, head, is_ahead) = {
            let commit = database.commit();
            let mut floor = commit.history.clone();
            if floor.origins.len() < map.len() {
                return Err(ResyncError::Protocol("unannounced origins").into());
            }
            let known = floor.origins.len();
            floor.check_not_closed(commit.own(), |origin| theirs.ends.contains_key(origin))?;
            let adopted = floor.adopt(theirs);
            if floor.origins.len() > known {
                return Err(ResyncError::Protocol("a history with unannounced origins").into());
            }
            let is_ahead = !floor.vv.within(&adopted.vv);
            match mode {
                Mode::Merge | Mode::Refill if !floor.may_take(&adopted.vv) => {
                    return Err(ResyncError::HolesNotFilled.into());
                }
                Mode::Merge => floor.join_state(theirs),
                Mode::Refill => {
                    floor = adopted;
                    floor.lost.extend(&commit.history.lost);
                }
                Mode::Replace => floor = adopted,
            }
            (floor, commit.head(), is_ahead)
        };
        let lsn = if mode == Mode::Refill && is_ahead {
            let needed = database.needed_from(&floor.vv);
            needed.ok_or(ResyncError::SourceLacksRecords)?
        } else {
            head
        };
        database.pin.store(lsn, Ordering::Release);
        database.flush(head)?;
        let own = LogReader::open(Arc::clone(&database.log), lsn).map_err(ResyncError::ReadLog)?;
        let tree = room::new_tree(database, mode, bytes)?;
        let ingest =
            Ingest::begin(database, &tree, mode).inspect_err(|_| tree.delete_when_unused())?;
        Ok(Self {
            database: Arc::clone(database),
            mode,
            tree,
            is_named: false,
            scanned: VersionVector::new(),
            stage: Stage::Scan(ingest, Box::new(floor)),
            comparison: Comparison::default(),
            chunk_bytes: 0,
            own,
            map: Arc::new(map.clone()),
        })
    }

    /// Returns how the receiver's state is handled.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Updates the origin map after the source has announced more origins.
    pub fn learn(&mut self, map: &OriginMap) {
        if map.len() != self.map.len() {
            self.map = Arc::new(map.clone());
        }
        if let Stage::Records(side) = &mut self.stage {
            side.learn(&self.database.commit().history.origins);
        }
    }

    /// Takes the outline of a later chunk, and returns the request for [`Offer::answer`](super::Offer::answer).
    pub fn compare(&mut self, outline: &[u8]) -> Result<Vec<u8>, StoreError> {
        if !matches!(self.stage, Stage::Scan(..)) {
            return Err(ResyncError::Protocol("an outline after the scan").into());
        }
        self.comparison.compare(&self.database, &self.map, outline)
    }

    /// Returns the size of the chunks so far, including the objects that were found here.
    pub fn chunk_bytes(&self) -> u64 {
        self.chunk_bytes
    }

    /// Queues the next chunk, which has the source's origin indexes. `received` has its objects, or the answer to a
    /// request. Blocks while the queue is full.
    pub fn chunk(&mut self, chunk: Chunk, received: Vec<u8>) -> Result<(), StoreError> {
        let Stage::Scan(ingest, _) = &self.stage else {
            return Err(ResyncError::Protocol("a chunk after the scan").into());
        };
        let packed = self.comparison.complete(received)?;
        self.chunk_bytes += packed.len() as u64;
        self.scanned.join(&self.map.vector(chunk.vv.rows())?);
        if ingest.chunk(chunk, packed, Arc::clone(&self.map)) {
            return Ok(());
        }
        self.end_scan()
    }

    /// Waits until all queued chunks are merged. Without this, merging runs concurrently with the caller.
    pub fn settle(&self) {
        if let Stage::Scan(ingest, _) = &self.stage {
            ingest.settle();
        }
    }

    /// Completes the scan. The source's records follow.
    pub fn end_scan(&mut self) -> Result<(), StoreError> {
        let Stage::Scan(ingest, floor) = std::mem::replace(&mut self.stage, Stage::Ended) else {
            return Err(ResyncError::Protocol("the scan ended twice").into());
        };
        let mut side = ingest.end()?;
        if self.mode == Mode::Merge {
            self.scanned.join(&self.database.commit().history.vv);
        }
        side.begin(*floor, std::mem::take(&mut self.scanned));
        side.learn(&self.database.commit().history.origins);
        self.stage = Stage::Records(Box::new(side));
        Ok(())
    }

    /// Whether the scan is complete.
    pub fn is_scanned(&self) -> bool {
        matches!(self.stage, Stage::Records(_))
    }

    pub(super) fn side(&mut self) -> Result<&mut Side, StoreError> {
        match &mut self.stage {
            Stage::Records(side) => Ok(side),
            _ => Err(ResyncError::Protocol("records before the scan is complete").into()),
        }
    }

    pub(super) fn take_side(&mut self) -> Result<Box<Side>, StoreError> {
        match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::Records(side) => Ok(side),
            _ => Err(ResyncError::Protocol("switch before the scan is complete").into()),
        }
    }

    pub(super) fn put_back(&mut self, side: Box<Side>) {
        self.stage = Stage::Records(side);
    }

    /// Applies a record of the source's log.
    pub fn record(&mut self, record: &[u8]) -> Result<bool, StoreError> {
        let (header, effects) = RecordHeader::decode(record)?;
        let header = self.map.header(header)?;
        let database = Arc::clone(&self.database);
        let side = self.side()?;
        let applied = side.record(&database, &header, effects)?;
        side.bound_memory(&database, record.len())?;
        Ok(applied)
    }

    /// Whether the new state covers `vv`, which has local origin indexes. Unless the state is replaced, this first
    /// replays the local log to its end.
    pub fn holds(&mut self, vv: &VersionVector) -> Result<bool, StoreError> {
        if !self.is_scanned() {
            return Ok(false);
        }
        if self.mode != Mode::Replace {
            let mut side = self.take_side()?;
            let replayed = self.replay_local_log(&mut side);
            self.put_back(side);
            replayed?;
        }
        Ok(vv.within(&self.side()?.history.vv))
    }

    /// Writes the local log, and replays it to its end. Returns the number of bytes replayed.
    pub(super) fn replay_local_log(&mut self, side: &mut Side) -> Result<u64, StoreError> {
        self.database.flush_all()?;
        let limit = self.database.log.written();
        let from = self.own.lsn();
        while let Some(entry) = self.own.next(limit).map_err(ResyncError::ReadLog)? {
            if entry.class != Class::Record {
                continue;
            }
            let (header, effects) = RecordHeader::decode(entry.payload)?;
            if side.history.origins.origin(header.origin).is_none()
                || header
                    .gains
                    .iter()
                    .any(|(o, _)| side.history.origins.origin(*o).is_none())
            {
                side.learn(&self.database.commit().history.origins);
            }
            side.record(&self.database, &header, effects)?;
            side.bound_memory(&self.database, entry.payload.len())?;
        }
        Ok(self.own.lsn() - from)
    }
}
