//! A tree on disk: the key's state has the root, and every other node is a page. A change rewrites one path.
//!
//! ```text
//! tree = 0 | root                         a leaf, an inner node (see `listing`), or no bytes for an empty tree
//!      | number of leaves | flat list     only read
//! ```

use super::branch::{BRANCH_BYTES, Subtree, cold_children};
use super::builder::build_root;
use super::listing::{Entry, INNER, Listing};
use super::{Branch, Child, Node, Rows, pick};
use crate::codec::{DecodeError, Reader, put_prefixed};
use crate::collection::leaf::Leaf;
use crate::collection::order::{Order, Target};
use crate::collection::pages::{Page, PageId, Pages};
use std::sync::Arc;

/// A node that has to be written.
#[derive(Debug)]
pub(crate) enum NewNode {
    Leaf {
        leaf: Arc<[u8]>,
        /// The leaf in its disk format, if that differs from its format in memory.
        converted: Option<Arc<[u8]>>,
    },
    /// An encoded [`Listing`].
    Inner(Box<[u8]>),
}

impl NewNode {
    /// Returns the content of its page.
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Leaf { leaf, converted } => Leaf::new(converted.as_ref().unwrap_or(leaf)).used(),
            Self::Inner(listing) => listing,
        }
    }
}

impl Rows {
    /// Whether there is more than one leaf.
    pub(crate) fn is_tree(&self) -> bool {
        matches!(self.root, Node::Inner(_))
    }

    /// Whether leaves are on disk.
    pub(crate) fn has_pages(&self) -> bool {
        self.pages.is_some() && self.is_tree()
    }

    /// Returns the number of levels above the leaves.
    pub(crate) fn height(&self) -> u8 {
        self.root.height()
    }

    /// Appends the largest subtrees that are entirely on disk.
    pub(crate) fn collect_subtrees(&self, out: &mut Vec<Subtree>) {
        self.root.collect_subtrees(out);
    }

    /// Appends the root. `write` allocates a page for each other node that is not on disk yet, children first.
    pub(crate) fn encode_root(&self, out: &mut Vec<u8>, write: &mut dyn FnMut(NewNode) -> PageId) {
        out.push(0);
        if let Node::Inner(children) = &self.root {
            put_prefixed(out, &write_children(children, write).encode());
        } else {
            let leaf = Leaf::new(self.root.bytes(None));
            put_prefixed(out, leaf.without_slots().as_deref().unwrap_or(leaf.used()));
        }
    }

    /// Reads what [`encode_root`](Self::encode_root) wrote, or a flat list.
    pub(crate) fn decode_root(
        reader: &mut Reader<'_>,
        pages: &Arc<Pages>,
    ) -> Result<Self, DecodeError> {
        let listing = match reader.varint("leaf count")? {
            0 => match reader.prefixed("root")? {
                [] => return Ok(Self::default()),
                root @ [INNER, ..] => Listing::decode(root)?,
                leaf if Leaf::is_sound(leaf) => return Ok(Child::leaf(leaf.into()).into()),
                _ => return Err(reader.error("leaf of a known form")),
            },
            count => Listing::decode_flat(reader, count)?,
        };
        Ok(Self {
            pages: Some(Arc::clone(pages)),
            ..build_root(cold_children(listing, pages)).into()
        })
    }

    /// Marks a node as written to a page, unless it has changed since. Its children must have been marked before.
    pub(crate) fn note_written(
        &mut self,
        new: &NewNode,
        page: PageId,
        order: Order<'_>,
        pages: &Arc<Pages>,
    ) {
        let growth = match new {
            NewNode::Leaf { leaf, .. } => self.root.note_leaf(leaf, page, order, pages),
            NewNode::Inner(listing) => self.root.note_inner(listing, page, order, pages),
        };
        if let Some(growth) = growth {
            self.bytes = self.bytes.wrapping_add_signed(growth);
            self.pages = Some(Arc::clone(pages));
        }
    }
}

/// Passes the nodes that are not on disk yet to `write`, and returns the listing of their parent.
fn write_children(children: &[Child], write: &mut dyn FnMut(NewNode) -> PageId) -> Listing {
    let mut entries = Vec::with_capacity(children.len());
    for child in children {
        let entry = |page, leaf_bytes| Entry {
            low: child.low,
            low_name: child.low_name.clone(),
            len: child.len,
            page,
            leaf_bytes,
        };
        entries.push(match &child.node {
            Node::Empty => continue,
            Node::Page(page) => entry(page.id, page.known_bytes()),
            Node::Branch(branch) => entry(branch.id, branch.leaf_bytes),
            Node::Leaf(leaf) => {
                let new = NewNode::Leaf {
                    leaf: Arc::clone(leaf),
                    converted: Leaf::new(leaf).without_slots(),
                };
                let bytes = new.bytes().len();
                entry(write(new), Some(bytes))
            }
            Node::Inner(below) => {
                let listing = write_children(below, write);
                let page = write(NewNode::Inner(listing.encode().into()));
                entry(page, listing.leaf_bytes())
            }
        });
    }
    Listing {
        height: children[0].node.height() + 1,
        entries,
    }
}

/// Whether a listing has exactly these children, with the same bounds.
fn is_listed(children: &[Child], listing: &Listing) -> bool {
    let is_same = |(child, entry): (&Child, &Entry)| {
        child.node.page() == Some(entry.page)
            && child.low == entry.low
            && child.low_name == entry.low_name
    };
    children.len() == listing.entries.len() && children.iter().zip(&listing.entries).all(is_same)
}

/// Returns the index of the child whose range contains the lower bound of an entry.
fn pick_bound(children: &[Child], entry: &Entry, order: Order<'_>) -> usize {
    let key = entry.low;
    if let Some(name) = &entry.low_name {
        return pick(children, &Target { order, key, name });
    }
    let begins_before =
        |child: &Child| child.low < key || (child.low == key && child.low_name.is_none());
    children.partition_point(begins_before).max(1) - 1
}

impl Node {
    fn page(&self) -> Option<PageId> {
        match self {
            Self::Page(page) => Some(page.id),
            Self::Branch(branch) => Some(branch.id),
            Self::Empty | Self::Leaf(_) | Self::Inner(_) => None,
        }
    }

    fn note_leaf(
        &mut self,
        leaf: &Arc<[u8]>,
        page: PageId,
        order: Order<'_>,
        pages: &Arc<Pages>,
    ) -> Option<isize> {
        let first = Leaf::new(leaf).row(0);
        let target = Target::new(order, first.name, first.value);
        let stored = |node: &Self| match node {
            Self::Leaf(own) if Arc::ptr_eq(own, leaf) => {
                Some(Self::Page(Page::written(page, leaf, pages)))
            }
            _ => None,
        };
        self.replace_on_path(&|children| pick(children, &target), &stored, 0)
    }

    fn note_inner(
        &mut self,
        listing: &[u8],
        page: PageId,
        order: Order<'_>,
        pages: &Arc<Pages>,
    ) -> Option<isize> {
        let listing = Listing::decode(listing).ok()?;
        let choose = |children: &[Child]| pick_bound(children, &listing.entries[0], order);
        let stored = |node: &Self| match node {
            Self::Inner(children) if is_listed(children, &listing) => {
                let branch = Branch::written(page, &listing, children, pages);
                Some(Self::Branch(Arc::new(branch)))
            }
            _ => None,
        };
        self.replace_on_path(&choose, &stored, BRANCH_BYTES)
    }

    /// Follows `choose` through the nodes that are not on disk, until `stored` returns a replacement, whose heap usage
    /// is `bytes`. Returns the growth of the subtree's heap usage, or `None` if nothing was replaced.
    fn replace_on_path(
        &mut self,
        choose: &dyn Fn(&[Child]) -> usize,
        stored: &dyn Fn(&Self) -> Option<Self>,
        bytes: usize,
    ) -> Option<isize> {
        let Self::Inner(children) = self else {
            return None;
        };
        let at = choose(children);
        let child = &mut Arc::make_mut(children)[at];
        let growth = match stored(&child.node) {
            Some(node) => {
                child.node = node;
                bytes.cast_signed() - child.bytes.cast_signed()
            }
            None => child.node.replace_on_path(choose, stored, bytes)?,
        };
        child.bytes = child.bytes.wrapping_add_signed(growth);
        Some(growth)
    }
}
