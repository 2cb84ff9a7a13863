//! The place and the results of the audit of each receiver, and the file that keeps them over a restart.

use crate::base::machine::wall_ms;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tandem_link::endpoint::Permits;
use tandem_lock::Mutex;
use tandem_proto::status::audit::{AuditStatus, DifferingKey};
use tandem_store::checked_json;
use tandem_store::disk::RealDisk;
use tandem_store::resync::audit::{Cursor, Outcome};

const FILE: &str = "audit.json";
/// Number of differing keys that are named.
const NAMED_MAX: usize = 20;
/// Length at which the name of a key is cut.
const NAME_BYTES_MAX: usize = 200;
/// Shortest rest after a pass.
const REST_MS_MIN: u64 = 5 * 60_000;
/// Length of a rest relative to the pass before it.
const REST_FACTOR: u64 = 3;
/// Time after which an absent receiver is forgotten.
const KEPT_MS: u64 = 30 * 24 * 3_600_000;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Findings {
    differing: u64,
    named: Vec<DifferingKey>,
    skipped: u64,
}

/// The audit of one receiver. Databases are compared in the order of their stored numbers.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) database: u32,
    pub(super) cursor: Cursor,
    /// Time that the current pass has taken.
    pub(super) worked_ms: u64,
    /// The rest after the last pass, in Unix time.
    pub(super) rest_ms: std::ops::Range<u64>,
    /// The reason why the last step has failed.
    #[serde(skip)]
    pub(super) obstacle: Option<String>,
    current: Findings,
    previous: Findings,
    equal_at_ms: Option<u64>,
    updated_ms: u64,
}

impl Progress {
    /// Adds the result of a step in the database that clients select by this number.
    pub(super) fn note(&mut self, selected_as: u32, outcome: Outcome) {
        let findings = &mut self.current;
        findings.differing += outcome.differing.len() as u64;
        findings.skipped += outcome.skipped;
        let room = NAMED_MAX.saturating_sub(findings.named.len());
        for mut key in outcome.differing.into_iter().take(room) {
            key.truncate(NAME_BYTES_MAX);
            findings.named.push(DifferingKey {
                database: selected_as,
                key: key.escape_ascii().to_string(),
            });
        }
        self.obstacle = None;
        self.cursor = outcome.cursor;
        if self.cursor.is_at_end() {
            self.begin_database(self.database + 1);
        }
    }

    pub(super) fn begin_database(&mut self, number: u32) {
        self.database = number;
        self.cursor = Cursor::default();
    }

    pub(super) fn end_pass(&mut self, now_ms: u64) {
        self.previous = std::mem::take(&mut self.current);
        let mut rest_ms = REST_MS_MIN;
        if self.previous.differing == 0 {
            self.equal_at_ms = Some(now_ms);
            rest_ms = rest_ms.max(self.worked_ms * REST_FACTOR);
        }
        self.rest_ms = now_ms..now_ms + rest_ms;
        self.worked_ms = 0;
        self.obstacle = None;
        self.begin_database(0);
    }

    /// Returns the status. A difference shows at once, and until a whole pass has not found it.
    pub(super) fn status(&self) -> AuditStatus {
        let worse = if self.current.differing > self.previous.differing {
            &self.current
        } else {
            &self.previous
        };
        AuditStatus {
            equal_at_ms: self.equal_at_ms,
            differing_keys: worse.differing,
            keys: worse.named.clone(),
            skipped_keys: self.previous.skipped,
            obstacle: self.obstacle.clone(),
        }
    }
}

/// The contents of the file.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Stored {
    /// By instance id.
    receivers: BTreeMap<String, Progress>,
}

/// The audits of all receivers, linked or not.
#[derive(Debug)]
pub(crate) struct Audits {
    path: PathBuf,
    all: Mutex<Stored>,
    writing: Permits,
}

impl Audits {
    /// Reads the file in a data directory. If it is missing or damaged, all audits begin again.
    pub(super) fn load(directory: &Path) -> Self {
        let path = directory.join(FILE);
        let stored: Option<Stored> = checked_json::load(&RealDisk, &path).ok().flatten();
        Self {
            path,
            all: Mutex::new(stored.unwrap_or_default()),
            writing: Permits::new(1),
        }
    }

    pub(super) fn progress(&self, instance_id: &str) -> Progress {
        let all = self.all.lock();
        all.receivers.get(instance_id).cloned().unwrap_or_default()
    }

    pub(super) fn status(&self, instance_id: &str) -> AuditStatus {
        let all = self.all.lock();
        all.receivers
            .get(instance_id)
            .map(Progress::status)
            .unwrap_or_default()
    }

    pub(super) fn update(&self, instance_id: &str, mut progress: Progress) {
        let now_ms = wall_ms();
        progress.updated_ms = now_ms;
        let mut all = self.all.lock();
        all.receivers
            .retain(|_, it| now_ms.saturating_sub(it.updated_ms) < KEPT_MS);
        all.receivers.insert(instance_id.to_owned(), progress);
    }

    /// Writes the file. Returns false if that has failed, or another link is writing it.
    pub(super) fn store(&self) -> bool {
        let Some(_permit) = self.writing.take() else {
            return false;
        };
        let stored = self.all.lock().clone();
        checked_json::store_unsynced(&self.path, &stored).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_shows_at_once_and_until_a_clean_pass() {
        let mut progress = Progress::default();
        let outcome = Outcome {
            differing: (0..30u8).map(|byte| vec![byte]).collect(),
            ..Outcome::default()
        };
        progress.note(3, outcome);
        let found = progress.status();
        assert_eq!((found.differing_keys, found.keys.len()), (30, NAMED_MAX));
        assert_eq!(found.keys[0].key, "\\x00");
        progress.end_pass(1);
        assert_eq!(progress.status(), found);
        progress.end_pass(2);
        let clean = AuditStatus {
            equal_at_ms: Some(2),
            ..AuditStatus::default()
        };
        assert_eq!(progress.status(), clean);
    }
}
