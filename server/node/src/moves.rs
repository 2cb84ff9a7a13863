//! Moves partitions between shards. `tandem_link::shards` describes the steps and why they are safe.
//!
//! ```text
//! new shard                                                 old shard
//! arrive ── TANDEM SHARDS SIZE, PULL, DEFINITIONS, GIVE ──▶ leave
//!                                                           discard, once the map says that the move is complete
//! ```
//!
//! The new shard calls the address at which clients write to the old one, so a move follows a failover on either side.

mod arrive;
pub(crate) mod definitions;
mod discard;
mod group;
pub(crate) mod leave;

use crate::base::tasks::Tasks;
use crate::instance::shards::{Layout, OnChange, Shards, Stored};
use crate::replication::shared::Shared;
use crate::state::server::Server;
use anyhow::{Context as _, Result, ensure};
use std::sync::Arc;
use std::time::Duration;
use tandem_link::shards::Place;
use tandem_proto::shards::{Assignment, Partition, ShardStatus};
use tokio::task::block_in_place;

/// Interval at which the marks are read while clients wait for a partition.
const SWITCH_PERIOD: Duration = Duration::from_millis(1);
/// The same during a copy.
const COPY_PERIOD: Duration = Duration::from_millis(10);
/// The same if the map orders no move.
const IDLE_PERIOD: Duration = Duration::from_secs(1);

/// Carries out the moves of the map until the runtime stops.
pub(crate) fn start(server: &Arc<Server>, shared: &Arc<Shared>) {
    if server.instance.shards.is_enabled() {
        let held = Arc::downgrade(server);
        let tell_clients = move |has_left| {
            if let Some(server) = held.upgrade() {
                server.instance.catalog.changed.notify_one();
                server.relocated(has_left);
            }
        };
        let on_change = &server.instance.shards.on_change;
        on_change.get_or_init(|| OnChange(Box::new(tell_clients)));
        server.spawn(supervise(Arc::clone(server), Arc::clone(shared)));
        server.spawn(discard::run(Arc::clone(server), Arc::clone(shared)));
    }
}

async fn supervise(server: Arc<Server>, shared: Arc<Shared>) {
    let (instance, mut pulls) = (&shared.instance, Tasks::new());
    loop {
        let round = || {
            // A partition that arrives may be open or closed by a duplication, depending on its contents.
            instance.refresh_catalog()?;
            leave::close_partitions(&shared)
        };
        if let Err(error) = block_in_place(round) {
            // Failures of the disk are reported elsewhere.
            tracing::debug!(%error, "failed to update the partitions");
        }
        let layout = instance.shards.layout();
        // A handshake is valid for one origin of this instance.
        let origin = shared.own().filter(|_| instance.is_entrance());
        let wanted = layout.iter().flat_map(|it| arrive::wanted(it));
        pulls.follow(
            wanted.filter_map(|(id, source)| Some((id, source, origin?))),
            |(id, source, _)| arrive::run(Arc::clone(&server), Arc::clone(&shared), id, source),
        );
        let period = layout.map_or(IDLE_PERIOD, |it| period(&server, &it));
        drop(tokio::time::timeout(period, instance.shards.changed.notified()).await);
    }
}

fn period(server: &Server, layout: &Layout) -> Duration {
    let of_partition = |(number, place): (u32, Place)| match place {
        Place::Leaving { .. } | Place::Due { .. } => SWITCH_PERIOD,
        Place::Arriving { .. } if server.arrivals.is_asked(number) => SWITCH_PERIOD,
        Place::Arriving { .. } => COPY_PERIOD,
        Place::Here { moves } => {
            let entry = layout.assignment.map.partitions[number as usize];
            let is_leaving = entry.to.is_some() && entry.moves == moves;
            if is_leaving { COPY_PERIOD } else { IDLE_PERIOD }
        }
        Place::Left { .. } | Place::Absent { .. } => IDLE_PERIOD,
    };
    let periods = layout.numbered().map(of_partition);
    periods.min().unwrap_or(IDLE_PERIOD)
}

/// Returns the reply to `TANDEM SHARDS STATUS`.
pub(crate) fn status(server: &Server, shared: &Shared) -> ShardStatus {
    let Some(layout) = shared.instance.shards.layout() else {
        return ShardStatus::default();
    };
    ShardStatus {
        assignment: Some(Assignment::clone(&layout.assignment)),
        arrivals: arrive::report(server, shared, &layout),
        leftovers: discard::leftovers(shared, &layout, true),
        directory_version: Some(
            shared
                .instance
                .shards
                .directory()
                .map_or(0, |it| it.version),
        ),
    }
}

/// Whether an entry of the map can follow another. One that goes back would make a shard discard the only copy.
fn continues(new: &Partition, old: &Partition) -> bool {
    let is_same_stay = (new.moves, new.shard) == (old.moves, old.shard);
    new.moves > old.moves || (is_same_stay && old.to.is_none_or(|to| new.to == Some(to)))
}

/// Stores a map and puts it into effect, unless a newer one is stored. Blocks.
pub(crate) fn assign(shared: &Shared, new: &Assignment) -> Result<()> {
    let (instance, map) = (&shared.instance, &new.map);
    let store = &instance.store;
    ensure!(
        map.is_valid() && map.shards.contains_key(&new.shard),
        "the map needs an id, and the address of this shard and of each one that a partition names"
    );
    ensure!(
        map.partitions.len() == store.count() as usize,
        "the map has {} partitions; set `databases` to that number",
        map.partitions.len()
    );
    if let Some(layout) = instance.shards.layout() {
        let old = &layout.assignment;
        ensure!(
            (&old.map.id, old.shard) == (&map.id, new.shard),
            "this is shard {} of the cluster {}; start with empty volumes to make it another one",
            old.shard,
            old.map.id
        );
        let mut entries = map.partitions.iter().zip(&old.map.partitions);
        ensure!(
            map.epoch <= old.map.epoch || entries.all(|(new, old)| continues(new, old)),
            "the map takes back a move that this shard knows of; delete the stored map, and the operator recovers it"
        );
        for number in discard::leftovers(shared, &layout, false) {
            ensure!(
                map.epoch <= old.map.epoch || !map.partitions[number as usize].involves(new.shard),
                "the previous copy of partition {number} is not removed yet; try again"
            );
        }
    } else {
        let is_unused = store.selectable().all(|it| it.last_record() == 0);
        ensure!(
            is_unused && !store.numberings().current().has_swapped(),
            "this instance has data from before it became a shard; start with empty volumes, and use `tandem copy`"
        );
    }
    keep(shared, new)
}

/// Stores a map or a directory and puts it into effect, unless a newer one is stored. Blocks.
pub(crate) fn keep(shared: &Shared, new: &impl Stored) -> Result<()> {
    let instance = &shared.instance;
    Shards::store(&instance.store, instance.clock.now(), new)
        .context("it was not stored; send it to the primary")?;
    instance.announce_log();
    Ok(instance.refresh_shards()?)
}
