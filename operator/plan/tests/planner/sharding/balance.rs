//! Which partitions move, and which moves are cancelled or go on.

use std::collections::BTreeSet;

use tandem_api::sharded_cluster::Balance;
use tandem_api::{Condition, ConditionStatus};
use tandem_plan::sharding::{is_ready, plan, status};
use tandem_proto::ShardId;

use super::settled;
use super::world::World;

fn counts(world: &World) -> Vec<usize> {
    let map = world.stored.as_ref().expect("it has a map");
    map.shards
        .keys()
        .map(|it| map.owned_by(*it).count())
        .collect()
}

/// Returns a cluster of one shard whose first move waits, because the second shard went down after the order.
fn with_stuck_move() -> World {
    let mut world = settled(1, 4);
    (world.wanted.shards, world.mishap) = (2, 0.34);
    while world.moves() == 0 {
        world.round();
    }
    (world.shard(ShardId(1)).is_down, world.mishap) = (true, 0.0);
    world
}

#[test]
fn a_stuck_move_is_cancelled_by_undoing_the_change_or_by_turning_balancing_off() {
    for turns_off in [false, true] {
        let mut world = with_stuck_move();
        if turns_off {
            world.wanted.balance = Balance::Off;
        } else {
            world.wanted.shards = 1;
        }
        assert_eq!(world.round().moves[0].phase, "Cancelling");
        let status = (0..3).map(|_| world.round()).last().unwrap();
        assert_eq!(
            (status.moves.len(), status.moves_left, world.moves()),
            (0, 0, 0)
        );
        (world.shard(ShardId(1)).is_down, world.wanted.balance) = (false, Balance::Partitions);
        world.settle();
    }
}

#[test]
fn a_silent_shard_does_not_stop_the_moves_of_the_others() {
    let mut world = settled(4, 12);
    (world.shard(ShardId(0)).is_down, world.wanted.shards) = (true, 3);
    for _ in 0..20 {
        world.round();
    }
    assert_eq!(counts(&world), [3, 4, 4, 1]);
    world.shard(ShardId(0)).is_down = false;
    world.settle();
}

#[test]
fn shards_are_balanced_by_size_or_load_and_then_stay_still() {
    for seed in 0..200_u64 {
        let mut world = World::new(seed, 2, 24);
        world.settle();
        world.wanted.balance = [Balance::Size, Balance::Load][seed as usize % 2];
        world.weights = (0..24)
            .map(|number| world.rng.u64(20..if number < 8 { 900 } else { 90 }))
            .collect();
        for shards in [2, 4, 3] {
            world.wanted.shards = shards;
            world.settle();
            let map = world.stored.as_ref().unwrap();
            let of = |shard| map.owned_by(shard).map(|it| world.weights[it as usize]);
            let heaviest = ShardId::all(shards)
                .max_by_key(|it| of(*it).sum::<u64>())
                .unwrap();
            let (most, least) = (
                of(heaviest).sum::<u64>(),
                ShardId::all(shards)
                    .map(|it| of(it).sum::<u64>())
                    .min()
                    .unwrap(),
            );
            let allowed = (most / 5).max(of(heaviest).min().unwrap() * 3 / 2);
            assert!(most - least <= allowed, "seed {seed}: {most} and {least}");
            let moves = world.moves();
            world.settle();
            assert_eq!(world.moves(), moves, "seed {seed}");
        }
    }
}

/// Returns `Ready` and the unserved partitions of five shards, the last `count` of which have this trouble.
fn ready_with(count: u32, reason: &str, is_writable: bool) -> (String, u32) {
    let mut world = settled(5, 10);
    let mut seen = world.exchange(&BTreeSet::new());
    for (number, shard) in &mut seen {
        let is_well = number.is_among(5 - count);
        shard.conditions = Vec::from(
            [("Ready", is_well), ("Writable", is_well || is_writable)].map(|(kind, holds)| {
                Condition {
                    kind: kind.into(),
                    status: ConditionStatus::of(holds),
                    reason: if is_well { "Serving" } else { reason }.into(),
                    message: "why".into(),
                    observed_generation: 1,
                    last_transition_time: String::new(),
                }
            }),
        );
        shard.is_ready = is_ready(&shard.conditions);
    }
    let plan = plan(&world.wanted, world.stored.as_ref(), &seen);
    let status = status(&world.wanted, &plan, &seen, &[], 0);
    let ready = &status.conditions[0];
    (
        format!("{}: {}", ready.reason, ready.message),
        status.unserved_partitions,
    )
}

#[test]
fn the_status_tells_an_outage_from_a_missing_replica_and_from_hibernation() {
    let degraded = "ShardNotReady: all partitions are served, but sc-4 is not ready: why";
    assert_eq!(ready_with(1, "ReplicasMissing", true), (degraded.into(), 0));
    let (outage, unserved) = ready_with(4, "NoMaster", false);
    assert!(
        outage.starts_with("PartitionsUnserved: 8 of 10 partitions refuse writes: sc-1"),
        "{outage}"
    );
    assert!(
        outage.ends_with("see also sc-4") && unserved == 8,
        "{outage}"
    );
    let (asleep, unserved) = ready_with(5, "Hibernated", false);
    assert!(
        asleep.starts_with("Hibernated") && unserved == 0,
        "{asleep}"
    );
}

#[test]
fn undoing_a_removal_cancels_its_move_when_shards_are_balanced_by_size() {
    let mut world = settled(2, 4);
    (world.wanted.balance, world.weights) = (Balance::Size, vec![100; 4]);
    world.settle();
    let moves = world.moves();
    (world.wanted.shards, world.mishap) = (1, 0.34);
    while world
        .stored
        .iter()
        .flat_map(|it| &it.partitions)
        .all(|it| it.to.is_none())
    {
        world.round();
    }
    (world.wanted.shards, world.mishap) = (2, 0.0);
    world.round();
    assert!(
        world
            .stored
            .iter()
            .flat_map(|it| &it.partitions)
            .any(|it| it.is_cancelled)
    );
    world.settle();
    assert_eq!((counts(&world), world.moves()), (vec![2, 2], moves));
}
