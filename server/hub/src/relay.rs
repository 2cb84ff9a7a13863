//! The relay: one node has its server exchange writes with the members, and those of the other nodes follow it.
//!
//! ```text
//! look ─ TANDEM STATUS of all ─▶ confirm the registry ─▶ plan ─ commands ─▶ give ─▶ record what is complete ─┐
//!   ▲                                                                                                        │
//!   └──────────────────────────────────────────────── PERIOD ────────────────────────────────────────────────┘
//! ```

pub(crate) mod plan;

use crate::consensus::Version;
use crate::node::{ASK_TIMEOUT, LOST_AFTER, Node, Sight, status};
use crate::registry::{HubNode, Registry};
use futures::future::join_all;
use plan::{Order, Round};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_config::{OnLostPlace, Secret};
use tandem_node::instance::caller::Caller;
use tandem_node::instance::identity::{StoredRole, Target};
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Time between two rounds.
const PERIOD: Duration = Duration::from_millis(200);
/// How long a command may take. A promotion collects for a second, a removal waits for records.
const ORDER_TIMEOUT: Duration = Duration::from_secs(3);

/// Time before a member is told to resync again. Each command restarts its link.
const RESYNC_PAUSE: Duration = Duration::from_secs(5);

/// Connections to all instances, kept from round to round.
type Callers = BTreeMap<Target, (Option<Secret>, Caller)>;

/// State that the relay keeps from round to round.
#[derive(Default)]
struct Relay {
    callers: Callers,
    /// The peers that the own server was given last.
    told: Vec<String>,
    /// The last refusal of each instance and subcommand.
    refusals: BTreeMap<(Target, String), String>,
    /// Time at which each member was last told to resync.
    resyncs: BTreeMap<Target, Instant>,
}

/// A node, as far as it matters for the choice of the relay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate {
    /// Id of the node.
    pub id: u64,
    /// Number of records that its server holds.
    pub records: u64,
    /// The epoch under which it relays, if it does.
    pub relays: Option<u64>,
}

/// Returns `None` for a node that cannot relay.
fn candidate(sight: &Sight) -> Option<Candidate> {
    (!sight.is_unfit).then_some(Candidate {
        id: sight.id,
        records: sight.records,
        relays: sight.relays,
    })
}

/// Relays whenever this node has to.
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
        let own = candidate(&node.own_sight()).filter(|_| belongs);
        let is_relay = own.is_some_and(|own| has_to_relay(&own, &others, last_relayed.elapsed()));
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

/// Whether a node relays. One that does goes on; of two, the one with the later claim. When there has been none for
/// long enough to be lost, it is the node with the most data.
pub fn has_to_relay(own: &Candidate, others: &[Candidate], silence: Duration) -> bool {
    let claim = |one: &Candidate| one.relays.map(|epoch| (epoch, one.id));
    let rank = |one: &Candidate| (one.records, one.id);
    let best = others.iter().filter_map(claim).max();
    match (claim(own), best) {
        (Some(own), best) => best.is_none_or(|best| own > best),
        (None, Some(_)) => false,
        (None, None) => silence >= LOST_AFTER && others.iter().all(|one| rank(own) > rank(one)),
    }
}

/// Ends the links of a node that was removed. No relay gives it commands any more.
fn retire(node: &Node) {
    if node.instance.meta().role == StoredRole::Waiting {
        return;
    }
    let stop = || {
        node.instance
            .stop_writing(|meta| meta.role = StoredRole::Waiting)
    };
    match block_in_place(stop) {
        Ok(()) => tracing::info!("this node was removed from the hub"),
        Err(error) => tracing::error!(%error, "failed to stop the server of a removed node"),
    }
}

impl Relay {
    async fn round(&mut self, node: &Node, version: &Version) {
        let mut round = look(node, &version.registry, &mut self.callers).await;
        round.told.clone_from(&self.told);
        // The other nodes are asked only if there is something to do.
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
        orders.retain(|order| order.verb() != "RESYNC" || !self.resyncs.contains_key(&order.to));
        let mut given = Vec::new();
        for (order, refusal) in give(node, orders).await {
            self.log(&order, refusal.as_deref());
            if refusal.is_some() {
                continue;
            }
            if order.sets_peers_of(&round.own) {
                self.told.clone_from(&order.words);
            } else if order.verb() == "RESYNC" {
                self.resyncs.insert(order.to.clone(), Instant::now());
            }
            given.push(order);
        }
        for change in round.completed(&given) {
            if let Err(reason) = node.change(&change).await {
                tracing::warn!(
                    ?change,
                    reason,
                    "failed to record a complete change, retrying"
                );
            }
        }
    }

    /// Logs a command, and a refusal once.
    fn log(&mut self, order: &Order, refusal: Option<&str>) {
        let (to, command) = (&order.to, order.verb());
        // The refusal of one removal must not hide that of another.
        let subject = order.words.get(2).filter(|_| command == "REMOVE");
        let key = (to.clone(), format!("{command} {subject:?}"));
        let Some(refusal) = refusal else {
            tracing::info!(%to, command, "command given");
            self.refusals.remove(&key);
            return;
        };
        if self.refusals.insert(key, refusal.to_owned()).as_deref() != Some(refusal) {
            tracing::warn!(%to, command, refusal, "command refused");
        }
    }
}

/// Asks all instances for their status.
async fn look(node: &Node, registry: &Registry, callers: &mut Callers) -> Round {
    let servers: Vec<Target> = registry.nodes.values().map(HubNode::server).collect();
    let mut wanted: BTreeMap<&Target, Option<Secret>> = BTreeMap::new();
    for member in registry.members.values() {
        wanted.extend(member.replaced().map(|one| (one, member.password.clone())));
    }
    let members = registry.with_leaving();
    wanted.extend(members.map(|(_, member)| (&member.target, member.password.clone())));
    wanted.extend(servers.iter().map(|target| (target, None)));
    // Another password needs another connection.
    callers.retain(|target, (password, _)| wanted.get(target) == Some(password));
    for (target, password) in wanted {
        let new = || (password.clone(), Caller::new(target.clone(), password));
        callers.entry(target.clone()).or_insert_with(new);
    }
    let words = ["TANDEM", "STATUS"];
    let targets: Vec<Target> = callers.keys().cloned().collect();
    let asked = callers.values_mut();
    let asked = asked.map(|(_, caller)| caller.call(&node.instance, &words, ASK_TIMEOUT));
    let answers = targets.into_iter().zip(join_all(asked).await);
    let answers = answers.filter_map(|(target, answer)| Some((target, status(&answer.ok()?)?)));
    let answers = answers.collect();
    let config = node.instance.config.read();
    Round {
        password: config.requirepass.clone(),
        merges: config.on_lost_place == OnLostPlace::Merge,
        ..Round::new(node.own().server(), registry, answers)
    }
}

/// Gives commands, those for one instance in their order. Returns each with the reason why it was not carried out.
pub(crate) async fn give(node: &Node, orders: Vec<Order>) -> Vec<(Order, Option<String>)> {
    let mut queues: BTreeMap<Target, Vec<Order>> = BTreeMap::new();
    for order in orders {
        queues.entry(order.to.clone()).or_default().push(order);
    }
    let given = queues.into_values().map(|queue| async move {
        let mut results = Vec::new();
        for order in queue {
            let mut caller = Caller::new(order.to.clone(), order.password.clone());
            let words: Vec<&str> = order.words.iter().map(String::as_str).collect();
            let answer = caller.call(&node.instance, &words, ORDER_TIMEOUT).await;
            results.push((order, answer.err().map(|error| error.to_string())));
        }
        results
    });
    join_all(given).await.into_iter().flatten().collect()
}
