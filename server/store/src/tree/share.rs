//! Begins a tree with the keys of another one. Tables never change, so both use the same files, by hard links.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use lsm_tree::{Slice, TableId};
use tandem_merge::PageId;

use super::files::Files;
use super::guide::Guide;
use super::list::Cursor;
use super::piece::Piece;
use super::row_key::{PAGE_HASH, RowKey};
use super::rows::Rows;
use super::version::{Run, Version};
use super::{Tree, TreeError};
use crate::disk::{Disk, RealDisk};

/// An empty file that tells the next start to keep the tree, although no manifest names it.
const REMNANT_FILE: &str = "REMNANT";

/// Iterates over the parts of a run with the rows of keys, without stubs, index and pages. Skips unreadable ones.
fn key_pieces(run: &Run) -> impl Iterator<Item = Piece> {
    let end = Slice::from(&PAGE_HASH.to_be_bytes()[..]);
    let pieces = run.pieces.iter();
    pieces.filter_map(move |piece| piece.below(&end).ok()?)
}

impl Tree {
    /// Returns the size of all rows, without the parts of shared tables that belong only to the other tree.
    pub(crate) fn row_bytes(&self) -> u64 {
        match self.files() {
            Some(files) => files.version().runs.iter().map(Run::bytes).sum(),
            None => self.disk_bytes(),
        }
    }

    /// Returns the size of the rows that [`share_keys_of`](Self::share_keys_of) would take from this tree.
    pub(crate) fn key_bytes(&self) -> u64 {
        let Some(files) = self.files() else {
            return self.disk_bytes();
        };
        let version = files.version();
        let pieces = version.runs.iter().flat_map(key_pieces);
        pieces.map(|piece| piece.bytes()).sum()
    }

    /// Fills an empty tree with the rows of the keys in `base`.
    ///
    /// A table that cannot be linked is left out, so rows may be missing or outdated. Only a [`Revision`](super::Revision)
    /// of all keys makes the tree usable.
    pub(crate) fn share_keys_of(&self, base: &Self) -> Result<(), TreeError> {
        assert!(self.is_empty(), "only a new tree shares tables");
        let rows = self.created()?;
        match (rows, base.rows.get()) {
            (Rows::Files { files, .. }, Some(Rows::Files { files: theirs, .. })) => {
                let linked = link_all(files, &theirs.version());
                linked.map_err(|error| self.error("register tables of", error.into()))?;
            }
            (Rows::Memory(tree), Some(Rows::Memory(theirs))) => {
                let pairs = theirs.range(..PAGE_HASH.to_be_bytes().to_vec()).into_iter();
                tree.ingest(
                    pairs
                        .map(|(key, state)| (key.to_vec(), Some(state)))
                        .collect(),
                );
            }
            _ => {}
        }
        let has_rows = rows.last_key().is_some();
        self.empty.store(!has_rows, Ordering::Release);
        self.shares_tables.store(has_rows, Ordering::Release);
        Ok(())
    }

    pub(crate) fn shares_tables(&self) -> bool {
        self.shares_tables.load(Ordering::Acquire)
    }

    /// Whether any large collection was written to the tree. Its pages cannot be shared.
    pub(crate) fn has_pages(&self) -> bool {
        let RowKey(first) = RowKey::of_page(PageId::MIN);
        let mut rows = self.rows_between(&first, &[u8::MAX; 16]);
        rows.next().is_some_and(|row| row.is_ok())
    }

    /// Marks the tree as the remnant of a full resync. Losing the mark only loses the progress of that resync.
    pub(crate) fn mark_as_remnant(&self) -> Result<(), TreeError> {
        self.created()?;
        if let Some(directory) = self.directory() {
            drop(RealDisk.create(&directory.join(REMNANT_FILE)));
        }
        Ok(())
    }

    /// Removes that mark. It is ignored on a tree that a manifest has named.
    pub(crate) fn unmark_as_remnant(&self) {
        if let Some(directory) = self.directory() {
            drop(RealDisk.remove(&directory.join(REMNANT_FILE)));
        }
    }

    /// Whether the tree has that mark. One in memory always does.
    pub(crate) fn is_remnant(&self) -> bool {
        self.directory()
            .is_none_or(|it| it.join(REMNANT_FILE).exists())
    }
}

fn link_all(files: &Files, base: &Version) -> io::Result<()> {
    let mut linked = BTreeMap::<TableId, Option<Arc<Guide>>>::new();
    let mut runs = Vec::new();
    for run in base.runs.iter().rev() {
        let pieces = key_pieces(run).filter_map(|piece| {
            let entry = linked.entry(piece.guide.table.id());
            let guide = entry
                .or_insert_with(|| files.link_table(&piece.guide).ok())
                .clone()?;
            Some(Piece { guide, ..piece })
        });
        runs.push(Run {
            id: files.new_run(),
            pieces: pieces.collect(),
            is_draining: false,
        });
    }
    runs.reverse();
    files.sync_table_names()?;
    files.commit(|_| Version::new(runs, Cursor::default()))
}
