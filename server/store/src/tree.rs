//! The LSM tree under a database's hash tables. Keys are ordered by hash and written only by sorted ingestion. The tree
//! has no write-ahead log: recovery replays the database's log on top of it.
//!
//! ```text
//! hash of the key u64 | key                state
//! 2^64 - 1            | 0                  summary of the last checkpoint
//! 2^64 - 1            | 0 | 1 u8 | key     stub of a long string
//! 2^64 - 1            | number of a page   leaf of a large collection
//! ```

mod compact;
mod error;
mod fetched;
mod files;
mod memory;
mod pages;
mod row_key;
mod rows;
mod scope;
mod stubs;
mod summary;
mod turnover;
mod writeback;

pub use error::TreeError;
pub(crate) use row_key::RowKey;
pub(crate) use scope::ReadScope;
pub(crate) use stubs::Stubs;
pub(crate) use summary::Summary;

use crate::background::yield_core;
use crate::disk::Disk;
use crate::readers::Readers;
use files::{check_version, open_files};
use lsm_tree::{AbstractTree, Cache, DescriptorTable, Guard, SeqNo, Slice};
use memory::MemoryTrees;
use parking_lot::Mutex;
use row_key::{HASH_BYTES, PAGE_HASH};
use rows::{Purpose, Rows};
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tandem_merge::{DecodeError, Object, PageId, Pages};
use turnover::Turnover;
use writeback::Writeback;

/// Resources that all trees of a process share: block cache, open files and reading threads.
#[derive(Clone)]
pub struct Engine {
    backend: Backend,
    readers: Arc<Readers>,
}

#[derive(Clone)]
enum Backend {
    Files {
        cache: Arc<Cache>,
        descriptors: Arc<DescriptorTable>,
    },
    Memory(MemoryTrees),
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Engine")
    }
}

impl Engine {
    /// Creates an engine with a block cache of `cache_bytes` and at most `files` open tables.
    pub fn new(cache_bytes: u64, files: usize) -> Self {
        Self::with(Backend::Files {
            cache: Arc::new(Cache::with_capacity_bytes(cache_bytes)),
            descriptors: Arc::new(DescriptorTable::new(files)),
        })
    }

    /// Creates an engine for simulations. Its trees are in memory, and live as long as any clone of the engine.
    pub fn memory() -> Self {
        Self::with(Backend::Memory(MemoryTrees::default()))
    }

    fn with(backend: Backend) -> Self {
        let readers = Arc::default();
        Self { backend, readers }
    }

    /// Lists the directory of a database, including trees.
    pub(crate) fn list(&self, disk: &dyn Disk, directory: &Path) -> io::Result<Vec<PathBuf>> {
        match &self.backend {
            Backend::Files { .. } => disk.list(directory),
            Backend::Memory(trees) => Ok(trees.list(directory)),
        }
    }

    /// Removes a tree that is not open.
    pub(crate) fn remove(&self, directory: &Path) -> io::Result<()> {
        match &self.backend {
            Backend::Files { .. } => std::fs::remove_dir_all(directory),
            Backend::Memory(trees) => {
                trees.remove(directory);
                Ok(())
            }
        }
    }
}

/// An LSM tree in its own directory, which is created by the first write.
pub struct Tree {
    rows: Arc<OnceLock<Rows>>,
    pages: Arc<Pages>,
    /// The last allocated page number.
    last_page: OnceLock<AtomicU64>,
    engine: Engine,
    directory: PathBuf,
    empty: AtomicBool,
    has_stubs: AtomicBool,
    /// False if an earlier build has written to a tree with stubs. They are then neither used nor written.
    keeps_stubs: AtomicBool,
    /// Number of ingested runs.
    version: AtomicU64,
    /// Held during a compaction.
    compacting: Mutex<()>,
    turnover: Mutex<Turnover>,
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

/// Number of rows between two calls of [`yield_core`].
const ROWS_PER_PAUSE: usize = 32;

/// A key with its encoded state, as returned by a scan.
#[derive(Debug, Clone)]
pub struct Stored {
    /// Hash of the key.
    pub hash: u64,
    pair: (Slice, Slice),
}

impl Stored {
    fn new(pair: (Slice, Slice)) -> Self {
        let hash = pair.0.first_chunk::<HASH_BYTES>();
        Self {
            hash: hash.map_or(0, |bytes| u64::from_be_bytes(*bytes)),
            pair,
        }
    }

    /// Returns the key without its hash.
    pub fn key(&self) -> &[u8] {
        self.pair.0.get(HASH_BYTES..).unwrap_or_default()
    }

    /// Returns the encoded object.
    pub fn state(&self) -> &[u8] {
        &self.pair.1
    }
}

impl Tree {
    /// Opens an existing tree. Fails if its version files are missing or damaged.
    pub fn open(engine: &Engine, directory: &Path) -> Result<Self, TreeError> {
        if matches!(engine.backend, Backend::Files { .. }) {
            check_version(directory).map_err(|source| TreeError {
                verb: "open",
                directory: directory.to_path_buf(),
                source: source.into(),
            })?;
        }
        Self::create(engine, directory)
    }

    /// Opens the tree in `directory`, creating an empty one if there is none.
    pub fn create(engine: &Engine, directory: &Path) -> Result<Self, TreeError> {
        let tree = Self::fresh(engine, directory);
        let (rows, empty) = open_rows(engine, directory)?;
        tree.empty.store(empty, Ordering::Release);
        drop(tree.rows.set(rows));
        Ok(tree)
    }

    /// Returns an empty tree without any I/O. The first ingestion creates its directory.
    pub fn fresh(engine: &Engine, directory: &Path) -> Self {
        let rows = Arc::new(OnceLock::new());
        Self {
            pages: pages::loader(&rows, directory),
            rows,
            last_page: OnceLock::new(),
            engine: engine.clone(),
            directory: directory.to_path_buf(),
            empty: AtomicBool::new(true),
            has_stubs: AtomicBool::new(false),
            keeps_stubs: AtomicBool::new(true),
            version: AtomicU64::new(0),
            compacting: Mutex::new(()),
            turnover: Mutex::default(),
            is_to_be_deleted: AtomicBool::new(false),
        }
    }

    /// Returns the rows, creating the directory if necessary.
    fn created(&self) -> Result<&Rows, TreeError> {
        if self.rows.get().is_none() {
            let _one_at_a_time = self.compacting.lock();
            if self.rows.get().is_none() {
                drop(self.rows.set(open_rows(&self.engine, &self.directory)?.0));
            }
        }
        Ok(self.rows.get().expect("set above"))
    }

    fn error(&self, verb: &'static str, source: lsm_tree::Error) -> TreeError {
        TreeError {
            verb,
            directory: self.directory.clone(),
            source,
        }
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
        self.row(&RowKey::of_key(hash, key))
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

    /// Returns the numbers of all pages, in order.
    #[cfg(test)]
    pub(crate) fn page_numbers(&self) -> Vec<u64> {
        let Some(Rows::Files { tree, .. }) = self.rows.get() else {
            return Vec::new();
        };
        let rows = tree.range(PAGE_HASH.to_be_bytes().., SeqNo::MAX, None);
        let keys = rows.map(|row| row.key().expect("reads"));
        keys.map(|key| pages::number_of(&key))
            .filter(|number| *number > 0)
            .collect()
    }

    /// Returns an allocator of unused page numbers. Only one thread may call this at a time.
    pub(crate) fn new_page(&self) -> Result<impl FnMut() -> PageId, TreeError> {
        if self.last_page.get().is_none() {
            let last = self.rows.get().map(Rows::last_key).transpose();
            let last = last.map_err(|e| self.error("read", e))?.flatten();
            let number = last.map_or(0, |key| pages::number_of(&key));
            drop(self.last_page.set(AtomicU64::new(number)));
        }
        let last = self.last_page.get().expect("set above");
        Ok(|| PageId::MIN.saturating_add(last.fetch_add(1, Ordering::Relaxed)))
    }

    /// Iterates over a snapshot of the keys with a hash in `first..=last`, in order of (hash, key).
    pub fn scan(
        &self,
        first: u64,
        last: u64,
    ) -> Box<dyn Iterator<Item = Result<Stored, TreeError>> + Send> {
        let directory = self.directory.clone();
        // Pages sort after the highest hash of any key.
        let upper = Bound::Excluded(last.saturating_add(1).to_be_bytes().to_vec());
        let range = (Bound::Included(first.to_be_bytes().to_vec()), upper);
        let tree = match self.rows.get() {
            None => return Box::new(std::iter::empty()),
            Some(Rows::Files { tree, .. }) => tree,
            Some(Rows::Memory(tree)) => {
                let pairs = tree.range(range).into_iter();
                return Box::new(pairs.map(|pair| Ok(Stored::new(pair))));
            }
        };
        let pairs = tree.range(range, SeqNo::MAX, None).map(move |guard| {
            let pair = guard.into_inner().map_err(|source| TreeError {
                verb: "scan",
                directory: directory.clone(),
                source,
            })?;
            Ok(Stored::new((pair.0, pair.1)))
        });
        Box::new(pairs)
    }

    /// Ingests a sorted run, which `fill` writes to the sink in ascending order of (hash, key). The run becomes visible
    /// atomically, and only if `fill` succeeds without a failed page read.
    pub(crate) fn ingest<E: From<TreeError>>(
        &self,
        fill: impl FnOnce(&ReadScope, &mut Sink<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let rows = self.created()?;
        let _writeback =
            matches!(rows, Rows::Files { .. }).then(|| Writeback::begin(&self.directory));
        let into = match rows {
            Rows::Files { tree, .. } => {
                let run = tree.ingestion();
                Ingestion::Files(Box::new(run.map_err(|e| self.error("begin writing", e))?))
            }
            Rows::Memory(_) => Ingestion::Memory(Vec::new()),
        };
        let mut sink = Sink {
            into,
            count: 0,
            key: Vec::new(),
            directory: &self.directory,
            turnover: Turnover::default(),
        };
        ReadScope::try_run(|scope| fill(scope, &mut sink))?;
        if sink.count == 0 {
            return Ok(());
        }
        match (sink.into, rows) {
            (Ingestion::Files(run), _) => {
                run.finish()
                    .map_err(|e| self.error("register tables of", e))?;
            }
            (Ingestion::Memory(run), Rows::Memory(tree)) => tree.ingest(run),
            (Ingestion::Memory(_), Rows::Files { .. }) => {}
        }
        rows.renew();
        self.turnover.lock().add(sink.turnover);
        self.empty.store(false, Ordering::Release);
        self.version.fetch_add(1, Ordering::AcqRel);
        Ok(())
    }

    /// Returns the number of sorted runs that a lookup may have to search.
    pub fn run_count(&self) -> usize {
        match self.rows.get() {
            None => 0,
            Some(Rows::Files { tree, .. }) => tree.l0_run_count(),
            Some(Rows::Memory(_)) => 1,
        }
    }

    /// Returns the size of all tables in bytes.
    pub fn disk_bytes(&self) -> u64 {
        match self.rows.get() {
            None => 0,
            Some(Rows::Files { tree, .. }) => tree.disk_space(),
            Some(Rows::Memory(tree)) => tree.bytes(),
        }
    }
}

fn open_rows(engine: &Engine, directory: &Path) -> Result<(Rows, bool), TreeError> {
    match &engine.backend {
        Backend::Memory(trees) => {
            let tree = trees.open(directory);
            let empty = tree.is_empty();
            Ok((Rows::Memory(tree), empty))
        }
        Backend::Files { cache, descriptors } => {
            open_files(cache, descriptors, &engine.readers, directory)
        }
    }
}

enum Ingestion<'t> {
    Files(Box<lsm_tree::AnyIngestion<'t>>),
    Memory(Vec<(Vec<u8>, Option<Slice>)>),
}

/// The writer of a sorted run.
pub(crate) struct Sink<'t> {
    into: Ingestion<'t>,
    count: usize,
    /// Reused buffer for the hash and key of a row.
    key: Vec<u8>,
    directory: &'t Path,
    turnover: Turnover,
}

impl std::fmt::Debug for Sink<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sink")
            .field("count", &self.count)
            .finish_non_exhaustive()
    }
}

impl Sink<'_> {
    /// Abandons the run, so that none of it becomes visible.
    pub(crate) fn discard(&mut self) {
        self.count = 0;
    }

    /// Writes the next page, or removes it for `None`. Pages must follow all keys.
    pub(crate) fn put_page(&mut self, page: PageId, leaf: Option<&[u8]>) -> Result<(), TreeError> {
        self.turnover.note(leaf);
        self.put(PAGE_HASH, &page.get().to_be_bytes(), leaf)
    }

    /// Notes that a row of about this size replaces an older one.
    pub(crate) fn note_replaced(&mut self, bytes: usize) {
        self.turnover.replaced_bytes += bytes as u64;
    }

    /// Writes the next key with its state, or a tombstone for `None`.
    pub(crate) fn put(
        &mut self,
        hash: u64,
        key: &[u8],
        state: Option<impl Into<Slice>>,
    ) -> Result<(), TreeError> {
        self.key.clear();
        self.key.extend_from_slice(&hash.to_be_bytes());
        self.key.extend_from_slice(key);
        self.count += 1;
        let run = match &mut self.into {
            Ingestion::Files(run) => run,
            Ingestion::Memory(run) => {
                run.push((self.key.clone(), state.map(Into::into)));
                return Ok(());
            }
        };
        if self.count.is_multiple_of(ROWS_PER_PAUSE) {
            yield_core();
        }
        let key = self.key.as_slice();
        match state {
            Some(state) => run.write(key, state),
            None => run.write_tombstone(key),
        }
        .map_err(|source| TreeError {
            verb: "write",
            directory: self.directory.to_path_buf(),
            source,
        })
    }
}
