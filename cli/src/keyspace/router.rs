//! A cluster as one database: each command goes to the master of its slot, through moves and failovers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use tandem_operator_core::instance_client::{Endpoint, Pipeline};
use tandem_proto::shards::{partition_of, slots_of};
use tandem_proto::value::{Value, encode_command_into};
use tandem_proto::{Code, Refusal, Wording};
use tokio::time::{Instant, sleep};

use super::nodes::{MASTER_TIMEOUT, Nodes};
use crate::cluster::{Cluster, Goal, Visit};
use crate::exchange::{Bytes, REPLY_TIMEOUT, Request};

/// Pause before commands that were refused are sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Codes of the errors that a move or a failover causes. The command has had no effect.
const REFUSALS: [Code; 7] = [
    Code::Moved,
    Code::Ask,
    Code::TryAgain,
    Code::ClusterDown,
    Code::ReadOnly,
    Code::Loading,
    Code::MasterDown,
];
/// The same, if the command may have run. The first also stands for a lost connection.
const DOUBTS: [Code; 2] = [Code::Uncertain, Code::NoReplicas];

/// The source of a router's knowledge.
pub(crate) enum Topology {
    /// A `ShardedCluster`.
    Shards(Cluster),
    /// Any other server of the cluster protocol.
    Nodes(Nodes),
}

/// The connections to the masters of a cluster.
pub(crate) struct Router {
    pub(crate) topology: Topology,
    /// The master that has last served each partition, or each slot of a cluster without partitions.
    owners: BTreeMap<u32, String>,
    pipelines: BTreeMap<String, Pipeline>,
    /// Number of times that commands may have run twice or out of order, or that a master may have lost writes.
    pub(super) doubts: usize,
    /// Number of writes that a former master has refused. Its successor may lack some of the earlier ones.
    pub(super) late_writes: usize,
    /// The slot of the last `ASK`.
    pub(super) open_slot: Option<u16>,
}

/// A command or a transaction, which has to stay together.
struct Unit {
    slot: u16,
    commands: Range<usize>,
    /// The master that is importing its key.
    importer: Option<String>,
}

/// The bytes for one master, and for each reply the index of its command.
type Batch = (Bytes, Vec<Option<usize>>);

impl Router {
    pub(super) fn new(topology: Topology) -> Self {
        Self {
            topology,
            owners: BTreeMap::new(),
            pipelines: BTreeMap::new(),
            doubts: 0,
            late_writes: 0,
            open_slot: None,
        }
    }

    /// Returns a text that differs from that of any other cluster.
    pub(super) fn id(&self) -> String {
        match &self.topology {
            Topology::Shards(cluster) => cluster.map.id.clone(),
            Topology::Nodes(nodes) => nodes.id(),
        }
    }

    /// Returns the masters that serve slots, or may do so at any moment.
    pub(crate) fn masters(&self) -> Vec<Endpoint> {
        match &self.topology {
            Topology::Shards(cluster) => cluster.masters(),
            Topology::Nodes(nodes) => nodes.masters(),
        }
    }

    /// Returns one slot of each master that has any.
    pub(super) fn sample_slots(&self) -> Vec<u16> {
        match &self.topology {
            Topology::Shards(cluster) => {
                let first = cluster
                    .scope()
                    .filter_map(|it| cluster.map.owned_by(it).next());
                first
                    .map(|it| *slots_of(it, cluster.partition_count()).start())
                    .collect()
            }
            Topology::Nodes(nodes) => nodes.sample_slots(),
        }
    }

    /// Reads the topology again.
    pub(crate) async fn refresh(&mut self) {
        match &mut self.topology {
            Topology::Shards(cluster) => cluster.refresh().await,
            Topology::Nodes(nodes) => {
                if nodes.refresh().await.unwrap_or(false) {
                    self.owners.clear();
                }
            }
        }
    }

    /// Returns a number that changes when keys may have moved or been lost without a notification.
    pub(crate) fn version(&self) -> usize {
        match &self.topology {
            Topology::Shards(_) => self.doubts,
            Topology::Nodes(nodes) => self.doubts + nodes.changes,
        }
    }

    /// Returns one reply for each command. Commands on different slots can run in any order, and those without a key
    /// run on any master. A command whose master fails is repeated, which counts as a doubt.
    pub(super) async fn send(&mut self, request: &Request) -> Result<Vec<Value>> {
        let unit = |commands: Range<usize>| {
            let any = || self.sample_slots().first().copied();
            Unit {
                slot: request.slot(commands.clone()).or_else(any).unwrap_or(0),
                commands,
                importer: None,
            }
        };
        let mut units: Vec<Unit> = request.units().map(unit).collect();
        let (mut replies, mut first_refusal) = (vec![Value::Null; request.count], None);
        loop {
            self.exchange(request, &units, &mut replies).await?;
            self.keep_refused(&mut units, &replies);
            let Some(unit) = units.first() else {
                return Ok(replies);
            };
            ensure!(
                first_refusal.get_or_insert_with(Instant::now).elapsed() < REPLY_TIMEOUT,
                "no master serves slot {}: {}",
                unit.slot,
                find_refusal(&replies[unit.commands.clone()]).map_or_default(|it| it.to_string())
            );
            if units.iter().any(|unit| unit.importer.is_none()) {
                sleep(RETRY_PAUSE).await;
                self.refresh().await;
            }
        }
    }

    /// Keeps the units that have to be sent again, and learns from their replies.
    fn keep_refused(&mut self, units: &mut Vec<Unit>, replies: &[Value]) {
        let mut refused = BTreeSet::new();
        let mut is_doubtful = false;
        units.retain_mut(|unit| {
            let Some(refusal) = find_refusal(&replies[unit.commands.clone()]) else {
                // It has overtaken an earlier command of its slot.
                is_doubtful |= refused.contains(&unit.slot);
                return false;
            };
            is_doubtful |= DOUBTS.contains(&refusal.code);
            self.late_writes += usize::from(refusal.code == Code::ReadOnly);
            if let Topology::Nodes(nodes) = &self.topology
                && let Some(importer) = refusal.importer()
            {
                self.open_slot = Some(unit.slot);
                unit.importer = Some(nodes.complete(importer));
                return true;
            }
            unit.importer = None;
            refused.insert(unit.slot);
            let route = self.route(unit.slot);
            let owner = self.owners.remove(&route);
            // The connection of a shard may lead to its previous primary.
            if refusal.code != Code::Moved
                && let Some(owner) = owner
            {
                self.pipelines.remove(&owner);
            }
            true
        });
        self.doubts += usize::from(is_doubtful);
    }

    fn route(&self, slot: u16) -> u32 {
        match &self.topology {
            Topology::Shards(cluster) => partition_of(slot, cluster.partition_count()),
            Topology::Nodes(_) => slot.into(),
        }
    }

    async fn exchange(
        &mut self,
        request: &Request,
        units: &[Unit],
        replies: &mut [Value],
    ) -> Result<()> {
        let mut batches: BTreeMap<String, Batch> = BTreeMap::new();
        for unit in units {
            let master = match &unit.importer {
                Some(importer) => importer.clone(),
                None => self.owner(unit.slot).await?,
            };
            let (bytes, indexes) = batches.entry(master).or_default();
            if unit.importer.is_some() {
                encode_command_into(["ASKING"], bytes);
                indexes.push(None);
            }
            bytes.extend_from_slice(request.bytes(unit.commands.clone()));
            indexes.extend(unit.commands.clone().map(Some));
        }
        let (topology, pipelines) = (&self.topology, &mut self.pipelines);
        let exchanges = batches.iter().map(|(master, batch)| {
            let pipeline = pipelines.remove(master);
            async move {
                (
                    master,
                    &batch.1,
                    call(topology, master, pipeline, batch).await,
                )
            }
        });
        for (master, indexes, outcome) in join_all(exchanges).await {
            let (pipeline, received) = outcome.map_or_else(
                |refusal| (None, vec![Value::Error(refusal.to_string()); indexes.len()]),
                |(pipeline, received)| (Some(pipeline), received),
            );
            self.pipelines
                .extend(pipeline.map(|it| (master.clone(), it)));
            for (index, reply) in indexes.iter().zip(received) {
                if let Some(index) = index {
                    replies[*index] = reply;
                }
            }
        }
        Ok(())
    }

    /// Returns the master of a slot. It connects to a shard, because only that can tell whether it has the partition.
    async fn owner(&mut self, slot: u16) -> Result<String> {
        let route = self.route(slot);
        if let Some(master) = self
            .owners
            .get(&route)
            .filter(|it| self.pipelines.contains_key(*it))
        {
            return Ok(master.clone());
        }
        let master = match &mut self.topology {
            Topology::Nodes(nodes) => nodes.master_of(slot)?,
            Topology::Shards(cluster) => {
                let visit = cluster.attempt(Goal::Partition(route), async |visit| Ok(visit));
                let Visit { shard, server, .. } = visit.await?;
                let (name, pipeline) = (
                    format!("shard {shard}"),
                    Pipeline::new(server, MASTER_TIMEOUT)?,
                );
                self.pipelines.entry(name.clone()).or_insert(pipeline);
                name
            }
        };
        self.owners.insert(route, master.clone());
        Ok(master)
    }
}

/// Sends a batch to a master. A failure has the form of an error reply.
async fn call(
    topology: &Topology,
    master: &str,
    pipeline: Option<Pipeline>,
    (bytes, indexes): &Batch,
) -> Result<(Pipeline, Vec<Value>), Refusal> {
    let connected = match (pipeline, topology) {
        (None, Topology::Nodes(nodes)) => nodes.connect(master).await,
        (pipeline, _) => pipeline.context("the connection is closed"),
    };
    let mut pipeline =
        connected.map_err(|error| Refusal::new(Code::ClusterDown, format!("{error:#}")))?;
    let replies = pipeline.exchange(bytes, indexes.len()).await;
    let replies = replies.map_err(|error| {
        Refusal::new(Code::Uncertain, format!("{master} does not reply: {error}"))
    })?;
    Ok((pipeline, replies))
}

/// Returns the first error after which the commands have to be sent again.
fn find_refusal(replies: &[Value]) -> Option<Refusal> {
    replies
        .iter()
        .filter_map(Value::to_refusal)
        .find(|refusal| {
            REFUSALS.contains(&refusal.code)
                || DOUBTS.contains(&refusal.code)
                || refusal.wording() == Some(Wording::NotServed)
        })
}
