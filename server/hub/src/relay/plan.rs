//! The planner of the relay, which derives commands from the status of all instances. Each round checks every goal, so
//! a lost command is sent again.
//!
//! 1. The local server is the primary of the hub, with the highest epoch.
//! 2. The servers of the other nodes follow it.
//! 3. All instances know all members.
//! 4. The replica that `TRANSFER` or `COPY` has named becomes a master, and replaced masters follow it.
//! 5. The members exchange their writes with the relay, each as soon as all instances list it.
//! 6. A leaving member hands over its last writes.
//!
//! The registry of a node without a majority may be outdated. Such a relay links the members, but does not promote or
//! remove any, and does not change their lists of members.

mod masters;
mod round;

pub(crate) use round::is_writer;
pub use round::{Command, Order, Round};

use crate::registry::Member;
use round::{peer_links, source};
use std::collections::{BTreeMap, BTreeSet};
use tandem_proto::admin::{AdminCommand, Peer};
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, LinkStatus};
use tandem_proto::{Address, Epoch, InstanceId, ServerId};

/// Plans the next commands. Those for the same instance must be sent in this order.
pub fn plan(round: &Round) -> Vec<Order> {
    let Some(Some(own)) = round.hub.get(&round.own) else {
        return Vec::new();
    };
    if let Some(promotion) = promotion(round, own) {
        return vec![promotion];
    }
    let mut orders = replicas(round, own);
    orders.extend(siblings(round));
    orders.extend(member_lists(round, own));
    orders.extend(masters::plan(round));
    orders.extend(peers(round, own));
    orders.extend(resyncs(round));
    orders.extend(removals(round, own));
    orders
}

/// Promotes the local server if it is not the primary, or if another server of the hub may have a competing claim.
fn promotion(round: &Round, own: &InstanceStatus) -> Option<Order> {
    let others = || {
        round
            .answering()
            .filter(|(target, _)| **target != round.own)
    };
    let claims = round.answering().map(|(_, status)| status.epoch);
    let origins = round.origins(own.server_id).map(|origin| origin.epoch);
    let highest = origins.chain(claims).max().unwrap_or(Epoch::NONE);
    let is_contested = others().any(|(_, other)| is_writer(other) && other.epoch >= own.epoch);
    if is_writer(own) && own.epoch >= highest && !is_contested {
        return None;
    }
    let promote = AdminCommand::Promote {
        epoch: highest.next(),
        from: others().map(|(target, _)| target.clone()).collect(),
        timeout: None,
    };
    Some(round.order(&round.own, promote))
}

/// Makes the servers of the other nodes follow the local one.
fn replicas(round: &Round, own: &InstanceStatus) -> Vec<Order> {
    let follows = |status: &InstanceStatus| {
        let mut links = status.links.iter();
        let is_local =
            |link: &LinkStatus| link.kind == LinkKind::Replica && source(link) == round.own;
        links.any(is_local) && !is_writer(status) && status.epoch >= own.epoch
    };
    let not_following = round.answering();
    let not_following =
        not_following.filter(|(target, status)| **target != round.own && !follows(status));
    let order = |(target, _)| {
        let (epoch, primary) = (own.epoch, round.own.clone());
        round.order(target, AdminCommand::Follow { epoch, primary })
    };
    not_following.map(order).collect()
}

/// Sends the instance ids of the hub to its servers. It waits until all of them answer, because a missing one may be
/// the only holder of some records.
fn siblings(round: &Round) -> Vec<Order> {
    if !round.is_confirmed || round.hub.values().any(Option::is_none) {
        return Vec::new();
    }
    let ids: BTreeSet<&InstanceId> = round
        .answering()
        .map(|(_, status)| &status.instance_id)
        .collect();
    let knows = |status: &InstanceStatus| {
        let known = status.siblings.iter().chain([&status.instance_id]);
        known.collect::<BTreeSet<_>>() == ids
    };
    let order = |(target, _)| {
        let ids = ids.iter().copied().cloned().collect();
        round.order(target, AdminCommand::Instances(ids))
    };
    let unaware = round.answering().filter(|(_, status)| !knows(status));
    unaware.map(order).collect()
}

/// Sends the server ids of the data set to all instances. An id stays listed until its removal is agreed and complete,
/// and the instance has its last writes; otherwise it would collect metadata that it needs to merge them.
fn member_lists(round: &Round, own: &InstanceStatus) -> Vec<Order> {
    let known = round.members.keys().copied().chain([own.server_id]);
    let mut listed: BTreeSet<ServerId> = known.chain(round.listed()).collect();
    if round.is_confirmed {
        listed.retain(|id| !round.removed.contains(id));
    }
    let members = round.present().filter_map(|(_, member, status)| {
        let is_new = !status.members.contains(&own.server_id);
        (round.is_confirmed || is_new).then_some((&member.target, status))
    });
    let mut orders = Vec::new();
    for (target, status) in round.answering().chain(members) {
        let current: BTreeSet<ServerId> = status.members.iter().copied().collect();
        let is_awaited = |id: &&ServerId| own.missing_at(status, **id) > 0;
        let awaited = current.difference(&listed).filter(is_awaited);
        let listed: BTreeSet<ServerId> = awaited.chain(&listed).copied().collect();
        let gone: Vec<ServerId> = current.difference(&listed).copied().collect();
        orders.extend(gone.iter().map(|id| remove(round, target, *id, true)));
        if gone.is_empty() && current != listed {
            let ids = listed.iter().copied().collect();
            orders.push(round.order(target, AdminCommand::Members(ids)));
        }
    }
    orders
}

fn remove(round: &Round, to: &Address, server_id: ServerId, is_forced: bool) -> Order {
    let is_forced = is_forced && *to == round.own;
    round.order(
        to,
        AdminCommand::Remove {
            server_id,
            is_forced,
        },
    )
}

/// Makes the local server fetch the last writes of each leaving member, and refuse it from then on. This needs the link
/// with the member, which a new relay creates first.
fn removals(round: &Round, own: &InstanceStatus) -> Vec<Order> {
    let mut orders = Vec::new();
    for (id, (leaving, status)) in round.leaving.iter().filter(|_| round.is_confirmed) {
        if let Some(status) = status.as_ref().filter(|status| is_writer(status)) {
            orders.push(round.order(&leaving.member.target, masters::demotion(status)));
        }
        if peer_links(own).any(|link| link.server_id == *id) {
            orders.push(remove(round, &round.own, *id, leaving.is_forced));
        }
    }
    orders
}

/// Makes the members merge the data of the relay if its log cannot serve them. This can also happen to a member that
/// was never away, because data that the relay has merged from another member is not in its log.
fn resyncs(round: &Round) -> Vec<Order> {
    let is_lost = |link: &LinkStatus| link.state == LinkState::LostPlace;
    let lost = round.present();
    let lost = lost.filter(|(_, _, status)| round.merges && peer_links(status).any(is_lost));
    lost.map(|(_, member, _)| round.order(&member.target, AdminCommand::Resync { server_id: None }))
        .collect()
}

/// Whether a member may exchange writes: all instances list it and belong to one data set. The hub first agrees on the
/// cluster id with one member, and the other members adopt it.
fn may_exchange(round: &Round, own: &InstanceStatus, id: ServerId) -> bool {
    let mut members = round.present();
    let is_agreed = members.any(|(_, _, status)| status.cluster_id == own.cluster_id);
    let is_first = round
        .present()
        .next()
        .is_some_and(|(first, _, _)| first == id);
    round.is_listed_by_all(id) && (is_agreed || is_first)
}

/// Links the relay with each member.
fn peers(round: &Round, own: &InstanceStatus) -> Vec<Order> {
    let linked: BTreeMap<Address, ServerId> = peer_links(own)
        .map(|link| (source(link), link.server_id))
        .collect();
    let mut wanted = BTreeMap::new();
    let mut orders = Vec::new();
    for (id, (member, status)) in &round.members {
        let may_begin = status.is_some() && may_exchange(round, own, *id);
        if !may_begin && !linked.contains_key(&member.target) {
            continue;
        }
        wanted.insert(member.target.clone(), (*id, member.password.clone()));
        let status = status.as_ref().filter(|status| is_writer(status));
        orders.extend(status.and_then(|status| member_peer(round, own, member, status)));
    }
    let listed = round.listed();
    for (id, (leaving, _)) in &round.leaving {
        let Member {
            target, password, ..
        } = &leaving.member;
        if linked.contains_key(target) || (round.is_confirmed && listed.contains(id)) {
            wanted.insert(target.clone(), (*id, password.clone()));
        }
    }
    // The link with a member that this registry does not know is kept.
    for (target, id) in &linked {
        if !round.members.contains_key(id) && !round.leaving.contains_key(id) {
            let is_kept = own.members.contains(id) && !round.removed.contains(id);
            if is_kept && !wanted.contains_key(target) {
                wanted.insert(target.clone(), (*id, None));
            }
        }
    }
    let is_settled = wanted.keys().eq(linked.keys());
    let peers = wanted
        .into_iter()
        .map(|(target, (server_id, password))| Peer {
            target,
            server_id,
            password,
        });
    let peers: Vec<Peer> = peers.collect();
    // The status does not show passwords, so a changed one is detected by the last command.
    if !is_settled || round.sent_peers.as_ref() != Some(&peers) {
        orders.push(round.order(&round.own, AdminCommand::Peers(peers)));
    }
    orders
}

/// Links a member with the relay. Without a majority, it leaves alone a member that streams from another server of the
/// hub, which may be the relay of the majority.
fn member_peer(
    round: &Round,
    own: &InstanceStatus,
    member: &Member,
    status: &InstanceStatus,
) -> Option<Order> {
    let mut links = peer_links(status);
    let is_linked = peer_links(status).map(source).eq([round.own.clone()]);
    // A replica serves its log too, but fetches nothing from the member.
    let may_relay = |link: &LinkStatus| {
        let server = round.hub.get(&source(link)).and_then(Option::as_ref);
        server.is_none_or(is_writer)
    };
    let is_served = links.any(|link| {
        link.server_id == own.server_id && link.state == LinkState::Streaming && may_relay(link)
    });
    let is_due = !is_linked && (round.is_confirmed || !is_served);
    let relay = Peer {
        target: round.own.clone(),
        server_id: own.server_id,
        password: round.password.clone(),
    };
    is_due.then(|| round.order(&member.target, AdminCommand::Peers(vec![relay])))
}

#[cfg(test)]
mod tests;
