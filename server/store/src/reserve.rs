//! Space that is held back for a full volume, so that deletes, flushes, votes and a start still work.
//!
//! The reserve is a file. It follows the size of the data. Otherwise it shrinks only when a write of the server itself
//! finds no space, and only by what that write needs, so that another program on the volume cannot take it.
//!
//! ```text
//! ample ─ less than half a reserve is free, or the reserve is drawn on ─▶ short: commands that add data are refused
//!       ◀─ the reserve is whole, and as much again is free ─────────────
//! ```

use std::fs::OpenOptions;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::SystemTime;

use rustix::fs::{FallocateFlags, fallocate};
use tandem_lock::{Mutex, order};

use crate::disk::{Disk, DiskFile, Space};
use crate::log::is_out_of_space;

const FILE: &str = "RESERVE";
/// Free space above which no file is needed yet.
const PLENTY_BYTES: u64 = 4 << 30;
/// Fraction of the tables that the reserve has at least. It holds a step of compaction, and the tombstones that make
/// one worthwhile.
const TABLES_PART: u64 = 128;
/// Space that a write gets besides its own size, for the file system's metadata.
const SLACK_BYTES: u64 = 64 << 10;
/// Part of the reserve that a checkpoint does not get.
const FLOOR_BYTES: u64 = 1 << 20;
/// Part of that floor which they get after all, if less is free. It holds a small table that is rewritten.
const LOAN_BYTES: u64 = 512 << 10;

/// Least space that a copy of a database leaves free for the log and other files.
pub const SPARE_BYTES: u64 = 64 << 20;

/// Returns the space that must stay free beside tables of this size: enough to fill their reserve, and as much again.
pub fn spare_bytes(table_bytes: u64) -> u64 {
    SPARE_BYTES.max(table_bytes / TABLES_PART * 2)
}

/// The reserve of one data directory.
pub struct Reserve {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    is_short: AtomicBool,
    /// Size of all tables at the last review.
    table_bytes: AtomicU64,
    resizing: Mutex<(), order::Innermost>,
}

impl std::fmt::Debug for Reserve {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.directory.fmt(f)
    }
}

impl Reserve {
    /// Creates the reserve of a directory. Returns it with a disk whose writes draw on it.
    pub fn guard(disk: Arc<dyn Disk>, directory: &Path) -> (Arc<Self>, Arc<dyn Disk>) {
        let reserve = Arc::new(Self {
            disk: Arc::clone(&disk),
            directory: directory.to_path_buf(),
            is_short: AtomicBool::new(false),
            table_bytes: AtomicU64::new(0),
            resizing: Mutex::default(),
        });
        (Arc::clone(&reserve), Arc::new(Guarded(disk, reserve)))
    }

    /// Returns the size of the reserve when it is whole.
    pub fn bytes(&self, space: Space) -> u64 {
        let table_bytes = self.table_bytes.load(Ordering::Relaxed);
        let for_volume = (space.total_bytes / 32).clamp(2 << 20, 64 << 20);
        for_volume.max(table_bytes / TABLES_PART)
    }

    /// Returns the space that a checkpoint or a compaction gets if it lacks room.
    pub fn spare_bytes(&self) -> u64 {
        self.held_bytes().saturating_sub(FLOOR_BYTES)
    }

    /// Whether the volume is as good as full.
    #[inline]
    pub fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
    }

    /// Whether even the reserve is gone, so that a small file may not fit.
    pub fn is_used_up(&self) -> bool {
        let is_full = |space: Space| space.free_bytes + self.held_bytes() < SLACK_BYTES;
        self.is_short() && self.disk.space(&self.directory).is_ok_and(is_full)
    }

    /// Looks at the free space, and fills the reserve if it can. `is_needed` says that a checkpoint or a compaction
    /// lacks room, which then gets most of the reserve. Must be called regularly.
    pub fn review(&self, table_bytes: Option<u64>, is_needed: bool) {
        self.table_bytes
            .store(table_bytes.unwrap_or(0), Ordering::Relaxed);
        if is_needed {
            self.keep_floor();
            return self.set_short(true);
        }
        let _resizing = self.resizing.lock();
        let Ok(space) = self.disk.space(&self.directory) else {
            return;
        };
        let size = self.bytes(space);
        // The size of the tables is not known during the start.
        if table_bytes.is_some() && self.held_bytes() > 2 * size {
            drop(self.truncate(size));
        }
        let missing = size.saturating_sub(self.held_bytes());
        if space.free_bytes >= missing + size {
            if missing > 0 && space.free_bytes < PLENTY_BYTES.max(4 * size) {
                // A file system that cannot allocate space in advance has no reserve.
                drop(self.fill(size));
            }
            self.set_short(false);
        } else if space.free_bytes < missing + size / 2 {
            self.set_short(true);
        }
    }

    /// Gives up all but the floor.
    fn keep_floor(&self) {
        let free_bytes = self
            .disk
            .space(&self.directory)
            .map_or(u64::MAX, |it| it.free_bytes);
        let available = free_bytes.saturating_add(self.held_bytes());
        let floor = available
            .saturating_sub(LOAN_BYTES)
            .clamp(FLOOR_BYTES - LOAN_BYTES, FLOOR_BYTES);
        self.release(self.held_bytes().saturating_sub(floor));
        drop(self.fill(floor));
    }

    fn set_short(&self, is_short: bool) {
        match (self.is_short.swap(is_short, Ordering::Relaxed), is_short) {
            (false, true) => tracing::error!("the volume is full, refusing commands that add data"),
            (true, false) => tracing::info!("the volume has room again"),
            _ => {}
        }
    }

    fn held_bytes(&self) -> u64 {
        std::fs::metadata(self.directory.join(FILE)).map_or(0, |it| it.len())
    }

    fn fill(&self, size: u64) -> io::Result<()> {
        let mut options = OpenOptions::new();
        let file = options
            .append(true)
            .create(true)
            .open(self.directory.join(FILE))?;
        Ok(fallocate(file, FallocateFlags::empty(), 0, size)?)
    }

    /// Gives up this much of the reserve. Returns whether there was any.
    fn release(&self, bytes: u64) -> bool {
        let _resizing = self.resizing.lock();
        let held = self.held_bytes();
        held > 0 && self.truncate(held.saturating_sub(bytes)).is_ok()
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        let path = self.directory.join(FILE);
        OpenOptions::new().write(true).open(path)?.set_len(size)
    }

    /// Runs a write of this size, and repeats it with space from the reserve while the volume is full.
    fn draw<T>(&self, bytes: usize, write: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            let outcome = write();
            if !outcome.as_ref().is_err_and(is_out_of_space)
                || !self.release(bytes as u64 + SLACK_BYTES)
            {
                return outcome;
            }
            self.set_short(true);
        }
    }
}

/// A disk or a file whose writes draw on the reserve.
struct Guarded<T: ?Sized>(Arc<T>, Arc<Reserve>);

impl Guarded<dyn Disk> {
    fn guard(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(Guarded(file, Arc::clone(&self.1)))
    }
}

impl Disk for Guarded<dyn Disk> {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.1
            .draw(0, || self.0.create(path))
            .map(|it| self.guard(it))
    }

    fn create_unsynced(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let created = self.1.draw(0, || self.0.create_unsynced(path));
        created.map(|it| self.guard(it))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.0.open(path).map(|it| self.guard(it))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        self.0.list(directory)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.1.draw(0, || self.0.rename(from, to))
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        self.0.sync_directory(directory)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.1.draw(0, || self.0.create_dir(path))
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.0.read(path)
    }

    fn modified(&self, path: &Path) -> io::Result<Option<SystemTime>> {
        self.0.modified(path)
    }

    fn space(&self, directory: &Path) -> io::Result<Space> {
        self.0.space(directory)
    }

    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.1.draw(bytes.len(), || self.0.replace(path, bytes))
    }

    fn replace_checked(&self, paths: &[&Path], bytes: &[u8]) -> io::Result<()> {
        let replace = || self.0.replace_checked(paths, bytes);
        self.1.draw(paths.len() * bytes.len(), replace)
    }
}

impl DiskFile for Guarded<dyn DiskFile> {
    fn append(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.1.draw(bytes.len(), || self.0.append(offset, bytes))
    }

    /// Is never repeated, because a failed sync may have dropped the data.
    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(offset, buffer)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.0.truncate(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    #[test]
    fn the_reserve_shrinks_after_the_data_is_gone() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        std::fs::File::create(directory.path().join(FILE))?.set_len(1 << 30)?;
        let (reserve, _) = Reserve::guard(Arc::new(RealDisk), directory.path());
        reserve.review(None, false);
        assert_eq!(reserve.held_bytes(), 1 << 30);
        reserve.review(Some(0), false);
        assert!(reserve.held_bytes() <= 64 << 20);
        Ok(())
    }

    #[test]
    fn the_reserve_grows_with_the_tables_and_not_with_a_shared_volume() {
        let (reserve, _) = Reserve::guard(Arc::new(RealDisk), Path::new("missing"));
        let space = Space {
            free_bytes: 0,
            total_bytes: 512 << 30,
        };
        for (table_bytes, expected) in [(1 << 30, 64 << 20), (512 << 30, 4 << 30)] {
            reserve.review(Some(table_bytes), false);
            assert_eq!(reserve.bytes(space), expected);
        }
    }
}
