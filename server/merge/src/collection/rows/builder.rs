//! Builds a tree from sorted elements in linear time.

use super::{CHILDREN_MAX, Child, Rows};
use crate::collection::leaf::{Leaf, LeafBuilder, LeafRow, Limit};
use crate::collection::order::Order;
use crate::kind::{Kind, Sorting};
use std::sync::Arc;

/// Builds a tree from sorted elements.
#[derive(Debug, Default)]
pub(crate) struct RowsBuilder {
    leaf: LeafBuilder,
    leaves: Vec<Child>,
    /// Lower bound of the current leaf.
    low: u64,
    low_name: Option<Arc<[u8]>>,
    last: Option<u64>,
    /// The order, if it has shorter separators than whole names.
    order: Option<Order<'static>>,
}

impl RowsBuilder {
    pub(crate) fn by_score() -> Self {
        Self {
            order: Some(Order::Score),
            ..Self::default()
        }
    }

    /// Creates a builder for the order in which a collection of this type is stored.
    pub(crate) fn of(kind: Kind) -> Self {
        let order = match kind.sorting() {
            Sorting::Position => None,
            Sorting::Name => Some(Order::Name),
            Sorting::Hash => Some(Order::Hash),
        };
        Self {
            order,
            ..Self::default()
        }
    }

    /// Appends an element, which must sort after all others.
    pub(crate) fn push(&mut self, key: u64, row: &LeafRow<'_>) {
        // The first leaf may turn out to be the whole collection.
        let order = self.order.filter(|_| !self.leaves.is_empty());
        if self.leaf.is_full(order.map_or(Limit::Wide, Limit::of)) {
            self.close();
            self.low = key;
            self.low_name = (self.last == Some(key)).then(|| {
                let left = Leaf::new(self.leaves[self.leaves.len() - 1].node.bytes(None));
                match self.order {
                    Some(order) => order.separator(left.name(left.len() - 1), row.name),
                    None => row.name.into(),
                }
            });
        }
        self.leaf.push(key, row);
        self.last = Some(key);
    }

    fn close(&mut self) {
        // Equal keys, as in a list, do not help a search.
        let is_keyed = !self.leaf.has_one_key();
        self.leaves.push(Child {
            low: self.low,
            low_name: self.low_name.take(),
            ..Child::leaf(self.leaf.finish(is_keyed))
        });
    }

    pub(crate) fn finish(mut self) -> Rows {
        if self.leaves.is_empty() {
            if self.leaf.is_empty() {
                return Rows::default();
            }
            return Child::leaf(self.leaf.finish(false)).into();
        }
        self.close();
        build_root(self.leaves).into()
    }
}

/// Builds the inner nodes above one or more leaves, and returns the root.
pub(super) fn build_root(mut level: Vec<Child>) -> Child {
    loop {
        let mut children = level.into_iter();
        let next = std::iter::from_fn(|| {
            let some: Vec<Child> = children.by_ref().take(CHILDREN_MAX).collect();
            (!some.is_empty()).then(|| Child::inner(some))
        });
        level = next.collect();
        if level.len() == 1 {
            return level.remove(0);
        }
    }
}
