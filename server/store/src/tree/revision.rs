//! Gives a tree new contents, and writes only the rows that differ from those that it has.
//!
//! ```text
//! it has     a=1   b=2   c=3
//! wanted     a=1   b=5         d=4
//! new run          b=5   c=✝   d=4
//! ```
//!
//! The result does not depend on what the tree had, so that can be outdated, incomplete or damaged. The roots of
//! large collections are left to [`OldRoots`]. A smaller collection keeps its pages if it is equal. Otherwise they are
//! removed in the run that replaces its root, so a revision can take several runs.

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::ops::ControlFlow;
use std::sync::Arc;

use lsm_tree::{Slice, TableId};
use tandem_merge::{PageId, is_paged};

use super::files::Files;
use super::guide::Guide;
use super::old_roots::{OldRoots, pages_of};
use super::scope::ReadScope;
use super::scrub::verify;
use super::share::page_tables;
use super::sink::Sink;
use super::states::States;
use super::version::Version;
use super::{Stored, Tree, TreeError};

type OldRows = Peekable<Box<dyn Iterator<Item = Result<Stored, TreeError>> + Send>>;

/// Number of replaced pages after which a run ends. Their numbers are sorted in memory.
const RUN_PAGES_MAX: usize = if cfg!(test) { 100 } else { 4 << 20 };
/// A crash loses all of a run with replaced pages, so it also ends at this fraction of the tree, or the least size.
const RUNS_PER_TREE: u64 = 16;
const RUN_BYTES_MIN: u64 = 256 << 20;

/// Takes all keys in order, range by range. Nothing else may change or compact the tree meanwhile.
pub(crate) struct Revision<'r> {
    tree: &'r Tree,
    /// The rows of the current range that were not passed yet.
    old: Option<OldRows>,
    /// The tables from before the revision that no range has reached.
    unverified: BTreeSet<TableId>,
    /// No range has pages, so each verifies a share of their tables.
    page_tables: Vec<Arc<Guide>>,
    roots: &'r mut OldRoots,
    /// `None` if no old collection is to be read.
    states: Option<States<'r>>,
    /// Whether a collection has kept its pages.
    keeps_pages: bool,
    /// The pages whose roots the current run replaces, and the size of its rows since the first of them.
    replaced: Vec<PageId>,
    run_bytes: usize,
}

impl<'r> Revision<'r> {
    /// Compares collections below `large_bytes` with their successors, if that is given.
    pub(crate) fn new(tree: &'r Tree, roots: &'r mut OldRoots, large_bytes: Option<usize>) -> Self {
        let version = tree.files().map_or_default(Files::version);
        Self {
            tree,
            old: None,
            unverified: version.tables().map(|it| it.table.id()).collect(),
            page_tables: page_tables(&version),
            roots,
            states: large_bytes.map(|large_bytes| States { tree, large_bytes }),
            keeps_pages: false,
            replaced: Vec::new(),
            run_bytes: 0,
        }
    }

    /// Begins the keys with a hash in `first..=last`, which directly follow the previous range.
    pub(crate) fn begin_range(&mut self, first: u64, last: u64) -> Result<(), TreeError> {
        assert!(self.old.is_none(), "the previous range has ended");
        self.drop_damaged_tables(first, last)?;
        self.old = Some(self.tree.scan(first, last).peekable());
        Ok(())
    }

    /// Verifies the tables that begin in a range. No earlier range depends on them, so a bad one can be left out.
    fn drop_damaged_tables(&mut self, first: u64, last: u64) -> Result<(), TreeError> {
        let Some(files) = self.tree.files() else {
            return Ok(());
        };
        let key_of = |hash: u64| Slice::from(&hash.to_be_bytes()[..]);
        let keys = key_of(first)..key_of(last.saturating_add(1));
        let version = files.version();
        let pieces = version.runs.iter().flat_map(|run| run.pieces_within(&keys));
        let of_pages = share_of_range(&self.page_tables, first, last);
        for guide in pieces.map(|piece| &piece.guide).chain(of_pages) {
            let table = &guide.table;
            let unpaced = &mut |_| ControlFlow::Continue(());
            if self.unverified.remove(&table.id()) && verify(table, unpaced).is_err() {
                self.roots.give_up_pages(self.tree)?;
                let dropped = files.commit(|current| without_table(current, table.id()));
                dropped.map_err(|error| self.tree.error("register tables of", error.into()))?;
            }
        }
        Ok(())
    }

    /// Takes the next key of the range.
    pub(crate) fn put(
        &mut self,
        sink: &mut Sink<'_>,
        hash: u64,
        key: &[u8],
        state: &[u8],
    ) -> Result<(), TreeError> {
        let is_reached = |row: &Result<Stored, TreeError>| match row {
            Ok(row) => (row.hash, row.key()) <= (hash, key),
            Err(_) => true,
        };
        while let Some(row) = self
            .old
            .as_mut()
            .expect("a range has begun")
            .next_if(is_reached)
        {
            let row = row?;
            if row.key() == key {
                return self.replace(sink, &row, Some(state));
            }
            self.replace(sink, &row, None)?;
        }
        self.write(sink, hash, key, Some(state))
    }

    /// Gives an old row its successor, or removes it for `None`.
    fn replace(
        &mut self,
        sink: &mut Sink<'_>,
        row: &Stored,
        successor: Option<&[u8]>,
    ) -> Result<(), TreeError> {
        let states = self
            .states
            .filter(|_| is_paged(row.state()) && self.roots.has_pages());
        let stays = match states.and_then(|states| states.of_row(row)) {
            Some(whole) if Some(&*whole) == successor => {
                self.keeps_pages = true;
                true
            }
            Some(_) => {
                let pages =
                    ReadScope::try_run(|scope| pages_of(scope, self.tree, row.hash, row.key()));
                self.replaced.extend(pages?);
                false
            }
            None => Some(row.state()) == successor || self.roots.postpone(row, successor),
        };
        if stays {
            sink.count += 1;
            return Ok(());
        }
        self.write(sink, row.hash, row.key(), successor)
    }

    fn write(
        &mut self,
        sink: &mut Sink<'_>,
        hash: u64,
        key: &[u8],
        state: Option<&[u8]>,
    ) -> Result<(), TreeError> {
        if !self.replaced.is_empty() {
            self.run_bytes += key.len() + state.map_or(0, <[u8]>::len);
        }
        sink.put(hash, key, state)
    }

    /// Removes the other keys of the range. The tables that are full by now survive a crash, unless they replace pages.
    pub(crate) fn end_range(&mut self, sink: &mut Sink<'_>) -> Result<(), TreeError> {
        for row in self.old.take().expect("a range has begun") {
            self.replace(sink, &row?, None)?;
        }
        self.roots.bound_memory(self.tree)?;
        if !self.roots.has_pages() {
            self.replaced.clear();
        }
        if self.replaced.is_empty() {
            sink.commit_full_tables()?;
        }
        Ok(())
    }

    /// Whether the tree has given up pages that a collection was to keep. Only another revision can mend that.
    pub(crate) fn has_lost_pages(&self) -> bool {
        self.keeps_pages && !self.roots.has_pages()
    }

    /// Whether the run should end before the next range.
    pub(crate) fn is_run_full(&self) -> bool {
        let bytes_max = RUN_BYTES_MIN.max(self.tree.disk_bytes() / RUNS_PER_TREE);
        self.replaced.len() >= RUN_PAGES_MAX || self.run_bytes as u64 >= bytes_max
    }

    /// Writes the last rows of a run.
    pub(crate) fn end_run(&mut self, sink: &mut Sink<'_>) -> Result<(), TreeError> {
        self.run_bytes = 0;
        self.replaced.sort_unstable();
        self.replaced
            .drain(..)
            .try_for_each(|page| sink.put_page(page, None))
    }
}

/// Spreads tables evenly over all hashes, and returns those in `first..=last`.
fn share_of_range(tables: &[Arc<Guide>], first: u64, last: u64) -> &[Arc<Guide>] {
    let index_at = |hash: u128| ((hash * tables.len() as u128) >> u64::BITS) as usize;
    &tables[index_at(u128::from(first))..index_at(u128::from(last) + 1)]
}

fn without_table(version: &Version, id: TableId) -> Version {
    let mut runs = version.runs.clone();
    for run in &mut runs {
        run.pieces.retain(|piece| piece.guide.table.id() != id);
    }
    Version::new(runs, version.cursor.clone())
}
