//! The `Duplication` resource: databases that one resource shares with another cluster.

#![expect(
    unreachable_pub,
    reason = "the schema derive repeats each type, `pub`, inside a function"
)]
#![expect(clippy::duplicated_attributes, reason = "columns have the same type")]

mod status;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sharded_cluster::{self, shard_name};

pub use status::{DatabaseStatus, DuplicationStatus};

/// Value of `writer` with which all clusters accept writes.
pub const ANY: &str = "Any";

/// Message for a list of databases in the duplication of a `ShardedCluster`.
pub const ALL_PARTITIONS: &str =
    "a ShardedCluster duplicates all its partitions; remove spec.databases";

/// Databases that a resource shares with another cluster.
#[derive(CustomResource, Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "tandem.dev",
    version = "v1alpha1",
    kind = "Duplication",
    plural = "duplications",
    shortname = "dup",
    category = "tandem",
    namespaced,
    status = "DuplicationStatus",
    derive = "PartialEq",
    doc = "Databases that a SingleMaster, DoubleMaster, HubCluster or ShardedCluster shares with another cluster.",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#
    ),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.status"),
    printcolumn(name = "Remote", type_ = "string", json_path = ".spec.remote.name"),
    printcolumn(name = "Writer", type_ = "string", json_path = ".status.writer"),
    printcolumn(name = "Lag", type_ = "integer", json_path = ".status.lagSeconds"),
    printcolumn(name = "Observed", type_ = "date", json_path = ".status.observedAt"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        priority = 1,
        json_path = r#".status.conditions[?(@.type=="Ready")].message"#
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.source == oldSelf.source && self.remote.name == oldSelf.remote.name && \
                            self.direction == oldSelf.direction")
        .message("source, remote.name and direction cannot change; delete the Duplication and create a new one"),
    validation = Rule::new("self.direction == 'Both' || self.writer == 'Any'")
        .message("with direction Out or In, only the sending cluster accepts writes; remove writer"),
    validation = Rule::new("self.remote.name != 'any' && self.writer != 'any'")
        .message("a cluster cannot be called `any`; choose another name, or write `Any` to let all clusters write"),
    validation = Rule::new("self.writer == oldSelf.writer || !(self.force && oldSelf.force)")
        .message("force is still set from the previous change of writer; set it to false"),
    validation = Rule::new("self.source.kind != 'ShardedCluster' || !has(self.databases) || size(self.databases) == 0")
        .message(ALL_PARTITIONS),
)]
pub struct DuplicationSpec {
    /// The resource in this namespace whose databases are duplicated. It cannot change.
    pub source: Source,

    /// The other cluster. It needs a Duplication that mirrors this one.
    pub remote: Remote,

    /// Databases to duplicate. Defaults to all, under the same numbers. Not for a `ShardedCluster`, whose partitions
    /// are all duplicated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["source".to_string()]),
        validation = Rule::new("self.all(d, self.exists_one(o, o.target == d.target))")
        .message("two databases have the same target; give each one its own"))]
    pub databases: Vec<Database>,

    /// Direction of replication: `Both`, `Out` (this cluster only sends) or `In` (it only receives). It cannot change.
    #[serde(default)]
    pub direction: Direction,

    /// Name of the only cluster that accepts writes, or `Any`. A change of this field, in either cluster,
    /// starts a switchover.
    #[serde(default = "any")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^(Any|[a-z0-9-]+)$"))]
    pub writer: String,

    /// Makes `writer` accept writes without waiting for the previous writer, whose last writes are merged
    /// when it is back.
    #[serde(default)]
    pub force: bool,

    /// `Log` sends writes as they happen. `Paused` sends nothing and keeps the log.
    #[serde(default)]
    pub state: State,

    /// Policy for a database that already has data in both clusters. `Refuse` does not start the duplication, unless
    /// the other cluster sets `Merge`, or one is an unchanged copy of the other. `Merge` merges the data like
    /// concurrent writes.
    #[serde(default)]
    pub on_existing: OnExisting,

    /// Policy for a record that fails to be sent ten times. `Slow` retries indefinitely. `Skip` drops the pending log
    /// and copies the current data instead.
    #[serde(default)]
    pub fail_mode: FailMode,

    /// Definitions that travel with the data: `Users` and `Functions`. Each is shared only if both clusters list it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2))]
    pub share: Vec<Share>,

    /// Limits of the log that is kept for the other cluster. If they are exceeded, all data is copied again.
    #[serde(default)]
    pub keep: Keep,
}

fn any() -> String {
    ANY.into()
}

impl DuplicationSpec {
    /// Returns a duplication of all databases in both directions.
    pub fn new(source: Source, remote: Remote) -> Self {
        Self {
            source,
            remote,
            databases: Vec::new(),
            direction: Direction::default(),
            writer: any(),
            force: false,
            state: State::default(),
            on_existing: OnExisting::default(),
            fail_mode: FailMode::default(),
            share: Vec::new(),
            keep: Keep::default(),
        }
    }
}

/// A resource in the same namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Source {
    /// Kind of the resource.
    #[schemars(extend("enum" = ["DoubleMaster", "HubCluster", "ShardedCluster", "SingleMaster"]))]
    pub kind: String,
    /// Name of the resource.
    #[schemars(length(min = 1, max = 40))]
    pub name: String,
}

impl Source {
    /// Returns the `ShardedCluster` with this name.
    pub fn sharded(name: &str) -> Self {
        Self {
            kind: sharded_cluster::KIND.into(),
            name: name.into(),
        }
    }

    /// Whether it is a `ShardedCluster`.
    pub fn is_sharded(&self) -> bool {
        self.kind == sharded_cluster::KIND
    }

    /// Returns the name of the resource that has the gateway and the Service for other clusters. In a
    /// `ShardedCluster` that is the first shard, which is never removed.
    pub fn gateway_resource(&self) -> String {
        if self.is_sharded() {
            shard_name(&self.name, 0)
        } else {
            self.name.clone()
        }
    }
}

/// Another cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Remote {
    /// Name of the other cluster, unique among all connected clusters. It cannot change.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9-]+$"))]
    pub name: String,
    /// Secret with the invitation, as created by `kubectl tandem invite`.
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$")
    )]
    pub secret_name: String,
    /// Which cluster opens the connections: this one (`Out`) or the other one (`In`). They carry writes in both
    /// directions.
    #[serde(default)]
    pub dial: Dial,
}

/// Which cluster opens the connections.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Dial {
    /// This cluster connects to the addresses in the invitation.
    #[default]
    Out,
    /// The other cluster connects to the Service `<source>-duplication`, or `<source>-0-duplication` of a
    /// `ShardedCluster`.
    In,
}

/// A database and its counterpart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.target == oldSelf.target")
    .message("the target of a database cannot change; remove the database first, and then add it again"))]
pub struct Database {
    /// Number of the database in this cluster.
    #[schemars(range(min = 0, max = 255))]
    pub source: u32,
    /// Number of the database in the other cluster.
    #[schemars(range(min = 0, max = 255))]
    pub target: u32,
}

/// Direction in which writes travel.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Direction {
    /// Both clusters send and receive.
    #[default]
    Both,
    /// This cluster only sends.
    Out,
    /// This cluster only receives. Its clients cannot write.
    In,
}

/// Whether writes are sent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum State {
    /// Writes are sent as they happen.
    #[default]
    Log,
    /// Nothing is sent, and the log is kept.
    Paused,
}

/// Policy for a database that already has data in both clusters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum OnExisting {
    /// The duplication does not start, unless the other cluster sets `Merge`.
    #[default]
    Refuse,
    /// The data is merged like concurrent writes.
    Merge,
}

/// Policy for a record that fails to be sent ten times.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum FailMode {
    /// Sending is retried indefinitely.
    #[default]
    Slow,
    /// The pending log is skipped, and the current data is copied instead.
    Skip,
}

/// A kind of definitions that clusters can share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Share {
    /// The users of `ACL SETUSER`, except the default user.
    Users,
    /// The libraries of `FUNCTION LOAD`.
    Functions,
}

/// Limits of the log that is kept for another cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Keep {
    /// Maximum size of the log of each database, for example `100Gi`. By default, only the free space of the volume
    /// limits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 32),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?([kKMGTPE]i?)?$")
    )]
    pub max_bytes: Option<String>,
    /// Seconds for which the log is kept while the other cluster makes no progress. Unlimited by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 31_536_000))]
    pub max_age_seconds: Option<u32>,
}
