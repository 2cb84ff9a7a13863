//! The relay: the node whose server exchanges writes with the members. The servers of the other nodes replicate from
//! it.
//!
//! ```text
//! observe ─ TANDEM STATUS ─────▶ confirm the registry ─▶ plan ─ commands ─▶ send ─▶ record finished changes ─┐
//!   ▲                                                                                                        │
//!   └──────────────────────────────────────────────── PERIOD ────────────────────────────────────────────────┘
//! ```

pub(crate) mod plan;

use crate::consensus::Version;
use crate::node::{LOST_AFTER, Node, NodeStatus, REQUEST_TIMEOUT};
use crate::registry::{HubNode, Registry};
use futures::future::join_all;
use plan::{Order, Round};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_config::{OnLostPlace, Secret};
use tandem_instance::caller::Caller;
use tandem_instance::identity::StoredRole;
use tandem_proto::admin::Peer;
use tandem_proto::{Address, Epoch, ServerId};
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Time between two rounds.
const PERIOD: Duration = Duration::from_millis(200);
/// Timeout for a command. It allows for a promotion, which collects records for a second, and for a removal, which
/// waits for records.
const ORDER_TIMEOUT: Duration = Duration::from_secs(3);

/// Minimum time between two `TANDEM RESYNC` to one member, because each restarts its link.
const RESYNC_PAUSE: Duration = Duration::from_secs(5);

/// Connections to all instances, kept from round to round.
type Callers = BTreeMap<Address, (Option<Secret>, Caller)>;

/// State that the relay keeps from round to round.
#[derive(Default)]
struct Relay {
    callers: Callers,
    /// The peers that were last sent to the local server.
    sent_peers: Option<Vec<Peer>>,
    /// The last error for each instance, subcommand and removed server id.
    refusals: BTreeMap<(Address, &'static str, Option<ServerId>), String>,
    /// Time of the last `TANDEM RESYNC` to each member.
    resyncs: BTreeMap<Address, Instant>,
}

/// The properties of a node that decide the choice of the relay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate {
    /// Id of the node.
    pub id: u64,
    /// Number of records that its server holds.
    pub records: u64,
    /// The epoch under which it relays, if it does.
    pub relays: Option<Epoch>,
}

/// Returns `None` for a node that cannot relay.
fn candidate(status: &NodeStatus) -> Option<Candidate> {
    (!status.is_unfit).then_some(Candidate {
        id: status.id,
        records: status.records,
        relays: status.relays,
    })
}

/// Runs the loop that decides whether this node relays, and relays if so.
pub(crate) async fn run(node: Arc<Node>) {
    let mut relay = Relay::default();
    let mut last_relayed = Instant::now();
    loop {
        sleep(PERIOD).await;
        let Some(version) = node.chosen() else {
            continue;
        };
        let others: Vec<Candidate> = node.others().iter().filter_map(candidate).collect();
        if others.iter().any(|one| one.relays.is_some()) {
            last_relayed = Instant::now();
        }
        let belongs = version.registry.nodes.contains_key(&node.id());
        let own = candidate(&node.status()).filter(|_| belongs);
        let is_relay = own.is_some_and(|own| should_relay(&own, &others, last_relayed.elapsed()));
        if is_relay != node.relays().is_some() {
            tracing::info!(is_relay, "role of this hub node changed");
            relay = Relay::default();
        }
        node.set_relays(is_relay.then(|| node.instance.meta().epoch));
        if is_relay {
            relay.round(&node, &version).await;
        } else if !belongs {
            retire(&node);
        }
    }
}

/// Whether the node `own` should relay. An active relay continues; of two, the one with the higher epoch and id wins.
/// After [`LOST_AFTER`] without a relay, the node with the most records takes over.
pub fn should_relay(own: &Candidate, others: &[Candidate], silence: Duration) -> bool {
    let claim = |one: &Candidate| one.relays.map(|epoch| (epoch, one.id));
    let rank = |one: &Candidate| (one.records, one.id);
    let best = others.iter().filter_map(claim).max();
    match (claim(own), best) {
        (Some(own), best) => best.is_none_or(|best| own > best),
        (None, Some(_)) => false,
        (None, None) => silence >= LOST_AFTER && others.iter().all(|one| rank(own) > rank(one)),
    }
}

/// Demotes the server of a removed node, which no relay sends commands to any more.
fn retire(node: &Node) {
    if node.instance.meta().role == StoredRole::Waiting {
        return;
    }
    match block_in_place(|| node.instance.demote(None)) {
        Ok(()) => tracing::info!("this node was removed from the hub"),
        Err(error) => tracing::error!(%error, "failed to stop the server of a removed node"),
    }
}

impl Relay {
    async fn round(&mut self, node: &Node, version: &Version) {
        let mut round = observe(node, &version.registry, &mut self.callers).await;
        round.sent_peers.clone_from(&self.sent_peers);
        // The registry is confirmed with the other nodes only if there is something to do.
        round.is_confirmed = true;
        if !plan::plan(&round).is_empty() || !round.completed(&[]).is_empty() {
            round.is_confirmed = node.confirm(version).await;
        }
        if let Some(cluster_id) = round.data_set_to_join() {
            let join = || {
                node.instance
                    .update(|meta| cluster_id.clone_into(&mut meta.cluster_id))
            };
            match block_in_place(join) {
                Ok(()) => tracing::info!(cluster_id, "joined the data set of the members"),
                Err(error) => tracing::error!(%error, "failed to join the data set of the members"),
            }
            return;
        }
        self.resyncs.retain(|_, at| at.elapsed() < RESYNC_PAUSE);
        let mut orders = plan::plan(&round);
        orders.retain(|order| !order.is_resync() || !self.resyncs.contains_key(&order.to));
        let mut succeeded = Vec::new();
        for (order, refusal) in send(node, orders).await {
            self.log(&order, refusal.as_deref());
            if refusal.is_some() {
                continue;
            }
            if let Some(peers) = order.peers_for(&round.own) {
                self.sent_peers = Some(peers.to_vec());
            } else if order.is_resync() {
                self.resyncs.insert(order.to.clone(), Instant::now());
            }
            succeeded.push(order);
        }
        for change in round.completed(&succeeded) {
            if let Err(reason) = node.change(&change).await {
                tracing::warn!(
                    ?change,
                    reason = reason.to_string(),
                    "failed to record a complete change, retrying"
                );
            }
        }
    }

    /// Logs a command. A repeated error is logged only once.
    fn log(&mut self, order: &Order, refusal: Option<&str>) {
        let (to, command) = (&order.to, order.command.name());
        // The refusal of one removal must not hide that of another.
        let key = (to.clone(), command, order.removed_id());
        let Some(refusal) = refusal else {
            tracing::info!(%to, command, "command succeeded");
            self.refusals.remove(&key);
            return;
        };
        if self.refusals.insert(key, refusal.to_owned()).as_deref() != Some(refusal) {
            tracing::warn!(%to, command, refusal, "command failed, retrying");
        }
    }
}

/// Fetches the status of all instances.
async fn observe(node: &Node, registry: &Registry, callers: &mut Callers) -> Round {
    let servers: Vec<Address> = registry.nodes.values().map(HubNode::server).collect();
    let mut wanted: BTreeMap<&Address, Option<Secret>> = BTreeMap::new();
    for member in registry.members.values() {
        wanted.extend(member.replaced().map(|one| (one, member.password.clone())));
    }
    let members = registry.with_leaving();
    wanted.extend(members.map(|(_, member)| (&member.target, member.password.clone())));
    wanted.extend(servers.iter().map(|target| (target, None)));
    // A changed password needs a new connection.
    callers.retain(|target, (password, _)| wanted.get(target) == Some(password));
    for (target, password) in wanted {
        let new = || (password.clone(), Caller::new(target.clone(), password));
        callers.entry(target.clone()).or_insert_with(new);
    }
    let targets: Vec<Address> = callers.keys().cloned().collect();
    let asked = callers.values_mut();
    let asked = asked.map(|(_, caller)| caller.status(&node.instance, REQUEST_TIMEOUT));
    let answers = targets.into_iter().zip(join_all(asked).await);
    let answers = answers.filter_map(|(target, answer)| Some((target, answer.ok()??)));
    let answers = answers.collect();
    let config = node.instance.config.read();
    Round {
        password: config.requirepass.clone(),
        merges: config.on_lost_place == OnLostPlace::Merge,
        ..Round::new(node.own().server(), registry, answers)
    }
}

/// Sends the orders, concurrently to different instances and in sequence to each. Returns each order with its error, if
/// any.
async fn send(node: &Node, orders: Vec<Order>) -> Vec<(Order, Option<String>)> {
    let mut queues: BTreeMap<Address, Vec<Order>> = BTreeMap::new();
    for order in orders {
        queues.entry(order.to.clone()).or_default().push(order);
    }
    let sending = queues.into_values().map(|queue| async move {
        let mut results = Vec::new();
        for order in queue {
            let mut caller = Caller::new(order.to.clone(), order.password.clone());
            let answer = caller
                .call(&node.instance, &order.command.to_args(), ORDER_TIMEOUT)
                .await;
            results.push((order, answer.err().map(|error| error.to_string())));
        }
        results
    });
    join_all(sending).await.into_iter().flatten().collect()
}
