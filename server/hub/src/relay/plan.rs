//! The planner of the relay: from the status of all instances to commands. Each round looks at everything, so a
//! command that was lost is given again.
//!
//! 1. The own server writes, under an epoch above all others of the hub.
//! 2. The servers of the other nodes follow it.
//! 3. All instances know all members.
//! 4. The replica that `TRANSFER` or `COPY` has named becomes a master, and replaced masters follow it.
//! 5. The members exchange their writes with the relay, each once the others know it.
//! 6. A member that leaves hands its writes over.
//!
//! The registry of a node without a majority may be outdated. Such a relay links the members, but promotes and
//! removes none, and leaves their lists alone.

mod masters;
mod round;

pub(crate) use masters::promote;
pub(crate) use round::is_writer;
pub use round::{Order, Round};

use crate::registry::Member;
use round::{peer_links, source, tandem};
use std::collections::{BTreeMap, BTreeSet};
use tandem_config::Secret;
use tandem_node::instance::identity::Target;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, LinkStatus};

/// Plans the next commands. Those for one instance are to be given in this order.
pub fn plan(round: &Round) -> Vec<Order> {
    let Some(Some(own)) = round.hub.get(&round.own) else {
        return Vec::new();
    };
    if let Some(promotion) = promotion(round, own) {
        return vec![promotion];
    }
    let mut orders = replicas(round, own);
    orders.extend(siblings(round));
    orders.extend(lists(round, own));
    orders.extend(masters::plan(round));
    orders.extend(peers(round, own));
    orders.extend(resyncs(round));
    orders.extend(removals(round, own));
    orders
}

/// Promotes the own server if it does not write, or if another one of the hub may.
fn promotion(round: &Round, own: &InstanceStatus) -> Option<Order> {
    let others = || {
        round
            .answering()
            .filter(|(target, _)| **target != round.own)
    };
    let claims = round.answering().map(|(_, status)| status.epoch);
    let lives = round.lives(own.server_id).map(|life| life.epoch);
    let highest = lives.chain(claims).max().unwrap_or(0);
    let is_rivalled = others().any(|(_, other)| is_writer(other) && other.epoch >= own.epoch);
    if is_writer(own) && own.epoch >= highest && !is_rivalled {
        return None;
    }
    let from = others().flat_map(|(target, _)| ["FROM".to_owned(), target.to_string()]);
    let words = std::iter::once((highest + 1).to_string()).chain(from);
    Some(round.order(&round.own, tandem("PROMOTE", words)))
}

/// Has the servers of the other nodes follow the own one.
fn replicas(round: &Round, own: &InstanceStatus) -> Vec<Order> {
    let follows = |status: &InstanceStatus| {
        let mut links = status.links.iter();
        let is_own =
            |link: &LinkStatus| link.kind == LinkKind::Replica && source(link) == round.own;
        links.any(is_own) && !is_writer(status) && status.epoch >= own.epoch
    };
    let not_following = round.answering();
    let not_following =
        not_following.filter(|(target, status)| **target != round.own && !follows(status));
    let order = |(target, _)| {
        let Target { host, port } = &round.own;
        let words = [own.epoch.to_string(), host.clone(), port.to_string()];
        round.order(target, tandem("FOLLOW", words))
    };
    not_following.map(order).collect()
}

/// Tells the servers of the hub which of them there are, as soon as all answer: what another one alone may hold
/// is waited for.
fn siblings(round: &Round) -> Vec<Order> {
    if !round.is_confirmed || round.hub.values().any(Option::is_none) {
        return Vec::new();
    }
    let ids: BTreeSet<&String> = round
        .answering()
        .map(|(_, status)| &status.instance_id)
        .collect();
    let knows = |status: &InstanceStatus| {
        let known = status.siblings.iter().chain([&status.instance_id]);
        known.collect::<BTreeSet<_>>() == ids
    };
    let order = |(target, _)| {
        round.order(
            target,
            tandem("INSTANCES", ids.iter().map(|id| (*id).clone())),
        )
    };
    let unaware = round.answering().filter(|(_, status)| !knows(status));
    unaware.map(order).collect()
}

/// Sends the server ids of the data set to all instances. An id stays on the lists until its removal is agreed and
/// complete: without it, the instances would clean up what they need to merge its writes.
fn lists(round: &Round, own: &InstanceStatus) -> Vec<Order> {
    let known = round.members.keys().copied().chain([own.server_id]);
    let mut listed: BTreeSet<u32> = known.chain(round.listed()).collect();
    if round.is_confirmed {
        listed.retain(|id| !round.removed.contains(id));
    }
    let members = round.present().filter_map(|(_, member, status)| {
        let is_new = !status.members.contains(&own.server_id);
        (round.is_confirmed || is_new).then_some((&member.target, status))
    });
    let mut orders = Vec::new();
    for (target, status) in round.answering().chain(members) {
        let told: BTreeSet<u32> = status.members.iter().copied().collect();
        let gone: Vec<u32> = told.difference(&listed).copied().collect();
        orders.extend(gone.iter().map(|id| remove(round, target, *id, true)));
        if gone.is_empty() && told != listed {
            let ids = listed.iter().map(u32::to_string);
            orders.push(round.order(target, tandem("MEMBERS", ids)));
        }
    }
    orders
}

fn remove(round: &Round, to: &Target, id: u32, is_forced: bool) -> Order {
    let force = (is_forced && *to == round.own).then(|| "FORCE".to_owned());
    round.order(
        to,
        tandem("REMOVE", [id.to_string()].into_iter().chain(force)),
    )
}

/// Has the own server fetch the last writes of each member that leaves, and refuse it from then on. This needs the
/// link, which a new relay makes first.
fn removals(round: &Round, own: &InstanceStatus) -> Vec<Order> {
    let mut orders = Vec::new();
    for (id, (leaving, status)) in round.leaving.iter().filter(|_| round.is_confirmed) {
        if let Some(status) = status.as_ref().filter(|status| is_writer(status)) {
            let demote = tandem("DEMOTE", [status.epoch.to_string()]);
            orders.push(round.order(&leaving.member.target, demote));
        }
        if peer_links(own).any(|link| link.server_id == *id) {
            orders.push(remove(round, &round.own, *id, leaving.is_forced));
        }
    }
    orders
}

/// Has the members merge the data of the relay if its log cannot serve them. This also happens to a member that was
/// never away: data that the relay has merged from another member is not in its log.
fn resyncs(round: &Round) -> Vec<Order> {
    let is_lost = |link: &LinkStatus| link.state == LinkState::LostPlace;
    let lost = round.present();
    let lost = lost.filter(|(_, _, status)| round.merges && peer_links(status).any(is_lost));
    lost.map(|(_, member, _)| round.order(&member.target, tandem("RESYNC", [])))
        .collect()
}

/// Whether a member may exchange writes: all instances know it and belong to one data set. The hub agrees on the id
/// of the data set with one member, and the others take that.
fn may_exchange(round: &Round, own: &InstanceStatus, id: u32) -> bool {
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
    let linked: BTreeMap<Target, u32> = peer_links(own)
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
    let words = wanted
        .into_iter()
        .flat_map(|(target, (id, password))| words_of(&target, id, password.as_ref()));
    let words = tandem("PEERS", words);
    // A password that has changed is told, too.
    if !is_settled || words != round.told {
        orders.push(round.order(&round.own, words));
    }
    orders
}

fn words_of(target: &Target, id: u32, password: Option<&Secret>) -> Vec<String> {
    let mut words = vec![target.host.clone(), target.port.to_string(), id.to_string()];
    words.extend(
        password
            .into_iter()
            .flat_map(|password| ["AUTH".to_owned(), password.expose().to_owned()]),
    );
    words
}

/// Links a member with the relay, unless it has a link with another server of the hub and no majority says that
/// this one relays.
fn member_peer(
    round: &Round,
    own: &InstanceStatus,
    member: &Member,
    status: &InstanceStatus,
) -> Option<Order> {
    let mut links = peer_links(status);
    let is_linked = peer_links(status).map(source).eq([round.own.clone()]);
    let is_served =
        links.any(|link| link.server_id == own.server_id && link.state == LinkState::Streaming);
    let is_due = !is_linked && (round.is_confirmed || !is_served);
    let words = words_of(&round.own, own.server_id, round.password.as_ref());
    is_due.then(|| round.order(&member.target, tandem("PEERS", words)))
}

#[cfg(test)]
mod tests;
