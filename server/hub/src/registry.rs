//! The registry that the nodes agree on: the nodes and members of the hub.
//!
//! A command only records its intent here. The relay carries it out, and then records that it is complete, so a
//! crash in between loses nothing:
//!
//! ```text
//! TRANSFER, COPY ─▶ member with `promotes` ─ Promoted ─▶ member ─ REMOVE ─▶ leaving ─ Left ─▶ removed
//! ```

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use tandem_config::Secret;
use tandem_proto::previous::True;
use tandem_proto::{Address, Refusal, ServerId};

/// Number of replaced masters that are remembered for a member, besides the last one.
const EARLIER_MAX: usize = 8;

/// A node of the hub.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HubNode {
    /// Address at which the other nodes reach it.
    pub address: Address,
    /// Port of its server, at the same host.
    pub server_port: u16,
}

impl HubNode {
    /// Returns the address of its server.
    pub fn server(&self) -> Address {
        Address {
            host: self.address.host.clone(),
            port: self.server_port,
        }
    }
}

/// Nodes by their id.
pub type Nodes = BTreeMap<u64, HubNode>;

/// A master that exchanges its writes with the others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Address of its client port.
    pub target: Address,
    /// Its `requirepass`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<Secret>,
    /// Address of its master before the last transfer. If that instance returns, it must not accept writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<Address>,
    /// Addresses of the masters before `former`, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Address>,
    /// The server id that the instance at `target` has as a replica, until it is promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotes: Option<ServerId>,
}

impl Member {
    /// Creates a member that has had no other master.
    pub fn new(target: Address, password: Option<Secret>) -> Self {
        Self {
            target,
            password,
            former: None,
            earlier: Vec::new(),
            promotes: None,
        }
    }

    /// Returns the addresses of the masters that were replaced.
    pub fn replaced(&self) -> impl Iterator<Item = &Address> {
        self.earlier.iter().chain(&self.former)
    }

    fn transfer(&mut self, target: &Address) {
        if self.target == *target {
            return;
        }
        let former = std::mem::replace(&mut self.target, target.clone());
        self.earlier.extend(self.former.replace(former));
        self.earlier.retain(|one| one != target);
        if self.earlier.len() > EARLIER_MAX {
            self.earlier.remove(0);
        }
    }
}

impl Hash for Member {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        // A password cannot be hashed.
        (&self.target, &self.former, &self.earlier, self.promotes).hash(hasher);
    }
}

/// A member whose removal is agreed, but not complete.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Leaving {
    /// Its last entry.
    pub member: Member,
    /// Whether writes that only this member has are abandoned.
    pub is_forced: bool,
}

/// A change that an administrator or the relay requests.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Change {
    /// Adds a member, or changes the password of the member at the same address.
    Add {
        id: ServerId,
        /// The member whose replica it is.
        source: Option<ServerId>,
        member: Member,
    },
    /// Replaces the master of a member, and cancels its removal.
    Transfer { id: ServerId, target: Address },
    /// The instance at this address has become the master of a member.
    Promoted { id: ServerId, target: Address },
    /// Starts the removal of a member.
    Remove { id: ServerId },
    /// Removes a server id without waiting for its last writes. It need not be a member.
    Discard { id: ServerId },
    /// The relay no longer exchanges writes with a member that was leaving.
    Left { id: ServerId },
    /// Adds a node, replacing any node at the same address.
    AddNode { id: u64, node: HubNode },
    /// Removes a node.
    RemoveNode { address: Address },
}

/// Result of a change.
pub type Outcome = Result<(), Refusal>;

/// The state that the nodes agree on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Registry {
    /// The nodes.
    pub nodes: Nodes,
    /// The previous nodes while a change of the nodes is in progress.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub former_nodes: Nodes,
    /// The members by server id.
    pub members: BTreeMap<ServerId, Member>,
    /// The members that are being removed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub leaving: BTreeMap<ServerId, Leaving>,
    /// Server ids that were removed. Only these are taken off the lists of the instances: an id that is merely
    /// unknown may belong to a member that a rebuilt hub has not been given yet.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub removed: BTreeSet<ServerId>,
    /// Tells release 0.3.0 that `leaving` and `removed` are complete.
    #[serde(default)]
    pub has_removals: True,
}

/// Returns the reply for a server id that is not a member.
pub(crate) fn not_found(name: &str, id: impl std::fmt::Display) -> Refusal {
    Refusal::err(format!("{name} {id} is not found in pika_servers"))
}

impl Registry {
    /// Whether these nodes are a quorum: a majority of the nodes, and of the former nodes during a change.
    pub(crate) fn is_decided_by(&self, answered: &BTreeSet<u64>) -> bool {
        self.minority(answered).is_none()
    }

    /// If these nodes are not a quorum, returns their number and the size of the set in which they lack a majority.
    pub(crate) fn minority(&self, answered: &BTreeSet<u64>) -> Option<(usize, usize)> {
        let former = Some(&self.former_nodes).filter(|nodes| !nodes.is_empty());
        former.into_iter().chain([&self.nodes]).find_map(|nodes| {
            let count = nodes.keys().filter(|id| answered.contains(id)).count();
            (2 * count <= nodes.len()).then_some((count, nodes.len()))
        })
    }

    /// Returns all nodes that vote.
    pub(crate) fn voters(&self) -> Nodes {
        let mut voters = self.former_nodes.clone();
        voters.extend(self.nodes.clone());
        voters
    }

    /// Returns the members, including those that are being removed.
    pub fn with_leaving(&self) -> impl Iterator<Item = (ServerId, &Member)> {
        let members = self.members.iter().map(|(id, member)| (*id, member));
        members.chain(self.leaving.iter().map(|(id, one)| (*id, &one.member)))
    }

    /// Returns the member if its master can be replaced. That includes a leaving member, unless its writes were
    /// abandoned.
    pub(crate) fn transferable(&self, id: ServerId) -> Option<&Member> {
        let leaving = self.leaving.get(&id).filter(|one| !one.is_forced);
        self.members.get(&id).or(leaving.map(|one| &one.member))
    }

    /// Checks a change without making it.
    pub(crate) fn check(&self, change: &Change) -> Outcome {
        let is_member = |id: &ServerId| self.members.contains_key(id);
        let has_left = |id: &ServerId| self.leaving.contains_key(id) || self.removed.contains(id);
        match change {
            Change::Add {
                source: Some(source),
                ..
            } if !is_member(source) => Err(not_found("src_server_id", source)),
            Change::Add { id, .. } if self.leaving.contains_key(id) => Err(Refusal::err(format!(
                "server_id {id} is still being removed; wait until INFO no longer lists it, or give up its \
                 last writes with `REMOVE {id} FORCE`"
            ))),
            Change::Add { id, source, member } => match self.members.get(id) {
                Some(known) if known.target != member.target || *source == Some(*id) => {
                    Err(Refusal::err(format!(
                        "new_server_id {id} is already exist in pika_servers"
                    )))
                }
                _ => self.check_unused(*id, &member.target),
            },
            Change::Transfer { id, .. } if self.transferable(*id).is_none() => {
                Err(not_found("server_id", id))
            }
            Change::Transfer { id, target } => self.check_unused(*id, target),
            Change::Remove { id } if !is_member(id) && !has_left(id) => {
                Err(not_found("server_id", id))
            }
            Change::AddNode { .. } | Change::RemoveNode { .. } if !self.former_nodes.is_empty() => {
                Err(Refusal::err(
                    "another change of the hub nodes is not complete; repeat the command",
                ))
            }
            Change::RemoveNode { address } => {
                let mut nodes = self.nodes.values();
                let cause = if !nodes.any(|node| node.address == *address) {
                    "no hub node"
                } else if self.nodes.len() == 1 {
                    "the last hub node"
                } else {
                    return Ok(());
                };
                Err(Refusal::err(format!(
                    "Remove pika hub failed: {address} is {cause}"
                )))
            }
            Change::Promoted { .. }
            | Change::Remove { .. }
            | Change::Discard { .. }
            | Change::Left { .. }
            | Change::AddNode { .. } => Ok(()),
        }
    }

    /// Refuses an address that belongs to another member than `id`.
    fn check_unused(&self, id: ServerId, target: &Address) -> Outcome {
        let mut members = self.with_leaving();
        match members.find(|(other, member)| *other != id && member.target == *target) {
            Some((other, _)) => Err(Refusal::err(format!(
                "{target} is the master of server_id {other}; give another address, or remove that member first"
            ))),
            None => Ok(()),
        }
    }

    /// Applies a change if it is valid. Applying it again has no further effect.
    pub fn apply(&mut self, change: &Change) -> Outcome {
        self.check(change)?;
        match change {
            Change::Add { id, source, member } => {
                let known = self.members.entry(*id).or_insert_with(|| member.clone());
                known.password.clone_from(&member.password);
                known.promotes = source.or(known.promotes);
                self.removed.remove(id);
            }
            Change::Transfer { id, target } => {
                let returning = self.leaving.remove(id);
                self.members.extend(returning.map(|one| (*id, one.member)));
                if let Some(member) = self.members.get_mut(id) {
                    member.transfer(target);
                    member.promotes = Some(*id);
                }
            }
            Change::Promoted { id, target } => {
                let member = self.members.get_mut(id);
                if let Some(member) = member.filter(|member| member.target == *target) {
                    member.promotes = None;
                }
            }
            Change::Remove { id } => self.begin_removal(*id),
            Change::Discard { id } => {
                self.begin_removal(*id);
                if let Some(leaving) = self.leaving.get_mut(id) {
                    leaving.is_forced = true;
                } else {
                    self.removed.insert(*id);
                }
            }
            Change::Left { id } => {
                if self.leaving.remove(id).is_some() {
                    self.removed.insert(*id);
                }
            }
            Change::AddNode { id, node } => {
                self.former_nodes.clone_from(&self.nodes);
                self.nodes.retain(|_, known| known.address != node.address);
                self.nodes.insert(*id, node.clone());
            }
            Change::RemoveNode { address } => {
                self.former_nodes.clone_from(&self.nodes);
                self.nodes.retain(|_, known| known.address != *address);
            }
        }
        Ok(())
    }

    fn begin_removal(&mut self, id: ServerId) {
        if let Some(member) = self.members.remove(&id) {
            let is_forced = false;
            self.leaving.insert(id, Leaving { member, is_forced });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(port: u16) -> Address {
        Address {
            host: "10.0.0.1".to_owned(),
            port,
        }
    }

    fn member(port: u16) -> Member {
        Member::new(target(port), None)
    }

    #[test]
    fn changes_have_the_replies_of_pika_hub() {
        let mut registry = Registry {
            members: BTreeMap::from([(ServerId(1), member(1))]),
            ..Registry::default()
        };
        let add = |id, source: Option<u32>, port| Change::Add {
            id: ServerId(id),
            source: source.map(ServerId),
            member: member(port),
        };
        let transfer = |id| Change::Transfer {
            id: ServerId(id),
            target: target(9),
        };
        let remove = |id| Change::Remove { id: ServerId(id) };
        let cases = [
            (
                add(2, Some(9), 2),
                "ERR src_server_id 9 is not found in pika_servers",
            ),
            (add(2, Some(1), 2), ""),
            (
                add(2, None, 3),
                "ERR new_server_id 2 is already exist in pika_servers",
            ),
            (add(2, None, 2), ""),
            (transfer(9), "ERR server_id 9 is not found in pika_servers"),
            (transfer(1), ""),
            (remove(9), "ERR server_id 9 is not found in pika_servers"),
            (
                add(3, None, 2),
                "ERR 10.0.0.1:2 is the master of server_id 2; give another address, or remove that member first",
            ),
            (remove(2), ""),
            (remove(2), ""),
            (
                add(2, None, 2),
                "ERR server_id 2 is still being removed; wait until INFO no longer lists it, or give up its last \
                 writes with `REMOVE 2 FORCE`",
            ),
            (Change::Left { id: ServerId(2) }, ""),
        ];
        for (change, wanted) in cases {
            let refusal = registry.apply(&change).err();
            let answer = refusal.map_or_default(|it| it.to_string());
            assert_eq!(answer, wanted, "{change:?}");
        }
        let transferred = Member {
            former: Some(target(1)),
            promotes: Some(ServerId(1)),
            ..member(9)
        };
        assert_eq!(
            registry.members,
            BTreeMap::from([(ServerId(1), transferred)])
        );
        assert_eq!(registry.removed, BTreeSet::from([ServerId(2)]));
    }

    #[test]
    fn replaced_masters_are_remembered_after_transfers_and_a_new_password() {
        let mut registry = Registry::default();
        let add = |port| Change::Add {
            id: ServerId(1),
            source: None,
            member: member(port),
        };
        let transfer = |port| Change::Transfer {
            id: ServerId(1),
            target: target(port),
        };
        for change in [add(1), transfer(2), transfer(3), transfer(1), add(1)] {
            registry.apply(&change).unwrap();
        }
        let replaced: Vec<_> = registry.members[&ServerId(1)].replaced().cloned().collect();
        assert_eq!(replaced, [target(2), target(3)]);
    }

    #[test]
    fn a_change_of_the_nodes_needs_both_majorities() {
        let node = |port| HubNode {
            address: target(port),
            server_port: 1,
        };
        let mut registry = Registry {
            nodes: BTreeMap::from([(1, node(1)), (2, node(2)), (3, node(3))]),
            ..Registry::default()
        };
        let is_decided = |registry: &Registry, ids: &[u64]| {
            registry.is_decided_by(&ids.iter().copied().collect())
        };
        assert!(is_decided(&registry, &[1, 3]) && !is_decided(&registry, &[1]));
        // Node 3 has lost its disk.
        let replace = Change::AddNode {
            id: 4,
            node: node(3),
        };
        assert_eq!(registry.apply(&replace), Ok(()));
        assert!(registry.apply(&replace).is_err(), "one change at a time");
        assert!(is_decided(&registry, &[1, 2]));
        assert!(!is_decided(&registry, &[1, 4]) && !is_decided(&registry, &[1, 3]));
        registry.former_nodes.clear();
        assert!(is_decided(&registry, &[1, 4]));
    }
}
