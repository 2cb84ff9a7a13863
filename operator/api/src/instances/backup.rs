//! Backups to an object store or a volume.

#![expect(
    unreachable_pub,
    reason = "the schema derive repeats each type, `pub`, inside a function"
)]

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::resources::Resources;
use super::scheduling::Scheduling;

/// Store, schedule and retention of backups.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.url) != has(self.claimName)")
    .message("set either url, for an object store, or claimName, for a volume"))]
pub struct Backup {
    /// Location in an object store: `s3://BUCKET/PATH`, `gs://BUCKET/PATH` or `az://CONTAINER/PATH`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), regex(pattern = r"^(s3|gs|az)://[^/\s]+(/\S*)?$"))]
    pub url: Option<String>,
    /// Existing volume claim for the backups, as an alternative to `url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: Option<String>,
    /// Secret with environment variables for the object store, such as `AWS_ACCESS_KEY_ID`,
    /// `AWS_SECRET_ACCESS_KEY`, `AWS_REGION` and `AWS_ENDPOINT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// Schedule in cron format and UTC, for example `0 3 * * *`. Without one, backups are taken on request only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 256),
        regex(pattern = r"^(@(hourly|daily|weekly|monthly)|\S+( \S+){4})$")
    )]
    pub schedule: Option<String>,
    /// Number of scheduled backups to keep, or of days without a schedule. Additional backups do not displace them.
    #[serde(default = "default_keep")]
    #[schemars(range(min = 1, max = 10_000))]
    pub keep: u16,
    /// Archives the log continuously, so that the data can be restored as of any moment.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub archive: bool,
    /// Restores the backups on trial, and compares the result with the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<Verify>,
    /// Resource requests and limits of the Jobs. By default, they request `100m` and `128Mi` and are limited to
    /// `256Mi`, or `1Gi` to verify, and to at most `500m` if the servers have a CPU limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// Scheduling, labels and annotations of the pods of the Jobs. Tolerations and image pull secrets default to
    /// those of the servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<Scheduling>,
    /// Existing service account of the Jobs, for example one with a cloud identity. Defaults to that of the servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$")
    )]
    pub service_account_name: Option<String>,
}

impl Backup {
    /// Variable for `tandem backup --interval`. Unlike the option, it is ignored by the images of earlier releases.
    pub const INTERVAL_VARIABLE: &'static str = "TANDEM_BACKUP_INTERVAL";

    /// Returns the mean time between two scheduled backups, unless it is a day, which the tools assume.
    pub fn interval_minutes(&self) -> Option<u64> {
        let minutes = super::schedule::mean_interval_minutes(self.schedule.as_deref()?)?;
        (minutes != 24 * 60).then_some(minutes)
    }
}

impl Default for Backup {
    fn default() -> Self {
        Self {
            url: None,
            claim_name: None,
            secret_name: None,
            schedule: None,
            keep: default_keep(),
            archive: false,
            verify: None,
            resources: None,
            scheduling: None,
            service_account_name: None,
        }
    }
}

/// Schedule and extent of the verification of backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Verify {
    /// Schedule in cron format and UTC. Without one, backups are verified on request only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 256),
        regex(pattern = r"^(@(hourly|daily|weekly|monthly)|\S+( \S+){4})$")
    )]
    pub schedule: Option<String>,
    /// Number of the newest backups that are read, with their log. By default, all are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub last: Option<u16>,
    /// Existing volume claim with room for the largest database. By default, the node's disk is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub scratch_claim_name: Option<String>,
}

impl Verify {
    /// Type of the condition that reports the latest verification.
    pub const CONDITION: &'static str = "BackupVerified";
}

/// The backup or moment from which a new resource starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.url) != has(self.claimName)")
    .message("set either url, for an object store, or claimName, for a volume"))]
pub struct RestoreFrom {
    /// Location in an object store: `s3://BUCKET/PATH`, `gs://BUCKET/PATH` or `az://CONTAINER/PATH`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), regex(pattern = r"^(s3|gs|az)://[^/\s]+(/\S*)?$"))]
    pub url: Option<String>,
    /// Volume claim with the backups, as an alternative to `url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: Option<String>,
    /// Secret with environment variables for the object store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// Id of the backup. Defaults to the newest one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub backup: Option<String>,
    /// Moment up to which the archived log is replayed, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 40),
        regex(pattern = r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)$")
    )]
    pub until: Option<String>,
}

impl RestoreFrom {
    /// Type of the condition that reports the restore.
    pub const CONDITION: &'static str = "Restored";
}

/// The period to which the archive can restore the data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ArchivePeriod {
    /// Earliest moment, RFC 3339. Absent until there is a base backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earliest_at: Option<String>,
    /// Latest moment, RFC 3339. Updated once a minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest_at: Option<String>,
    /// Time since which the archiver has been unable to check its store, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreviewed_since: Option<String>,
}

impl ArchivePeriod {
    /// Type of the condition that reports whether the archive is current.
    pub const CONDITION: &'static str = "Archived";
    /// Its reason after `spec.backup.archive` was removed.
    pub const ENDING: &str = "ArchiveEnding";
}

/// Outcome of the latest backups or verifications.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupStatus {
    /// End of the last successful run, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_success_at: Option<String>,
    /// Time of the last run that failed or could not start, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failure_at: Option<String>,
    /// Cause of that failure.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub last_failure: String,
}

impl BackupStatus {
    /// Type of the condition that reports the latest backup.
    pub const CONDITION: &'static str = "BackedUp";

    /// Whether no run has succeeded since the last failure.
    pub fn is_failing(&self) -> bool {
        // Times in one format compare as text.
        self.last_failure_at > self.last_success_at
    }
}

fn default_keep() -> u16 {
    7
}
