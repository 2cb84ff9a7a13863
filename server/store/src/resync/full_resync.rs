//! The receiver's side of a full resync, from the first chunk to the switch.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tandem_merge::{Dot, History, RecordHeader, Stamp, VersionVector};

use super::Mode;
use super::bookmark::Bookmark;
use super::compare::Comparison;
use super::guard::ResyncGuard;
use super::merge::Merge;
use super::rebuild::Rebuild;
use super::source::Chunk;
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};

/// A state is refilled rather than merged if the source has this many times its size, and that of its log.
const REFILL_FACTOR: u64 = 4;

/// The new state.
enum Target {
    Merge(Box<Merge>),
    Rebuild(Box<Rebuild>),
}

/// A full resync of one database that is being received.
pub struct FullResync {
    database: Arc<Database>,
    mode: Mode,
    target: Target,
    comparison: Comparison,
    /// `None` if no source could continue the scan.
    bookmark: Option<Bookmark>,
    expected_bytes: u64,
    chunk_bytes: u64,
    /// The join of the version vectors of all chunks.
    scanned: VersionVector,
    map: Arc<OriginMap>,
    /// Must be dropped after the target.
    _guard: ResyncGuard,
}

impl std::fmt::Debug for FullResync {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FullResync")
            .field("database", &self.database.number)
            .field("mode", &self.mode)
            .finish_non_exhaustive()
    }
}

/// Whether the local log has all records that a source lacks.
fn has_log_for(database: &Database, theirs: &History) -> bool {
    let mut history = database.commit().history.clone();
    let source = history.adopt(theirs).vv;
    history.can_serve(&source)
}

/// Whether a database is damaged. If its log lacks records that the source needs, only a merge can keep them, and one
/// is tried unless it is known to fail.
fn needs_refill(database: &Database, theirs: &History) -> bool {
    database.damage().is_some()
        && (has_log_for(database, theirs) || database.check_scannable().is_err())
}

impl Mode {
    /// Returns the cheaper way to merge a state of about `bytes`. A refill writes each object only once, and keeps its
    /// progress in a crash, but replicas cannot repeat it.
    pub fn cheapest_merge(database: &Database, theirs: &History, bytes: u64) -> Self {
        let local_bytes = database.state_bytes().max(database.log.bytes());
        let is_small = database.cells.keys() == 0 || local_bytes < bytes / REFILL_FACTOR;
        if is_small && !database.has_holes() && has_log_for(database, theirs) {
            Self::Refill
        } else {
            Self::Merge
        }
    }
}

/// Returns the source's history with local origin indexes. Fails if this instance must not take its state.
fn adopt(
    database: &Database,
    mode: Mode,
    theirs: &History,
    map: &OriginMap,
) -> Result<History, StoreError> {
    let commit = database.commit();
    let mut here = commit.history.clone();
    let known = here.origins.len();
    if known < map.len() {
        return Err(ResyncError::Protocol("unannounced origins").into());
    }
    here.check_not_closed(commit.own(), |origin| theirs.ends.contains_key(origin))?;
    let adopted = here.adopt(theirs);
    if here.origins.len() > known {
        return Err(ResyncError::Protocol("a history with unannounced origins").into());
    }
    if mode != Mode::Replace && !here.may_take(&adopted.vv) {
        return Err(ResyncError::HolesNotFilled.into());
    }
    Ok(adopted)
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
        let guard = ResyncGuard::take(database)?;
        let adopted = adopt(database, mode, theirs, map)?;
        let bookmark = Bookmark::new(map.vector(theirs.vv.rows())?);
        let target = if mode == Mode::Merge {
            Target::Merge(Box::new(Merge::begin(database, &adopted, bytes)?))
        } else {
            Target::Rebuild(Box::new(Rebuild::begin(database, mode, adopted, bytes)?))
        };
        Ok(Self {
            database: Arc::clone(database),
            mode,
            target,
            comparison: Comparison::new(mode, None),
            bookmark: Some(bookmark),
            expected_bytes: bytes,
            chunk_bytes: 0,
            scanned: VersionVector::new(),
            map: Arc::new(map.clone()),
            _guard: guard,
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
        self.comparison = Comparison::new(self.mode, part_end);
        self.map = Arc::new(map.clone());
    }

    /// Updates the origin map after the source has announced more origins.
    pub fn learn(&mut self, map: &OriginMap) {
        if map.len() != self.map.len() {
            self.map = Arc::new(map.clone());
        }
        if let Target::Rebuild(rebuild) = &mut self.target
            && let Ok(side) = rebuild.side()
        {
            side.learn(&self.database.commit().history.origins);
        }
    }

    /// Makes a merge write its steps to the log, so that replicas repeat it. Must directly follow
    /// [`begin`](Self::begin). Does nothing unless this is a merge by an intact writer.
    pub fn include_replicas(&mut self, now: Option<Stamp>) {
        if let Target::Merge(merge) = &mut self.target {
            merge.include_replicas(now.unwrap_or_default());
        }
    }

    /// Writes the steps so far to the log, if replicas are included. Returns whether the log has grown since the last
    /// call. Without a time, a step gets the timestamp after the last one.
    pub fn log_steps(&mut self, now: Option<Stamp>) -> Result<bool, StoreError> {
        match &mut self.target {
            Target::Merge(merge) => merge.log_steps(now),
            Target::Rebuild(_) => Ok(false),
        }
    }

    /// Returns the record from which on replicas can prepare the switch, once it is in the log.
    pub fn end_of_logged_scan(&self) -> Option<Dot> {
        match &self.target {
            Target::Merge(merge) => merge.end_of_logged_scan(),
            Target::Rebuild(_) => None,
        }
    }

    /// Takes the outline of a later chunk, and returns the request for [`Offer::answer`](super::Offer::answer).
    pub fn compare(&mut self, outline: &[u8]) -> Result<Vec<u8>, StoreError> {
        if self.is_scanned() {
            return Err(ResyncError::Protocol("an outline after the scan").into());
        }
        self.comparison.compare(&self.database, &self.map, outline)
    }

    /// Returns the size of the chunks so far, including the objects that were found here.
    pub fn chunk_bytes(&self) -> u64 {
        self.chunk_bytes
    }

    /// Takes the next chunk, which has the source's origin indexes. `received` has its objects, or the answer to a
    /// request. May block.
    pub fn chunk(&mut self, chunk: Chunk, received: Vec<u8>) -> Result<(), StoreError> {
        if self.is_scanned() {
            return Err(ResyncError::Protocol("a chunk after the scan").into());
        }
        let completed = self.comparison.complete(received)?;
        let packed = &completed.packed;
        self.chunk_bytes += packed.len() as u64;
        let vv = self.map.vector(chunk.vv.rows())?;
        self.scanned.join(&vv);
        let bookmark = self.bookmark.take();
        self.bookmark = bookmark.and_then(|it| it.after_chunk(chunk.last, &vv, packed, &self.map));
        match &mut self.target {
            Target::Merge(merge) => merge.chunk(&chunk, &completed, &self.map),
            Target::Rebuild(rebuild) => rebuild.chunk(chunk, completed.packed, &self.map),
        }
    }

    /// Waits until all chunks are stored. Without this, that may run concurrently with the caller.
    pub fn settle(&self) {
        if let Target::Rebuild(rebuild) = &self.target {
            rebuild.settle();
        }
    }

    /// Completes the scan. Records can be applied from now on.
    pub fn end_scan(&mut self) -> Result<(), StoreError> {
        let scanned = std::mem::take(&mut self.scanned);
        match &mut self.target {
            Target::Merge(merge) => merge.end_scan(&scanned),
            Target::Rebuild(rebuild) => rebuild.end_scan(scanned),
        }
    }

    /// Whether the scan is complete.
    pub fn is_scanned(&self) -> bool {
        match &self.target {
            Target::Merge(merge) => merge.is_scanned(),
            Target::Rebuild(rebuild) => rebuild.is_scanned(),
        }
    }

    /// Takes a record of the source's log.
    pub fn record(&mut self, record: &[u8]) -> Result<(), StoreError> {
        let (header, effects) = RecordHeader::decode(record)?;
        let header = self.map.header(header)?;
        if let Some(bookmark) = &mut self.bookmark {
            bookmark.pass_record(header.origin, header.sequence);
        }
        match &mut self.target {
            Target::Merge(merge) => merge.record(&header, effects),
            Target::Rebuild(rebuild) => rebuild.record(&header, effects),
        }
    }

    /// Whether the source may send more records. They must leave room for the rest of the scan, and for their own rows.
    pub fn has_room_for_records(&self) -> bool {
        match &self.target {
            Target::Merge(merge) => merge.has_room_for_records(),
            Target::Rebuild(rebuild) => rebuild.has_room_for_records(self.expected_bytes),
        }
    }

    /// Whether [`apply_backlog`](Self::apply_backlog) has work. Local writes add to it only after
    /// [`is_near_end`](Self::is_near_end), so it ends.
    pub fn has_backlog(&self) -> bool {
        match &self.target {
            Target::Merge(merge) => merge.has_backlog(),
            Target::Rebuild(rebuild) => rebuild.has_backlog(),
        }
    }

    /// Applies at least this many bytes of the backlog, or all of it.
    pub fn apply_backlog(&mut self, bytes: usize) -> Result<(), StoreError> {
        match &mut self.target {
            Target::Merge(merge) => merge.apply_backlog(bytes),
            Target::Rebuild(rebuild) => rebuild.apply_backlog(bytes),
        }
    }

    /// Whether so few local writes are left to replay that clients can wait for them. If not, they become the backlog.
    pub fn is_near_end(&mut self) -> bool {
        match &mut self.target {
            Target::Merge(merge) => merge.is_near_end(),
            Target::Rebuild(rebuild) => rebuild.is_near_end(),
        }
    }

    /// Whether the new state has all records that have arrived, and covers `vv`, which has local origin indexes. Unless
    /// the state is replaced, this first replays the local log to its end. A merge also applies its backlog.
    pub fn holds(&mut self, vv: &VersionVector) -> Result<bool, StoreError> {
        match &mut self.target {
            Target::Merge(merge) => merge.holds(vv),
            Target::Rebuild(rebuild) => rebuild.holds(vv),
        }
    }

    /// Switches to the new state. The caller has checked that it [`holds`](Self::holds) everything that the source
    /// scanned. For [`Mode::Replace`], the database must not be a writer.
    ///
    /// Returns the duration of the switch. After an error, the database keeps its old state.
    pub fn switch(mut self) -> Result<Duration, StoreError> {
        let begun = Instant::now();
        match &mut self.target {
            Target::Merge(merge) => merge.switch()?,
            Target::Rebuild(rebuild) => rebuild.switch()?,
        }
        self.database.announce_numbering();
        Ok(begun.elapsed())
    }

    /// Returns the new state, once the scan is complete.
    #[cfg(test)]
    pub(super) fn side(&mut self) -> Result<&mut super::side::Side, StoreError> {
        match &mut self.target {
            Target::Merge(merge) => merge.side(),
            Target::Rebuild(rebuild) => rebuild.side(),
        }
    }

    /// Returns the new tree. A merge has it only after the scan, and writes its objects to it first.
    #[cfg(test)]
    pub(super) fn tree(&mut self) -> Arc<crate::tree::Tree> {
        match &mut self.target {
            Target::Merge(merge) => {
                let side = merge.side().expect("the scan is complete");
                side.write_dirty(&self.database).expect("writes");
                side.cells.tree()
            }
            Target::Rebuild(rebuild) => Arc::clone(&rebuild.tree),
        }
    }
}
