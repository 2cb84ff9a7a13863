//! Conditions for a start, and switchovers in random worlds.

mod returning;
mod shards;
mod world;

use super::{Command, Summary, admit};
use crate::message::{FullMode, Message, Verdict, Welcome, WelcomeDatabase};
use std::collections::BTreeSet;
use tandem_merge::{Origins, VersionVector};
use tandem_proto::status::duplication::Phase;
use tandem_proto::{Epoch, InstanceId, ServerId, StoredDatabase};
use world::{NAMES, World};

/// Settles the world, and returns the phase and the reason of a duplication.
fn outcome(world: &mut World, cluster: usize, id: u64) -> (Phase, String) {
    world.settle();
    let catalog = &world.instances[world.gateway(cluster)].catalog;
    let reason = catalog.reason(&catalog.definitions[&id]);
    (catalog.phase(id), reason.unwrap_or_default())
}

/// Removes a duplication of database 0.
fn remove(world: &mut World, at: usize, id: u64) {
    let command = Command::Change(StoredDatabase(0), id, Phase::Removed);
    world.run(at, command).unwrap();
}

#[test]
fn members_of_a_chain_are_known_everywhere_and_only_in_their_database() {
    let mut world = World::new(&[&[1, 1, 2], &[3], &[4]]);
    let [id, _] = world.duplicate((0, 0), (1, 3), false);
    world.duplicate((1, 3), (2, 1), false);
    assert_eq!(outcome(&mut world, 0, id), (Phase::Log, String::new()));
    let members = |at: usize, database| world.instances[at].catalog.remote_members(database);
    assert_eq!(members(1, StoredDatabase(0)), [3, 4].map(ServerId).into());
    assert_eq!(
        members(4, StoredDatabase(1)),
        [1, 2, 3].map(ServerId).into()
    );
    assert_eq!(members(4, StoredDatabase(0)), [].into());
}

#[test]
fn nothing_flows_before_every_instance_knows_the_other_cluster() {
    let mut world = World::new(&[&[1], &[2], &[3, 3]]);
    world.duplicate((1, 0), (2, 0), false);
    world.settle();
    let [id, _] = world.duplicate((0, 0), (1, 0), false);
    world.instances[3].is_master = true;
    world.write(0);
    let reason = "waiting for all instances of c to learn of the new members";
    assert_eq!(outcome(&mut world, 0, id), (Phase::Prepare, reason.into()));
    assert_ne!(world.instances[1].data, world.instances[0].data);
    world.instances[3].is_master = false;
    assert_eq!(outcome(&mut world, 0, id).0, Phase::Log);
    assert_eq!(world.instances[3].data, world.instances[0].data);
}

#[test]
fn two_data_sets_are_merged_only_on_request_also_after_a_removal() {
    let mut world = World::new(&[&[1], &[2]]);
    world.write(0);
    let [id, theirs] = world.duplicate((0, 0), (1, 0), false);
    assert_eq!(outcome(&mut world, 0, id).0, Phase::Log);
    remove(&mut world, 0, id);
    assert!(
        outcome(&mut world, 1, theirs)
            .1
            .contains("no matching duplication")
    );
    world.write(0);
    let [id, _] = world.duplicate((0, 0), (1, 0), false);
    assert!(outcome(&mut world, 0, id).1.contains("both have data"));
    world.duplicate((0, 0), (1, 0), true);
    assert_eq!(outcome(&mut world, 0, id).0, Phase::Log);
}

#[test]
fn two_databases_of_one_cluster_never_share_a_history() {
    let mut world = World::new(&[&[1], &[2]]);
    let ids = world.duplicate((0, 0), (1, 0), false);
    world.settle();
    for (at, id) in ids.into_iter().enumerate() {
        remove(&mut world, at, id);
    }
    let [id, _] = world.duplicate((0, 1), (1, 0), true);
    assert!(
        outcome(&mut world, 0, id)
            .1
            .contains("databases 0 and 1 of a")
    );
}

#[test]
fn clusters_with_the_same_server_id_do_not_start() {
    let mut world = World::new(&[&[1, 2], &[2]]);
    let [id, _] = world.duplicate((0, 0), (1, 0), false);
    assert_eq!(outcome(&mut world, 0, id).0, Phase::Prepare);
    assert!(
        world
            .refusals
            .iter()
            .any(|one| one.starts_with("server id 2 of b"))
    );

    let mut chain = World::new(&[&[1], &[2], &[1]]);
    chain.duplicate((0, 0), (1, 0), false);
    chain.settle();
    let [id, _] = chain.duplicate((1, 0), (2, 0), false);
    assert!(outcome(&mut chain, 1, id).1.starts_with("server id 1 of"));
}

#[test]
fn another_cluster_can_neither_discard_data_nor_reach_other_databases() {
    let welcome = |number, mode| {
        Message::Welcome(Box::new(Welcome {
            cluster_id: String::new(),
            server_id: ServerId(1),
            instance_id: InstanceId::default(),
            run: 1,
            epoch: Epoch(1),
            port: 1,
            databases: vec![WelcomeDatabase {
                number,
                origins: Origins::default(),
                vv: VersionVector::new(),
                verdict: Verdict::Full(mode),
            }],
            lead: crate::message::Lead::Unknown,
        }))
    };
    assert_eq!(
        admit(
            welcome(StoredDatabase(256), FullMode::Merge),
            StoredDatabase(3)
        ),
        Some(welcome(StoredDatabase(3), FullMode::Merge))
    );
    assert_eq!(
        admit(
            welcome(StoredDatabase(3), FullMode::Overwrite),
            StoredDatabase(3)
        ),
        None
    );
    let (clock_ms, all) = (0, Box::default());
    assert_eq!(
        admit(Message::Reservations { clock_ms, all }, StoredDatabase(3)),
        None
    );
}

fn appoint(world: &mut World, at: usize, cluster: usize, is_forced: bool) -> bool {
    let command = Command::Writer {
        database: StoredDatabase(0),
        cluster: Some(NAMES[cluster].into()),
        is_forced,
    };
    world.run(at, command).is_ok()
}

fn open_clusters(world: &World) -> BTreeSet<usize> {
    let open = world.instances.iter().filter(|one| one.is_open());
    open.map(|one| one.cluster).collect()
}

/// Returns the chain a - b - c with the writer a, and the id of the duplication of c.
fn chain() -> (World, u64) {
    let mut world = World::new(&[&[1], &[2], &[3]]);
    world.duplicate((0, 0), (1, 0), false);
    let [_, id] = world.duplicate((1, 0), (2, 0), false);
    world.settle();
    assert!(appoint(&mut world, 0, 0, false));
    world.settle();
    (world, id)
}

#[test]
fn a_cluster_that_leaves_and_returns_does_not_change_the_writer() {
    let (mut world, id) = chain();
    remove(&mut world, 2, id);
    world.settle();
    assert_eq!(open_clusters(&world), [0, 2].into());
    world.duplicate((1, 0), (2, 0), true);
    world.settle();
    assert_eq!(open_clusters(&world), [0].into());
}

#[test]
fn no_switchover_begins_while_a_distant_cluster_is_down() {
    let (mut world, _) = chain();
    world.instances[2].is_master = false;
    world.settle();
    assert!(!appoint(&mut world, 0, 1, false));
}

#[test]
fn the_writer_that_was_forced_last_wins() {
    let (mut world, _) = chain();
    assert!(appoint(&mut world, 0, 1, false) && appoint(&mut world, 0, 0, true));
    assert!(appoint(&mut world, 1, 1, true));
    world.settle();
    assert_eq!(open_clusters(&world), [1].into());
}

#[test]
fn a_writer_that_is_forced_again_overrides_an_earlier_force_elsewhere() {
    let (mut world, _) = chain();
    assert!(appoint(&mut world, 1, 1, true));
    world.settle();
    assert!(appoint(&mut world, 0, 0, true) && appoint(&mut world, 1, 1, true));
    world.settle();
    assert_eq!(open_clusters(&world), [1].into());
}

#[test]
fn a_name_can_be_reused_only_to_replace_its_disconnected_owner() {
    let (world, _) = chain();
    let namesake = [Summary {
        name: "a".into(),
        ..Summary::default()
    }];
    for (at, is_connected, is_accepted) in [(2, false, false), (1, true, false), (1, false, true)] {
        let (mut facts, mut catalog) = (world.facts(at), world.instances[at].catalog.clone());
        facts.remotes.retain(|_, _| is_connected);
        assert_eq!(catalog.receive("a", &namesake, &facts).is_ok(), is_accepted);
        assert_eq!(catalog.summaries["a"] == namesake[0], is_accepted);
    }
}

#[test]
fn a_rebuilt_writer_stays_closed_and_copying_until_it_has_the_data() {
    let (mut world, _) = chain();
    world.write(0);
    world.settle();
    world.rebuild(0, 4);
    let [id, _] = world.duplicate((0, 0), (1, 0), false);
    for at in (0..3).cycle().take(30) {
        (0..3).for_each(|from| world.pass_catalog(from, at));
        world.instances[at].sync();
        world.act(at);
    }
    assert_eq!(world.instances[0].catalog.phase(id), Phase::Copy);
    assert_eq!(open_clusters(&world), [].into());
    assert_eq!(outcome(&mut world, 0, id).0, Phase::Log);
    assert_eq!(open_clusters(&world), [0].into());
}

#[test]
fn an_echo_without_the_fields_of_a_later_release_changes_nothing() {
    let (world, _) = chain();
    let mut catalog = world.instances[0].catalog.clone();
    let mut echo = catalog.summaries["a"].clone();
    echo.incarnations.insert(7);
    catalog.receive("b", [&echo], &world.facts(0)).unwrap();
    assert_eq!(catalog, world.instances[0].catalog);
}

#[test]
fn a_former_gateway_learns_of_a_removal_from_the_other_cluster() {
    let (mut world, id) = chain();
    let outdated = world.instances[2].catalog.clone();
    remove(&mut world, 2, id);
    world.settle();
    world.instances[2].catalog = outdated;
    world.pass_catalog(1, 2);
    assert_eq!(world.instances[2].catalog.databases(), [].into());
}

#[test]
fn keys_count_as_data_until_the_other_side_is_known() {
    let mut world = World::new(&[&[1], &[2]]);
    world.write(1);
    let [id, _] = world.duplicate((0, 0), (1, 0), false);
    world.write(0);
    world.act(0);
    assert!(outcome(&mut world, 0, id).1.contains("both have data"));
}

/// Demotes all masters of a group except one.
fn fence(world: &mut World, master: usize) {
    let group = world.instances[master].group;
    for (at, one) in world.instances.iter_mut().enumerate() {
        one.is_master &= one.group != group || at == master;
    }
}

/// Runs switchovers during power failures, split brains and gateway moves. Returns the number that completed, or the
/// guarantee that was violated.
fn switchovers(seed: u64, is_careless: bool) -> Result<usize, &'static str> {
    let shapes: [&[&[u32]]; 3] = [
        &[&[1, 1], &[2, 2]],
        &[&[1, 1, 2], &[3]],
        &[&[1, 1], &[2], &[3]],
    ];
    let shape = shapes[seed as usize % shapes.len()];
    let mut random = fastrand::Rng::with_seed(seed);
    let mut world = World::new(shape);
    for cluster in 1..shape.len() {
        world.duplicate((cluster - 1, 0), (cluster, 0), false);
    }
    world.settle();
    assert!(appoint(&mut world, 0, 0, false));
    world.settle();
    world.is_careless = is_careless;
    let (count, mut was_forced) = (world.instances.len(), false);
    let (mut writer, mut completed) = (0, 0);
    for _ in 0..1_000 {
        let (at, other) = (random.usize(..count), random.usize(..count));
        let own = &mut world.instances[at];
        let name = NAMES[own.cluster];
        match random.u8(..100) {
            0..35 => world.pass_catalog(other, at),
            35..55 => world.pass_data(other, at),
            55..72 => world.act(at),
            72..82 => own.sync(),
            82..90 if own.is_open() => world.write(at),
            90..92 => own.lose_power(),
            92 => own.is_master = true,
            93..97 if own.is_master => fence(&mut world, at),
            97 if own.is_master => drop(world.run(at, Command::Cluster(name.into()))),
            98.. if own.is_master => {
                let is_forced = seed.is_multiple_of(4) && random.bool();
                was_forced |=
                    appoint(&mut world, at, random.usize(..shape.len()), is_forced) && is_forced;
            }
            _ => {}
        }
        for open in world
            .instances
            .iter()
            .filter(|one| one.is_open() && !was_forced)
        {
            completed += usize::from(std::mem::replace(&mut writer, open.cluster) != open.cluster);
            for other in world
                .instances
                .iter()
                .filter(|one| one.cluster != open.cluster)
            {
                if other.is_open() {
                    return Err("two clusters accept writes");
                }
                let mut written = other
                    .data
                    .rows()
                    .filter(|row| row.0.server_id == other.group);
                if written.any(|row| {
                    !open
                        .data
                        .rows()
                        .any(|held| held.0 == row.0 && held.1 >= row.1)
                }) {
                    return Err("the writer lacks a write of its predecessor");
                }
            }
        }
    }
    for at in 0..count {
        if world.instances[at].is_master {
            fence(&mut world, at);
        }
    }
    world.settle();
    (open_clusters(&world).len() == 1)
        .then_some(completed)
        .ok_or("not exactly one writer at the end")
}

#[test]
fn at_most_one_cluster_accepts_writes_and_eventually_one_does() {
    let run =
        |seed| switchovers(seed, false).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    let seeds = tandem_support::tier::seeds(400);
    let completed: usize = (0..seeds).map(run).sum();
    assert!(
        completed as u64 > seeds / 8,
        "only {completed} switchovers were completed"
    );
}

#[test]
fn two_clusters_would_write_if_masters_did_not_wait_for_their_replicas() {
    assert!((0..2_000).any(|seed| switchovers(seed, true) == Err("two clusters accept writes")));
}
