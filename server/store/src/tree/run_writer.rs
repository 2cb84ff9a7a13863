//! Writes sorted rows into tables of a bounded size, for checkpoints and compactions.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use crate::hidden::{BloomConstructionPolicy, Writer};
use lsm_tree::{CompressionType, InternalValue, Result, Slice};
use rustix::io::Errno;

use super::compressibility::Compressibility;
use super::files::Files;
use super::piece::Piece;
use super::writeback::Writeback;
use crate::background::yield_core;
use crate::disk::{Disk, RealDisk, SYNC_STEP_BYTES, Space};

/// Number of rows between two calls of [`yield_core`].
const ROWS_PER_PAUSE: u64 = 32;
/// The writer asks for the free space whenever it has written this much, and leaves as much to the log.
pub(super) const SPARE_BYTES: u64 = 512 << 10;
/// Largest row. lsm-tree stores the size of a block in 32 bits, and computes a wrong checksum for a block that takes
/// more than one system call, which Linux limits to 2 GiB.
const ROW_BYTES_MAX: u64 = 2_000_000_000;
/// Size at which a block ends.
const BLOCK_BYTES: u32 = 4 << 10;
const TABLE_BYTES_MIN: u64 = if cfg!(test) { 16 << 10 } else { 128 << 10 };
const TABLE_BYTES_MAX: u64 = if cfg!(test) { 64 << 10 } else { 64 << 20 };
/// A merge needs room for one table of each run, so a table is a small part of its volume.
const TABLES_PER_VOLUME: u64 = 512;
/// Each run can have a trimmed table, so a table is also a small part of its tree, but not less than this for that.
const SMALL_TREE_TABLE_BYTES: u64 = 4 << 20;
const TABLES_PER_TREE: u64 = 256;

/// Returns the size at which a table ends.
pub(crate) fn table_bytes(space: Space, tree_bytes: u64) -> u64 {
    let for_volume = space.total_bytes / TABLES_PER_VOLUME;
    let for_tree = SMALL_TREE_TABLE_BYTES.max(tree_bytes / TABLES_PER_TREE);
    for_volume
        .min(for_tree)
        .clamp(TABLE_BYTES_MIN, TABLE_BYTES_MAX)
}

/// The kind of run, which determines the format of its tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// New rows. They are compressed only if that saves much, because writers may be waiting for them.
    Ingested,
    /// The result of a merge, above older runs.
    Merged,
    /// The result of a merge that includes the oldest run.
    Oldest,
}

/// A table that is being written.
struct Unfinished {
    writer: Writer,
    /// A small row that waits for the next one, which decides whether it ends its block.
    held: Option<InternalValue>,
    file: Temporary,
    /// Size of the rows since the length of the file was measured.
    unmeasured_bytes: u64,
    synced_bytes: u64,
}

/// A file that is removed when this is dropped, unless it was taken.
struct Temporary(Option<PathBuf>);

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Some(path) = self.0.take() {
            // The next start tries again.
            drop(fs::remove_file(path));
        }
    }
}

/// The writer of a run, or of a part of one. Its tables are removed unless a version with them is committed.
pub(super) struct RunWriter<'f> {
    files: &'f Files,
    /// The format and the size of the next tables.
    pub(super) kind: Kind,
    pub(super) table_bytes: u64,
    unfinished: Option<Unfinished>,
    finished: Vec<Piece>,
    finished_bytes: u64,
    last_key: Option<Slice>,
    rows: u64,
    /// Size of the rows since the free space was checked.
    unchecked_bytes: u64,
    writeback: Writeback,
    compressibility: Compressibility,
}

impl<'f> RunWriter<'f> {
    pub(super) fn new(files: &'f Files, kind: Kind, table_bytes: u64) -> Self {
        Self {
            files,
            kind,
            table_bytes,
            unfinished: None,
            finished: Vec::new(),
            finished_bytes: 0,
            last_key: None,
            rows: 0,
            unchecked_bytes: 0,
            writeback: Writeback::default(),
            compressibility: Compressibility::default(),
        }
    }

    /// Returns the size of the tables that have reached their end.
    pub(super) fn finished_bytes(&self) -> u64 {
        self.finished_bytes
    }

    /// Writes a row whose key is higher than that of the last one.
    pub(super) fn write(&mut self, row: InternalValue) -> Result<()> {
        let key = &row.key.user_key;
        assert!(
            self.last_key.as_ref().is_none_or(|last| last < key),
            "the rows of a run are sorted"
        );
        self.last_key = Some(key.clone());
        let bytes = (key.len() + row.value.len()) as u64;
        if bytes > ROW_BYTES_MAX {
            return Err(io::Error::from(Errno::OVERFLOW).into());
        }
        self.check_room(bytes)?;
        self.rows += 1;
        if self.rows.is_multiple_of(ROWS_PER_PAUSE) {
            yield_core();
        }
        let is_large = bytes >= u64::from(BLOCK_BYTES);
        if is_large && let Some(table) = self.unfinished.take() {
            // Otherwise a lookup of any other row in the block would read this one.
            self.unfinished = Some(table.end_block()?);
        }
        let table = match &mut self.unfinished {
            Some(table) => table,
            none => none.insert(begin(self.files, self.kind)?),
        };
        if self.kind == Kind::Ingested {
            self.compressibility.note(key, &row.value)?;
            if let Some(verdict) = self.compressibility.take_verdict() {
                self.files.is_compressible.store(verdict, Ordering::Relaxed);
            }
        }
        table.write_held()?;
        table.held = Some(row);
        if is_large {
            table.write_held()?;
        }
        table.unmeasured_bytes += bytes;
        if table.unmeasured_bytes >= SPARE_BYTES.min(self.table_bytes / 8)
            && table.measure(&mut self.writeback)? >= self.table_bytes
        {
            self.finish_table()?;
        }
        Ok(())
    }

    fn check_room(&mut self, bytes: u64) -> io::Result<()> {
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes < SPARE_BYTES {
            return Ok(());
        }
        let needed = std::mem::take(&mut self.unchecked_bytes) + SPARE_BYTES;
        let space = RealDisk.space(&self.files.directory);
        if space.is_ok_and(|space| space.free_bytes < needed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn finish_table(&mut self) -> Result<()> {
        let Some(mut table) = self.unfinished.take() else {
            return Ok(());
        };
        table.write_held()?;
        let Some((id, checksum)) = table.writer.finish()? else {
            return Ok(());
        };
        let guide = self.files.open_table(id, checksum)?;
        guide.set_ingested(self.kind == Kind::Ingested);
        self.finished_bytes += guide.bytes();
        self.finished.push(Piece::whole(guide));
        table.file.0 = None;
        Ok(())
    }

    /// Takes the tables that have reached their end.
    pub(super) fn take_finished(&mut self) -> Vec<Piece> {
        std::mem::take(&mut self.finished)
    }

    /// Returns the remaining tables, which are durable.
    pub(super) fn finish(mut self) -> Result<Vec<Piece>> {
        self.finish_table()?;
        Ok(self.finished)
    }
}

fn begin(files: &Files, kind: Kind) -> Result<Unfinished> {
    let is_compressible = files.is_compressible.load(Ordering::Relaxed);
    // A lookup asks the filters of many newer runs, and each wrong answer costs a read.
    let (compression, filter_bits) = match kind {
        Kind::Ingested if !is_compressible => (CompressionType::None, 16.0),
        Kind::Ingested | Kind::Merged => (CompressionType::Lz4, 16.0),
        Kind::Oldest => (CompressionType::Lz4, 10.0),
    };
    let id = files.new_table();
    let path = files.table_path(id);
    // An index in one part would pin every block that a merge has read, because it refers to the last key of each. A
    // filter in one part would evict everything else from a small cache.
    let writer = Writer::new(path.clone(), id, 0)?
        .use_data_block_size(BLOCK_BYTES)
        .use_partitioned_index()
        .use_partitioned_filter()
        .use_data_block_compression(compression)
        .use_bloom_policy(BloomConstructionPolicy::BitsPerKey(filter_bits));
    Ok(Unfinished {
        writer,
        held: None,
        file: Temporary(Some(path)),
        unmeasured_bytes: 0,
        synced_bytes: 0,
    })
}

impl Unfinished {
    fn write_held(&mut self) -> Result<()> {
        self.held
            .take()
            .map_or(Ok(()), |row| self.writer.write(row))
    }

    /// lsm-tree ends a block only when a row fills it.
    fn end_block(mut self) -> Result<Self> {
        self.writer = self.writer.use_data_block_size(0);
        self.write_held()?;
        self.writer = self.writer.use_data_block_size(BLOCK_BYTES);
        Ok(self)
    }

    /// Returns the length of the file, and has it synced if it has grown by a step.
    fn measure(&mut self, writeback: &mut Writeback) -> io::Result<u64> {
        let path = self.file.0.as_ref().expect("is taken when the table ends");
        let length = fs::metadata(path)?.len();
        self.unmeasured_bytes = 0;
        if length >= self.synced_bytes + SYNC_STEP_BYTES {
            self.synced_bytes = length;
            writeback.request(path);
        }
        Ok(length)
    }
}
