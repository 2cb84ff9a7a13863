//! The storage of a tree's rows: files of the LSM engine, or memory.

use super::fetched::Fetched;
use super::memory::MemoryTree;
use super::row_key::RowKey;
use crate::readers::Readers;
use lsm_tree::table::filter::standard_bloom::Builder;
use lsm_tree::{AbstractTree, AnyTree, Guard, SeqNo, SequenceNumberCounter, Slice};
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A result with an error of the engine.
pub(super) type Result<T> = std::result::Result<T, lsm_tree::Error>;

/// Searches a row by its key and the key's hash.
type Search = dyn Fn(&[u8], u64) -> Result<Option<Slice>> + Send + Sync;

/// One version of a tree.
pub(super) struct Version {
    search: Box<Search>,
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
        readers: Arc<Readers>,
    },
    Memory(MemoryTree),
}

/// Returns the current version. Its search skips the memtables, which stay empty because all rows are ingested as
/// sorted runs.
fn reader(tree: &AnyTree, visible: &SequenceNumberCounter) -> Arc<Version> {
    let (version, seqno) = (tree.current_version(), visible.get());
    let search: Box<Search> = Box::new(move |key, hash| {
        let runs = version.iter_levels().flat_map(|level| level.iter());
        for table in runs.filter_map(|run| run.get_for_key(key)) {
            if let Some(row) = table.get(key, seqno, hash)? {
                return Ok((!row.is_tombstone()).then_some(row.value));
            }
        }
        Ok(None)
    });
    let fetched = Fetched::default();
    Arc::new(Version { search, fetched })
}

impl Rows {
    pub(super) fn files(
        tree: AnyTree,
        visible: SequenceNumberCounter,
        readers: &Arc<Readers>,
    ) -> Self {
        let read = RwLock::new(reader(&tree, &visible));
        Self::Files {
            tree,
            visible,
            read,
            renewing: Mutex::default(),
            readers: Arc::clone(readers),
        }
    }

    /// Makes the result of an ingestion or compaction visible to lookups.
    pub(super) fn renew(&self) {
        if let Self::Files {
            tree,
            visible,
            read,
            renewing,
            ..
        } = self
        {
            let _one_at_a_time = renewing.lock();
            let new = reader(tree, visible);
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
                let row = (version.search)(key, hash)?;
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
