//! The planner of a `ShardedCluster`, against simulated shards.

mod balance;
mod roster;
mod world;

use std::collections::BTreeSet;
use std::panic::catch_unwind;

use serde_json::json;
use tandem_api::{Condition, ConditionStatus};
use tandem_plan::sharding::{events, is_ready, newcomers, plan, status};
use tandem_proto::ShardId;

use world::{World, sharding};

const SEEDS: u64 = 200;

fn settled(shards: u32, partitions: u32) -> World {
    let mut world = World::new(0, shards, partitions);
    world.settle();
    world
}

/// Disturbs a cluster, and then lets it settle. An outdated map cannot be told from the newest one if the answers
/// are outdated too, so a seed has only one of these faults.
fn disturb(seed: u64) {
    let mut world = World::new(seed, 1 + seed as u32 % 3, 6 + seed as u32 % 7);
    world.settle();
    let loses_maps = seed.is_multiple_of(2);
    (world.mishap, world.stale) = (0.1, if loses_maps { 0.0 } else { 0.15 });
    for _ in 0..150 {
        match world.rng.u32(..40) {
            0..=2 => world.wanted.shards = world.rng.u32(1..=6),
            3 | 4 => {
                let number = ShardId(world.rng.u32(..6));
                world.shard(number).is_down = true;
            }
            5..=15 => world.shards.values_mut().for_each(|it| it.is_down = false),
            16 if loses_maps => world.stored = None,
            17 if loses_maps => world.stored = world.rng.choice(&world.history).cloned(),
            18 if loses_maps => {
                (world.stored, world.wanted.uid) = (None, "recreated".into());
                world.shards.values_mut().for_each(|it| it.exists = false);
            }
            _ => {}
        }
        world.round();
    }
    (world.mishap, world.stale) = (0.0, 0.0);
    world.shards.values_mut().for_each(|it| it.is_down = false);
    for _ in 0..5 {
        world.round();
    }
    let status = world.round();
    let expected = world.moves() + status.moves_left - status.moves.len() as u32;
    world.settle();
    assert_eq!(world.moves(), expected);
}

#[test]
fn each_partition_has_one_owner_through_random_changes_and_faults() {
    let failed = (0..SEEDS).filter(|seed| catch_unwind(|| disturb(*seed)).is_err());
    assert_eq!(failed.take(3).collect::<Vec<_>>(), [0_u64; 0], "seeds");
}

#[test]
fn only_the_necessary_partitions_move() {
    for (from, to, moves) in [(2, 5, 38), (5, 2, 38), (4, 5, 12), (1, 64, 63), (3, 3, 0)] {
        let mut world = settled(from, 64);
        world.wanted.shards = to;
        world.settle();
        assert_eq!(world.moves(), moves, "{from} to {to}");
    }
}

#[test]
fn an_outdated_map_removes_no_shard_while_the_others_are_down() {
    let mut world = settled(1, 4);
    world.wanted.shards = 2;
    world.settle();
    (world.stored, world.wanted.shards) = (world.history.first().cloned(), 1);
    world.shards.values_mut().for_each(|it| it.is_down = true);
    assert_eq!(world.round().shards.len(), 2);
}

#[test]
fn a_cluster_that_is_created_again_with_fewer_shards_collects_all_partitions() {
    let mut world = settled(3, 6);
    (world.stored, world.wanted.shards, world.wanted.uid) = (None, 1, "recreated".into());
    world.shards.values_mut().for_each(|it| it.exists = false);
    world.settle();
    assert_eq!(
        (world.moves(), world.stored.unwrap().id.as_str()),
        (4, "first")
    );
}

#[test]
fn the_volumes_of_another_cluster_stop_the_growth_until_it_is_undone() {
    let mut world = settled(1, 4);
    let mut foreign = world.shard(ShardId(0)).assignment.clone().unwrap();
    (foreign.shard, foreign.map.id) = (ShardId(1), "other".into());
    foreign.map.epoch = 9;
    (world.shard(ShardId(1)).assignment, world.wanted.shards) = (Some(foreign), 2);
    world.round();
    let message = world.round().conditions.remove(0).message;
    assert!(
        message.starts_with("the volumes of sc-1 belong to another"),
        "{message}"
    );
    world.wanted.shards = 1;
    world.settle();
    assert_eq!(world.history.len(), 2);
}

#[test]
fn nothing_moves_while_the_template_is_paused() {
    let mut world = settled(2, 4);
    let spec = json!({"shards": 1, "partitions": 4, "template": {"singleMaster": {"pause": true}}});
    world.wanted = sharding(spec).unwrap();
    assert_eq!(world.round().conditions[1].reason, "Paused");
    assert_eq!(world.history.len(), 2);
}

#[test]
fn each_move_is_announced_at_its_start_and_its_end() {
    let mut world = settled(2, 2);
    world.wanted.shards = 1;
    world.settle();
    let changes = world.history.windows(2);
    let all = changes.flat_map(|maps| events(&world.wanted, &maps[0], &maps[1]));
    let expected = [
        "Normal MoveStarted: partition 1 moves from sc-1 to sc-0",
        "Normal MoveCompleted: partition 1 belongs to sc-0",
    ];
    assert_eq!(all.map(|it| it.to_string()).collect::<Vec<_>>(), expected);
}

#[test]
fn a_template_with_what_shards_cannot_do_is_refused() {
    for (template, remedy) in [
        (
            json!({"config": {"databases": "3"}}),
            "the operator sets `databases`",
        ),
        (
            json!({"restoreFrom": {"url": "s3://b"}}),
            "set restoreFrom.backup",
        ),
        (json!({"serverIds": {}}), "remove serverIds"),
    ] {
        let refusal =
            sharding(json!({"shards": 2, "template": {"doubleMaster": template}})).unwrap_err();
        assert!(refusal.contains(remedy), "{refusal}");
    }
}

/// Returns a condition of a cluster whose two shards have it with these values and reasons.
fn combined(kind: &str, of_shards: [(bool, &str); 2]) -> String {
    let mut world = settled(2, 4);
    let mut seen = world.exchange(&BTreeSet::new());
    for (shard, (holds, reason)) in seen.values_mut().zip(of_shards) {
        shard.conditions.push(Condition {
            kind: kind.into(),
            status: ConditionStatus::of(holds),
            reason: reason.into(),
            message: "why".into(),
            observed_generation: 1,
            last_transition_time: String::new(),
        });
        shard.is_ready = is_ready(&shard.conditions);
    }
    let plan = plan(&world.wanted, world.stored.as_ref(), &seen);
    let all = status(&world.wanted, &plan, &seen, &[], 0).conditions;
    let found = all.iter().filter(|it| it.kind == kind);
    let texts = found.map(|it| format!("{:?} {}: {}", it.status, it.reason, it.message));
    texts.collect::<Vec<_>>().join("\n")
}

#[test]
fn a_cluster_is_restored_when_all_its_shards_are() {
    let (done, skipped) = ((true, "RestoreComplete"), (false, "VolumesExist"));
    assert_eq!(
        combined("Restored", [done, skipped]),
        "False VolumesExist: sc-1: why"
    );
    assert_eq!(
        combined("Restored", [done, done]),
        "True RestoreComplete: all shards are restored"
    );
}

#[test]
fn a_cluster_reports_the_writer_that_its_first_shard_knows() {
    let (well, elsewhere) = ((true, "Serving"), (true, "WriterElsewhere"));
    assert_eq!(
        combined("Ready", [elsewhere, well]),
        "True WriterElsewhere: why"
    );
    assert_eq!(
        combined("Ready", [(false, "WriterUnreachable"), well]),
        "False WriterUnreachable: why"
    );
    assert_eq!(
        combined("Ready", [elsewhere, (false, "NoMaster")]),
        "False ShardNotReady: sc-1 is not ready: why"
    );
}

#[test]
fn a_shard_without_its_data_gets_no_map_until_that_loss_is_accepted() {
    let mut world = settled(2, 4);
    let mut seen = world.exchange(&BTreeSet::new());
    seen.get_mut(&ShardId(1))
        .unwrap()
        .status
        .as_mut()
        .unwrap()
        .assignment = None;
    let epoch = world.stored.as_ref().unwrap().epoch;
    for stored in [world.stored.as_ref(), None] {
        let planned = plan(&world.wanted, stored, &seen);
        assert!(newcomers(&world.wanted, &planned, &seen).is_empty());
        let ready = &status(&world.wanted, &planned, &seen, &[], 0).conditions[0];
        assert_eq!(ready.reason, "DataLost");
        assert!(
            ready
                .message
                .contains(&format!("\"acceptLossAtEpoch\":{epoch}"))
        );
    }

    world.wanted.accept_loss_at_epoch = Some(epoch);
    let accepted = |world: &World| {
        newcomers(
            &world.wanted,
            &plan(&world.wanted, world.stored.as_ref(), &seen),
            &seen,
        )
    };
    assert_eq!(accepted(&world), [ShardId(1)].into());
    world.settle();
    assert!(
        accepted(&world).is_empty(),
        "the decision applies only once"
    );
}

#[test]
fn no_partition_moves_to_a_shard_that_the_certificate_lacks() {
    let mut world = settled(2, 6);
    (world.wanted.shards, world.shard(ShardId(2)).is_unnamed) = (3, true);
    let status = (0..20).map(|_| world.round()).last().unwrap();
    assert_eq!(
        (world.moves(), &*status.conditions[1].reason),
        (0, "NotInCertificate")
    );
    world.shard(ShardId(2)).is_unnamed = false;
    world.settle();
}

#[test]
fn no_partition_moves_to_a_shard_that_external_clients_cannot_reach() {
    let mut world = settled(2, 6);
    (world.wanted.shards, world.shard(ShardId(2)).is_unexposed) = (3, true);
    let status = (0..20).map(|_| world.round()).last().unwrap();
    assert_eq!(
        (world.moves(), &*status.conditions[1].reason),
        (0, "NotExposed")
    );
    world.shard(ShardId(2)).is_unexposed = false;
    world.settle();
}
