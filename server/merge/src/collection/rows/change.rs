//! Changes to a tree: shared nodes on the path are copied, full nodes are split, and sparse nodes are merged.

use super::{CHILDREN_MAX, Child, Node, Rows, inner_bytes, pick};
use crate::collection::leaf::{Leaf, LeafBuilder, LeafRow, Limit, ROWS_MAX};
use crate::collection::order::{Order, Target};
use crate::collection::pages::Pages;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

/// The source of unloaded leaves.
type PageSource<'a> = Option<&'a Arc<Pages>>;

impl Rows {
    /// Inserts or replaces the element at a target, or removes it if `new` is `None`.
    pub(crate) fn change(&mut self, target: &Target<'_>, new: Option<&LeafRow<'_>>) {
        if matches!(target.order, Order::Position(_)) && self.push_or_pop(target, new) {
            return;
        }
        let mut root = self.take_root();
        if let Some(right) = root.change(target, new, Limit::Wide, self.pages.as_ref()) {
            root = Child::inner(vec![root, right]);
        }
        self.set_root(root);
    }

    /// Removes the elements at these indexes. Only the leaves at both ends of the range are read.
    pub(crate) fn remove_range(&mut self, range: Range<usize>, order: Order<'_>) {
        if range.len() == self.len {
            *self = Self::default();
            return;
        }
        let left = self.len - range.len();
        if range.len() >= ROWS_MAX {
            let mut root = self.take_root();
            root.remove_leaves(range.clone());
            self.set_root(root);
        }
        for _ in left..self.len {
            let row = self.at(range.start);
            let Some((name, value)) = row.map(|(name, value)| (name.to_vec(), value.to_vec()))
            else {
                return;
            };
            self.change(&Target::new(order, &name, &value), None);
        }
    }

    #[inline]
    fn take_root(&mut self) -> Child {
        Child {
            len: self.len,
            bytes: self.bytes,
            node: std::mem::take(&mut self.root),
            ..Child::default()
        }
    }

    #[inline]
    fn set_root(&mut self, mut root: Child) {
        while let Node::Inner(children) = &root.node
            && let [only] = &**children
            && !matches!(only.node, Node::Page(_) | Node::Branch(_))
        {
            root = only.clone();
        }
        if root.len == 0 {
            root = Child::default();
        }
        (self.len, self.bytes, self.root) = (root.len, root.bytes, root.node);
    }
}

impl From<Child> for Rows {
    fn from(root: Child) -> Self {
        if root.len == 0 {
            return Self::default();
        }
        Self {
            len: root.len,
            bytes: root.bytes,
            root: root.node,
            pages: None,
            redot: None,
        }
    }
}

impl Child {
    /// Turns a branch into an inner node that can be changed. It stays a branch if its page cannot be read.
    #[inline]
    fn open(&mut self) {
        if let Node::Branch(branch) = &self.node
            && let Some(children) = branch.load()
        {
            self.bytes = inner_bytes(children);
            self.node = Node::Inner(Arc::clone(children));
            self.set_lower_bound(self.low, self.low_name.clone());
        }
    }

    /// Changes an element in the subtree. Returns the new right sibling if this node was split. `limit` applies if
    /// this node is a leaf.
    fn change(
        &mut self,
        target: &Target<'_>,
        new: Option<&LeafRow<'_>>,
        limit: Limit,
        pages: PageSource<'_>,
    ) -> Option<Self> {
        self.open();
        let shared = match &mut self.node {
            Node::Inner(shared) => shared,
            // The page cannot be read, so the command fails.
            Node::Branch(_) => return None,
            Node::Empty => {
                if let Some(row) = new {
                    *self = Self::leaf(single_leaf(target, row, false));
                }
                return None;
            }
            Node::Leaf(leaf) => {
                let right = change_leaf(leaf, target, new, limit);
                self.len = Leaf::new(leaf).len();
                self.bytes = super::SHARED_BYTES + leaf.len();
                return right;
            }
            Node::Page(page) => {
                // If the page cannot be read, the leaf stays unchanged and the command fails.
                let leaf = page.leaf(pages?)?;
                if stays_unchanged(Leaf::new(leaf), target, new.is_some(), limit) {
                    return change_leaf(&mut Arc::clone(leaf), target, new, limit);
                }
                page.note_changed();
                // Without its page, the leaf can be changed in place.
                self.node = Node::Leaf(Arc::clone(leaf));
                return self.change(target, new, limit, pages);
            }
        };
        let mut at = pick(shared, target);
        let children = Arc::make_mut(shared);
        if new.is_some()
            && !matches!(target.order, Order::Hash)
            && let [left, next, ..] = &mut children[at..]
            && let Some((last_key, last_name)) = left.last_if_full_before(target, pages)
        {
            // An element after a full leaf goes to the next one, so that inserting at one point fills leaves.
            next.low = target.key;
            next.low_name =
                (last_key == target.key).then(|| target.order.separator(last_name, target.name));
            at += 1;
        }
        let child = &mut children[at];
        let (len, bytes) = (child.len, child.bytes);
        let limit = Limit::of(target.order);
        let right = child.change(target, new, limit, pages);
        self.len = self.len + child.len - len;
        self.bytes = self.bytes + child.bytes - bytes;
        let joined = if new.is_none() {
            mergeable_pair(children, at, limit, pages)
        } else {
            None
        };
        if right.is_none() && joined.is_none() {
            return None;
        }
        let mut list = Vec::with_capacity(children.len() + 1);
        list.extend(children.iter_mut().map(std::mem::take));
        if let Some(right) = right {
            list.insert(at + 1, right);
        }
        if let Some(left) = joined {
            let right = list.remove(left + 1);
            let left = &mut list[left];
            *left = std::mem::take(left).joined(right, target.order, pages);
        }
        let half = list.len() / 2;
        let rest = (list.len() > CHILDREN_MAX).then(|| Self::inner(list.split_off(half)));
        *self = Self {
            low: self.low,
            low_name: self.low_name.take(),
            ..Self::inner(list)
        };
        rest
    }

    /// Removes the leaves that lie entirely within a range of indexes. At least one element must remain.
    fn remove_leaves(&mut self, range: Range<usize>) {
        if range.is_empty() {
            return;
        }
        self.open();
        let Node::Inner(children) = &mut self.node else {
            return;
        };
        let (mut kept, mut first) = (Vec::new(), 0);
        for mut child in Arc::make_mut(children).iter_mut().map(std::mem::take) {
            let within = |index: usize| index.saturating_sub(first).min(child.len);
            let part = within(range.start)..within(range.end);
            first += child.len;
            if part.len() < child.len {
                child.remove_leaves(part);
                kept.push(child);
            }
        }
        let (low, low_name) = (self.low, self.low_name.take());
        *self = Self::inner(kept);
        self.set_lower_bound(low, low_name);
    }

    /// Sets the lower bound of a node and of its leftmost descendants, which need it when nodes are merged. A branch
    /// passes it on when it is opened: until then, no search depends on the bound of its first child.
    fn set_lower_bound(&mut self, low: u64, low_name: Option<Arc<[u8]>>) {
        if let Node::Inner(children) = &mut self.node {
            Arc::make_mut(children)[0].set_lower_bound(low, low_name.clone());
        }
        (self.low, self.low_name) = (low, low_name);
    }

    /// Returns the last key and name of a full leaf whose elements all sort before the target.
    fn last_if_full_before<'a>(
        &'a self,
        target: &Target<'_>,
        pages: PageSource<'a>,
    ) -> Option<(u64, &'a [u8])> {
        let leaf = Leaf::new(self.node.bytes(pages));
        let is_full = leaf.is_full(Limit::of(target.order));
        let last = leaf.len().checked_sub(1).filter(|_| is_full)?;
        let key = leaf.key(last, target.order);
        let order = target.compare(key, || leaf.name(last));
        (order == Ordering::Less).then(|| (key, leaf.name(last)))
    }

    /// Whether the node is small enough to be merged with a neighbour.
    fn is_sparse(&self, limit: Limit) -> bool {
        match &self.node {
            Node::Leaf(leaf) => {
                self.len <= ROWS_MAX / 4
                    && Leaf::new(leaf).used().len() <= limit.bytes(4 * self.len) / 4
            }
            Node::Inner(children) => self.len == 0 || children.len() <= CHILDREN_MAX / 4,
            Node::Page(_) | Node::Branch(_) => false,
            Node::Empty => true,
        }
    }

    /// Whether this node and the next fit into one, with room to spare.
    fn fits_with(&self, next: &Self, limit: Limit, pages: PageSource<'_>) -> bool {
        const PART: (usize, usize) = (3, 4);
        let fits = |sum: usize, max: usize| sum <= max * PART.0 / PART.1;
        if self.len == 0 || next.len == 0 {
            return true;
        }
        match (&self.node, &next.node) {
            (one @ (Node::Inner(_) | Node::Branch(_)), other) => {
                let both = one.children().zip(other.children());
                both.is_some_and(|(one, other)| fits(one.len() + other.len(), CHILDREN_MAX))
            }
            _ if !fits(self.len + next.len, ROWS_MAX) => false,
            (one, other) => {
                let [one, other] =
                    [one, other].map(|node| Leaf::new(node.bytes(pages)).used().len());
                // A leaf without bytes is a page that could not be read.
                let are_there = one.min(other) > 0;
                are_there && fits(one + other, limit.bytes(self.len + next.len))
            }
        }
    }

    /// Merges this node with the next.
    fn joined(mut self, mut next: Self, order: Order<'_>, pages: PageSource<'_>) -> Self {
        if self.len > 0 && next.len > 0 {
            // This cannot fail, because `fits_with` has loaded both.
            self.open();
            next.open();
        }
        let (low, low_name) = (self.low, self.low_name.clone());
        let mut joined = match (self.node, next.node) {
            (node, _) if next.len == 0 => Self { node, ..self },
            (_, node) if self.len == 0 => Self { node, ..next },
            (Node::Inner(mut one), Node::Inner(mut other)) => {
                let children = Arc::make_mut(&mut one).iter_mut();
                let children = children.chain(Arc::make_mut(&mut other));
                Self::inner(children.map(std::mem::take).collect())
            }
            (one, other) => {
                let mut builder = LeafBuilder::default();
                for leaf in [&one, &other].map(|node| Leaf::new(node.bytes(pages))) {
                    builder.extend(leaf, 0..leaf.len(), order);
                }
                Self::leaf(builder.finish(order.stores_keys()))
            }
        };
        joined.set_lower_bound(low, low_name);
        joined
    }
}

/// Returns the left index of two neighbours to merge, if the child at `at` is sparse and fits with one of them.
fn mergeable_pair(
    children: &[Child],
    at: usize,
    limit: Limit,
    pages: PageSource<'_>,
) -> Option<usize> {
    if !children[at].is_sparse(limit) {
        return None;
    }
    let fits = |left: &usize| {
        let next = children.get(left + 1);
        next.is_some_and(|next| children[*left].fits_with(next, limit, pages))
    };
    at.checked_sub(1).into_iter().chain([at]).find(fits)
}

/// Builds a leaf with a single element.
fn single_leaf(target: &Target<'_>, row: &LeafRow<'_>, is_keyed: bool) -> Arc<[u8]> {
    let mut builder = LeafBuilder::default();
    builder.push(target.key, row);
    builder.finish(is_keyed)
}

/// Whether [`change_leaf`] leaves a leaf as it is: it lacks a removed element, or a new one begins the next leaf.
fn stays_unchanged(leaf: Leaf<'_>, target: &Target<'_>, is_write: bool, limit: Limit) -> bool {
    if is_write {
        leaf.is_full(limit) && leaf.compare(leaf.len() - 1, target) == Ordering::Less
    } else {
        leaf.search(target).is_err()
    }
}

/// Changes an element of a leaf. Returns the new right sibling if the leaf was split.
fn change_leaf(
    leaf: &mut Arc<[u8]>,
    target: &Target<'_>,
    new: Option<&LeafRow<'_>>,
    limit: Limit,
) -> Option<Child> {
    let old = Leaf::new(leaf);
    let found = old.search(target);
    let Some(row) = new else {
        if let Ok(at) = found {
            Leaf::splice(leaf, at..at + 1, target, None);
        }
        return None;
    };
    let is_keyed = target.order.stores_keys();
    let range = match found {
        Ok(at) => at..at + 1,
        // An insertion at an end of a full leaf starts a new leaf, so that a growing list keeps its leaves full.
        Err(0) if old.is_full(limit) => {
            let right = std::mem::replace(leaf, single_leaf(target, row, is_keyed));
            return Some(right_sibling(leaf, right, target.order));
        }
        Err(at) if old.is_full(limit) && at == old.len() => {
            return Some(right_sibling(
                leaf,
                single_leaf(target, row, is_keyed),
                target.order,
            ));
        }
        Err(at) => at..at,
    };
    let size = Leaf::splice(leaf, range.clone(), target, new);
    let changed = Leaf::new(leaf);
    let len = changed.len();
    if len <= ROWS_MAX && (size <= limit.bytes(len) || len == 1) {
        return None;
    }
    let (left, right) = changed.split(range.start, target.order);
    *leaf = left;
    Some(right_sibling(leaf, right, target.order))
}

/// Makes a node of the right one of two adjacent leaves, with a lower bound that separates them.
fn right_sibling(left: &[u8], right: Arc<[u8]>, order: Order<'_>) -> Child {
    let (left, first) = (Leaf::new(left), Leaf::new(&right));
    let low = first.key(0, order);
    let is_same = left.key(left.len() - 1, order) == low;
    Child {
        low,
        low_name: is_same.then(|| order.separator(left.name(left.len() - 1), first.name(0))),
        ..Child::leaf(right)
    }
}
