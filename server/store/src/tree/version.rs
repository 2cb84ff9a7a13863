//! One version of a tree: its sorted runs, which never change. A reader holds the version that it uses.

use std::sync::Arc;

use lsm_tree::{Result, Slice};

use super::fetched::Fetched;
use super::guide::Guide;
use super::list::List;

/// Identifies a run while its tree is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RunId(pub(super) u64);

/// Tables in the order of their keys, without overlaps.
#[derive(Clone)]
pub(super) struct Run {
    pub(super) id: RunId,
    pub(super) tables: Vec<Arc<Guide>>,
}

impl Run {
    pub(super) fn bytes(&self) -> u64 {
        self.tables.iter().map(|table| table.bytes()).sum()
    }

    /// Returns the tables from the first one that may have this key or a higher one.
    pub(super) fn tables_from(&self, key: &[u8]) -> &[Arc<Guide>] {
        let first = (self.tables).partition_point(|table| **table.last_key() < *key);
        &self.tables[first..]
    }
}

/// The rows of a tree at one moment.
#[derive(Default)]
pub(super) struct Version {
    /// The newest run first. Its row for a key hides those of older runs.
    pub(super) runs: Vec<Run>,
    /// Estimated size of the rows that newer runs have replaced.
    pub(super) replaced_bytes: u64,
    pub(super) fetched: Fetched,
}

impl Version {
    pub(super) fn new(mut runs: Vec<Run>, replaced_bytes: u64) -> Self {
        runs.retain(|run| !run.tables.is_empty());
        Self {
            runs,
            replaced_bytes,
            fetched: Fetched::default(),
        }
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = &Arc<Guide>> {
        self.runs.iter().flat_map(|run| &run.tables)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.runs.iter().map(Run::bytes).sum()
    }

    /// Returns the highest key of any row, including tombstones.
    pub(super) fn last_key(&self) -> Option<Slice> {
        let tables = self.runs.iter().filter_map(|run| run.tables.last());
        tables.map(|table| table.last_key()).max().cloned()
    }

    /// Searches a row by its key, and the hash of that for the filters.
    pub(super) fn search(&self, key: &[u8], hash: u64) -> Result<Option<Slice>> {
        for run in &self.runs {
            if let Some(table) = run.tables_from(key).first()
                && **table.first_key() <= *key
                && let Some(row) = table.get(key, hash)?
            {
                return Ok((!row.is_tombstone()).then_some(row.value));
            }
        }
        Ok(None)
    }

    /// Returns the stored form.
    pub(super) fn list(&self) -> List {
        let entries = |run: &Run| run.tables.iter().map(|table| table.entry()).collect();
        List {
            runs: self.runs.iter().map(entries).collect(),
            replaced_bytes: Some(self.replaced_bytes),
        }
    }
}
