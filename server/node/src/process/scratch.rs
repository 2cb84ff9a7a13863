//! Temporary data of the tools. For `tandem import`, append-only files are replayed on a server without ports.

use super::start::Running;
use crate::import::aof;
use crate::import::file::Snapshot;
use crate::import::manifest::{Part, open_parts};
use anyhow::Context as _;
use std::fs::{self, File, Permissions};
use std::io::{self, BufWriter};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use tandem_config::Config;
use tempfile::TempDir;

/// Start of the name of a directory in `TMPDIR`.
const PREFIX: &str = "tandem-";
/// The data directory in it. It is created after the lock is taken, and tells it from a user's directory.
const STORE: &str = "temporary-store";

/// Settings of the temporary server. It has no use for an old log, and may share the machine with the target.
const SETTINGS: [&str; 4] = [
    "--databases=256",
    "--maxmemory=256mb",
    "--appendfsync=no",
    "--expire-logs-nums=1",
];

/// Reads and checks all of an RDB file, an append-only file, or an append-only directory or its manifest. `open` returns
/// the content of a file in a form that can be read several times.
pub fn open_snapshot(
    path: &Path,
    open: &dyn Fn(&Path) -> anyhow::Result<File>,
) -> anyhow::Result<Snapshot> {
    remove_leftovers();
    let read = || {
        let parts = open_parts(path, open)?;
        if let [only] = &parts[..]
            && let Some(snapshot) = Snapshot::check(only.file.try_clone()?)?
        {
            return Ok(snapshot);
        }
        replay(&parts)
    };
    read().with_context(|| format!("nothing was imported from `{}`", path.display()))
}

/// A private directory in `TMPDIR`. It is removed when it is dropped, or after a kill, by the next tool that needs one.
#[derive(Debug)]
pub(super) struct Scratch {
    directory: TempDir,
    /// Marks it as in use.
    _lock: File,
}

impl Scratch {
    /// Creates the directory of a tool.
    pub(super) fn create(tool: &str) -> anyhow::Result<Self> {
        remove_leftovers();
        let create = || {
            let directory = tempfile::Builder::new()
                .prefix(&format!("{PREFIX}{tool}-"))
                .permissions(Permissions::from_mode(0o700))
                .tempdir()?;
            let lock = File::open(directory.path())?;
            // If the file system cannot lock a directory, other tools cannot lock it either, and leave it alone.
            drop(lock.lock());
            fs::create_dir(directory.path().join(STORE))?;
            io::Result::Ok(Self {
                directory,
                _lock: lock,
            })
        };
        create().context("failed to create a temporary directory; set TMPDIR")
    }

    /// Returns the place for the data.
    pub(super) fn path(&self) -> PathBuf {
        self.directory.path().join(STORE)
    }
}

/// Removes the directories of tools that were killed. Skips those that it cannot remove, such as other users'.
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
fn replay(parts: &[Part]) -> anyhow::Result<Snapshot> {
    let scratch = Scratch::create("import")?;
    let file = tempfile::tempfile()?;
    let mut config = Config::load(&SETTINGS.map(str::to_owned))?;
    (config.dir, config.port) = (scratch.path(), 0);
    let running = Running::start(config)?;
    let server = running.server();
    let converted = std::thread::scope(|scope| {
        // The thread loads Lua functions, which needs a large stack.
        let thread = std::thread::Builder::new().stack_size(tandem_script::STACK_BYTES);
        let convert = || aof::convert(server, parts, &mut BufWriter::new(&file));
        let joined = thread.spawn_scoped(scope, convert)?.join();
        joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    let has_search_indexes = server.instance.import.progress.lock().has_search_indexes;
    running.stop();
    converted?;
    let mut snapshot = Snapshot::check(file)?.context("the temporary RDB file is invalid")?;
    snapshot.has_search_indexes = has_search_indexes;
    Ok(snapshot)
}
