//! Durable state of an instance other than its databases, as in `instance.json`.

use std::collections::{BTreeMap, BTreeSet};
use tandem_merge::Origin;
use tandem_proto::status::Route;

/// The stored role.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Role {
    #[default]
    Waiting,
    Writer,
    /// Follows the instance with this index.
    Replica(usize),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Identity {
    pub(crate) server_id: u32,
    /// Highest epoch of the group that was seen.
    pub(crate) epoch: u64,
    pub(crate) writer_epoch: u64,
    /// All origins of this instance, the latest one last.
    pub(crate) lives: Vec<Origin>,
    pub(crate) role: Role,
    /// Server ids of the peers, by instance.
    pub(crate) peers: BTreeMap<usize, u32>,
    pub(crate) members: Vec<u32>,
    /// Ids of the other instances of its group.
    pub(crate) siblings: BTreeSet<String>,
    pub(crate) route: Option<Route>,
}

impl Identity {
    pub(crate) fn is_writer(&self) -> bool {
        self.role == Role::Writer
    }

    pub(crate) fn is_replaceable(&self) -> bool {
        !self.siblings.is_empty() || !self.peers.is_empty()
    }

    pub(crate) fn peer_ids(&self) -> Vec<u32> {
        self.peers.values().copied().collect()
    }

    /// Assumes that its peers are the members of the data set, unless the members were configured.
    pub(crate) fn assume_members(&mut self, other: u32) {
        if self.members.is_empty() {
            let ids = self.peer_ids().into_iter().chain([self.server_id, other]);
            self.members = ids.collect::<BTreeSet<_>>().into_iter().collect();
        }
    }
}

/// Returns the server id of a group. Those of all shards differ.
pub(crate) fn server_id(shard: Option<u32>, group: usize) -> u32 {
    10 * shard.unwrap_or(0) + group as u32 + 1
}
