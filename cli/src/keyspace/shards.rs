//! A sharded cluster as one database: commands go to the shard that serves their key, and a scan visits each partition.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use tandem_operator_core::instance_client::Pipeline;
use tandem_proto::admin::{AdminCommand, BulkCommand};
use tandem_proto::shards::{partition_of, slots_of};
use tandem_proto::status::DIGEST_SLICES;
use tandem_proto::value::Value;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, Goal, Visit, has_code};
use crate::exchange::{BATCH_KEYS, Bytes, REPLY_TIMEOUT, Request, errors, words};

/// Pause before commands that were redirected are sent again.
const REDIRECT_PAUSE: Duration = Duration::from_millis(50);
/// Codes of the errors for a partition that is elsewhere. The command has had no effect.
const REDIRECTIONS: [&str; 2] = ["MOVED", "CLUSTERDOWN"];

/// The connections to the shards of a cluster.
pub(super) struct Router {
    cluster: Cluster,
    /// The shard that has served each partition last.
    owners: BTreeMap<u32, u32>,
    pipelines: BTreeMap<u32, Pipeline>,
}

/// A command or a transaction, which has to stay together.
struct Unit {
    partition: u32,
    commands: Range<usize>,
}

impl Router {
    pub(super) fn new(cluster: Cluster) -> Self {
        Self {
            cluster,
            owners: BTreeMap::new(),
            pipelines: BTreeMap::new(),
        }
    }

    /// Returns one reply for each command, and follows partitions that move. Commands on different partitions can run
    /// in any order. So can those on a partition that arrives among them, which the verification of a copy repairs.
    pub(super) async fn send(&mut self, request: &Request) -> Result<Vec<Value>> {
        let mut replies = vec![Value::Null; request.count];
        let (mut units, mut first_redirection) = (self.units(request)?, None);
        loop {
            self.exchange(request, &units, &mut replies).await?;
            units.retain(|unit| redirection(&replies[unit.commands.clone()]).is_some());
            let Some(unit) = units.first() else {
                return Ok(replies);
            };
            ensure!(
                first_redirection.get_or_insert_with(Instant::now).elapsed() < REPLY_TIMEOUT,
                "no shard serves partition {}: {}",
                unit.partition,
                redirection(&replies[unit.commands.clone()]).unwrap_or_default()
            );
            for unit in &units {
                self.owners.remove(&unit.partition);
            }
            sleep(REDIRECT_PAUSE).await;
            self.cluster.refresh().await;
        }
    }

    fn units(&self, request: &Request) -> Result<Vec<Unit>> {
        let unit = |commands: Range<usize>| {
            let slot = request.slot(commands.clone());
            let slot = slot.context("a command without a key is among those for the shards")?;
            Ok(Unit {
                partition: partition_of(slot, self.cluster.partition_count()),
                commands,
            })
        };
        request.units().map(unit).collect()
    }

    async fn exchange(
        &mut self,
        request: &Request,
        units: &[Unit],
        replies: &mut [Value],
    ) -> Result<()> {
        // The bytes for each shard, and the indexes of their commands.
        let mut batches: BTreeMap<u32, (Bytes, Vec<usize>)> = BTreeMap::new();
        for unit in units {
            let (bytes, indexes) = batches
                .entry(self.owner(unit.partition).await?)
                .or_default();
            bytes.extend_from_slice(request.bytes(unit.commands.clone()));
            indexes.extend(unit.commands.clone());
        }
        let exchanges = self.pipelines.iter_mut().filter_map(|(shard, pipeline)| {
            let (bytes, indexes) = batches.get(shard)?;
            Some(async move {
                let received = pipeline.exchange(bytes, indexes.len()).await;
                let received = received.with_context(|| format!("shard {shard} does not reply"))?;
                anyhow::Ok(indexes.iter().zip(received))
            })
        });
        for (index, reply) in try_join_all(exchanges).await?.into_iter().flatten() {
            replies[*index] = reply;
        }
        Ok(())
    }

    /// Returns the shard that serves a partition, and connects to it.
    async fn owner(&mut self, partition: u32) -> Result<u32> {
        if let Some(shard) = self.owners.get(&partition) {
            return Ok(*shard);
        }
        let keep = async |visit: Visit| Ok(visit);
        let visit = self.cluster.attempt(Goal::Partition(partition), keep);
        let Visit { shard, server } = visit.await?;
        if let Entry::Vacant(entry) = self.pipelines.entry(shard) {
            entry.insert(Pipeline::new(server, REPLY_TIMEOUT)?);
        }
        self.owners.insert(partition, shard);
        Ok(shard)
    }

    /// Sends commands about a partition whose replies are lists, and returns all their elements.
    async fn ask(
        &mut self,
        partition: u32,
        commands: impl IntoIterator<Item = BulkCommand>,
    ) -> Result<Vec<Bytes>> {
        let slot = *slots_of(partition, self.cluster.partition_count()).start();
        let (mut request, mut all) = (Request::default(), Vec::new());
        for command in commands {
            let args = AdminCommand::Bulk(command).to_args();
            let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
            request.push_for(Some(slot), &args);
        }
        for reply in self.send(&request).await? {
            if let Value::Error(text) = reply {
                bail!("failed to list the keys of partition {partition}: {text}");
            }
            all.extend(words(reply)?);
        }
        Ok(all)
    }
}

fn redirection(replies: &[Value]) -> Option<&str> {
    errors(replies).find(|text| has_code(text, &REDIRECTIONS))
}

/// Position in the keys of a cluster. `SCAN` would miss a partition that moves to a shard that it has finished, so this
/// lists the slices of each partition, which are the same on every shard.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct SliceScan {
    partition: u32,
    slice: usize,
    /// Number of slices that are expected to have a batch of keys; 0 at the start of a partition.
    width: usize,
}

impl SliceScan {
    /// Returns the next keys, which may be none; `None` at the end.
    pub(super) async fn next(&mut self, router: &mut Router) -> Result<Option<Vec<Bytes>>> {
        let (database, width) = (self.partition, self.width.max(1));
        if database >= router.cluster.partition_count() {
            return Ok(None);
        }
        let end = DIGEST_SLICES.min(self.slice + width);
        let mut used: Vec<usize> = (self.slice..end).collect();
        if width > 1 {
            let slices = used.clone();
            let sums = BulkCommand::SliceDigests { database, slices };
            let sums = used.iter().zip(router.ask(database, [sums]).await?);
            let sums = sums.filter(|(_, sum)| sum.iter().any(|digit| *digit != b'0'));
            used = sums.map(|(slice, _)| *slice).collect();
        }
        let list = |slice| BulkCommand::KeyDigests { database, slice };
        let pairs = router.ask(database, used.into_iter().map(list)).await?;
        let keys: Vec<Bytes> = pairs.into_iter().step_by(2).collect();
        self.slice = end;
        self.width = (width * BATCH_KEYS / keys.len().max(1)).min(width * 2);
        if end == DIGEST_SLICES {
            (self.partition, self.slice, self.width) = (database + 1, 0, 0);
        }
        Ok(Some(keys))
    }
}
