//! Whether a tree is known to be damaged. Every failed operation passes through here, so a client, a link, a
//! compaction and the scrub all mark the tree if they find damage. A file keeps the mark across restarts.

use std::collections::BTreeSet;
use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use lsm_tree::TableId;
use tandem_lock::{Mutex, order};

use super::TreeError;
use crate::hash::hash_key;

const FILE: &str = "DAMAGED";
/// The progress of an unfinished scrub.
const SCRUB_FILE: &str = "SCRUB";
/// The id of the table that a repair has last begun to replace.
const REPAIR_FILE: &str = "REPAIR";

/// Keys whose rows lack a record that could not be replayed.
#[derive(Debug)]
struct Refusal {
    keys: BTreeSet<Vec<u8>>,
    hashes: BTreeSet<u64>,
    has_ended: AtomicBool,
}

#[derive(Debug)]
pub(super) struct Health {
    pub(super) directory: PathBuf,
    damage: Mutex<Option<String>, order::Innermost>,
    /// Number of times that this process has found damage.
    findings: AtomicU64,
    refusal: OnceLock<Refusal>,
}

impl Health {
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_path_buf(),
            damage: Mutex::default(),
            findings: AtomicU64::new(0),
            refusal: OnceLock::new(),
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

    pub(super) fn refuse(&self, keys: BTreeSet<Vec<u8>>) {
        let hashes = keys.iter().map(|key| hash_key(key)).collect();
        let refusal = Refusal {
            keys,
            hashes,
            has_ended: AtomicBool::new(false),
        };
        let is_first = self.refusal.set(refusal).is_ok();
        assert!(is_first, "only recovery refuses keys, and only once");
    }

    #[inline]
    fn current_refusal(&self) -> Option<&Refusal> {
        self.refusal
            .get()
            .filter(|it| !it.has_ended.load(Ordering::Acquire))
    }

    pub(super) fn refuses_keys(&self) -> bool {
        self.current_refusal().is_some()
    }

    pub(super) fn end_refusal(&self) {
        if let Some(refusal) = self.refusal.get() {
            refusal.has_ended.store(true, Ordering::Release);
        }
    }

    /// Fails if the value of a key with one of these hashes is unknown.
    pub(super) fn check_known_range(&self, hashes: RangeInclusive<u64>) -> Result<(), TreeError> {
        if let Some(refusal) = self.current_refusal()
            && !hashes.is_empty()
            && refusal.hashes.range(hashes).next().is_some()
        {
            return Err(self.unknown_key_error());
        }
        Ok(())
    }

    /// Fails for a key whose value is unknown.
    #[inline]
    pub(super) fn check_known(&self, key: &[u8]) -> Result<(), TreeError> {
        if self
            .current_refusal()
            .is_none_or(|it| !it.keys.contains(key))
        {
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
    /// The mark also stays while keys are refused, so that the repair continues.
    pub(super) fn clear(&self, findings: u64) {
        let mut damage = self.damage.lock();
        if self.findings() != findings || self.refuses_keys() {
            return;
        }
        drop(std::fs::remove_file(self.directory.join(FILE)));
        drop(std::fs::remove_file(self.directory.join(REPAIR_FILE)));
        *damage = None;
        drop(damage);
        tracing::info!(directory = %self.directory.display(), "the data files are intact again");
    }
}
