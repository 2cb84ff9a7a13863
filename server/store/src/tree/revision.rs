//! Gives a tree new contents, and writes only the rows that differ from those that it has.
//!
//! ```text
//! it has     a=1   b=2   c=3
//! wanted     a=1   b=5         d=4
//! new run          b=5   c=✝   d=4
//! ```
//!
//! The result does not depend on what the tree had, so that can be outdated, incomplete or damaged.

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::ops::ControlFlow;

use lsm_tree::{Slice, TableId};

use super::files::Files;
use super::scrub::verify;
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
}

impl<'r, 't> Revision<'r, 't> {
    pub(crate) fn new(tree: &'r Tree, sink: &'r mut Sink<'t>) -> Self {
        let version = tree.files().map(Files::version).unwrap_or_default();
        sink.compress();
        Self {
            tree,
            sink,
            old: None,
            unverified: version.tables().map(|it| it.table.id()).collect(),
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
        for piece in version.runs.iter().flat_map(|run| run.pieces_within(&keys)) {
            let table = &piece.guide.table;
            let unpaced = &mut |_| ControlFlow::Continue(());
            if self.unverified.remove(&table.id()) && verify(table, unpaced).is_err() {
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
                self.sink.put(row.hash, row.key(), None::<Slice>)?;
            } else if row.state() == state {
                self.sink.count += 1;
                return Ok(());
            }
        }
        self.sink.put(hash, key, Some(state))
    }

    /// Removes the other keys of the range. The tables that are full by now survive a crash.
    pub(crate) fn end_range(&mut self) -> Result<(), TreeError> {
        for row in self.old.take().expect("a range has begun") {
            let row = row?;
            self.sink.put(row.hash, row.key(), None::<Slice>)?;
        }
        self.sink.commit_full_tables()
    }
}

fn without_table(version: &Version, id: TableId) -> Version {
    let mut runs = version.runs.clone();
    for run in &mut runs {
        run.pieces.retain(|piece| piece.guide.table.id() != id);
    }
    Version::new(runs, version.cursor.clone())
}
