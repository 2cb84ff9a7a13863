//! Settings of the Sentinel protocol.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Settings of the Sentinel protocol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Sentinel {
    /// Whether the instances answer as Sentinels, behind the Service `<resource>-sentinel` on port 26379. A change
    /// restarts them one at a time. Defaults to true for a `SingleMaster`, otherwise to false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Name under which clients ask for the primary.
    #[schemars(length(min = 1, max = 128), regex(pattern = r"^[A-Za-z0-9._-]+$"))]
    pub master_name: String,
}

impl Default for Sentinel {
    fn default() -> Self {
        Self {
            enabled: None,
            master_name: "mymaster".into(),
        }
    }
}
