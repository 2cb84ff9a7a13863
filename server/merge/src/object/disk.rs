//! A large collection on disk. The key's state has the roots of its trees, and each other node is a separate page. A
//! change therefore rewrites only the path to its leaf, and memory need not hold all nodes.
//!
//! ```text
//! 3 | types | deadlines | number of collections | collection × number
//! ```
//! Unlike other states, this one is valid only within its LSM tree.

use super::encode::{decode_key, encode_key};
use super::table::{Table, Tree};
use super::{Form, Object, Repr};
use crate::codec::{DecodeError, Reader, put_varint};
use crate::collection::leaf::Leaf;
use crate::collection::order::{Order, Target};
use crate::collection::pages::{PageId, Pages};
use crate::collection::rows::{NewNode, Subtree};
use crate::effect::{CellId, Effect, Kind};
use crate::kind::Sorting;
use crate::origin::Origins;
use std::ops::Range;
use std::sync::Arc;

const PAGED: u8 = 3;
/// A collection whose changes are scattered is stored as pages from this fraction of the size of a large one on.
const SCATTERED_DIVISOR: usize = 16;
/// Memory per element from which its sort key and its share of a parent add little to its size on disk.
const COMPACT_BYTES_MIN: usize = 100;

/// A page that has to be written.
#[derive(Debug)]
pub struct NewPage {
    /// The page's name.
    pub id: PageId,
    node: NewNode,
    location: (Kind, Tree),
}

impl NewPage {
    /// Returns the content of the page.
    pub fn bytes(&self) -> &[u8] {
        self.node.bytes()
    }

    /// Whether a collection may still have this node.
    pub fn is_in_use(&self) -> bool {
        match &self.node {
            NewNode::Leaf { leaf, .. } => Arc::strong_count(leaf) > 1,
            NewNode::Inner(_) => true,
        }
    }
}

/// Whether the bytes of a page have the layout of a leaf.
pub fn is_leaf(bytes: &[u8]) -> bool {
    Leaf::is_sound(bytes)
}

/// Whether a state in a tree refers to the pages of a large collection.
pub fn is_paged(state: &[u8]) -> bool {
    state.first() == Some(&PAGED)
}

impl Object {
    /// Decodes a state from an LSM tree. `pages` must belong to the same tree.
    pub fn load(key: &[u8], state: &[u8], pages: &Arc<Pages>) -> Result<Self, DecodeError> {
        if !is_paged(state) {
            return Self::decode(key, state, &Some);
        }
        let mut reader = Reader::new(&state[1..]);
        let mut general = decode_key(key, &mut reader, &Some)?;
        for _ in 0..reader.varint("collection count")? {
            general
                .tables
                .push(Table::decode_roots(&mut reader, pages)?);
        }
        if reader.is_empty() {
            Ok(Self::from_general(general))
        } else {
            Err(reader.error("end of object"))
        }
    }

    /// Whether any of its leaves may be on disk.
    pub fn has_pages(&self) -> bool {
        matches!(&self.0, Repr::General(general) if general.tables.iter().any(Table::has_pages))
    }

    /// Whether a checkpoint stores the object as pages. That lasts while it has several leaves. It begins when the
    /// object [is large](Self::is_large), and earlier for a hash, set or sorted set. Unless the volume `has_room`, it
    /// begins early only where pages take little more space than one row.
    pub fn is_stored_as_pages(&self, large_bytes: usize, has_room: bool) -> bool {
        let Repr::General(general) = &self.0 else {
            return false;
        };
        // The pages of a sorted set have each member twice.
        let is_compact = |table: &Table| {
            table.kind != Kind::Zset && table.heap_bytes() >= COMPACT_BYTES_MIN * table.len()
        };
        let begins_early = |table: &Table| {
            table.kind.sorting() == Sorting::Hash && (has_room || is_compact(table))
        };
        let bytes_min = if general.tables.iter().any(begins_early) {
            large_bytes / SCATTERED_DIVISOR
        } else {
            large_bytes
        };
        self.has_pages() || self.is_large(bytes_min)
    }

    /// Whether the object is a collection of several leaves and at least `bytes_min`, in memory or on disk. Reads no page.
    pub fn is_large(&self, bytes_min: usize) -> bool {
        let Repr::General(general) = &self.0 else {
            return false;
        };
        // A string is always read as a whole.
        let has_leaves = |table: &Table| table.kind != Kind::String && table.shown().is_tree();
        (general.tables.iter().any(has_leaves) || self.has_pages())
            && (general.heap_bytes() >= bytes_min || self.whole_bytes() >= bytes_min)
    }

    /// Returns the heap usage with all leaves loaded, or `usize::MAX` if that takes a read. Visits the inner nodes that
    /// are not on disk, so it is meant for an object that is not [large](Self::is_large).
    pub fn whole_bytes(&self) -> usize {
        let Repr::General(general) = &self.0 else {
            return self.heap_bytes();
        };
        let stored: Option<usize> = general.tables.iter().map(Table::stored_bytes).sum();
        stored.map_or(usize::MAX, |bytes| bytes + general.heap_bytes())
    }

    /// Whether the object has thousands of pages. [`heap_bytes`](Self::heap_bytes) omits those that are cached.
    #[inline]
    pub fn has_many_pages(&self) -> bool {
        let Repr::General(general) = &self.0 else {
            return false;
        };
        let mut trees = general.tables.iter().map(Table::shown);
        trees.any(|rows| rows.has_pages() && rows.height() > 2)
    }

    /// Estimates the bytes that an effect copies because a checkpoint shares its leaves. Lists and streams do not
    /// count: they are mostly changed at their ends.
    pub fn copied_bytes(&self, effect: &Effect<'_>) -> usize {
        let (Effect::Put {
            cell: CellId::Element(kind, name),
            ..
        }
        | Effect::Remove {
            cell: CellId::Element(kind, name),
            ..
        }
        | Effect::Add {
            kind,
            element: name,
            ..
        }) = *effect
        else {
            return 0;
        };
        let (trees, order) = match kind {
            Kind::Hash | Kind::Set => (1, Order::Hash),
            Kind::Zset => (2, Order::Hash),
            Kind::Json | Kind::Bloom => (1, Order::Name),
            _ => return 0,
        };
        let shared = |table: &Table| table.shown().shared_bytes(&Target::new(order, name, &[]));
        trees * self.table(kind).map_or(0, shared)
    }

    /// Appends the state of a large object for its LSM tree. Returns the pages that have to be written with it, under
    /// the ids that `new_page` allocates.
    pub fn encode_paged(
        &self,
        out: &mut Vec<u8>,
        new_page: &mut dyn FnMut() -> PageId,
    ) -> Vec<NewPage> {
        let mut pages = Vec::new();
        let Repr::General(general) = &self.0 else {
            self.encode(out);
            return pages;
        };
        out.push(PAGED);
        encode_key(general, out);
        put_varint(out, general.tables.len() as u64);
        for table in &general.tables {
            table.encode_roots(out, &mut |tree, node| {
                let id = new_page();
                pages.push(NewPage {
                    id,
                    node,
                    location: (table.kind, tree),
                });
                id
            });
        }
        pages
    }

    /// Returns the largest subtrees that are entirely on disk. Together they have all pages of the object. Reads none.
    pub fn subtrees(&self) -> Vec<Subtree> {
        let mut subtrees = Vec::new();
        if let Repr::General(general) = &self.0 {
            for table in &general.tables {
                table.collect_subtrees(&mut subtrees);
            }
        }
        subtrees
    }

    /// Returns the ids of all pages of the object, in no particular order. Reads all its inner pages.
    pub fn pages(&self) -> Vec<PageId> {
        let mut pages = Vec::new();
        let mut pending = self.subtrees();
        while let Some(subtree) = pending.pop() {
            pages.push(subtree.id);
            pending.append(&mut subtree.read_children());
        }
        pages
    }

    /// Marks a node as written, so that it can be unloaded, unless it has changed since. The calls must follow the order
    /// of [`encode_paged`](Self::encode_paged). `pages` must belong to the LSM tree that has the page.
    pub fn note_written(&mut self, new: &NewPage, pages: &Arc<Pages>, origins: &Origins) {
        let (kind, tree) = new.location;
        if let Repr::General(general) = &mut self.0
            && let Some(table) = general.tables.iter_mut().find(|table| table.kind == kind)
        {
            table.note_written(tree, &new.node, new.id, pages, origins);
        }
    }

    /// Loads all leaves into memory, before their LSM tree is dropped.
    pub fn detach(&mut self) {
        if let Repr::General(general) = &mut self.0 {
            general.tables.iter_mut().for_each(Table::detach);
        }
    }

    /// Unloads leaves with elements of this range that are on disk, unless they were used since the last call.
    /// Returns the bytes that this frees.
    pub fn cool(&mut self, range: &Range<usize>) -> usize {
        match &mut self.0 {
            Repr::General(general) => general.tables.iter_mut().map(|one| one.cool(range)).sum(),
            Repr::Inline(_) => 0,
        }
    }

    /// Returns the number of elements, visible or not, of the object's largest collection.
    pub fn element_bound(&self) -> usize {
        match self.form() {
            Form::Packed(_) | Form::Counted(_) => 1,
            Form::Small(small) => small.leaf().len(),
            Form::General(general) => general.tables.iter().map(Table::len).max().unwrap_or(0),
        }
    }
}
