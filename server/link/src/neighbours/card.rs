//! The description that an instance gives of itself, and the part of it that others store.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tandem_proto::admin::Peer;
use tandem_proto::status::Route;
use tandem_proto::status::quorum::Term;
use tandem_proto::{Address, Contacts, Epoch, InstanceId, ServerId, is_host};

/// Another instance of the data set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Neighbour {
    /// Id of its data directory.
    pub instance_id: InstanceId,
    /// Server id of its group.
    pub server_id: ServerId,
    /// Last known host and client port.
    pub address: Address,
    /// A host name that leads to it wherever it runs; empty if it has none.
    pub name: String,
}

impl Neighbour {
    /// Returns the stable name with the client port.
    pub fn named_address(&self) -> Option<Address> {
        (!self.name.is_empty()).then(|| Address {
            host: self.name.clone(),
            port: self.address.port,
        })
    }
}

/// The description that an instance gives of itself in every call and reply. Fields may be added, but not renamed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Card {
    /// Id of its data directory.
    pub instance_id: InstanceId,
    /// Id of its data set.
    pub cluster_id: String,
    /// Name of its resource or shard; empty without an operator.
    pub deployment: String,
    /// Server id of its group.
    pub server_id: ServerId,
    /// Random id of its process. After 0.2.0, it belongs to the same process as the runs of its links.
    pub run: u64,
    /// Orders the cards of one process, from 1.
    pub serial: u64,
    /// Announced host. If it is empty, the source address of a call applies.
    pub host: String,
    /// Announced client port.
    pub port: u16,
    /// Its stable name and its other ports.
    pub contacts: Contacts,
    /// The epoch whose primary it is, even if it does not write now.
    pub primary_of: Option<Epoch>,
    /// The term in which it leads a quorum.
    pub leads: Option<Term>,
    /// Whether it accepts writes. A leader does once it is established.
    pub is_writing: bool,
    /// The latest route of the `rw-port` that it knows.
    pub route: Option<Route>,
    /// The peers of a primary, except those with a password of their own.
    pub peers: Vec<Peer>,
    /// Whether it answers a call for its status. It does not until its start is complete.
    pub tells_status: bool,
    /// Its `sync-voters`.
    pub voters: BTreeSet<Address>,
    /// The other instances of its group.
    pub group: Vec<Neighbour>,
}

impl Card {
    /// Returns the stable name, which is empty if there is none.
    pub fn name(&self) -> &str {
        let contact = self.contacts.internal.as_ref();
        contact.map_or("", |it| it.host.as_str())
    }

    /// Whether both instances belong to the same data set and deployment.
    pub fn shares_data_with(&self, other: &Self) -> bool {
        self.cluster_id == other.cluster_id && self.deployment == other.deployment
    }

    /// Whether both are configured as voters of one group. A new one still has a data set of its own.
    pub fn is_listed_with(&self, other: &Self) -> bool {
        let ids = [self.server_id, other.server_id];
        !self.voters.is_empty()
            && self.voters == other.voters
            && self.deployment == other.deployment
            && (ids[0] == ids[1] || ids.contains(&ServerId::NONE))
    }

    /// Whether all hosts are well-formed. They end up in files and replies.
    pub(crate) fn has_valid_hosts(&self) -> bool {
        let mut hosts = vec![self.host.as_str(), self.name()];
        hosts.extend(self.peers.iter().map(|it| it.target.host.as_str()));
        hosts.extend(self.group.iter().map(|it| it.address.host.as_str()));
        hosts.extend(self.group.iter().map(|it| it.name.as_str()));
        hosts.iter().all(|host| host.is_empty() || is_host(host))
    }

    pub(super) fn lists(&self, instance_id: &InstanceId) -> bool {
        self.group.iter().any(|it| it.instance_id == *instance_id)
    }

    pub(super) fn at(&self, address: Address) -> Neighbour {
        Neighbour {
            instance_id: self.instance_id.clone(),
            server_id: self.server_id,
            address,
            name: self.name().to_owned(),
        }
    }
}
