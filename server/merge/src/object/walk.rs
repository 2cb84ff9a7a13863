//! An iterator over the visible elements of a key.
//!
//! Its usual forms take a few words. An iterator that is composed of all cases takes kilobytes, which are copied whenever
//! it is passed on.

use crate::collection::leaf::Leaf;
use crate::collection::rows::{Places, Rows};
use std::borrow::Cow;
use std::ops::Range;

/// The name and the visible value of an element.
pub(crate) type Shown<'a> = (&'a [u8], Cow<'a, [u8]>);

/// Elements in the order in which they are stored.
pub(crate) enum Walk<'a> {
    /// The elements of a leaf with these indexes.
    Leaf(Leaf<'a>, Range<usize>),
    /// All elements of a tree.
    Tree(Places<'a>),
    /// Elements that have to be filtered or computed.
    Computed(Box<dyn Iterator<Item = Shown<'a>> + 'a>),
}

impl<'a> Walk<'a> {
    pub(crate) fn empty() -> Self {
        Self::of_leaf(Leaf::new(&[]))
    }

    pub(crate) fn of_leaf(leaf: Leaf<'a>) -> Self {
        Self::Leaf(leaf, 0..leaf.len())
    }

    pub(crate) fn of_tree(rows: &'a Rows) -> Self {
        Self::Tree(rows.walk(0..rows.len()))
    }
}

impl<'a> Iterator for Walk<'a> {
    type Item = Shown<'a>;

    #[inline]
    fn next(&mut self) -> Option<Shown<'a>> {
        let (leaf, index) = match self {
            Self::Leaf(leaf, indexes) => (*leaf, indexes.next()?),
            Self::Tree(places) => places.next()?,
            Self::Computed(elements) => return elements.next(),
        };
        let (name, value) = leaf.pair(index);
        Some((name, Cow::Borrowed(value)))
    }
}
