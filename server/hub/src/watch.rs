//! Background tasks of a node: probing the other nodes, forming the hub, and completing interrupted changes.

use crate::consensus::{self, Ballot, Proposal, Version};
use crate::node::{LOST_AFTER, Node, NodeStatus, PROBE_PERIOD};
use crate::registry::{HubNode, Nodes, Registry};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::base::random::random_u64;
use tandem_instance::caller::Caller;
use tandem_proto::Address;
use tokio::time::sleep;

/// Time for which a node does not form a hub after a node of an existing hub has probed it.
const EXPECTED_FOR: Duration = Duration::from_secs(5);

/// Starts the tasks.
pub(crate) fn start(node: &Arc<Node>) {
    tokio::spawn(watch(Arc::clone(node)));
    tokio::spawn(complete_changes(Arc::clone(node)));
}

/// Probes the other nodes periodically, and learns the versions that they have chosen.
async fn watch(node: Arc<Node>) {
    let mut callers: BTreeMap<Address, Caller> = BTreeMap::new();
    let (begun, mut has_logged) = (Instant::now(), false);
    loop {
        let named = nodes_to_probe(&node);
        let own = &node.config.address;
        callers.retain(|address, _| named.contains(address));
        for address in named.iter().filter(|address| *address != own) {
            let new = || Caller::new(address.clone(), None);
            callers.entry(address.clone()).or_insert_with(new);
        }
        let addresses: Vec<Address> = callers.keys().cloned().collect();
        let probes = join_all(callers.values_mut().map(|caller| node.probe_with(caller))).await;
        let seen = addresses.into_iter().zip(probes);
        let seen: BTreeMap<Address, NodeStatus> = seen
            .filter_map(|(address, probe)| Some((address, probe.ok()?)))
            .collect();
        for status in seen.values() {
            // A node of another hub may answer at this address. Its registry is ignored.
            let is_known = |registry: Registry| registry.nodes.contains_key(&status.id);
            let is_known = node.registry().is_some_and(is_known);
            if let Some(version) = &status.newer
                && (is_known || version.registry.nodes.contains_key(&node.id()))
            {
                node.learn(version);
            }
            if is_known {
                let now = Instant::now();
                node.seen.lock().insert(status.id, (now, status.clone()));
            }
        }
        // This node may have lost its disk. The delay lets its hub probe it before it forms a new one.
        let may_form = begun.elapsed() >= LOST_AFTER;
        if node.registry().is_none() && may_form && !form(&node, &seen).await && !has_logged {
            tracing::info!(
                "waiting for all nodes of `floyd-servers`, or for `ADD {own}` on a node of an existing hub"
            );
            has_logged = true;
        }
        sleep(PROBE_PERIOD).await;
    }
}

/// Returns the addresses of the nodes to probe. A node that does not belong to a hub also probes the nodes in its
/// configuration, and those of a hub that is adding it.
fn nodes_to_probe(node: &Node) -> Vec<Address> {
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

/// Completes changes whose proposer failed midway. Otherwise such a change would take effect with the next command,
/// which may come days later.
async fn complete_changes(node: Arc<Node>) {
    let mut last = None;
    loop {
        sleep(LOST_AFTER + Duration::from_millis(random_u64() % 500)).await;
        let Some(Version { ballot, registry }) = node.chosen() else {
            continue;
        };
        let accepted = node.accepted();
        let pending = (accepted > ballot || node.is_changing_nodes()).then_some(accepted);
        let may_decide = registry.nodes.contains_key(&node.id())
            && 2 * (node.others().len() + 1) > registry.nodes.len();
        if pending.is_some()
            && pending == last
            && may_decide
            && let Err(failure) = node.propose(false, |_| Ok(())).await
        {
            tracing::debug!(%failure, "an interrupted change is not complete yet");
        }
        last = pending;
    }
}

/// Forms a hub of the configured nodes once all of them answer and none belongs to a hub. The node with the lowest
/// address proposes it. Returns whether the nodes are ready for that.
async fn form(node: &Node, seen: &BTreeMap<Address, NodeStatus>) -> bool {
    let named = &node.config.nodes;
    let own = node.own();
    let expected_at = *node.expected_at.lock();
    let is_expected = expected_at.is_some_and(|at| at.elapsed() < EXPECTED_FOR);
    let are_free = seen.values().all(|status| !status.belongs) && !is_expected;
    let is_reachable = |address: &Address| *address == own.address || seen.contains_key(address);
    if !named.contains(&own.address) || !named.iter().all(is_reachable) || !are_free {
        return false;
    }
    if named.iter().min() != Some(&own.address) {
        return true;
    }
    let others = seen.iter().filter(|(address, _)| named.contains(address));
    let others = others.map(|(address, status)| {
        let (address, server_port) = (address.clone(), status.server_port);
        let other = HubNode {
            address,
            server_port,
        };
        (status.id, other)
    });
    let nodes: Nodes = others.chain([(node.id(), own)]).collect();
    let first = Version {
        ballot: Ballot::default(),
        registry: Registry {
            nodes,
            members: node.config.members.clone(),
            ..Registry::default()
        },
    };
    let formed = match node.storage.reserve(0) {
        Ok(ballot) => consensus::propose(node, Proposal::new(ballot, &first), |_| Ok(())).await,
        Err(error) => {
            tracing::error!(%error, "failed to write the registry");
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
