//! The report of a group's primary to the gateway.

use super::summary::Ticket;
use crate::reservations::Frontier;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tandem_proto::{ServerId, StoredDatabase};

/// The state of a group, on which other clusters rely.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    /// Parts of the catalog that every instance of the group has on disk.
    pub promise: Promise,
    /// Contents of the databases that the promise lists as closed.
    pub closed_at: BTreeMap<StoredDatabase, Frontier>,
    /// In a shard: for each of those databases, its number of moves and whether the shard serves it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stays: BTreeMap<StoredDatabase, Stay>,
    /// Name of an instance or peer that has no link to the primary.
    pub missing: Option<String>,
}

/// The parts of the catalog that other clusters rely on, once every instance of a group has them on disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    /// Duplications for which log is kept.
    pub(super) duplications: BTreeSet<u64>,
    /// Groups of other clusters that count as members, by database.
    pub(super) members: BTreeMap<StoredDatabase, BTreeSet<ServerId>>,
    /// Databases that are closed for a switchover in progress.
    pub(super) closed: BTreeMap<StoredDatabase, Ticket>,
}

impl Promise {
    /// Returns the databases that are closed for a switchover in progress.
    pub fn closed(&self) -> impl Iterator<Item = StoredDatabase> {
        self.closed.keys().copied()
    }
}

/// A partition as one shard sees it. Values are ordered by time, so the greatest one is the most recent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stay {
    /// Number of moves that the shard knows to be complete.
    pub moves: u32,
    /// Whether the shard serves the partition, and so has the writes of all shards that served it before.
    pub is_served: bool,
}
