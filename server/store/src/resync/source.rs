//! The source of a full resync. It scans all objects in chunks while writes continue, and each chunk is a snapshot.
//! Large objects come last, with one chunk per part.

use super::bookmark::{Bookmark, Remainder};
use super::image::{Buffers, Image, range_end};
use super::packed::{pack_later, pack_object, pack_part};
use super::part::copy_part;
use crate::database::Database;
use crate::error::{ResyncError, StoreError};
use crate::hash::{SLICES, STRIPES, hash_key};
use crate::lsn::Lsn;
use crate::scan_step::ScanStep;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_merge::{History, SparseVector, VersionVector};

/// Describes a snapshot of all objects in a range of hashes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// First hash.
    pub first: u64,
    /// Last hash, inclusive. It is in the same stripe as the first.
    pub last: u64,
    /// The version vector of the snapshot, with the source's origin indexes.
    pub vv: SparseVector,
}

impl Chunk {
    /// Iterates over the chunks of a database without records.
    pub fn of_nothing() -> impl Iterator<Item = Self> {
        let width = u64::MAX / STRIPES as u64;
        (0..STRIPES as u64).map(move |stripe| Self {
            first: stripe * (width + 1),
            last: stripe * (width + 1) + width,
            vv: SparseVector::from(&VersionVector::new()),
        })
    }
}

/// Returns the end of as many slices as have about `bytes_max` in the tree. `Image::take` limits the resident objects.
pub(super) fn scan_end(database: &Database, first: u64, bytes_max: usize) -> u64 {
    let slice_bytes = database.cells.tree().disk_bytes() / (STRIPES * SLICES) as u64;
    let slices = (bytes_max as u64 / slice_bytes.max(1)).clamp(1, SLICES as u64);
    range_end(first, slices as usize)
}

/// A scan of one database.
pub struct Source {
    database: Arc<Database>,
    history: History,
    lsn: Lsn,
    remainder: Remainder,
    buffers: Buffers,
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Source")
            .field("lsn", &self.lsn)
            .field("next", &self.remainder.next)
            .finish_non_exhaustive()
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        self.database.scans.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Source {
    /// Begins a scan. The log has to be sent from [`lsn`](Self::lsn) on.
    pub fn begin(database: &Arc<Database>) -> Result<Self, StoreError> {
        let (history, lsn) = {
            let commit = database.commit();
            (commit.history.clone(), commit.head())
        };
        database.check_complete()?;
        if history.vv.has_holes() {
            return Err(ResyncError::SourceHasHoles.into());
        }
        database.flush(lsn)?;
        database.scans.fetch_add(1, Ordering::AcqRel);
        let database = Arc::clone(database);
        Ok(Self {
            database,
            history,
            lsn,
            remainder: Remainder::everything(),
            buffers: Buffers::default(),
        })
    }

    /// Continues at a receiver's [bookmark](super::FullResync::bookmark), and returns the records that it has. Returns
    /// `None`, and changes nothing, if this source cannot continue there.
    pub fn skip_to(&mut self, bookmark: &[u8]) -> Option<VersionVector> {
        let bookmark = Bookmark::decode(bookmark, self.history.origins.len()).ok()?;
        if !bookmark.seen.within(&self.history.vv) {
            return None;
        }
        self.lsn = self.database.needed_from(&bookmark.logged)?;
        self.remainder = bookmark.remainder;
        Some(bookmark.logged)
    }

    /// Returns the history at the start of the scan.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Returns the LSN from which the receiver needs the log.
    pub fn lsn(&self) -> Lsn {
        self.lsn
    }

    /// Estimates the size of all objects in bytes.
    pub fn bytes(&self) -> u64 {
        self.database.state_bytes()
    }

    /// Packs the next objects, about `bytes_max` bytes of them, into `out`; `None` at the end.
    pub fn next_chunk(
        &mut self,
        bytes_max: usize,
        out: &mut Vec<u8>,
    ) -> Result<Option<Chunk>, StoreError> {
        let Some(first) = self.remainder.next else {
            return self.next_part(bytes_max, out);
        };
        if first == 0 {
            // NOTE: not in `begin`. An empty receiver counts as incomplete only once it knows that the scan has begun.
            self.database.check_scannable()?;
        }
        let last = scan_end(&self.database, first, bytes_max);
        let chunk = self.pack_range(first, last, bytes_max, out);
        chunk.map(Some).inspect_err(|error| {
            let step = ScanStep::Range { first, last };
            self.database.note_failed_scan(step, error);
        })
    }

    /// Packs the first objects with a hash in `first..=end`.
    fn pack_range(
        &mut self,
        first: u64,
        end: u64,
        bytes_max: usize,
        out: &mut Vec<u8>,
    ) -> Result<Chunk, StoreError> {
        let buffers = std::mem::take(&mut self.buffers);
        let image = Image::take(&self.database, first, end, bytes_max, buffers)?;
        let vv = self.vector(&image.vv)?;
        let mut last = image.last;
        let begun = out.len();
        let mut packed = None;
        let large = &mut self.remainder.large;
        let full = 2 * bytes_max + image.copied();
        self.buffers = image.visit(|hash, key, state| {
            if out.len() - begun >= full && packed != Some(hash) {
                last = hash - 1;
                return Ok(false);
            }
            packed = Some(hash);
            if let Some(state) = state {
                pack_object(out, key, state);
            } else {
                pack_later(out, key);
                large.push_back(key.to_vec());
            }
            Ok(true)
        })?;
        self.remainder.next = last.checked_add(1);
        Ok(Chunk { first, last, vv })
    }

    /// Returns the vector of a chunk. Fails if the database has discarded records since the scan
    /// began: the receiver would count them as held without getting their data.
    fn vector(&self, held: &VersionVector) -> Result<SparseVector, StoreError> {
        self.database.check_complete()?;
        if !self.history.vv.within(held) {
            return Err(ResyncError::SourceDiscarded.into());
        }
        Ok(held.into())
    }

    /// Packs the next part of a large object.
    fn next_part(
        &mut self,
        bytes_max: usize,
        out: &mut Vec<u8>,
    ) -> Result<Option<Chunk>, StoreError> {
        let Some(key) = self.remainder.large.front() else {
            return Ok(None);
        };
        let range = (self.remainder.from.as_ref(), None);
        let part = copy_part(&self.database, key, range, bytes_max).inspect_err(|error| {
            let step = ScanStep::part(key, self.remainder.from.as_ref(), bytes_max);
            self.database.note_failed_scan(step, error);
        })?;
        pack_part(out, key, part.object.as_ref(), part.end.as_ref());
        let hash = hash_key(key);
        let vv = self.vector(&part.vv)?;
        self.remainder.pass_part(part.end);
        Ok(Some(Chunk {
            first: hash,
            last: hash,
            vv,
        }))
    }
}
