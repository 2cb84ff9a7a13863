//! The file from which a copy resumes.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use tandem_local::files::atomic::{Durable, write_atomically};

use super::journal::Journal;
use crate::keyspace::scan::Scan;

/// Progress of a copy. It is saved only after the target has acknowledged all that it describes.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct State {
    /// Addresses and databases of the source and the target.
    pub(super) route: String,
    /// Index of the source that is being scanned.
    #[serde(default)]
    pub(super) source_index: usize,
    pub(super) scan: Scan,
    /// Number of keys that the scan has returned.
    pub(super) key_count: usize,
    /// Position in Kvrocks' log up to which changes are copied.
    pub(super) sequence: Option<u64>,
    /// Whether changes were missed, so that all keys have to be compared.
    pub(super) is_stale: bool,
}

/// The location of a state, which one process uses at a time.
pub(super) struct StateFile {
    pub(super) path: PathBuf,
    /// A separate file, because each save replaces the state's. `None` if nothing is saved.
    lock: Option<File>,
    pub(super) journal: Journal,
}

impl StateFile {
    /// Returns a location for a state that is not saved.
    pub(super) fn none() -> Self {
        Self {
            path: PathBuf::new(),
            lock: None,
            journal: Journal::default(),
        }
    }

    pub(super) fn lock(path: &Path) -> Result<Self> {
        let lock = File::create(path.with_added_extension("lock")).with_context(|| {
            format!(
                "failed to lock `{}`; choose another --state",
                path.display()
            )
        })?;
        lock.try_lock().with_context(|| {
            format!(
                "another copy is using `{}`; stop it, or choose another --state",
                path.display()
            )
        })?;
        Ok(Self {
            path: path.to_owned(),
            lock: Some(lock),
            journal: Journal::default(),
        })
    }

    pub(super) fn journal_path(&self) -> PathBuf {
        self.path.with_added_extension("journal")
    }

    /// Returns the saved state, if there is one. Fails if it belongs to another route.
    pub(super) fn load(&self, route: &str) -> Result<Option<State>> {
        let path = self.path.display();
        let bytes = match fs::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.with_context(|| format!("failed to read `{path}`"))?,
        };
        let state: State = serde_json::from_slice(&bytes).with_context(|| {
            format!("`{path}` is not the state of a copy; choose another --state, and empty the target to start over")
        })?;
        ensure!(
            state.route == route,
            "`{path}` belongs to the copy {}; repeat those addresses, or choose another --state",
            state.route
        );
        Ok(Some(state))
    }

    pub(super) fn save(&mut self, state: &State) -> Result<()> {
        if self.lock.is_none() {
            return Ok(());
        }
        let bytes = serde_json::to_vec(state)?;
        if let Err(error) = write_atomically(&self.path, &bytes, Durable::Yes) {
            // The journal may have filled the disk.
            self.journal.give_up(&error.to_string());
            write_atomically(&self.path, &bytes, Durable::Yes)?;
        }
        Ok(())
    }

    /// Removes the state, so that the same command cannot overwrite what clients write to the target from now on.
    pub(super) fn remove(&self) -> Result<()> {
        let journal = self.journal.is_kept().then(|| self.journal_path());
        let own = [self.path.clone(), self.path.with_added_extension("lock")];
        for path in own.iter().chain(&journal) {
            fs::remove_file(path)
                .with_context(|| format!("failed to remove `{}`", path.display()))?;
        }
        Ok(())
    }
}
