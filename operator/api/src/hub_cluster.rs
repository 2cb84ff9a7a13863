//! The `HubCluster` resource: two to twenty members that all accept writes and exchange them through a hub.

#![expect(
    unreachable_pub,
    reason = "the schema derive repeats each type, `pub`, inside a function"
)]
#![expect(
    clippy::doc_markdown,
    reason = "the text of a field is its description in the definition, which has no Markdown"
)]

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::instances::{
    Auth, Backup, Budgets, Extras, Failover, ImagePullPolicy, Maintenance, Metadata, NetworkPolicy,
    ReclaimPolicy, Resources, Scheduling, SecurityContext, Service, Storage, Sync, Tls, config,
};
use crate::object::Object;

pub use crate::instances::FleetStatus as HubClusterStatus;

/// Name of the group that relays writes. No member can have it.
pub const HUB: &str = "hub";

/// Members that replicate to each other through a hub.
#[derive(CustomResource, Debug, Clone, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "tandem.dev",
    version = "v1alpha1",
    kind = "HubCluster",
    plural = "hubclusters",
    shortname = "hc",
    category = "tandem",
    namespaced,
    status = "HubClusterStatus",
    derive = "PartialEq",
    doc = "Members that all accept writes and replicate to each other through a hub, each with its own replicas.",
    validation = Rule::new("size(self.metadata.name) <= 40")
        .message("the name can have at most 40 characters, because suffixes are added to it"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("the name must consist of lower-case letters, digits and `-`, and start with a letter"),
    validation = Rule::new("!self.metadata.name.matches('-(a|b|ro|rw)$') || oldSelf.hasValue()")
        .message("the name must not end in -a, -b, -ro or -rw: Services of another resource have such names")
        .optional_old_self(true),
    printcolumn(name = "Ready", type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#),
    printcolumn(name = "Members", type_ = "string", json_path = ".status.activeMembers"),
    printcolumn(name = "Hub", type_ = "string",
        json_path = r#".status.groups[?(@.name=="hub")].primary"#),
    printcolumn(name = "Lag", type_ = "integer", json_path = ".status.lagRecords"),
    printcolumn(name = "Observed", type_ = "date", json_path = ".status.observedAt"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Reason", type_ = "string", priority = 1,
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#),
    printcolumn(name = "Status", type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].message"#)
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.members.all(m, has(m.external) || self.sync.durableAcks <= m.replicas)")
        .message("sync.durableAcks is greater than the replicas of a member: every write to it would be refused"),
    validation = Rule::new("!has(self.sync.mode) || self.sync.mode != 'Quorum' || \
                            self.members.all(m, m.replicas > 0)")
        .message("sync.mode Quorum needs a replica in every member; raise replicas, or set sync.mode to Async"),
    validation = Rule::new("self.members.all(m, !has(m.serverId) || \
                            self.members.exists_one(o, has(o.serverId) && o.serverId == m.serverId))")
        .message("two members have the same serverId; omit it to have one generated"),
    validation = Rule::new("self.members.exists(m, !has(m.external))")
        .message("all members are external; add one that runs here"),
    validation = Rule::new("!has(oldSelf.auth) || has(self.auth)")
        .message("auth cannot be removed; change auth.secretName, or create a new resource"),
    validation = Rule::new("has(self.tls) == has(oldSelf.tls)")
        .message("tls can only be set when the resource is created: encrypted and unencrypted instances cannot \
                  replicate to each other; restore the previous value"),
)]
pub struct HubClusterSpec {
    /// Groups of instances that clients write to, by name. `-rw` prefers them in this order. A new member
    /// receives all data before it accepts clients. A removed member hands its writes over before it stops.
    #[schemars(length(min = 2, max = 20))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    pub members: Vec<Member>,

    /// The group that relays writes between the members.
    #[serde(default)]
    pub hub: Hub,

    /// Server image. Defaults to the operator's image, for new pods only. Ignored by `tandem local`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// Image pull policy of the pods. Defaults to the Kubernetes default for the image tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_pull_policy: Option<ImagePullPolicy>,

    /// Persistent volume of each instance.
    #[serde(default)]
    pub storage: Storage,

    /// Resource requests and limits of each instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// Server configuration, with the keys of the configuration file. Changes to live keys apply at once;
    /// changes to other keys restart the instances one at a time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64, "additionalProperties" = {
        "type": "string", "maxLength": 1024, "pattern": r"^[^\x00-\x1f\x7f]*$"
    }))]
    #[x_kube(
        validation = Rule::new(config::no_reserved_keys())
        .message("this key is set by the operator; remove it from spec.config"),
        validation = Rule::new(config::no_unknown_keys())
        .message("unknown configuration key; docs/reference/configuration.md lists the valid keys"),
    )]
    pub config: BTreeMap<String, String>,

    /// Client password. Defaults to a generated password in the Secret `<resource>-auth`. `tandem local`,
    /// which listens on the loopback interface only, uses no password by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,

    /// Encryption of client connections and replication. It can only be set when the resource is created.
    /// Ignored by `tandem local`, which listens on the loopback interface only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,

    /// Backups to an object store or a volume. With `tandem local`, run `tandem backup` instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,

    /// Write safety: how many replicas must be in sync for a write to be accepted.
    #[serde(default)]
    pub sync: Sync,

    /// Failure detection and failover timing.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self.hangTimeoutMs >= 2 * self.probeIntervalMs")
        .message("hangTimeoutMs must be at least twice probeIntervalMs"),
        validation = Rule::new("!has(self.promotionTimeoutMs) || self.promotionTimeoutMs >= self.collectMs + self.hangTimeoutMs")
        .message("promotionTimeoutMs must be at least collectMs + hangTimeoutMs"))]
    pub failover: Failover,

    /// Type, labels and annotations of the Services that all members share.
    #[serde(default)]
    pub services: HubServices,

    /// Scheduling, labels and annotations of the pods.
    #[serde(default)]
    pub scheduling: Scheduling,

    /// Labels and annotations of all objects that the operator creates. A change restarts nothing.
    #[serde(default, skip_serializing_if = "Metadata::is_empty")]
    pub common_metadata: Metadata,

    /// User and groups of all pods. By default, all ids are 65532, except on OpenShift, which assigns them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<SecurityContext>,

    /// PodDisruptionBudgets, which delay the eviction of a master until its role has moved.
    #[serde(default)]
    pub pdb: Budgets,

    /// NetworkPolicy that restricts the replication port to the pods of this resource. The client port
    /// stays open.
    #[serde(default)]
    pub network_policy: NetworkPolicy,

    /// Seconds that an instance has to shut down cleanly.
    #[serde(default = "default_grace")]
    #[schemars(range(min = 5, max = 3600))]
    pub termination_grace_period_seconds: u32,

    /// Whether the volumes are kept or deleted together with this resource.
    #[serde(default)]
    pub reclaim_policy: ReclaimPolicy,

    /// Environment variables, sidecars and volumes to add to the pods. Ignored by `tandem local`.
    #[serde(default)]
    pub extras: Extras,

    /// Maintenance operations: fencing, hibernation, pausing failover, and rolling restarts.
    #[serde(default)]
    pub maintenance: Maintenance,

    /// Suspends reconciliation: the operator updates the status, but changes nothing, not even on a failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pause: bool,
}

impl Object for HubCluster {
    const KIND: &'static str = "HubCluster";

    fn config_mut(&mut self) -> &mut BTreeMap<String, String> {
        &mut self.spec.config
    }

    fn extras_mut(&mut self) -> &mut Extras {
        &mut self.spec.extras
    }
}

fn default_grace() -> u32 {
    60
}

/// A group of instances that clients write to: a master and its replicas.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!(self.name in ['hub', 'ro', 'rw', 'duplication'])")
        .message("a member cannot be called hub, ro, rw or duplication: other groups and Services have these names"),
    validation = Rule::new("has(self.serverId) == has(oldSelf.serverId) && \
                            (!has(self.serverId) || self.serverId == oldSelf.serverId)")
        .message("the serverId of a member is part of the data and cannot change; restore the previous value"),
    validation = Rule::new("has(self.external) == has(oldSelf.external)")
        .message("a member cannot move to or from another cluster; add a member with another name"),
    validation = Rule::new("!has(self.external) || (self.replicas == 1 && !has(self.serverId) && !has(self.scheduling))")
        .message("an external member is configured where it runs; remove replicas, serverId and scheduling"),
)]
pub struct Member {
    /// Name of the member: lower-case letters and digits. Its Service is `<resource>-<name>`.
    #[schemars(length(min = 1, max = 12), regex(pattern = r"^[a-z][a-z0-9]*$"))]
    pub name: String,

    /// Number of replicas of its master. With 0, a failed master is not replaced: the member is down until
    /// its pod is back, and the next member serves its clients.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 0, max = 5))]
    pub replicas: u8,

    /// Server id. It is part of the data, must be unique among all linked resources, and cannot change.
    /// Generated by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 2_147_483_647))]
    pub server_id: Option<u32>,

    /// Scheduling, labels and annotations of the member's pods. Replaces `spec.scheduling`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<Scheduling>,

    /// Type, labels and annotations of the member's Service.
    #[serde(default)]
    pub service: Service,

    /// Declares a member that runs in another cluster, as a resource with a Duplication that connects to the hub. It
    /// has no pods and no Service here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<External>,
}

/// Connection of a member that runs in another cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct External {
    /// Secret with the invitation, as created by `kubectl tandem invite`.
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$")
    )]
    pub secret_name: String,
}

fn default_replicas() -> u8 {
    1
}

/// The group that relays writes between the members. It holds all data and serves no clients.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Hub {
    /// Number of hub instances. One relays, and the others are its replicas.
    #[serde(default = "default_instances")]
    #[schemars(range(min = 1, max = 5))]
    pub instances: u8,

    /// Persistent volume of each hub instance. Replaces `spec.storage`. It needs room for all data and for the log that
    /// is kept for absent members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage>,

    /// Resource requests and limits of each hub instance. Replaces `spec.resources`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// Scheduling, labels and annotations of the hub's pods. Replaces `spec.scheduling`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<Scheduling>,

    /// Limits of the log that is kept for an absent member. A member that exceeds them needs a full resync.
    #[serde(default)]
    pub spool: Spool,

    /// Policy for a member that returns after its log was purged. `Merge` starts a full resync automatically. `Report`
    /// names the member in the condition `Connected`, and waits for `kubectl tandem resync`.
    #[serde(default)]
    pub on_lost_place: OnLostPlace,
}

fn default_instances() -> u8 {
    3
}

impl Default for Hub {
    fn default() -> Self {
        Self {
            instances: default_instances(),
            storage: None,
            resources: None,
            scheduling: None,
            spool: Spool::default(),
            on_lost_place: OnLostPlace::default(),
        }
    }
}

/// Limits of the log that is kept for an absent member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Spool {
    /// Maximum size of the log, for example `50Gi`. By default, only the free space of the volume limits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 32),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?([kKMGTPE]i?)?$")
    )]
    pub max_bytes: Option<String>,
    /// Seconds for which the log is kept after the member was last connected. Defaults to `member-absence-bound` of
    /// `spec.config`, which is one day.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 31_536_000))]
    pub max_age_seconds: Option<u32>,
}

/// Policy for a member that returns after its log was purged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum OnLostPlace {
    /// The member merges all data of the hub automatically.
    #[default]
    Merge,
    /// The condition `Connected` names the member, which waits for `kubectl tandem resync`.
    Report,
}

/// Settings of the Services that all members share.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HubServices {
    /// `<resource>-rw`, which routes to the master of the first member that accepts writes.
    pub rw: Service,
    /// `<resource>-ro`, which routes to the replicas, or to the masters if no replica is available.
    pub ro: Service,
    /// `<resource>-duplication`, which exists while other clusters connect to this one.
    pub duplication: Service,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spec_needs_only_the_names_of_its_members() {
        let spec = r#"{"members": [{"name": "bj"}, {"name": "tj"}]}"#;
        let spec: HubClusterSpec = serde_json::from_str(spec).unwrap();
        assert_eq!((spec.members[0].replicas, spec.hub.instances), (1, 3));
        assert_eq!(spec.hub.on_lost_place, OnLostPlace::Merge);
        let text = serde_json::to_string(&spec).unwrap();
        assert!(!text.contains("null"), "{text}");
    }
}
