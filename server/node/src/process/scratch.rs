//! Prepares the data of `tandem import`. Append-only files are replayed on a temporary server without ports.

use super::start::Running;
use crate::import::aof;
use crate::import::file::Snapshot;
use crate::import::manifest::{Part, open_parts};
use anyhow::Context as _;
use std::fs::{self, File, Permissions};
use std::io::{self, BufWriter};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use tandem_config::Config;
use tempfile::TempDir;

/// Start of the name of an import's directory in `TMPDIR`.
const PREFIX: &str = "tandem-import-";
/// The data directory in it. It is created after the lock is taken, and tells it from a user's directory.
const STORE: &str = "temporary-store";

/// Settings of the temporary server. It has no use for an old log, and may share the machine with the target.
const SETTINGS: [&str; 4] = [
    "--databases=256",
    "--maxmemory=256mb",
    "--appendfsync=no",
    "--expire-logs-nums=1",
];

/// Reads and checks all of an RDB file, an append-only file, or an append-only directory or its manifest.
pub fn open_snapshot(path: &Path) -> anyhow::Result<Snapshot> {
    remove_leftovers();
    let open = || {
        let parts = open_parts(path)?;
        if let [only] = &parts[..]
            && let Some(snapshot) = Snapshot::check(only.file.try_clone()?)?
        {
            return Ok(snapshot);
        }
        Snapshot::check(replay(&parts)?)?.context("the temporary RDB file is invalid")
    };
    open().with_context(|| format!("nothing was imported from `{}`", path.display()))
}

/// Creates a private directory, and returns it with the lock that marks it as in use.
fn create_directory() -> io::Result<(TempDir, File)> {
    let directory = tempfile::Builder::new()
        .prefix(PREFIX)
        .permissions(Permissions::from_mode(0o700))
        .tempdir()?;
    let lock = File::open(directory.path())?;
    // If the file system cannot lock a directory, other imports cannot lock it either, and leave it alone.
    drop(lock.lock());
    fs::create_dir(directory.path().join(STORE))?;
    Ok((directory, lock))
}

/// Removes the directories of imports that were killed. Skips those that it cannot remove, such as other users'.
fn remove_leftovers() {
    let entries = fs::read_dir(std::env::temp_dir()).into_iter().flatten();
    for entry in entries.flatten() {
        let path = entry.path();
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && path.join(STORE).is_dir()
            && let Ok(lock) = File::open(&path)
            && lock.try_lock().is_ok()
        {
            drop(fs::remove_dir_all(&path));
        }
    }
}

/// Returns the result of the files as an RDB file without a name.
fn replay(parts: &[Part]) -> anyhow::Result<File> {
    let (directory, _lock) =
        create_directory().context("failed to create a temporary directory; set TMPDIR")?;
    let file = tempfile::tempfile()?;
    let mut config = Config::load(&SETTINGS.map(str::to_owned))?;
    (config.dir, config.port) = (directory.path().join(STORE), 0);
    let running = Running::start(config)?;
    let server = running.server();
    let converted = std::thread::scope(|scope| {
        // The thread loads Lua functions, which needs a large stack.
        let thread = std::thread::Builder::new().stack_size(tandem_script::STACK_BYTES);
        let convert = || aof::convert(server, parts, &mut BufWriter::new(&file));
        let joined = thread.spawn_scoped(scope, convert)?.join();
        joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    running.stop();
    converted.map(|()| file)
}
