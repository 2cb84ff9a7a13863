//! Elements in order, as many as there are: a B+tree whose nodes are shared between copies until one is changed.
//!
//! ```text
//!  inner:  low key │ low key │ low key      ≤ 64 children, each with the number of elements below it
//!             ▼         ▼         ▼
//!  leaf:   elements  elements  elements     ≤ 64, packed: see `leaf`
//! ```
//! A copy takes constant time. Looking up a name, an index or a rank takes logarithmic time. Leaves may be on disk only.

mod builder;
mod change;
mod disk;
mod ends;
mod iter;
mod redot;

pub(crate) use builder::Builder;
pub(crate) use redot::Redot;

use super::leaf::{Leaf, Row, SHARED_BYTES};
use super::order::{Order, Target};
use super::pages::{Page, Pages};
use std::sync::Arc;

/// Elements in order. All calls have to name the same order.
#[derive(Clone, Default)]
pub(crate) struct Rows {
    len: usize,
    bytes: usize,
    root: Node,
    /// Where leaves are read from that are not in memory; `None`: no leaf is on disk.
    pages: Option<Arc<Pages>>,
    /// The record that made it a copy of another tree.
    redot: Option<Arc<Redot>>,
}

/// A node with what its parent has to know of it.
#[derive(Debug, Clone, Default)]
struct Child {
    /// No element below it stands before this key, nor before this name with the same key.
    low: u64,
    low_name: Option<Arc<[u8]>>,
    /// Elements below it.
    len: usize,
    /// Bytes of memory below it, without leaves that are on disk as well.
    bytes: usize,
    node: Node,
}

#[derive(Debug, Clone, Default)]
enum Node {
    /// Only the root of a tree without elements.
    #[default]
    Empty,
    /// A leaf that the disk lacks.
    Leaf(Arc<[u8]>),
    /// A leaf that is on disk. Never the root.
    Page(Page),
    Inner(Arc<[Child]>),
}

/// Most children of an inner node.
const CHILDREN_MAX: usize = 64;

/// The child below which a position lies.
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
        if matches!(target.order, Order::Place) {
            // Places are spread evenly, so an estimate is close and touches few cache lines.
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
    // Names are compared only among equal keys. A stream grows behind the last of those.
    let last = children
        .partition_point(|child| child.low <= target.key)
        .max(1)
        - 1;
    if begins_before(&children[last]) {
        return last;
    }
    children[..last].partition_point(begins_before).max(1) - 1
}

/// Number of elements before a child, of `len` below all children. Counts from the nearer end.
fn count_before(children: &[Child], at: usize, len: usize) -> usize {
    let sum = |some: &[Child]| some.iter().map(|child| child.len).sum::<usize>();
    if at <= children.len() / 2 {
        sum(&children[..at])
    } else {
        len - sum(&children[at..])
    }
}

impl Rows {
    /// Makes a tree of one leaf.
    pub(crate) fn of_leaf(leaf: Leaf<'_>) -> Self {
        Child::leaf(leaf.used().into()).into()
    }

    /// Returns the leaf, if there is only one and its dots count.
    pub(crate) fn only_leaf(&self) -> Option<Leaf<'_>> {
        match &self.root {
            Node::Leaf(leaf) if self.redot.is_none() => Some(Leaf::new(leaf)),
            _ => None,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Bytes of memory behind it, without leaves that are on disk as well. Copies count what they share in full.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.bytes
    }

    /// The elements of a leaf.
    #[inline]
    fn leaf<'a>(&'a self, node: &'a Node) -> Leaf<'a> {
        Leaf::new(node.bytes(self.pages.as_ref()))
    }

    /// The element at a position.
    #[inline]
    pub(crate) fn find(&self, target: &Target<'_>) -> Option<Row<'_>> {
        let leaf = self.leaf(self.leaf_node(target));
        leaf.search(target)
            .ok()
            .map(|index| self.dotted(leaf.row(index)))
    }

    /// Returns the value of the element at a position.
    #[inline]
    pub(crate) fn value(&self, target: &Target<'_>) -> Option<&[u8]> {
        let leaf = self.leaf(self.leaf_node(target));
        leaf.search(target).ok().map(|index| leaf.pair(index).1)
    }

    /// Returns the bytes of the leaf for a position without touching them; none if they are on disk.
    #[inline]
    pub(crate) fn memory(&self, target: &Target<'_>) -> &[u8] {
        self.leaf_node(target).held()
    }

    #[inline]
    fn leaf_node(&self, target: &Target<'_>) -> &Node {
        let mut node = &self.root;
        while let Node::Inner(children) = node {
            node = &children[pick(children, target)].node;
        }
        node
    }

    /// The index of the element at a position, or of the first one behind it.
    pub(crate) fn rank(&self, target: &Target<'_>) -> Result<usize, usize> {
        let (mut node, mut before, mut len) = (&self.root, 0, self.len);
        while let Node::Inner(children) = node {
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

    /// How many elements from the first one on satisfy what holds for none behind them.
    pub(crate) fn partition_point(&self, mut before: impl FnMut(Row<'_>) -> bool) -> usize {
        let (mut node, mut count, mut len) = (&self.root, 0, self.len);
        while let Node::Inner(children) = node {
            let behind =
                children.partition_point(|child| self.first(child).is_some_and(&mut before));
            let at = behind.max(1) - 1;
            count += count_before(children, at, len);
            len = children[at].len;
            node = &children[at].node;
        }
        count + self.leaf(node).partition_point(&mut before)
    }

    /// The first element below a child.
    fn first<'a>(&'a self, child: &'a Child) -> Option<Row<'a>> {
        let mut node = &child.node;
        while let Node::Inner(children) = node {
            node = &children[0].node;
        }
        let leaf = self.leaf(node);
        (leaf.len() > 0).then(|| leaf.row(0))
    }
}

impl Node {
    /// Returns the bytes of a leaf if they are in memory, else none.
    #[inline]
    fn held(&self) -> &[u8] {
        match self {
            Self::Page(page) => page.held(),
            node => node.bytes(None),
        }
    }

    /// The bytes of a leaf; none when they cannot be read.
    #[inline]
    fn bytes<'a>(&'a self, pages: Option<&'a Arc<Pages>>) -> &'a [u8] {
        match self {
            Self::Leaf(leaf) => leaf,
            Self::Page(page) => pages
                .and_then(|pages| page.leaf(pages))
                .map_or(&[], |leaf| leaf),
            Self::Empty | Self::Inner(_) => &[],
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
            bytes: SHARED_BYTES
                + children
                    .iter()
                    .map(|child| size_of::<Self>() + child.bytes)
                    .sum::<usize>(),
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
