//! The reconcile loop of a `ShardedCluster`: ask the shards, plan, store the map, send it, and keep the shards'
//! resources. Each shard has a [controller](crate::reconcile::Controller) of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tandem_api::Condition;
use tandem_api::instances::ArchivePeriod;
use tandem_api::sharded_cluster::ShardedClusterStatus;
use tandem_plan::Address;
use tandem_plan::sharding::{self, SeenShard, SeenShards, ShardInstances, Sharding};
use tandem_proto::ShardId;
use tandem_proto::shards::{Assignment, Directory, Map, Shard, ShardStatus};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::error::chain;
use crate::instance_client::{Access, COMMAND_TIMEOUT, Error, InstanceClient};
use crate::runtime::Claimed;
use crate::system::clock::unix_ms;

/// Interval between reconciles while partitions move.
const BUSY_PERIOD: Duration = Duration::from_millis(200);
/// Interval between reconciles otherwise.
const IDLE_PERIOD: Duration = Duration::from_secs(2);
/// Time for which an emptied shard stays, and redirects the clients that still have it in their maps.
const LINGER: Duration = Duration::from_secs(10);
/// Time that a changed certificate can take to reach the instances.
const RENEWAL: Duration = Duration::from_mins(3);

/// The runtime's view of a shard.
#[derive(Debug, Clone)]
pub struct ShardView {
    /// The addresses for clients and other shards.
    pub addresses: Shard,
    /// Whether its resource is ready.
    pub is_ready: bool,
    /// The conditions of its resource.
    pub conditions: Vec<Condition>,
    /// The period of the archive in the status of its resource.
    pub archive: Option<ArchivePeriod>,
    /// The instances in the status of its resource.
    pub instances: ShardInstances,
    /// Address at which the operator reaches the instance that takes its writes, if there is one.
    pub writer: Option<Address>,
    pub access: Access,
}

/// A platform that runs the shards of one cluster.
pub trait ShardRuntime: Send + Sync + 'static {
    /// A failure of this runtime.
    type Error: std::error::Error + Send + Sync + 'static;

    /// Returns the shards whose resources exist, by number.
    fn shards(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<ShardId, ShardView>, Self::Error>> + Send;

    /// Returns the stored map, possibly from a cache.
    fn map(&self) -> impl Future<Output = Result<Option<Map>, Self::Error>> + Send;

    /// Replaces the stored map by compare-and-swap.
    fn store(
        &self,
        expected: Option<&Map>,
        map: &Map,
    ) -> impl Future<Output = Result<Claimed, Self::Error>> + Send;

    /// Creates or updates the resources of these shards. Idempotent: every reconcile calls it.
    fn keep(
        &self,
        wanted: &Sharding,
        shards: &BTreeSet<ShardId>,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Removes the resource of a shard without partitions.
    fn remove(&self, shard: ShardId) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Publishes the status.
    fn publish(&self, status: ShardedClusterStatus);
}

/// A connection to the writer of a shard.
type Line = (Address, InstanceClient);

/// Controller of one `ShardedCluster`.
pub struct ShardController<R> {
    specification: watch::Receiver<Arc<Sharding>>,
    runtime: Arc<R>,
    conditions: Vec<Condition>,
    lines: BTreeMap<ShardId, Line>,
    /// When each shard was first seen to be unwanted.
    unwanted: BTreeMap<ShardId, Instant>,
    /// The nodes that clients should see.
    directory: Arc<Directory>,
    /// The highest version of a directory that a shard has reported.
    version_seen: u64,
    /// The shards that had lost their data in the last round.
    emptied: BTreeSet<ShardId>,
    /// When the certificate last lacked the name of an instance.
    unnamed: BTreeMap<String, Instant>,
}

impl<R: ShardRuntime> ShardController<R> {
    /// Creates a controller. `conditions` are those that were published last.
    pub fn new(
        specification: watch::Receiver<Arc<Sharding>>,
        runtime: Arc<R>,
        conditions: Vec<Condition>,
    ) -> Self {
        Self {
            specification,
            runtime,
            conditions,
            lines: BTreeMap::new(),
            unwanted: BTreeMap::new(),
            directory: Arc::default(),
            version_seen: 0,
            emptied: BTreeSet::new(),
            unnamed: BTreeMap::new(),
        }
    }

    /// Reconciles until the future is dropped, or the sender of the specification is.
    pub async fn run(&mut self) {
        loop {
            let is_settled = self.reconcile().await.unwrap_or_else(|error| {
                tracing::error!(error = %chain(&error), "reconcile failed, retrying");
                true
            });
            let period = if is_settled { IDLE_PERIOD } else { BUSY_PERIOD };
            if let Ok(Err(_)) = tokio::time::timeout(period, self.specification.changed()).await {
                return;
            }
        }
    }

    /// Returns whether there is nothing to wait for.
    pub async fn reconcile(&mut self) -> Result<bool, R::Error> {
        let wanted = Arc::clone(&self.specification.borrow_and_update());
        let (stored, views) = (self.runtime.map().await?, self.runtime.shards().await?);
        if let Some(map) = &stored {
            self.update_directory(map, &views);
        }
        let mut seen = self
            .exchange(&views, stored.as_ref(), &BTreeSet::new())
            .await;
        let plan = sharding::plan(&wanted, stored.as_ref(), &seen);
        if let Some(map) = &plan.map {
            let is_changed = plan.map != stored;
            if is_changed {
                if self.runtime.store(stored.as_ref(), map).await? == Claimed::Conflict {
                    return Ok(false);
                }
                tracing::info!(cluster = wanted.name, epoch = map.epoch, "map changed");
            }
            let newcomers = sharding::newcomers(&wanted, &plan, &seen);
            if is_changed || !newcomers.is_empty() {
                self.update_directory(map, &views);
                seen = self.exchange(&views, Some(map), &newcomers).await;
            }
            let numbers = map.shards.keys().copied();
            self.emptied = numbers
                .filter(|it| sharding::has_lost_data(map, &seen, *it))
                .collect();
        }
        self.end_archive(&views).await;
        let status = sharding::status(&wanted, &plan, &seen, &self.conditions, unix_ms());
        let mut awaited = status
            .conditions
            .iter()
            .filter(|it| ["Ready", "Balanced"].contains(&&*it.kind));
        let is_settled = awaited
            .all(|it| it.status == tandem_api::ConditionStatus::True || it.reason == "Paused")
            && status.map_epoch > 1;
        self.conditions.clone_from(&status.conditions);
        self.runtime.publish(status);
        // A shard that cannot be written must not keep others from being removed.
        let kept = self.runtime.keep(&wanted, &plan.shards).await;
        let is_unwanted =
            |number: &ShardId| views.contains_key(number) && !plan.shards.contains(number);
        self.unwanted.retain(|number, _| is_unwanted(number));
        for number in views.keys().copied().filter(is_unwanted) {
            if self
                .unwanted
                .entry(number)
                .or_insert_with(Instant::now)
                .elapsed()
                >= LINGER
            {
                self.runtime.remove(number).await?;
            }
        }
        kept.map(|()| is_settled)
    }

    /// Releases the logs of the other shards while the first one ends the archive, which takes at least a minute.
    async fn end_archive(&mut self, views: &BTreeMap<ShardId, ShardView>) {
        let mut conditions = views
            .get(&ShardId::FIRST)
            .into_iter()
            .flat_map(|it| &it.conditions);
        if conditions.any(|it| it.reason == ArchivePeriod::ENDING) {
            for (_, (_, client)) in self.lines.range_mut(ShardId(1)..) {
                // The next round tries again.
                drop(client.end_archive().await);
            }
        }
    }

    /// Lists the current instances of the shards.
    fn update_directory(&mut self, map: &Map, views: &BTreeMap<ShardId, ShardView>) {
        self.unnamed.retain(|_, at| at.elapsed() < RENEWAL);
        let are_names_checked = are_names_checked(views);
        for view in views.values().filter(|_| are_names_checked) {
            let addresses = view
                .instances
                .members
                .iter()
                .filter_map(|it| it.internal_address.as_ref());
            let lacking = addresses.filter(|it| !is_in_certificate(view, &it.host));
            self.unnamed
                .extend(lacking.map(|it| (it.host.clone(), Instant::now())));
        }
        let is_accepted = |host: &str| !self.unnamed.contains_key(host);
        let roster = |(number, view): (&ShardId, &ShardView)| {
            let mut roster = view
                .instances
                .roster(self.directory.shards.get(number), is_accepted);
            roster.is_down |= self.emptied.contains(number);
            (*number, roster)
        };
        let shards = views.iter().map(roster).collect();
        let old = &self.directory;
        if shards != old.shards || map.id != old.cluster || self.version_seen > old.version {
            self.directory = Arc::new(Directory {
                cluster: map.id.clone(),
                // The time keeps it from equalling a version of an earlier operator.
                version: unix_ms().max(old.version.max(self.version_seen) + 1),
                shards,
            });
        }
    }

    /// Asks all shards for their status at once, and sends the stored map and the directory to those with older ones.
    /// Shards without a map get one only if they are [`newcomers`](sharding::newcomers).
    async fn exchange(
        &mut self,
        views: &BTreeMap<ShardId, ShardView>,
        map: Option<&Map>,
        newcomers: &BTreeSet<ShardId>,
    ) -> SeenShards {
        let (mut lines, mut calls) = (std::mem::take(&mut self.lines), JoinSet::new());
        // A stored map that was copied with the volumes has the addresses of the original.
        let mut map = map.cloned();
        for (number, shard) in map.iter_mut().flat_map(|it| &mut it.shards) {
            if let Some(view) = views.get(number) {
                shard.clone_from(&view.addresses);
            }
        }
        let are_names_checked = are_names_checked(views);
        let is_any_exposed = views.values().any(|it| it.instances.is_exposed());
        for (&shard, view) in views {
            let (is_newcomer, is_unnamed) = (
                newcomers.contains(&shard),
                are_names_checked && !is_in_certificate(view, &view.addresses.primary.host),
            );
            let listed = map.as_ref().filter(|it| it.shards.contains_key(&shard));
            let assignment = listed.map(|it| Assignment {
                shard,
                map: it.clone(),
            });
            let (view, mut line) = (view.clone(), lines.remove(&shard));
            let directory = Arc::clone(&self.directory);
            calls.spawn(async move {
                let mut seen = SeenShard {
                    addresses: view.addresses.clone(),
                    is_ready: view.is_ready,
                    conditions: view.conditions.clone(),
                    archive: view.archive.clone(),
                    is_unnamed,
                    is_unexposed: is_any_exposed && !view.instances.is_exposed(),
                    ..SeenShard::default()
                };
                let asked = ask(
                    &view,
                    &mut line,
                    assignment,
                    is_newcomer,
                    &directory,
                    &mut seen,
                )
                .await;
                seen.error = asked.err().map(|error| chain(&error));
                (shard, seen, line)
            });
        }
        let mut all = SeenShards::new();
        for (shard, seen, line) in calls.join_all().await {
            self.lines.extend(line.map(|it| (shard, it)));
            let version = seen.status.as_ref().and_then(|it| it.directory_version);
            self.version_seen = self.version_seen.max(version.unwrap_or(0));
            all.insert(shard, seen);
        }
        all
    }
}

fn is_in_certificate(view: &ShardView, host: &str) -> bool {
    view.access
        .identity
        .as_ref()
        .is_some_and(|it| it.names(host))
}

/// A certificate without the address of any shard is for clients that do not check names.
fn are_names_checked(views: &BTreeMap<ShardId, ShardView>) -> bool {
    views
        .values()
        .any(|view| is_in_certificate(view, &view.addresses.primary.host))
}

/// Fills in the status of a shard. The connection is kept unless a command fails.
async fn ask(
    view: &ShardView,
    line: &mut Option<Line>,
    assignment: Option<Assignment>,
    is_newcomer: bool,
    directory: &Directory,
    seen: &mut SeenShard,
) -> Result<(), Error> {
    let Some(writer) = &view.writer else {
        return Ok(());
    };
    let mut client = match line.take() {
        Some((address, client)) if address == *writer => client,
        _ => InstanceClient::connect_with_any(writer, &view.access, COMMAND_TIMEOUT).await?,
    };
    seen.status = shard_status(&mut client).await?;
    if seen.status.is_none() {
        return Ok(());
    }
    let older = |it: &Assignment| u64::from(!is_newcomer)..it.map.epoch;
    let epoch = seen.epoch().unwrap_or_default();
    if let Some(assignment) = assignment.filter(|it| older(it).contains(&epoch)) {
        client.assign(assignment).await?;
        seen.status = Some(client.shard_status().await?);
    }
    let held = seen.status.as_ref().and_then(|it| it.directory_version);
    if held.is_some_and(|it| it < directory.version) {
        client.store_directory(directory.clone()).await?;
    }
    *line = Some((writer.clone(), client));
    Ok(())
}

/// Returns the status of a shard, unless the instance cannot speak for it.
///
/// Only a primary can say that its shard has no map. A former one that has lost its volume keeps `-rw` until it is
/// replaced. If the stored map were lost too, its answer would lead to a new first map, which hides the data.
async fn shard_status(client: &mut InstanceClient) -> Result<Option<ShardStatus>, Error> {
    let status = client.shard_status().await?;
    if status.assignment.is_some() {
        return Ok(Some(status));
    }
    if client.status().await?.incarnation.is_none() {
        return Ok(None);
    }
    // It may have got the map, and then its role, since the first answer.
    client.shard_status().await.map(Some)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Answers one connection as an instance without a map. Only a primary has an incarnation.
    async fn serve(listener: TcpListener, incarnation: Value) {
        let status = json!({
            "format": 1, "instance_id": "a", "cluster_id": "c", "server_id": 1, "epoch": 1, "role": "waiting",
            "incarnation": incarnation, "writable": false, "eligible": true, "priority": 1, "now_ms": 0,
            "uptime_ms": 0, "pid": 0, "databases": [], "links": [], "receivers": [], "members": [],
            "last_sync_age_ms": 0, "poisoned": false, "sites": {},
        });
        let bulk = |value: &Value| format!("${}\r\n{value}\r\n", value.to_string().len());
        let (mut socket, _) = listener.accept().await.unwrap();
        let mut buffer = [0; 256];
        while let Ok(length @ 1..) = socket.read(&mut buffer).await {
            let reply = match str::from_utf8(&buffer[..length]).unwrap() {
                request if request.contains("SHARDS") => bulk(&json!(ShardStatus::default())),
                request if request.contains("STATUS") => bulk(&status),
                _ => "-ERR unknown subcommand\r\n".to_owned(),
            };
            socket.write_all(reply.as_bytes()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn only_a_primary_can_say_that_its_shard_has_no_map() {
        for (incarnation, expected) in [
            (json!(null), None),
            (json!("01"), Some(ShardStatus::default())),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = Address {
                host: "127.0.0.1".into(),
                port: listener.local_addr().unwrap().port(),
            };
            tokio::spawn(serve(listener, incarnation));
            let connected = InstanceClient::connect(&address, None, Duration::from_secs(30)).await;
            assert_eq!(
                shard_status(&mut connected.unwrap()).await.unwrap(),
                expected
            );
        }
    }
}
