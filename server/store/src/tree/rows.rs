//! The storage of a tree's rows: files, or memory.

use super::files::Files;
use super::guide::Unread;
use super::memory::MemoryTree;
use super::newest_rows::NewestRows;
use super::read_around::read_around;
use super::row_key::{RowKey, is_stub};
use crate::hidden::Builder;
use crate::readers::Readers;
use lsm_tree::Slice;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Duration of a lookup that has probably waited for the disk.
const DISK_TIME: Duration = Duration::from_micros(200);

/// A result with an error of lsm-tree.
pub(super) type Result<T> = std::result::Result<T, lsm_tree::Error>;

/// The keys and values of rows, in order. A tombstone has no value.
pub(super) type Pairs = Box<dyn Iterator<Item = Result<(Slice, Option<Slice>)>> + Send>;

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
    Files { files: Files, readers: Arc<Readers> },
    Memory(MemoryTree),
}

impl Rows {
    pub(super) fn get(&self, RowKey(key): &RowKey, purpose: Purpose) -> Result<Option<Slice>> {
        match self {
            Self::Files { files, readers } => {
                let version = files.version();
                let hash = Builder::get_hash(key);
                if purpose == Purpose::Use
                    && let Some((_, row)) = version.fetched.take(hash, key)
                {
                    return Ok(row);
                }
                let begun = Instant::now();
                let found = match purpose {
                    Purpose::Use => version.search(key, hash)?,
                    Purpose::ReadAhead => match version.search_ahead(key, hash) {
                        Ok(found) => found,
                        Err(Unread::Large) => return Ok(None),
                        Err(Unread::Failed(error)) => return Err(error),
                    },
                };
                // The filters answer for a missing key. If that takes long, the cause is rarely the disk.
                let took = found.as_ref().map_or(Duration::ZERO, |_| begun.elapsed());
                readers.note(took);
                if let Some(found) = &found
                    && took >= DISK_TIME
                    && is_stub(key)
                {
                    // This only saves later reads, which report their own errors.
                    drop(read_around(files, &version, found.table, key));
                }
                let row = found.map(|found| found.value);
                if purpose == Purpose::ReadAhead {
                    version.fetched.put(hash, key, row.as_deref());
                }
                Ok(row)
            }
            Self::Memory(tree) => Ok(tree.get(key)),
        }
    }

    /// Iterates over a snapshot of the rows from `first` on and below `end`.
    pub(super) fn range(&self, first: &[u8], end: &[u8]) -> Pairs {
        match self {
            Self::Files { files, .. } => {
                let rows = NewestRows::new(&files.version().runs, first.into()..end.into());
                Box::new(rows.map(|row| match row {
                    Ok(row) if row.is_tombstone() => Ok((row.key.user_key, None)),
                    Ok(row) => Ok((row.key.user_key, Some(row.value))),
                    Err(error) => Err(error.source),
                }))
            }
            Self::Memory(tree) => {
                let pairs = tree.range(first.to_vec()..end.to_vec());
                Box::new(pairs.into_iter().map(|(key, value)| Ok((key, Some(value)))))
            }
        }
    }

    /// Returns a key that no row exceeds. `None` if nothing is stored.
    pub(super) fn last_key(&self) -> Option<Slice> {
        match self {
            Self::Files { files, .. } => files.version().last_key(),
            Self::Memory(tree) => tree.last_key(),
        }
    }
}
