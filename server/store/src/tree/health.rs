//! Whether a tree is known to be damaged. Every failed operation passes through here, so a client, a link, a
//! compaction and the scrub all mark the tree if they find damage. A file keeps the mark across restarts.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use lsm_tree::TableId;
use tandem_lock::{Mutex, order};

use super::TreeError;

const FILE: &str = "DAMAGED";
/// The progress of an unfinished scrub.
const SCRUB_FILE: &str = "SCRUB";
/// The id of the table that a repair has last begun to replace.
const REPAIR_FILE: &str = "REPAIR";

#[derive(Debug)]
pub(super) struct Health {
    pub(super) directory: PathBuf,
    damage: Mutex<Option<String>, order::Innermost>,
    /// Number of times that this process has found damage.
    findings: AtomicU64,
    /// Keys whose rows lack a record that could not be replayed.
    pub(super) unknown: OnceLock<BTreeSet<Vec<u8>>>,
}

impl Health {
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_path_buf(),
            damage: Mutex::default(),
            findings: AtomicU64::new(0),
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

    pub(super) fn findings(&self) -> u64 {
        self.findings.load(Ordering::SeqCst)
    }

    pub(super) fn scrub_path(&self) -> PathBuf {
        self.directory.join(SCRUB_FILE)
    }

    /// Makes the next scrub begin with the first table.
    pub(super) fn forget_scrub(&self) {
        drop(std::fs::remove_file(self.scrub_path()));
    }

    pub(super) fn table_in_repair(&self) -> Option<TableId> {
        let text = std::fs::read_to_string(self.directory.join(REPAIR_FILE));
        text.ok()?.parse().ok()
    }

    /// Lets a restart continue with this table. If the note is lost, the scrub finds the table again.
    pub(super) fn begin_repair(&self, table: TableId) -> Result<(), TreeError> {
        let written = std::fs::write(self.directory.join(REPAIR_FILE), table.to_string());
        written.map_err(|error| self.error("repair", error.into()))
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
        if !error.marks_tree() {
            return error;
        }
        // The damage may be in a table that the scrub has passed.
        self.findings.fetch_add(1, Ordering::SeqCst);
        self.forget_scrub();
        if self.damage().is_none() {
            let damage = error.describe();
            tracing::error!(damage, "a data file is damaged");
            // Without the file, the scrub finds the damage again after a restart.
            drop(std::fs::write(self.directory.join(FILE), &damage));
            *self.damage.lock() = Some(damage);
        }
        error
    }

    /// Removes the mark after a scrub or repair that began at this number of findings, unless there have been more.
    pub(super) fn clear(&self, findings: u64) {
        let mut damage = self.damage.lock();
        if self.findings() != findings {
            return;
        }
        drop(std::fs::remove_file(self.directory.join(FILE)));
        drop(std::fs::remove_file(self.directory.join(REPAIR_FILE)));
        *damage = None;
        drop(damage);
        tracing::info!(directory = %self.directory.display(), "the data files are intact again");
    }
}
