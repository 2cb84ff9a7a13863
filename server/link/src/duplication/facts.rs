//! The observations of an instance, as input for decisions about duplications.

use super::report::GroupReport;
use super::summary::Pace;
use crate::reservations::Frontier;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tandem_merge::Origin;
use tandem_proto::{ServerId, ShardId, StoredDatabase};

/// Contents of one database of a gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding {
    /// Records that the gateway has applied.
    pub applied: Frontier,
    /// Records that are durable on all promotable instances of its group.
    pub durable: Frontier,
    /// Whether the database has keys.
    pub has_keys: bool,
    /// One entry for each duplication that waits because both sides have data. Releases up to 0.2.0 send none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub comparisons: Vec<Comparison>,
}

impl Holding {
    /// Replaces the frontiers by their changes since an earlier report. They list every origin, and few of those move.
    pub fn abridge(&mut self, before: &Self) {
        self.applied = self.applied.changes_since(&before.applied);
        self.durable = self.durable.changes_since(&before.durable);
    }

    /// The inverse of [`abridge`](Self::abridge).
    pub fn restore(&mut self, before: &Self) {
        let both = [
            (&mut self.applied, &before.applied),
            (&mut self.durable, &before.durable),
        ];
        for (frontier, before) in both {
            let changes = std::mem::replace(frontier, before.clone());
            frontier.apply(&changes);
        }
    }
}

/// The result of comparing a database with the other side of a duplication.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    /// Ids of the duplication in the cluster that has compared, and in the other one.
    pub ids: (u64, u64),
    /// The records that only this database has.
    pub surplus: Surplus,
    /// Whether those records are known to have emptied it. Releases up to 0.3.0 do not say.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_flushed: bool,
}

/// The effect that the records which only one side has would have on the other side, from the least to the greatest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Surplus {
    /// There are none, or only heartbeats and removals of expired keys.
    Nothing,
    /// They change keys.
    Writes,
    /// They empty the database, or cannot be read.
    Unsafe,
}

/// Contents of the databases that are in use, by number. A sharded cluster lists each partition that it can reach.
pub type Holdings = BTreeMap<StoredDatabase, Holding>;

/// The shards of a cluster, as far as an instance knows them.
#[derive(Debug, Clone, Default)]
pub struct Sharding {
    /// Id of the shard map.
    pub id: String,
    /// The shard that serves each partition. A partition is missing while that is unknown.
    pub owners: BTreeMap<StoredDatabase, ShardId>,
    /// Server ids of the masters, by shard.
    pub masters: BTreeMap<ShardId, BTreeSet<ServerId>>,
    /// Reports of the groups of other shards, by server id.
    pub reports: BTreeMap<ServerId, GroupReport>,
    /// Describes a shard that is not connected to the gateway.
    pub absence: Option<String>,
}

/// The state of this instance at one moment.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// Unix milliseconds.
    pub now_ms: u64,
    /// A random number.
    pub nonce: u64,
    /// Server id of the local group.
    pub server_id: ServerId,
    /// Server ids of all groups of this cluster.
    pub groups: BTreeSet<ServerId>,
    /// Number of databases that clients can select.
    pub database_count: u32,
    /// Limits for writes from other clusters.
    pub pace: Pace,
    /// Contents of the local databases.
    pub own: Holdings,
    /// Last report of each connected cluster, by that cluster's database numbers.
    pub remotes: BTreeMap<String, Holdings>,
    /// Ids of the duplications whose other side is too far behind for a switchover.
    pub lagging: BTreeSet<u64>,
    /// Present in a shard. The groups and databases above then include those of all shards that report to it.
    pub sharding: Option<Sharding>,
}

impl Facts {
    /// Describes a shard that is not connected to the gateway.
    pub fn absence(&self) -> Option<&String> {
        self.sharding.as_ref()?.absence.as_ref()
    }

    /// Like [`applied`], but returns `None` for a partition whose contents are unknown.
    pub(super) fn known<'h>(
        &self,
        holdings: &'h Holdings,
        database: StoredDatabase,
    ) -> Option<&'h Frontier> {
        let is_known = self.sharding.is_none() || holdings.contains_key(&database);
        is_known.then(|| applied(holdings, database))
    }

    /// Returns the server ids of the masters that serve a partition.
    pub(super) fn masters_of(&self, partition: StoredDatabase) -> Option<&BTreeSet<ServerId>> {
        let sharding = self.sharding.as_ref()?;
        sharding.masters.get(sharding.owners.get(&partition)?)
    }

    /// Iterates over the origins of these groups that have written to any local database.
    pub(super) fn origins_of(&self, groups: &BTreeSet<ServerId>) -> impl Iterator<Item = Origin> {
        let rows = self.own.values().flat_map(|one| one.applied.rows());
        rows.map(|(origin, _)| origin)
            .filter(|origin| groups.contains(&origin.server_id))
    }
}

/// Returns the applied records of a database; none if it is not in use.
pub(super) fn applied(holdings: &Holdings, database: StoredDatabase) -> &Frontier {
    holdings
        .get(&database)
        .map_or(Frontier::nothing(), |holding| &holding.applied)
}
