//! One file of the ring. A *lap* fills it with entries from its beginning.
//!
//! ```text
//! entry = crc32c u32 | lap u64 | length u64 | pieces ... | zeros up to a multiple of 4 KiB        (little endian)
//! ```
//!
//! The checksum covers all but the zeros. No two entries share a page, so a torn write cannot damage an earlier one.
//! The id of a lap is random, so neither older entries nor the data in them can pass for its own. A lap begins with an
//! empty entry, so that its id is in two pages that never hold data.

use crate::disk::{Disk, DiskFile};
use crate::log::timing::Timing;
use crate::log::writer::Log;
use crate::lsn::Lsn;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_merge::codec::Reader;
use tandem_proto::StoredDatabase;

/// Size of the fields before the pieces of an entry.
pub(super) const HEAD_BYTES: usize = 20;
const CRC_BYTES: usize = 4;
const PAGE_BYTES: usize = 4 << 10;
/// Least and greatest step by which a file grows.
const STEP_BYTES: (u64, u64) = (64 << 10, 256 << 10);
/// Largest size of a file, unless a joint write needs more.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// Size up to which a file stays as large as joint writes have made it.
const FORCED_BYTES_MAX: u64 = 1 << 20;
/// Fraction of the volume that a file takes at most.
const VOLUME_PART: u64 = 256;
/// Free space that a file leaves when it grows, as a multiple of its largest size.
const FREE_FACTOR: u64 = 16;

pub(super) fn paths_in(directory: &Path) -> [PathBuf; 2] {
    ["RING.0", "RING.1"].map(|name| directory.join(name))
}

/// Iterates over the pieces of each intact entry of the last lap in a file.
pub(super) fn entries(file: &[u8]) -> impl Iterator<Item = &[u8]> {
    let id_at = |at: usize| file.get(at + CRC_BYTES..)?.first_chunk::<8>();
    let ids = [0, PAGE_BYTES].map(|at| id_at(at).filter(|id| **id != [0; 8]));
    let starts = (0..file.len()).step_by(PAGE_BYTES);
    starts
        .filter(move |at| ids.contains(&id_at(*at)))
        .filter_map(|at| {
            let (crc, rest) = file[at..].split_first_chunk::<CRC_BYTES>()?;
            let mut reader = Reader::new(rest.get(size_of::<u64>()..)?);
            let length = usize::try_from(reader.fixed64("length").ok()?).ok()?;
            let pieces = reader.bytes(length, "pieces").ok()?;
            let covered = &rest[..HEAD_BYTES - CRC_BYTES + length];
            (crc32c::crc32c(covered).to_le_bytes() == *crc).then_some(pieces)
        })
}

/// The space that a write of an entry takes.
#[derive(Debug, Clone, Copy)]
pub(super) enum Room {
    /// Only that of the entry.
    Exact,
    /// Zeros follow up to this size of the file, so that the next entries overwrite them.
    UpTo(u64),
}

pub(super) struct Lap {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: Option<Arc<dyn DiskFile>>,
    file_bytes: u64,
    /// Whether a joint write has made the file much larger than it may stay.
    is_oversized: bool,
    id: u64,
    /// Offset of the next entry.
    offset: u64,
    /// The logs that have pieces in the lap, with the end of the last one.
    needed_by: BTreeMap<StoredDatabase, (Arc<Log>, Lsn)>,
}

impl Lap {
    pub(super) fn new(disk: &Arc<dyn Disk>, path: PathBuf) -> Self {
        Self {
            disk: Arc::clone(disk),
            path,
            file: None,
            file_bytes: 0,
            is_oversized: false,
            id: 0,
            offset: 0,
            needed_by: BTreeMap::new(),
        }
    }

    /// Whether the logs' own files have all that is in the lap.
    pub(super) fn is_free(&self) -> bool {
        (self.needed_by.values()).all(|(log, end)| log.synced() >= *end)
    }

    /// Keeps the lap until a log is synced up to `end`.
    pub(super) fn keep_for(&mut self, database: StoredDatabase, log: &Arc<Log>, end: Lsn) {
        let new = || (Arc::clone(log), end);
        self.needed_by.entry(database).or_insert_with(new).1 = end;
    }

    /// Begins a new lap in the file.
    pub(super) fn restart(&mut self) -> io::Result<()> {
        assert!(self.is_free(), "durable bytes are never overwritten");
        self.needed_by.clear();
        self.id = RandomState::new().hash_one(self.id);
        self.offset = 0;
        if let Some(file) = &self.file
            && self.is_oversized
        {
            file.truncate(0)?;
            (self.file_bytes, self.is_oversized) = (0, false);
        }
        Ok(())
    }

    /// Returns the space for an entry of this size; `None` if the file may not grow by that much.
    pub(super) fn room_for(&self, bytes: usize) -> Option<Room> {
        let start = self.offset.max(PAGE_BYTES as u64);
        let end = start + bytes.next_multiple_of(PAGE_BYTES) as u64;
        if end <= self.file_bytes {
            return Some(Room::Exact);
        }
        let space = self.disk.space(self.path.parent()?).ok()?;
        let bytes_max = (space.total_bytes / VOLUME_PART).min(FILE_BYTES_MAX);
        let grown = end + self.file_bytes.clamp(STEP_BYTES.0, STEP_BYTES.1);
        let may_grow = end <= bytes_max && space.free_bytes >= FREE_FACTOR * bytes_max;
        may_grow.then_some(Room::UpTo(grown.min(bytes_max)))
    }

    /// Writes an entry durably. Its first [`HEAD_BYTES`] are filled in. After an error, the next one takes its place.
    pub(super) fn write(
        &mut self,
        entry: &mut Vec<u8>,
        room: Room,
        timing: &Timing,
    ) -> io::Result<()> {
        self.fill_in_head(entry);
        if self.offset == 0 {
            let mut first = [0; PAGE_BYTES];
            self.fill_in_head(&mut first[..HEAD_BYTES]);
            entry.splice(..0, first);
        }
        let bytes = entry.len().next_multiple_of(PAGE_BYTES);
        match room {
            Room::Exact => entry.resize(bytes, 0),
            Room::UpTo(size) => entry.resize((size - self.offset) as usize, 0),
        }
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(self.disk.create(&self.path)?),
        };
        let end = self.offset + entry.len() as u64;
        let is_forced = matches!(room, Room::Exact) && end > self.file_bytes;
        self.is_oversized |= is_forced && end > FORCED_BYTES_MAX;
        file.append(self.offset, entry)?;
        timing.measure(|| file.sync())?;
        self.file_bytes = self.file_bytes.max(end);
        self.offset += bytes as u64;
        Ok(())
    }

    fn fill_in_head(&self, entry: &mut [u8]) {
        let length = (entry.len() - HEAD_BYTES) as u64;
        let fields = [self.id, length].map(u64::to_le_bytes);
        entry[CRC_BYTES..HEAD_BYTES].copy_from_slice(fields.as_flattened());
        let crc = crc32c::crc32c(&entry[CRC_BYTES..]);
        entry[..CRC_BYTES].copy_from_slice(&crc.to_le_bytes());
    }

    pub(super) fn remove_if_free(&mut self) -> io::Result<()> {
        if self.is_free() && self.file.take().is_some() {
            self.file_bytes = 0;
            self.disk.remove(&self.path)?;
        }
        Ok(())
    }
}
