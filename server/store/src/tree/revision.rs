//! Gives a tree new contents, and writes only the rows that differ from those that it has.
//!
//! ```text
//! it has     a=1   b=2   c=3
//! wanted     a=1   b=5         d=4
//! new run          b=5   c=✝   d=4
//! ```
//!
//! The result does not depend on what the tree had, so that can be outdated, incomplete or damaged. The roots of
//! large collections are left to [`OldRoots`].

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::ops::ControlFlow;
use std::sync::Arc;

use lsm_tree::{Slice, TableId};

use super::files::Files;
use super::guide::Guide;
use super::old_roots::OldRoots;
use super::scrub::verify;
use super::share::page_tables;
use super::sink::Sink;
use super::version::Version;
use super::{Stored, Tree, TreeError};

type OldRows = Peekable<Box<dyn Iterator<Item = Result<Stored, TreeError>> + Send>>;

/// Takes all keys in order, range by range. Nothing else may change or compact the tree meanwhile.
pub(crate) struct Revision<'r, 't> {
    tree: &'r Tree,
    sink: &'r mut Sink<'t>,
    /// The rows of the current range that were not passed yet.
    old: Option<OldRows>,
    /// The tables from before the revision that no range has reached.
    unverified: BTreeSet<TableId>,
    /// No range has pages, so each verifies a share of their tables.
    page_tables: Vec<Arc<Guide>>,
    roots: &'r mut OldRoots,
}

impl<'r, 't> Revision<'r, 't> {
    pub(crate) fn new(tree: &'r Tree, sink: &'r mut Sink<'t>, roots: &'r mut OldRoots) -> Self {
        let version = tree.files().map(Files::version).unwrap_or_default();
        sink.compress();
        Self {
            tree,
            sink,
            old: None,
            unverified: version.tables().map(|it| it.table.id()).collect(),
            page_tables: page_tables(&version),
            roots,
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
    pub(crate) fn put(&mut self, hash: u64, key: &[u8], state: &[u8]) -> Result<(), TreeError> {
        let old = self.old.as_mut().expect("a range has begun");
        let is_reached = |row: &Result<Stored, TreeError>| match row {
            Ok(row) => (row.hash, row.key()) <= (hash, key),
            Err(_) => true,
        };
        while let Some(row) = old.next_if(is_reached).transpose()? {
            if row.key() != key {
                remove(self.sink, self.roots, &row)?;
            } else if row.state() == state || self.roots.postpone(&row, Some(state)) {
                self.sink.count += 1;
                return Ok(());
            }
        }
        self.sink.put(hash, key, Some(state))
    }

    /// Removes the other keys of the range. The tables that are full by now survive a crash.
    pub(crate) fn end_range(&mut self) -> Result<(), TreeError> {
        for row in self.old.take().expect("a range has begun") {
            remove(self.sink, self.roots, &row?)?;
        }
        self.roots.bound_memory(self.tree)?;
        self.sink.commit_full_tables()
    }
}

fn remove(sink: &mut Sink<'_>, roots: &mut OldRoots, row: &Stored) -> Result<(), TreeError> {
    if roots.postpone(row, None) {
        sink.count += 1;
        return Ok(());
    }
    sink.put(row.hash, row.key(), None::<Slice>)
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
