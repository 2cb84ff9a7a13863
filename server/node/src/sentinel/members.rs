//! The instances that have answered. One that falls silent stays for a while, so that counts do not drop with a failure.

use super::view::{Answer, Member, Replica, Sentinel};
use std::collections::{BTreeMap, BTreeSet};
use tandem_proto::status::{LinkKind, LinkState};
use tandem_proto::{Address, Contacts, Epoch, InstanceId, ServerId, Side};

/// Time for which a silent instance is listed, unless it is removed or replaced before.
const SILENCE_MS_MAX: u64 = 3_600_000;

#[derive(Debug)]
struct Known {
    /// Where it was asked.
    address: Address,
    contacts: Contacts,
    server_id: ServerId,
    epoch: Epoch,
    priority: u32,
    is_primary: bool,
    is_silent: bool,
    /// Uptime at which it last answered.
    heard_ms: u64,
    /// Uptime since which clients should not read from it.
    down_since_ms: Option<u64>,
    /// The instances that have named it as a sibling.
    named_by: BTreeSet<InstanceId>,
}

impl Known {
    fn member(&self, id: &InstanceId, address: Address) -> Member {
        Member {
            address,
            instance_id: id.clone(),
            epoch: self.epoch,
        }
    }

    /// Whether an answer shows that this silent instance will not come back.
    fn is_gone(
        &self,
        id: &InstanceId,
        own_server_id: ServerId,
        Answer { address, status }: &Answer<'_>,
    ) -> bool {
        let name = |it: &Contacts| {
            it.internal
                .clone()
                .filter(|it| !it.host.is_empty())
                .map(|it| it.address(false))
        };
        let has_its_place = **address == self.address
            || name(&self.contacts).is_some_and(|own| Some(own) == name(&status.contacts))
            // Only the master of another group is asked.
            || (status.server_id == self.server_id && self.server_id != own_server_id);
        let has_forgotten = self.named_by.contains(&status.instance_id)
            && !status.siblings.iter().any(|it| it == id);
        has_its_place || has_forgotten
    }
}

/// The instances by id.
#[derive(Debug, Default)]
pub(super) struct Members(BTreeMap<InstanceId, Known>);

impl Members {
    /// Takes the current answers, among which is that of the local instance.
    pub(super) fn update(&mut self, own_server_id: ServerId, answers: &[Answer<'_>], now_ms: u64) {
        for known in self.0.values_mut() {
            known.is_silent = true;
            known.down_since_ms.get_or_insert(now_ms);
        }
        for Answer { address, status } in answers {
            let before = self.0.remove(&status.instance_id);
            let down_since_ms = before.as_ref().and_then(|it| it.down_since_ms);
            let mut links = status.links.iter();
            let is_streaming =
                links.any(|it| it.kind == LinkKind::Replica && it.state == LinkState::Streaming);
            let is_primary = status.role.is_primary();
            let known = Known {
                address: (*address).clone(),
                contacts: Contacts::clone(&status.contacts),
                server_id: status.server_id,
                epoch: status.epoch,
                priority: status.priority,
                is_primary,
                is_silent: false,
                heard_ms: now_ms,
                down_since_ms: (!is_streaming && !is_primary)
                    .then(|| down_since_ms.unwrap_or(now_ms)),
                named_by: before.map_or_default(|it| it.named_by),
            };
            self.0.insert(status.instance_id.clone(), known);
        }
        self.0.retain(|id, known| {
            let naming = answers.iter().filter(|it| it.status.siblings.contains(id));
            known
                .named_by
                .extend(naming.map(|it| it.status.instance_id.clone()));
            !known.is_silent
                || (now_ms < known.heard_ms + SILENCE_MS_MAX
                    && !answers
                        .iter()
                        .any(|it| known.is_gone(id, own_server_id, it)))
        });
    }

    /// Iterates over the addresses of the other instances of a group.
    pub(super) fn addresses(
        &self,
        server_id: ServerId,
        own_id: &InstanceId,
    ) -> impl Iterator<Item = Address> {
        let others = self
            .0
            .iter()
            .filter(move |(id, it)| it.server_id == server_id && *id != own_id);
        others.map(|(_, known)| known.address.clone())
    }

    /// Returns how many of these instances have not answered since the start, or for too long.
    pub(super) fn count_missing(&self, ids: &[InstanceId]) -> usize {
        ids.iter().filter(|id| !self.0.contains_key(*id)).count()
    }

    /// Returns the replicas that the clients of one side can reach. A silent primary of the local group counts as one
    /// once it has a successor.
    pub(super) fn replicas(
        &self,
        own_server_id: ServerId,
        has_master: bool,
        side: Side,
    ) -> Vec<Replica> {
        let replica = |(id, known): (&InstanceId, &Known)| {
            let is_replica = if known.is_silent {
                known.server_id == own_server_id && (has_master || !known.is_primary)
            } else {
                !known.is_primary
            };
            let address = match side {
                Side::Internal => known.address.clone(),
                Side::External => known.contacts.on(side)?.address(false),
            };
            is_replica.then(|| Replica {
                member: known.member(id, address),
                down_since_ms: known.down_since_ms,
                priority: known.priority,
            })
        };
        self.0.iter().filter_map(replica).collect()
    }

    /// Returns the other Sentinels that the clients of one side can reach. Clients never forget them, so they have
    /// their stable names if there are any.
    pub(super) fn sentinels(&self, own_id: &InstanceId, side: Side) -> Vec<Sentinel> {
        let sentinel = |(id, known): (&InstanceId, &Known)| {
            let contact = known
                .contacts
                .on(side)
                .filter(|it| it.sentinel_port != 0 && id != own_id)?;
            let host = Some(&contact.host).filter(|it| !it.is_empty());
            let address = Address {
                host: host.unwrap_or(&known.address.host).clone(),
                port: contact.sentinel_port,
            };
            Some(Sentinel {
                member: known.member(id, address),
                silent_since_ms: known.is_silent.then_some(known.heard_ms),
            })
        };
        self.0.iter().filter_map(sentinel).collect()
    }
}
