//! A node of the hub: what it knows of the others, and its part in changes.

use crate::config::HubConfig;
use crate::consensus::{self, Answer, Ballot, NotChosen, Question, Storage, Version, Voters};
use crate::registry::{Change, HubNode, Nodes, Outcome, Registry};
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};
use tandem_node::caller::{CallError, Caller};
use tandem_node::instance::Instance;
use tandem_node::machine::Machine;
use tandem_node::meta::Target;
use tandem_proto::status::InstanceStatus;
use tandem_proto::value::Value;
use tokio::time::sleep;

/// Name of the file with what the nodes agree on.
const FILE: &str = "registry.json";
/// How often a node looks at the others.
const LOOK_PERIOD: Duration = Duration::from_millis(200);
/// A node that was silent for so long is taken as lost.
pub(crate) const LOST_AFTER: Duration = Duration::from_secs(1);
/// How long an instance or a node may take to answer.
pub(crate) const ASK_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a change is proposed again that another one has outpaced.
const PROPOSALS_MAX: u32 = 10;

/// A request from another node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Asks for the node's identity, and for a version newer than this ballot.
    Look(Ballot),
    /// Its vote about a change.
    Vote(Question),
}

/// Status of a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Sight {
    pub(crate) id: u64,
    pub(crate) server_port: u16,
    /// Number of records that its server holds.
    pub(crate) records: u64,
    /// The epoch under which it relays, if it does.
    pub(crate) relays: Option<u64>,
    /// Whether it belongs to a hub.
    pub(crate) belongs: bool,
    /// The agreed registry, if it is newer than the caller's.
    newer: Option<Version>,
}

/// Statistics of the ports since the start.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) connections: AtomicU64,
    pub(crate) commands: AtomicU64,
}

/// A node of the hub.
pub(crate) struct Node {
    pub(crate) config: HubConfig,
    /// That of its server.
    pub(crate) instance: Arc<Instance>,
    pub(crate) counts: Counts,
    storage: Storage,
    /// The other nodes that answer, with the time of their last answer.
    seen: Mutex<BTreeMap<u64, (Instant, Sight)>>,
    relays: Mutex<Option<u64>>,
}

impl Node {
    /// Opens the files of the node, and begins to look at the others.
    pub(crate) fn start(config: HubConfig, instance: &Arc<Instance>) -> anyhow::Result<Arc<Self>> {
        let storage = Storage::open(&config.path.join(FILE), Machine::default().disk)?;
        let node = Arc::new(Self {
            config,
            instance: Arc::clone(instance),
            counts: Counts::default(),
            storage,
            seen: Mutex::default(),
            relays: Mutex::default(),
        });
        tokio::spawn(watch(Arc::clone(&node)));
        Ok(node)
    }

    pub(crate) fn id(&self) -> u64 {
        self.storage.node()
    }

    /// Returns this node's entry in the registry.
    pub(crate) fn own(&self) -> HubNode {
        HubNode {
            address: self.config.address.clone(),
            server_port: self.config.server.client_port(),
        }
    }

    /// Returns the agreed registry; `None` before this node belongs to a hub.
    pub(crate) fn registry(&self) -> Option<Registry> {
        self.storage.chosen().map(|chosen| chosen.registry)
    }

    /// The other nodes that answer.
    pub(crate) fn others(&self) -> Vec<Sight> {
        let seen = self.seen.lock();
        let alive = seen.values().filter(|(at, _)| at.elapsed() < LOST_AFTER);
        alive.map(|(_, sight)| sight.clone()).collect()
    }

    /// The epoch under which this node relays.
    pub(crate) fn relays(&self) -> Option<u64> {
        *self.relays.lock()
    }

    pub(crate) fn set_relays(&self, epoch: Option<u64>) {
        *self.relays.lock() = epoch;
    }

    /// Answers another node. `None` if it means another one than this.
    pub(crate) fn answer(&self, id: u64, message: Message) -> io::Result<Option<String>> {
        let text = match message {
            Message::Look(known) => {
                let newer = self.storage.chosen().filter(|chosen| chosen.ballot > known);
                serde_json::to_string(&self.sight(newer))?
            }
            // A node that has lost its file is another one, whatever its address.
            Message::Vote(_) if id != self.id() => return Ok(None),
            Message::Vote(question) => serde_json::to_string(&self.storage.answer(question)?)?,
        };
        Ok(Some(text))
    }

    fn sight(&self, newer: Option<Version>) -> Sight {
        let records = |database: &Arc<tandem_store::Database>| {
            let commit = database.commit();
            let rows = commit.history.vv.rows();
            rows.map(|(_, row)| row.high).sum::<u64>()
        };
        Sight {
            id: self.id(),
            server_port: self.own().server_port,
            records: self.instance.store.opened().map(records).sum(),
            relays: self.relays(),
            belongs: self
                .registry()
                .is_some_and(|registry| registry.nodes.contains_key(&self.id())),
            newer,
        }
    }

    /// Returns the status of this node.
    pub(crate) fn own_sight(&self) -> Sight {
        self.sight(None)
    }

    /// Asks another node or an instance one command.
    pub(crate) async fn ask(&self, mut to: Caller, words: &[&str]) -> Result<Value, CallError> {
        to.call(&self.instance, words, ASK_TIMEOUT).await
    }

    /// Looks at another node.
    pub(crate) async fn look(&self, address: &Target) -> anyhow::Result<Sight> {
        self.look_by(&mut Caller::new(address.clone(), None)).await
    }

    async fn look_by(&self, caller: &mut Caller) -> anyhow::Result<Sight> {
        let known = self.storage.chosen().map(|chosen| chosen.ballot);
        let message = serde_json::to_string(&Message::Look(known.unwrap_or_default()))?;
        let words = ["NODE", "0", &message];
        let answer = caller.call(&self.instance, &words, ASK_TIMEOUT).await?;
        Ok(serde_json::from_slice(
            answer.as_bytes().unwrap_or_default(),
        )?)
    }

    /// Makes a change on all nodes. The error is the text of the reply.
    pub(crate) async fn change(&self, change: &Change) -> Outcome {
        let Some(mut known) = self.storage.chosen() else {
            return Err("ERR this node does not belong to a hub yet; see its log".to_owned());
        };
        if !known.registry.nodes.contains_key(&self.id()) {
            return Err("ERR this node was removed from the hub; ask another one".to_owned());
        }
        let mut above = 0;
        for _ in 0..PROPOSALS_MAX {
            let proposed =
                consensus::propose(self, &known, above, |registry| registry.apply(change)).await;
            match proposed {
                Ok((version, outcome)) => {
                    self.learn(&version);
                    if !version.registry.former_nodes.is_empty() {
                        // From now on, the new nodes decide alone. The next change does it if this one fails.
                        let complete = consensus::propose(self, &version, 0, |_| Ok(()));
                        if let Ok((version, _)) = complete.await {
                            self.learn(&version);
                        }
                    }
                    return outcome;
                }
                Err(NotChosen::Outpaced(round)) => above = round,
                Err(NotChosen::NoMajority(reachable)) => {
                    let count = known.registry.nodes.len();
                    return Err(format!(
                        "ERR only {reachable} of {count} hub nodes is reachable; nothing was changed"
                    ));
                }
                Err(error) => return Err(format!("ERR {error}")),
            }
            // Two that outpace each other wait for different times.
            sleep(Duration::from_millis(self.id() % 50)).await;
            known = self.storage.chosen().unwrap_or(known);
        }
        Err("ERR other changes are being made; repeat the command".to_owned())
    }

    fn learn(&self, version: &Version) {
        if let Err(error) = self.storage.learn(version) {
            tracing::error!(%error, "the registry is not written");
        }
    }
}

/// Reads the answer to `TANDEM STATUS`.
pub(crate) fn status(answer: &Value) -> Option<InstanceStatus> {
    serde_json::from_slice(answer.as_bytes()?).ok()
}

impl Voters for Node {
    fn reserve(&self, above: u64) -> io::Result<Ballot> {
        self.storage.reserve(above)
    }

    async fn ask(&self, id: u64, node: &HubNode, question: Question) -> Option<Answer> {
        if id == self.id() {
            return self.storage.answer(question).ok();
        }
        let message = serde_json::to_string(&Message::Vote(question)).ok()?;
        let caller = Caller::new(node.address.clone(), None);
        let answer = self.ask(caller, &["NODE", &id.to_string(), &message]).await;
        serde_json::from_slice(answer.ok()?.as_bytes()?).ok()
    }
}

/// Looks at the other nodes again and again, and learns what they have agreed on.
async fn watch(node: Arc<Node>) {
    let mut callers: BTreeMap<Target, Caller> = BTreeMap::new();
    let mut is_told = false;
    loop {
        let named = match node.registry() {
            Some(registry) => registry
                .nodes
                .into_values()
                .map(|one| one.address)
                .collect(),
            None => node.config.nodes.clone(),
        };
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
        if node.registry().is_none() && !form(&node, &named, &seen).await && !is_told {
            tracing::info!(
                "waits for all nodes of `floyd-servers`, or for `ADD {own}` on a node of an existing hub"
            );
            is_told = true;
        }
        sleep(LOOK_PERIOD).await;
    }
}

/// Makes the nodes of the configuration a hub, when all of them are there and none belongs to one. The first of
/// them does it. Returns whether they are.
async fn form(node: &Node, named: &[Target], seen: &BTreeMap<Target, Sight>) -> bool {
    let own = node.own();
    let are_free = seen.values().all(|sight| !sight.belongs);
    if !named.contains(&own.address) || seen.len() + 1 < named.len() || !are_free {
        return false;
    }
    if named.iter().min() != Some(&own.address) {
        return true;
    }
    let others = seen.iter().map(|(address, sight)| {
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
            ..Registry::default()
        },
    };
    let members = &node.config.members;
    let formed = consensus::propose(node, &first, 0, |registry| {
        registry.members.clone_from(members);
        Ok(())
    });
    match formed.await {
        Ok((version, _)) => {
            tracing::info!(nodes = version.registry.nodes.len(), "the hub is formed");
            node.learn(&version);
        }
        Err(error) => tracing::warn!(%error, "the hub is not formed yet"),
    }
    true
}
