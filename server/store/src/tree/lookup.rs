//! The lookup of a row that a command or a record is about to need. It only fills the tree's caches.

use crate::hidden::Builder;
use lsm_tree::TableId;

use super::Tree;
use super::guide::{Arrived, Obstacle};
use super::row_key::RowKey;

/// A row, and a stub that makes it unnecessary.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Lookup {
    pub(crate) row: RowKey,
    pub(crate) stub: Option<RowKey>,
}

impl Lookup {
    /// Brings the stub or the row into the cache. Waits for the disk.
    pub(crate) fn run(&self, tree: &Tree) {
        if !self.stub.as_ref().is_some_and(|stub| tree.read_ahead(stub)) {
            tree.read_ahead(&self.row);
        }
    }

    /// Does the same without waiting. Each attempt begins again, so the tree may change between two.
    pub(crate) fn run_at_hand(&self, tree: &Tree, arrived: &[Arrived]) -> Result<(), Obstacle> {
        if let Some(stub) = &self.stub
            && tree.read_at_hand(stub, arrived)?
        {
            return Ok(());
        }
        tree.read_at_hand(&self.row, arrived).map(drop)
    }
}

impl Tree {
    /// Returns whether the row was found.
    fn read_at_hand(&self, RowKey(key): &RowKey, arrived: &[Arrived]) -> Result<bool, Obstacle> {
        let Some(files) = self.files() else {
            return Ok(false);
        };
        let version = files.version();
        let hash = Builder::get_hash(key);
        let found = version.search_at_hand(key, hash, arrived)?;
        let row = found.map(|found| found.value);
        version.fetched.put(hash, key, row.as_deref());
        Ok(row.is_some())
    }

    /// Whether the tables of all trees are much larger than the page cache.
    pub(crate) fn exceeds_page_cache(&self) -> bool {
        let files = self.files();
        files.is_some_and(|files| files.caches.is_page_cache_too_small())
    }

    /// Prepares a table for direct reads, if they are in use. May wait for the disk.
    pub(crate) fn open_direct(&self, table: TableId) {
        if let Some(files) = self.files()
            && files.caches.is_page_cache_bypassed()
            && let Some(guide) = files.version().table(table)
            && let Err(error) = guide.open_direct()
        {
            self.readers().note_refusal(&error);
        }
    }
}
