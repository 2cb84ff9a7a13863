//! The logs that an archiver reads: those of one master, or those of all shards as if they were one server.
//!
//! A partition keeps its history when it moves, so a position means the same in every shard. Each shard is given the
//! position of the whole archive, and returns the records that continue it. The old shard keeps a partition that has
//! left until its last record is archived, and the new one continues from there.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_link::backup::{Batch, Head, Position, Progress};
use tandem_operator_core::instance_client::{Connection, Endpoint, full_status};
use tandem_proto::admin::{AdminCommand, ArchiveCommand, BulkCommand};
use tandem_proto::status::InstanceStatus;
use tandem_proto::value::Value;
use tandem_proto::{Epoch, ServerId, ShardId};
use tokio::time::{Instant, sleep, timeout};

use super::definitions::concatenated;
use super::sharded;
use super::transfer::{self, keep_all_alive};
use crate::cluster::{Cluster, Goal};
use crate::search::{KnownGroup, is_working, short_status};

/// Time after which a silent server is given up, because its address may lead to a new primary by then.
const SERVER_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for a shard without partitions that may have the records of a gap.
const ABSENCE_MAX: Duration = Duration::from_secs(30);
const RECONNECT_INTERVAL: Duration = Duration::from_millis(500);

/// A batch, with the functions and its frames.
pub(super) struct Read(pub(super) Batch, pub(super) Vec<u8>, pub(super) Vec<u8>);

/// A batch, or the reason why the log does not continue the archive.
type Continued = Result<Read, String>;

/// The addresses that one session leaves to the next.
#[derive(Default)]
pub(super) struct Whereabouts {
    cluster: Option<Cluster>,
    group: KnownGroup,
}

impl Whereabouts {
    /// Returns the address of the primary. In a cluster, it is that of the first shard, which is never removed.
    pub(super) async fn locate(&mut self, given: &Endpoint) -> Endpoint {
        let Some(cluster) = &mut self.cluster else {
            return self.group.primary(given).await;
        };
        match cluster.visit(Goal::Shard(ShardId::FIRST)).await {
            Ok(visit) => *visit.endpoint,
            Err(_) => cluster
                .endpoint(ShardId::FIRST)
                .unwrap_or_else(|| given.clone()),
        }
    }
}

pub(super) struct Source {
    /// The group of a single server.
    group: KnownGroup,
    /// By number of the shard.
    servers: BTreeMap<ShardId, Connection>,
    cluster: Option<Cluster>,
    pub(super) data_set: String,
    /// The server's clock at the start.
    pub(super) now_ms: u64,
    /// Server id, epoch and incarnation under which a single server writes.
    pub(super) writer: Option<(ServerId, Epoch, u64)>,
    /// The same by number of the shard.
    pub(super) shard_writers: BTreeMap<ShardId, (ServerId, Epoch, u64)>,
    /// The records of a cluster that were read.
    position: Position,
    /// For each partition, the time up to which those are all.
    complete_ms: Vec<u64>,
}

impl Source {
    pub(super) async fn connect(endpoint: &Endpoint) -> Result<Self> {
        let mut server = endpoint.connect(PASSWORD_VARIABLE).await?;
        let cluster = in_time(Cluster::of(&mut server, endpoint, PASSWORD_VARIABLE)).await?;
        let status = status_of_master(&mut server).await?;
        let (writer, shard) = (
            writer_of(&status),
            cluster.as_ref().map(|it| it.given_shard),
        );
        let mut group = KnownGroup::default();
        group.learn(&status);
        let mut source = Self {
            group,
            servers: [(shard.unwrap_or(ShardId::FIRST), server)].into(),
            data_set: cluster
                .as_ref()
                .map_or(status.cluster_id, |it| sharded::data_set(&it.map)),
            cluster,
            now_ms: status.now_ms,
            writer: writer.filter(|_| shard.is_none()),
            shard_writers: shard.zip(writer).into_iter().collect(),
            position: Position::default(),
            complete_ms: Vec::new(),
        };
        source.connect_shards().await?;
        Ok(source)
    }

    /// Connects to the shards that have no connection. Returns whether all have one now. One without partitions may be
    /// starting or ending, and does not hold up the others.
    async fn connect_shards(&mut self) -> Result<bool> {
        let Some(cluster) = &mut self.cluster else {
            return Ok(true);
        };
        cluster.refresh().await;
        let mut has_all = true;
        let missing = cluster.scope().filter(|it| !self.servers.contains_key(it));
        for shard in missing.collect::<Vec<_>>() {
            let connecting = async {
                let mut server = cluster.visit(Goal::Shard(shard)).await?.server;
                status_of_master(&mut server)
                    .await
                    .map(|status| (server, writer_of(&status)))
            };
            match connecting.await {
                Ok((server, writer)) => {
                    self.servers.insert(shard, server);
                    self.shard_writers.extend(writer.map(|it| (shard, it)));
                }
                Err(error) if cluster.map.owned_by(shard).next().is_some() => {
                    return Err(error.context(format!("shard {shard}")));
                }
                Err(_) => has_all = false,
            }
        }
        Ok(has_all)
    }

    /// Closes the connections.
    pub(super) fn into_whereabouts(self) -> Whereabouts {
        Whereabouts {
            cluster: self.cluster,
            group: self.group,
        }
    }

    /// Notes the current replicas. Fails if a primary has lost its majority, which may have elected another.
    pub(super) async fn check_primaries(&mut self) -> Result<()> {
        for server in self.servers.values_mut() {
            let status = in_time(short_status(server)).await?;
            ensure!(
                is_working(&status),
                "the primary was replaced, or has lost its majority"
            );
            if self.cluster.is_none() {
                self.group.learn(&status);
            }
        }
        Ok(())
    }

    /// Awaits a request to the store.
    pub(super) async fn keep_alive<T>(
        &mut self,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        keep_all_alive(self.servers.values_mut().collect(), SERVER_TIMEOUT, request).await
    }

    /// Returns the end of the logs.
    pub(super) async fn head(&mut self) -> Result<Head> {
        let heads = try_join_all(
            self.servers
                .values_mut()
                .map(|it| in_time(transfer::head(it))),
        )
        .await?;
        let heads: Option<Vec<Head>> = heads.into_iter().collect();
        let head = heads.and_then(|all| all.into_iter().reduce(|all, head| all.joined(&head)));
        head.context("the server refuses TANDEM ARCHIVE; allow the command")
    }

    /// Tells the servers what is stored.
    pub(super) async fn report(&mut self, progress: &Progress) -> Result<()> {
        let command = ArchiveCommand::Stored(serde_json::to_vec(progress)?);
        try_join_all(
            self.servers
                .values_mut()
                .map(|it| call(it, command.clone())),
        )
        .await
        .map(drop)
    }

    /// Reads the next batch, or the first one after a position.
    pub(super) async fn read(&mut self, after: Option<&Position>) -> Result<Continued> {
        let Some(count) = self.cluster.as_ref().map(Cluster::partition_count) else {
            return read(
                self.servers.values_mut().next().context("no server")?,
                after,
            )
            .await;
        };
        if let Some(after) = after {
            (self.position, self.complete_ms) = (after.clone(), vec![0; count as usize]);
            let head = self.head().await?;
            self.position.meet(&head.position);
        }
        let begun = Instant::now();
        loop {
            let reading = self
                .servers
                .values_mut()
                .map(|it| read(it, Some(&self.position)));
            let reads = match try_join_all(reading).await?.into_iter().collect() {
                Ok(reads) => reads,
                Err(reason) => return Ok(Err(reason)),
            };
            let (all, complete_ms) = self.unite(reads).context("no server")?;
            let Read(batch, ..) = &all;
            let is_stuck =
                |number: &&u32| batch.to.frontier(**number) == batch.from.frontier(**number);
            let stuck = batch.gaps.iter().find(is_stuck).filter(|_| !batch.has_more);
            let known = self.servers.len();
            // A partition that no shard reports may be at a new one.
            let is_whole =
                stuck.is_none() && batch.served.union(&batch.gaps).count() == count as usize;
            let has_all = is_whole || self.connect_shards().await?;
            match stuck {
                None => {
                    (self.position, self.complete_ms) = (batch.to.clone(), complete_ms);
                    return Ok(Ok(all));
                }
                Some(_) if self.servers.len() > known => {}
                Some(_) if !has_all && begun.elapsed() < ABSENCE_MAX => {
                    sleep(RECONNECT_INTERVAL).await;
                }
                Some(number) => {
                    return Ok(Err(format!("no shard has the log of partition {number}")));
                }
            }
        }
    }

    /// Makes one batch of those of all shards, with the functions and users of the first. Also returns the next
    /// `complete_ms`.
    fn unite(&self, reads: Vec<Read>) -> Option<(Read, Vec<u64>)> {
        let mut complete_ms = self.complete_ms.clone();
        for Read(batch, ..) in &reads {
            for (number, ms) in (0..).zip(&mut complete_ms) {
                if batch.served.contains(&number) {
                    *ms = batch.complete_ms.max(*ms);
                }
            }
        }
        let mut all = reads.into_iter().reduce(
            |Read(mut all, functions, mut frames), Read(batch, _, more)| {
                all.to.join(&batch.to);
                all.read_ms = all.read_ms.max(batch.read_ms);
                all.has_more |= batch.has_more;
                all.is_reordered |= batch.is_reordered;
                all.served.extend(batch.served);
                all.gaps.extend(batch.gaps);
                all.users = all.users.take().or(batch.users);
                all.edits = concatenated(all.edits.take(), batch.edits);
                let masters = all.masters.take().zip(batch.masters);
                all.masters = masters.map(|(known, added)| &known | &added);
                frames.extend(more);
                Read(all, functions, frames)
            },
        )?;
        all.0.complete_ms = complete_ms.iter().copied().min()?;
        Some((all, complete_ms))
    }
}

fn writer_of(status: &InstanceStatus) -> Option<(ServerId, Epoch, u64)> {
    let incarnation = u64::from_str_radix(status.incarnation.as_ref()?, 16).ok()?;
    Some((status.server_id, status.epoch, incarnation))
}

async fn status_of_master(server: &mut Connection) -> Result<InstanceStatus> {
    let status = in_time(full_status(server)).await?;
    ensure!(
        status.incarnation.is_some(),
        "this instance is not a master; use its primary"
    );
    Ok(status)
}

async fn in_time<T, E: Into<anyhow::Error>>(
    reply: impl Future<Output = Result<T, E>>,
) -> Result<T> {
    let reply = timeout(SERVER_TIMEOUT, reply).await;
    reply
        .context("the server does not answer")?
        .map_err(Into::into)
}

async fn call(server: &mut Connection, command: ArchiveCommand) -> Result<Value> {
    let args = AdminCommand::Bulk(BulkCommand::Archive(command)).to_args();
    Ok(server.call(&args, SERVER_TIMEOUT).await?)
}

/// Reads the next batch of one server, or the first one after a position.
async fn read(server: &mut Connection, after: Option<&Position>) -> Result<Continued> {
    let (mut after, mut frames) = (after.map(serde_json::to_vec).transpose()?, Vec::new());
    loop {
        let reply = call(server, ArchiveCommand::Read(after.take())).await?;
        if let Some(reason) = reply.as_str() {
            return Ok(Err(reason.to_owned()));
        }
        let elements = reply.as_elements().unwrap_or_default();
        let fields: Vec<&[u8]> = elements.iter().filter_map(Value::as_bytes).collect();
        let [batch, functions, piece] = fields[..] else {
            bail!("the reply to TANDEM ARCHIVE READ has an unknown form");
        };
        frames.extend_from_slice(piece);
        if let Some(batch) = serde_json::from_slice(batch)? {
            return Ok(Ok(Read(batch, functions.to_vec(), frames)));
        }
    }
}
