//! Whether a tree is known to be damaged. Every failed operation passes through here, so a client, a link, a
//! compaction and the scrub all mark the tree if they find damage. A file keeps the mark across restarts.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::TreeError;

const FILE: &str = "DAMAGED";

#[derive(Debug)]
pub(super) struct Health {
    pub(super) directory: PathBuf,
    damage: Mutex<Option<String>>,
}

impl Health {
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_path_buf(),
            damage: Mutex::default(),
        }
    }

    /// Takes over the mark of an earlier process.
    pub(super) fn load(&self) {
        *self.damage.lock() = std::fs::read_to_string(self.directory.join(FILE)).ok();
    }

    pub(super) fn damage(&self) -> Option<String> {
        self.damage.lock().clone()
    }

    /// Builds the error of an operation, and marks the tree if a file cannot be read correctly.
    #[cold]
    pub(super) fn error(&self, verb: &'static str, source: lsm_tree::Error) -> TreeError {
        let error = TreeError {
            verb,
            directory: self.directory.clone(),
            source,
        };
        if (error.is_damage() || error.is_of_device()) && self.damage().is_none() {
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
