//! The summary that a cluster publishes to other clusters. It contains no addresses and no keys.

use crate::reservations::Frontier;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tandem_merge::Origin;
use tandem_proto::status::duplication::Terms;
use tandem_proto::{ServerId, StoredDatabase};

/// Maximum rates per second at which a cluster wants to receive each database; 0 for no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pace {
    /// Number of records.
    pub records: u64,
    /// Uncompressed bytes.
    pub bytes: u64,
}

/// Description of one cluster. Only its gateway changes it; other gateways pass it on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Name of the cluster.
    pub name: String,
    /// Increases with each change. The highest version is valid.
    pub version: u64,
    /// Random number of the last change. It distinguishes two summaries with the same version, even after an older
    /// release has forwarded them without the fields that it does not know.
    #[serde(default)]
    pub(super) nonce: u64,
    /// Random number that distinguishes the cluster from another with the same name.
    pub(super) identity: u64,
    /// Server ids of its groups.
    pub(super) groups: BTreeSet<ServerId>,
    /// Incarnations of its groups' origins, by which other clusters recognise its backups.
    #[serde(default, rename = "lives")]
    pub(super) incarnations: BTreeSet<u64>,
    /// Incarnations of the other origins that it has records of, by which it recognises the backups of a lost cluster.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) received: BTreeSet<u64>,
    /// Rate limits for the data that it receives.
    #[serde(default)]
    pub pace: Pace,
    /// The id of its shard map and the number of its partitions, if it is sharded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) partitions: Option<(String, u32)>,
    /// Describes an instance that is not connected.
    pub(super) obstacle: Option<String>,
    /// Databases that are or were duplicated.
    pub(super) databases: BTreeMap<StoredDatabase, DatabaseSummary>,
}

impl Summary {
    pub(super) fn definitions(&self) -> impl Iterator<Item = &Definition> {
        let edges = self.databases.values().flat_map(|one| &one.edges);
        edges.map(|edge| &edge.definition)
    }

    /// Whether the cluster has records of an origin.
    pub(super) fn knows(&self, origin: &Origin) -> bool {
        self.incarnations.contains(&origin.incarnation)
            || self.received.contains(&origin.incarnation)
    }

    /// Returns the clusters that it has duplications with.
    pub(super) fn neighbours(&self) -> BTreeSet<&str> {
        let active = self.definitions().filter(|one| one.state != State::Removed);
        active.map(|one| one.terms.remote.as_str()).collect()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DatabaseSummary {
    pub(super) edges: Vec<Edge>,
    /// Whether it has had keys since its first duplication was added.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_had_keys: bool,
    /// Describes a duplication that is not streaming.
    pub(super) interruption: Option<String>,
    /// The groups that write to it, unless all groups of the cluster do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) masters: Option<BTreeSet<ServerId>>,
    /// Groups of other clusters that all instances of this cluster count as members.
    pub(super) members: BTreeSet<ServerId>,
    pub(super) appointment: Option<Appointment>,
    /// Present once no instance of the cluster can accept a write before a later appointment. It
    /// includes every write that the cluster has accepted.
    pub(super) closed_at: Option<Frontier>,
}

/// One side of a duplication.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Edge {
    pub(super) definition: Definition,
    /// Id of the other side's definition that this side has started with.
    pub(super) partner: Option<u64>,
}

impl Edge {
    pub(super) fn has_started_with(&self, mirror: &Self) -> bool {
        self.partner == Some(mirror.definition.id)
    }
}

/// A duplication, as commands have defined it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Definition {
    pub(super) id: u64,
    pub(super) terms: Terms,
    pub(super) state: State,
    /// Whether the database had keys, or records of other clusters, when the other side was added. It is cleared if
    /// the database turns out to be a [copy](super::copies) of the other one.
    pub(super) had_data: bool,
    /// Contents of the database when this side was added. The log after it is reserved.
    pub(super) start: Frontier,
    /// The cluster that counts as the writer while the database has no appointment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) initial_writer: Option<String>,
    /// Whether the other side had started with a lost cluster of this name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_successor: bool,
}

/// Requested state of a duplication.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum State {
    Running,
    Paused,
    /// The definition is kept, because it says which databases share a history.
    Removed,
}

/// Identifies and orders the changes of a database's writer. The fields are compared in order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Ticket {
    /// Unix milliseconds of the last forced appointment up to this one. An isolated cluster may have
    /// counted more epochs, and must still yield to a writer that was forced later.
    pub(super) forced_ms: u64,
    /// 0 for an initial writer, which every command therefore outranks.
    pub(super) epoch: u64,
    /// Random number that decides between concurrent appointments.
    pub(super) nonce: u64,
}

/// The decision on which cluster accepts writes to a database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Appointment {
    pub(super) ticket: Ticket,
    /// `None` for all clusters.
    pub(super) writer: Option<String>,
    /// Records that a master needs before it accepts writes. `None` until all other clusters have
    /// closed the database.
    pub(super) opens_at: Option<Frontier>,
}

impl Appointment {
    /// Returns its rank. The appointment with the highest rank is valid.
    pub(super) fn rank(&self) -> (Ticket, bool) {
        (self.ticket, self.opens_at.is_some())
    }
}
