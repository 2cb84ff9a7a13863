//! An in-memory disk. Synced data survives a crash, and unsynced data survives in part or not at all.
//!
//! ```text
//! file = durable bytes ─ then writes since the last sync, each (offset, bytes)
//!         survive          a crash keeps none, all, a beginning, or single sectors of these
//! ```
//!
//! A full disk accepts the beginning of a write and refuses the rest. A failed sync drops its data, like a kernel that
//! marks failed pages clean. `create` and `replace` are durable at once. A removal becomes durable with the next of
//! these, or when the directory is synced. A file that was created without a sync may vanish until its directory is
//! synced, together with those that were created after it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tandem_store::disk::{Disk, DiskFile, Space};

/// The unit that a crash keeps or loses.
const SECTOR_BYTES: usize = 512;

/// The kind of a crash, which decides the fate of unsynced data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Crash {
    /// Only the process died, so all written data survives.
    Process,
    /// Power was lost: any of the unsynced sectors may be gone.
    Power,
}

#[derive(Debug, Default)]
struct Body {
    /// The contents in the page cache.
    cached: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<(usize, Vec<u8>)>,
}

/// "Too many open files", as Linux numbers it.
const EMFILE: i32 = 24;

#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a fault that a test switches on"
)]
#[derive(Debug, Default)]
struct State {
    files: BTreeMap<PathBuf, Arc<Mutex<Body>>>,
    /// Removed, but not durably yet.
    removed: BTreeMap<PathBuf, Arc<Mutex<Body>>>,
    /// Created, but not durably yet; oldest first.
    unnamed: Vec<PathBuf>,
    /// Limit on the total size of all files.
    capacity_bytes: Option<usize>,
    /// The free space that is reported.
    reported_free: Option<u64>,
    /// No new file can be opened.
    lacks_descriptors: bool,
    failing_syncs: u32,
    /// Whether failing syncs say that the disk is full.
    full_at_sync: bool,
    /// Whether syncs succeed without saving anything.
    lies: bool,
    /// Number of writes until the process dies, if it is going to.
    writes_left: Option<u32>,
    /// Channels on which the next sync reports its start, and waits for its release.
    held_sync: Option<(Sender<()>, Receiver<()>)>,
    /// Whether anything was refused since the last check.
    failed: bool,
    syncs: u64,
    creates: u64,
}

impl State {
    /// Counts a change of a file. After the process has died there are none.
    fn write(&mut self) -> io::Result<()> {
        match &mut self.writes_left {
            Some(0) => {
                self.failed = true;
                Err(io::Error::other("simulated death of the process"))
            }
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn used(&self) -> usize {
        self.files
            .values()
            .map(|body| lock(body).cached.len())
            .sum()
    }

    fn room(&self) -> usize {
        self.capacity_bytes
            .map_or(usize::MAX, |bytes| bytes.saturating_sub(self.used()))
    }
}

/// A simulated disk. Clones share their files.
#[derive(Debug, Clone, Default)]
pub struct SimDisk(Arc<Mutex<State>>);

struct SimFile {
    disk: SimDisk,
    body: Arc<Mutex<Body>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn write(into: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if into.len() < end {
        into.resize(end, 0);
    }
    into[offset..end].copy_from_slice(bytes);
}

fn missing(path: &Path) -> io::Error {
    io::Error::new(
        io::ErrorKind::NotFound,
        format!("no file {}", path.display()),
    )
}

impl SimDisk {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    fn body(&self, path: &Path) -> Option<Arc<Mutex<Body>>> {
        self.state().files.get(path).cloned()
    }

    /// Sets whether file descriptors are available for creating files.
    pub fn set_descriptors(&self, are_free: bool) {
        self.state().lacks_descriptors = !are_free;
    }

    /// Limits the total size of all files; `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<usize>) {
        self.state().capacity_bytes = bytes;
    }

    /// Reports this much free space from now on, whatever is written.
    pub fn report_free(&self, bytes: u64) {
        self.state().reported_free = Some(bytes);
    }

    /// Returns the total size of all files.
    pub fn used_bytes(&self) -> usize {
        self.state().used()
    }

    /// Makes the next `count` syncs fail.
    pub fn fail_syncs(&self, count: u32) {
        let mut state = self.state();
        (state.failing_syncs, state.full_at_sync) = (count, false);
    }

    /// Makes the next `count` syncs fail for lack of space, as with delayed allocation.
    pub fn fill_at_sync(&self, count: u32) {
        let mut state = self.state();
        (state.failing_syncs, state.full_at_sync) = (count, true);
    }

    /// Kills the process after this many more writes: all later ones fail until [`crash`](Self::crash) is called.
    /// `None` cancels that.
    pub fn die_after(&self, writes: Option<u32>) {
        self.state().writes_left = writes;
    }

    /// Whether the process has died between two writes.
    pub fn has_died(&self) -> bool {
        self.state().writes_left == Some(0)
    }

    /// Makes syncs succeed without saving anything.
    pub fn lie(&self, lies: bool) {
        self.state().lies = lies;
    }

    /// Blocks the next sync. The receiver gets a message when it starts, and it continues when the sender sends or is
    /// dropped.
    pub fn hold_sync(&self) -> (Receiver<()>, Sender<()>) {
        let (reached, is_reached) = channel();
        let (release, is_released) = channel();
        self.state().held_sync = Some((reached, is_released));
        (is_reached, release)
    }

    /// Whether a write or sync was refused since this was last asked.
    pub fn has_failed(&self) -> bool {
        std::mem::take(&mut self.state().failed)
    }

    /// Lists the files directly inside a directory.
    pub fn files_in(&self, directory: &Path) -> Vec<PathBuf> {
        let state = self.state();
        let inside = state.files.keys();
        inside
            .filter(|path| path.parent() == Some(directory))
            .cloned()
            .collect()
    }

    /// Returns the number of successful syncs.
    pub fn syncs(&self) -> u64 {
        self.state().syncs
    }

    /// Returns the number of files created.
    pub fn creates(&self) -> u64 {
        self.state().creates
    }

    /// Returns the contents of a file as readers see them.
    pub fn bytes(&self, path: &Path) -> Option<Vec<u8>> {
        Some(lock(&*self.body(path)?).cached.clone())
    }

    /// Sets the durable contents of a file.
    pub fn put(&self, path: &Path, bytes: Vec<u8>) {
        let body = Body {
            durable: bytes.clone(),
            cached: bytes,
            unsynced: Vec::new(),
        };
        self.state()
            .files
            .insert(path.to_path_buf(), Arc::new(Mutex::new(body)));
    }

    /// Flips bits of a byte, also under a process that has the file open.
    pub fn flip(&self, path: &Path, offset: usize, bits: u8) {
        let Some(body) = self.body(path) else { return };
        let mut body = lock(&body);
        let Body {
            cached,
            durable,
            unsynced,
        } = &mut *body;
        let waiting = unsynced
            .iter_mut()
            .filter_map(|(begin, bytes)| bytes.get_mut(offset.checked_sub(*begin)?));
        let copies = [cached.get_mut(offset), durable.get_mut(offset)];
        for byte in copies.into_iter().flatten().chain(waiting) {
            *byte ^= bits;
        }
    }

    /// Returns an independent copy of the disk, on which all written data is durable.
    #[must_use]
    pub fn copy(&self) -> Self {
        let copy = Self::default();
        for (path, body) in &self.state().files {
            copy.put(path, lock(body).cached.clone());
        }
        copy
    }

    /// Simulates a crash. `below(n)` must return a random number in `0..n`.
    pub fn crash(&self, how: Crash, below: &mut dyn FnMut(usize) -> usize) {
        let mut state = self.state();
        state.writes_left = None;
        if how == Crash::Process {
            return;
        }
        for (path, body) in std::mem::take(&mut state.removed) {
            if below(2) == 0 {
                state.files.entry(path).or_insert(body);
            }
        }
        let unnamed = std::mem::take(&mut state.unnamed);
        if !unnamed.is_empty() {
            for path in &unnamed[below(unnamed.len() + 1)..] {
                state.files.remove(path);
            }
        }
        for body in state.files.values() {
            let mut body = lock(body);
            let unsynced = std::mem::take(&mut body.unsynced);
            let mut left = std::mem::take(&mut body.durable);
            lose(&mut left, unsynced, below);
            body.cached.clone_from(&left);
            body.durable = left;
        }
    }
}

/// Applies a random part of the unsynced writes.
fn lose(
    left: &mut Vec<u8>,
    unsynced: Vec<(usize, Vec<u8>)>,
    below: &mut dyn FnMut(usize) -> usize,
) {
    let total: usize = unsynced.iter().map(|(_, bytes)| bytes.len()).sum();
    match below(4) {
        0 => {}
        // A prefix of any length.
        1 | 2 => {
            let mut budget = below(total + 1);
            for (offset, bytes) in unsynced {
                let kept = bytes.len().min(budget);
                budget -= kept;
                if kept > 0 {
                    write(left, offset, &bytes[..kept]);
                }
            }
        }
        // Any subset of the sectors, because the device may reorder them.
        _ => {
            for (offset, bytes) in unsynced {
                let mut at = 0;
                while at < bytes.len() {
                    let end = (at + SECTOR_BYTES - (offset + at) % SECTOR_BYTES).min(bytes.len());
                    if below(2) == 0 {
                        write(left, offset + at, &bytes[at..end]);
                    }
                    at = end;
                }
            }
        }
    }
}

impl DiskFile for SimFile {
    fn append(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.disk.state();
        state.write()?;
        let offset = offset as usize;
        let length = lock(&self.body).cached.len();
        assert!(
            offset <= length,
            "a write beyond the end of the file leaves a gap"
        );
        let growth = (offset + bytes.len()).saturating_sub(length);
        let room = state.room();
        let kept = bytes.len() - growth.saturating_sub(room);
        let mut body = lock(&self.body);
        write(&mut body.cached, offset, &bytes[..kept]);
        body.unsynced.push((offset, bytes[..kept].to_vec()));
        if kept < bytes.len() {
            state.failed = true;
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let held = self.disk.state().held_sync.take();
        if let Some((reached, is_released)) = held {
            // If either channel is closed, the test is no longer waiting.
            let _ = reached.send(());
            let _ = is_released.recv();
        }
        let mut state = self.disk.state();
        state.write()?;
        let mut body = lock(&self.body);
        if state.lies {
            return Ok(());
        }
        let unsynced = std::mem::take(&mut body.unsynced);
        if state.failing_syncs > 0 {
            state.failing_syncs -= 1;
            state.failed = true;
            return Err(if state.full_at_sync {
                io::ErrorKind::StorageFull.into()
            } else {
                io::Error::other("simulated failure of a sync")
            });
        }
        state.syncs += 1;
        for (offset, bytes) in unsynced {
            write(&mut body.durable, offset, &bytes);
        }
        Ok(())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let body = lock(&self.body);
        let rest = body.cached.get(offset as usize..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.body).cached.len() as u64)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.disk.state().write()?;
        let mut body = lock(&self.body);
        body.cached.truncate(length as usize);
        body.unsynced.clear();
        let cached = body.cached.clone();
        body.durable = cached;
        Ok(())
    }
}

impl Disk for SimDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state();
        state.write()?;
        if state.lacks_descriptors {
            return Err(io::Error::from_raw_os_error(EMFILE));
        }
        if state.room() == 0 {
            state.failed = true;
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.removed.clear();
        state.creates += 1;
        let body = Arc::new(Mutex::new(Body::default()));
        state.files.insert(path.to_path_buf(), Arc::clone(&body));
        Ok(Arc::new(SimFile {
            disk: self.clone(),
            body,
        }))
    }

    fn create_unsynced(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let is_new = self.body(path).is_none();
        let file = self.create(path)?;
        self.state()
            .unnamed
            .extend(is_new.then(|| path.to_path_buf()));
        Ok(file)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let body = self.body(path).ok_or_else(|| missing(path))?;
        Ok(Arc::new(SimFile {
            disk: self.clone(),
            body,
        }))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        let state = self.state();
        let inside = state.files.keys().filter_map(|path| {
            let first = path.strip_prefix(directory).ok()?.components().next()?;
            Some(directory.join(first))
        });
        let inside: BTreeSet<PathBuf> = inside.collect();
        Ok(inside.into_iter().collect())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.write()?;
        let body = state.files.remove(path).ok_or_else(|| missing(path))?;
        state.removed.insert(path.to_path_buf(), body);
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let bytes = self.bytes(from).ok_or_else(|| missing(from))?;
        self.remove(from)?;
        self.put(to, bytes);
        from.parent().map_or(Ok(()), |it| self.sync_directory(it))
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        let mut state = self.state();
        state
            .removed
            .retain(|path, _| path.parent() != Some(directory));
        state
            .unnamed
            .retain(|path| path.parent() != Some(directory));
        Ok(())
    }

    fn space(&self, _directory: &Path) -> io::Result<Space> {
        let reported = self.state().reported_free;
        Ok(Space {
            free_bytes: reported.unwrap_or(Space::UNBOUNDED.free_bytes),
            ..Space::UNBOUNDED
        })
    }

    fn create_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        Ok(self.bytes(path))
    }

    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        {
            let mut state = self.state();
            state.write()?;
            if state.room() < bytes.len() {
                state.failed = true;
                return Err(io::ErrorKind::StorageFull.into());
            }
            state.removed.clear();
        }
        self.put(path, bytes.to_vec());
        Ok(())
    }
}
