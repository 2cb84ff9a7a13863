//! Moves partitions between shards. `tandem_link::shards` has the steps; this module times them and carries the bytes.
//!
//! ```text
//! new shard                                                 old shard
//! arrive ── TANDEM SHARDS SIZE, PULL, DEFINITIONS, GIVE ──▶ leave
//!                                                           discard, once the map says that the move is complete
//! ```
//!
//! The new shard calls the entrance that the old one has announced, so a move follows a failover on either side.

pub(crate) mod announce;
mod arrive;
pub(crate) mod leave;
mod room;

use crate::sharing;
use crate::state::pause_guard::COMMANDS_TIMEOUT;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_config::deployment;
use tandem_instance::base::machine::wall_ms;
use tandem_instance::base::random::random_u64;
use tandem_instance::base::tasks::Tasks;
use tandem_link::shards::{self, Layout, OnChange, discard};
use tandem_merge::Origin;
use tandem_proto::shards::{ArrivalPhase, Move, ShardStatus};
use tandem_proto::{Address, StoredDatabase};
use tandem_replication::state::shared::Shared;
use tandem_store::{Database, Place, StoreError};
use tokio::task::block_in_place;

/// Interval at which the marks are read while clients wait for a partition.
const SWITCH_PERIOD: Duration = Duration::from_millis(1);
/// The same during a copy.
const COPY_PERIOD: Duration = Duration::from_millis(10);
/// The same if the map orders no move.
const IDLE_PERIOD: Duration = Duration::from_secs(1);
/// Longest wait of a status for the first map to be committed.
const FIRST_MAP_TIMEOUT: Duration = Duration::from_millis(500);
/// Average interval at which copies of partitions that have left are removed. It varies, because a replica reconnects
/// afterwards, and a quorum would pause if all did so at once.
const DISCARD_PERIOD_MS: u64 = 500;

/// Keeps the definitions current, and carries out the moves of the map, until the runtime stops.
pub(crate) fn start(server: &Arc<Server>, shared: &Arc<Shared>) {
    if server.stores_definitions() {
        // Before the first client, which may call a stored script.
        sharing::refresh_or_log(server);
        server.spawn(sharing::run(Arc::clone(server)));
    }
    if server.instance.shards.is_enabled() {
        let held = Arc::downgrade(server);
        let tell_clients = move |has_left| {
            if let Some(server) = held.upgrade() {
                server.arrivals.changed.notify_one();
                server.instance.catalog.changed.notify_one();
                server.relocated(has_left);
            }
        };
        let on_change = &server.instance.shards.on_change;
        on_change.get_or_init(|| OnChange(Box::new(tell_clients)));
        server.spawn(supervise(Arc::clone(server), Arc::clone(shared)));
        server.spawn(announce::run(Arc::clone(server), Arc::clone(shared)));
        // No move has waited for a replaced volume, so its copies may have writes that the new shard lacks.
        if !deployment::is_salvage() {
            server.spawn(remove_leftovers(Arc::clone(server), Arc::clone(shared)));
        }
    }
}

/// Closes the partitions that leave, and keeps one task running for each that arrives.
async fn supervise(server: Arc<Server>, shared: Arc<Shared>) {
    let instance = &shared.instance;
    assert!(instance.shards.is_enabled(), "only a shard has moves");
    let mut pulls = Tasks::default();
    loop {
        let round = || {
            // A partition that arrives may be open or closed by a duplication, depending on its contents.
            instance.refresh_catalog()?;
            shards::leave::close(&*shared)
        };
        if let Err(error) = block_in_place(round) {
            // Failures of the disk are reported elsewhere.
            tracing::debug!(%error, "failed to update the partitions");
        }
        let layout = instance.shards.layout();
        if layout.as_deref().is_some_and(shards::arrive::awaits_sync) {
            // With `appendfsync no`, the next sync could be arbitrarily far away.
            instance.syncer.request();
        }
        let wanted = layout.iter().flat_map(|it| wanted_pulls(&shared, it));
        pulls.follow(wanted, |(id, source, _)| {
            arrive::run(Arc::clone(&server), Arc::clone(&shared), id, source)
        });
        let period = layout.map_or(IDLE_PERIOD, |it| period(&server, &it));
        drop(tokio::time::timeout(period, server.arrivals.changed.notified()).await);
    }
}

/// Returns the moves that this instance has to fetch, each with the address of the old shard and the local origin.
///
/// A change of any of the three restarts the task. The origin is among them because a handshake is valid for only one.
fn wanted_pulls(shared: &Shared, layout: &Layout) -> Vec<(Move, Address, Origin)> {
    let Some(origin) = shared.own() else {
        return Vec::new();
    };
    if !shared.instance.is_entrance() {
        return Vec::new();
    }
    let mut pulls = Vec::new();
    for (id, from) in shards::arrive::wanted(layout) {
        if let Some(source) = shared.instance.entrance_of(from) {
            pulls.push((id, source, origin));
        }
    }
    pulls
}

/// Returns the time until the marks are read again.
fn period(server: &Server, layout: &Layout) -> Duration {
    let of_partition = |(number, place): (StoredDatabase, Place)| match place {
        Place::Leaving { .. } | Place::Due { .. } => SWITCH_PERIOD,
        Place::Arriving { .. } if server.arrivals.is_asked(number) => SWITCH_PERIOD,
        Place::Arriving { .. } => COPY_PERIOD,
        Place::Here { moves } => {
            let entry = layout.assignment.map.partitions[number.index()];
            let is_leaving = entry.to.is_some() && entry.moves == moves;
            if is_leaving { COPY_PERIOD } else { IDLE_PERIOD }
        }
        Place::Unsharded | Place::Left { .. } | Place::Absent { .. } => IDLE_PERIOD,
    };
    let periods = layout.numbered().map(of_partition);
    periods.min().unwrap_or(IDLE_PERIOD)
}

async fn remove_leftovers(server: Arc<Server>, shared: Arc<Shared>) {
    let round = || {
        let mut due = discard::due(&*shared)?;
        // The new shard has the log only from its copy on, so an archiver has to get the earlier records here.
        due.retain(|it| !server.upkeep.archived.awaits(&server.instance, it));
        if due.is_empty() {
            return Ok(());
        }
        server.await_commands(COMMANDS_TIMEOUT);
        for database in &due {
            set_late_writes_aside(&shared, database)?;
        }
        let discarded = discard::run(&due);
        shared.restart_links();
        discarded
    };
    loop {
        let wait_ms = DISCARD_PERIOD_MS / 2 + random_u64() % DISCARD_PERIOD_MS;
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        if let Err(error) = block_in_place(round) {
            tracing::warn!(%error, "failed to remove a partition that has left, retrying");
        }
    }
}

/// Saves the writes to a moved partition that no other instance is known to have, and notes that for the status.
fn set_late_writes_aside(shared: &Shared, database: &Database) -> Result<(), StoreError> {
    let meta = shared.instance.meta();
    let Some(passed) = discard::passed_on(shared, database, |it| meta.has_written(it)) else {
        return Ok(());
    };
    let Some(aside) = database.set_aside(&passed)?.filter(|it| it.writes > 0) else {
        return Ok(());
    };
    tracing::warn!(
        partition = database.number.0,
        writes = aside.writes,
        file = %aside.file.display(),
        "the partition has moved, and its new shard may lack these writes"
    );
    let noted = shared
        .instance
        .update(|meta| meta.writes_set_aside_ms = Some(wall_ms()));
    noted.map_err(StoreError::io("note writes that were set aside"))
}

/// Returns the reply to `TANDEM SHARDS STATUS`, unless no majority gets the first map in time.
pub(crate) async fn status(server: &Server, shared: &Shared) -> Option<ShardStatus> {
    let deadline = Instant::now() + FIRST_MAP_TIMEOUT;
    let mut status = loop {
        match block_in_place(|| shards::map::status(shared)) {
            None if Instant::now() < deadline => tokio::time::sleep(SWITCH_PERIOD).await,
            status => break status?,
        }
    };
    for (number, arrival) in &mut status.arrivals {
        if arrival.phase == ArrivalPhase::Copying {
            let partition = StoredDatabase(*number);
            arrival.reason = server.arrivals.reason(partition);
            arrival.transfer = server.arrivals.transfer(partition);
        }
    }
    if deployment::is_salvage() {
        // The operator asks about this volume, not about the instances that it once knew.
        let store = &server.instance.store;
        status.leftovers = block_in_place(|| store.leftovers().map(|it| it.number.0).collect());
    }
    status.loads = block_in_place(|| server.loads.report(&server.instance, Instant::now()));
    status.entrance_port = announce::own(shared).map(|it| it.port);
    if server.instance.quorum.is_member() {
        for (shard, nodes) in server.instance.node_addresses() {
            status
                .nodes
                .insert(shard, nodes.into_values().flatten().collect());
        }
    }
    Some(status)
}
