//! Fast path for pushes and pops of a list: follows the edge of the tree, with a single comparison. Changes to the
//! shape of the tree are left to [`Rows::change`].

use super::{Node, Rows};
use crate::collection::leaf::{Leaf, LeafRow, Pair};
use crate::collection::order::Target;
use crate::position::{self, Side};
use std::cmp::Ordering;
use std::sync::Arc;

impl Rows {
    /// Returns the first or the last element.
    #[inline]
    pub(crate) fn end(&self, side: Side) -> Option<Pair<'_>> {
        let outermost = |len: usize| match side {
            Side::Left => 0,
            Side::Right => len - 1,
        };
        let mut node = &self.root;
        while let Some(children) = node.children() {
            node = &children[outermost(children.len())].node;
        }
        let leaf = self.leaf(node);
        (leaf.len() > 0).then(|| leaf.pair(outermost(leaf.len())))
    }

    /// Adds an element beyond an end, or removes the one at an end. Returns false if the fast path does not apply.
    #[inline]
    pub(super) fn push_or_pop(&mut self, target: &Target<'_>, new: Option<&LeafRow<'_>>) -> bool {
        let sides = match position::pushed_at(target.name) {
            Side::Left => [Side::Left, Side::Right],
            Side::Right => [Side::Right, Side::Left],
        };
        sides.into_iter().any(|side| {
            let change = |leaf: &mut Arc<[u8]>| change_leaf(leaf, side, target, new);
            self.change_outermost(side, change)
        })
    }

    /// Lets `change` replace the leaf at an end, unless it is on disk or below a shared node. `change` returns the
    /// growth of the number of elements, or `None` if it has changed nothing. Returns whether it has.
    #[inline]
    pub(crate) fn change_outermost(
        &mut self,
        side: Side,
        change: impl FnOnce(&mut Arc<[u8]>) -> Option<isize>,
    ) -> bool {
        let sizes = (&mut self.len, &mut self.bytes);
        change_end(&mut self.root, sizes, side, change).is_some()
    }
}

/// Changes the outermost leaf of a subtree, and updates the subtree's length and size. Returns the growth of both.
fn change_end(
    node: &mut Node,
    (len, bytes): (&mut usize, &mut usize),
    side: Side,
    change: impl FnOnce(&mut Arc<[u8]>) -> Option<isize>,
) -> Option<(isize, isize)> {
    let growth = match node {
        Node::Inner(children) => {
            let children = Arc::get_mut(children)?;
            let child = match side {
                Side::Left => children.first_mut()?,
                Side::Right => children.last_mut()?,
            };
            let sizes = (&mut child.len, &mut child.bytes);
            change_end(&mut child.node, sizes, side, change)?
        }
        Node::Leaf(leaf) => {
            let before = leaf.len().cast_signed();
            let added = change(leaf)?;
            (added, leaf.len().cast_signed() - before)
        }
        Node::Empty | Node::Page(_) | Node::Branch(_) => return None,
    };
    *len = len.wrapping_add_signed(growth.0);
    *bytes = bytes.wrapping_add_signed(growth.1);
    Some(growth)
}

#[inline]
fn change_leaf(
    bytes: &mut Arc<[u8]>,
    side: Side,
    target: &Target<'_>,
    new: Option<&LeafRow<'_>>,
) -> Option<isize> {
    let leaf = Leaf::new(bytes);
    let last = leaf.len().checked_sub(1)?;
    let (end, beyond, inward) = match side {
        Side::Left => (0, 0, Ordering::Greater),
        Side::Right => (last, last + 1, Ordering::Less),
    };
    let range = match new {
        Some(row) if leaf.has_room_for(row) && leaf.compare(end, target) == inward => {
            beyond..beyond
        }
        None if last > 0 && leaf.name(end) == target.name => end..end + 1,
        _ => return None,
    };
    Leaf::splice(bytes, range, target, new);
    Some(if new.is_some() { 1 } else { -1 })
}
