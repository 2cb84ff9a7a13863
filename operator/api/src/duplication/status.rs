//! Status of a `Duplication`.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::condition::Condition;

/// Status of a duplication.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct DuplicationStatus {
    /// Generation of the resource that this status describes.
    #[serde(default)]
    pub observed_generation: i64,
    /// Time of the observation, RFC 3339. Updated with every change and at least once a minute: an older
    /// time means that no operator manages the resource.
    #[serde(default)]
    pub observed_at: String,
    /// The conditions `Ready`, `SwitchingOver`, `WriterMoved` and `DefinitionsDiffer`.
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_string()]))]
    #[serde(default)]
    pub conditions: Vec<Condition>,
    /// Phase of the least advanced database: `DS_INIT`, `DS_PREPARE`, `DS_APP`, `DS_LOG` or `DS_PAUSE`.
    #[serde(default)]
    pub status: String,
    /// The cluster that accepts writes, or `Any`. A list if the databases differ.
    #[serde(default)]
    pub writer: String,
    /// Seconds by which either cluster is behind the other.
    #[serde(default)]
    pub lag_seconds: u64,
    /// State of every database.
    #[serde(default)]
    pub databases: Vec<DatabaseStatus>,
}

impl DuplicationStatus {
    /// Returns the condition of this type.
    pub fn condition(&self, kind: &str) -> Option<&Condition> {
        self.conditions.iter().find(|found| found.kind == kind)
    }
}

/// State of one database.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct DatabaseStatus {
    /// Number of the database in this cluster.
    pub source: u32,
    /// Number of the database in the other cluster.
    pub target: u32,
    /// Id of the duplication in `DUP` commands.
    pub dup_id: u64,
    /// Phase of the database: `DS_INIT`, `DS_PREPARE`, `DS_APP`, `DS_LOG` or `DS_PAUSE`.
    pub status: String,
    /// Number of records that are durable in the other cluster. It never decreases, and is absent until the log is
    /// reserved on all instances.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmed: Option<u64>,
    /// Number of records that the other cluster lacks.
    pub pending: u64,
    /// Seconds by which either cluster is behind the other.
    pub lag_seconds: u64,
    /// The cluster that accepts writes, or `Any`.
    pub writer: String,
    /// Last value of `spec.writer` that the operator has processed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_writer: Option<String>,
    /// Last value of `spec.force` that the operator has processed.
    pub observed_force: bool,
}
