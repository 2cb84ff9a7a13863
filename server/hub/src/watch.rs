//! Background tasks of a node: probing the other nodes, forming the hub, and completing interrupted changes.

use crate::consensus::{self, Ballot, Proposal, Version};
use crate::node::{LOOK_PERIOD, LOST_AFTER, Node, Sight};
use crate::registry::{HubNode, Nodes, Registry};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_node::base::random::random_u64;
use tandem_node::instance::caller::Caller;
use tandem_node::instance::identity::Target;
use tokio::time::sleep;

/// How long a node forms no hub after a node of an existing one has looked for it.
const EXPECTED_FOR: Duration = Duration::from_secs(5);

/// Starts the tasks.
pub(crate) fn start(node: &Arc<Node>) {
    tokio::spawn(watch(Arc::clone(node)));
    tokio::spawn(settle(Arc::clone(node)));
}

/// Looks at the other nodes again and again, and learns what they have agreed on.
async fn watch(node: Arc<Node>) {
    let mut callers: BTreeMap<Target, Caller> = BTreeMap::new();
    let (begun, mut is_told) = (Instant::now(), false);
    loop {
        let named = named(&node);
        let own = &node.config.address;
        callers.retain(|address, _| named.contains(address));
        for address in named.iter().filter(|address| *address != own) {
            let new = || Caller::new(address.clone(), None);
            callers.entry(address.clone()).or_insert_with(new);
        }
        let addresses: Vec<Target> = callers.keys().cloned().collect();
        let looks = join_all(callers.values_mut().map(|caller| node.look_by(caller))).await;
        let seen = addresses.into_iter().zip(looks);
        let seen: BTreeMap<Target, Sight> = seen
            .filter_map(|(address, look)| Some((address, look.ok()?)))
            .collect();
        for sight in seen.values() {
            // Another hub may answer at the address of a node, and its word counts nothing here.
            let is_known = |registry: Registry| registry.nodes.contains_key(&sight.id);
            let is_known = node.registry().is_some_and(is_known);
            if let Some(version) = &sight.newer
                && (is_known || version.registry.nodes.contains_key(&node.id()))
            {
                node.learn(version);
            }
            if is_known {
                let now = Instant::now();
                node.seen.lock().insert(sight.id, (now, sight.clone()));
            }
        }
        // This node may have lost its disk. Its hub gets the time to look for it before it forms another one.
        let may_form = begun.elapsed() >= LOST_AFTER;
        if node.registry().is_none() && may_form && !form(&node, &seen).await && !is_told {
            tracing::info!(
                "waits for all nodes of `floyd-servers`, or for `ADD {own}` on a node of an existing hub"
            );
            is_told = true;
        }
        sleep(LOOK_PERIOD).await;
    }
}

/// Returns the addresses of the nodes to look at. A node that does not belong to a hub also looks at those of its
/// configuration, and at those of a hub that is adding it.
fn named(node: &Node) -> Vec<Target> {
    let mut nodes = node.registry().unwrap_or_default().nodes;
    let mut named = Vec::new();
    if !nodes.contains_key(&node.id()) {
        named.clone_from(&node.config.nodes);
        let accepted = node.storage.accepted();
        nodes.extend(accepted.into_iter().flat_map(|one| one.registry.nodes));
    }
    named.extend(nodes.into_values().map(|one| one.address));
    named
}

/// Completes a change whose node has failed in the middle of it. Otherwise the change would take effect with the
/// next command, which may be days later.
async fn settle(node: Arc<Node>) {
    let mut last = None;
    loop {
        sleep(LOST_AFTER + Duration::from_millis(random_u64() % 500)).await;
        let Some(Version { ballot, registry }) = node.chosen() else {
            continue;
        };
        let accepted = node.accepted();
        let open = (accepted > ballot || node.is_changing_nodes()).then_some(accepted);
        let may_decide = registry.nodes.contains_key(&node.id())
            && 2 * (node.others().len() + 1) > registry.nodes.len();
        if open.is_some()
            && open == last
            && may_decide
            && let Err(failure) = node.propose(false, |_| Ok(())).await
        {
            tracing::debug!(%failure, "an interrupted change is not complete yet");
        }
        last = open;
    }
}

/// Makes the nodes of the configuration a hub, when all of them are there and none belongs to one. The first of
/// them does it. Returns whether they are.
async fn form(node: &Node, seen: &BTreeMap<Target, Sight>) -> bool {
    let named = &node.config.nodes;
    let own = node.own();
    let expected_at = *node.expected_at.lock();
    let is_expected = expected_at.is_some_and(|at| at.elapsed() < EXPECTED_FOR);
    let are_free = seen.values().all(|sight| !sight.belongs) && !is_expected;
    let is_there = |address: &Target| *address == own.address || seen.contains_key(address);
    if !named.contains(&own.address) || !named.iter().all(is_there) || !are_free {
        return false;
    }
    if named.iter().min() != Some(&own.address) {
        return true;
    }
    let others = seen.iter().filter(|(address, _)| named.contains(address));
    let others = others.map(|(address, sight)| {
        let (address, server_port) = (address.clone(), sight.server_port);
        let other = HubNode {
            address,
            server_port,
        };
        (sight.id, other)
    });
    let nodes: Nodes = others.chain([(node.id(), own)]).collect();
    let first = Version {
        ballot: Ballot::default(),
        registry: Registry {
            nodes,
            members: node.config.members.clone(),
            has_removals: true,
            ..Registry::default()
        },
    };
    let formed = match node.storage.reserve(0) {
        Ok(ballot) => consensus::propose(node, Proposal::new(ballot, &first), |_| Ok(())).await,
        Err(error) => {
            tracing::error!(%error, "the registry is not written");
            return true;
        }
    };
    match formed {
        Ok((version, _)) => {
            tracing::info!(nodes = version.registry.nodes.len(), "the hub is formed");
            node.learn(&version);
        }
        Err(cause) => tracing::warn!(?cause, "the hub is not formed yet"),
    }
    true
}
