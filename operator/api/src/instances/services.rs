//! Settings of the Services.

#![expect(
    unreachable_pub,
    reason = "the schema derive repeats each type, `pub`, inside a function"
)]

use std::collections::BTreeMap;

use kube::KubeSchema;
use kube::core::Rule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::metadata::no_reserved_label;

/// Settings of each Service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Services {
    /// `<resource>-rw`, which routes to one primary.
    pub rw: Service,
    /// The instances that `<resource>-rw` selects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rw_targets: Option<RwTargets>,
    /// `<resource>-ro`, which routes to the replicas, or to the primaries if no replica is available.
    pub ro: Service,
    /// `<resource>-a`, which routes to the primary of group `a`.
    pub a: Service,
    /// `<resource>-b`, which routes to the primary of group `b`.
    pub b: Service,
    /// `<resource>-duplication`, which exists while other clusters connect to this one.
    pub duplication: Service,
}

impl Services {
    /// Returns the settings of each Service by the suffix of its name.
    pub fn by_suffix(&self) -> BTreeMap<String, Service> {
        let Self {
            rw,
            rw_targets: _,
            ro,
            a,
            b,
            duplication,
        } = self;
        [
            ("rw", rw),
            ("ro", ro),
            ("a", a),
            ("b", b),
            ("duplication", duplication),
        ]
        .map(|(suffix, service)| (suffix.to_string(), service.clone()))
        .into()
    }
}

/// Settings of the Services that every kind has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SharedServices {
    /// `<resource>-rw`, which routes to one primary at a time.
    pub rw: Service,
    /// The instances that `<resource>-rw` selects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rw_targets: Option<RwTargets>,
    /// `<resource>-ro`, which routes to the replicas, or to the primaries if no replica is available.
    pub ro: Service,
    /// `<resource>-duplication`, which exists while other clusters connect to this one.
    pub duplication: Service,
}

impl SharedServices {
    /// Returns the settings of each Service by the suffix of its name.
    pub fn by_suffix(&self) -> BTreeMap<String, Service> {
        [
            ("rw", &self.rw),
            ("ro", &self.ro),
            ("duplication", &self.duplication),
        ]
        .map(|(suffix, service)| (suffix.to_string(), service.clone()))
        .into()
    }
}

/// The instances that `<resource>-rw` selects. `Primary`, the default: only a primary, so that the Service has to change
/// in a failover. `Voters`: that primary and its replicas, which forward to it, so that a failover needs neither the
/// operator nor the API server. `Voters` needs `sync.mode: Quorum` and at least two replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RwTargets {
    /// One primary.
    #[default]
    Primary,
    /// All instances of its group.
    Voters,
}

/// Settings of one Service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ranges_need_a_load_balancer(), validation = traffic_policy_needs_exposure())]
pub struct Service {
    /// Service type.
    #[serde(default, rename = "type")]
    pub kind: ServiceType,
    /// The networks from which a load balancer accepts clients, such as `192.0.2.0/24`. By default, it accepts all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub load_balancer_source_ranges: Vec<String>,
    /// `Local` preserves the addresses of external clients. Defaults to `Cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// Additional annotations, for example for a load balancer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,
    /// Additional labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = no_reserved_label())]
    pub labels: BTreeMap<String, String>,
}

/// Service type.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ServiceType {
    /// Reachable inside the cluster only.
    #[default]
    ClusterIP,
    /// Reachable on a port of every node.
    NodePort,
    /// Reachable through a load balancer of the cloud provider.
    LoadBalancer,
}

impl ServiceType {
    /// Returns the value of `type` in a Service.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClusterIP => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        }
    }
}

/// The nodes that accept external traffic for a Service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(
    missing_docs,
    reason = "a description of each would change the form of the schema"
)]
pub enum TrafficPolicy {
    Cluster,
    Local,
}

impl TrafficPolicy {
    /// Returns the value of `externalTrafficPolicy` in a Service.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "Cluster",
            Self::Local => "Local",
        }
    }
}

fn ranges_need_a_load_balancer() -> Rule {
    Rule::new(
        "!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0 || \
         self.type == 'LoadBalancer'",
    )
    .message("loadBalancerSourceRanges needs type LoadBalancer; use networkPolicy.clients instead")
}

pub(super) fn traffic_policy_needs_exposure() -> Rule {
    Rule::new("!has(self.externalTrafficPolicy) || self.type != 'ClusterIP'")
        .message("externalTrafficPolicy needs type NodePort or LoadBalancer")
}
