//! Input and output of the planner: the observations of a round, and commands.

use crate::registry::{Change, HubNode, Leaving, Member, Registry};
use std::collections::{BTreeMap, BTreeSet};
use tandem_config::Secret;
use tandem_proto::admin::{AdminCommand, Peer};
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, LinkStatus, Role, VvRow};
use tandem_proto::{Address, ServerId};

/// Observations of one round.
#[derive(Debug, Clone)]
pub struct Round {
    /// Address of the local server.
    pub own: Address,
    /// Password of the hub.
    pub password: Option<Secret>,
    /// Whether a majority of the nodes has confirmed the registry, after the instances have answered.
    pub is_confirmed: bool,
    /// Whether a member merges all data of the relay if the log cannot serve it.
    pub merges: bool,
    /// The servers of all nodes, with the status of those that answer.
    pub hub: BTreeMap<Address, Option<InstanceStatus>>,
    /// The peers that this relay last sent to the local server, if any.
    pub sent_peers: Option<Vec<Peer>>,
    /// Replaced masters that answer again and follow no master, or a replaced one, each with the server id of its
    /// member.
    pub returned: BTreeMap<Address, ServerId>,
    /// The members, with the status of those that answer.
    pub members: BTreeMap<ServerId, (Member, Option<InstanceStatus>)>,
    /// Replicas that `COPY` has named and that still have the server id of their source, by their new id.
    pub copies: BTreeMap<ServerId, InstanceStatus>,
    /// The members that are being removed, with the status of those that answer.
    pub leaving: BTreeMap<ServerId, (Leaving, Option<InstanceStatus>)>,
    /// Server ids whose removal is complete.
    pub removed: BTreeSet<ServerId>,
}

/// A command together with the instance that it is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    /// Address of the instance.
    pub to: Address,
    /// Its password, if it differs from that of the hub.
    pub password: Option<Secret>,
    /// The command to send.
    pub command: Command,
}

/// A command that the relay sends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// A subcommand of `TANDEM`.
    Admin(AdminCommand),
    /// `CONFIG SET server-id`.
    SetServerId(ServerId),
    /// `CONFIG REWRITE`. A server without a configuration file refuses it.
    RewriteConfig,
}

impl From<AdminCommand> for Command {
    fn from(command: AdminCommand) -> Self {
        Self::Admin(command)
    }
}

impl Command {
    /// Returns the name of the subcommand, for the log.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Admin(command) => command.name(),
            Self::SetServerId(_) => "SET",
            Self::RewriteConfig => "REWRITE",
        }
    }

    /// Returns the arguments of the request.
    pub(crate) fn to_args(&self) -> Vec<Vec<u8>> {
        let config = |args: &[&str]| {
            ["CONFIG", self.name()]
                .iter()
                .chain(args)
                .map(|arg| Vec::from(*arg))
                .collect()
        };
        match self {
            Self::Admin(command) => command.to_args(),
            Self::SetServerId(id) => config(&["server-id", &id.to_string()]),
            Self::RewriteConfig => config(&[]),
        }
    }
}

impl Order {
    /// Returns the new peers if the order sets the peers of `server`.
    pub fn peers_for(&self, server: &Address) -> Option<&[Peer]> {
        match &self.command {
            Command::Admin(AdminCommand::Peers(peers)) if self.to == *server => Some(peers),
            _ => None,
        }
    }

    /// Whether the order starts a full resync.
    pub fn is_resync(&self) -> bool {
        matches!(self.command, Command::Admin(AdminCommand::Resync { .. }))
    }

    /// Returns the server id that the order removes, if it is a removal.
    pub(crate) fn removed_id(&self) -> Option<ServerId> {
        match self.command {
            Command::Admin(AdminCommand::Remove { server_id, .. }) => Some(server_id),
            _ => None,
        }
    }
}

/// Whether an instance is a master.
pub(crate) fn is_writer(status: &InstanceStatus) -> bool {
    matches!(status.role, Role::Primary | Role::DoubleMaster)
}

/// Returns the links with other groups.
pub(super) fn peer_links(status: &InstanceStatus) -> impl Iterator<Item = &LinkStatus> {
    let links = status.links.iter();
    links.filter(|link| link.kind == LinkKind::Peer)
}

pub(super) fn source(link: &LinkStatus) -> Address {
    Address {
        host: link.host.clone(),
        port: link.port,
    }
}

/// Whether a replaced master follows no instance, or another replaced master.
fn needs_redirect(member: &Member, status: &InstanceStatus) -> bool {
    let is_replaced = |link: &LinkStatus| member.replaced().any(|one| *one == source(link));
    status.role != Role::Replica || status.links.iter().any(is_replaced)
}

/// Returns the origins that an instance has records of, once for each database.
pub(super) fn held(status: &InstanceStatus) -> impl Iterator<Item = &VvRow> {
    let databases = status.databases.iter();
    databases.flat_map(|database| &database.version_vector)
}

impl Round {
    /// Builds a round from the registry and the `TANDEM STATUS` of the instances that have answered. The round is
    /// not confirmed, does not merge, and has no password and no earlier `TANDEM PEERS`.
    pub fn new(
        own: Address,
        registry: &Registry,
        mut answers: BTreeMap<Address, InstanceStatus>,
    ) -> Self {
        let servers = registry.nodes.values().map(HubNode::server);
        let hub = servers.map(|target| (target.clone(), answers.remove(&target)));
        let hub = hub.collect();
        // An instance with another server id is not the member, even at its address.
        let at =
            |target: &Address, id: ServerId| answers.get(target).filter(|one| one.server_id == id);
        let (mut returned, mut members, mut copies) =
            (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for (&id, member) in &registry.members {
            let back = member.replaced().filter(|target| {
                // `COPY` may be making it the master of another member.
                let is_used = registry
                    .with_leaving()
                    .any(|(_, one)| one.target == **target);
                !is_used && at(target, id).is_some_and(|status| needs_redirect(member, status))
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
            sent_peers: None,
            returned,
            members,
            copies,
            leaving: leaving.collect(),
            removed: registry.removed.clone(),
        }
    }

    /// Returns the changes that record completed promotions and removals, given the orders of this round that
    /// succeeded.
    pub fn completed(&self, succeeded: &[Order]) -> Vec<Change> {
        let promoted = self.present();
        let promoted =
            promoted.filter(|(_, one, status)| one.promotes.is_some() && is_writer(status));
        let promoted = promoted.map(|(id, member, _)| Change::Promoted {
            id,
            target: member.target.clone(),
        });
        let listed = self.listed();
        let has_left = |id: &&ServerId| {
            let is_removal =
                |order: &Order| order.to == self.own && order.removed_id() == Some(**id);
            // A member that no instance lists has never exchanged writes, or was removed by an earlier release.
            succeeded.iter().any(is_removal) || !(listed.is_empty() || listed.contains(id))
        };
        let left = self.leaving.keys().filter(has_left);
        let changes = promoted.chain(left.map(|&id| Change::Left { id }));
        changes.filter(|_| self.is_confirmed).collect()
    }

    /// Returns the cluster id that the local server must adopt. A hub without records of members joins the data set of
    /// a member that refuses it, for example because the hub replaces one that was lost.
    pub fn data_set_to_join(&self) -> Option<&str> {
        let own = self.hub.get(&self.own)?.as_ref()?;
        let mut origins = self.answering().flat_map(|(_, status)| held(status));
        let is_bound = origins.any(|origin| origin.server_id != own.server_id)
            || self
                .present()
                .any(|(_, _, one)| one.cluster_id == own.cluster_id);
        let refuses = |id: ServerId| {
            peer_links(own).any(|link| link.server_id == id && link.state == LinkState::Refused)
        };
        let (_, _, status) = self.present().find(|(id, _, _)| refuses(*id))?;
        (!is_bound).then_some(status.cluster_id.as_str())
    }

    /// Returns the servers of the hub that answer.
    pub(super) fn answering(&self) -> impl Iterator<Item = (&Address, &InstanceStatus)> {
        let servers = self.hub.iter();
        servers.filter_map(|(target, status)| Some((target, status.as_ref()?)))
    }

    /// Returns the members that answer.
    pub(super) fn present(&self) -> impl Iterator<Item = (ServerId, &Member, &InstanceStatus)> {
        let members = self.members.iter();
        members.filter_map(|(id, (member, status))| Some((*id, member, status.as_ref()?)))
    }

    /// Returns the status of all servers of the hub and all members that answer.
    fn statuses(&self) -> impl Iterator<Item = &InstanceStatus> {
        let members = self.present().map(|(_, _, status)| status);
        self.answering().map(|(_, status)| status).chain(members)
    }

    /// Returns the server ids that any instance lists.
    pub(super) fn listed(&self) -> BTreeSet<ServerId> {
        let ids = self.statuses().flat_map(|status| &status.members);
        ids.copied().collect()
    }

    pub(super) fn is_listed_by_all(&self, id: ServerId) -> bool {
        self.statuses().all(|status| status.members.contains(&id))
    }

    /// Returns the origins with this server id that any instance has records of.
    pub(super) fn origins(&self, id: ServerId) -> impl Iterator<Item = &VvRow> {
        let origins = self.statuses().flat_map(held);
        origins.filter(move |origin| origin.server_id == id)
    }

    pub(super) fn order(&self, to: &Address, command: impl Into<Command>) -> Order {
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
            command: command.into(),
        }
    }
}
