//! Replaces files atomically, by writing a temporary file and renaming it.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use crate::error::Error;

/// Replaces the contents of `path`. A reader sees either the old or the new contents. With [`Durable::Yes`], the new
/// contents survive a power loss once this returns.
pub fn write_atomically(path: &Path, bytes: &[u8], durable: Durable) -> Result<(), Error> {
    replace(path, bytes, 0o666, durable)
}

/// Replaces a file that only its owner reads, durably.
pub(crate) fn write_private(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    replace(path, bytes, 0o600, Durable::Yes)
}

fn replace(path: &Path, bytes: &[u8], mode: u32, durable: Durable) -> Result<(), Error> {
    let temporary = path.with_extension(format!("tmp{}", std::process::id()));
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(mode);
    let written = options.open(&temporary).and_then(|mut file| {
        file.write_all(bytes)?;
        if durable == Durable::Yes {
            file.sync_all()
        } else {
            Ok(())
        }
    });
    written.map_err(Error::write(&temporary))?;
    fs::rename(&temporary, path).map_err(Error::write(path))?;
    match durable {
        Durable::Yes => sync_parent(path),
        Durable::No => Ok(()),
    }
}

/// Creates a directory and its parents so that they survive a power loss.
pub(crate) fn create_directory(path: &Path) -> Result<(), Error> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    fs::create_dir_all(path).map_err(Error::write(path))?;
    missing.into_iter().try_for_each(sync_parent)
}

fn sync_parent(path: &Path) -> Result<(), Error> {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    let directory = parent.unwrap_or(Path::new("."));
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .map_err(Error::write(directory))
}

/// Whether a file has to survive a power loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durable {
    Yes,
    /// The file can be recreated, and its readers accept that it is damaged.
    No,
}

/// Moves a file or a directory in one step, durably.
pub(crate) fn move_atomically(from: &Path, to: &Path) -> Result<(), Error> {
    fs::rename(from, to).map_err(Error::write(from))?;
    sync_parent(to)
}
