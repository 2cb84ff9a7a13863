//! A sharded cluster as the tools see it: its map, and the master that serves a partition now.
//!
//! The map only says where to look. A server refuses to read or restore a partition that it does not serve, so an
//! outdated map costs another attempt, and never data.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::join_all;
use tandem_operator_core::instance_client::{BULK_TIMEOUT, Connection, Endpoint, Failure};
use tandem_operator_core::view;
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::shards::{ArrivalPhase, Assignment, Map, ShardStatus};
use tandem_proto::value::Value;
use tandem_proto::{Address, Code, ShardId};
use tokio::time::{Instant, sleep, timeout};

use crate::exchange::field;
use crate::search::{first_found, redirected};

/// Time for which a tool waits for a failover, a move or the first map.
const PATIENCE: Duration = Duration::from_mins(2);
/// Attempts that are made even if they take longer than that.
const ATTEMPTS_MIN: u32 = 5;
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Time after which a silent shard is given up, because its address may lead to a new primary by then.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
const NO_MAP: &str = "this shard has no map yet; see the status of its ShardedCluster";

/// A shard that cannot do its part at the moment.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unavailable(pub(crate) String);

/// The purpose of a connection.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Goal {
    /// The shard that serves this partition.
    Partition(u32),
    Shard(ShardId),
}

/// A connection to a shard.
pub(crate) struct Visit {
    pub(crate) shard: ShardId,
    pub(crate) server: Connection,
    pub(crate) endpoint: Box<Endpoint>,
}

#[derive(Clone)]
pub(crate) struct Cluster {
    /// The newest map that any shard has shown.
    pub(crate) map: Map,
    /// The shard that the user has named.
    pub(crate) given_shard: ShardId,
    given: Endpoint,
    /// Whether that shard is called at the user's address, because the one in the map is not open yet.
    keeps_address: bool,
    /// In quorum mode, the addresses of the instances of each shard.
    nodes: BTreeMap<ShardId, Vec<Address>>,
    /// The address at which each shard has last answered.
    reached: BTreeMap<ShardId, Endpoint>,
    password_variable: &'static str,
}

/// Returns the status of a shard; `None` for any other server.
pub(crate) async fn shard_status(server: &mut Connection) -> Result<Option<ShardStatus>> {
    let args = AdminCommand::Shards(ShardsCommand::Status).to_args();
    match server.call(&args, BULK_TIMEOUT).await {
        Err(Failure::Refused(refusal)) if refusal.is_generic() => Ok(None),
        // Its first map is not committed yet.
        Err(Failure::Refused(refusal)) if refusal.code == Code::TryAgain => {
            Ok(Some(ShardStatus::default()))
        }
        // Users of an unsharded server need no permission for the command.
        Err(Failure::Refused(refusal)) if refusal.code == Code::NoPerm => {
            // Every user may run this one.
            let hello = server.call(&["HELLO", "2"], BULK_TIMEOUT).await?;
            ensure!(
                field(&hello, "mode").and_then(Value::as_str) == Some("standalone"),
                refusal
            );
            Ok(None)
        }
        reply => Ok(Some(serde_json::from_slice(
            reply?.as_bytes().unwrap_or_default(),
        )?)),
    }
}

/// Waits until a shard has a map. Returns at once for any other server.
pub(crate) async fn await_map(server: &mut Connection) -> Result<()> {
    let (begun, mut is_first) = (Instant::now(), true);
    let lacks_map = |status: ShardStatus| status.assignment.is_none();
    while shard_status(server).await?.is_some_and(lacks_map) {
        ensure!(begun.elapsed() < PATIENCE, NO_MAP);
        if std::mem::take(&mut is_first) {
            view::put("waiting for the map of this shard\n");
        }
        sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}

impl Cluster {
    /// Returns the cluster of the server at `given`; `None` if that is not a shard.
    pub(crate) async fn of(
        server: &mut Connection,
        given: &Endpoint,
        password_variable: &'static str,
    ) -> Result<Option<Self>> {
        let Some(status) = shard_status(server).await? else {
            return Ok(None);
        };
        let Assignment { shard, map } = status.assignment.context(NO_MAP)?;
        Ok(Some(Self {
            map,
            given_shard: shard,
            given: given.clone(),
            keeps_address: false,
            nodes: status.nodes,
            reached: BTreeMap::new(),
            password_variable,
        }))
    }

    /// Limits the tool to the given shard, and calls that at the user's address from now on.
    pub(crate) fn keep_address(&mut self) {
        self.keeps_address = true;
    }

    pub(crate) fn partition_count(&self) -> u32 {
        self.map.partitions.len() as u32
    }

    /// Runs `work` on a new connection, and again while a move or a failover makes it fail.
    pub(crate) async fn attempt<T>(
        &mut self,
        goal: Goal,
        mut work: impl AsyncFnMut(Visit) -> Result<T>,
    ) -> Result<T> {
        let (mut first_failure, mut attempts, mut known) = (None, 0, String::new());
        loop {
            let outcome = match self.visit(goal).await {
                Ok(visit) => work(visit).await,
                Err(error) => Err(error),
            };
            attempts += 1;
            let since = *first_failure.get_or_insert_with(Instant::now);
            let is_patient = attempts < ATTEMPTS_MIN || since.elapsed() < PATIENCE;
            let reason = match outcome {
                Err(error) if is_patient && is_transient(&error) => format!("{error:#}"),
                outcome => return outcome,
            };
            if reason != known {
                view::complain(&format!("warning: retrying: {reason}\n"));
                known = reason;
            }
            sleep(RETRY_INTERVAL).await;
            self.refresh().await;
        }
    }

    /// Connects once.
    pub(crate) async fn visit(&mut self, goal: Goal) -> Result<Visit> {
        let number = match goal {
            Goal::Shard(shard) => return Ok(self.open(shard).await?.0),
            Goal::Partition(number) => number,
        };
        // The new shard serves before the map says so.
        if let Some(to) = self.map.partitions[number as usize].to
            && let Ok((visit, status)) = self.open(to).await
            && has_received(&status, number)
        {
            return Ok(visit);
        }
        let owner = self.map.partitions[number as usize].shard;
        let (visit, status) = self.open(owner).await?;
        ensure!(
            has_received(&status, number),
            Unavailable(format!("shard {owner} does not have partition {number}"))
        );
        Ok(visit)
    }

    async fn open(&mut self, shard: ShardId) -> Result<(Visit, ShardStatus)> {
        let (visit, status) = Box::pin(self.reach(shard)).await?;
        self.learn(&visit, &status);
        Ok((visit, status))
    }

    /// Connects to the master of a shard. The address in the map does not follow an election without the operator, so
    /// the instances of a quorum are asked as well.
    async fn reach(&self, shard: ShardId) -> Result<(Visit, ShardStatus)> {
        let listed = self.endpoint(shard);
        let listed = listed
            .with_context(|| format!("shard {shard} has been removed; repeat the command"))?;
        if !self.keeps_address
            && let Some(nodes) = self.nodes.get(&shard)
        {
            let last = self.reached.get(&shard).unwrap_or(&listed).clone();
            if let Some(found) = first_found(vec![self.ask_master(shard, last)]).await {
                return Ok(found);
            }
            let mut attempts = Vec::new();
            for address in nodes {
                attempts.push(self.enter_at(shard, address));
            }
            if let Some(found) = first_found(attempts).await {
                return Ok(found);
            }
        }
        self.ask(shard, listed).await
    }

    /// Connects to the `rw-port` of the instance with this client port, if it takes the writes of the shard.
    async fn enter_at(&self, shard: ShardId, node: &Address) -> Option<(Visit, ShardStatus)> {
        let (_, status) = self
            .ask_master(shard, redirected(&self.given, node))
            .await?;
        let entrance = Address {
            host: node.host.clone(),
            port: status.entrance_port?,
        };
        self.ask_master(shard, redirected(&self.given, &entrance))
            .await
    }

    async fn ask_master(&self, shard: ShardId, endpoint: Endpoint) -> Option<(Visit, ShardStatus)> {
        let (visit, status) = self.ask(shard, endpoint).await.ok()?;
        status.entrance_port.is_some().then_some((visit, status))
    }

    /// Iterates over the shards that the tool may call.
    pub(crate) fn scope(&self) -> impl Iterator<Item = ShardId> {
        let all = self.map.shards.keys().copied();
        all.filter(|shard| !self.keeps_address || *shard == self.given_shard)
    }

    /// Iterates over those of them that own or receive partitions.
    pub(crate) fn used(&self) -> impl Iterator<Item = ShardId> {
        self.scope()
            .filter(|shard| self.map.partitions.iter().any(|it| it.involves(*shard)))
    }

    /// Returns their addresses.
    pub(crate) fn masters(&self) -> Vec<Endpoint> {
        self.used()
            .filter_map(|shard| self.endpoint(shard))
            .collect()
    }

    pub(crate) fn endpoint(&self, shard: ShardId) -> Option<Endpoint> {
        let mut endpoint = self.given.clone();
        if !(self.keeps_address && shard == self.given_shard) {
            endpoint.server.address = self.map.shards.get(&shard)?.primary.to_string();
        }
        Some(endpoint)
    }

    /// Connects to an address, and checks that it leads to the shard.
    async fn ask(&self, shard: ShardId, endpoint: Endpoint) -> Result<(Visit, ShardStatus)> {
        let asking = Box::pin(async {
            let mut server = endpoint.connect(self.password_variable).await?;
            let status = shard_status(&mut server).await?;
            anyhow::Ok((server, status.unwrap_or_default()))
        });
        let address = &endpoint.server;
        let Ok(answer) = timeout(STATUS_TIMEOUT, asking).await else {
            bail!(Unavailable(format!("{address} does not answer")));
        };
        let (server, status) = answer?;
        let found = status.assignment.as_ref();
        ensure!(
            found.is_some_and(|it| it.map.id == self.map.id && it.shard == shard),
            Unavailable(format!("{address} does not have the map of shard {shard}"))
        );
        let visit = Visit {
            shard,
            server,
            endpoint: Box::new(endpoint),
        };
        Ok((visit, status))
    }

    /// Reads the map of every shard that answers.
    pub(crate) async fn refresh(&mut self) {
        let mut attempts = Vec::new();
        for shard in self.map.shards.keys() {
            attempts.push(self.reach(*shard));
        }
        let answers = join_all(attempts).await;
        for (visit, status) in answers.into_iter().flatten() {
            self.learn(&visit, &status);
        }
    }

    fn learn(&mut self, visit: &Visit, status: &ShardStatus) {
        if let Some(Assignment { map, .. }) = &status.assignment
            && map.epoch > self.map.epoch
        {
            self.map = map.clone();
        }
        self.nodes.extend(status.nodes.clone());
        self.reached
            .insert(visit.shard, Endpoint::clone(&visit.endpoint));
    }
}

/// Whether a shard has begun to serve a partition. It may have given it away since.
fn has_received(status: &ShardStatus, partition: u32) -> bool {
    let is_owner = |it: &Assignment| it.map.owned_by(it.shard).any(|owned| owned == partition);
    let phase = status.arrivals.get(&partition).map(|it| it.phase);
    status.assignment.as_ref().is_some_and(is_owner)
        || matches!(phase, Some(ArrivalPhase::Serving | ArrivalPhase::Complete))
}

/// Whether a failover or a move can have caused an error.
pub(crate) fn is_transient(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(Failure::Refused(refusal)) => refusal.is_transient(),
        Some(failure) => matches!(failure, Failure::Io(_) | Failure::Timeout(_)),
        // The store of backups wraps its own errors of input and output.
        None => error.is::<Unavailable>() || error.is::<io::Error>(),
    }
}
