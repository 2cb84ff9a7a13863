//! The directory of a tree: opens its tables, and commits new versions.
//!
//! lsm-tree supplies the format of a table. Its own tree is not used: it cannot merge a chosen set of runs, so it needs
//! room for a second copy of the data, and it cannot read back a list of more than 255 runs.
//!
//! ```text
//! written ─ a stored list names it ─▶ listed ─ a stored list omits it ─▶ removed after its last reader
//! ```

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use lsm_tree::{Checksum, Result, Table, TableId, TreeId};
use tandem_lock::{Mutex, RwLock, order};

use super::caches::Caches;
use super::guide::Guide;
use super::list::{List, Listed};
use super::piece::Piece;
use super::version::{Run, RunId, Version};
use crate::disk::{Disk, RealDisk};

const TABLES: &str = "tables";
/// Longest wait for the lookups in a replaced version. A scan can take longer.
const LOOKUP_WAIT_MS: u32 = 20;
/// Largest number of threads that open the tables of a tree, and the number of tables that is worth a thread.
const OPENING_THREADS_MAX: usize = 16;
const TABLES_PER_THREAD_MIN: usize = 16;

/// The tables of one tree.
pub(super) struct Files {
    pub(super) directory: PathBuf,
    /// Distinguishes the tree's entries in the caches.
    id: TreeId,
    pub(super) caches: Arc<Caches>,
    /// Lookups never wait for a commit, which holds this only to replace it.
    current: RwLock<Arc<Version>, order::Innermost>,
    /// The number of the last list that was or may have been stored. Held during a commit.
    stored: Mutex<u64>,
    next_table: AtomicU64,
    next_run: AtomicU64,
    /// The lowest id of a table that was written since the tree was opened.
    pub(super) first_new_table: TableId,
    /// Whether the rows that checkpoints have sampled last were worth compressing.
    pub(super) is_compressible: AtomicBool,
}

impl Files {
    /// Opens the tree in a directory, and creates an empty one if there is none.
    pub(super) fn open(caches: &Arc<Caches>, directory: &Path) -> Result<Self> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        RealDisk.create_dir(&directory.join(TABLES))?;
        if !List::exists(directory)? {
            List::default().store(directory, 0)?;
        }
        let (number, list) = List::load(directory)?;
        let mut files = Self {
            directory: directory.to_path_buf(),
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            caches: Arc::clone(caches),
            current: RwLock::default(),
            stored: Mutex::new(number),
            next_table: AtomicU64::new(0),
            next_run: AtomicU64::new(0),
            first_new_table: 0,
            is_compressible: AtomicBool::new(false),
        };
        let version = files.open_version(list)?;
        files.remove_unlisted_tables(&version)?;
        files.first_new_table = *files.next_table.get_mut();
        files.remove_other_lists(number)?;
        *files.current.write() = Arc::new(version);
        Ok(files)
    }

    fn open_version(&self, list: List) -> Result<Version> {
        let opened = self.open_listed_tables(&list)?;
        let mut runs = Vec::new();
        for run in list.runs.into_iter().rev() {
            let mut pieces = Vec::new();
            for entry in run.pieces {
                let table = &opened[&entry.id];
                pieces.push(Piece::from_list(Arc::clone(table), entry.bounds));
            }
            runs.push(Run {
                id: self.new_run(),
                pieces,
                is_draining: run.is_draining,
            });
        }
        runs.reverse();
        Ok(Version::new(runs, list.cursor))
    }

    /// Opens the tables in parallel, because each takes several reads that depend on each other.
    fn open_listed_tables(&self, list: &List) -> Result<BTreeMap<TableId, Arc<Guide>>> {
        let entries = list.runs.iter().flat_map(|run| &run.pieces);
        let mut entries: Vec<&Listed> = entries.collect();
        entries.sort_unstable_by_key(|entry| entry.id);
        entries.dedup_by_key(|entry| entry.id);
        let per_thread = entries.len().div_ceil(OPENING_THREADS_MAX);
        let mut batches = entries.chunks(per_thread.max(TABLES_PER_THREAD_MIN));
        let own = batches.next().unwrap_or_default();
        std::thread::scope(|scope| {
            let mut opened = BTreeMap::new();
            let mut threads = Vec::new();
            for batch in batches {
                let thread = std::thread::Builder::new().name("tandem-open".to_owned());
                match thread.spawn_scoped(scope, move || self.open_batch(batch)) {
                    Ok(thread) => threads.push(thread),
                    Err(_) => opened.extend(self.open_batch(batch)?),
                }
            }
            opened.extend(self.open_batch(own)?);
            for thread in threads {
                opened.extend(thread.join().unwrap_or_else(|panic| resume_unwind(panic))?);
            }
            Ok(opened)
        })
    }

    fn open_batch(&self, entries: &[&Listed]) -> Result<Vec<(TableId, Arc<Guide>)>> {
        let mut opened = Vec::new();
        for entry in entries {
            let table = self.open_table(entry.id, entry.checksum)?;
            // Otherwise the failure of another table would remove this one.
            table.set_listed(true);
            opened.push((entry.id, table));
        }
        Ok(opened)
    }

    /// Removes the tables that a crash has left, and numbers new ones after all that were found.
    fn remove_unlisted_tables(&self, version: &Version) -> io::Result<()> {
        // The list may be that of a process which ended before it had synced it.
        RealDisk.sync_directory(&self.directory)?;
        for path in RealDisk.list(&self.directory.join(TABLES))? {
            let name = path.file_name().and_then(|name| name.to_str());
            let Some(id) = name.and_then(|name| name.parse::<TableId>().ok()) else {
                continue;
            };
            self.next_table.fetch_max(id + 1, Ordering::Relaxed);
            if !version.has_table(id) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    fn remove_other_lists(&self, number: u64) -> io::Result<()> {
        let kept = List::path(&self.directory, number);
        for path in RealDisk.list(&self.directory)? {
            let name = path.file_name().and_then(|name| name.to_str());
            if name.is_some_and(|name| name.starts_with('v')) && path != kept {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    pub(super) fn version(&self) -> Arc<Version> {
        Arc::clone(&self.current.read())
    }

    /// Verifies the stored list.
    pub(super) fn check_list(&self) -> io::Result<()> {
        let _no_commit = self.stored.lock();
        List::load(&self.directory).map(drop)
    }

    pub(super) fn new_run(&self) -> RunId {
        RunId(self.next_run.fetch_add(1, Ordering::Relaxed))
    }

    pub(super) fn new_table(&self) -> TableId {
        self.next_table.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the size of a version as a share of the tables of all trees of the process.
    pub(super) fn share_of(&self, version: &Version) -> f64 {
        let total_bytes = self.caches.table_bytes.load(Ordering::Relaxed);
        version.bytes() as f64 / total_bytes.max(1) as f64
    }

    pub(super) fn table_path(&self, id: TableId) -> PathBuf {
        self.directory.join(TABLES).join(id.to_string())
    }

    /// Opens a table, which counts as not listed.
    pub(super) fn open_table(&self, id: TableId, checksum: Checksum) -> Result<Arc<Guide>> {
        let descriptors = &self.caches.descriptors;
        let table = Table::recover(
            self.table_path(id),
            checksum,
            0,
            self.id,
            Arc::clone(&self.caches.blocks),
            Some(Arc::clone(descriptors)),
            false,
            false,
        )?;
        let id = (self.id, id).into();
        Ok(Arc::new(Guide::new(table, id, &self.caches)))
    }

    /// Adds a hard link to a table of another tree, and opens it. The table keeps its id, which is stored in the file.
    pub(super) fn link_table(&self, theirs: &Guide) -> Result<Arc<Guide>> {
        let id = theirs.table.id();
        let path = self.table_path(id);
        self.next_table.fetch_max(id + 1, Ordering::Relaxed);
        fs::hard_link(&*theirs.table.path, &path)?;
        let opened = self.open_table(id, theirs.table.checksum());
        opened.inspect_err(|_| drop(fs::remove_file(path)))
    }

    /// Like [`link_table`](Self::link_table), but copies the table if the file system has no hard links.
    pub(super) fn link_or_copy_table(&self, theirs: &Guide) -> Result<Arc<Guide>> {
        self.link_table(theirs).or_else(|_| {
            let id = theirs.table.id();
            // An existing file might be a link, and writing to it would change the other tree.
            let mut copy = fs::File::create_new(self.table_path(id))?;
            io::copy(&mut fs::File::open(&*theirs.table.path)?, &mut copy)?;
            copy.sync_all()?;
            self.open_table(id, theirs.table.checksum())
        })
    }

    /// Makes those links durable.
    pub(super) fn sync_table_names(&self) -> io::Result<()> {
        RealDisk.sync_directory(&self.directory.join(TABLES))
    }

    /// Stores the version that `change` derives from the current one, and then shows it to readers.
    pub(super) fn commit(&self, change: impl FnOnce(&Version) -> Version) -> io::Result<()> {
        let mut stored = self.stored.lock();
        let old = self.version();
        let new = Arc::new(change(&old));
        *stored += 1;
        let outcome = new.list().store(&self.directory, *stored);
        if let Err(error) = outcome {
            self.settle_failure(&new, *stored);
            return Err(error);
        }
        new.tables().for_each(|table| table.set_listed(true));
        for table in old.tables().filter(|it| !new.has_table(it.table.id())) {
            table.set_listed(false);
        }
        *self.current.write() = new;
        // The next commit tries again.
        drop(self.remove_other_lists(*stored));
        drop(stored);
        // This may remove files, which takes long.
        drop(old);
        Ok(())
    }

    /// Drops a replaced version after the lookups in its tables, so that the next step can plan with their space.
    pub(super) fn release(&self, replaced: Arc<Version>) {
        let current = self.version();
        let unlisted = replaced
            .tables()
            .filter(|it| !current.has_table(it.table.id()));
        let unlisted: Vec<_> = unlisted.cloned().collect();
        drop(replaced);
        for _ in 0..LOOKUP_WAIT_MS {
            if unlisted.iter().all(|table| Arc::strong_count(table) == 1) {
                break;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        unlisted.into_iter().for_each(Guide::release);
    }

    /// Keeps the tables of a failed commit if its list may have become current. The next start decides.
    fn settle_failure(&self, version: &Version, number: u64) {
        match List::load(&self.directory) {
            Ok((current, _)) if current != number => {
                drop(fs::remove_file(List::path(&self.directory, number)));
            }
            _ => version.tables().for_each(|table| table.set_listed(true)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{TABLES, TABLES_PER_THREAD_MIN};
    use crate::tree::{Engine, Tree, TreeError};

    #[test]
    fn a_table_that_fails_to_open_on_any_thread_costs_no_other_table() -> Result<(), TreeError> {
        let directory = tempfile::tempdir().unwrap();
        let engine = Engine::new(1 << 20, 8);
        let tree = Tree::create(&engine, directory.path())?;
        let last = 2 * TABLES_PER_THREAD_MIN as u64;
        for hash in 0..=last {
            tree.ingest(|_, sink| sink.put(hash, b"k", Some(&b"v"[..])))?;
        }
        drop(tree);
        let aside = directory.path().join("aside");
        for id in [1, last - 1, last] {
            let table = directory.path().join(TABLES).join(id.to_string());
            std::fs::rename(&table, &aside).unwrap();
            assert!(Tree::open(&engine, directory.path()).is_err());
            std::fs::rename(&aside, &table).unwrap();
        }
        let tree = Tree::open(&engine, directory.path())?;
        for hash in 0..=last {
            assert!(tree.get(hash, b"k")?.is_some(), "key {hash}");
        }
        Ok(())
    }
}
