//! A node of the hub: its view of the other nodes, and its part in changes of the registry.

use crate::config::HubConfig;
use crate::consensus::{
    self, Answer, Ballot, NotChosen, Proposal, Question, Storage, Version, Voters,
};
use crate::registry::{Change, HubNode, Outcome, Registry};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};
use tandem_instance::Instance;
use tandem_instance::base::machine::Machine;
use tandem_instance::base::random::random_u64;
use tandem_instance::caller::Caller;
use tandem_lock::Mutex;
use tandem_node::notify::Frontend;
use tandem_proto::{Address, Epoch, Refusal};
use tokio::time::sleep;

/// Name of the file that stores the registry.
const FILE: &str = "registry.json";
/// Interval at which a node probes the others.
pub(crate) const PROBE_PERIOD: Duration = Duration::from_millis(200);
/// Silence after which a node counts as lost.
pub const LOST_AFTER: Duration = Duration::from_secs(1);
/// Timeout for a request to an instance or a node.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum number of attempts for a change that other proposals preempt.
const PROPOSALS_MAX: u32 = 10;
/// Timeout for a vote, which includes a sync of the voter's file.
const VOTE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a command waits for a hub that is being formed.
const FORM_TIMEOUT: Duration = Duration::from_secs(3);
/// Rounds that `RECOVER` skips, so that its version is later than all versions of the nodes that it drops.
const RECOVERY_ROUNDS: u64 = 1 << 32;

/// A request from another node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Requests the status of the node, and its version of the registry if that is newer than this ballot.
    #[serde(rename = "Look")]
    Probe(Ballot),
    /// Requests its vote on a change.
    Vote(Question),
}

/// Status of a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct NodeStatus {
    pub(crate) id: u64,
    pub(crate) server_port: u16,
    /// Number of records that its server holds.
    pub(crate) records: u64,
    /// The epoch under which it relays, if it does.
    pub(crate) relays: Option<Epoch>,
    /// Whether it belongs to a hub.
    pub(crate) belongs: bool,
    /// The agreed registry, if it is newer than the caller's.
    pub(crate) newer: Option<Version>,
    /// Ballot of the version that it has accepted last.
    pub(crate) accepted: Ballot,
    /// Whether its data is incomplete, so that it cannot relay.
    #[serde(default)]
    pub(crate) is_unfit: bool,
}

/// Failure of a change.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeError {
    #[error("this node does not belong to a hub yet; see its log")]
    Unformed,
    #[error(
        "only {0} of {1} hub nodes is reachable; nothing was changed. A majority must be running before and \
         after the change"
    )]
    NoMajority(usize, usize),
    #[error("other changes are being made; nothing was changed, repeat the command")]
    Contended,
    #[error(
        "too few hub nodes have confirmed the change; it may still take effect. Repeat the command when a \
         majority is reachable"
    )]
    Unknown,
    #[error("failed to write the registry: {0}; nothing was changed")]
    Write(io::Error),
}

impl From<ChangeError> for Refusal {
    fn from(error: ChangeError) -> Self {
        Self::err(error)
    }
}

/// Statistics of the ports since the start.
#[derive(Debug, Default)]
pub(crate) struct Statistics {
    pub(crate) connections: AtomicU64,
    pub(crate) commands: AtomicU64,
}

/// A node of the hub.
pub(crate) struct Node {
    pub(crate) config: HubConfig,
    /// The instance of the embedded server.
    pub(crate) instance: Arc<Instance>,
    /// The client-facing state of the embedded server, which also counts the failed logins of the hub.
    pub(crate) frontend: Arc<Frontend>,
    pub(crate) statistics: Statistics,
    pub(crate) storage: Storage,
    /// The other nodes that answer, with the time of their last answer.
    pub(crate) seen: Mutex<BTreeMap<u64, (Instant, NodeStatus)>>,
    relays: Mutex<Option<Epoch>>,
    /// Time at which a node of an existing hub last probed this address.
    pub(crate) expected_at: Mutex<Option<Instant>>,
}

/// Fails if the configuration names none of the stored nodes. Those would take a copy of this node for its original.
fn check_not_copied(config: &HubConfig, storage: &Storage) -> anyhow::Result<()> {
    let nodes = storage.chosen().map_or_default(|it| it.registry.nodes);
    if nodes.len() <= 1 {
        return Ok(());
    }
    let Some(own) = nodes.get(&storage.node()) else {
        return Ok(());
    };
    let is_named =
        |it: &HubNode| it.address == config.address || config.nodes.contains(&it.address);
    anyhow::ensure!(
        nodes.values().any(is_named),
        "`floyd-path` belongs to the node {}, and `floyd-servers` names no node of its hub; if it is a copy, \
         empty it, and ADD the members to the new hub",
        own.address
    );
    Ok(())
}

impl Node {
    /// Opens the files of the node.
    pub(crate) fn open(
        config: HubConfig,
        instance: &Arc<Instance>,
        frontend: &Arc<Frontend>,
    ) -> anyhow::Result<Arc<Self>> {
        let storage = Storage::open(&config.path.join(FILE), Machine::default().disk)?;
        check_not_copied(&config, &storage)?;
        Ok(Arc::new(Self {
            config,
            instance: Arc::clone(instance),
            frontend: Arc::clone(frontend),
            statistics: Statistics::default(),
            storage,
            seen: Mutex::default(),
            relays: Mutex::default(),
            expected_at: Mutex::default(),
        }))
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

    /// Returns the latest version that this node knows to be chosen. The other nodes may know a later one.
    pub(crate) fn chosen(&self) -> Option<Version> {
        self.storage.chosen()
    }

    /// Returns the status of the other nodes that have answered recently.
    pub(crate) fn others(&self) -> Vec<NodeStatus> {
        let seen = self.seen.lock();
        let alive = seen.values().filter(|(at, _)| at.elapsed() < LOST_AFTER);
        alive.map(|(_, status)| status.clone()).collect()
    }

    /// Returns the epoch under which this node relays, if it does.
    pub(crate) fn relays(&self) -> Option<Epoch> {
        *self.relays.lock()
    }

    pub(crate) fn set_relays(&self, epoch: Option<Epoch>) {
        *self.relays.lock() = epoch;
    }

    /// Answers a message for the node `id`. Returns `None` for a vote that is addressed to another node.
    pub(crate) fn answer(&self, id: u64, message: Message) -> io::Result<Option<String>> {
        let text = match message {
            Message::Probe(known) => {
                if known != Ballot::default() {
                    *self.expected_at.lock() = Some(Instant::now());
                }
                let newer = self.storage.chosen().filter(|chosen| chosen.ballot > known);
                serde_json::to_string(&self.status_with(newer))?
            }
            Message::Vote(question) => match self.storage.answer(id, question)? {
                Some(answer) => serde_json::to_string(&answer)?,
                None => return Ok(None),
            },
        };
        Ok(Some(text))
    }

    fn status_with(&self, newer: Option<Version>) -> NodeStatus {
        let records = |database: &Arc<tandem_store::Database>| {
            let commit = database.commit();
            let rows = commit.history.vv.rows();
            rows.map(|(_, row)| row.high).sum::<u64>()
        };
        NodeStatus {
            id: self.id(),
            server_port: self.own().server_port,
            records: self.instance.store.opened().map(records).sum(),
            relays: self.relays(),
            belongs: self
                .registry()
                .is_some_and(|registry| registry.nodes.contains_key(&self.id())),
            newer,
            accepted: self.accepted(),
            is_unfit: self.instance.not_eligible().is_some(),
        }
    }

    pub(crate) fn accepted(&self) -> Ballot {
        let accepted = self.storage.accepted();
        accepted.map_or_default(|version| version.ballot)
    }

    /// Returns the status of this node.
    pub(crate) fn status(&self) -> NodeStatus {
        self.status_with(None)
    }

    /// Probes another node over a new connection.
    pub(crate) async fn probe(&self, address: &Address) -> anyhow::Result<NodeStatus> {
        self.probe_with(&mut Caller::new(address.clone(), None))
            .await
    }

    pub(crate) async fn probe_with(&self, caller: &mut Caller) -> anyhow::Result<NodeStatus> {
        // A ballot tells the other node that it is expected in this hub.
        let belongs = |chosen: &Version| chosen.registry.nodes.contains_key(&self.id());
        let known = self.chosen().filter(belongs).map(|chosen| chosen.ballot);
        let message = serde_json::to_string(&Message::Probe(known.unwrap_or_default()))?;
        let words = ["NODE", "0", &message];
        let answer = caller.call(&self.instance, &words, REQUEST_TIMEOUT).await?;
        Ok(serde_json::from_slice(
            answer.as_bytes().unwrap_or_default(),
        )?)
    }

    /// Whether a majority confirms that no later version was chosen before this call.
    pub(crate) async fn confirm(&self, version: &Version) -> bool {
        let voters = version.registry.voters();
        let others = voters.iter().filter(|(id, _)| **id != self.id());
        let mut probes: FuturesUnordered<_> =
            others.map(|(_, node)| self.probe(&node.address)).collect();
        let mut accepted = vec![(self.id(), self.accepted())];
        while !version.is_latest(accepted.iter().copied()) {
            let Some(probe) = probes.next().await else {
                return false;
            };
            if let Ok(status) = probe {
                let chosen = status.newer.map_or_default(|newer| newer.ballot);
                accepted.push((status.id, status.accepted.max(chosen)));
            }
        }
        self.chosen()
            .is_some_and(|now| now.ballot == version.ballot)
    }

    /// Returns the latest version, as confirmed by a majority.
    pub(crate) async fn latest(&self) -> Result<Version, Refusal> {
        let known = self.known().await?;
        if known.registry.former_nodes.is_empty() && self.confirm(&known).await {
            return Ok(known);
        }
        match self.propose(false, |_| Ok(())).await {
            Ok(_) => self.known().await,
            Err(ChangeError::NoMajority(reachable, count)) => Err(Refusal::err(format!(
                "only {reachable} of {count} hub nodes is reachable; nothing was changed. Start the others, \
                 or run RECOVER if their disks are lost"
            ))),
            Err(ChangeError::Unknown) => Err(ChangeError::Contended.into()),
            Err(failure) => Err(failure.into()),
        }
    }

    /// Returns the version that this node knows, if it belongs to the hub.
    async fn known(&self) -> Result<Version, Refusal> {
        let deadline = Instant::now() + FORM_TIMEOUT;
        while self.chosen().is_none() && Instant::now() < deadline {
            sleep(PROBE_PERIOD / 4).await;
        }
        match self.chosen() {
            Some(known) if known.registry.nodes.contains_key(&self.id()) => Ok(known),
            Some(_) => Err(Refusal::err(
                "this node was removed from the hub; ask another one",
            )),
            None => Err(ChangeError::Unformed.into()),
        }
    }

    /// Makes a change on all nodes.
    pub(crate) async fn change(&self, change: &Change) -> Outcome {
        self.change_by(|registry| registry.apply(change)).await
    }

    /// Makes a change that may be applied more than once.
    pub(crate) async fn change_by(
        &self,
        change: impl Fn(&mut Registry) -> Outcome + Send + Sync,
    ) -> Outcome {
        let outcome = self.propose(false, change).await?;
        if self.is_changing_nodes() {
            // Ends the joint configuration, so that the new nodes decide alone. `watch::complete_changes` retries if
            // this fails.
            drop(self.propose(false, |_| Ok(())).await);
        }
        outcome
    }

    /// Runs `RECOVER`: reduces the hub to the nodes that answer, provided that they are a minority.
    pub(crate) async fn recover(&self) -> Outcome {
        self.known().await?;
        match self.propose(false, |_| Ok(())).await {
            Ok(_) => Err(Refusal::err(
                "a majority of the hub nodes is reachable; nothing was changed. Replace a lost node with \
                 `ADD HOST:PORT`, or drop it with `REMOVE HOST:PORT`",
            )),
            Err(ChangeError::NoMajority(reachable, count)) => {
                tracing::warn!(
                    reachable,
                    count,
                    "dropping the hub nodes that do not answer"
                );
                self.propose(true, |_| Ok(())).await?
            }
            Err(failure) => Err(failure.into()),
        }
    }

    pub(crate) fn is_changing_nodes(&self) -> bool {
        let registry = self.registry();
        registry.is_some_and(|registry| !registry.former_nodes.is_empty())
    }

    /// Proposes a change, and retries until it is chosen or cannot be.
    pub(crate) async fn propose(
        &self,
        is_forced: bool,
        change: impl Fn(&mut Registry) -> Outcome + Send + Sync,
    ) -> Result<Outcome, ChangeError> {
        let (mut above, mut failure) = (0, ChangeError::Contended);
        for _ in 0..PROPOSALS_MAX {
            let known = self.chosen().ok_or(ChangeError::Unformed)?;
            let skipped = if is_forced { RECOVERY_ROUNDS } else { 0 };
            let ballot = self
                .storage
                .reserve(above.max(known.ballot.round + skipped));
            // Once some nodes may have accepted an attempt, no later failure proves that nothing was changed.
            let is_in_doubt = matches!(failure, ChangeError::Unknown);
            let ballot = match ballot {
                Ok(ballot) => ballot,
                Err(_) if is_in_doubt => break,
                Err(error) => return Err(ChangeError::Write(error)),
            };
            let proposal = Proposal::new(ballot, &known).forced(is_forced);
            let proposed = consensus::propose(self, proposal, &change);
            match proposed.await {
                Ok((version, outcome)) => {
                    self.learn(&version);
                    if is_in_doubt && outcome.is_err() {
                        break;
                    }
                    return Ok(outcome);
                }
                Err(NotChosen::NoMajority { .. }) if is_in_doubt => break,
                Err(NotChosen::NoMajority { reachable, count }) => {
                    return Err(ChangeError::NoMajority(reachable, count));
                }
                Err(NotChosen::Preempted(round)) => above = round,
                Err(NotChosen::Unknown) => failure = ChangeError::Unknown,
            }
            // A random backoff keeps two nodes from preempting each other repeatedly.
            sleep(Duration::from_millis(random_u64() % 100)).await;
        }
        Err(failure)
    }

    pub(crate) fn learn(&self, version: &Version) {
        if let Err(error) = self.storage.learn(version) {
            tracing::error!(%error, "failed to write the registry");
        }
    }
}

impl Voters for Node {
    async fn ask(&self, id: u64, node: &HubNode, question: Question) -> Option<Answer> {
        if id == self.id() {
            return self.storage.answer(id, question).ok()?;
        }
        let message = serde_json::to_string(&Message::Vote(question)).ok()?;
        let mut caller = Caller::new(node.address.clone(), None);
        let words = ["NODE", &id.to_string(), &message];
        let answer = caller.call(&self.instance, &words, VOTE_TIMEOUT).await;
        serde_json::from_slice(answer.ok()?.as_bytes()?).ok()
    }
}
