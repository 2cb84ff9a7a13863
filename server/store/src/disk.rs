//! The file system interface of the log, and its real implementation.
//!
//! The simulator implements [`Disk`] with torn writes and crashes. Nothing else in the server opens, renames or removes
//! data files.

use crate::crew::Crew;
use crate::optional_calls::OptionalCall;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

/// Bytes after which a growing file is synced. A much larger sync delays commands by tens of milliseconds.
pub const SYNC_STEP_BYTES: u64 = 4 << 20;

/// An append-only file that can be read at any offset while it grows.
pub trait DiskFile: Send + Sync {
    /// Writes all bytes at `offset`, which is the end of the file, or earlier to rewrite the same bytes.
    fn append(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes everything appended so far survive power loss.
    fn sync(&self) -> io::Result<()>;
    /// Reads up to `buffer.len()` bytes; fewer only at the end of the file.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;
    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Truncates the file durably.
    fn truncate(&self, length: u64) -> io::Result<()>;
}

/// Space of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// Bytes available to this process.
    pub free_bytes: u64,
    /// Capacity in bytes.
    pub total_bytes: u64,
}

impl Space {
    /// A file system without a limit.
    pub const UNBOUNDED: Self = Self {
        free_bytes: u64::MAX,
        total_bytes: u64::MAX,
    };

    /// Returns the space that garbage and fast writers leave to compaction: about one table for each run.
    pub fn compaction_bytes(self) -> u64 {
        (self.total_bytes / 20).min(2 << 30)
    }
}

/// A file system.
pub trait Disk: Send + Sync {
    /// Creates a new, empty file and makes its name durable.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Creates a new, empty file and its directories. Their names are durable only once those are synced.
    fn create_unsynced(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        path.parent().map_or(Ok(()), |it| self.create_dir(it))?;
        self.create(path)
    }
    /// Opens an existing file for reading and appending.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Lists a directory in sorted order. A missing directory is empty.
    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Moves a file durably. Unless the file system does better, this takes room for a copy.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let bytes = self.read(from)?.ok_or(io::ErrorKind::NotFound)?;
        self.replace(to, &bytes)?;
        self.remove(from)?;
        from.parent().map_or(Ok(()), |it| self.sync_directory(it))
    }
    /// Makes removals from a directory survive power loss.
    fn sync_directory(&self, directory: &Path) -> io::Result<()>;
    /// Creates a directory and its parents.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Reads a whole file. Returns `None` if it does not exist.
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>>;
    /// Returns the modification time of a file, if it is known.
    fn modified(&self, _path: &Path) -> io::Result<Option<SystemTime>> {
        Ok(None)
    }
    /// Returns the space of the file system under a directory, which is unbounded if unknown.
    fn space(&self, _directory: &Path) -> io::Result<Space> {
        Ok(Space::UNBOUNDED)
    }
    /// Replaces a file atomically and durably.
    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()>;
    /// Replaces files of one directory durably, in the time of one sync. After a power loss, the new bytes may be
    /// under the temporary name. A reader has to prefer that file if it is intact, so the bytes need
    /// a checksum.
    fn replace_checked(&self, paths: &[&Path], bytes: &[u8]) -> io::Result<()> {
        paths.iter().try_for_each(|path| self.replace(path, bytes))
    }
}

/// Files of the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

struct RealFile(File);

impl DiskFile for RealFile {
    fn append(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        while done < buffer.len() {
            match self.0.read_at(&mut buffer[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)?;
        self.0.sync_all()
    }
}

impl RealDisk {
    /// Replaces a file. After a power failure, it may be outdated or incomplete.
    pub fn replace_unsynced(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let temporary = temporary_of(path);
        fs::write(&temporary, bytes)?;
        fs::rename(temporary, path)
    }

    /// Like [`Disk::replace`], but preserves mode and owner, so that a private configuration file stays private.
    pub fn replace_keeping_permissions(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let path = path.canonicalize()?;
        let before = fs::metadata(&path)?;
        replace_with(&path, bytes, |file| {
            let now = file.metadata()?;
            if (now.uid(), now.gid()) != (before.uid(), before.gid()) {
                OptionalCall::Fchown.check()?;
                fchown(file, Some(before.uid()), Some(before.gid()))?;
            }
            file.set_permissions(before.permissions())
        })
    }
}

/// Returns the name under which the replacement of a file is written.
pub(crate) fn temporary_of(path: &Path) -> PathBuf {
    path.with_extension("new")
}

fn create_private(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true);
    options.mode(0o600).open(path)
}

fn create_empty(path: &Path) -> io::Result<Arc<dyn DiskFile>> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(true);
    Ok(Arc::new(RealFile(options.open(path)?)))
}

/// Writes new files in one directory, and syncs them and it at the same time.
fn write_together(paths: &[PathBuf], bytes: &[u8]) -> io::Result<()> {
    static CREW: LazyLock<Crew> = LazyLock::new(|| Crew::new("tandem-sync", 3));
    let mut files = Vec::new();
    for path in paths {
        let mut file = create_private(path)?;
        file.write_all(bytes)?;
        files.push(file);
    }
    let directory = paths.first().and_then(|it| it.parent());
    files.extend(directory.map(File::open).transpose()?);
    CREW.map(&files, File::sync_all).into_iter().collect()
}

/// Writes a temporary file and renames it to `path`. The file has mode 0600 unless `prepare` changes that.
fn replace_with(
    path: &Path,
    bytes: &[u8],
    prepare: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = temporary_of(path);
    let mut file = create_private(&temporary)?;
    if let Err(error) = prepare(&file) {
        fs::remove_file(&temporary)?;
        return Err(error);
    }
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    sync_parent(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => File::open(parent)?.sync_all(),
        _ => Ok(()),
    }
}

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = create_empty(path)?;
        sync_parent(path)?;
        Ok(file)
    }

    fn create_unsynced(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        create_empty(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        Ok(Arc::new(RealFile(file)))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        let entries = match fs::read_dir(directory) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let mut paths = entries
            .map(|e| Ok(e?.path()))
            .collect::<io::Result<Vec<_>>>()?;
        paths.sort();
        Ok(paths)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)?;
        sync_parent(to)?;
        sync_parent(from)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        File::open(directory)?.sync_all()
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)?;
        sync_parent(path)
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        match fs::read(path) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn modified(&self, path: &Path) -> io::Result<Option<SystemTime>> {
        fs::metadata(path)?.modified().map(Some)
    }

    fn space(&self, directory: &Path) -> io::Result<Space> {
        let found = rustix::fs::statvfs(directory)?;
        Ok(Space {
            free_bytes: found.f_bavail.saturating_mul(found.f_frsize),
            total_bytes: found.f_blocks.saturating_mul(found.f_frsize),
        })
    }

    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        replace_with(path, bytes, |_| Ok(()))
    }

    fn replace_checked(&self, paths: &[&Path], bytes: &[u8]) -> io::Result<()> {
        let temporaries: Vec<PathBuf> = paths.iter().map(|it| temporary_of(it)).collect();
        if let Err(error) = write_together(&temporaries, bytes) {
            // An intact one would take effect at the next start.
            for temporary in &temporaries {
                drop(create_private(temporary));
            }
            return Err(error);
        }
        let mut pairs = temporaries.iter().zip(paths);
        pairs.try_for_each(|(temporary, path)| fs::rename(temporary, path))
    }
}
