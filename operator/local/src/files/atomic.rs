//! Replaces files atomically, by writing a temporary file and renaming it.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use crate::error::Error;

/// Replaces the contents of `path`. A reader sees either the old or the new contents. With [`Durable::Yes`], the new
/// contents survive a power loss once this returns.
pub fn write_atomically(path: &Path, bytes: &[u8], durable: Durable) -> Result<(), Error> {
    let temporary = path.with_extension(format!("tmp{}", std::process::id()));
    let written = File::create(&temporary).and_then(|mut file| {
        file.write_all(bytes)?;
        if durable == Durable::Yes {
            file.sync_all()
        } else {
            Ok(())
        }
    });
    written.map_err(Error::write(&temporary))?;
    fs::rename(&temporary, path).map_err(Error::write(path))?;
    if durable == Durable::Yes
        && let Some(directory) = path.parent()
    {
        File::open(directory)
            .and_then(|directory| directory.sync_all())
            .map_err(Error::write(directory))?;
    }
    Ok(())
}

/// Whether a file has to survive a power loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durable {
    Yes,
    /// The file can be recreated.
    No,
}

/// Moves a file or a directory in one step.
pub(crate) fn move_atomically(from: &Path, to: &Path) -> Result<(), Error> {
    fs::rename(from, to).map_err(Error::write(from))
}
