//! Durable state of an instance other than its databases, as in `instance.json`.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use tandem_link::neighbours::Neighbour;
use tandem_link::role::{Appointment, StoredRole};
use tandem_merge::Origin;
use tandem_proto::status::Route;
use tandem_proto::{Epoch, InstanceId, ServerId, ShardId};

#[derive(Debug, Clone, Default)]
pub(crate) struct Identity {
    pub(crate) appointment: Cell<Appointment>,
    /// All origins of this instance, the latest one last.
    pub(crate) lives: RefCell<Vec<Origin>>,
    /// Index of the instance that it follows as a replica.
    pub(crate) primary: usize,
    /// Server ids of the peers, by instance.
    pub(crate) peers: BTreeMap<usize, ServerId>,
    /// The peers of its primary.
    pub(crate) group_peers: BTreeMap<usize, ServerId>,
    pub(crate) neighbours: Vec<Neighbour>,
    pub(crate) expects_late_writes: bool,
    pub(crate) members: Vec<ServerId>,
    /// Ids of the other instances of its group.
    pub(crate) siblings: BTreeSet<InstanceId>,
    pub(crate) route: Option<Route>,
}

impl Identity {
    pub(crate) fn new(server_id: ServerId) -> Self {
        let mut identity = Self::default();
        identity.appointment.get_mut().server_id = server_id;
        identity
    }

    pub(crate) fn server_id(&self) -> ServerId {
        self.appointment.get().server_id
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.appointment.get().epoch
    }

    pub(crate) fn writer_epoch(&self) -> Epoch {
        self.appointment.get().writer_epoch
    }

    pub(crate) fn role(&self) -> StoredRole {
        self.appointment.get().role
    }

    pub(crate) fn is_writer(&self) -> bool {
        self.role() == StoredRole::Writer
    }

    pub(crate) fn follows(&self, primary: usize) -> bool {
        self.role() == StoredRole::Replica && self.primary == primary
    }

    pub(crate) fn latest_life(&self) -> Option<Origin> {
        self.lives.borrow().last().copied()
    }

    pub(crate) fn is_replaceable(&self) -> bool {
        !self.siblings.is_empty() || !self.peers.is_empty()
    }

    pub(crate) fn peer_ids(&self) -> Vec<ServerId> {
        self.peers.values().copied().collect()
    }

    /// Takes over the peers of the former primary.
    pub(crate) fn inherit_peers(&mut self) {
        let inherited = std::mem::take(&mut self.group_peers);
        if self.peers.is_empty() {
            self.peers = inherited;
        }
    }

    /// Assumes that its peers are the members of the data set, unless the members were configured.
    pub(crate) fn assume_members(&mut self, other: ServerId) {
        if self.members.is_empty() {
            let ids = self.peer_ids().into_iter().chain([self.server_id(), other]);
            self.members = ids.collect::<BTreeSet<_>>().into_iter().collect();
        }
    }
}

/// Returns the server id of a group. Those of all shards differ.
pub(crate) fn server_id(shard: Option<ShardId>, group: usize) -> ServerId {
    ServerId(10 * shard.unwrap_or(ShardId::FIRST).0 + group as u32 + 1)
}
