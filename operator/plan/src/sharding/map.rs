//! Decides the next map.

use std::collections::BTreeSet;

use tandem_proto::shards::{ArrivalPhase, Map, Partition};

use super::{SeenShard, SeenShards, Sharding};

/// The result of planning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MapPlan {
    /// The map that has to be stored before any shard gets it; `None` until there can be one.
    pub map: Option<Map>,
    /// The shards that must exist. Others may be removed if there is a map.
    pub shards: BTreeSet<u32>,
    /// Why the map cannot be used or changed, with the remedy.
    pub conflict: Option<String>,
}

/// Plans the next step. `stored` is the map that was stored last.
pub fn plan(wanted: &Sharding, stored: Option<&Map>, seen: &SeenShards) -> MapPlan {
    let current = newest(stored, seen);
    let listed = current.iter().flat_map(|it| it.shards.keys().copied());
    let needed: BTreeSet<u32> = listed.chain(0..wanted.shards).collect();
    let conflict = current
        .as_ref()
        .and_then(|map| conflict(wanted, map, seen, &needed));
    let mut shards: BTreeSet<u32> = needed.iter().chain(seen.keys()).copied().collect();
    let has_answered = |number| seen.get(number).is_some_and(|it| it.status.is_some());
    let map = match current {
        _ if conflict.is_some() => stored.cloned(),
        // Without a stored map, any shard may have the newest one.
        _ if stored.is_none() && !shards.iter().all(has_answered) => None,
        None => Some(first(wanted, seen)),
        Some(map) if Some(&map) != stored || !may_change(wanted, &map, seen) => Some(map),
        Some(map) => {
            shards = needed;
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
    // A shard that was added just before the stored map was lost can have another map of the same epoch.
    for other in all().filter(|it| it.epoch == newest.epoch && *it != newest) {
        map.epoch = newest.epoch + 1;
        map.shards.extend(other.shards.clone());
        for (own, other) in map.partitions.iter_mut().zip(&other.partitions) {
            *own = std::cmp::max_by_key(*other, *own, |it| (it.moves, it.to.is_some()));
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
    needed: &BTreeSet<u32>,
) -> Option<String> {
    let count = map.partitions.len();
    if count != wanted.partitions as usize {
        return Some(format!(
            "the data has {count} partitions; create the resource again with that number in spec.partitions"
        ));
    }
    let is_foreign = |number: &&u32| {
        let status = seen.get(number).and_then(|it| it.status.as_ref());
        let held = status.and_then(|it| it.assignment.as_ref());
        held.is_some_and(|it| it.map.id != map.id || it.shard != **number)
    };
    let name = wanted.shard_name(*needed.iter().find(is_foreign)?);
    Some(format!(
        "the volumes of {name} belong to another cluster or shard; delete them, or choose another name"
    ))
}

/// Whether no shard can have acted on a newer map, and all have reported their leftovers under this one.
fn may_change(wanted: &Sharding, map: &Map, seen: &SeenShards) -> bool {
    let has_confirmed = |number: &u32| match seen.get(number).and_then(SeenShard::epoch) {
        // A new shard that refuses the map can be taken out again.
        Some(0) => *number >= wanted.shards && !is_used(map, *number),
        epoch => epoch == Some(map.epoch),
    };
    !wanted.template.is_paused() && map.shards.keys().all(has_confirmed)
}

/// Returns the shards without a map that may get this one. All shards must have answered, and none may have a newer
/// map: with an outdated one, a shard would serve partitions that have left an earlier shard of its number.
pub fn newcomers(wanted: &Sharding, plan: &MapPlan, seen: &SeenShards) -> BTreeSet<u32> {
    let epoch = |number: &u32| seen.get(number).and_then(SeenShard::epoch);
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
    let may_begin = |number: &&u32| {
        epoch(number) == Some(0) && (is_accepted || !has_lost_data(map, seen, **number))
    };
    map.shards.keys().filter(may_begin).copied().collect()
}

/// Whether a shard has partitions but no map, which it stores with its data. Every shard has confirmed the first map
/// before there is a second, and a new one confirms a map before it gets a partition.
pub fn has_lost_data(map: &Map, seen: &SeenShards, shard: u32) -> bool {
    map.epoch > 1 && is_used(map, shard) && seen.get(&shard).and_then(SeenShard::epoch) == Some(0)
}

/// Whether a shard owns or receives a partition.
pub(super) fn is_used(map: &Map, shard: u32) -> bool {
    map.partitions.iter().any(|it| it.involves(shard))
}

fn first(wanted: &Sharding, seen: &SeenShards) -> Map {
    let owned = |shard: u32| {
        let partition = Partition {
            shard,
            ..Partition::default()
        };
        std::iter::repeat_n(partition, wanted.quota(shard) as usize)
    };
    let shards = seen.range(..wanted.shards);
    Map {
        id: wanted.uid.clone(),
        epoch: 1,
        shards: shards
            .map(|(number, it)| (*number, it.addresses.clone()))
            .collect(),
        partitions: (0..wanted.shards).flat_map(owned).collect(),
    }
}

fn advance(wanted: &Sharding, current: &Map, seen: &SeenShards) -> Map {
    let mut map = current.clone();
    for (number, shard) in seen {
        let is_new = *number < wanted.shards && shard.status.is_some();
        if is_new || map.shards.contains_key(number) {
            map.shards.insert(*number, shard.addresses.clone());
        }
    }
    for (number, partition) in (0..).zip(&mut map.partitions) {
        if let Some(shard) = partition
            .to
            .filter(|_| is_complete(number, partition, seen))
        {
            *partition = Partition {
                shard,
                moves: partition.moves + 1,
                to: None,
            };
        }
    }
    // The old shard reports its leftovers only once it has the map that completes the move.
    if map == *current {
        while start_move(wanted, &mut map, seen) {}
        map.shards.retain(|number, _| {
            *number < wanted.shards
                || is_used(current, *number)
                || !leftovers(seen, *number).is_empty()
        });
    }
    // A later epoch shows that all shards have had data, and that an accepted loss is over.
    let is_used_up = current.epoch == 1 || wanted.accept_loss_at_epoch == Some(current.epoch);
    map.epoch += u64::from(map != *current || is_used_up);
    map
}

/// Whether the new shard reports this very move as complete.
fn is_complete(number: u32, partition: &Partition, seen: &SeenShards) -> bool {
    let shard = partition.to.and_then(|to| seen.get(&to));
    let entry = shard
        .and_then(map_of)
        .and_then(|it| it.partitions.get(number as usize));
    let arrival = shard.and_then(|it| it.status.as_ref()?.arrivals.get(&number));
    entry == Some(partition) && arrival.is_some_and(|it| it.phase == ArrivalPhase::Complete)
}

fn leftovers(seen: &SeenShards, shard: u32) -> &BTreeSet<u32> {
    static NONE: BTreeSet<u32> = BTreeSet::new();
    let status = seen.get(&shard).and_then(|it| it.status.as_ref());
    status.map_or(&NONE, |it| &it.leftovers)
}

/// Returns how many partitions a shard has above its quota, once the ordered moves are complete.
pub(super) fn surplus(wanted: &Sharding, map: &Map, shard: u32) -> i64 {
    let partitions = map.partitions.iter();
    let count = partitions
        .filter(|it| it.to.unwrap_or(it.shard) == shard)
        .count();
    count as i64 - i64::from(wanted.quota(shard))
}

/// Orders one move between two ready shards that take part in no other. Returns whether there was one.
fn start_move(wanted: &Sharding, map: &mut Map, seen: &SeenShards) -> bool {
    let is_idle = |shard: &u32| {
        let is_moving = |it: &Partition| it.to.is_some() && it.involves(*shard);
        seen.get(shard).is_some_and(|it| it.is_ready) && !map.partitions.iter().any(is_moving)
    };
    let idle = map.shards.keys().copied().filter(is_idle);
    let idle: Vec<(i64, u32)> = idle
        .map(|shard| (surplus(wanted, map, shard), shard))
        .collect();
    let is_reachable = |(_, shard): &&(i64, u32)| {
        seen.get(shard)
            .is_some_and(|it| !it.is_unnamed && !it.is_unexposed)
    };
    let (Some(&(1.., from)), Some(&(..0, to))) =
        (idle.iter().max(), idle.iter().filter(is_reachable).min())
    else {
        return false;
    };
    let can_arrive = |number: &u32| !leftovers(seen, to).contains(number);
    let Some(number) = map.owned_by(from).rev().find(can_arrive) else {
        return false;
    };
    map.partitions[number as usize].to = Some(to);
    true
}
