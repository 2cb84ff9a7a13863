//! The storage of a tree's rows: files of the LSM engine, or memory.

use super::fetched::Fetched;
use super::guide::Guide;
use super::memory::MemoryTree;
use super::row_key::RowKey;
use crate::readers::Readers;
use lsm_tree::table::filter::standard_bloom::Builder;
use lsm_tree::{
    AbstractTree, AnyTree, DescriptorTable, Guard, SeqNo, SequenceNumberCounter, Slice, Table,
};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A result with an error of the engine.
pub(super) type Result<T> = std::result::Result<T, lsm_tree::Error>;

/// One version of a tree.
pub(super) struct Version {
    /// The tables of each run in the order of their keys, the newest run first. The memtables stay empty, because all
    /// rows are ingested as sorted runs.
    runs: Vec<Vec<Arc<Guide>>>,
    fetched: Fetched,
}

/// Who looks up a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The caller needs it.
    Use,
    /// Another thread will need it soon.
    ReadAhead,
}

/// The rows of one tree.
pub(super) enum Rows {
    Files {
        tree: AnyTree,
        visible: SequenceNumberCounter,
        /// Reads the current version. The engine's own lookup blocks while the next version is synced, which commands
        /// must not wait for.
        read: RwLock<Arc<Version>>,
        /// Serialises replacements of `read`, so that an older version never replaces a newer one.
        renewing: Mutex<()>,
        descriptors: Arc<DescriptorTable>,
        readers: Arc<Readers>,
    },
    Memory(MemoryTree),
}

impl Version {
    /// Returns the current version, with the guides that an `older` one has for its tables.
    fn of(tree: &AnyTree, descriptors: &Arc<DescriptorTable>, older: Option<&Self>) -> Arc<Self> {
        let older = older
            .into_iter()
            .flat_map(|older| older.runs.iter().flatten());
        let known: BTreeMap<_, _> = older.map(|guide| (guide.table.id(), guide)).collect();
        let guide = |table: &Table| match known.get(&table.id()) {
            Some(guide) => Arc::clone(guide),
            None => Arc::new(Guide::new(
                table.clone(),
                (tree.id(), table.id()).into(),
                Arc::clone(descriptors),
            )),
        };
        let version = tree.current_version();
        let runs = version.iter_levels().flat_map(|level| level.iter());
        Arc::new(Self {
            runs: runs.map(|run| run.iter().map(guide).collect()).collect(),
            fetched: Fetched::default(),
        })
    }

    /// Searches a row by its key, and the hash of that for the filters.
    fn search(&self, key: &[u8], hash: u64) -> Result<Option<Slice>> {
        for run in &self.runs {
            let at = run.partition_point(|guide| **guide.table.metadata.key_range.max() < *key);
            if let Some(guide) = run
                .get(at)
                .filter(|guide| **guide.table.metadata.key_range.min() <= *key)
                && let Some(row) = guide.get(key, hash)?
            {
                return Ok((!row.is_tombstone()).then_some(row.value));
            }
        }
        Ok(None)
    }
}

impl Rows {
    pub(super) fn files(
        tree: AnyTree,
        visible: SequenceNumberCounter,
        descriptors: &Arc<DescriptorTable>,
        readers: &Arc<Readers>,
    ) -> Self {
        let read = RwLock::new(Version::of(&tree, descriptors, None));
        Self::Files {
            tree,
            visible,
            read,
            renewing: Mutex::default(),
            descriptors: Arc::clone(descriptors),
            readers: Arc::clone(readers),
        }
    }

    /// Makes the result of an ingestion or compaction visible to lookups.
    pub(super) fn renew(&self) {
        if let Self::Files {
            tree,
            descriptors,
            read,
            renewing,
            ..
        } = self
        {
            let _one_at_a_time = renewing.lock();
            let older = Arc::clone(&read.read());
            let new = Version::of(tree, descriptors, Some(&older));
            let old = std::mem::replace(&mut *read.write(), new);
            // Files that only the old version has are removed here.
            drop(old);
        }
    }

    pub(super) fn get(&self, RowKey(key): &RowKey, purpose: Purpose) -> Result<Option<Slice>> {
        match self {
            Self::Files { read, readers, .. } => {
                let (version, hash) = (Arc::clone(&read.read()), Builder::get_hash(key));
                if purpose == Purpose::Use
                    && let Some((_, row)) = version.fetched.take(hash, key)
                {
                    return Ok(row);
                }
                let begun = Instant::now();
                let row = version.search(key, hash)?;
                // The filters answer for a missing key. If that takes long, the cause is rarely the disk.
                readers.note(row.as_ref().map_or(Duration::ZERO, |_| begun.elapsed()));
                if purpose == Purpose::ReadAhead {
                    version.fetched.put(hash, key, row.as_deref());
                }
                Ok(row)
            }
            Self::Memory(tree) => Ok(tree.get(key)),
        }
    }

    pub(super) fn last_key(&self) -> Result<Option<Slice>> {
        match self {
            Self::Files { tree, .. } => {
                let last = tree.last_key_value(SeqNo::MAX, None);
                last.map(Guard::key).transpose()
            }
            Self::Memory(tree) => Ok(tree.last_key()),
        }
    }
}
