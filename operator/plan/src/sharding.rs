//! Planning for a `ShardedCluster`: which shards exist, and which partitions move.
//!
//! The planner only orders a move and records its end. The servers copy the partition and switch to the new shard by
//! themselves, and each shard fails over as a resource of its own. The next map follows from the stored one and from
//! what the shards report, so an operator can stop at any point.
//!
//! The stored map can be lost, or restored from a backup, so the shards' copies count too. An entry therefore changes
//! only while the shards that it names have confirmed the map. Entries only advance, so copies that have parted merge
//! entry by entry.
//!
//! ```text
//! shard answers ─▶ in the map ─▶ move ordered ─▶ new shard reports Complete ─▶ new owner ─▶ old shard drops its copy
//! ```

mod balance;
mod map;
mod roster;
mod status;
mod validate;

pub use map::{MapPlan, has_lost_data, newcomers, plan};
pub use roster::ShardInstances;
pub use status::{events, status};
pub use validate::{ShardSpec, Sharding};

use std::collections::BTreeMap;
use tandem_api::instances::ArchivePeriod;
use tandem_api::{Condition, ConditionStatus};
use tandem_proto::ShardId;
use tandem_proto::shards::{Shard, ShardStatus};

use crate::duplication::WRITER_UNREACHABLE;

/// The shards whose resources exist, by number.
pub type SeenShards = BTreeMap<ShardId, SeenShard>;

/// Observations of one shard.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SeenShard {
    /// The addresses for clients.
    pub addresses: Shard,
    /// Whether its resource is ready.
    pub is_ready: bool,
    /// The conditions of its resource.
    pub conditions: Vec<Condition>,
    /// The period of the archive in the status of its resource.
    pub archive: Option<ArchivePeriod>,
    /// The answer of the instance that takes its writes, if there was one.
    pub status: Option<ShardStatus>,
    /// Why it has not answered, or has refused the map.
    pub error: Option<String>,
    /// Whether the certificate lacks its address, but names that of another shard.
    pub is_unnamed: bool,
    /// Whether it lacks an external address, although another shard has them.
    pub is_unexposed: bool,
}

/// Whether a shard with these conditions can serve and move partitions. The loss of the writer in another cluster
/// does not prevent that.
pub fn is_ready(conditions: &[Condition]) -> bool {
    let mut ready = conditions.iter().filter(|it| it.kind == "Ready");
    ready.any(|it| it.status == ConditionStatus::True || it.reason == WRITER_UNREACHABLE)
}

impl SeenShard {
    fn condition(&self, kind: &str) -> Option<&Condition> {
        self.conditions.iter().find(|it| it.kind == kind)
    }

    /// Returns the epoch of its map: 0 if it has none, and `None` if it has not answered.
    pub fn epoch(&self) -> Option<u64> {
        let assignment = self.status.as_ref()?.assignment.as_ref();
        Some(assignment.map_or(0, |it| it.map.epoch))
    }
}
