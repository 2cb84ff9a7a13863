//! A large collection on disk: its summary, and the roots of its trees.

use super::part::shown_value;
use super::{CounterCounts, Latest, Table, TableBuilder, is_before};
use crate::codec::{DecodeError, Reader, put_varint};
use crate::collection::leaf::LeafRow;
use crate::collection::order::Order;
use crate::collection::pages::{PageId, Pages};
use crate::collection::rows::{NewNode, Redot, Rows, Subtree};
use crate::context::Context;
use crate::effect::Kind;
use crate::hidden::Hidden;
use crate::origin::{OriginSet, Origins};
use crate::position::Side;
use std::ops::Range;
use std::sync::Arc;

/// Flag in the type byte: a [`Redot`] follows.
const HAS_REDOT: u8 = 0x80;
/// Flag in the type byte: [`Latest`] follows.
const HAS_LATEST: u8 = 0x40;

/// One of the trees of a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tree {
    /// The visible elements.
    Shown,
    /// The elements that have only dead contributions.
    Unseen,
    /// The members of a sorted set by score.
    Scores,
}

impl Table {
    fn trees(&self) -> impl Iterator<Item = &Rows> {
        let others = self.unseen.iter().chain(self.by_score.get());
        others.map(|rows| &**rows).chain([&self.shown])
    }

    /// Whether any of its leaves may be on disk.
    pub(crate) fn has_pages(&self) -> bool {
        self.trees().any(Rows::has_pages)
    }

    /// Estimates the bytes of memory that it would take with all leaves loaded.
    pub(crate) fn loaded_bytes(&self) -> usize {
        self.trees().map(Rows::loaded_bytes).sum()
    }

    /// Returns the size of its leaves on disk, if it is known without a read.
    pub(crate) fn stored_bytes(&self) -> Option<usize> {
        let trees = self.trees().filter(|rows| rows.has_pages());
        trees.map(Rows::stored_bytes).sum()
    }

    /// Appends the largest subtrees that are entirely on disk.
    pub(crate) fn collect_subtrees(&self, out: &mut Vec<Subtree>) {
        for rows in self.trees() {
            rows.collect_subtrees(out);
        }
    }

    /// Appends the summary and the roots. `write` allocates a page for each other node that is not on disk yet.
    pub(crate) fn encode_roots(
        &self,
        out: &mut Vec<u8>,
        write: &mut dyn FnMut(Tree, NewNode) -> PageId,
    ) {
        let found = (!self.shown.is_tree()).then(|| Latest::of(&self.shown));
        let (redot, latest) = (
            self.shown.redot(),
            found.as_ref().or(self.latest.as_deref()),
        );
        out.push(
            self.kind as u8 | redot.map_or(0, |_| HAS_REDOT) | latest.map_or(0, |_| HAS_LATEST),
        );
        if let Some(redot) = redot {
            redot.encode(out);
        }
        if let Some(latest) = latest {
            latest.encode(out);
        }
        put_varint(out, u64::from(self.counters.counted));
        put_varint(out, u64::from(self.counters.dead));
        put_varint(out, self.newest);
        put_varint(out, self.contributors.0);
        let mut list = |rows: &Rows, tree| {
            rows.encode_root(out, &mut |node| write(tree, node));
        };
        list(&self.shown, Tree::Shown);
        match &self.unseen {
            Some(unseen) => list(unseen, Tree::Unseen),
            None => list(&Rows::default(), Tree::Unseen),
        }
        if self.kind == Kind::Zset {
            list(self.by_score(), Tree::Scores);
        }
    }

    /// Reads what [`encode_roots`](Self::encode_roots) wrote.
    pub(crate) fn decode_roots(
        reader: &mut Reader<'_>,
        pages: &Arc<Pages>,
    ) -> Result<Self, DecodeError> {
        let tag = reader.byte("kind")?;
        let kind = Kind::from_u8(tag & !(HAS_REDOT | HAS_LATEST)).ok_or(reader.error("kind"))?;
        let redot = (tag & HAS_REDOT != 0).then(|| Redot::decode(reader));
        let redot = redot.transpose()?;
        let latest = (tag & HAS_LATEST != 0).then(|| Latest::decode(reader).map(Box::new));
        let latest = latest.transpose()?;
        let counters = CounterCounts {
            counted: reader.varint32("counted elements")?,
            dead: reader.varint32("dead elements")?,
        };
        let newest = reader.varint("newest stamp")?;
        let contributors = OriginSet(reader.varint("contributors")?);
        let mut shown = Rows::decode_root(reader, pages)?;
        if let Some(redot) = redot {
            shown.set_redot(redot);
        }
        let unseen = Rows::decode_root(reader, pages)?;
        let mut table = Self {
            shown,
            unseen: (!unseen.is_empty()).then(|| Box::new(unseen)),
            counters,
            newest,
            contributors,
            latest,
            ..Self::new(kind)
        };
        if kind == Kind::Zset {
            table.by_score = Box::new(Rows::decode_root(reader, pages)?).into();
        }
        Ok(table)
    }

    /// Calls `each` with the elements in order, visible or not, until it returns false. Does not cache the pages of
    /// visible elements.
    pub(crate) fn visit(&self, each: &mut dyn FnMut(LeafRow<'_>) -> bool) {
        let unseen = self.unseen.iter().flat_map(|rows| rows.iter());
        let mut unseen = unseen.peekable();
        let mut goes_on = true;
        self.shown.visit(0..usize::MAX, Side::Left, &mut |row| {
            while goes_on
                && let Some(other) = unseen.next_if(|other| is_before(self.kind, other, &row))
            {
                goes_on = each(other);
            }
            goes_on = goes_on && each(row);
            goes_on
        });
        if goes_on {
            unseen.all(each);
        }
    }

    /// Brings all leaves into memory.
    pub(crate) fn detach(&mut self) {
        if self.has_pages() {
            let mut all = TableBuilder::new(self.kind);
            self.visit(&mut |row| {
                all.push(row.name, &row.cell(), shown_value(&row));
                true
            });
            *self = all.finish();
        }
    }

    /// Removes the content that the context covers and that is stamped up to `upto`, without rewriting other leaves.
    /// Returns false, and changes nothing, if that affects too many elements.
    pub(super) fn remove_few(
        &mut self,
        context: Context<'_>,
        which: &Hidden,
        origins: &Origins,
    ) -> bool {
        /// At most one in this many elements may be affected.
        const FEW_PART: usize = 8;
        let (mut names, few) = (Vec::new(), self.len() / FEW_PART);
        self.visit(&mut |row| {
            let mut cell = row.cell();
            let before = (cell.dots.len(), cell.counts.len());
            cell.remove(context, which);
            if before != (cell.dots.len(), cell.counts.len()) {
                names.push(row.name.to_vec());
            }
            names.len() <= few
        });
        if names.len() > few {
            return false;
        }
        for name in &names {
            self.change(name, origins, |cell| cell.remove(context, which));
        }
        true
    }

    fn tree(&mut self, tree: Tree) -> Option<&mut Rows> {
        match tree {
            Tree::Shown => Some(&mut self.shown),
            Tree::Unseen => self.unseen.as_deref_mut(),
            Tree::Scores => self.by_score.get_mut().map(|rows| &mut **rows),
        }
    }

    /// Notes that a node was written to a page, unless it has changed since.
    pub(crate) fn note_written(
        &mut self,
        tree: Tree,
        node: &NewNode,
        page: PageId,
        pages: &Arc<Pages>,
        origins: &Origins,
    ) {
        let order = match tree {
            Tree::Scores => Order::Score,
            Tree::Shown | Tree::Unseen => Order::of(self.kind, origins),
        };
        if let Some(rows) = self.tree(tree) {
            rows.note_written(node, page, order, pages);
        }
    }

    /// Unloads leaves in this range of each tree that are on disk, unless they were used since the last call. Returns
    /// the bytes that this frees.
    pub(crate) fn cool(&mut self, range: &Range<usize>) -> usize {
        let trees = [Tree::Shown, Tree::Unseen, Tree::Scores];
        let freed = trees.map(|tree| self.tree(tree).map_or(0, |rows| rows.cool(range.clone())));
        freed.iter().sum()
    }
}
