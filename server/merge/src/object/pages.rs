//! Leaves of large collections on disk. A leaf that was written there may be forgotten when memory is short, and is
//! read again when a command looks at it.

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// Names a leaf on disk, which never changes.
pub type PageId = NonZeroU64;

type Read = dyn Fn(PageId) -> Option<Arc<[u8]>> + Send + Sync;

/// The leaves that one tree on disk holds.
pub struct Pages {
    read: Box<Read>,
    /// Bytes of memory that leaves take which are on disk as well.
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
    /// `read` returns the bytes of a leaf. When it cannot, it returns `None` and keeps the error for the caller of the
    /// command: what a command makes of an object with such a leaf is wrong.
    pub fn new(read: impl Fn(PageId) -> Option<Arc<[u8]>> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            read: Box::new(read),
            held: AtomicUsize::new(0),
            changed: AtomicUsize::new(0),
        })
    }

    /// Bytes of memory that can be gained by forgetting leaves.
    pub fn held_bytes(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    /// Bytes of leaves that were read to be changed since the last call of [`reset_changed`](Self::reset_changed).
    pub fn changed_bytes(&self) -> usize {
        self.changed.load(Ordering::Relaxed)
    }

    /// Resets the count of changes.
    pub fn reset_changed(&self) {
        self.changed.store(0, Ordering::Relaxed);
    }
}

/// The bytes of a leaf that is on disk as well.
#[derive(Debug)]
struct Held {
    leaf: Arc<[u8]>,
    /// Whether it was used since it was read, or since [`Page::cool`] passed.
    is_used: AtomicBool,
    was_read: bool,
    pages: Arc<Pages>,
}

impl Held {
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

    /// Bytes of memory that it takes, counts of references included.
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.leaf.len() + 32
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.pages.held.fetch_sub(self.bytes(), Ordering::Relaxed);
    }
}

/// A leaf on disk, with its bytes while they are in memory.
#[derive(Debug, Clone)]
pub(crate) struct Page {
    pub(crate) id: PageId,
    held: OnceLock<Arc<Held>>,
}

impl Page {
    /// Creates a leaf that is not loaded yet.
    pub(crate) fn cold(id: PageId) -> Self {
        let held = OnceLock::new();
        Self { id, held }
    }

    /// Returns its bytes if they are in memory, else none.
    #[inline]
    pub(crate) fn held(&self) -> &[u8] {
        self.held.get().map_or(&[], |held| &held.leaf)
    }

    /// A leaf that has been written.
    pub(crate) fn written(id: PageId, leaf: &Arc<[u8]>, pages: &Arc<Pages>) -> Self {
        let held = Held::new(Arc::clone(leaf), false, pages);
        Self {
            id,
            held: held.into(),
        }
    }

    /// The leaf's bytes; `None` when they cannot be read.
    #[inline]
    pub(crate) fn leaf(&self, pages: &Arc<Pages>) -> Option<&Arc<[u8]>> {
        if let Some(held) = self.held.get() {
            if !held.is_used.load(Ordering::Relaxed) {
                held.is_used.store(true, Ordering::Relaxed);
            }
            return Some(&held.leaf);
        }
        let leaf = (pages.read)(self.id)?;
        Some(&self.held.get_or_init(|| Held::new(leaf, true, pages)).leaf)
    }

    /// The leaf's bytes for a single look: they are not kept.
    pub(crate) fn peek(&self, pages: &Arc<Pages>) -> Option<Arc<[u8]>> {
        let held = self.held.get().map(|held| Arc::clone(&held.leaf));
        held.or_else(|| (pages.read)(self.id))
    }

    /// Notes that its bytes are replaced by others.
    pub(crate) fn note_changed(&self) {
        if let Some(held) = self.held.get().filter(|held| held.was_read) {
            let changed = &held.pages.changed;
            changed.fetch_add(held.leaf.len(), Ordering::Relaxed);
        }
    }

    /// Evicts the bytes unless they were used since the last call. Returns how many that frees.
    pub(crate) fn cool(&mut self) -> usize {
        let is_unused = |held: &Arc<Held>| !held.is_used.swap(false, Ordering::Relaxed);
        if !self.held.get().is_some_and(is_unused) {
            return 0;
        }
        self.held.take().map_or(0, |held| held.bytes())
    }
}
