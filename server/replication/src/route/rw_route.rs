//! Lets the `rw-port` follow elections and changed addresses without the operator. [`tandem_link::routing`] has the
//! rules.

use crate::node::Node;
use crate::peers::{Peers, Port};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::machine::uptime_ms;
use tandem_link::quorum::BEACON_PERIOD_MS;
use tandem_link::routing::{DRAIN_MS, Inheritance, Surroundings, VoterView};
use tandem_proto::Address;
use tandem_proto::status::{InstanceStatus, LinkKind};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Interval between two reviews on a voter. A change of role or a card causes one at once.
const VOTER_PERIOD: Duration = Duration::from_millis(BEACON_PERIOD_MS);
/// The same on other instances.
const IDLE_PERIOD: Duration = Duration::from_millis(250);
/// Timeout of a question to another group.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(1);
/// Largest number of addresses that an heir asks.
const TARGETS_MAX: usize = 256;

/// Returns the view of an instance under a binding charter.
pub(super) fn voter_view(instance: &Instance) -> Option<VoterView> {
    if !instance.quorum.is_bound() {
        return None;
    }
    let meta = instance.meta();
    let mut other_groups = meta.groups();
    other_groups.remove(&meta.server_id);
    let siblings = meta.siblings.into_iter();
    let surroundings = Surroundings {
        siblings: siblings.map(|it| it.instance_id).collect(),
        other_groups,
        is_listed: instance.has_listed_voters(),
    };
    VoterView::read(
        &instance.quorum,
        instance.is_writable(),
        surroundings,
        uptime_ms(),
    )
}

/// Takes the route from the status of the instance at `address`.
pub(super) fn learn_from(node: &dyn Node, address: &Address, status: &InstanceStatus) {
    let Some(rw) = &status.rw else { return };
    let reporter = Address {
        host: address.host.clone(),
        port: rw.port,
    };
    let routing = &node.instance().routing;
    if routing.with(|it| it.hear(rw.route.as_ref(), &status.instance_id, reporter)) {
        report_change(node);
    }
}

/// Reviews the route and the tenure until the server stops.
pub async fn run(node: Arc<dyn Node>) {
    let instance = node.instance();
    let has_port = instance.routing.status().is_some();
    let mut cards = instance.neighbours.subscribe();
    let mut attempts = JoinSet::new();
    loop {
        let generation = instance.generation();
        let view = voter_view(instance);
        if let Some(view) = &view {
            renew_tenure(instance, view);
        }
        if has_port {
            read_cards(&*node);
            if instance.routing.with(|it| it.review(view.as_ref())) {
                report_change(&*node);
            }
        }
        drop(attempts.try_join_next());
        if has_port
            && attempts.is_empty()
            && let Some(view) = &view
            && let Some(attempt) = instance
                .routing
                .with(|it| it.inheritance(view, uptime_ms()))
        {
            attempts.spawn(inherit(Arc::clone(&node), attempt));
        }
        let period = if view.is_some() {
            VOTER_PERIOD
        } else {
            IDLE_PERIOD
        };
        tokio::select! {
            () = instance.changed(generation) => {}
            Ok(()) = cards.changed() => {}
            () = sleep(period) => {}
        }
    }
}

fn renew_tenure(instance: &Instance, view: &VoterView) {
    let is_trusted = instance.routing.with(|it| it.trusts_group(view));
    instance.tenure.with(|tenure| {
        tenure.set_election_timeout(view.timeout_ms);
        if is_trusted && let Some(at_ms) = view.beacon_ms {
            tenure.renew(at_ms);
        }
    });
}

fn read_cards(node: &dyn Node) {
    let instance = node.instance();
    let cards = instance.neighbours.cards();
    let is_news = instance.routing.with(|routing| {
        let mut is_news = false;
        for (address, card) in cards {
            let reporter = Address {
                host: address.host,
                port: card.contacts.internal.map_or(0, |it| it.rw_port),
            };
            is_news |= routing.hear(card.route.as_ref(), &card.instance_id, reporter);
        }
        is_news
    });
    if is_news {
        report_change(node);
    }
}

fn report_change(node: &dyn Node) {
    let instance = node.instance();
    let route = instance.routing.with(|it| it.route().cloned());
    let is_open = instance.routing.is_open();
    tracing::info!(?route, is_open, "the route of -rw has changed");
    // Cards, Sentinel and the cluster topology do not wait until the route is stored.
    instance.bump();
    node.rerouted();
}

/// Asks the other groups until they agree, the route changes, or the attempt expires.
async fn inherit(node: Arc<dyn Node>, mut attempt: Inheritance) {
    let instance = node.instance();
    let Some(links) = node.links() else { return };
    let meta = instance.meta();
    let neighbours = instance.neighbours.all().into_iter();
    let foreign = neighbours.filter(|it| it.server_id != meta.server_id);
    let mut found: Vec<Address> = foreign.map(|it| it.address).collect();
    found.extend(meta.peers.iter().map(|peer| peer.target.clone()));
    let mut asked = BTreeSet::new();
    let mut questions = JoinSet::new();
    let mut awaited = Vec::new();
    while !attempt.has_expired(uptime_ms()) {
        for address in found.drain(..) {
            if asked.len() < TARGETS_MAX && asked.insert(address.clone()) {
                questions.spawn(ask(links.peers(), address, 0));
            }
        }
        let Some(Ok((address, asked_ms, answer))) = questions.join_next().await else {
            return;
        };
        questions.spawn(ask(links.peers(), address.clone(), DRAIN_MS + 5));
        // The address of a pod can belong to another data set by now.
        if let Some(answer) = answer.filter(|it| it.cluster_id == meta.cluster_id) {
            learn_from(&*node, &address, &answer);
            found.extend(members_of_hub(&answer));
            attempt.hear(answer, asked_ms, uptime_ms());
        }

        let own = node.status(links);
        let Some(view) = voter_view(instance) else {
            return;
        };
        let routing = &instance.routing;
        if routing.with(|it| it.inherit(&attempt, &view, &own, uptime_ms())) {
            return report_change(&*node);
        }
        if !routing.with(|it| it.awaits(&attempt, &view)) {
            return;
        }
        awaited = attempt.awaited(&own, uptime_ms());
    }
    tracing::warn!(
        groups = ?awaited,
        "-rw stays closed until the other masters confirm that this group holds it, or the operator moves it"
    );
}

/// Returns the addresses of the masters that a hub links, because they do not know each other.
fn members_of_hub(status: &InstanceStatus) -> Vec<Address> {
    if !status.hub {
        return Vec::new();
    }
    let peers = status.links.iter().filter(|it| it.kind == LinkKind::Peer);
    let addresses = peers.map(|link| Address {
        host: link.host.clone(),
        port: link.port,
    });
    addresses.collect()
}

/// Returns the address, the time of the question, and the answer.
async fn ask(
    peers: Peers,
    address: Address,
    delay_ms: u64,
) -> (Address, u64, Option<InstanceStatus>) {
    sleep(Duration::from_millis(delay_ms)).await;
    let asked_ms = uptime_ms();
    let answer = peers.ask(&address, Port::Link, QUESTION_TIMEOUT).await;
    (address, asked_ms, answer)
}
