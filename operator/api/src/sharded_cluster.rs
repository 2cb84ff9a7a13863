//! The `ShardedCluster` resource: keys divided among shards, each of which is a resource of its own.

#![expect(
    unreachable_pub,
    reason = "the schema derive repeats each type, `pub`, inside a function"
)]
#![expect(
    clippy::doc_markdown,
    reason = "the text of a field is its description in the definition, which has no Markdown"
)]

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::instances::ArchivePeriod;
use crate::{Condition, DoubleMasterSpec, SingleMasterSpec};

/// The kind, as in manifests.
pub const KIND: &str = "ShardedCluster";

/// Largest number of partitions, and so of shards. A partition is a database.
pub const PARTITIONS_MAX: u16 = 256;

/// Keys divided among shards, for clients of Redis Cluster.
#[derive(CustomResource, Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "tandem.dev",
    version = "v1alpha1",
    kind = "ShardedCluster",
    plural = "shardedclusters",
    shortname = "shc",
    category = "tandem",
    namespaced,
    status = "ShardedClusterStatus",
    scale(spec_replicas_path = ".spec.shards", status_replicas_path = ".status.shardCount"),
    derive = "PartialEq",
    doc = "Keys divided among shards, each a SingleMaster or a DoubleMaster. Clients speak the Redis Cluster protocol.",
    validation = Rule::new("size(self.metadata.name) <= 36")
        .message("the name can have at most 36 characters, because suffixes are added to it"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("the name must consist of lower-case letters, digits and `-`, and start with a letter"),
    validation = Rule::new("!self.metadata.name.matches('-(a|b|ro|rw)$')")
        .message("the name must not end in -a, -b, -ro or -rw: Services of another resource have such names"),
    validation = Rule::new(
        "!has(oldSelf.spec.growFrom) || has(self.spec.growFrom) || has(oldSelf.status) && \
         has(oldSelf.status.conditions) && oldSelf.status.conditions.exists(c, \
         c.reason in ['HandedOver', 'CopyFailed', 'Undone'])"
    ).message("growFrom cannot be removed while the copy may run; wait for the condition Grown, or delete the cluster"),
    printcolumn(name = "Ready", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].status"#),
    printcolumn(name = "Shards", type_ = "integer", json_path = ".spec.shards"),
    printcolumn(name = "Moves", type_ = "integer", json_path = ".status.movesLeft"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Status", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].message"#)
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.shards <= self.partitions")
        .message("every shard needs a partition; lower shards"),
    validation = Rule::new("self.partitions == oldSelf.partitions")
        .message("partitions can only be set when the resource is created; restore the previous value"),
    validation = Rule::new("!has(self.growFrom) || has(oldSelf.growFrom) && self.growFrom == oldSelf.growFrom")
        .message("growFrom can only be set when the resource is created; restore the previous value"),
    validation = Rule::new("has(self.template.doubleMaster) == has(oldSelf.template.doubleMaster)")
        .message("the kind of the shards cannot change; restore a backup into a new resource"),
)]
pub struct ShardedClusterSpec {
    /// Number of shards. After a change, partitions move until the shards are balanced.
    #[schemars(range(min = 1, max = 256))]
    pub shards: u16,

    /// Number of partitions into which the 16,384 hash slots are divided. It limits the number of shards, and cannot
    /// change.
    #[serde(default = "default_partitions")]
    #[schemars(range(min = 1, max = 256))]
    pub partitions: u16,

    /// The measure by which the shards are kept even. Defaults to Partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance: Option<Balance>,

    /// Specification of each shard. Defaults to a SingleMaster with its defaults.
    #[serde(default)]
    pub template: Template,
    /// Lets shards that have lost their volumes serve their partitions empty. It applies while it equals
    /// status.mapEpoch, and so only once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accept_loss_at_epoch: Option<u64>,

    /// Name of a SingleMaster in this namespace whose keys, users, settings and Services the cluster takes over. That
    /// then redirects its clients, and can be deleted. It can only be set when the resource is created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub grow_from: Option<String>,
}

/// Partitions: their number. Size: bytes on disk. Load: commands at the primaries. Off: no move begins, and those under
/// way are cancelled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(
    missing_docs,
    reason = "a description of each would change the form of the schema"
)]
pub enum Balance {
    #[default]
    Partitions,
    Size,
    Load,
    Off,
}

fn default_partitions() -> u16 {
    64
}

/// Specification of each shard.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.singleMaster) || !has(self.doubleMaster)")
        .message("set either singleMaster or doubleMaster"),
    validation = Rule::new("has(self.singleMaster) == has(oldSelf.singleMaster) || \
                            [self, oldSelf].all(t, !has(t.singleMaster) || \
                            !has(t.singleMaster.restoreFrom))")
        .message("restoreFrom can only be set when the resource is created; restore the previous value"),
    validation = Rule::new("has(self.singleMaster) == has(oldSelf.singleMaster) || \
                            (has(oldSelf.singleMaster) ? !has(oldSelf.singleMaster.tls) : \
                            !has(self.singleMaster.tls) || has(self.singleMaster.tls.allowPlaintext) && \
                            self.singleMaster.tls.allowPlaintext)")
        .message("tls cannot be removed, and can only be added with tls.allowPlaintext; set that to true"),
    validation = Rule::new("!has(self.doubleMaster) || !has(self.doubleMaster.serverIds)")
        .message("every shard needs its own server ids; remove serverIds"),
)]
pub struct Template {
    /// Makes each shard a SingleMaster with this specification. `kubectl explain singlemaster.spec` describes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub single_master: Option<SingleMasterSpec>,

    /// Makes each shard a DoubleMaster with this specification. `kubectl explain doublemaster.spec` describes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub double_master: Option<DoubleMasterSpec>,
}

/// Status of a ShardedCluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ShardedClusterStatus {
    /// Ready: every partition is served by a ready shard. Writable, Redundant: that is so for every shard. Balanced: no
    /// partition has to move. BackedUp: the last backup has succeeded. BackupVerified: so has the last verification.
    /// Archived: the log archive is current. Restored: all shards have completed restoreFrom. Grown: the cluster
    /// has taken over from growFrom.
    /// Reconciled: present only while the operator fails to read or write an object. Reconciling: present only until a
    /// change is in effect in all shards.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Generation of the resource that this status describes.
    pub observed_generation: i64,
    /// Epoch of the map, which rises with every change.
    pub map_epoch: u64,
    /// The shards, including those that are being added or removed.
    pub shards: Vec<ShardSummary>,
    /// The moves that are under way.
    pub moves: Vec<MoveStatus>,
    /// Number of partitions that still have to move, including those.
    pub moves_left: u32,
    /// Number of shards that have partitions.
    pub shard_count: u32,
    /// Number of partitions that refuse writes, unless that is intended.
    pub unserved_partitions: u32,
    /// The period to which the archive can restore the data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchivePeriod>,
}

/// One shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ShardSummary {
    /// Name of its resource.
    pub name: String,
    /// Whether that resource is ready.
    pub ready: bool,
    /// Address at which clients write to it.
    pub address: String,
    /// Its partitions.
    pub partitions: Vec<u32>,
}

/// A partition on its way to another shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MoveStatus {
    /// Number of the partition.
    pub partition: u32,
    /// Name of the old shard.
    pub from: String,
    /// Name of the new shard.
    pub to: String,
    /// Copying, Cancelling, Switching, Serving or Complete.
    pub phase: String,
    /// Reason why the move is waiting, if it is.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// Returns the name of the resource of a shard.
pub fn shard_name(cluster: &str, number: u32) -> String {
    format!("{cluster}-{number}")
}

/// Returns the number of the shard with this name, if a cluster can have such a shard.
pub fn shard_number(cluster: &str, name: &str) -> Option<u32> {
    let number = name.rsplit_once('-')?.1.parse().ok()?;
    (shard_name(cluster, number) == name).then_some(number)
}

/// Returns the name of the shard to which an instance or a volume claim of a cluster belongs.
pub fn shard_of(cluster: &str, part: &str) -> Option<String> {
    let (_, rest) = part.split_once(&format!("{cluster}-"))?;
    Some(shard_name(cluster, rest.split_once('-')?.0.parse().ok()?))
}
