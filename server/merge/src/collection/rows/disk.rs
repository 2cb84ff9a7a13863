//! A tree on disk: each leaf is a page, and the key's state lists the pages.
//!
//! ```text
//! tree = 0 | the only leaf                  without bytes for an empty tree
//!      | number of leaves | leaf × number
//! leaf = distance to the previous low key | 0, or the low name's length + 1 and the name | elements | page
//! ```

use super::builder::build_root;
use super::{Child, Node, Rows, pick};
use crate::codec::{DecodeError, Reader, put_prefixed, put_varint};
use crate::collection::leaf::Leaf;
use crate::collection::order::Target;
use crate::collection::pages::{Page, PageId, Pages};
use std::ops::Range;
use std::sync::Arc;

impl Rows {
    /// Whether there is more than one leaf.
    pub(crate) fn is_tree(&self) -> bool {
        matches!(self.root, Node::Inner(_))
    }

    /// Whether leaves are on disk.
    pub(crate) fn has_pages(&self) -> bool {
        self.pages.is_some() && self.is_tree()
    }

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

    /// Calls `each` with the pages of its leaves.
    pub(crate) fn for_each_page(&self, each: &mut dyn FnMut(PageId)) {
        self.root.for_each_leaf(&mut |child| {
            if let Node::Page(page) = &child.node {
                each(page.id);
            }
        });
    }

    /// Counts the bytes of memory with all leaves loaded. One call reads a bounded number of the leaves whose size is not
    /// known yet, and estimates the others. It begins with those that have the fewest elements, which can have any size.
    pub(crate) fn loaded_bytes(&self) -> usize {
        const READS_MAX: usize = 256;
        let Some(pages) = &self.pages else {
            return self.heap_bytes();
        };
        let (mut bytes, mut unknown) = (self.heap_bytes(), Vec::new());
        self.root.for_each_leaf(&mut |child| {
            if let Node::Page(page) = &child.node {
                match page.known_bytes() {
                    Some(known) => bytes += known,
                    None => unknown.push((child.len, page)),
                }
            }
        });
        unknown.sort_by_key(|(elements, _)| *elements);
        let size = |(_, page): &(usize, &Page)| page.peek(pages).map_or(0, |leaf| leaf.len());
        let mut sizes: Vec<usize> = unknown.iter().take(READS_MAX).map(size).collect();
        sizes.sort_unstable();
        let median = sizes.get(sizes.len() / 2).copied().unwrap_or(0);
        bytes + sizes.iter().sum::<usize>() + median * (unknown.len() - sizes.len())
    }

    /// Appends the list of leaves. `write` allocates a page for each leaf that is not on disk yet.
    pub(crate) fn encode_leaves(
        &self,
        out: &mut Vec<u8>,
        write: &mut dyn FnMut(&Arc<[u8]>) -> PageId,
    ) {
        let (mut count, mut list, mut before) = (0, Vec::new(), 0);
        self.root.for_each_leaf(&mut |child| {
            let page = match &child.node {
                Node::Leaf(leaf) => write(leaf),
                Node::Page(page) => page.id,
                Node::Empty | Node::Inner(_) => return,
            };
            count += 1;
            put_varint(&mut list, child.low.wrapping_sub(before));
            before = child.low;
            match &child.low_name {
                Some(name) => {
                    put_varint(&mut list, name.len() as u64 + 1);
                    list.extend_from_slice(name);
                }
                None => list.push(0),
            }
            put_varint(&mut list, child.len as u64);
            put_varint(&mut list, page.get());
        });
        put_varint(out, count);
        if count == 0 {
            let leaf = Leaf::new(self.root.bytes(None));
            put_prefixed(out, leaf.without_slots().as_deref().unwrap_or(leaf.used()));
        }
        out.append(&mut list);
    }

    /// Reads what [`encode_leaves`](Self::encode_leaves) wrote.
    pub(crate) fn decode_leaves(
        reader: &mut Reader<'_>,
        pages: &Arc<Pages>,
    ) -> Result<Self, DecodeError> {
        let count = reader.varint("leaf count")?;
        if count == 0 {
            let leaf = reader.prefixed("leaf")?;
            return match leaf {
                [] => Ok(Self::default()),
                leaf if Leaf::is_sound(leaf) => Ok(Child::leaf(leaf.into()).into()),
                _ => Err(reader.error("leaf of a known form")),
            };
        }
        let (mut leaves, mut low) = (Vec::new(), 0_u64);
        for _ in 0..count {
            low = low.wrapping_add(reader.varint("low key")?);
            let name = reader.varint("low name")?;
            let low_name = match name.checked_sub(1) {
                Some(length) => Some(reader.bytes(length as usize, "low name")?.into()),
                None => None,
            };
            let len = reader.varint32("element count")? as usize;
            let page = PageId::new(reader.varint("page")?);
            let page = page.ok_or(reader.error("page above zero"))?;
            leaves.push(Child {
                low,
                low_name,
                len,
                bytes: 0,
                node: Node::Page(Page::cold(page)),
            });
        }
        Ok(Self {
            pages: Some(Arc::clone(pages)),
            ..build_root(leaves).into()
        })
    }

    /// Marks a leaf as written to a page, unless it has changed since. `target` locates its first element.
    pub(crate) fn note_written(
        &mut self,
        target: &Target<'_>,
        leaf: &Arc<[u8]>,
        page: PageId,
        pages: &Arc<Pages>,
    ) {
        let settled = self.root.note_written(target, &mut |node| match node {
            Node::Leaf(own) if Arc::ptr_eq(own, leaf) => {
                *node = Node::Page(Page::written(page, leaf, pages));
                super::SHARED_BYTES + leaf.len()
            }
            _ => 0,
        });
        if settled > 0 {
            self.bytes -= settled;
            self.pages.get_or_insert_with(|| Arc::clone(pages));
        }
    }

    /// Unloads leaves with elements of this range that are on disk, unless they were used since the last call.
    /// Returns the bytes that this frees.
    pub(crate) fn cool(&mut self, range: Range<usize>) -> usize {
        self.root.cool(range)
    }
}

impl Node {
    /// Calls `each` with all leaves below an inner node.
    fn for_each_leaf<'n>(&'n self, each: &mut dyn FnMut(&'n Child)) {
        if let Self::Inner(children) = self {
            for child in &**children {
                match &child.node {
                    below @ Self::Inner(_) => below.for_each_leaf(each),
                    _ => each(child),
                }
            }
        }
    }

    /// Calls `change` on the target's leaf. Returns the number of bytes by which the subtree's heap usage has shrunk.
    fn note_written(
        &mut self,
        target: &Target<'_>,
        change: &mut dyn FnMut(&mut Self) -> usize,
    ) -> usize {
        let Self::Inner(children) = self else {
            return 0;
        };
        let at = pick(children, target);
        let child = &mut Arc::make_mut(children)[at];
        let settled = match &mut child.node {
            below @ Self::Inner(_) => below.note_written(target, change),
            leaf => change(leaf),
        };
        child.bytes -= settled;
        settled
    }

    fn cool(&mut self, range: Range<usize>) -> usize {
        let Self::Inner(children) = self else {
            return 0;
        };
        // Unloading from a node that is shared with a copy would free nothing.
        let Some(children) = Arc::get_mut(children) else {
            return 0;
        };
        let (mut first, mut freed) = (0, 0);
        for child in children {
            let end = first + child.len;
            if first < range.end && range.start < end {
                freed += match &mut child.node {
                    Self::Page(page) => page.cool(),
                    below => below.cool(range.start.saturating_sub(first)..range.end - first),
                };
            }
            first = end;
        }
        freed
    }
}
