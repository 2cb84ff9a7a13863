//! Derives the nodes that clients see from the status of a shard.

use tandem_api::instances::{InstanceAddress, MemberStatus, ServiceStatus};
use tandem_proto::shards::{Health, Node, Roster};
use tandem_proto::status::{LinkState, Role};
use tandem_proto::{Address, Code, Contact, Contacts, Epoch, Refusal};

use crate::contact::to_contact;
use crate::reach::ROLE_UNREACHABLE;
use crate::suffix::{SUFFIX_RO, SUFFIX_RW};

/// The parts of a shard's status that describe its instances.
#[derive(Debug, Clone, Default)]
pub struct ShardInstances {
    /// Its instances.
    pub members: Vec<MemberStatus>,
    /// Its Services.
    pub services: Vec<ServiceStatus>,
}

impl ShardInstances {
    fn targets(&self, suffix: &str) -> &[String] {
        let is_it = |it: &&ServiceStatus| it.name.rsplit('-').next() == Some(suffix);
        self.services
            .iter()
            .find(is_it)
            .map_or(&[], |it| &it.targets)
    }

    /// Returns the roster that follows `previous`. It has no nodes until the shard has been open to clients.
    /// `is_accepted` says whether clients accept a host name for the certificate.
    pub fn roster(&self, previous: Option<&Roster>, is_accepted: impl Fn(&str) -> bool) -> Roster {
        let known = previous.map_or(&[][..], |it| &it.nodes);
        let holder = self.targets(SUFFIX_RW).first();
        let name = holder.or(known.first().map(|it| &it.name));
        let Some(master) = self.members.iter().find(|it| Some(&it.name) == name) else {
            return Roster {
                is_down: true,
                nodes: Vec::new(),
            };
        };
        let node = |member: &MemberStatus| {
            let before = known.iter().find(|it| it.name == member.name);
            let contact = |it: &InstanceAddress| to_contact(it, &Contact::default());
            let mut node = before.cloned().unwrap_or_default();
            node.name.clone_from(&member.name);
            node.health = self.health(member);
            if let Some(id) = member
                .instance_id
                .clone()
                .filter(|_| node.health != Health::Failed || before.is_none())
            {
                let internal = member
                    .internal_address
                    .as_ref()
                    .filter(|it| is_accepted(&it.host));

                node.instance_id = id.into();
                node.address = last_address(member);
                node.epoch = Epoch(member.epoch);
                node.contacts = Contacts {
                    internal: internal.map(contact),
                    external: member.external_address.as_ref().map(contact),
                };
            }
            node
        };
        let mut nodes: Vec<Node> = self.members.iter().map(node).collect();
        nodes.sort_by_key(|it| it.name != master.name);
        // The reason of a master begins with the error that its writes get, if there is one.
        let lacks_replicas = Refusal::parse(&master.reason).code == Code::NoReplicas;
        let serves = holder.is_some()
            && (role(master).is_some_and(Role::is_primary) || master.role == ROLE_UNREACHABLE)
            && !lacks_replicas;
        Roster {
            is_down: !serves,
            nodes,
        }
    }

    /// Whether external clients reach all instances.
    pub fn is_exposed(&self) -> bool {
        !self.members.is_empty() && self.members.iter().all(|it| it.external_address.is_some())
    }

    /// An instance is online while `-rw` or `-ro` routes to it. Clients take the other master of a pair for a replica.
    fn health(&self, member: &MemberStatus) -> Health {
        let is_routed = |suffix| self.targets(suffix).contains(&member.name);
        let is_in_sync = member
            .links
            .iter()
            .all(|it| it.state == LinkState::Streaming.as_str());
        let has_clients = is_routed(SUFFIX_RW) || is_routed(SUFFIX_RO);
        match role(member) {
            None if has_clients && member.role == ROLE_UNREACHABLE => Health::Online,
            None => Health::Failed,
            Some(role) if has_clients || (role.is_primary() && is_in_sync) => Health::Online,
            Some(_) => Health::Loading,
        }
    }
}

/// Returns the role of an instance that answers.
fn role(member: &MemberStatus) -> Option<Role> {
    Role::ALL.into_iter().find(|it| it.as_str() == member.role)
}

fn last_address(member: &MemberStatus) -> Option<Address> {
    let (host, port) = member.address.rsplit_once(':')?;
    Some(Address {
        host: host.to_owned(),
        port: port.parse().ok()?,
    })
}
