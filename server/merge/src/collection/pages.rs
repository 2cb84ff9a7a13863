//! Leaves of large collections on disk. A stored leaf can be unloaded from memory, and is loaded again on demand.

use super::leaf::Leaf;
use std::cell::Cell;
use std::num::NonZeroU64;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// Identifies a leaf or an inner node on disk. Pages are immutable.
pub type PageId = NonZeroU64;

/// Tells whether the bytes of a page are a node of the expected form.
pub type PageCheck<'a> = &'a dyn Fn(&[u8]) -> bool;

type Read = dyn Fn(PageId, PageCheck<'_>) -> Option<Arc<[u8]>> + Send + Sync;

thread_local!(static LOADED_BYTES: Cell<usize> = const { Cell::new(0) });

/// Returns the size of all leaves that this thread has ever read and cached.
#[inline]
pub fn leaf_bytes_loaded_by_thread() -> usize {
    LOADED_BYTES.get()
}

/// The loader of the pages of one tree on disk, with their memory accounting.
pub struct Pages {
    read: Box<Read>,
    /// Heap bytes of the cached nodes.
    held: AtomicUsize,
    /// Bytes of leaves that were changed after they had been read.
    changed: AtomicUsize,
    /// Number of reads that have failed.
    failures: AtomicUsize,
}

impl std::fmt::Debug for Pages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pages")
            .field("held", &self.held)
            .finish_non_exhaustive()
    }
}

impl Pages {
    /// Creates a loader. `read` returns `None` for a page that is unreadable or fails the check. The node then appears
    /// empty and any result computed from its object is wrong, so `read` must report the error to the code that would
    /// use that result.
    pub fn new(
        read: impl Fn(PageId, PageCheck<'_>) -> Option<Arc<[u8]>> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            read: Box::new(read),
            held: AtomicUsize::new(0),
            changed: AtomicUsize::new(0),
            failures: AtomicUsize::new(0),
        })
    }

    pub(super) fn read(&self, page: PageId, is_valid: PageCheck<'_>) -> Option<Arc<[u8]>> {
        let bytes = (self.read)(page, is_valid);
        if bytes.is_none() {
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
        bytes
    }

    pub(super) fn failures(&self) -> usize {
        self.failures.load(Ordering::Relaxed)
    }

    pub(super) fn note_cached(&self, bytes: usize) {
        self.held.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn note_freed(&self, bytes: usize) {
        self.held.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Returns the heap bytes that unloading all cached nodes would free.
    pub fn held_bytes(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    /// Returns the bytes of leaves that were loaded and changed since [`reset_changed`](Self::reset_changed).
    pub fn changed_bytes(&self) -> usize {
        self.changed.load(Ordering::Relaxed)
    }

    /// Resets the count of changes.
    pub fn reset_changed(&self) {
        self.changed.store(0, Ordering::Relaxed);
    }
}

/// A cached copy of a stored leaf.
#[derive(Debug)]
struct CachedLeaf {
    leaf: Arc<[u8]>,
    /// Whether it was used since it was read, or since [`Page::cool`] passed.
    is_used: AtomicBool,
    was_read: bool,
    pages: Arc<Pages>,
}

impl CachedLeaf {
    fn new(leaf: Arc<[u8]>, was_read: bool, pages: &Arc<Pages>) -> Arc<Self> {
        let held = Self {
            leaf,
            is_used: AtomicBool::new(false),
            was_read,
            pages: Arc::clone(pages),
        };
        pages.note_cached(held.bytes());
        Arc::new(held)
    }

    /// Returns its heap size, including the reference counts.
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.leaf.len() + 32
    }
}

impl Drop for CachedLeaf {
    fn drop(&mut self) {
        self.pages.note_freed(self.bytes());
    }
}

/// A leaf on disk, with its bytes while they are in memory.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) id: PageId,
    /// Size of the leaf; 0 if it comes from a flat list, and was not read yet.
    bytes: AtomicU32,
    held: OnceLock<Arc<CachedLeaf>>,
}

impl Clone for Page {
    fn clone(&self) -> Self {
        Self {
            id: self.id,
            bytes: self.bytes.load(Ordering::Relaxed).into(),
            held: self.held.clone(),
        }
    }
}

impl Page {
    /// Creates a leaf that is not loaded yet. `bytes` is 0 if its size is unknown.
    pub(crate) fn cold(id: PageId, bytes: u32) -> Self {
        let held = OnceLock::new();
        Self {
            id,
            bytes: bytes.into(),
            held,
        }
    }

    /// Returns its bytes if they are cached, and an empty slice otherwise.
    #[inline]
    pub(crate) fn held(&self) -> &[u8] {
        self.held.get().map_or(&[], |held| &held.leaf)
    }

    /// Creates a page for a leaf that was just stored, and keeps it cached.
    pub(crate) fn written(id: PageId, leaf: &Arc<[u8]>, pages: &Arc<Pages>) -> Self {
        let held = CachedLeaf::new(Arc::clone(leaf), false, pages);
        Self {
            id,
            bytes: (leaf.len() as u32).into(),
            held: held.into(),
        }
    }

    /// Returns the leaf's bytes, loading and caching them if necessary. Returns `None` if they cannot be read.
    #[inline]
    pub(crate) fn leaf(&self, pages: &Arc<Pages>) -> Option<&Arc<[u8]>> {
        if let Some(held) = self.held.get() {
            if !held.is_used.load(Ordering::Relaxed) {
                held.is_used.store(true, Ordering::Relaxed);
            }
            return Some(&held.leaf);
        }
        let leaf = self.read(pages)?;
        LOADED_BYTES.set(LOADED_BYTES.get() + leaf.len());
        Some(
            &self
                .held
                .get_or_init(|| CachedLeaf::new(leaf, true, pages))
                .leaf,
        )
    }

    /// Like [`leaf`](Self::leaf), without caching the bytes.
    pub(crate) fn peek(&self, pages: &Arc<Pages>) -> Option<Arc<[u8]>> {
        let held = self.held.get().map(|held| Arc::clone(&held.leaf));
        held.or_else(|| self.read(pages))
    }

    fn read(&self, pages: &Pages) -> Option<Arc<[u8]>> {
        let leaf = pages.read(self.id, &|bytes| Leaf::is_sound(bytes))?;
        self.bytes.store(leaf.len() as u32, Ordering::Relaxed);
        Some(leaf)
    }

    /// Returns the size of the leaf, if it is known without a read.
    pub(crate) fn known_bytes(&self) -> Option<usize> {
        Some(self.bytes.load(Ordering::Relaxed) as usize).filter(|bytes| *bytes > 0)
    }

    /// Counts the leaf as changed, if it was loaded from disk.
    pub(crate) fn note_changed(&self) {
        if let Some(held) = self.held.get().filter(|held| held.was_read) {
            let changed = &held.pages.changed;
            changed.fetch_add(held.leaf.len(), Ordering::Relaxed);
        }
    }

    /// Unloads the bytes unless they were used since the last call. Returns how many that frees.
    pub(crate) fn cool(&mut self) -> usize {
        let is_unused = |held: &Arc<CachedLeaf>| !held.is_used.swap(false, Ordering::Relaxed);
        if !self.held.get().is_some_and(is_unused) {
            return 0;
        }
        self.held.take().map_or(0, |held| held.bytes())
    }
}
