//! The LSM tree under a database's hash tables. Keys are ordered by hash and written only by sorted ingestion. The tree
//! has no write-ahead log: recovery replays the database's log on top of it.
//!
//! ```text
//! hash of the key u64 | key                state
//! 2^64 - 1            | 0                  summary of the last checkpoint
//! 2^64 - 1            | 0 | 1 u8 | key     stub of a long string
//! 2^64 - 1            | 0 | 2 to 4 u8 | …  index by time
//! 2^64 - 1            | number of a page   node of a large collection
//! ```

mod build_index;
mod caches;
mod compaction;
mod compressibility;
mod engine;
mod error;
mod fetched;
mod files;
mod gap;
mod guide;
mod health;
mod index_cursor;
mod index_state;
mod list;
mod lookup;
mod memory;
mod newest_rows;
mod old_roots;
mod page_cache;
mod pages;
mod piece;
mod piece_rows;
mod read_around;
mod revision;
mod row_key;
mod rows;
mod run_writer;
mod salvage;
mod scope;
mod scrub;
mod share;
mod sink;
mod sorted_keys;
mod states;
mod stubs;
mod summary;
mod supply;
mod time_index;
mod version;
mod writeback;

pub use compaction::CompactionReport;
pub use engine::{Engine, ReadReport};
pub use error::TreeError;
pub(crate) use gap::{Contents, Filling, Gap};
pub(crate) use guide::{Arrived, BlockPlace, Obstacle};
pub(crate) use index_cursor::IndexCursor;
pub(crate) use lookup::Lookup;
pub(crate) use old_roots::OldRoots;
pub use page_cache::Bypass;
pub(crate) use revision::Revision;
pub(crate) use row_key::RowKey;
pub(crate) use run_writer::table_bytes;
pub(crate) use salvage::Salvage;
pub(crate) use scope::ReadScope;
pub use scrub::Pace;
pub(crate) use sink::Sink;
pub(crate) use states::States;
pub(crate) use stubs::Stubs;
pub(crate) use summary::Summary;
pub use supply::PageSupply;
pub(crate) use time_index::{IndexEdits, IndexKey, IndexRow, read_due};

use crate::counts::CountsAhead;
use crate::disk::{Disk, RealDisk, Space};
use crate::hidden::Builder;
use crate::readers::Readers;
use compaction::Scheduler;
use files::Files;
use health::Health;
use list::List;
use lsm_tree::Slice;
use row_key::HASH_BYTES;
use rows::{Purpose, Rows};
use std::collections::BTreeSet;
use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tandem_lock::{Mutex, order};
use tandem_merge::{DecodeError, Object, PageId, Pages};

/// An LSM tree in its own directory, which is created by the first write.
pub struct Tree {
    rows: Arc<OnceLock<Rows>>,
    pages: Arc<Pages>,
    /// The last allocated page number.
    last_page: OnceLock<AtomicU64>,
    engine: Engine,
    directory: PathBuf,
    empty: AtomicBool,
    /// Whether it began with the tables of another tree, since it was opened.
    shares_tables: AtomicBool,
    has_stubs: AtomicBool,
    /// False if an earlier build has written to a tree with stubs. They are then neither used nor written.
    keeps_stubs: AtomicBool,
    index: Mutex<index_state::IndexState, order::Innermost>,
    pub(crate) counts_ahead: Mutex<CountsAhead, order::Innermost>,
    /// Number of ingested runs.
    version: AtomicU64,
    health: Arc<Health>,
    /// Held while the directory is created.
    creating: Mutex<()>,
    compaction: Scheduler,
    /// Whether dropping the tree removes its directory.
    is_to_be_deleted: AtomicBool,
}

impl std::fmt::Debug for Tree {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tree")
            .field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}

impl Drop for Tree {
    fn drop(&mut self) {
        if self.is_to_be_deleted()
            && let Err(error) = self.engine.remove(&self.directory)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                directory = %self.directory.display(),
                "old tree could not be removed; it only takes space and goes at the next start"
            );
        }
    }
}

/// A key with its encoded state, as returned by a scan.
#[derive(Debug, Clone)]
pub struct Stored {
    /// Hash of the key.
    pub hash: u64,
    pair: (Slice, Slice),
}

impl Stored {
    pub(crate) fn new(pair: (Slice, Slice)) -> Self {
        let hash = pair.0.first_chunk::<HASH_BYTES>();
        Self {
            hash: hash.map_or(0, |bytes| u64::from_be_bytes(*bytes)),
            pair,
        }
    }

    /// Returns the key without its hash.
    pub fn key(&self) -> &[u8] {
        RowKey::key_in(&self.pair.0)
    }

    /// Returns the encoded object.
    pub fn state(&self) -> &[u8] {
        &self.pair.1
    }
}

impl Tree {
    /// Opens an existing tree. Fails if its version files are missing or damaged.
    pub fn open(engine: &Engine, directory: &Path) -> Result<Self, TreeError> {
        if engine.has_files() {
            List::load(directory).map_err(|source| TreeError {
                verb: "open",
                directory: directory.to_path_buf(),
                source: source.into(),
            })?;
        }
        let tree = Self::create(engine, directory)?;
        if engine.has_files() {
            tree.health.load();
        }
        Ok(tree)
    }

    /// Opens the tree in `directory`, creating an empty one if there is none.
    pub fn create(engine: &Engine, directory: &Path) -> Result<Self, TreeError> {
        let tree = Self::fresh(engine, directory);
        let rows = engine.open(directory)?;
        let is_empty = rows.last_key().is_none();
        tree.empty.store(is_empty, Ordering::Release);
        drop(tree.rows.set(rows));
        Ok(tree)
    }

    /// Returns an empty tree without any I/O. The first ingestion creates its directory.
    pub fn fresh(engine: &Engine, directory: &Path) -> Self {
        let rows = Arc::new(OnceLock::new());
        let health = Arc::new(Health::new(directory));
        Self {
            pages: pages::loader(&rows, &health),
            health,
            rows,
            last_page: OnceLock::new(),
            engine: engine.clone(),
            directory: directory.to_path_buf(),
            empty: AtomicBool::new(true),
            shares_tables: AtomicBool::new(false),
            has_stubs: AtomicBool::new(false),
            keeps_stubs: AtomicBool::new(true),
            index: Mutex::default(),
            counts_ahead: Mutex::default(),
            version: AtomicU64::new(0),
            creating: Mutex::default(),
            compaction: Scheduler::default(),
            is_to_be_deleted: AtomicBool::new(false),
        }
    }

    /// Returns the rows, creating the directory if necessary.
    fn created(&self) -> Result<&Rows, TreeError> {
        if self.rows.get().is_none() {
            let _one_at_a_time = self.creating.lock();
            if self.rows.get().is_none() {
                drop(self.rows.set(self.engine.open(&self.directory)?));
            }
        }
        Ok(self.rows.get().expect("set above"))
    }

    fn error(&self, verb: &'static str, source: lsm_tree::Error) -> TreeError {
        self.health.error(verb, source)
    }

    /// Describes the damage that was found in the tree's files.
    pub fn damage(&self) -> Option<String> {
        self.health.damage()
    }

    /// Makes reads of these keys fail, because their rows are outdated and damage prevents their update.
    pub(crate) fn refuse_keys(&self, keys: BTreeSet<Vec<u8>>) {
        self.health.refuse(keys);
    }

    /// Whether the keys that recovery has refused are still unreadable.
    pub(crate) fn refuses_keys(&self) -> bool {
        self.health.refuses_keys()
    }

    /// Allows reads of those keys again. Their current objects must be in memory.
    pub(crate) fn end_refusal(&self) {
        self.health.end_refusal();
    }

    /// Fails if a refused key has one of these hashes.
    pub(crate) fn check_known_range(&self, hashes: RangeInclusive<u64>) -> Result<(), TreeError> {
        self.health.check_known_range(hashes)
    }

    /// Returns the error for a read of a refused key.
    pub(crate) fn unknown_key_error(&self) -> TreeError {
        self.health.unknown_key_error()
    }

    /// Returns the tree's directory, if it has one on disk.
    pub(crate) fn directory(&self) -> Option<&Path> {
        matches!(self.rows.get(), Some(Rows::Files { .. })).then_some(&self.directory)
    }

    /// Returns the name of the tree's directory within the database directory.
    pub fn name(&self) -> String {
        self.directory
            .file_name()
            .map_or_else(String::new, |n| n.to_string_lossy().into_owned())
    }

    /// Returns a counter that increases whenever the contents change.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Whether nothing was ever ingested, so that lookups can be skipped.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.empty.load(Ordering::Acquire)
    }

    /// Marks the directory for removal when the last reference is dropped.
    pub fn delete_when_unused(&self) {
        self.is_to_be_deleted.store(true, Ordering::Release);
    }

    /// Whether the directory is marked for removal.
    pub(crate) fn is_to_be_deleted(&self) -> bool {
        self.is_to_be_deleted.load(Ordering::Acquire)
    }

    /// Returns the encoded state of a key.
    pub fn get(&self, hash: u64, key: &[u8]) -> Result<Option<Slice>, TreeError> {
        if self.is_empty() {
            return Ok(None);
        }
        self.health.check_known(key)?;
        self.row(&RowKey::of_key(hash, key))
    }

    /// Whether a key is certainly not stored. Reads no file, so the answer is false in any doubt.
    pub(crate) fn is_known_missing(&self, hash: u64, key: &[u8]) -> bool {
        let RowKey(row) = RowKey::of_key(hash, key);
        let lacks_it = |files: &Files| {
            files
                .version()
                .is_known_missing(&row, Builder::get_hash(&row))
        };
        self.health.check_known(key).is_ok() && self.files().is_some_and(lacks_it)
    }

    /// Returns the value of a row.
    pub(crate) fn row(&self, row: &RowKey) -> Result<Option<Slice>, TreeError> {
        let found = self.rows.get().map(|rows| rows.get(row, Purpose::Use));
        let found = found.transpose().map_err(|e| self.error("read", e))?;
        Ok(found.flatten())
    }

    /// Reads a row that is needed soon. Returns whether it was found.
    pub(crate) fn read_ahead(&self, row: &RowKey) -> bool {
        let found = self.rows.get().map(|it| it.get(row, Purpose::ReadAhead));
        matches!(found, Some(Ok(Some(_))))
    }

    /// Returns the threads that read ahead.
    pub(crate) fn readers(&self) -> &Arc<Readers> {
        &self.engine.readers
    }

    /// Decodes a state from this tree. The leaves of a large object are read on demand.
    pub(crate) fn load(
        &self,
        _: &ReadScope,
        key: &[u8],
        state: &[u8],
    ) -> Result<Object, DecodeError> {
        Object::load(key, state, &self.pages)
    }

    /// Returns the loader of the leaves of large collections.
    pub(crate) fn pages(&self) -> &Arc<Pages> {
        &self.pages
    }

    /// Returns a loader of the current pages, which later runs do not affect.
    pub(crate) fn snapshot_of_pages(&self) -> Arc<Pages> {
        match self.rows.get() {
            Some(rows) => pages::snapshot(rows, &self.health),
            None => Arc::clone(&self.pages),
        }
    }

    /// Returns the numbers of all pages, in order.
    #[cfg(test)]
    pub(crate) fn page_numbers(&self) -> Vec<u64> {
        let Some(rows) = self.rows.get() else {
            return Vec::new();
        };
        let rows = rows.range(&row_key::PAGE_HASH.to_be_bytes(), &[u8::MAX; 17]);
        let rows = rows.map(|row| row.expect("reads"));
        rows.filter(|(_, value)| value.is_some())
            .map(|(key, _)| row_key::page_number(&key))
            .filter(|number| *number > 0)
            .collect()
    }

    /// Returns an allocator of unused page numbers. Only one thread may call this at a time.
    pub(crate) fn new_page(&self) -> impl FnMut() -> PageId {
        let last = self.last_page.get_or_init(|| {
            let key = self.rows.get().and_then(Rows::last_key);
            AtomicU64::new(key.map_or(0, |key| row_key::page_number(&key)))
        });
        || {
            self.compaction.note_page();
            PageId::MIN.saturating_add(last.fetch_add(1, Ordering::Relaxed))
        }
    }

    /// Iterates over a snapshot of the keys with a hash in `first..=last`, in order of (hash, key).
    pub fn scan(
        &self,
        first: u64,
        last: u64,
    ) -> Box<dyn Iterator<Item = Result<Stored, TreeError>> + Send> {
        // Pages sort after the highest hash of any key.
        let end = last.saturating_add(1);
        let rows = self.rows_between(&first.to_be_bytes(), &end.to_be_bytes());
        Box::new(rows.filter_map(|row| match row {
            Ok((key, value)) => Some(Ok(Stored::new((key, value?)))),
            Err(error) => Some(Err(error)),
        }))
    }

    /// Iterates over a snapshot of the rows from `first` on and below `end`. It includes the tombstones, without a value,
    /// so that the caller can bound its work.
    pub(crate) fn rows_between(
        &self,
        first: &[u8],
        end: &[u8],
    ) -> impl Iterator<Item = Result<(Slice, Option<Slice>), TreeError>> + Send + use<> {
        let health = Arc::clone(&self.health);
        let rows = self.rows.get().map(|rows| rows.range(first, end));
        let rows = rows.into_iter().flatten();
        rows.map(move |row| row.map_err(|source| health.error("scan", source)))
    }

    /// Ingests a sorted run, which `fill` writes to the sink in ascending order of (hash, key). The run becomes visible
    /// atomically, and only if `fill` succeeds without a failed page read. Only a [`Revision`] commits parts earlier.
    pub(crate) fn ingest<E: From<TreeError>>(
        &self,
        fill: impl FnOnce(&ReadScope, &mut Sink<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut sink = Sink::new(self.created()?, &self.health);
        ReadScope::try_run(|scope| fill(scope, &mut sink))?;
        if sink.count == 0 {
            return Ok(());
        }
        sink.commit()?;
        self.empty.store(false, Ordering::Release);
        self.version.fetch_add(1, Ordering::AcqRel);
        Ok(())
    }

    fn files(&self) -> Option<&Files> {
        match self.rows.get()? {
            Rows::Files { files, .. } => Some(files),
            Rows::Memory(_) => None,
        }
    }

    /// Runs the next step of compaction, and returns whether there was one. `space` measures the volume. Blocks; for a
    /// background thread.
    pub fn compact_step(&self, space: impl FnOnce() -> Space) -> Result<bool, TreeError> {
        let step = |files| self.compaction.step(files, &self.health, space);
        self.files().map_or(Ok(false), step)
    }

    pub(crate) fn request_compaction(&self) -> Result<(), TreeError> {
        let requested = self
            .files()
            .map_or(Ok(()), |files| self.compaction.request(files));
        requested.map_err(|error| self.error("compact", error.into()))
    }

    pub(crate) fn compaction_report(&self) -> CompactionReport {
        let version = self.files().map_or_default(Files::version);
        self.compaction.report(&version)
    }

    pub(crate) fn compaction_stall(&self) -> Option<String> {
        self.compaction.stall()
    }

    pub(crate) fn write_rate_max(&self) -> Option<u64> {
        self.compaction.write_rate_max()
    }

    /// Whether the volume has as much free space as the tables of all trees take.
    pub(crate) fn has_room_to_double(&self) -> bool {
        self.files().is_none_or(|files| {
            let space = RealDisk.space(&files.directory).unwrap_or(Space::UNBOUNDED);
            space.free_bytes >= files.caches.table_bytes.load(Ordering::Relaxed)
        })
    }

    /// Returns the size of all tables in bytes.
    pub fn disk_bytes(&self) -> u64 {
        match self.rows.get() {
            None => 0,
            Some(Rows::Files { files, .. }) => files.version().bytes(),
            Some(Rows::Memory(tree)) => tree.bytes(),
        }
    }
}
