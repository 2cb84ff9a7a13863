//! The decisions of a gateway whose cluster has shards.

use super::world::{self, World};
use crate::duplication::{
    Catalog, Command, CommandError, Facts, GroupReport, Remote, Sharding, Stay,
};
use crate::reservations::Frontier;
use std::collections::BTreeMap;
use tandem_merge::Origin;
use tandem_proto::status::duplication::{Direction, Phase, Terms};
use tandem_proto::{Epoch, ServerId, StoredDatabase};

/// Returns two connected clusters in which `a` is the writer, and the ids of their duplications.
fn connected() -> (World, [u64; 2]) {
    let mut world = World::new(&[&[1], &[2]]);
    let ids = world.duplicate((0, 0), (1, 0), false);
    world.settle();
    world.run(0, writer("a")).unwrap();
    world.settle();
    (world, ids)
}

fn writer(name: &str) -> Command {
    Command::Writer {
        database: StoredDatabase(0),
        cluster: Some(name.to_owned()),
        is_forced: false,
    }
}

fn add(database: StoredDatabase) -> Command {
    let terms = Terms {
        database,
        remote: "b".to_owned(),
        target: database,
        ..Terms::default()
    };
    world::add(terms)
}

fn writes(server_id: u32) -> Frontier {
    let origin = Origin {
        server_id: ServerId(server_id),
        epoch: Epoch(1),
        incarnation: 1,
    };
    Frontier::up_to(origin, 1)
}

#[test]
fn the_last_writes_need_every_shard_and_the_one_that_has_the_partition_now() {
    let (mut world, _) = connected();
    world.run(0, writer("b")).unwrap();
    let catalog = &world.instances[0].catalog;
    let report = |moves, is_served| GroupReport {
        promise: catalog.promise(),
        closed_at: [(
            StoredDatabase(0),
            if is_served {
                writes(1)
            } else {
                Frontier::default()
            },
        )]
        .into(),
        stays: [(StoredDatabase(0), Stay { moves, is_served })].into(),
        missing: None,
    };
    let closed_at = |old, new, absence| {
        let sharding = Sharding {
            reports: BTreeMap::from([(ServerId(1), old), (ServerId(3), new)]),
            absence,
            ..Sharding::default()
        };
        let facts = Facts {
            groups: [1, 3].map(ServerId).into(),
            sharding: Some(sharding),
            ..Facts::default()
        };
        catalog.closed_at(StoredDatabase(0), &facts)
    };
    let (absent, served) = (|moves| report(moves, false), |moves| report(moves, true));
    assert_eq!(closed_at(served(0), absent(0), None), Some(writes(1)));
    assert_eq!(closed_at(absent(1), served(1), None), Some(writes(1)));
    assert_eq!(
        closed_at(absent(1), absent(0), None),
        None,
        "it has moved since"
    );
    assert_eq!(
        closed_at(served(0), absent(2), None),
        None,
        "it has come back since"
    );
    assert_eq!(
        closed_at(served(0), absent(0), Some("shard 2".into())),
        None
    );
}

#[test]
fn a_partition_that_nobody_reports_does_not_count_as_empty() {
    let (mut world, _) = connected();
    let facts = Facts {
        sharding: Some(Sharding::default()),
        ..world.facts(0)
    };
    let refusal = world.instances[0]
        .catalog
        .execute(add(StoredDatabase(1)), &facts);
    assert_eq!(refusal, Err(CommandError::Unreported(StoredDatabase(1))));
}

#[test]
fn a_gateway_that_has_lost_changes_gets_them_back_from_a_shard() {
    let (mut world, _) = connected();
    let mut outdated = world.instances[0].catalog.clone();
    world.run(0, writer("b")).unwrap();
    world.run(0, add(StoredDatabase(1))).unwrap();
    let mut shard = Catalog::default();
    assert!(!shard.follow(&world.instances[0].catalog.extract()));
    assert!(shard.remotes.is_empty() && shard.is_closed(StoredDatabase(0), |_| true));

    assert!(shard.follow(&outdated.extract()));
    assert!(shard.is_closed(StoredDatabase(0), |_| true));
    outdated.recover(&shard.extract());
    assert!(outdated.is_closed(StoredDatabase(0), |_| true));
    assert_eq!(
        outdated.databases(),
        [StoredDatabase(0), StoredDatabase(1)].into()
    );
    assert!(!shard.follow(&outdated.extract()));
}

#[test]
fn a_shard_that_has_missed_a_removal_brings_back_neither_the_duplication_nor_its_writer() {
    let (mut world, ids) = connected();
    world.run(0, writer("b")).unwrap();
    let mut shard = Catalog::default();
    shard.follow(&world.instances[0].catalog.extract());
    let old = shard.extract();
    for (at, id) in ids.into_iter().enumerate() {
        world
            .run(at, Command::Change(StoredDatabase(0), id, Phase::Removed))
            .unwrap();
    }
    world.settle();
    world.run(0, add(StoredDatabase(0))).unwrap();
    let gateway = &mut world.instances[0].catalog;
    gateway.recover(&old);
    assert!(!shard.follow(&gateway.extract()));
    for catalog in [&*gateway, &shard] {
        assert_eq!(catalog.active().count(), 1);
        assert!(!catalog.is_closed(StoredDatabase(0), |_| true));
    }
}

#[test]
fn keys_that_are_written_before_a_read_only_copy_has_closed_count_as_its_data() {
    let mut world = World::new(&[&[1], &[2]]);
    world.write(0);
    for (at, remote, direction) in [(0, "b", Direction::Out), (1, "a", Direction::In)] {
        world
            .run(at, Command::Remote(remote.into(), Remote::default()))
            .unwrap();
        world.settle();
        let terms = Terms {
            remote: remote.into(),
            direction,
            ..Terms::default()
        };
        world.run(at, world::add(terms)).unwrap();
    }
    world.write(1);
    world.settle();
    let catalog = &world.instances[1].catalog;
    let reason = catalog.reason(catalog.active().next().unwrap());
    assert!(reason.is_some_and(|it| it.contains("both have data")));
}

#[test]
fn the_time_without_confirmation_continues_while_a_partition_is_between_shards() {
    let (mut world, [id, _]) = connected();
    world.write(0);
    let (mut facts, catalog) = (world.facts(0), &mut world.instances[0].catalog);
    catalog.confirm(&facts);
    let begun = facts.now_ms;
    assert_eq!(catalog.progress[&id].stalled_since_ms, Some(begun));

    facts.now_ms += 1_000;
    facts.sharding = Some(Sharding::default());
    facts.own.clear();
    catalog.confirm(&facts);
    assert_eq!(catalog.progress[&id].stalled_since_ms, Some(begun));
}
