//! The memory of a tree that is partly on disk: estimates, and unloading.

use super::{Child, Node, Rows, pick};
use crate::collection::order::Target;
use crate::collection::pages::Page;
use std::ops::Range;
use std::sync::Arc;

impl Rows {
    /// Returns the size of the target's leaf if it is shared and not on disk, so that a change would copy it; else 0.
    pub(crate) fn shared_bytes(&self, target: &Target<'_>) -> usize {
        let (mut node, mut is_shared) = (&self.root, false);
        while let Node::Inner(children) = node {
            is_shared |= Arc::strong_count(children) > 1;
            node = &children[pick(children, target)].node;
        }
        match node {
            Node::Leaf(leaf) if is_shared || Arc::strong_count(leaf) > 1 => leaf.len(),
            _ => 0,
        }
    }

    /// Counts the bytes of memory with all leaves loaded. One call reads a bounded number of the leaves whose size is not
    /// known yet, and estimates the others. It begins with those that have the fewest elements, which can have any size.
    pub(crate) fn loaded_bytes(&self) -> usize {
        const READS_MAX: usize = 256;
        let Some(pages) = &self.pages else {
            return self.heap_bytes();
        };
        let mut unknown = Vec::new();
        let bytes = self.heap_bytes() + self.root.known_bytes(&mut unknown);
        unknown.sort_by_key(|(elements, _)| *elements);
        let size = |(_, page): &(usize, &Page)| page.peek(pages).map_or(0, |leaf| leaf.len());
        let mut sizes: Vec<usize> = unknown.iter().take(READS_MAX).map(size).collect();
        sizes.sort_unstable();
        let median = sizes.get(sizes.len() / 2).copied().unwrap_or(0);
        bytes + sizes.iter().sum::<usize>() + median * (unknown.len() - sizes.len())
    }

    /// Returns the size of the leaves on disk, if it is known without a read. Visits all nodes that are not on disk.
    pub(crate) fn stored_bytes(&self) -> Option<usize> {
        self.root.stored_bytes()
    }

    /// Unloads leaves with elements of this range that are on disk, unless they were used since the last call.
    /// Unloads branches that have no child in memory. Returns the bytes that this frees.
    pub(crate) fn cool(&mut self, range: Range<usize>) -> usize {
        self.root.cool(range)
    }
}

impl Node {
    /// Returns the size of the stored leaves below. Those of unknown size go to `unknown`, with their numbers of elements.
    fn known_bytes<'n>(&'n self, unknown: &mut Vec<(usize, &'n Page)>) -> usize {
        if let Self::Branch(branch) = self
            && let Some(bytes) = branch.leaf_bytes
        {
            return bytes;
        }
        let mut bytes = 0;
        for child in self.children().unwrap_or_default() {
            match &child.node {
                Self::Page(page) => match page.known_bytes() {
                    Some(known) => bytes += known,
                    None => unknown.push((child.len, page)),
                },
                below => bytes += below.known_bytes(unknown),
            }
        }
        bytes
    }

    fn stored_bytes(&self) -> Option<usize> {
        match self {
            Self::Empty | Self::Leaf(_) => Some(0),
            Self::Page(page) => page.known_bytes(),
            Self::Branch(branch) => branch.leaf_bytes,
            Self::Inner(children) => children.iter().map(|it| it.node.stored_bytes()).sum(),
        }
    }

    fn is_held(&self) -> bool {
        self.held_children().is_some() || !self.held().is_empty()
    }

    /// Skips the nodes that are shared with a copy, because unloading from them would free nothing.
    fn cool(&mut self, range: Range<usize>) -> usize {
        match self {
            Self::Empty | Self::Leaf(_) => 0,
            Self::Page(page) => page.cool(),
            Self::Inner(children) => {
                Arc::get_mut(children).map_or(0, |children| cool_children(children, range))
            }
            Self::Branch(branch) => {
                let Some(branch) = Arc::get_mut(branch) else {
                    return 0;
                };
                let Some(children) = branch.held_mut() else {
                    return 0;
                };
                if children.iter().any(|child| child.node.is_held()) {
                    cool_children(children, range)
                } else {
                    branch.unload()
                }
            }
        }
    }
}

fn cool_children(children: &mut [Child], range: Range<usize>) -> usize {
    let mut first = 0;
    let mut freed = 0;
    for child in children {
        let end = first + child.len;
        if first < range.end && range.start < end {
            freed += child
                .node
                .cool(range.start.saturating_sub(first)..range.end - first);
        }
        first = end;
    }
    freed
}
