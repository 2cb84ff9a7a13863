//! The status of a `ShardedCluster`.

use tandem_api::condition::rfc3339;
use tandem_api::instances::RestoreFrom;
use tandem_api::instances::{ArchivePeriod, BackupStatus, Tls, Verify};
use tandem_api::sharded_cluster::{Balance, MoveStatus, ShardSummary, ShardedClusterStatus};
use tandem_api::{Condition, ConditionStatus};
use tandem_proto::ShardId;
use tandem_proto::shards::{ArrivalPhase, Map};

use super::SeenShard;
use super::balance::Scales;
use super::map::has_lost_data;
use super::map::{MapPlan, is_used};
use super::{SeenShards, Sharding};
use crate::duplication::{WRITER_ELSEWHERE, WRITER_UNREACHABLE};
use crate::events::{Event, Reason};
use crate::fleet::WAITING_FOR_LEVEL;
use crate::reach::UNREACHABLE;

/// Whether a condition holds, its reason and its message.
type Verdict<'a> = (bool, &'a str, String);

/// Describes a cluster whose planned map is stored. `previous` are the last published conditions.
pub fn status(
    wanted: &Sharding,
    plan: &MapPlan,
    seen: &SeenShards,
    previous: &[Condition],
    now_ms: u64,
) -> ShardedClusterStatus {
    let none = Map::default();
    let map = plan.map.as_ref().unwrap_or(&none);
    let summary = |number: &ShardId| ShardSummary {
        name: wanted.shard_name(*number),
        ready: seen.get(number).is_some_and(|it| it.is_ready),
        address: seen
            .get(number)
            .map_or_default(|it| it.addresses.primary.to_string()),
        partitions: map.owned_by(*number).collect(),
    };
    let moves = moves(wanted, map, seen);
    let unordered = Scales::new(wanted, map, seen).moves_left();
    let moves_left = moves.len() as u32
        + if wanted.balance == Balance::Off {
            0
        } else {
            unordered
        };
    let condition = |kind: &str, (holds, reason, message): Verdict<'_>| {
        let condition = Condition {
            kind: kind.into(),
            status: match reason {
                UNREACHABLE => ConditionStatus::Unknown,
                _ => ConditionStatus::of(holds),
            },
            reason: reason.into(),
            message,
            observed_generation: wanted.generation,
            last_transition_time: rfc3339(now_ms),
        };
        condition.keep_transition(previous)
    };
    let mut conditions = vec![
        condition("Ready", ready(wanted, plan, seen, moves_left)),
        condition("Balanced", balanced(wanted, plan, seen, &moves, moves_left)),
    ];
    for kind in ["Writable", "Redundant"] {
        conditions.push(condition(kind, of_all(wanted, plan, seen, kind)));
    }
    let of_first = [
        BackupStatus::CONDITION,
        Verify::CONDITION,
        ArchivePeriod::CONDITION,
        "QuorumMode",
        "ConfigEffective",
        "UsersApplied",
    ]
    .into_iter();
    let of_first = of_first.filter_map(|kind| seen.get(&ShardId::FIRST)?.condition(kind));
    conditions.extend(of_first.map(|it| Condition {
        observed_generation: wanted.generation,
        ..it.clone()
    }));
    conditions.extend(restored(wanted, seen).map(|it| condition(RestoreFrom::CONDITION, it)));
    conditions
        .extend(of_any(wanted, seen, "ConfigApplied").map(|it| condition("ConfigApplied", it)));
    for kind in [Tls::CONDITION, Tls::CERTIFICATE_CONDITION] {
        conditions.extend(of_tls(seen, kind).map(|it| condition(kind, it)));
    }
    ShardedClusterStatus {
        conditions,
        observed_generation: wanted.generation,
        map_epoch: map.epoch,
        shards: plan.shards.iter().map(summary).collect(),
        moves,
        moves_left,
        shard_count: map
            .shards
            .keys()
            .filter(|it| map.owned_by(**it).next().is_some())
            .count() as u32,
        unserved_partitions: unserved(map, seen),
        archive: seen.get(&ShardId::FIRST).and_then(|it| it.archive.clone()),
    }
}

impl SeenShard {
    fn has_reason(&self, reasons: &[&str]) -> bool {
        self.condition("Ready")
            .is_some_and(|it| reasons.contains(&it.reason.as_str()))
    }

    fn is_hibernating(&self) -> bool {
        self.has_reason(&["Hibernated", "Hibernating"])
    }

    /// Whether it should take writes and does not. Its own status lags behind a failure, but its silence can have other
    /// causes.
    fn is_out(&self) -> bool {
        let refuses = self
            .condition("Writable")
            .is_some_and(|it| it.status != ConditionStatus::True);
        let is_intended =
            self.is_hibernating() || self.has_reason(&[WRITER_ELSEWHERE, WRITER_UNREACHABLE]);
        !is_intended
            && (refuses || self.epoch() == Some(0) || (self.status.is_none() && !self.is_ready))
    }
}

/// Counts the partitions that refuse writes. A cluster that has never served any has none.
fn unserved(map: &Map, seen: &SeenShards) -> u32 {
    let is_out = |shard: ShardId| map.epoch > 1 && seen.get(&shard).is_none_or(SeenShard::is_out);
    map.partitions.iter().filter(|it| is_out(it.shard)).count() as u32
}

/// Returns the moves that a change of the map has ordered, completed or cancelled.
pub fn events(wanted: &Sharding, old: &Map, new: &Map) -> Vec<Event> {
    let entries = new.numbered().zip(&old.partitions);
    let changed = entries.filter(|((_, new), old)| (new.moves, new.to) != (old.moves, old.to));
    let events = changed.map(|((number, new), old)| {
        let owner = wanted.shard_name(new.shard);
        match new.to.map(|to| wanted.shard_name(to)) {
            Some(to) => Event::new(
                Reason::MoveStarted,
                format!("partition {number} moves from {owner} to {to}"),
            ),
            None if new.moves == old.moves => Event::new(
                Reason::MoveCancelled,
                format!("partition {number} stays with {owner}"),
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
        let is_cancelling = entry.is_cancelled && arrival.phase == ArrivalPhase::Copying;
        Some(MoveStatus {
            partition,
            from: wanted.shard_name(entry.shard),
            to: wanted.shard_name(to),
            phase: if is_cancelling {
                "Cancelling".into()
            } else {
                format!("{:?}", arrival.phase)
            },
            message: if is_cancelling {
                "waiting until all instances of the old shard know of it".into()
            } else {
                arrival.reason
            },
        })
    });
    moving.collect()
}

/// Says why a shard cannot serve or move partitions.
fn trouble(wanted: &Sharding, seen: &SeenShards, number: ShardId) -> Option<String> {
    let name = wanted.shard_name(number);
    let Some(shard) = seen.get(&number).filter(|it| it.is_ready) else {
        let ready = seen.get(&number).and_then(|it| it.condition("Ready"));
        let why = ready
            .filter(|it| it.status != ConditionStatus::True)
            .map(|it| format!(": {}", it.message));
        return Some(format!("{name} is not ready{}", why.unwrap_or_default()));
    };
    match (&shard.error, shard.epoch()) {
        (Some(error), _) => Some(format!("{name}: {error}")),
        (None, None | Some(0)) => Some(format!("{name} has no map yet")),
        (None, Some(_)) => None,
    }
}

/// Joins the problems of some shards, and only names the others. Each problem begins with the name of its shard.
fn listed(problems: &[String]) -> String {
    const LISTED_MAX: usize = 3;
    let (first, rest) = problems.split_at(problems.len().min(LISTED_MAX));
    let first = first.iter().map(|it| it.trim_end_matches('.').to_owned());
    let names: Vec<&str> = rest
        .iter()
        .filter_map(|it| it.split([' ', ':']).next())
        .collect();
    let rest = (!names.is_empty()).then(|| format!("see also {}", names.join(", ")));
    first.chain(rest).collect::<Vec<_>>().join("; ")
}

/// Returns the shards that have partitions.
fn in_use(plan: &MapPlan) -> impl Iterator<Item = ShardId> {
    let is_needed = |number: &ShardId| plan.map.as_ref().is_none_or(|map| is_used(map, *number));
    plan.shards.iter().copied().filter(is_needed)
}

/// Returns the verdict if shards have lost their data.
fn lost(wanted: &Sharding, plan: &MapPlan, seen: &SeenShards) -> Option<Verdict<'static>> {
    let map = plan.map.as_ref()?;
    let lost = in_use(plan).filter(|it| has_lost_data(map, seen, *it));
    let names: Vec<String> = lost.map(|it| wanted.shard_name(it)).collect();
    let message = format!(
        "the data of {} is gone, and its partitions are not served. Restore its volumes, or give the keys up: kubectl \
         patch shc {} --type merge -p '{{\"spec\":{{\"acceptLossAtEpoch\":{}}}}}'",
        names.join(", "),
        wanted.name,
        map.epoch
    );
    (!names.is_empty()).then_some((false, "DataLost", message))
}

/// Returns whether all shards with partitions have a condition.
fn of_all<'a>(wanted: &Sharding, plan: &MapPlan, seen: &'a SeenShards, kind: &str) -> Verdict<'a> {
    let failing = in_use(plan).filter_map(|number| {
        let (name, shard) = (wanted.shard_name(number), seen.get(&number));
        match shard.and_then(|it| it.condition(kind)) {
            Some(it) if it.status != ConditionStatus::True => {
                Some((it.reason.as_str(), format!("{name}: {}", it.message)))
            }
            Some(_) if shard.and_then(SeenShard::epoch) > Some(0) => None,
            _ => Some((
                "ShardNotReady",
                format!("{name} does not serve its partitions"),
            )),
        }
    });
    let (reasons, problems): (Vec<&str>, Vec<String>) = failing.unzip();
    // A shard that is known to fail outweighs one that the operator cannot judge.
    let verdict = || match reasons.iter().min_by_key(|it| **it == UNREACHABLE) {
        Some(reason) => (false, *reason, listed(&problems)),
        None => (
            true,
            "AllShards",
            format!("all shards are {}", kind.to_lowercase()),
        ),
    };
    lost(wanted, plan, seen).unwrap_or_else(verdict)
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

/// Returns the verdict of the first shard that has a condition which exists only while there is a problem.
fn of_any<'a>(wanted: &Sharding, seen: &'a SeenShards, kind: &str) -> Option<Verdict<'a>> {
    seen.iter().find_map(|(number, shard)| {
        let found = shard.condition(kind)?;
        let message = format!("{}: {}", wanted.shard_name(*number), found.message);
        Some((false, found.reason.as_str(), message))
    })
}

/// Returns the verdict on TLS of the shard that is furthest behind.
fn of_tls<'a>(seen: &'a SeenShards, kind: &str) -> Option<Verdict<'a>> {
    let all = seen.values().filter_map(|it| it.condition(kind));
    let last = all.min_by_key(|it| match it.reason.as_str() {
        Tls::PREPARING => 0,
        Tls::ROLLING_OUT => 1,
        _ if it.status == ConditionStatus::True => 3,
        _ => 2,
    })?;
    let holds = last.status == ConditionStatus::True;
    Some((holds, &last.reason, last.message.clone()))
}

/// Returns the verdict of the first shard, which has the gateway, if another cluster is the writer.
fn writer_elsewhere(seen: &SeenShards) -> Option<Verdict<'_>> {
    let ready = seen.get(&ShardId::FIRST)?.condition("Ready")?;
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
    if let Some(lost) = lost(wanted, plan, seen) {
        return lost;
    }
    let mut used: Vec<ShardId> = in_use(plan).collect();
    if !used.is_empty()
        && used
            .iter()
            .all(|it| seen.get(it).is_some_and(SeenShard::is_hibernating))
    {
        let message =
            "all shards are stopped or stopping; remove maintenance.hibernate to start them";
        return (false, "Hibernated", message.into());
    }
    used.sort_by_key(|it| !seen.get(it).is_none_or(SeenShard::is_out));
    let troubles: Vec<String> = used
        .iter()
        .filter_map(|it| trouble(wanted, seen, *it))
        .collect();
    let serves = |number: &ShardId| {
        let shard = seen.get(number).filter(|it| it.epoch() > Some(0));
        shard
            .and_then(|it| it.condition("Writable"))
            .is_some_and(|it| it.status == ConditionStatus::True)
    };
    match (
        plan.map.as_ref().map_or(0, |map| unserved(map, seen)),
        listed(&troubles),
    ) {
        _ if troubles.is_empty() => {}
        (0, troubles) if used.iter().all(serves) => {
            return (
                false,
                "ShardNotReady",
                format!("all partitions are served, but {troubles}"),
            );
        }
        (0, troubles) => return (false, "ShardNotReady", troubles),
        (count, troubles) => {
            let message = format!(
                "{count} of {} partitions refuse writes: {troubles}",
                wanted.partitions
            );
            return (false, "PartitionsUnserved", message);
        }
    }
    if plan.map.is_none() {
        return (false, "ShardNotReady", "the map is not stored yet".into());
    }
    let mut message = match moves_left {
        0 => "all partitions are served".into(),
        left => format!("all partitions are served; {left} have to move"),
    };
    let mut updates = seen.values().filter_map(|it| it.condition("Progressing"));
    if let Some(update) = updates.find(|it| it.reason == WAITING_FOR_LEVEL) {
        message = format!("{message}. {}", update.message);
    }
    writer_elsewhere(seen).unwrap_or((true, "Serving", message))
}

/// Returns the end of a message, if a shard cannot be removed or take a partition back because it still has a copy.
fn leftovers(wanted: &Sharding, seen: &SeenShards) -> String {
    let found = seen
        .iter()
        .find(|(_, shard)| shard.status.iter().any(|it| !it.leftovers.is_empty()));
    found.map_or_else(String::new, |(number, _)| {
        let name = wanted.shard_name(*number);
        format!("; {name} keeps partitions that have left until all its instances and any log archive are done")
    })
}

fn balanced(
    wanted: &Sharding,
    plan: &MapPlan,
    seen: &SeenShards,
    moves: &[MoveStatus],
    moves_left: u32,
) -> Verdict<'static> {
    if let Some(conflict) = &plan.conflict {
        return (false, "Conflict", conflict.clone());
    }
    let mut all = plan.shards.iter();
    let is_exact = seen.keys().copied().eq(ShardId::all(wanted.shards));
    let unnamed = seen
        .range(..ShardId(wanted.shards))
        .find(|(_, it)| it.is_unnamed);
    if let Some((_, shard)) = unnamed.filter(|_| moves.is_empty() && moves_left > 0) {
        let host = &shard.addresses.primary.host;
        return (
            false,
            "NotInCertificate",
            format!(
                "clients would refuse {host}; add that name to the certificate in tls.secretName"
            ),
        );
    }
    let unexposed = seen
        .range(..ShardId(wanted.shards))
        .find(|(_, it)| it.is_ready && it.is_unexposed);
    if let Some((number, _)) = unexposed.filter(|_| moves.is_empty() && moves_left > 0) {
        let name = wanted.shard_name(*number);
        let message =
            format!("external clients cannot reach {name} yet; see its condition Exposed");
        return (false, "NotExposed", message);
    }
    match (moves.first(), all.find_map(|it| trouble(wanted, seen, *it))) {
        _ if moves_left > 0 && wanted.template.is_paused() => (
            false,
            "Paused",
            "no move starts or ends while the template has `pause`".into(),
        ),
        (None, _) if wanted.balance == Balance::Off && plan.map.is_some() => (
            false,
            "Paused",
            "no move begins while spec.balance is Off".into(),
        ),
        (Some(one), None) => {
            let (partition, to) = (one.partition, &one.to);
            let note = Some(&one.message).filter(|it| !it.is_empty());
            let note = note.map_or_default(|it| format!(" ({it})"));
            (
                false,
                "Moving",
                format!("partition {partition} moves to {to}{note}; {moves_left} left"),
            )
        }
        (_, Some(trouble)) if moves_left > 0 || plan.map.is_none() || !is_exact => {
            (false, "Waiting", trouble)
        }
        _ if moves_left > 0 => (
            false,
            "Moving",
            format!("{moves_left} left{}", leftovers(wanted, seen)),
        ),
        _ if !is_exact => (
            false,
            "RemovingShards",
            format!("empty shards are being removed{}", leftovers(wanted, seen)),
        ),
        _ if plan
            .map
            .as_ref()
            .is_some_and(|map| !Scales::new(wanted, map, seen).is_measured) =>
        {
            (
                false,
                "Measuring",
                "the size or the load of some partitions is not known yet".into(),
            )
        }
        _ => (
            true,
            "Balanced",
            "all shards have their share of the partitions".into(),
        ),
    }
}
