//! The part of `TANDEM STATUS` that describes duplications to other clusters. Only the gateway
//! knows the state of the connections; other instances report what is replicated to them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::transfer::TransferStatus;
use crate::ids::{ServerId, StoredDatabase};
use crate::previous::True;

/// Default distance between the client port and the port that other clusters connect to.
pub const DUPLICATION_PORT_OFFSET: u16 = 3000;

/// This cluster and the clusters that it exchanges databases with.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// Name of this cluster.
    pub name: String,
    /// Server id of the group whose master holds the connections to other clusters.
    pub gateway: ServerId,
    /// The address book.
    pub remotes: Vec<RemoteStatus>,
    /// All duplications that were not removed.
    pub duplications: Vec<DuplicationStatus>,
    /// Without it, the operator of release 0.3.0 adds a database without its writer.
    #[serde(default)]
    pub accepts_initial_writer: True,
}

/// A kind of definitions that clusters can share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DefinitionKind {
    /// The users, except the default one.
    Users,
    /// The libraries of functions.
    Functions,
}

impl DefinitionKind {
    /// All kinds.
    pub const ALL: [Self; 2] = [Self::Users, Self::Functions];

    /// Returns the name, as in the JSON and in `DUP SHARE`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Users => "users",
            Self::Functions => "functions",
        }
    }
}

/// Another cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteStatus {
    /// Its name.
    pub name: String,
    /// Hosts and ports that the gateway dials in turn. Empty if the other cluster dials.
    pub addresses: Vec<(String, u16)>,
    /// The first 16 hex digits of the SHA-256 of each key's text, in order.
    pub key_ids: Vec<String>,
    /// Whether the two gateways are connected.
    pub is_connected: bool,
    /// Why they are not connected; empty if they are.
    pub reason: String,
    /// The definitions that this cluster has agreed to share with it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub shares: BTreeSet<DefinitionKind>,
    /// The definitions that differ between the two. `None` if it is not connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub differing: Option<BTreeSet<DefinitionKind>>,
}

/// Phase of a duplication, with the names of Apache Pegasus.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Phase {
    /// The log is being reserved on all instances of this cluster.
    #[default]
    #[serde(rename = "DS_INIT")]
    Init,
    /// The other cluster has not agreed yet.
    #[serde(rename = "DS_PREPARE")]
    Prepare,
    /// Existing data is being copied.
    #[serde(rename = "DS_APP")]
    Copy,
    /// New writes are sent as they happen, whenever the other cluster is reachable.
    #[serde(rename = "DS_LOG")]
    Log,
    /// Nothing is sent, and the log is kept.
    #[serde(rename = "DS_PAUSE")]
    Paused,
    /// The duplication has ended.
    #[serde(rename = "DS_REMOVED")]
    Removed,
}

impl Phase {
    /// Returns the name, as in the JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Init => "DS_INIT",
            Self::Prepare => "DS_PREPARE",
            Self::Copy => "DS_APP",
            Self::Log => "DS_LOG",
            Self::Paused => "DS_PAUSE",
            Self::Removed => "DS_REMOVED",
        }
    }
}

/// Direction in which writes travel, as seen from this cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// Both clusters send and receive.
    #[default]
    Both,
    /// This cluster only sends.
    Out,
    /// This cluster only receives. Its clients cannot write to the database.
    In,
}

impl Direction {
    /// Returns the direction as the other cluster sees it.
    #[must_use]
    pub fn reversed(self) -> Self {
        match self {
            Self::Both => Self::Both,
            Self::Out => Self::In,
            Self::In => Self::Out,
        }
    }

    /// Returns the name, as in the JSON and in `DUP ADD`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Both => "both",
            Self::Out => "out",
            Self::In => "in",
        }
    }
}

/// The reaction of a duplication to sessions that keep failing at the same record, with the names of Apache Pegasus.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailMode {
    /// It retries indefinitely.
    #[default]
    #[serde(rename = "FAIL_SLOW")]
    Slow,
    /// It skips the pending log, and copies the current data instead.
    #[serde(rename = "FAIL_SKIP")]
    Skip,
}

/// The arguments of `DUP ADD`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// Number of the database in this cluster.
    pub database: StoredDatabase,
    /// Name of the other cluster.
    pub remote: String,
    /// Number of the database in the other cluster.
    pub target: StoredDatabase,
    /// Direction in which writes travel.
    pub direction: Direction,
    /// Whether the duplication starts although both databases have data.
    pub merges: bool,
    /// Maximum bytes of log that are kept for the other cluster; 0 for no separate limit.
    pub keep_bytes: u64,
    /// Longest time without progress for which the log is kept; 0 for no limit.
    pub keep_seconds: u64,
    /// The reaction if the log cannot be delivered.
    #[serde(default)]
    pub fail_mode: FailMode,
}

/// The duplication of one database with one other cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DuplicationStatus {
    /// Unix seconds of its creation, made unique within the cluster.
    pub id: u64,
    /// Its definition.
    pub terms: Terms,
    /// Its phase. `Paused` takes precedence over all earlier ones.
    pub phase: Phase,
    /// Why writes do not flow, with the remedy; empty if they do, or if it is paused.
    pub reason: String,
    /// Number of records that are durable in the other cluster. `None` until the log is reserved on
    /// all instances.
    pub confirmed: Option<u64>,
    /// Number of records that the other cluster lacks.
    pub pending: u64,
    /// Number of records of the other cluster that this one lacks, by its last report.
    pub incoming: u64,
    /// Age of the oldest pending record.
    pub lag_ms: u64,
    /// Age of the latest moment up to which this cluster holds all writes of the other one. Absent if none is known, if
    /// this cluster only sends, and up to 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incoming_lag_ms: Option<u64>,
    /// Size of the log that is kept for the other cluster.
    pub log_bytes: u64,
    /// Whether log that the other cluster needs was purged, so that all data has to be copied.
    pub needs_copy: bool,
    /// The cluster that accepts writes to the database.
    pub writer: WriterStatus,
    /// Statistics of this process.
    pub traffic: Traffic,
    /// Progress of a full copy that this cluster receives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<TransferStatus>,
}

/// The cluster that accepts writes to a database.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriterStatus {
    /// Its name; `None` if all clusters accept writes.
    pub cluster: Option<String>,
    /// Number of times that the writer has changed.
    pub epoch: u64,
    /// The condition that a switchover in progress waits for; empty if it is complete.
    pub waits_for: String,
}

/// Statistics of a duplication since the process started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    /// Records sent.
    pub shipped_records: u64,
    /// Bytes sent, before compression.
    pub read_bytes: u64,
    /// Bytes sent, after compression.
    pub shipped_bytes: u64,
    /// Records received.
    pub received_records: u64,
    /// Records received that write one element or key.
    pub puts: u64,
    /// Records received that write several.
    pub multi_puts: u64,
    /// Records received that remove one element or key.
    pub removes: u64,
    /// Records received that remove several.
    pub multi_removes: u64,
    /// Records sent more than 10 seconds after they were written.
    pub lagging_records: u64,
    /// Records replaced by a copy, because their log was damaged, purged or could not be delivered.
    pub skipped_records: u64,
    /// Full copies that have begun, in either direction.
    pub copies: u64,
    /// Connections that have failed.
    pub failures: u64,
}
