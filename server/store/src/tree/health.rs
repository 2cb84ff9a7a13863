//! Whether a tree is known to be damaged. Every failed operation passes through here, so a client, a link, a
//! compaction and the scrub all mark the tree if they find damage. A file keeps the mark across restarts.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use tandem_lock::{Mutex, order};

use super::TreeError;

const FILE: &str = "DAMAGED";

#[derive(Debug)]
pub(super) struct Health {
    pub(super) directory: PathBuf,
    damage: Mutex<Option<String>, order::Innermost>,
    /// Keys whose rows lack a record that could not be replayed.
    pub(super) unknown: OnceLock<BTreeSet<Vec<u8>>>,
}

impl Health {
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_path_buf(),
            damage: Mutex::default(),
            unknown: OnceLock::new(),
        }
    }

    /// Takes over the mark of an earlier process.
    pub(super) fn load(&self) {
        *self.damage.lock() = std::fs::read_to_string(self.directory.join(FILE)).ok();
    }

    pub(super) fn damage(&self) -> Option<String> {
        self.damage.lock().clone()
    }

    /// Fails for a key whose value is unknown.
    #[inline]
    pub(super) fn check_known(&self, key: &[u8]) -> Result<(), TreeError> {
        if self.unknown.get().is_none_or(|keys| !keys.contains(key)) {
            return Ok(());
        }
        Err(self.unknown_key_error())
    }

    #[cold]
    pub(super) fn unknown_key_error(&self) -> TreeError {
        let text = "a write to the key needs a damaged part of a data file";
        TreeError {
            verb: "read",
            directory: self.directory.clone(),
            source: io::Error::new(io::ErrorKind::InvalidData, text).into(),
        }
    }

    /// Builds the error of an operation, and marks the tree if a file cannot be read correctly.
    #[cold]
    pub(super) fn error(&self, verb: &'static str, source: lsm_tree::Error) -> TreeError {
        let error = TreeError {
            verb,
            directory: self.directory.clone(),
            source,
        };
        if error.marks_tree() && self.damage().is_none() {
            let damage = error.describe();
            tracing::error!(damage, "a data file is damaged");
            // Without the file, the scrub finds the damage again after a restart.
            drop(std::fs::write(self.directory.join(FILE), &damage));
            *self.damage.lock() = Some(damage);
        }
        error
    }

    /// Removes the mark, because all files were read correctly since it was set.
    pub(super) fn clear(&self) {
        drop(std::fs::remove_file(self.directory.join(FILE)));
        *self.damage.lock() = None;
        tracing::info!(directory = %self.directory.display(), "the data files are intact again");
    }
}
