//! A disk on which a test can block writes, syncs and removals, or simulate a lack of space.

use parking_lot::{Condvar, Mutex};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::machine::Machine;
use tandem_sim::disk::SimDisk;
use tandem_store::disk::{Disk, DiskFile, RealDisk, Space};

#[derive(Debug, Default)]
struct State {
    /// Writes block if their path contains this text.
    held_writes: Option<&'static str>,
    /// Syncs block if their path contains this text.
    held_syncs: Option<&'static str>,
    /// Whether the syncs of the ring block.
    holds_ring: bool,
    /// Removals block if their path contains this text.
    held_removals: Option<&'static str>,
    /// Time that it takes to replace a file, which needs two syncs.
    replace_delay: Duration,
    /// Number of blocked calls.
    waiting: usize,
    /// Number of calls that have come to the gate.
    arrived: u64,
    /// Number of the first calls that pass even if they are held.
    admitted: u64,
    /// Number of writes that succeed before the disk is full, or `None` for no limit.
    room: Option<usize>,
    /// The free space that is reported, or `None` for no limit.
    free_bytes: Option<u64>,
}

/// A disk behind a gate: by default, the real one.
#[derive(Debug, Clone, Default)]
pub(crate) struct Gate(Arc<(Mutex<State>, Condvar)>, Option<SimDisk>);

impl Gate {
    /// Puts a gate before a simulated disk. Directories and LSM trees remain on the real one.
    pub(crate) fn before(disk: SimDisk) -> Self {
        Self(Arc::default(), Some(disk))
    }

    /// Returns a machine with this disk.
    pub(crate) fn machine(&self) -> Machine {
        Machine {
            disk: Arc::new(self.clone()),
            ..Machine::default()
        }
    }

    fn disk(&self) -> &dyn Disk {
        match &self.1 {
            Some(simulated) => simulated,
            None => &RealDisk,
        }
    }

    /// Blocks writes to files whose path contains this text.
    pub(crate) fn hold_writes(&self, path: &'static str) {
        self.0.0.lock().held_writes = Some(path);
    }

    /// Blocks syncs of files whose path contains this text.
    pub(crate) fn hold_syncs(&self, path: &'static str) {
        self.0.0.lock().held_syncs = Some(path);
    }

    /// Keeps the logs whose path contains this text from becoming durable, which blocks the ring for all.
    pub(crate) fn hold_logs(&self, path: &'static str) {
        self.hold_syncs(path);
        self.0.0.lock().holds_ring = true;
    }

    /// Blocks removals of files whose path contains this text.
    pub(crate) fn hold_removals(&self, path: &'static str) {
        self.0.0.lock().held_removals = Some(path);
    }

    /// Makes each replacement of a file take this long.
    pub(crate) fn delay_replacing(&self, delay: Duration) {
        self.0.0.lock().replace_delay = delay;
    }

    pub(crate) fn report_free(&self, bytes: u64) {
        self.0.0.lock().free_bytes = Some(bytes);
    }

    /// Whether a call is blocked.
    pub(crate) fn is_reached(&self) -> bool {
        self.0.0.lock().waiting > 0
    }

    /// Lets the calls pass that began before an event, and returns whether that has happened. Later calls stay held.
    pub(crate) fn admit_until(&self, has_happened: impl FnOnce() -> bool) -> bool {
        let (state, signal) = &*self.0;
        let arrived = state.lock().arrived;
        if has_happened() {
            return true;
        }
        state.lock().admitted = arrived;
        signal.notify_all();
        false
    }

    /// Releases the blocked calls. The disk is full after `room` more writes.
    pub(crate) fn open(&self, room: Option<usize>) {
        let (state, signal) = &*self.0;
        let mut state = state.lock();
        state.held_writes = None;
        (state.held_syncs, state.holds_ring) = (None, false);
        state.held_removals = None;
        state.room = room;
        signal.notify_all();
    }

    fn pass(&self, path: &Path, held: impl Fn(&State) -> Option<&'static str>) {
        let (state, signal) = &*self.0;
        let mut state = state.lock();
        state.arrived += 1;
        let number = state.arrived;
        let is_in_path = |part| path.display().to_string().contains(part);
        state.waiting += 1;
        while number > state.admitted && held(&state).is_some_and(is_in_path) {
            signal.wait(&mut state);
        }
        state.waiting -= 1;
    }

    fn take_room(&self) -> io::Result<()> {
        match &mut self.0.0.lock().room {
            Some(0) => Err(io::ErrorKind::StorageFull.into()),
            Some(room) => {
                *room -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn file(&self, path: &Path, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let (gate, path) = (self.clone(), path.to_owned());
        Arc::new(GatedFile { gate, path, file })
    }
}

struct GatedFile {
    gate: Gate,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
}

impl DiskFile for GatedFile {
    fn append(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.gate.pass(&self.path, |state| state.held_writes);
        self.gate.take_room()?;
        self.file.append(offset, bytes)
    }

    fn sync(&self) -> io::Result<()> {
        let is_ring = self.path.to_string_lossy().contains("/RING");
        self.gate.pass(&self.path, |state| {
            (is_ring && state.holds_ring)
                .then_some("")
                .or(state.held_syncs)
        });
        self.file.sync()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buffer)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.file.truncate(length)
    }
}

impl Disk for Gate {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(path, self.disk().create(path)?))
    }

    fn create_unsynced(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        Ok(self.file(path, self.disk().create_unsynced(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(path, self.disk().open(path)?))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        let mut paths = [self.disk().list(directory)?, RealDisk.list(directory)?].concat();
        paths.sort();
        paths.dedup();
        Ok(paths)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.pass(path, |state| state.held_removals);
        self.disk().remove(path)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        self.disk().sync_directory(directory)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir(path)
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.disk().read(path)
    }

    fn space(&self, _directory: &Path) -> io::Result<Space> {
        let free_bytes = self.0.0.lock().free_bytes.unwrap_or(u64::MAX);
        Ok(Space {
            free_bytes,
            ..Space::UNBOUNDED
        })
    }

    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.pass(path, |state| state.held_syncs);
        let delay = self.0.0.lock().replace_delay;
        std::thread::sleep(delay);
        self.disk().replace(path, bytes)
    }
}
