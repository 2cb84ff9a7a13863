//! Input and output of the planner: the observations of a round, and commands.

use crate::registry::{Change, HubNode, Leaving, Member, Registry};
use std::collections::{BTreeMap, BTreeSet};
use tandem_config::Secret;
use tandem_node::instance::identity::Target;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, LinkStatus, Role, VvRow};

/// Observations of one round.
#[derive(Debug, Clone)]
pub struct Round {
    /// The server of this node.
    pub own: Target,
    /// Password of the hub.
    pub password: Option<Secret>,
    /// Whether a majority of the nodes has confirmed the registry, after the instances have answered.
    pub is_confirmed: bool,
    /// Whether a member merges all data of the relay if the log cannot serve it.
    pub merges: bool,
    /// The servers of all nodes, with the status of those that answer.
    pub hub: BTreeMap<Target, Option<InstanceStatus>>,
    /// The last `TANDEM PEERS` that the own server was given by this relay.
    pub told: Vec<String>,
    /// Former masters of members that are back and follow no master or a replaced one, with the server id.
    pub returned: BTreeMap<Target, u32>,
    /// The members, with the status of those that answer.
    pub members: BTreeMap<u32, (Member, Option<InstanceStatus>)>,
    /// Replicas that `COPY` has named and that still have the server id of their source, by their new id.
    pub copies: BTreeMap<u32, InstanceStatus>,
    /// The members that are being removed, with the status of those that answer.
    pub leaving: BTreeMap<u32, (Leaving, Option<InstanceStatus>)>,
    /// Server ids whose removal is complete.
    pub removed: BTreeSet<u32>,
}

/// A command for an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    /// Address of the instance.
    pub to: Target,
    /// Its password, if it differs from that of the hub.
    pub password: Option<Secret>,
    /// The command and its arguments.
    pub words: Vec<String>,
}

impl Order {
    /// Whether it sets the peers of this server.
    pub fn sets_peers_of(&self, target: &Target) -> bool {
        self.to == *target && self.verb() == "PEERS"
    }

    /// Returns the subcommand.
    pub(crate) fn verb(&self) -> &str {
        self.words.get(1).map_or("", String::as_str)
    }
}

/// Whether an instance is a master.
pub(crate) fn is_writer(status: &InstanceStatus) -> bool {
    matches!(status.role, Role::Primary | Role::DoubleMaster)
}

/// Links with other groups.
pub(super) fn peer_links(status: &InstanceStatus) -> impl Iterator<Item = &LinkStatus> {
    let links = status.links.iter();
    links.filter(|link| link.kind == LinkKind::Peer)
}

pub(super) fn source(link: &LinkStatus) -> Target {
    Target {
        host: link.host.clone(),
        port: link.port,
    }
}

/// Whether a replaced master follows no instance, or another replaced master.
fn is_astray(member: &Member, status: &InstanceStatus) -> bool {
    let is_replaced = |link: &LinkStatus| member.replaced().any(|one| *one == source(link));
    status.role != Role::Replica || status.links.iter().any(is_replaced)
}

/// Lives of writers that an instance has records of, once for each database.
pub(super) fn held(status: &InstanceStatus) -> impl Iterator<Item = &VvRow> {
    let databases = status.databases.iter();
    databases.flat_map(|database| &database.version_vector)
}

pub(super) fn tandem(verb: &str, words: impl IntoIterator<Item = String>) -> Vec<String> {
    let command = ["TANDEM", verb].map(str::to_owned);
    command.into_iter().chain(words).collect()
}

impl Round {
    /// Builds a round from the registry and the `TANDEM STATUS` of the instances that have answered. The round is
    /// not confirmed, does not merge, and has no password and no earlier `TANDEM PEERS`.
    pub fn new(
        own: Target,
        registry: &Registry,
        mut answers: BTreeMap<Target, InstanceStatus>,
    ) -> Self {
        let servers = registry.nodes.values().map(HubNode::server);
        let hub = servers.map(|target| (target.clone(), answers.remove(&target)));
        let hub = hub.collect();
        // An instance with another server id is another server.
        let at = |target: &Target, id: u32| answers.get(target).filter(|one| one.server_id == id);
        let (mut returned, mut members, mut copies) =
            (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for (&id, member) in &registry.members {
            let back = member.replaced().filter(|target| {
                // `COPY` may be making it the master of another member.
                let is_used = registry
                    .with_leaving()
                    .any(|(_, one)| one.target == **target);
                !is_used && at(target, id).is_some_and(|status| is_astray(member, status))
            });
            returned.extend(back.map(|target| (target.clone(), id)));
            members.insert(id, (member.clone(), at(&member.target, id).cloned()));
            let source = member.promotes.filter(|source| *source != id);
            let copy = source.and_then(|source| at(&member.target, source));
            copies.extend(copy.map(|status| (id, status.clone())));
        }
        let leaving = registry.leaving.iter();
        let leaving =
            leaving.map(|(&id, one)| (id, (one.clone(), at(&one.member.target, id).cloned())));
        Self {
            own,
            password: None,
            is_confirmed: false,
            merges: false,
            hub,
            told: Vec::new(),
            returned,
            members,
            copies,
            leaving: leaving.collect(),
            removed: registry.removed.clone(),
        }
    }

    /// Returns the changes that record what is complete, given the commands of this round that have succeeded.
    pub fn completed(&self, given: &[Order]) -> Vec<Change> {
        let promoted = self.present();
        let promoted =
            promoted.filter(|(_, one, status)| one.promotes.is_some() && is_writer(status));
        let promoted = promoted.map(|(id, member, _)| Change::Promoted {
            id,
            target: member.target.clone(),
        });
        let listed = self.listed();
        let has_left = |id: &&u32| {
            let removal = tandem("REMOVE", [id.to_string()]);
            let is_removal =
                |order: &Order| order.to == self.own && order.words.starts_with(&removal);
            // A member that no instance lists has never exchanged writes, or was removed by an earlier release.
            given.iter().any(is_removal) || !(listed.is_empty() || listed.contains(id))
        };
        let left = self.leaving.keys().filter(has_left);
        let changes = promoted.chain(left.map(|&id| Change::Left { id }));
        changes.filter(|_| self.is_confirmed).collect()
    }

    /// Returns the id of the data set that the own server has to join. A hub without records of members joins the
    /// data set of a member that refuses it, for example because it replaces a hub that was lost.
    pub fn data_set_to_join(&self) -> Option<&str> {
        let own = self.hub.get(&self.own)?.as_ref()?;
        let mut lives = self.answering().flat_map(|(_, status)| held(status));
        let is_bound = lives.any(|life| life.server_id != own.server_id)
            || self
                .present()
                .any(|(_, _, one)| one.cluster_id == own.cluster_id);
        let refuses = |id: u32| {
            peer_links(own).any(|link| link.server_id == id && link.state == LinkState::Refused)
        };
        let (_, _, status) = self.present().find(|(id, _, _)| refuses(*id))?;
        (!is_bound).then_some(status.cluster_id.as_str())
    }

    /// Servers of the hub that answer.
    pub(super) fn answering(&self) -> impl Iterator<Item = (&Target, &InstanceStatus)> {
        let servers = self.hub.iter();
        servers.filter_map(|(target, status)| Some((target, status.as_ref()?)))
    }

    /// Members that answer.
    pub(super) fn present(&self) -> impl Iterator<Item = (u32, &Member, &InstanceStatus)> {
        let members = self.members.iter();
        members.filter_map(|(id, (member, status))| Some((*id, member, status.as_ref()?)))
    }

    /// The servers of the hub and the members that answer.
    fn statuses(&self) -> impl Iterator<Item = &InstanceStatus> {
        let members = self.present().map(|(_, _, status)| status);
        self.answering().map(|(_, status)| status).chain(members)
    }

    /// Server ids that any instance lists.
    pub(super) fn listed(&self) -> BTreeSet<u32> {
        let ids = self.statuses().flat_map(|status| &status.members);
        ids.copied().collect()
    }

    pub(super) fn is_listed_by_all(&self, id: u32) -> bool {
        self.statuses().all(|status| status.members.contains(&id))
    }

    /// Lives with this server id that any instance has records of.
    pub(super) fn lives(&self, id: u32) -> impl Iterator<Item = &VvRow> {
        let lives = self.statuses().flat_map(held);
        lives.filter(move |life| life.server_id == id)
    }

    pub(super) fn order(&self, to: &Target, words: Vec<String>) -> Order {
        let members = self.members.values().map(|(member, _)| member);
        let members = members.chain(self.leaving.values().map(|(one, _)| &one.member));
        let member = members.clone().find(|member| member.target == *to);
        let member = member.or_else(|| {
            members
                .clone()
                .find(|one| one.replaced().any(|at| at == to))
        });
        Order {
            to: to.clone(),
            password: member.and_then(|member| member.password.clone()),
            words,
        }
    }
}
