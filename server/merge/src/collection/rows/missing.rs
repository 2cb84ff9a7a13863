//! Finds the pages that an access would have to read, so that they can be read ahead.
//!
//! A path is discovered one level at a time. Each search loads the pages that have arrived since the last one, and lists
//! those below them.

use super::{Child, Node, Rows, pick};
use crate::collection::order::Target;
use crate::collection::pages::PageId;
use std::ops::Range;

/// Number of pages after which a search of a range ends.
const PAGES_MAX: usize = 256;
/// Number of elements that [`Rows::is_partly_on_disk`] examines.
const SAMPLES: usize = 32;

/// A search for pages that are not in memory.
pub struct MissingPages<'a> {
    has_arrived: &'a dyn Fn(PageId) -> bool,
    /// The pages to read next.
    pub pages: Vec<PageId>,
    /// Whether they lead to further pages.
    pub has_more: bool,
}

impl std::fmt::Debug for MissingPages<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(&self.pages).finish()
    }
}

impl<'a> MissingPages<'a> {
    /// Begins a search. It loads the pages for which `has_arrived` is true, and reads no others.
    pub fn new(has_arrived: &'a dyn Fn(PageId) -> bool) -> Self {
        Self {
            has_arrived,
            pages: Vec::new(),
            has_more: false,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.pages.len() >= PAGES_MAX
    }
}

impl Rows {
    /// Searches the path to a target. Returns whether all of it is in memory.
    pub(crate) fn reach(&self, target: &Target<'_>, missing: &mut MissingPages<'_>) -> bool {
        let mut node = &self.root;
        while self.reach_node(node, missing) {
            let Some(children) = node.held_children() else {
                return true;
            };
            node = &children[pick(children, target)].node;
        }
        false
    }

    /// Searches the paths to a range of indexes. Returns whether all of them are in memory.
    pub(crate) fn reach_range(&self, range: Range<usize>, missing: &mut MissingPages<'_>) -> bool {
        let root = self.root.held_children().filter(|_| self.pages.is_some());
        root.is_none_or(|children| self.reach_children(children, range, missing))
    }

    fn reach_children(
        &self,
        children: &[Child],
        range: Range<usize>,
        missing: &mut MissingPages<'_>,
    ) -> bool {
        let mut is_held = true;
        let mut first = 0;
        for child in children {
            let within = |index: usize| index.saturating_sub(first).min(child.len);
            let part = within(range.start)..within(range.end);
            first += child.len;
            if part.is_empty() {
                continue;
            }
            if missing.is_full() {
                return false;
            }
            if !self.reach_node(&child.node, missing) {
                is_held = false;
            } else if let Some(below) = child.node.held_children() {
                is_held &= self.reach_children(below, part, missing);
            }
        }
        is_held
    }

    /// Loads a node that has arrived, or lists it. Returns whether it is in memory.
    fn reach_node(&self, node: &Node, missing: &mut MissingPages<'_>) -> bool {
        let page = match node {
            Node::Branch(branch) if branch.held().is_none() => branch.id,
            Node::Page(page) if page.held().is_empty() => page.id,
            _ => return true,
        };
        if (missing.has_arrived)(page) {
            return node.children().is_some() || self.leaf(node).len() > 0;
        }
        missing.pages.push(page);
        missing.has_more |= matches!(node, Node::Branch(_));
        false
    }

    /// Whether a sample of the elements finds some that are only on disk.
    pub(crate) fn is_partly_on_disk(&self) -> bool {
        let mut missing = MissingPages::new(&|_| false);
        let mut indexes = (0..SAMPLES).map(|sample| sample * self.len / SAMPLES);
        indexes.any(|index| !self.reach_range(index..index + 1, &mut missing))
    }
}
