//! Begins a tree with the keys and pages of another one. Tables never change, so both use them, by hard links.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use lsm_tree::{Slice, TableId};

use super::files::Files;
use super::guide::Guide;
use super::list::Cursor;
use super::pages;
use super::piece::Piece;
use super::row_key::PAGE_HASH;
use super::rows::Rows;
use super::version::{Run, Version};
use super::{Tree, TreeError};
use crate::disk::{Disk, RealDisk};

/// An empty file that tells the next start to keep the tree, although no manifest names it.
const REMNANT_FILE: &str = "REMNANT";

/// Iterates over the parts of a run with keys and, if wanted, pages. Stubs and the index lie between the two.
fn shared_pieces(run: &Run, with_pages: bool) -> impl Iterator<Item = lsm_tree::Result<Piece>> {
    let keys_end = Slice::from(&PAGE_HASH.to_be_bytes()[..]);
    let first_page = pages::first_row();
    let of_keys = run.pieces.iter().map(move |it| it.below(&keys_end));
    let of_pages = run.pieces.iter().map(move |it| it.starting_at(&first_page));
    let of_pages = with_pages.then_some(of_pages).into_iter().flatten();
    of_keys.chain(of_pages).filter_map(Result::transpose)
}

/// Returns the table of each piece that has pages.
pub(super) fn page_tables(version: &Version) -> Vec<Arc<Guide>> {
    let first_page = pages::first_row();
    let pieces = version.runs.iter().flat_map(|run| &run.pieces);
    let with_pages = pieces.filter(|piece| piece.keys.end > first_page);
    with_pages.map(|piece| Arc::clone(&piece.guide)).collect()
}

/// Removes the pages from runs. Reads no table, so a trimmed piece keeps its estimated size.
fn trim_pages(runs: &mut [Run]) {
    let first_page = pages::first_row();
    for run in runs {
        run.pieces.retain(|piece| piece.keys.start < first_page);
        if let Some(last) = run.pieces.last_mut()
            && last.keys.end > first_page
        {
            last.keys.end = pages::first_row();
        }
    }
}

impl Tree {
    /// Returns the size of all rows, without the parts of shared tables that belong only to the other tree.
    pub(crate) fn row_bytes(&self) -> u64 {
        match self.files() {
            Some(files) => files.version().runs.iter().map(Run::bytes).sum(),
            None => self.disk_bytes(),
        }
    }

    /// Returns the size of the rows that [`share_rows_of`](Self::share_rows_of) would take from this tree.
    pub(crate) fn shareable_bytes(&self) -> u64 {
        let Some(files) = self.files() else {
            return self.disk_bytes();
        };
        let version = files.version();
        let with_pages = self.damage().is_none();
        let runs = version.runs.iter();
        let pieces = runs.flat_map(|run| shared_pieces(run, with_pages));
        pieces.flatten().map(|piece| piece.bytes()).sum()
    }

    /// Fills an empty tree with the rows of the keys in `base`, and with its pages if all tables can be shared.
    ///
    /// A table that cannot be linked is left out, so rows may be missing or outdated. Only a [`Revision`](super::Revision)
    /// of all keys makes the tree usable.
    pub(crate) fn share_rows_of(&self, base: &Self) -> Result<(), TreeError> {
        assert!(self.is_empty(), "only a new tree shares tables");
        let rows = self.created()?;
        let with_pages = base.damage().is_none();
        match (rows, base.rows.get()) {
            (Rows::Files { files, .. }, Some(Rows::Files { files: theirs, .. })) => {
                let linked = link_all(files, &theirs.version(), with_pages);
                linked.map_err(|error| self.error("register tables of", error.into()))?;
            }
            (Rows::Memory(tree), Some(Rows::Memory(theirs))) => {
                let keys_end = Slice::from(&PAGE_HASH.to_be_bytes()[..]);
                let first_page = pages::first_row();
                let pairs = theirs.range(..).into_iter();
                let pairs =
                    pairs.filter(|(key, _)| *key < keys_end || (with_pages && *key >= first_page));
                tree.ingest(
                    pairs
                        .map(|(key, state)| (key.to_vec(), Some(state)))
                        .collect(),
                );
            }
            _ => {}
        }
        self.note_shared(rows);
        Ok(())
    }

    /// Fills an empty tree with all rows of `base`, so that it can take its place. No run may be added to `base`
    /// meanwhile.
    pub(crate) fn share_all_of(&self, base: &Self) -> Result<(), TreeError> {
        assert!(self.is_empty(), "only a new tree shares tables");
        let rows = self.created()?;
        match (rows, base.rows.get()) {
            (Rows::Files { files, .. }, Some(Rows::Files { files: theirs, .. })) => {
                let linked = link_exactly(files, &theirs.version());
                linked.map_err(|error| self.error("register tables of", error))?;
            }
            (Rows::Memory(tree), Some(Rows::Memory(theirs))) => {
                let pairs = theirs.range(..).into_iter();
                tree.ingest(pairs.map(|(key, row)| (key.to_vec(), Some(row))).collect());
            }
            _ => {}
        }
        self.note_shared(rows);
        self.look_for_stubs(base.keeps_stubs());
        Ok(())
    }

    fn note_shared(&self, rows: &Rows) {
        let has_rows = rows.last_key().is_some();
        self.empty.store(!has_rows, Ordering::Release);
        self.shares_tables.store(has_rows, Ordering::Release);
    }

    pub(crate) fn shares_tables(&self) -> bool {
        self.shares_tables.load(Ordering::Acquire)
    }

    /// Whether the tree has rows of pages. If not, its roots may refer to those of another tree. Reads no table.
    pub(crate) fn has_pages(&self) -> bool {
        match self.rows.get() {
            None => false,
            Some(Rows::Files { files, .. }) => !page_tables(&files.version()).is_empty(),
            Some(Rows::Memory(tree)) => {
                tree.last_key().is_some_and(|key| key >= pages::first_row())
            }
        }
    }

    /// Removes all pages at once. Only for a tree that has no readers yet.
    pub(crate) fn drop_pages(&self) -> Result<(), TreeError> {
        match self.created()? {
            Rows::Files { files, .. } => {
                let dropped = files.commit(|version| {
                    let mut runs = version.runs.clone();
                    trim_pages(&mut runs);
                    Version::new(runs, version.cursor.clone())
                });
                dropped.map_err(|error| self.error("register tables of", error.into()))
            }
            Rows::Memory(tree) => {
                let pairs = tree.range(pages::first_row().to_vec()..).into_iter();
                tree.ingest(pairs.map(|(key, _)| (key.to_vec(), None)).collect());
                Ok(())
            }
        }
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

fn link_all(files: &Files, base: &Version, with_pages: bool) -> io::Result<()> {
    let mut linked = BTreeMap::<TableId, Option<Arc<Guide>>>::new();
    let mut link = |piece: Piece| {
        let entry = linked.entry(piece.guide.table.id());
        let guide = entry
            .or_insert_with(|| files.link_table(&piece.guide).ok())
            .clone()?;
        Some(Piece { guide, ..piece })
    };
    let mut runs = Vec::new();
    let mut is_complete = true;
    for run in base.runs.iter().rev() {
        let mut pieces = Vec::new();
        for piece in shared_pieces(run, with_pages) {
            match piece.ok().and_then(&mut link) {
                Some(piece) => pieces.push(piece),
                None => is_complete = false,
            }
        }
        runs.push(Run {
            id: files.new_run(),
            pieces,
            is_draining: false,
        });
    }
    runs.reverse();
    if !is_complete {
        trim_pages(&mut runs);
    }
    files.sync_table_names()?;
    files.commit(|_| Version::new(runs, Cursor::default()))
}

/// Gives a new tree the runs of `base`, and its progress in compaction.
fn link_exactly(files: &Files, base: &Version) -> lsm_tree::Result<()> {
    let mut guides = BTreeMap::new();
    for guide in base.tables() {
        guides.insert(guide.table.id(), files.link_or_copy_table(guide)?);
    }
    let mut runs = base.runs.clone();
    for run in runs.iter_mut().rev() {
        run.id = files.new_run();
        for piece in &mut run.pieces {
            piece.guide = Arc::clone(&guides[&piece.guide.table.id()]);
        }
    }
    files.sync_table_names()?;
    Ok(files.commit(|_| Version::new(runs, base.cursor.clone()))?)
}
