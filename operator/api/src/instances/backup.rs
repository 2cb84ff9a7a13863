//! Backups to an object store or a volume.

#![expect(
    unreachable_pub,
    reason = "the schema derive repeats each type, `pub`, inside a function"
)]

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Store, schedule and retention of backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.url) != has(self.claimName)")
    .message("set either url, for an object store, or claimName, for a volume"))]
pub struct Backup {
    /// Location in an object store: `s3://BUCKET/PATH`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), regex(pattern = r"^s3://[^/\s]+(/\S*)?$"))]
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
    /// Number of backups to keep.
    #[serde(default = "default_keep")]
    #[schemars(range(min = 1, max = 10_000))]
    pub keep: u16,
}

fn default_keep() -> u16 {
    7
}
