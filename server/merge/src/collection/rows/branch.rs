//! Inner nodes on disk. Like a stored leaf, a branch is immutable, is loaded on demand, and can be unloaded again.

use super::listing::{Entry, Listing};
use super::{Branch, Child, Node, inner_bytes};
use crate::collection::leaf::SHARED_BYTES;
use crate::collection::pages::{Page, PageId, Pages};
use std::sync::{Arc, OnceLock};

/// Heap usage of a branch. Its cached children count towards [`Pages::held_bytes`] instead.
pub(super) const BRANCH_BYTES: usize = SHARED_BYTES + size_of::<Branch>();

impl Branch {
    /// Creates a branch for a node that was just stored, and keeps its children cached.
    pub(super) fn written(
        id: PageId,
        listing: &Listing,
        children: &Arc<[Child]>,
        pages: &Arc<Pages>,
    ) -> Self {
        pages.note_cached(inner_bytes(children));
        Self {
            id,
            leaf_bytes: listing.leaf_bytes(),
            height: listing.height,
            len: listing.element_count(),
            held: Arc::clone(children).into(),
            pages: Arc::clone(pages),
        }
    }

    /// Returns the children if they are cached.
    #[inline]
    pub(super) fn held(&self) -> Option<&[Child]> {
        Some(self.held.get()?)
    }

    /// Returns the cached children, unless a copy of the tree shares them.
    pub(super) fn held_mut(&mut self) -> Option<&mut [Child]> {
        Arc::get_mut(self.held.get_mut()?)
    }

    /// Returns the children, reading and caching them if necessary. Returns `None` if they cannot be read.
    #[inline]
    pub(super) fn load(&self) -> Option<&Arc<[Child]>> {
        self.held.get().or_else(|| self.load_cold())
    }

    #[cold]
    fn load_cold(&self) -> Option<&Arc<[Child]>> {
        let children = self.read()?;
        Some(self.held.get_or_init(|| {
            self.pages.note_cached(inner_bytes(&children));
            children.into()
        }))
    }

    fn read(&self) -> Option<Vec<Child>> {
        let is_expected =
            |listing: Listing| listing.height == self.height && listing.element_count() == self.len;
        let is_valid = |bytes: &[u8]| Listing::decode(bytes).is_ok_and(is_expected);
        let bytes = self.pages.read(self.id, &is_valid)?;
        let listing = Listing::decode(&bytes).ok()?;
        Some(cold_children(listing, &self.pages))
    }

    /// Drops the cached children, and returns their bytes.
    pub(super) fn unload(&mut self) -> usize {
        let Some(children) = self.held.take() else {
            return 0;
        };
        let bytes = inner_bytes(&children);
        self.pages.note_freed(bytes);
        bytes
    }
}

impl Drop for Branch {
    fn drop(&mut self) {
        self.unload();
    }
}

/// Returns the children of a stored node, none of which is loaded.
pub(super) fn cold_children(listing: Listing, pages: &Arc<Pages>) -> Vec<Child> {
    let height = listing.height - 1;
    let child = |entry: Entry| {
        let node = if height == 0 {
            Node::Page(Page::cold(entry.page, entry.leaf_bytes.unwrap_or(0) as u32))
        } else {
            Node::Branch(Arc::new(Branch {
                id: entry.page,
                leaf_bytes: entry.leaf_bytes,
                height,
                len: entry.len,
                held: OnceLock::new(),
                pages: Arc::clone(pages),
            }))
        };
        Child {
            low: entry.low,
            low_name: entry.low_name,
            len: entry.len,
            bytes: if height == 0 { 0 } else { BRANCH_BYTES },
            node,
        }
    };
    listing.entries.into_iter().map(child).collect()
}

/// A page of a collection, which stands for all pages below it as well.
#[derive(Debug)]
pub struct Subtree {
    /// The topmost page.
    pub id: PageId,
    /// `None` for a leaf.
    branch: Option<Arc<Branch>>,
}

impl Subtree {
    /// Whether it is a single leaf.
    pub fn is_leaf(&self) -> bool {
        self.branch.is_none()
    }

    /// Reads the subtrees directly below. A leaf has none, and is not read. The loader reports a failure.
    pub fn read_children(&self) -> Vec<Self> {
        let children = self.branch.as_ref().and_then(|branch| branch.read());
        let mut subtrees = Vec::new();
        for child in children.unwrap_or_default() {
            child.node.collect_subtrees(&mut subtrees);
        }
        subtrees
    }
}

impl Node {
    /// Returns the number of levels above the leaves, without a read.
    pub(super) fn height(&self) -> u8 {
        match self {
            Self::Empty | Self::Leaf(_) | Self::Page(_) => 0,
            Self::Inner(children) => children[0].node.height() + 1,
            Self::Branch(branch) => branch.height,
        }
    }

    /// Appends the largest subtrees that are entirely on disk, without a read.
    pub(super) fn collect_subtrees(&self, out: &mut Vec<Subtree>) {
        match self {
            Self::Empty | Self::Leaf(_) => {}
            Self::Page(page) => out.push(Subtree {
                id: page.id,
                branch: None,
            }),
            Self::Branch(branch) => out.push(Subtree {
                id: branch.id,
                branch: Some(Arc::clone(branch)),
            }),
            Self::Inner(children) => {
                for child in &**children {
                    child.node.collect_subtrees(out);
                }
            }
        }
    }
}
