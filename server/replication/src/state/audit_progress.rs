//! The place and the results of the audit of each receiver, and the file that keeps them over a restart.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tandem_instance::base::machine::wall_ms;
use tandem_link::endpoint::Permits;
use tandem_lock::Mutex;
use tandem_proto::status::audit::{AuditStatus, DifferingKey};
use tandem_proto::{InstanceId, StoredDatabase};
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
/// Failed steps in a row after which a pass continues with the next database.
const FAILURES_MAX: u32 = 30;
/// Time after which an absent receiver is forgotten.
const KEPT_MS: u64 = 30 * 24 * 3_600_000;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Findings {
    differing: u64,
    named: Vec<DifferingKey>,
    skipped: u64,
}

/// The audit of one database of a receiver.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct DatabaseAudit {
    cursor: Cursor,
    /// What was found before the cursor.
    current: Findings,
    /// What the last complete comparison has found.
    previous: Findings,
    obstacle: Option<Obstacle>,
}

/// The reason why the latest steps have failed, and their number.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Obstacle {
    reason: String,
    failures: u32,
}

/// The audit of one receiver. Databases are compared in the order of their stored numbers.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) database: StoredDatabase,
    /// Time that the current pass has taken.
    pub(crate) worked_ms: u64,
    /// The rest after the last pass, in Unix time.
    pub(crate) rest_ms: std::ops::Range<u64>,
    /// The databases that are unfinished or have findings.
    databases: BTreeMap<StoredDatabase, DatabaseAudit>,
    equal_at_ms: Option<u64>,
    updated_ms: u64,
}

impl Progress {
    /// Moves on to a database, and returns the place in it. Forgets those in between, which are no longer served.
    pub(crate) fn enter(&mut self, number: StoredDatabase) -> Cursor {
        let gone = self.database..number;
        self.databases.retain(|other, _| !gone.contains(other));
        self.database = number;
        self.entered().cursor.clone()
    }

    fn entered(&mut self) -> &mut DatabaseAudit {
        self.databases.entry(self.database).or_default()
    }

    /// Adds the result of a step in the database that clients select by this number.
    pub(crate) fn note(&mut self, selected_as: u32, outcome: Outcome) {
        let audit = self.entered();
        let findings = &mut audit.current;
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
        audit.obstacle = None;
        audit.cursor = outcome.cursor;
        if audit.cursor.is_at_end() {
            self.end_database();
        }
    }

    fn end_database(&mut self) {
        let audit = self.entered();
        audit.cursor = Cursor::default();
        audit.previous = std::mem::take(&mut audit.current);
        if audit.previous.differing == 0 && audit.previous.skipped == 0 {
            self.databases.remove(&self.database);
        }
        self.database = self.database.next();
    }

    /// Notes a step without a result. A database that keeps failing is left to the next pass, with its place.
    pub(crate) fn note_failure(&mut self, reason: String) {
        let obstacle = self.entered().obstacle.get_or_insert_default();
        obstacle.reason = reason;
        obstacle.failures = obstacle.failures.saturating_add(1);
        if obstacle.failures >= FAILURES_MAX {
            self.database = self.database.next();
        }
    }

    /// Ends a pass because no further database is served. The copies count as equal only if it has finished all.
    pub(crate) fn end_pass(&mut self, now_ms: u64) {
        self.databases.retain(|number, _| *number < self.database);
        let status = self.status();
        let mut rest_ms = REST_MS_MIN;
        if status.differing_keys == 0 && status.obstacle.is_none() {
            self.equal_at_ms = Some(now_ms);
            rest_ms = rest_ms.max(self.worked_ms * REST_FACTOR);
        }
        self.rest_ms = now_ms..now_ms + rest_ms;
        self.worked_ms = 0;
        self.database = StoredDatabase(0);
    }

    /// Forgets the differences in a database whose data is being replaced, so that its comparison begins again.
    pub(crate) fn note_full_resync(&mut self, number: StoredDatabase) {
        let Some(audit) = self.databases.get_mut(&number) else {
            return;
        };
        if audit.current.differing > 0 || audit.previous.differing > 0 {
            *audit = DatabaseAudit::default();
            // Keeps a pass that is already beyond the database from finding the copies equal.
            audit.obstacle = Some(Obstacle {
                reason: "a database was not compared since its full resync".to_owned(),
                failures: 0,
            });
        }
    }

    /// Returns the status. A difference shows at once, and until a whole comparison of its database has not found it.
    pub(crate) fn status(&self) -> AuditStatus {
        let mut status = AuditStatus {
            equal_at_ms: self.equal_at_ms,
            ..AuditStatus::default()
        };
        for audit in self.databases.values() {
            let worse = if audit.current.differing > audit.previous.differing {
                &audit.current
            } else {
                &audit.previous
            };
            status.differing_keys += worse.differing;
            let room = NAMED_MAX - status.keys.len();
            status.keys.extend(worse.named.iter().take(room).cloned());
            status.skipped_keys += audit.previous.skipped;
        }
        let obstacle = self.databases.values().find_map(|it| it.obstacle.as_ref());
        status.obstacle = obstacle.map(|it| it.reason.clone());
        status
    }
}

/// The contents of the file.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Stored {
    /// By instance id.
    receivers: BTreeMap<InstanceId, Progress>,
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
    pub(crate) fn load(directory: &Path) -> Self {
        let path = directory.join(FILE);
        let stored: Option<Stored> = checked_json::load(&RealDisk, &path).ok().flatten();
        Self {
            path,
            all: Mutex::new(stored.unwrap_or_default()),
            writing: Permits::new(1),
        }
    }

    pub(crate) fn progress(&self, instance_id: &InstanceId) -> Progress {
        let all = self.all.lock();
        all.receivers.get(instance_id).cloned().unwrap_or_default()
    }

    pub(crate) fn status(&self, instance_id: &InstanceId) -> AuditStatus {
        let all = self.all.lock();
        all.receivers
            .get(instance_id)
            .map_or_default(Progress::status)
    }

    pub(crate) fn update(&self, instance_id: &InstanceId, mut progress: Progress) {
        let now_ms = wall_ms();
        progress.updated_ms = now_ms;
        let mut all = self.all.lock();
        all.receivers
            .retain(|_, it| now_ms.saturating_sub(it.updated_ms) < KEPT_MS);
        all.receivers.insert(instance_id.clone(), progress);
    }

    /// Writes the file. Returns false if that has failed, or another link is writing it.
    pub(crate) fn store(&self) -> bool {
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

    const END: u64 = u64::MAX;

    /// Notes a step up to a hash that finds this many differences.
    fn step(progress: &mut Progress, number: StoredDatabase, reached: u64, differing: u8) {
        let cursor = serde_json::json!({"reached": reached, "large": []});
        let outcome = Outcome {
            cursor: serde_json::from_value(cursor).unwrap(),
            differing: (0..differing).map(|byte| vec![byte]).collect(),
            ..Outcome::default()
        };
        progress.enter(number);
        progress.note(number.0, outcome);
    }

    fn equal_at(ms: u64) -> AuditStatus {
        AuditStatus {
            equal_at_ms: Some(ms),
            ..AuditStatus::default()
        }
    }

    #[test]
    fn a_difference_shows_at_once_and_until_a_clean_pass() {
        let mut progress = Progress::default();
        step(&mut progress, StoredDatabase(3), 7, 30);
        let found = progress.status();
        assert_eq!((found.differing_keys, found.keys.len()), (30, NAMED_MAX));
        assert_eq!(found.keys[0].key, "\\x00");
        step(&mut progress, StoredDatabase(3), END, 0);
        progress.end_pass(1);
        step(&mut progress, StoredDatabase(3), 7, 0);
        assert_eq!(progress.status(), found);
        step(&mut progress, StoredDatabase(3), END, 0);
        progress.end_pass(2);
        assert_eq!(progress.status(), equal_at(2));
    }

    #[test]
    fn a_failing_database_keeps_its_place_and_holds_up_no_other() {
        let mut progress = Progress::default();
        step(&mut progress, StoredDatabase(0), 7, 0);
        for _ in 0..FAILURES_MAX {
            assert_eq!(progress.database, StoredDatabase(0));
            progress.note_failure("damaged".to_owned());
        }
        assert_eq!(progress.database, StoredDatabase(1));
        step(&mut progress, StoredDatabase(1), END, 0);
        progress = checked_json::decode(&checked_json::encode(&progress).unwrap()).unwrap();
        progress.end_pass(1);
        assert_eq!(progress.status().equal_at_ms, None);
        assert_eq!(progress.status().obstacle.as_deref(), Some("damaged"));
        let cursor = serde_json::to_value(progress.enter(StoredDatabase(0))).unwrap();
        assert_eq!(cursor["reached"], 7);
        step(&mut progress, StoredDatabase(0), END, 0);
        step(&mut progress, StoredDatabase(1), END, 0);
        progress.end_pass(2);
        assert_eq!(progress.status(), equal_at(2));
    }

    #[test]
    fn differences_are_forgotten_only_for_a_database_that_is_replaced_or_gone() {
        let mut progress = Progress::default();
        for number in StoredDatabase::all(3) {
            step(&mut progress, number, END, 1);
        }
        progress.note_full_resync(StoredDatabase(1));
        progress.end_pass(1);
        assert_eq!(progress.status().differing_keys, 2);
        step(&mut progress, StoredDatabase(1), END, 0);
        progress.end_pass(2);
        assert_eq!(progress.status(), equal_at(2));
    }
}
