//! One database: its objects, log and history, and the commit of local and received records.
//!
//! Lock order: checkpoint → stripes (ascending) → commit. Nothing waits for I/O under the commit
//! lock; a stripe lock may wait for a tree read of a cold key.

mod append;
mod apply;
mod batch;
mod begin;
mod checkpoint;
mod closed;
mod committed;
mod compaction;
mod detached;
mod due_on_disk;
mod earlier;
mod empty;
mod evict_keys;
mod forget;
mod heir;
mod joint;
mod journal;
mod key;
mod keyspace;
mod left_out;
mod locked;
mod merging;
mod open;
mod partition;
mod purge;
mod remnant;
mod remove_in_batches;
mod renewed;
mod renumber;
mod replay;
mod restore;
mod rewind;
mod scrub;
mod sending;
mod set_aside;
mod sizes;
mod survey;
mod syncing;
#[cfg(test)]
mod tests;
mod unknown;
mod upkeep;
mod view;
mod waiting;

pub use apply::{Applied, OriginMap};
pub(crate) use apply::{is_at_writer_state, lock_effects};
pub use batch::Batch;
pub use begin::{Repair, is_blank};
pub use detached::{DetachedKeys, KeyVersion};
pub use due_on_disk::Garbage;
pub use forget::{Dropped, Ended, Found, Unsettled};
pub use joint::Part;
pub use key::{Access, KeyView, LockedKey};
pub(crate) use keyspace::digest_object;
pub use locked::Locked;
pub use purge::Retention;
pub use replay::OpenReport;
pub use scrub::ScrubStage;
pub use sending::Sending;
pub use set_aside::SetAside;
pub(crate) use upkeep::Upkeep;
pub use view::LockedView;

use crate::cells::Cells;
use crate::commit_point::CommitPoint;
use crate::conflicts::ConflictJournal;
use crate::disk::Disk;
use crate::error::StoreError;
use crate::log::LogError;
use crate::log::{Frame, Joining, Log, Position, Ring, Tail};
use crate::logged_merges::LoggedMerges;
use crate::lsn::{AtomicLsn, Lsn};
use crate::numbering::Numberings;
use crate::place::Place;
use crate::record_info::RecordInfo;
use crate::remnant::Remnant;
use crate::scan_step::ScanStep;
use crate::sync_point::SyncFile;
use crate::tree::{Engine, Tree};
use crate::unsaved::Unsaved;
use crossbeam_utils::atomic::AtomicCell;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tandem_lock::{Mutex, MutexGuard, order};
use tandem_merge::{Clock, Context, Dot, History, Origin, OriginIndex, Stamp};
use tandem_proto::{ServerId, StoredDatabase};

/// Number of origins from which a database begins no other. Files and links can hold two such tables together.
const BEGUN_ORIGINS_MAX: usize = tandem_merge::ORIGINS_MAX / 2;

/// Sizes and bounds of a database.
#[derive(Debug, Clone)]
pub struct Options {
    /// Log segment size in bytes.
    pub segment_bytes: u64,
    /// A checkpoint begins when the log has grown by this many bytes since the last one.
    pub checkpoint_log_bytes: u64,
    /// Heap bytes of objects that a full resync may change before it writes them to its tree.
    pub side_bytes: usize,
    /// Minimum size of a collection that is stored and unloaded leaf by leaf.
    pub large_bytes: usize,
    /// Handling of missing or damaged files.
    pub repair: Repair,
    /// Longest wait of a checkpoint for a majority to have its records.
    pub commit_wait: Duration,
    /// Number of logs that are synced at the same time.
    pub sync_threads: usize,
    /// The journal that receives its conflicts.
    pub conflicts: Arc<ConflictJournal>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 100 << 20,
            checkpoint_log_bytes: 512 << 20,
            side_bytes: 64 << 20,
            large_bytes: 64 << 10,
            repair: Repair::Refuse,
            commit_wait: Duration::ZERO,
            sync_threads: 1,
            conflicts: Arc::default(),
        }
    }
}

/// State under the commit lock: the end of the log, and everything that determines the next record.
///
/// ```text
/// own_sequence = history.vv.high(own)     the next local record gets own_sequence + 1
/// log.written() ≤ head()                  the bytes in between are in `frame`
/// ```
#[derive(Debug)]
pub struct Commit {
    frame: Frame,
    /// The records held.
    pub history: History,
    /// Issues the timestamps of local records.
    pub clock: Clock,
    own: Option<OriginIndex>,
    own_sequence: u64,
    header: Vec<u8>,
    numberings: Arc<Numberings>,
    /// Version of the numberings at which the history was last compared with them.
    numbered_at: u64,
    pub(crate) logged_merges: LoggedMerges,
}

impl Tail for Commit {
    fn frame(&mut self) -> &mut Frame {
        &mut self.frame
    }
}

impl Commit {
    /// Returns the local origin, or `None` if this instance is not a writer.
    pub fn own(&self) -> Option<OriginIndex> {
        self.own
    }

    /// Returns the LSN of the end of the log.
    pub fn head(&self) -> Lsn {
        self.frame.head()
    }

    /// Returns the head as `INFO` shows it.
    pub fn position(&self) -> Position {
        self.frame.position()
    }
}

/// Result of a local write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    /// Identifies the record.
    pub dot: Dot,
    /// End of the record. The reply waits until the log is written up to here.
    pub lsn: Lsn,
    /// Timestamp of the record.
    pub stamp: Stamp,
    /// Size of the record.
    pub bytes: u64,
}

impl Receipt {
    /// Describes the record for applying it. A local writer has seen everything that the database holds.
    #[inline]
    fn record(&self) -> RecordInfo<'static> {
        RecordInfo {
            dot: self.dot,
            stamp: self.stamp,
            context: Context::Everything,
        }
    }
}

/// One database of an instance.
pub struct Database {
    /// The stored number. `SELECT` uses it unless the [numbering](crate::numbering) says otherwise.
    pub number: StoredDatabase,
    /// The objects, in memory and in the tree.
    pub cells: Cells,
    /// The log of all writes.
    pub log: Arc<Log>,
    commit: Mutex<Commit, order::Commit>,
    pub(crate) point: CommitPoint,
    pub(crate) directory: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    engine: Engine,
    pub(crate) options: Options,
    /// The ring of the store that the database belongs to.
    pub(crate) ring: OnceLock<Arc<Ring>>,
    /// Whether there has been no checkpoint yet.
    lacks_manifest: AtomicBool,
    pub(crate) holes: AtomicBool,
    /// Whether the objects lack the effects of a record that the history counts as held.
    pub(crate) lacks_record: AtomicBool,
    /// Whether the last checkpoint has failed because the volume is full.
    lacks_room: AtomicBool,
    /// Whether most of the data is missing, so that clients must not be served.
    pub(crate) hollow: AtomicBool,
    /// The file that records the durable LSN.
    synced: Mutex<SyncFile>,
    pub(crate) upkeep: Mutex<Upkeep, order::Checkpoint>,
    pub(crate) retired: Mutex<Vec<Arc<Tree>>>,
    pub(crate) replay_from: AtomicLsn,
    /// LSN before which the log belongs to a discarded state, and is never sent to receivers.
    pub(crate) serve_from: AtomicLsn,
    /// Number of received records that were concurrent with others.
    concurrent: AtomicU64,
    /// Whether another master waits for a local record which shows that its removal was seen.
    owes_heartbeat: AtomicBool,
    /// Whether another master waits for a local record which shows that its takeover of a string was seen.
    owes_confirmation: AtomicBool,
    /// Whether the origin tables of all stripes admit generations.
    admits_generations: AtomicBool,
    /// Whether records have arrived or origins have become complete since the sweeper last asked.
    has_news: AtomicBool,
    /// Number of links that send this database to other groups.
    sendings: Mutex<usize, order::StripeUpdate>,
    /// Whether a checkpoint is needed because the log is damaged.
    pub(crate) needs_checkpoint: AtomicBool,
    /// LSN from which a full resync still needs the log; `Lsn::MAX` while there is none.
    pub(crate) pin: AtomicLsn,
    /// Whether a full resync is being received.
    pub(crate) resyncing: AtomicBool,
    /// Number of scans in progress for full resyncs and backups.
    pub(crate) scans: AtomicUsize,
    /// The read at which a scan has last failed.
    pub(crate) failed_scan: Mutex<Option<ScanStep>>,
    /// Heap bytes of the objects of the full resync that is being received.
    pub(crate) side_bytes: AtomicUsize,
    /// The bytes of log per second with which that full resync can catch up, while writers have to be slowed.
    pub(crate) catch_up_rate: AtomicCell<Option<std::num::NonZeroU64>>,
    /// No checkpoint begins before this time, because the switch of a merge is expected.
    pub(crate) switch_due: Mutex<Option<std::time::Instant>, order::Innermost>,
    remnant: Mutex<Option<Remnant>, order::Innermost>,
    /// When a full resync last ran out of room.
    pub(crate) outgrown_at: Mutex<Option<std::time::Instant>, order::Innermost>,
    next_tree: Arc<AtomicU64>,
    sharing: Mutex<(), order::StripeUpdate>,
    /// Index of the local origin for drafts, or `u32::MAX` if this is not a writer. The commit checks it again under
    /// its lock.
    own: AtomicU32,
    /// Whether local records with effects are refused. Changes under the commit lock.
    pub(crate) closed: AtomicBool,
    /// Changes under the commit lock.
    place: AtomicCell<Place>,
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database")
            .field("number", &self.number)
            .finish_non_exhaustive()
    }
}

impl Database {
    /// Takes the commit lock, which guards history and clock.
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn commit(&self) -> MutexGuard<'_, Commit> {
        self.commit.lock()
    }

    /// Waits until no joint write is being appended, and keeps the next one from beginning. Whatever makes the database
    /// refuse local writes holds this, so that it never refuses the second part of one.
    fn between_joints(&self) -> Option<Joining<'_>> {
        self.ring.get().map(|ring| ring.join())
    }

    /// Takes the commit lock if it is free.
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn try_commit(&self) -> Option<MutexGuard<'_, Commit>> {
        self.commit.try_lock()
    }

    /// Returns the LSN before which the log belongs to a discarded state, and is never sent to receivers.
    pub fn serve_from(&self) -> Lsn {
        self.serve_from.load(Ordering::Acquire)
    }

    /// Returns the number of records received since startup whose writer had not seen all records held here.
    pub fn concurrent(&self) -> u64 {
        self.concurrent.load(Ordering::Relaxed)
    }

    /// Whether a full resync is being received.
    pub fn is_resyncing(&self) -> bool {
        self.resyncing.load(Ordering::Acquire)
    }

    /// Returns the heap bytes of all objects, including those of a full resync, and the part that cannot be unloaded.
    pub fn memory(&self) -> (usize, Unsaved) {
        let (bytes, unsaved) = self.cells.memory();
        (bytes + self.side_bytes.load(Ordering::Relaxed), unsaved)
    }

    /// Estimates the bytes that all objects need on disk, without the log.
    pub fn state_bytes(&self) -> u64 {
        let (_, unsaved) = self.cells.memory();
        self.cells.tree().disk_bytes() + unsaved.dirty as u64
    }

    /// Whether some records are known of but not held.
    pub fn has_holes(&self) -> bool {
        self.holes.load(Ordering::Acquire)
    }

    /// Whether damage has destroyed most of the data, so that clients must not be served.
    pub fn lacks_most_data(&self) -> bool {
        self.hollow.load(Ordering::Acquire) && self.has_holes()
    }

    /// Starts accepting local writes under `origin`. The caller must have stored its incarnation durably.
    ///
    /// A database that has too many origins for another one accepts no writes instead.
    pub fn begin_origin(&self, origin: Origin) {
        let index = {
            let mut commit = self.commit.lock();
            let known = &commit.history.origins;
            if known.len() >= BEGUN_ORIGINS_MAX && known.get(&origin).is_none() {
                drop(commit);
                tracing::error!(
                    database = self.number.0,
                    "too many starts and promotions to accept writes; move the keys to new servers with tandem copy"
                );
                return self.end_origin();
            }
            let index = commit.history.origins.intern(origin);
            commit.history.find_complete(Some(index), None);
            index
        };
        self.share_origins();
        let joints = self.between_joints();
        let mut commit = self.commit.lock();
        commit.own_sequence = commit.history.vv.high(index);
        commit.own = Some(index);
        self.own.store(index.0, Ordering::Release);
        drop((commit, joints));
        self.renew_unsent();
        // Garbage that a replica leaves to its primary can be collected now.
        self.has_news.store(true, Ordering::Release);
    }

    /// Stops accepting local writes.
    pub fn end_origin(&self) {
        let joints = self.between_joints();
        let mut commit = self.commit.lock();
        commit.own = None;
        commit.history.find_complete(None, None);
        self.own.store(u32::MAX, Ordering::Release);
        drop((commit, joints));
        self.share_origins();
        self.renew_unsent();
    }

    /// Marks the origins that have become complete, for which removals need no watermarks. Must be called periodically.
    pub fn review_origins(&self, members: &[ServerId]) {
        let is_news = self.cells.counted() && {
            let mut commit = self.commit.lock();
            let own = commit.own;
            commit.history.find_complete(own, Some(members))
        };
        if is_news {
            self.share_origins();
            self.has_news.store(true, Ordering::Release);
        }
    }

    /// Makes the origin table known to every stripe; must precede the first dot of a new origin.
    pub(crate) fn share_origins(&self) {
        let _one_at_a_time = self.sharing.lock();
        let origins = Arc::new(self.commit.lock().history.origins.clone());
        self.cells.set_origins(&origins);
    }

    /// Returns the local origin, or `None` if this instance is not a writer.
    #[inline]
    pub fn own(&self) -> Option<OriginIndex> {
        let index = self.own.load(Ordering::Acquire);
        (index != u32::MAX).then_some(OriginIndex(index))
    }

    /// Writes the log to the kernel up to `lsn`. If it [is held](Log::is_held), the next round of the ring does.
    #[inline]
    pub fn begin_flush(&self, lsn: Lsn) -> Result<(), StoreError> {
        Ok(self.log.flush(lsn, &self.commit)?)
    }

    /// Writes the log to the kernel up to `lsn`. After a joint write, that waits for a sync.
    #[inline]
    pub fn flush(&self, lsn: Lsn) -> Result<(), StoreError> {
        self.begin_flush(lsn)?;
        if self.log.written() < lsn
            && let Some(ring) = self.ring.get()
        {
            ring.commit();
            if self.log.written() < lsn {
                return Err(self.log.check().err().unwrap_or(LogError::Full).into());
            }
        }
        Ok(())
    }

    /// Writes the whole log to the kernel.
    pub fn flush_all(&self) -> Result<(), StoreError> {
        let head = self.commit.lock().head();
        self.flush(head)
    }

    /// Refuses records until a restart, because one in the log could not be applied. Recovery replays that record. A
    /// replica with a damaged tree needs no restart, because it replaces its state. The caller still holds the locks of
    /// its stripes.
    #[cold]
    fn poison(&self, error: &StoreError) {
        self.lacks_record.store(true, Ordering::Release);
        if self.own().is_some() || self.damage().is_none() {
            self.log.give_up(error);
        }
    }

    /// Fails if the objects lack a record that the history counts as held.
    pub fn check_complete(&self) -> Result<(), LogError> {
        if self.lacks_record.load(Ordering::Acquire) {
            return Err(LogError::Poisoned);
        }
        Ok(())
    }

    /// Returns a new, empty tree for this database.
    pub(crate) fn fresh_tree(&self) -> Arc<Tree> {
        let number = self.next_tree.fetch_add(1, Ordering::Relaxed);
        let directory = self.directory.join(format!("tree-{number}"));
        Arc::new(Tree::fresh(&self.engine, &directory))
    }
}
