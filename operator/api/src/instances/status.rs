//! Status of a resource of any kind.

#![expect(
    unreachable_pub,
    reason = "the schema derive repeats each type, `pub`, inside a function"
)]

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup::{ArchivePeriod, BackupStatus};
use super::external::InstanceAddress;
use super::failover::SyncMode;
use crate::condition::{Condition, ConditionStatus};

/// Status of a resource.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct FleetStatus {
    /// Generation of the resource that this status describes.
    #[serde(default)]
    pub observed_generation: i64,
    /// Time of the observation, RFC 3339. Updated with every change and at least once a minute: an older
    /// time means that no operator manages the resource.
    #[serde(default)]
    pub observed_at: String,
    /// `namespace/name` of the leader election Lease, which the leading operator renews every two seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator_lease: Option<String>,
    /// Whether the resource has a generated password without `spec.auth`. Only then can `spec.auth` be removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub password_by_default: bool,
    /// `Ready`, `Writable`, `Redundant`, `Progressing`, `FailoverBlocked`, and `Paired` in a `DoubleMaster` or
    /// `Connected` in a `HubCluster`; others are present only while there is a problem, or a change is not in effect.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_string()]))]
    pub conditions: Vec<Condition>,
    /// Instances that accept writes, separated by commas.
    #[serde(default)]
    pub writers: String,
    /// Epoch of each group, in the order of `groups`, for example `2/1`. It grows with every promotion.
    #[serde(default)]
    pub epochs: String,
    /// Server id of each group, in the order of `groups`.
    #[serde(default)]
    pub server_ids: String,
    /// Number of replicas that follow their primary.
    #[serde(default)]
    pub replicas: u32,
    /// The mode in effect. It follows `spec.sync.mode` when all replicas have caught up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync_mode: Option<SyncMode>,
    /// Largest replication lag of all links, in records.
    #[serde(default)]
    pub lag_records: u64,
    /// Active masters out of all masters, for example `3/3`. An active master serves clients and replicates with any
    /// others.
    #[serde(default)]
    pub active_members: String,
    /// State of every group: a primary and its replicas.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    pub groups: Vec<GroupStatus>,
    /// State of every instance.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    pub members: Vec<MemberStatus>,
    /// State of every Service.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    pub services: Vec<ServiceStatus>,
    /// Volume claims that no instance uses any more, for example after a scale-down. They are kept until
    /// `kubectl tandem delete-volume` deletes them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unused_volumes: Vec<String>,
    /// Unused claims from lost nodes that may have writes that no instance has. The operator merges those writes when
    /// it can mount the volume again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmerged_volumes: Vec<String>,
    /// Events that the operator is waiting for, each with its reason.
    #[serde(default)]
    pub waits_for: Vec<String>,
    /// Summary of the latest failover or switchover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failover: Option<FailoverSummary>,
    /// Summary of the latest failover. A later switchover or restart does not replace it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<FailoverSummary>,
    /// Connections to other clusters, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duplication: Option<GatewayStatus>,
    /// Outcome of the latest backups, if `spec.backup` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,
    /// Outcome of the latest verifications of backups, if `spec.backup.verify` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<BackupStatus>,
    /// Period to which the data can be restored, if `spec.backup.archive` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchivePeriod>,
}

impl FleetStatus {
    /// Returns the condition of this type.
    pub fn condition(&self, kind: &str) -> Option<&Condition> {
        self.conditions.iter().find(|found| found.kind == kind)
    }

    /// Whether the condition of this type is true.
    pub fn holds(&self, kind: &str) -> bool {
        self.condition(kind)
            .is_some_and(|found| found.status == ConditionStatus::True)
    }

    /// Returns the instance with this name.
    pub fn member(&self, name: &str) -> Option<&MemberStatus> {
        self.members.iter().find(|member| member.name == name)
    }

    /// Whether the instance with this name is the primary of its group.
    pub fn is_master(&self, name: &str) -> bool {
        self.groups
            .iter()
            .any(|group| group.primary.as_deref() == Some(name))
    }

    /// Returns the names of the groups, in the order of their instances.
    pub fn group_names(&self) -> Vec<&str> {
        let mut names: Vec<&str> = Vec::new();
        for member in &self.members {
            if !names.contains(&member.slot.as_str()) {
                names.push(&member.slot);
            }
        }
        names
    }
}

/// State of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupStatus {
    /// Name of the group: `a` in a `SingleMaster`, `a` or `b` in a `DoubleMaster`, or a member of a `HubCluster` or its
    /// `hub`.
    pub name: String,
    /// Server id of its instances; 0 for an external member.
    pub server_id: u32,
    /// Instance that is the primary of the group. Absent while there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<String>,
    /// Epoch of the primary. It grows with every promotion.
    pub epoch: u64,
    /// Replication state: `Joining` (not open to clients yet), `Syncing` (a full resync is running), `Active`,
    /// `Lagging`, `Isolated` (no primary, or no connection to the other groups), `LostPlace` (waiting for a full
    /// resync) or `Leaving`.
    pub state: String,
    /// Why the group is not `Active`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// In quorum mode, whether the voters replace a failed primary by themselves: `Automatic`, `Pausing`, `Paused`,
    /// `Ending`, or `Off` if that needs the operator.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub elections: String,
    /// Why elections are `Ending` or `Off`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub elections_reason: String,
    /// Largest replication lag to or from the linked groups, in records.
    pub lag_records: u64,
    /// Largest replication lag to or from the linked groups, in seconds.
    pub lag_seconds: u64,
    /// Number of full resyncs of the primary from other groups since its process started.
    pub full_resyncs: u64,
}

/// State of one instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// Name of the instance.
    pub name: String,
    /// Group of the instance.
    pub slot: String,
    /// Role of the instance: `primary`, `double_master`, `replica` or `waiting`. If it does not answer: `starting`,
    /// `hung`, `unreachable`, `exited`, `absent`, `stopped` or `unknown`.
    pub role: String,
    /// Server id of the group.
    pub server_id: u32,
    /// Highest epoch that the instance has seen, or the claimed epoch if it does not answer.
    pub epoch: u64,
    /// `host:port` for clients.
    pub address: String,
    /// The stable name and the ports at which clients inside of Kubernetes reach it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub internal_address: Option<InstanceAddress>,
    /// The address that clients outside of Kubernetes are given, with `spec.externalAccess`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_address: Option<InstanceAddress>,
    /// Incarnation: random id of the current term as a writer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
    /// Random id of the data directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance_id: Option<String>,
    /// End of the log of each database, `database=segment:offset`, separated by spaces.
    pub position: String,
    /// Replication lag over all links, in records.
    pub lag_records: u64,
    /// Whether the instance accepts writes from clients.
    pub writable: bool,
    /// Whether the instance can be promoted.
    pub eligible: bool,
    /// Why the instance does not answer, refuses writes or cannot be promoted.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Milliseconds since the last answer, if the instance does not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_ms: Option<u64>,
    /// When all instances that replicate from it were last found to have the same data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies_equal_at: Option<String>,
    /// Node of the pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Name of its volume claim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<String>,
    /// IP address of the pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_ip: Option<String>,
    /// Difference between the pod and the specification, if the pod will be replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outdated: Option<String>,
    /// Why the pod must leave its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaving: Option<String>,
    /// Problem that keeps the pod from running, and its remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
    /// Process id; `tandem local` only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pid: Option<u32>,
    /// Replication links over which the instance receives data.
    #[serde(default)]
    pub links: Vec<LinkSummary>,
}

/// State of one replication link.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LinkSummary {
    /// Kind of the link: `replica`, `peer` or `handover`.
    pub kind: String,
    /// Source instance, or its address if it does not belong to this resource.
    pub source: String,
    /// State of the link: `connecting`, `full_resync`, `streaming`, `lost_place` or `refused`. It is `unknown` if the
    /// instance does not answer.
    pub state: String,
    /// Replication lag in records.
    pub lag_records: u64,
    /// Milliseconds since the last message from the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_contact_ms: Option<u64>,
    /// Full resyncs since the process started.
    pub full_resyncs: u64,
    /// Partial resyncs since the process started.
    pub partial_resyncs: u64,
    /// Estimated share and time left of a running full resync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,
    /// Last error.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// State of one Service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServiceStatus {
    /// Name of the Service.
    pub name: String,
    /// Address for clients.
    #[serde(default)]
    pub address: String,
    /// Instances that the Service routes to.
    pub targets: Vec<String>,
}

/// Summary of a failover or switchover.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FailoverSummary {
    /// Affected group.
    pub slot: String,
    /// Why the primary was replaced.
    pub cause: String,
    /// Old primary.
    pub from: String,
    /// New primary.
    pub to: String,
    /// Epoch of the new primary.
    pub epoch: u64,
    /// Time at which the old primary last served, or of the decision to switch over, RFC 3339.
    pub started_at: String,
    /// After an election: milliseconds in which the group accepted no writes, as its voters have measured them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage_ms: Option<u64>,
    /// Milliseconds until the operator had pointed `-rw` at another primary, if it had routed to the old
    /// primary. Clients wait longer: until their node applies the change, and until they reconnect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rw_switch_ms: Option<u64>,
    /// Milliseconds until all instances were replicating again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_ms: Option<u64>,
    /// Which of the last writes to the old primary may be missing.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub missing: String,
    /// Location of the full report.
    #[serde(default)]
    pub report: String,
}

/// Connections to other clusters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GatewayStatus {
    /// Name of this cluster.
    pub cluster: String,
    /// The master that holds the connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<String>,
    /// State of every other cluster.
    pub remotes: Vec<RemoteSummary>,
}

/// State of another cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RemoteSummary {
    /// Name of the other cluster.
    pub name: String,
    /// Whether the cluster is an external member of this hub.
    pub member: bool,
    /// Whether the gateways are connected.
    #[serde(default)]
    pub connected: bool,
    /// Replication state, with the same values as `groups[].state`.
    pub state: String,
    /// Why writes are not being replicated.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The cluster that accepts writes, or `Any`.
    pub writer: String,
    /// Replication lag to and from the other cluster, in records.
    pub lag_records: u64,
    /// Age of the oldest write that the other cluster lacks, in seconds.
    pub lag_seconds: u64,
    /// Number of full copies of a database since the gateway started.
    pub full_resyncs: u64,
}
