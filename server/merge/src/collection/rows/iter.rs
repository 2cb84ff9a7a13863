//! Iteration over the elements of a tree, from either end.

use super::{Child, Node, Rows};
use crate::collection::leaf::{Leaf, LeafRow, Pair};
use crate::position::Side;
use std::ops::Range;

/// The elements of a range of indexes, each as a leaf and an index in it.
#[derive(Debug, Clone)]
pub(crate) struct Places<'a> {
    rows: &'a Rows,
    left: Range<usize>,
    front: LeafSpan<'a>,
    back: LeafSpan<'a>,
}

/// A leaf with the index of its first element.
#[derive(Debug, Clone, Copy)]
struct LeafSpan<'a> {
    leaf: Leaf<'a>,
    first: usize,
}

impl<'a> LeafSpan<'a> {
    #[inline]
    fn find(&self, index: usize) -> Option<(Leaf<'a>, usize)> {
        let index = index.wrapping_sub(self.first);
        (index < self.leaf.len()).then_some((self.leaf, index))
    }
}

impl Rows {
    /// Iterates over all elements.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = LeafRow<'_>> + Clone {
        self.iter_range(0..self.len())
    }

    /// Iterates over a range of indexes, clamped to the length.
    pub(crate) fn iter_range(
        &self,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = LeafRow<'_>> + Clone {
        self.walk(range).map(|(leaf, at)| self.dotted(leaf.row(at)))
    }

    /// Returns only the names and values of these elements, which is faster.
    #[inline]
    pub(crate) fn pairs(
        &self,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = Pair<'_>> + ExactSizeIterator {
        self.walk(range).map(|(leaf, at)| leaf.pair(at))
    }

    /// Iterates over the places of the elements in a range of indexes, clamped to the length.
    #[inline]
    pub(crate) fn walk(&self, range: Range<usize>) -> Places<'_> {
        let end = range.end.min(self.len());
        let none = LeafSpan {
            leaf: Leaf::new(&[]),
            first: 0,
        };
        Places {
            rows: self,
            left: range.start.min(end)..end,
            front: none,
            back: none,
        }
    }

    /// Returns the name and the value of the element at an index.
    pub(crate) fn at(&self, index: usize) -> Option<Pair<'_>> {
        let span = (index < self.len).then(|| self.span(index))?;
        span.find(index).map(|(leaf, at)| leaf.pair(at))
    }

    /// Returns the name of the element at a distance from one end, if its leaf is in memory.
    pub(crate) fn held_name(&self, from: Side, distance: usize) -> Option<&[u8]> {
        let mirrored = self.len.checked_sub(distance + 1)?;
        let index = if from == Side::Left {
            distance
        } else {
            mirrored
        };
        let (node, first) = self.leaf_at(index, Node::held_children);
        let leaf = Leaf::new(node.held());
        LeafSpan { leaf, first }
            .find(index)
            .map(|(leaf, at)| leaf.name(at))
    }

    /// Calls `each` with a range of elements, starting from one side, until it returns false. Returns whether it always
    /// returned true. Unlike an iterator, this does not cache the leaves that it reads.
    pub(crate) fn visit(
        &self,
        range: Range<usize>,
        from: Side,
        each: &mut dyn FnMut(LeafRow<'_>) -> bool,
    ) -> bool {
        let mut left = range.start..range.end.min(self.len);
        let mut next = || {
            if from == Side::Left {
                left.next()
            } else {
                left.next_back()
            }
        };
        let mut wanted = next();
        while let Some(index) = wanted {
            let (node, first) = self.leaf_at(index, Node::children);
            let peeked = match (node, &self.pages) {
                (Node::Page(page), Some(pages)) => page.peek(pages),
                _ => None,
            };
            let leaf = Leaf::new(peeked.as_deref().unwrap_or_else(|| node.bytes(None)));
            let span = LeafSpan { leaf, first };
            while let Some((leaf, at)) = wanted.and_then(|index| span.find(index)) {
                if !each(self.dotted(leaf.row(at))) {
                    return false;
                }
                wanted = next();
            }
            if leaf.len() == 0 {
                // The page could not be read, so the command fails.
                break;
            }
        }
        true
    }

    /// Returns the leaf that contains an index.
    fn span(&self, index: usize) -> LeafSpan<'_> {
        let (node, first) = self.leaf_at(index, Node::children);
        let leaf = self.leaf(node);
        LeafSpan { leaf, first }
    }

    /// Returns the node of the leaf that holds an index, and the index of its first element.
    #[inline]
    fn leaf_at(
        &self,
        index: usize,
        children_of: impl Fn(&Node) -> Option<&[Child]>,
    ) -> (&Node, usize) {
        let (mut node, mut first, mut end) = (&self.root, 0, self.len);
        while let Some(children) = children_of(node) {
            let at;
            (at, first) = child_at(children, index, first, end);
            end = first + children[at].len;
            node = &children[at].node;
        }
        (node, first)
    }
}

/// Returns the child that contains an index, and the index of its first element. `first..end` is the range of all
/// children. Counts from the nearer end, because lists are mostly used at their ends.
fn child_at(children: &[Child], index: usize, mut first: usize, mut end: usize) -> (usize, usize) {
    let last = children.len() - 1;
    if index - first < end - index {
        for (at, child) in children[..last].iter().enumerate() {
            if index < first + child.len {
                return (at, first);
            }
            first += child.len;
        }
        return (last, first);
    }
    for (at, child) in children.iter().enumerate().skip(1).rev() {
        end -= child.len;
        if index >= end {
            return (at, end);
        }
    }
    (0, first)
}

impl<'a> Iterator for Places<'a> {
    type Item = (Leaf<'a>, usize);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let index = self.left.next()?;
        if self.front.find(index).is_none() {
            self.front = self.rows.span(index);
        }
        self.front.find(index)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.left.size_hint()
    }
}

impl DoubleEndedIterator for Places<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let index = self.left.next_back()?;
        if self.back.find(index).is_none() {
            self.back = self.rows.span(index);
        }
        self.back.find(index)
    }
}

impl ExactSizeIterator for Places<'_> {}
