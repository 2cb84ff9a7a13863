//! The directory of a tree: opens its tables, and commits new versions.
//!
//! lsm-tree supplies the format of a table. Its own tree is not used: it cannot merge a chosen set of runs, so it needs
//! room for a second copy of the data, and it cannot read back a list of more than 255 runs.
//!
//! ```text
//! written ─ a stored list names it ─▶ listed ─ a stored list omits it ─▶ removed after its last reader
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use lsm_tree::{Cache, DescriptorTable, Result, SeqNo, Table, TableId, TreeId};
use tandem_lock::{Mutex, RwLock, order};

use super::guide::Guide;
use super::list::{List, Listed};
use super::version::{Run, RunId, Version};
use crate::disk::{Disk, RealDisk};

const TABLES: &str = "tables";

/// The block cache and the open files, which all trees of a process share.
#[derive(Clone)]
pub(super) struct Caches {
    pub(super) blocks: Arc<Cache>,
    pub(super) descriptors: Arc<DescriptorTable>,
}

/// The tables of one tree.
pub(super) struct Files {
    pub(super) directory: PathBuf,
    /// Distinguishes the tree's entries in the caches.
    id: TreeId,
    caches: Caches,
    /// Lookups never wait for a commit, which holds this only to replace it.
    current: RwLock<Arc<Version>, order::Innermost>,
    /// The number of the last list that was or may have been stored. Held during a commit.
    stored: Mutex<u64>,
    next_table: AtomicU64,
    next_run: AtomicU64,
    next_sequence: AtomicU64,
}

impl Files {
    /// Opens the tree in a directory, and creates an empty one if there is none.
    pub(super) fn open(caches: &Caches, directory: &Path) -> Result<Self> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        RealDisk.create_dir(&directory.join(TABLES))?;
        if !List::exists(directory)? {
            List::default().store(directory, 0)?;
        }
        let (number, list) = List::load(directory)?;
        let files = Self {
            directory: directory.to_path_buf(),
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            caches: caches.clone(),
            current: RwLock::default(),
            stored: Mutex::new(number),
            next_table: AtomicU64::new(0),
            next_run: AtomicU64::new(0),
            next_sequence: AtomicU64::new(0),
        };
        let version = files.open_version(&list)?;
        for table in version.tables() {
            let sequence = table.table.get_highest_seqno() + 1;
            files.next_sequence.fetch_max(sequence, Ordering::Relaxed);
        }
        files.remove_unlisted_tables(&version)?;
        files.remove_other_lists(number)?;
        *files.current.write() = Arc::new(version);
        Ok(files)
    }

    fn open_version(&self, list: &List) -> Result<Version> {
        let mut runs = Vec::new();
        for entries in &list.runs {
            let mut tables = Vec::new();
            for entry in entries {
                let table = self.open_table(*entry)?;
                table.set_listed(true);
                tables.push(table);
            }
            let id = self.new_run();
            runs.push(Run { id, tables });
        }
        // Without an estimate, each newer row may have replaced an older one.
        let newer_bytes = || runs.iter().rev().skip(1).map(Run::bytes).sum();
        let replaced_bytes = list.replaced_bytes.unwrap_or_else(newer_bytes);
        Ok(Version::new(runs, replaced_bytes))
    }

    /// Removes the tables that a crash has left, and numbers new ones after all that were found.
    fn remove_unlisted_tables(&self, version: &Version) -> io::Result<()> {
        let listed: BTreeSet<TableId> = version.tables().map(|it| it.table.id()).collect();
        // The list may be that of a process which ended before it had synced it.
        RealDisk.sync_directory(&self.directory)?;
        for path in RealDisk.list(&self.directory.join(TABLES))? {
            let name = path.file_name().and_then(|name| name.to_str());
            let Some(id) = name.and_then(|name| name.parse::<TableId>().ok()) else {
                continue;
            };
            self.next_table.fetch_max(id + 1, Ordering::Relaxed);
            if !listed.contains(&id) {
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

    /// Returns a sequence number above those of all rows. Releases up to 0.1.0 order the rows of a key by it.
    pub(super) fn new_sequence(&self) -> SeqNo {
        self.next_sequence.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn table_path(&self, id: TableId) -> PathBuf {
        self.directory.join(TABLES).join(id.to_string())
    }

    /// Opens a table, which counts as not listed.
    pub(super) fn open_table(&self, entry: Listed) -> Result<Arc<Guide>> {
        let descriptors = &self.caches.descriptors;
        let table = Table::recover(
            self.table_path(entry.id),
            entry.checksum,
            entry.sequence,
            self.id,
            Arc::clone(&self.caches.blocks),
            Some(Arc::clone(descriptors)),
            false,
            false,
        )?;
        let id = (self.id, entry.id).into();
        Ok(Arc::new(Guide::new(table, id, Arc::clone(descriptors))))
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
        let kept: BTreeSet<TableId> = new.tables().map(|it| it.table.id()).collect();
        for table in old.tables().filter(|it| !kept.contains(&it.table.id())) {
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
