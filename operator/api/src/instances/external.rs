//! Access for clients outside of the Kubernetes cluster.

#![expect(
    unreachable_pub,
    reason = "the schema derive repeats each type, `pub`, inside a function"
)]
#![expect(
    clippy::doc_markdown,
    reason = "the text of a field is its description in the definition, which has no Markdown"
)]

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::metadata::no_reserved_label;
use super::services::{ServiceType, TrafficPolicy, traffic_policy_needs_exposure};

/// A Service for each instance, with the name of that instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = traffic_policy_needs_exposure())]
pub struct ExternalAccess {
    /// Type of the Services. Clients are given the address of the load balancer, or that of the instance's node. With
    /// ClusterIP, route to the Services yourself, and set `addresses`.
    #[serde(rename = "type")]
    pub kind: ServiceType,
    /// The networks from which a load balancer accepts clients, such as `192.0.2.0/24`. By default, it accepts all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub load_balancer_source_ranges: Vec<String>,
    /// `Local` preserves the addresses of the clients. Defaults to `Cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// Class of the load balancers. To change it, delete the Services afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_balancer_class: Option<String>,
    /// Additional annotations, for example for a load balancer. `{instance}` in a value stands for the name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,
    /// Additional labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = no_reserved_label())]
    pub labels: BTreeMap<String, String>,
    /// The addresses that clients are given instead, by the name of the instance. A port defaults to that of the
    /// Service, or to its node port.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 1024))]
    pub addresses: BTreeMap<String, InstanceAddress>,
}

/// The host and the ports at which clients reach an instance.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct InstanceAddress {
    /// Host name or IP address.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[-A-Za-z0-9._:]+$"))]
    pub host: String,
    /// Port at which it serves clients in any role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub port: Option<u16>,
    /// Port at which it serves clients as the primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub rw_port: Option<u16>,
    /// Port at which it answers as a Sentinel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub sentinel_port: Option<u16>,
}
