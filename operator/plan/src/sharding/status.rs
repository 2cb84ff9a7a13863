//! The status of a `ShardedCluster`.

use tandem_api::condition::rfc3339;
use tandem_api::instances::RestoreFrom;
use tandem_api::sharded_cluster::{MoveStatus, ShardSummary, ShardedClusterStatus};
use tandem_api::{Condition, ConditionStatus};
use tandem_proto::shards::Map;

use super::map::{MapPlan, is_used, surplus};
use super::{SeenShards, Sharding};
use crate::duplication::{WRITER_ELSEWHERE, WRITER_UNREACHABLE};
use crate::events::{Event, Reason};

/// Whether a condition holds, its reason and its message.
type Verdict<'a> = (bool, &'a str, String);

/// Describes a cluster whose planned map is stored. `previous` are the last published conditions.
pub fn status(
    wanted: &Sharding,
    plan: &MapPlan,
    seen: &SeenShards,
    (previous, now_ms): (&[Condition], u64),
) -> ShardedClusterStatus {
    let none = Map::default();
    let map = plan.map.as_ref().unwrap_or(&none);
    let summary = |number: &u32| ShardSummary {
        name: wanted.shard_name(*number),
        ready: seen.get(number).is_some_and(|it| it.is_ready),
        address: seen
            .get(number)
            .map(|it| it.addresses.primary.to_string())
            .unwrap_or_default(),
        partitions: map.owned_by(*number).collect(),
    };
    let moves = moves(wanted, map, seen);
    let unordered = map
        .shards
        .keys()
        .map(|shard| surplus(wanted, map, *shard).max(0));
    let moves_left = moves.len() as u32 + unordered.sum::<i64>() as u32;
    let condition = |kind: &str, (holds, reason, message): Verdict<'_>| {
        let condition = Condition {
            kind: kind.into(),
            status: ConditionStatus::of(holds),
            reason: reason.into(),
            message,
            observed_generation: wanted.generation,
            last_transition_time: rfc3339(now_ms),
        };
        condition.keep_transition(previous)
    };
    let mut conditions = vec![
        condition("Ready", ready(wanted, plan, seen, moves_left)),
        condition(
            "Balanced",
            balanced(wanted, plan, seen, (&moves, moves_left)),
        ),
    ];
    conditions.extend(restored(wanted, seen).map(|it| condition(RestoreFrom::CONDITION, it)));
    ShardedClusterStatus {
        conditions,
        observed_generation: wanted.generation,
        map_epoch: map.epoch,
        shards: plan.shards.iter().map(summary).collect(),
        moves,
        moves_left,
    }
}

/// Returns the moves that a change of the map has ordered or completed.
pub fn events(wanted: &Sharding, old: &Map, new: &Map) -> Vec<Event> {
    let entries = new.numbered().zip(&old.partitions);
    let changed = entries.filter(|((_, new), old)| new != old);
    let events = changed.map(|((number, new), _)| {
        let owner = wanted.shard_name(new.shard);
        match new.to.map(|to| wanted.shard_name(to)) {
            Some(to) => Event::new(
                Reason::MoveStarted,
                format!("partition {number} moves from {owner} to {to}"),
            ),
            None => Event::new(
                Reason::MoveCompleted,
                format!("partition {number} belongs to {owner}"),
            ),
        }
    });
    events.collect()
}

fn moves(wanted: &Sharding, map: &Map, seen: &SeenShards) -> Vec<MoveStatus> {
    let moving = map.numbered().filter_map(|(partition, entry)| {
        let to = entry.to?;
        let arrival = seen
            .get(&to)
            .and_then(|it| it.status.as_ref()?.arrivals.get(&partition));
        let arrival = arrival.cloned().unwrap_or_default();
        Some(MoveStatus {
            partition,
            from: wanted.shard_name(entry.shard),
            to: wanted.shard_name(to),
            phase: format!("{:?}", arrival.phase),
            message: arrival.reason,
        })
    });
    moving.collect()
}

/// Says why a shard cannot serve or move partitions.
fn trouble(wanted: &Sharding, seen: &SeenShards, number: u32) -> Option<String> {
    let name = wanted.shard_name(number);
    let Some(shard) = seen.get(&number).filter(|it| it.is_ready) else {
        return Some(format!("{name} is not ready; see its status"));
    };
    match (&shard.error, shard.epoch()) {
        (Some(error), _) => Some(format!("{name}: {error}")),
        (None, None | Some(0)) => Some(format!("{name} has no map yet")),
        (None, Some(_)) => None,
    }
}

/// Returns the verdict of the first shard whose restore is not complete, or `None` if no shard restores.
fn restored<'a>(wanted: &Sharding, seen: &'a SeenShards) -> Option<Verdict<'a>> {
    let all = seen.iter();
    let all = all.filter_map(|(number, it)| Some((*number, it.condition(RestoreFrom::CONDITION)?)));
    let (number, worst) = all.min_by_key(|(_, it)| it.status == ConditionStatus::True)?;
    Some(if worst.status == ConditionStatus::True {
        (true, &worst.reason, "all shards are restored".into())
    } else {
        let name = wanted.shard_name(number);
        (false, &worst.reason, format!("{name}: {}", worst.message))
    })
}

/// Returns the verdict of the first shard, which has the gateway, if another cluster is the writer.
fn writer_elsewhere(seen: &SeenShards) -> Option<Verdict<'_>> {
    let ready = seen.get(&0)?.condition("Ready")?;
    let (holds, reason) = (ready.status == ConditionStatus::True, ready.reason.as_str());
    [WRITER_ELSEWHERE, WRITER_UNREACHABLE]
        .contains(&reason)
        .then(|| (holds, reason, ready.message.clone()))
}

fn ready<'a>(
    wanted: &Sharding,
    plan: &MapPlan,
    seen: &'a SeenShards,
    moves_left: u32,
) -> Verdict<'a> {
    if let Some(conflict) = &plan.conflict {
        return (false, "Conflict", conflict.clone());
    }
    let is_needed = |number: &&u32| {
        let map = plan.map.as_ref();
        map.is_none_or(|map| is_used(map, **number))
    };
    let mut needed = plan.shards.iter().filter(is_needed);
    if let Some(trouble) = needed.find_map(|it| trouble(wanted, seen, *it)) {
        return (false, "ShardNotReady", trouble);
    }
    if plan.map.is_none() {
        return (false, "ShardNotReady", "the map is not stored yet".into());
    }
    let message = match moves_left {
        0 => "all partitions are served".into(),
        left => format!("all partitions are served; {left} have to move"),
    };
    writer_elsewhere(seen).unwrap_or((true, "Serving", message))
}

fn balanced(
    wanted: &Sharding,
    plan: &MapPlan,
    seen: &SeenShards,
    (moves, moves_left): (&[MoveStatus], u32),
) -> Verdict<'static> {
    if let Some(conflict) = &plan.conflict {
        return (false, "Conflict", conflict.clone());
    }
    let mut all = plan.shards.iter();
    let is_exact = seen.keys().copied().eq(0..wanted.shards);
    match (moves.first(), all.find_map(|it| trouble(wanted, seen, *it))) {
        _ if moves_left > 0 && wanted.template.is_paused() => (
            false,
            "Paused",
            "no move starts or ends while the template has `pause`".into(),
        ),
        (Some(one), None) => {
            let (partition, to) = (one.partition, &one.to);
            (
                false,
                "Moving",
                format!("partition {partition} moves to {to}; {moves_left} left"),
            )
        }
        (_, Some(trouble)) if moves_left > 0 || plan.map.is_none() || !is_exact => {
            (false, "Waiting", trouble)
        }
        _ if moves_left > 0 => (false, "Moving", format!("{moves_left} left")),
        _ if !is_exact => (
            false,
            "RemovingShards",
            "empty shards are being removed".into(),
        ),
        _ => (
            true,
            "Balanced",
            "all shards have their share of the partitions".into(),
        ),
    }
}
