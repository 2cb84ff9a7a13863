//! The memory and the open files that all trees of a process share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use lsm_tree::{Cache, DescriptorTable};

use super::page_cache::PageCache;

pub(super) struct Caches {
    pub(super) blocks: Arc<Cache>,
    pub(super) descriptors: Arc<DescriptorTable>,
    pub(super) page_cache: PageCache,
    /// Size of the files of all open tables.
    pub(super) table_bytes: AtomicU64,
    /// Size of the filters that stay in memory for as long as their tables, and the limit for further ones.
    pub(super) pinned_bytes: AtomicU64,
    pub(super) pinned_bytes_max: AtomicU64,
}

impl Caches {
    pub(super) fn new(cache_bytes: u64, files: usize) -> Self {
        Self {
            blocks: Arc::new(Cache::with_capacity_bytes(cache_bytes)),
            descriptors: Arc::new(DescriptorTable::new(files)),
            page_cache: PageCache::new(),
            table_bytes: AtomicU64::new(0),
            pinned_bytes: AtomicU64::new(0),
            pinned_bytes_max: AtomicU64::new(cache_bytes),
        }
    }

    pub(super) fn is_page_cache_too_small(&self) -> bool {
        let table_bytes = self.table_bytes.load(Ordering::Relaxed);
        self.page_cache.is_too_small_for(table_bytes)
    }

    pub(super) fn is_page_cache_bypassed(&self) -> bool {
        let table_bytes = self.table_bytes.load(Ordering::Relaxed);
        self.page_cache.is_bypassed(table_bytes)
    }
}
