//! Checks, locks and resets the directory of a runtime.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Seek as _, Write as _};
use std::time::Duration;

use crate::error::Error;
use crate::files::layout::Layout;
use crate::files::state::State;

/// Rejects a directory with foreign files, unless it has a state file.
pub(crate) fn check_contents(layout: &Layout) -> Result<(), Error> {
    let root = layout.root();
    let entries = std::fs::read_dir(root)
        .and_then(Iterator::collect::<std::io::Result<Vec<_>>>)
        .map_err(Error::read(root))?;
    if layout.state().exists()
        || entries
            .iter()
            .all(|entry| layout.is_runtime_entry(&entry.path()))
    {
        Ok(())
    } else {
        Err(Error::ForeignFiles { path: root.into() })
    }
}

/// Locks the directory. The error names the process that holds the lock.
pub(crate) fn lock(layout: &Layout) -> Result<File, Error> {
    let path = layout.lock();
    let mut file = OpenOptions::new()
        .create(true)
        .read(true)
        .write(true)
        .truncate(false)
        .open(&path)
        .map_err(Error::write(&path))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(std::fs::TryLockError::WouldBlock) => {
            let mut pid = String::new();
            let known = file.read_to_string(&mut pid).is_ok() && !pid.trim().is_empty();
            let holder = if known {
                format!(" (pid {})", pid.trim())
            } else {
                String::new()
            };
            return Err(Error::Locked {
                path: layout.root().into(),
                holder,
            });
        }
        Err(std::fs::TryLockError::Error(error)) => return Err(Error::write(&path)(error)),
    }
    let noted = file
        .set_len(0)
        .and_then(|()| file.rewind())
        .and_then(|()| write!(file, "{}", std::process::id()));
    noted.map_err(Error::write(&path))?;
    Ok(file)
}

/// Kills all servers that an earlier runtime has left running in the directory.
pub(crate) async fn end_all(layout: &Layout, state: Option<&State>) -> Result<(), Error> {
    for name in state.iter().flat_map(|state| state.processes.keys()) {
        for id in crate::process::table::servers_on(&layout.data(name)) {
            if !crate::process::child::terminate(id, Duration::ZERO).await? {
                return Err(Error::StillRunning {
                    instance: name.to_string(),
                    pid: id.pid,
                });
            }
        }
    }
    Ok(())
}

/// Deletes everything in the directory except the lock.
pub(crate) fn reset(layout: &Layout) -> Result<(), Error> {
    let root = layout.root();
    let entries: Vec<_> = std::fs::read_dir(root)
        .and_then(Iterator::collect::<std::io::Result<Vec<_>>>)
        .map_err(Error::read(root))?
        .into_iter()
        .filter(|entry| entry.path() != layout.lock())
        .collect();
    for entry in entries {
        let path = entry.path();
        let is_directory = entry.file_type().map_err(Error::read(&path))?.is_dir();
        let removed = if is_directory {
            std::fs::remove_dir_all(&path)
        } else {
            std::fs::remove_file(&path)
        };
        removed.map_err(Error::write(&path))?;
    }
    Ok(())
}
