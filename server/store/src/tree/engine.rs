//! Opens and removes the trees of a process, on disk or in memory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::caches::Caches;
use super::error::TreeError;
use super::files::Files;
use super::memory::MemoryTrees;
use super::page_cache::Bypass;
use super::rows::Rows;
use crate::disk::Disk;
use crate::readers::{Readers, Way};

/// How rows are read ahead, and the number of lookups that have taken each way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadReport {
    /// Whether blocks that the page cache lacks are read directly at present.
    pub is_direct: bool,
    /// Lookups that ended after a direct read.
    pub direct: u64,
    /// Lookups that needed neither the disk nor another thread.
    pub cached: u64,
    /// Lookups that were passed to other threads.
    pub threaded: u64,
}

/// Resources that all trees of a process share: block cache, open files and reading threads.
#[derive(Clone)]
pub struct Engine {
    backend: Backend,
    pub(super) readers: Arc<Readers>,
}

#[derive(Clone)]
enum Backend {
    Files(Arc<Caches>),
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
        Self::with(Backend::Files(Arc::new(Caches::new(cache_bytes, files))))
    }

    /// Creates an engine for simulations. Its trees are in memory, and live as long as any clone of the engine.
    pub fn memory() -> Self {
        Self::with(Backend::Memory(MemoryTrees::default()))
    }

    /// Returns an engine with independent copies of all trees; `None` unless they are in memory.
    pub fn copy(&self) -> Option<Self> {
        match &self.backend {
            Backend::Files(_) => None,
            Backend::Memory(trees) => Some(Self::with(Backend::Memory(trees.copy()))),
        }
    }

    fn with(backend: Backend) -> Self {
        let readers = Arc::default();
        Self { backend, readers }
    }

    /// Sets the size up to which filters stay in memory outside the block cache. Those that it has go with their tables.
    pub fn limit_filters(&self, bytes: u64) {
        if let Backend::Files(caches) = &self.backend {
            caches.pinned_bytes_max.store(bytes, Ordering::Relaxed);
        }
    }

    /// Sets when rows are read past the page cache. The default is never.
    pub fn set_bypass(&self, bypass: Bypass) {
        if let Backend::Files(caches) = &self.backend {
            caches.page_cache.set_bypass(bypass);
        }
    }

    /// Describes the reading ahead of all trees.
    pub fn read_report(&self) -> ReadReport {
        let is_bypassed =
            matches!(&self.backend, Backend::Files(caches) if caches.is_page_cache_bypassed());
        ReadReport {
            is_direct: is_bypassed && !self.readers.is_direct_refused(),
            direct: self.readers.count_of(Way::Direct),
            cached: self.readers.count_of(Way::Cached),
            threaded: self.readers.count_of(Way::Threaded),
        }
    }

    /// Returns the size of the filters outside the block cache.
    pub fn filter_bytes(&self) -> u64 {
        match &self.backend {
            Backend::Files(caches) => caches.pinned_bytes.load(Ordering::Relaxed),
            Backend::Memory(_) => 0,
        }
    }

    /// Returns the size of the tables of all open trees. A shared one counts for each of them.
    pub(crate) fn table_bytes(&self) -> u64 {
        match &self.backend {
            Backend::Files(caches) => caches.table_bytes.load(Ordering::Relaxed),
            Backend::Memory(_) => 0,
        }
    }

    pub(super) fn has_files(&self) -> bool {
        matches!(self.backend, Backend::Files(_))
    }

    pub(super) fn open(&self, directory: &Path) -> Result<Rows, TreeError> {
        match &self.backend {
            Backend::Memory(trees) => Ok(Rows::Memory(trees.open(directory))),
            Backend::Files(caches) => {
                let files = Files::open(caches, directory).map_err(|source| TreeError {
                    verb: "open",
                    directory: directory.to_path_buf(),
                    source,
                })?;
                let readers = Arc::clone(&self.readers);
                Ok(Rows::Files { files, readers })
            }
        }
    }

    /// Lists the directory of a database, including trees.
    pub(crate) fn list(&self, disk: &dyn Disk, directory: &Path) -> io::Result<Vec<PathBuf>> {
        match &self.backend {
            Backend::Files(_) => disk.list(directory),
            Backend::Memory(trees) => Ok(trees.list(directory)),
        }
    }

    /// Removes a tree that is not open.
    pub(crate) fn remove(&self, directory: &Path) -> io::Result<()> {
        match &self.backend {
            Backend::Files(_) => std::fs::remove_dir_all(directory),
            Backend::Memory(trees) => {
                trees.remove(directory);
                Ok(())
            }
        }
    }
}
