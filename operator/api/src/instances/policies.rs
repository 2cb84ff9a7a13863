//! Settings of the disruption budgets and network policies.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::scheduling::strip_descriptions;

/// Settings of the disruption budgets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Budgets {
    /// Whether the operator creates the disruption budgets.
    pub enabled: bool,
    /// Lets node autoscalers remove the nodes of instances. Any one pod can then be evicted at a time, and a
    /// primary hands over its role while it shuts down.
    pub allow_consolidation: bool,
}

impl Default for Budgets {
    fn default() -> Self {
        Self {
            enabled: true,
            allow_consolidation: false,
        }
    }
}

/// Settings of the network policies.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NetworkPolicy {
    /// Whether the operator creates the network policies.
    pub enabled: bool,
    /// The peers that may connect, besides the operator and the pods of this resource. Without this field, the
    /// policies of the namespace decide. An empty list admits only what those name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(transform = strip_descriptions, length(max = 64))]
    pub clients: Option<Vec<NetworkPolicyPeer>>,
    /// The peers that may read the metrics, and reach the ports of sidecars. Defaults to `clients`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(transform = strip_descriptions, length(max = 64))]
    pub metrics_from: Option<Vec<NetworkPolicyPeer>>,
    /// The peers that may reach the port for other clusters. Without this field, the policies of the namespace decide.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(transform = strip_descriptions, length(max = 64))]
    pub duplication_from: Option<Vec<NetworkPolicyPeer>>,
    /// Adds egress rules, for a namespace that denies egress. The pods can then reach only each other, DNS, the
    /// ports below, and what other policies allow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub egress: Option<Egress>,
}

impl Default for NetworkPolicy {
    fn default() -> Self {
        Self {
            enabled: true,
            clients: None,
            metrics_from: None,
            duplication_from: None,
            egress: None,
        }
    }
}

/// TCP ports that the pods can reach at any address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Egress {
    /// Ports that the instances may connect to in other clusters.
    #[schemars(length(max = 16), inner(range(min = 1)))]
    pub duplication_ports: Vec<u16>,
    /// Ports of the object store that the backup Jobs may connect to.
    #[schemars(length(max = 16), inner(range(min = 1)))]
    pub backup_ports: Vec<u16>,
}

impl Default for Egress {
    fn default() -> Self {
        Self {
            duplication_ports: vec![9379],
            backup_ports: vec![443],
        }
    }
}
