//! Checks, locks and resets the directory of a runtime.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Seek as _, Write as _};
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use crate::error::Error;
use crate::files::layout::Layout;
use crate::files::state::State;
use crate::manifest::SHARDED_CLUSTER;

/// Creates and locks the directory of the resource `name`, whose JSON form is `manifest`. Returns the lock, and the
/// state of the previous run unless `is_reset` drops all data.
pub(crate) async fn take(
    root: &Path,
    name: &str,
    manifest: &Value,
    is_reset: bool,
) -> Result<(Layout, File, Option<State>), Error> {
    std::fs::create_dir_all(root).map_err(|source| Error::Directory {
        path: root.into(),
        source,
    })?;
    check_contents(&Layout::new(root))?;
    let layout = Layout::new(root.canonicalize().map_err(Error::read(root))?);
    let lock = lock(&layout)?;
    if is_reset {
        for part in layout.shards().values().chain([&layout]) {
            end_all(part, State::read(part)?.as_ref()).await?;
        }
        reset(&layout)?;
    }
    let before = State::read(&layout)?;
    let title = |name: &str, manifest: &Value| match manifest["kind"].as_str() {
        Some(SHARDED_CLUSTER) => format!("{SHARDED_CLUSTER}/{name}"),
        _ => name.to_owned(),
    };
    let desired = title(name, manifest);
    let found = before.as_ref().map(|it| title(&it.resource, &it.manifest));
    if let Some(found) = found.filter(|found| *found != desired) {
        return Err(Error::ForeignDirectory {
            path: layout.root().into(),
            found,
            desired,
        });
    }
    Ok((layout, lock, before))
}

/// Rejects a directory with foreign files, unless it has a state file.
fn check_contents(layout: &Layout) -> Result<(), Error> {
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
fn lock(layout: &Layout) -> Result<File, Error> {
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
async fn end_all(layout: &Layout, state: Option<&State>) -> Result<(), Error> {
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
fn reset(layout: &Layout) -> Result<(), Error> {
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
