//! A copy-on-write B+ tree of sorted elements.
//!
//! ```text
//!   inner:  low key │ low key │ low key      ≤ 64 children, each with the number of elements below it
//!              ▼         ▼         ▼
//!   leaf:   elements  elements  elements     ≤ 64, packed: see `leaf`
//! ```
//! A copy takes constant time. A lookup by name, index or rank takes logarithmic time. Any node but the root may be
//! on disk only. An inner node that cannot be read ends a descent, and appears as an empty leaf.

mod branch;
mod builder;
mod change;
mod disk;
mod ends;
mod iter;
mod listing;
mod missing;
mod redot;
mod residency;

pub use branch::Subtree;
pub(crate) use builder::RowsBuilder;
pub(crate) use disk::NewNode;
pub(crate) use iter::Places;
pub use missing::MissingPages;
pub(crate) use redot::Redot;

use super::leaf::{Leaf, LeafRow, SHARED_BYTES};
use super::order::{Order, Target};
use super::pages::{Page, PageId, Pages};
use std::sync::{Arc, OnceLock};

/// A tree of sorted elements. All calls on one tree must use the same [`Order`].
#[derive(Clone, Default)]
pub(crate) struct Rows {
    len: usize,
    bytes: usize,
    root: Node,
    /// The source of unloaded leaves; `None` if no leaf is on disk.
    pages: Option<Arc<Pages>>,
    /// The record that copied this tree from another key.
    redot: Option<Arc<Redot>>,
}

/// A node, with the summary that its parent keeps.
#[derive(Debug, Clone, Default)]
struct Child {
    /// Lower bound of the subtree: a key, and a name if the previous subtree ends with the same key.
    low: u64,
    low_name: Option<Arc<[u8]>>,
    /// Number of elements in the subtree.
    len: usize,
    /// Heap usage of the subtree in bytes, excluding nodes that are also on disk.
    bytes: usize,
    node: Node,
}

#[derive(Debug, Clone, Default)]
enum Node {
    /// The root of an empty tree.
    #[default]
    Empty,
    /// A leaf that is not on disk yet.
    Leaf(Arc<[u8]>),
    /// A leaf that is on disk. Never the root.
    Page(Page),
    /// The root, or an inner node that is not on disk yet.
    Inner(Arc<[Child]>),
    /// An inner node that is on disk, as are all nodes below it. Never the root.
    Branch(Arc<Branch>),
}

/// An inner node on disk, with its children while they are in memory.
#[derive(Debug)]
struct Branch {
    id: PageId,
    /// Size of all leaves below, if it is known.
    leaf_bytes: Option<usize>,
    height: u8,
    /// Number of elements below.
    len: usize,
    held: OnceLock<Arc<[Child]>>,
    pages: Arc<Pages>,
}

/// Maximum number of children of an inner node.
const CHILDREN_MAX: usize = 64;

/// Returns the index of the child whose range contains the target.
#[inline]
fn pick(children: &[Child], target: &Target<'_>) -> usize {
    let begins_before = |child: &Child| match &child.low_name {
        Some(name) => target.compare(child.low, || name).is_le(),
        None => child.low <= target.key,
    };
    if let [_, second, .., last] = children {
        if begins_before(last) {
            return children.len() - 1;
        }
        if !begins_before(second) {
            return 0;
        }
        if matches!(target.order, Order::Hash) {
            // Hashes are uniformly distributed, so interpolation lands close and touches few cache lines.
            let share = (target.key - second.low) * (children.len() as u64 - 2);
            let mut at = 1 + (share / (last.low - second.low + 1)) as usize;
            while !begins_before(&children[at]) {
                at -= 1;
            }
            while begins_before(&children[at + 1]) {
                at += 1;
            }
            return at;
        }
    }
    // Names are compared only among equal keys. Try the last such child first, because a stream grows there.
    let last = children
        .partition_point(|child| child.low <= target.key)
        .max(1)
        - 1;
    if begins_before(&children[last]) {
        return last;
    }
    children[..last].partition_point(begins_before).max(1) - 1
}

/// Returns the number of elements before a child, given the total `len`. Counts from the nearer end.
fn count_before(children: &[Child], at: usize, len: usize) -> usize {
    let sum = |some: &[Child]| some.iter().map(|child| child.len).sum::<usize>();
    if at <= children.len() / 2 {
        sum(&children[..at])
    } else {
        len - sum(&children[at..])
    }
}

/// Returns the heap usage of an inner node with these children.
fn inner_bytes(children: &[Child]) -> usize {
    let below: usize = children.iter().map(|child| child.bytes).sum();
    SHARED_BYTES + size_of_val(children) + below
}

impl Rows {
    /// Makes a tree of one leaf.
    pub(crate) fn of_leaf(leaf: Leaf<'_>) -> Self {
        Child::leaf(leaf.used().into()).into()
    }

    /// Returns the leaf of a tree that has only one, unless a copy has replaced its dots.
    pub(crate) fn only_leaf(&self) -> Option<Leaf<'_>> {
        match &self.root {
            Node::Leaf(leaf) if self.redot.is_none() => Some(Leaf::new(leaf)),
            _ => None,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of failed reads from the source of this tree's pages.
    pub(crate) fn read_failures(&self) -> usize {
        self.pages.as_deref().map_or(0, Pages::failures)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the heap usage in bytes, excluding nodes that are also on disk. Shared nodes count in full.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the elements of a leaf node, reading its page if necessary.
    #[inline]
    fn leaf<'a>(&'a self, node: &'a Node) -> Leaf<'a> {
        Leaf::new(node.bytes(self.pages.as_ref()))
    }

    /// Returns the element at a target.
    #[inline]
    pub(crate) fn find(&self, target: &Target<'_>) -> Option<LeafRow<'_>> {
        let leaf = self.leaf(self.leaf_node(target));
        leaf.find(target).map(|index| self.dotted(leaf.row(index)))
    }

    /// Returns the value of the element at a target.
    #[inline]
    pub(crate) fn value(&self, target: &Target<'_>) -> Option<&[u8]> {
        let leaf = self.leaf(self.leaf_node(target));
        leaf.find(target).map(|index| leaf.pair(index).1)
    }

    /// Returns the bytes of the target's leaf without touching them; empty if the leaf is not in memory.
    #[inline]
    pub(crate) fn memory(&self, target: &Target<'_>) -> &[u8] {
        self.held_node(target).held()
    }

    /// Descends towards the target as far as possible without a read.
    #[inline]
    fn held_node(&self, target: &Target<'_>) -> &Node {
        let mut node = &self.root;
        while let Some(children) = node.held_children() {
            node = &children[pick(children, target)].node;
        }
        node
    }

    #[inline]
    fn leaf_node(&self, target: &Target<'_>) -> &Node {
        let mut node = &self.root;
        while let Some(children) = node.children() {
            node = &children[pick(children, target)].node;
        }
        node
    }

    /// Like [`slice::binary_search`].
    pub(crate) fn rank(&self, target: &Target<'_>) -> Result<usize, usize> {
        let (mut node, mut before, mut len) = (&self.root, 0, self.len);
        while let Some(children) = node.children() {
            let at = pick(children, target);
            before += count_before(children, at, len);
            len = children[at].len;
            node = &children[at].node;
        }
        let found = self.leaf(node).search(target);
        found
            .map(|index| before + index)
            .map_err(|index| before + index)
    }

    /// Like [`slice::partition_point`].
    pub(crate) fn partition_point(&self, mut before: impl FnMut(LeafRow<'_>) -> bool) -> usize {
        let (mut node, mut count, mut len) = (&self.root, 0, self.len);
        while let Some(children) = node.children() {
            let after =
                children.partition_point(|child| self.first(child).is_some_and(&mut before));
            let at = after.max(1) - 1;
            count += count_before(children, at, len);
            len = children[at].len;
            node = &children[at].node;
        }
        count + self.leaf(node).partition_point(&mut before)
    }

    /// Returns the number of elements with a key below `key`. Unlike [`partition_point`](Self::partition_point), it reads
    /// a single path.
    pub(crate) fn count_below(&self, key: u64, order: Order<'_>) -> usize {
        let name = &[];
        let (Ok(count) | Err(count)) = self.rank(&Target { order, key, name });
        count
    }

    /// Returns the first element of a subtree.
    fn first<'a>(&'a self, child: &'a Child) -> Option<LeafRow<'a>> {
        let mut node = &child.node;
        while let Some(children) = node.children() {
            node = &children[0].node;
        }
        let leaf = self.leaf(node);
        (leaf.len() > 0).then(|| leaf.row(0))
    }
}

impl Node {
    /// Returns the children of an inner node, reading its page if necessary. Returns `None` if that fails.
    #[inline]
    fn children(&self) -> Option<&[Child]> {
        match self {
            Self::Inner(children) => Some(children),
            Self::Branch(branch) => Some(branch.load()?),
            Self::Empty | Self::Leaf(_) | Self::Page(_) => None,
        }
    }

    /// Returns the children of an inner node, if they are in memory.
    #[inline]
    fn held_children(&self) -> Option<&[Child]> {
        match self {
            Self::Branch(branch) => branch.held(),
            node => node.children(),
        }
    }

    /// Returns the bytes of a leaf; empty if it is not in memory.
    #[inline]
    fn held(&self) -> &[u8] {
        match self {
            Self::Page(page) => page.held(),
            node => node.bytes(None),
        }
    }

    /// Returns the bytes of a leaf; empty if its page cannot be read.
    #[inline]
    fn bytes<'a>(&'a self, pages: Option<&'a Arc<Pages>>) -> &'a [u8] {
        match self {
            Self::Leaf(leaf) => leaf,
            Self::Page(page) => pages
                .and_then(|pages| page.leaf(pages))
                .map_or(&[], |leaf| leaf),
            Self::Empty | Self::Inner(_) | Self::Branch(_) => &[],
        }
    }
}

impl Child {
    fn leaf(leaf: Arc<[u8]>) -> Self {
        Self {
            len: Leaf::new(&leaf).len(),
            bytes: SHARED_BYTES + leaf.len(),
            node: Node::Leaf(leaf),
            ..Self::default()
        }
    }

    fn inner(children: Vec<Self>) -> Self {
        let first = &children[0];
        Self {
            low: first.low,
            low_name: first.low_name.clone(),
            len: children.iter().map(|child| child.len).sum(),
            bytes: inner_bytes(&children),
            node: Node::Inner(children.into()),
        }
    }
}

impl std::fmt::Debug for Rows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests;
