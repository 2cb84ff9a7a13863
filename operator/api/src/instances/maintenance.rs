//! Maintenance operations, declared as state. `kubectl tandem` has a command for each.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::names::InstanceName;

/// Maintenance operations.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Maintenance {
    /// Names of instances to stop, keeping their volumes unchanged. A primary switches over first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128), inner(length(max = 63)))]
    pub fenced: Vec<String>,

    /// Stops all instances. Volumes, Services and Secrets are kept.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub hibernate: bool,

    /// Disables automatic failover: a failed primary is restarted, but no replica is promoted. `-rw` still moves to
    /// another master.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub pause_failover: bool,

    /// Any change of this text restarts the instances one at a time. Ignored by `tandem local`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub restarted_at: Option<String>,

    /// Seconds that a replaced instance must run before a rolling update continues.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 604_800))]
    pub rollout_pause_seconds: Option<u32>,
}

impl Maintenance {
    /// Whether an instance must not run.
    pub fn stops(&self, instance: &InstanceName) -> bool {
        self.hibernate || self.fenced.iter().any(|name| name == instance.as_str())
    }
}
