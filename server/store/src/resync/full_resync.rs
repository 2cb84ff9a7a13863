//! The receiver's side of a full resync, from the first chunk to the switch.

use super::bookmark::Bookmark;
use super::compare::Comparison;
use super::ingest::Ingest;
use super::side::Side;
use super::source::Chunk;
use super::spool::Spool;
use super::{Mode, room};
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::log::{Class, LogReader};
use crate::lsn::Lsn;
use crate::tree::Tree;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_merge::codec::Reader;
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
    /// `None` if no source could continue the scan.
    bookmark: Option<Bookmark>,
    /// Records that wait, with local origin indexes.
    spool: Spool,
    expected_bytes: u64,
    chunk_bytes: u64,
    /// The join of the version vectors of all chunks.
    scanned: VersionVector,
    /// Reads the local log from the LSN of the floor on.
    pub(super) own: LogReader,
    /// LSN up to which the local log belongs to the backlog. It is fixed once the spool is empty, so the backlog ends.
    backlog_end: Lsn,
    /// LSN up to which the local log precedes the spool. After a bookmark, the source leaves out these records, although
    /// the ones that it sends may depend on them.
    prelude_end: Lsn,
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
        self.database.pin.store(Lsn::MAX, Ordering::Release);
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
        database.pin.store(Lsn::ZERO, Ordering::Release);
        let begun = Self::prepare(database, mode, theirs, map, bytes);
        if begun.is_err() {
            database.pin.store(Lsn::MAX, Ordering::Release);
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
        let bookmark = Bookmark::new(map.vector(theirs.vv.rows())?);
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
            bookmark: Some(bookmark),
            spool: Spool::new(Arc::clone(&database.disk), &database.directory),
            expected_bytes: bytes,
            chunk_bytes: 0,
            own,
            backlog_end: Lsn::ZERO,
            prelude_end: Lsn::ZERO,
            map: Arc::new(map.clone()),
        })
    }

    /// Returns how the receiver's state is handled.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Returns the database that receives it.
    pub fn database(&self) -> &Arc<Database> {
        &self.database
    }

    /// Returns the source's estimate of the size of its state.
    pub fn expected_bytes(&self) -> u64 {
        self.expected_bytes
    }

    /// Describes the progress for [`Source::skip_to`](super::Source::skip_to) of the source with this origin map.
    pub fn bookmark(&self, map: &OriginMap) -> Option<Vec<u8>> {
        let local = match self.mode {
            Mode::Merge => self.database.commit().history.vv.clone(),
            Mode::Refill | Mode::Replace => VersionVector::new(),
        };
        self.bookmark.as_ref()?.encode_for(map, &local)
    }

    /// Whether an instance with this version vector is known to hold all that has arrived.
    pub fn is_covered_by(&self, vv: &VersionVector) -> bool {
        self.bookmark.as_ref().is_some_and(|it| it.seen.within(vv))
    }

    /// Continues with the source that has accepted the bookmark.
    pub fn resume(&mut self, map: &OriginMap) {
        let bookmark = self.bookmark.as_ref();
        let part_end = bookmark.and_then(|it| it.remainder.from.clone());
        self.comparison = Comparison::after(part_end);
        self.map = Arc::new(map.clone());
        self.learn(map);
        if self.mode == Mode::Merge {
            self.prelude_end = self.database.commit().head();
        }
    }

    fn has_prelude(&self) -> bool {
        self.own.lsn() < self.prelude_end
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
        let vv = self.map.vector(chunk.vv.rows())?;
        self.scanned.join(&vv);
        let bookmark = self.bookmark.take();
        self.bookmark = bookmark.and_then(|it| it.after_chunk(chunk.last, &vv, &packed, &self.map));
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

    /// Completes the scan. Records can be applied from now on.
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
        self.add_local_log_to_backlog();
        Ok(())
    }

    fn add_local_log_to_backlog(&mut self) {
        if self.mode != Mode::Replace {
            self.backlog_end = self.database.log.written();
        }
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

    /// Takes a record of the source's log. It waits in the spool during the scan, or if earlier ones do.
    pub fn record(&mut self, record: &[u8]) -> Result<(), StoreError> {
        let (header, effects) = RecordHeader::decode(record)?;
        let header = self.map.header(header)?;
        if let Some(bookmark) = &mut self.bookmark {
            bookmark.pass_record(header.origin, header.sequence);
        }
        if self.is_scanned() && self.spool.is_empty() && !self.has_prelude() {
            return self.apply(&header, effects, record.len());
        }
        let mut translated = Vec::with_capacity(record.len());
        header.encode(&mut translated);
        translated.extend_from_slice(effects);
        let pushed = self.spool.push(&translated);
        pushed.map_err(StoreError::io("store the records of a full resync"))
    }

    fn apply(
        &mut self,
        header: &RecordHeader,
        effects: &[u8],
        bytes: usize,
    ) -> Result<(), StoreError> {
        let database = Arc::clone(&self.database);
        let side = self.side()?;
        side.record(&database, header, effects)?;
        side.bound_memory(&database, bytes)
    }

    /// Whether the source may send more records. They must leave room for the rest of the scan, and for their own rows.
    pub fn has_room_for_records(&self) -> bool {
        let spooled = self.spool.disk_bytes();
        if spooled == 0 || self.is_scanned() {
            return true;
        }
        let unscanned = self.expected_bytes.saturating_sub(self.tree.disk_bytes());
        room::check(&self.database, spooled.saturating_add(unscanned)).is_ok()
    }

    /// Whether [`apply_backlog`](Self::apply_backlog) has work.
    pub fn has_backlog(&self) -> bool {
        let has_local_log = self.has_prelude() || self.own.lsn() < self.backlog_end;
        self.is_scanned() && (has_local_log || !self.spool.is_empty())
    }

    /// Applies at least this many bytes of the backlog, or all of it: the prelude, the spool, then the local log.
    pub fn apply_backlog(&mut self, mut bytes: usize) -> Result<(), StoreError> {
        while bytes > 0 && self.has_backlog() {
            if self.has_prelude() || self.spool.is_empty() {
                let stop = self.own.lsn().saturating_add(bytes as u64);
                let replayed = self.replay_step(stop)?;
                if replayed == 0 {
                    break;
                }
                bytes = bytes.saturating_sub(replayed as usize);
                continue;
            }
            let block = self.spool.pop();
            let block = block.map_err(StoreError::io("read the records of a full resync"))?;
            let mut records = Reader::new(&block);
            while !records.is_empty() {
                let record = records.prefixed("spooled record")?;
                let (header, effects) = RecordHeader::decode(record)?;
                self.apply(&header, effects, record.len())?;
            }
            bytes = bytes.saturating_sub(block.len());
            self.add_local_log_to_backlog();
        }
        Ok(())
    }

    /// Whether the new state has all records that have arrived, and covers `vv`, which has local origin indexes. Unless
    /// the state is replaced, this first replays the local log to its end.
    pub fn holds(&mut self, vv: &VersionVector) -> Result<bool, StoreError> {
        if !self.is_scanned() || !self.spool.is_empty() {
            return Ok(false);
        }
        if self.mode != Mode::Replace {
            self.replay_step(Lsn::MAX)?;
        }
        Ok(vv.within(&self.side()?.history.vv))
    }

    fn replay_step(&mut self, stop: Lsn) -> Result<u64, StoreError> {
        let mut side = self.take_side()?;
        let replayed = self.replay_until(&mut side, stop);
        self.put_back(side);
        replayed
    }

    /// Writes the local log, and replays it to its end. Returns the number of bytes replayed.
    pub(super) fn replay_local_log(&mut self, side: &mut Side) -> Result<u64, StoreError> {
        self.replay_until(side, Lsn::MAX)
    }

    /// Like [`replay_local_log`](Self::replay_local_log), but leaves the entries that begin at or after `stop`.
    fn replay_until(&mut self, side: &mut Side, stop: Lsn) -> Result<u64, StoreError> {
        self.database.flush_all()?;
        let limit = self.database.log.written();
        let from = self.own.lsn();
        while self.own.lsn() < stop
            && let Some(entry) = self.own.next(limit).map_err(ResyncError::ReadLog)?
        {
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
