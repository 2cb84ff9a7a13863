//! Decides the next map.

use std::collections::BTreeSet;

use tandem_api::sharded_cluster::Balance;
use tandem_proto::ShardId;
use tandem_proto::shards::{ArrivalPhase, Map, Partition, ShardStatus};

use super::balance::Scales;
use super::{SeenShard, SeenShards, Sharding};

/// The result of planning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MapPlan {
    /// The map that has to be stored before any shard gets it; `None` until there can be one.
    pub map: Option<Map>,
    /// The shards that must exist. Others may be removed if there is a map.
    pub shards: BTreeSet<ShardId>,
    /// Why the map cannot be used or changed, with the remedy.
    pub conflict: Option<String>,
}

/// Plans the next step. `stored` is the map that was stored last.
pub fn plan(wanted: &Sharding, stored: Option<&Map>, seen: &SeenShards) -> MapPlan {
    let current = newest(stored, seen);
    let listed = current.iter().flat_map(|it| it.shards.keys().copied());
    let needed: BTreeSet<ShardId> = listed.chain(ShardId::all(wanted.shards)).collect();
    let conflict = current
        .as_ref()
        .and_then(|map| conflict(wanted, map, seen, &needed));
    let mut shards: BTreeSet<ShardId> = needed.iter().chain(seen.keys()).copied().collect();
    let has_answered = |number| seen.get(number).is_some_and(|it| it.status.is_some());
    let map = match current {
        _ if conflict.is_some() => stored.cloned(),
        // Without a stored map, any shard may have the newest one.
        _ if stored.is_none() && !shards.iter().all(has_answered) => None,
        None => Some(first(wanted, seen)),
        Some(map) if Some(&map) != stored || !may_change(wanted, &map, seen) => Some(map),
        Some(map) => {
            // A silent shard may have a map with more of them.
            if have_all_confirmed(wanted, &map, seen) {
                shards = needed;
            }
            Some(advance(wanted, &map, seen))
        }
    };
    MapPlan {
        map,
        shards,
        conflict,
    }
}

/// Returns the stored map, or a newer one of a shard.
fn newest(stored: Option<&Map>, seen: &SeenShards) -> Option<Map> {
    let held = || seen.values().filter_map(map_of);
    let id = &stored.or_else(|| held().max_by_key(|it| it.epoch))?.id;
    let all = || held().chain(stored).filter(|it| it.id == *id);
    let newest = all().max_by_key(|it| it.epoch)?;
    let mut map = newest.clone();
    // Shards that were silent, or were added just before the stored map was lost, can know of other changes.
    for other in all().filter(|it| *it != newest) {
        let is_ahead = |(own, other): (&Partition, &Partition)| other.progress() > own.progress();
        if other.epoch == newest.epoch || map.partitions.iter().zip(&other.partitions).any(is_ahead)
        {
            map.epoch = newest.epoch + 1;
            map.shards.extend(other.shards.clone());
            for (own, other) in map.partitions.iter_mut().zip(&other.partitions) {
                *own = std::cmp::max_by_key(*other, *own, Partition::progress);
            }
        }
    }
    Some(map)
}

fn map_of(shard: &SeenShard) -> Option<&Map> {
    Some(&shard.status.as_ref()?.assignment.as_ref()?.map)
}

fn conflict(
    wanted: &Sharding,
    map: &Map,
    seen: &SeenShards,
    needed: &BTreeSet<ShardId>,
) -> Option<String> {
    let count = map.partitions.len();
    if count != wanted.partitions as usize {
        return Some(format!(
            "the data has {count} partitions; create the resource again with that number in spec.partitions"
        ));
    }
    let is_foreign = |number: &&ShardId| {
        let status = seen.get(number).and_then(|it| it.status.as_ref());
        let held = status.and_then(|it| it.assignment.as_ref());
        held.is_some_and(|it| it.map.id != map.id || it.shard != **number)
    };
    let name = wanted.shard_name(*needed.iter().find(is_foreign)?);
    Some(format!(
        "the volumes of {name} belong to another cluster or shard; delete them, or choose another name"
    ))
}

/// Whether a shard has this very map, and has reported its leftovers under it.
fn has_confirmed(map: &Map, seen: &SeenShards, shard: ShardId) -> bool {
    seen.get(&shard).and_then(SeenShard::epoch) == Some(map.epoch)
}

fn have_all_confirmed(wanted: &Sharding, map: &Map, seen: &SeenShards) -> bool {
    map.shards
        .keys()
        .all(|number| match seen.get(number).and_then(SeenShard::epoch) {
            // A new shard that refuses the map can be taken out again.
            Some(0) => !wanted.keeps(*number) && !is_used(map, *number),
            epoch => epoch == Some(map.epoch),
        })
}

/// Whether the map may change. An epoch with which shards begin without data lasts until all of them have it.
fn may_change(wanted: &Sharding, map: &Map, seen: &SeenShards) -> bool {
    !wanted.template.is_paused()
        && (!is_used_up(wanted, map) || have_all_confirmed(wanted, map, seen))
}

/// Whether a later epoch has to show that all shards have had data, or that an accepted loss is over.
fn is_used_up(wanted: &Sharding, map: &Map) -> bool {
    map.epoch == 1 || wanted.accept_loss_at_epoch == Some(map.epoch)
}

/// Returns the shards without a map that may get this one. All shards must have answered, and none may have a newer
/// map: with an outdated one, a shard would serve partitions that have left an earlier shard of its number.
pub fn newcomers(wanted: &Sharding, plan: &MapPlan, seen: &SeenShards) -> BTreeSet<ShardId> {
    let epoch = |number: &ShardId| seen.get(number).and_then(SeenShard::epoch);
    let is_newest = |map: &&Map| {
        map.shards
            .keys()
            .all(|number| epoch(number).is_some_and(|it| it <= map.epoch))
    };
    let Some(map) = plan
        .map
        .as_ref()
        .filter(is_newest)
        .filter(|_| plan.conflict.is_none())
    else {
        return BTreeSet::new();
    };
    let is_accepted = wanted.accept_loss_at_epoch == Some(map.epoch);
    let may_begin = |number: &&ShardId| {
        epoch(number) == Some(0) && (is_accepted || !has_lost_data(map, seen, **number))
    };
    map.shards.keys().filter(may_begin).copied().collect()
}

/// Whether a shard has partitions but no map, which it stores with its data. Every shard has confirmed the first map
/// before there is a second, and a new one confirms a map before it gets a partition.
pub fn has_lost_data(map: &Map, seen: &SeenShards, shard: ShardId) -> bool {
    map.epoch > 1 && is_used(map, shard) && seen.get(&shard).and_then(SeenShard::epoch) == Some(0)
}

/// Whether a shard owns or receives a partition.
pub(super) fn is_used(map: &Map, shard: ShardId) -> bool {
    map.partitions.iter().any(|it| it.involves(shard))
}

fn first(wanted: &Sharding, seen: &SeenShards) -> Map {
    let owned = |shard: ShardId| {
        let partition = Partition {
            shard,
            ..Partition::default()
        };
        std::iter::repeat_n(partition, wanted.quota(shard) as usize)
    };
    let shards = seen.range(..ShardId(wanted.shards));
    Map {
        id: wanted.uid.clone(),
        epoch: 1,
        shards: shards
            .map(|(number, it)| (*number, it.addresses.clone()))
            .collect(),
        partitions: ShardId::all(wanted.shards).flat_map(owned).collect(),
    }
}

fn advance(wanted: &Sharding, current: &Map, seen: &SeenShards) -> Map {
    let (mut map, is_whole) = (current.clone(), have_all_confirmed(wanted, current, seen));
    for (number, shard) in seen {
        let is_new = is_whole && wanted.keeps(*number) && shard.status.is_some();
        if is_new || map.shards.contains_key(number) {
            map.shards.insert(*number, shard.addresses.clone());
        }
    }
    let confirmed = |shard: ShardId| {
        seen.get(&shard)?
            .status
            .as_ref()
            .filter(|_| has_confirmed(current, seen, shard))
    };
    for (number, entry) in (0..).zip(&mut map.partitions) {
        *entry = followed(number, *entry, seen, confirmed(entry.shard), current);
    }
    // The old shard reports its leftovers only once it has the map that completes the move.
    if map == *current {
        for number in 0..map.partitions.len() {
            let entry = map.partitions[number];
            let is_regretted =
                |to| Scales::new(wanted, &map, seen).regrets(entry.shard, (number as u32, to));
            if confirmed(entry.shard).is_some() && entry.to.is_some_and(is_regretted) {
                map.partitions[number].is_cancelled = true;
            }
        }
        while start_move(wanted, &mut map, seen) {}
        map.shards.retain(|number, _| {
            !is_whole
                || wanted.keeps(*number)
                || is_used(current, *number)
                || !leftovers(seen, *number).is_empty()
        });
    }
    map.epoch += u64::from(map != *current || is_used_up(wanted, current));
    map
}

/// Returns the entry that follows from what the shards have done. `owner` is its status under the map `current`.
fn followed(
    number: u32,
    entry: Partition,
    seen: &SeenShards,
    owner: Option<&ShardStatus>,
    current: &Map,
) -> Partition {
    let departure = owner.and_then(|it| it.departures.get(&number).copied());
    match entry.to {
        Some(to) if is_complete(number, &entry, seen) => Partition::new(to, entry.moves + 1, None),
        Some(_) if owner.is_some_and(|it| it.kept.contains(&number)) => Partition {
            cancelled: entry.cancelled + 1,
            ..Partition::new(entry.shard, entry.moves, None)
        },
        None => Partition {
            to: departure.filter(|to| current.shards.contains_key(to)),
            ..entry
        },
        Some(_) => entry,
    }
}

/// Whether the new shard reports this very move as complete.
fn is_complete(number: u32, partition: &Partition, seen: &SeenShards) -> bool {
    let shard = partition.to.and_then(|to| seen.get(&to));
    let entry = shard
        .and_then(map_of)
        .and_then(|it| it.partitions.get(number as usize));
    let arrival = shard.and_then(|it| it.status.as_ref()?.arrivals.get(&number));
    let is_same = entry.is_some_and(|it| (it.moves, it.to) == (partition.moves, partition.to));
    is_same && arrival.is_some_and(|it| it.phase == ArrivalPhase::Complete)
}

fn leftovers(seen: &SeenShards, shard: ShardId) -> &BTreeSet<u32> {
    static NONE: BTreeSet<u32> = BTreeSet::new();
    let status = seen.get(&shard).and_then(|it| it.status.as_ref());
    status.map_or(&NONE, |it| &it.leftovers)
}

/// Orders one move between two ready shards that take part in no other. Returns whether there was one.
fn start_move(wanted: &Sharding, map: &mut Map, seen: &SeenShards) -> bool {
    let is_idle = |shard: ShardId| {
        let is_moving = |it: &Partition| it.to.is_some() && it.involves(shard);
        let is_ready =
            seen.get(&shard).is_some_and(|it| it.is_ready) && has_confirmed(map, seen, shard);
        wanted.balance != Balance::Off && is_ready && !map.partitions.iter().any(is_moving)
    };
    let may_take = |shard: ShardId| {
        is_idle(shard)
            && seen
                .get(&shard)
                .is_some_and(|it| !it.is_unnamed && !it.is_unexposed)
    };
    let can_arrive = |from: ShardId, (number, to): (u32, ShardId)| {
        map.partitions[number as usize].shard == from && !leftovers(seen, to).contains(&number)
    };
    let Some((number, to)) = Scales::new(wanted, map, seen).next((is_idle, may_take), can_arrive)
    else {
        return false;
    };
    map.partitions[number as usize].to = Some(to);
    true
}
