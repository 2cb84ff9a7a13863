//! Leaves of large collections on disk. A stored leaf can be unloaded from memory, and is loaded again on demand.

use std::num::NonZeroU64;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// Identifies a leaf on disk. Stored leaves are immutable.
pub type PageId = NonZeroU64;

type Read = dyn Fn(PageId) -> Option<Arc<[u8]>> + Send + Sync;

/// The loader of the leaves of one tree on disk, with their memory accounting.
pub struct Pages {
    read: Box<Read>,
    /// Heap bytes of the cached leaves.
    held: AtomicUsize,
    /// Bytes of leaves that were changed after they had been read.
    changed: AtomicUsize,
}

impl std::fmt::Debug for Pages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pages")
            .field("held", &self.held)
            .finish_non_exhaustive()
    }
}

impl Pages {
    /// Creates a loader. If `read` returns `None`, the leaf appears empty and any result computed from its object is
    /// wrong, so `read` must report the error to the code that would use that result.
    pub fn new(read: impl Fn(PageId) -> Option<Arc<[u8]>> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            read: Box::new(read),
            held: AtomicUsize::new(0),
            changed: AtomicUsize::new(0),
        })
    }

    /// Returns the heap bytes that unloading all cached leaves would free.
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
        pages.held.fetch_add(held.bytes(), Ordering::Relaxed);
        Arc::new(held)
    }

    /// Returns its heap size, including the reference counts.
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.leaf.len() + 32
    }
}

impl Drop for CachedLeaf {
    fn drop(&mut self) {
        self.pages.held.fetch_sub(self.bytes(), Ordering::Relaxed);
    }
}

/// A leaf on disk, with its bytes while they are in memory.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) id: PageId,
    /// Size of the leaf; 0 until it was written or read.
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
    /// Creates a leaf that is not loaded yet.
    pub(crate) fn cold(id: PageId) -> Self {
        let held = OnceLock::new();
        Self {
            id,
            bytes: 0.into(),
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
        (pages.read)(self.id).inspect(|leaf| self.bytes.store(leaf.len() as u32, Ordering::Relaxed))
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
