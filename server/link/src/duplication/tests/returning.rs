//! Initial writers, and clusters that return with a new duplication.

use super::world::World;
use super::{appoint, open_clusters, outcome, remove};
use crate::duplication::Command;
use crate::reservations::Frontier;
use tandem_proto::StoredDatabase;
use tandem_proto::status::duplication::Phase;

/// Returns the connected clusters a and b, which have data, and the ids of their duplications.
fn connected(writer: Option<&str>) -> (World, [u64; 2]) {
    let mut world = World::new(&[&[1], &[2]]);
    world.write(0);
    let ids = [world.add_side(0, 1, writer), world.add_side(1, 0, writer)];
    assert_eq!(outcome(&mut world, 1, ids[1]).0, Phase::Log);
    (world, ids)
}

fn is_refused(world: &mut World, cluster: usize, id: u64) -> bool {
    let (phase, reason) = outcome(world, cluster, id);
    assert!(
        phase == Phase::Log || reason.contains("both have data"),
        "{phase:?}: {reason}"
    );
    phase != Phase::Log
}

#[test]
fn the_initial_writer_holds_before_any_connection_and_is_never_closed() {
    let mut world = World::new(&[&[1], &[2]]);
    world.write(0);
    let id = world.add_side(1, 0, Some("a"));
    assert_eq!(open_clusters(&world), [0].into());
    assert!(!appoint(&mut world, 1, 1, false));
    world.add_side(0, 1, Some("a"));
    for at in (0..2).cycle().take(40) {
        world.pass_catalog(1 - at, at);
        world.pass_data(1 - at, at);
        world.instances[at].sync();
        world.act(at);
        assert_eq!(open_clusters(&world), [0].into());
    }
    assert_eq!(outcome(&mut world, 1, id).0, Phase::Log);

    assert!(appoint(&mut world, 1, 1, false));
    assert_eq!(open_clusters(&world), [0].into());
    world.settle();
    assert_eq!(open_clusters(&world), [1].into());
}

#[test]
fn a_standby_that_never_connected_can_be_forced_or_opened_for_all() {
    for (cluster, is_forced) in [(Some("b".to_owned()), true), (None, false)] {
        let mut world = World::new(&[&[1], &[2]]);
        world.add_side(1, 0, Some("a"));
        let command = Command::Writer {
            database: StoredDatabase(0),
            cluster,
            is_forced,
        };
        world.run(1, command).unwrap();
        assert!(world.instances[1].is_open());
    }
}

#[test]
fn clusters_that_name_different_initial_writers_agree_on_one() {
    for names in [["a", "b"], ["b", "a"]] {
        let mut world = World::new(&[&[1], &[2]]);
        world.add_side(0, 1, Some(names[0]));
        world.add_side(1, 0, Some(names[1]));
        world.settle();
        assert_eq!(open_clusters(&world).len(), 1);
    }
}

#[test]
fn a_misspelled_initial_writer_is_reported_and_can_be_replaced() {
    let (mut world, _) = connected(Some("aa"));
    let status = world.instances[0].catalog.writer_status(StoredDatabase(0));
    assert!(status.waits_for.contains("the writer aa"), "{status:?}");
    assert!(appoint(&mut world, 0, 0, false));
    world.settle();
    assert_eq!(open_clusters(&world), [0].into());
}

#[test]
fn an_initial_writer_overrides_no_appointment() {
    let (mut world, ids) = connected(Some("a"));
    assert!(appoint(&mut world, 0, 1, false));
    world.settle();
    remove(&mut world, 1, ids[1]);
    world.settle();
    world.add_side(1, 0, Some("a"));
    world.settle();
    assert_eq!(open_clusters(&world), [1].into());
}

#[test]
fn an_old_summary_does_not_open_a_former_writer_that_names_another_one() {
    let (mut world, ids) = connected(Some("a"));
    remove(&mut world, 0, ids[0]);
    assert!(appoint(&mut world, 1, 1, true));
    world.add_side(0, 1, Some("b"));
    assert_eq!(open_clusters(&world), [1].into());
}

#[test]
fn a_rebuilt_writer_yields_to_a_forced_one_even_if_it_has_taken_writes() {
    for has_written in [false, true] {
        let (mut world, _) = connected(Some("a"));
        world.rebuild(0, 4);
        assert!(appoint(&mut world, 1, 1, true));
        let id = world.add_side(0, 1, Some("a"));
        if has_written {
            world.write(0);
            world.act(0);
        }
        assert_eq!(is_refused(&mut world, 0, id), has_written);
        assert_eq!(open_clusters(&world), [1].into());
    }
}

#[test]
fn a_side_that_is_added_again_reconnects_unless_that_could_harm_the_other() {
    let idle: fn(&mut World, usize) = |_, _| {};
    let write: fn(&mut World, usize) = World::write;
    let flush: fn(&mut World, usize) = World::flush;
    // The writer, the sides that are removed, what a and b do meanwhile, and whether they reconnect.
    let cases: [(_, &[usize], _, _); 14] = [
        (Some("a"), &[1], [write, idle], true),
        (Some("a"), &[1], [flush, idle], true),
        (Some("a"), &[1], [idle, write], false),
        (Some("a"), &[1], [idle, flush], false),
        (Some("a"), &[0], [write, idle], true),
        (Some("a"), &[0], [flush, idle], false),
        (Some("a"), &[0, 1], [write, idle], true),
        (Some("a"), &[0, 1], [idle, write], false),
        (Some("a"), &[0, 1], [idle, flush], false),
        (None, &[1], [write, idle], true),
        (None, &[1], [flush, idle], false),
        (None, &[1], [write, write], false),
        (None, &[0, 1], [idle, idle], true),
        (None, &[0, 1], [idle, write], false),
    ];
    for (case, (writer, removed, acts, reconnects)) in cases.into_iter().enumerate() {
        let (mut world, mut ids) = connected(writer);
        for at in removed {
            remove(&mut world, *at, ids[*at]);
        }
        world.settle();
        for (at, act) in acts.into_iter().enumerate() {
            act(&mut world, at);
        }
        for at in removed {
            ids[*at] = world.add_side(*at, 1 - at, writer);
        }
        assert_eq!(is_refused(&mut world, 1, ids[1]), !reconnects, "{case}");
    }
}

#[test]
fn a_cluster_that_is_restored_from_a_backup_reconnects_unless_it_has_taken_writes() {
    for has_written in [false, true] {
        let (mut world, _) = connected(Some("a"));
        let backup = world.instances[0].data.clone();
        world.write(0);
        world.settle();
        world.rebuild(0, 4);
        world.instances[0].data = backup;
        if has_written {
            world.write(0);
        }
        let id = world.add_side(0, 1, Some("a"));
        assert_eq!(is_refused(&mut world, 0, id), has_written);
    }
}

#[test]
fn a_merge_never_repeats_a_flush_in_the_other_cluster() {
    for removed in [&[1][..], &[0, 1]] {
        for flushed in [0, 1] {
            let (mut world, ids) = connected(None);
            for at in removed {
                remove(&mut world, *at, ids[*at]);
            }
            world.settle();
            world.flush(flushed);
            world.write(1 - flushed);
            let before = world.instances[1 - flushed].data.clone();
            let ids = world.duplicate((0, 0), (1, 0), true);
            assert_eq!(outcome(&mut world, flushed, ids[flushed]).0, Phase::Prepare);
            let (catalog, facts) = (&world.instances[flushed].catalog, world.facts(flushed));
            let refusal = catalog.check_merge(&catalog.definitions[&ids[flushed]], &facts);
            assert!(refusal.unwrap_err().contains("was emptied here"));
            assert_eq!(world.instances[1 - flushed].data, before);
        }
    }
}

#[test]
fn only_a_related_backup_is_restored_into_a_database_that_is_duplicated_with_data() {
    let mut other = World::new(&[&[7], &[8], &[9]]);
    other.write(2);
    let unrelated = &other.instances[2].data;
    let stranger = |world: &World, at: usize, saved: &Frontier| {
        let catalog = &world.instances[at].catalog;
        catalog
            .stranger_to(StoredDatabase(0), saved)
            .map(str::to_owned)
    };
    let mut world = World::new(&[&[1], &[2]]);
    world.duplicate((0, 0), (1, 0), false);
    world.settle();
    assert_eq!(
        stranger(&world, 0, unrelated),
        None,
        "it fills an empty pair"
    );

    world.write(0);
    world.settle();
    let backup = world.instances[0].data.clone();
    world.rebuild(0, 4);
    world.add_side(0, 1, None);
    world.pass_catalog(1, 0);
    assert_eq!(stranger(&world, 0, &backup), None);
    assert_eq!(stranger(&world, 0, unrelated).as_deref(), Some("b"));
}

#[test]
fn a_restored_database_is_not_connected_with_another_database_of_its_original() {
    let mut world = World::new(&[&[1], &[2]]);
    world.write(0);
    world.instances[1].data = world.instances[0].data.clone();
    world.duplicate((0, 0), (1, 0), false);
    world.settle();
    // The world has only one database, so the numbers are changed afterwards.
    let mut catalog = world.instances[1].catalog.clone();
    let mut own = catalog.definitions.values().next().unwrap().clone();
    let mut mirror = catalog.mirror("b", &own.terms).unwrap().definition.clone();
    assert_eq!(catalog.check_numbers(&own, &mirror), Ok(()));
    catalog.summaries.clear();
    (own.terms.target, mirror.terms.database) = (StoredDatabase(3), StoredDatabase(3));
    let refusal = catalog.check_numbers(&own, &mirror).unwrap_err();
    assert!(refusal.contains("backup of another database"), "{refusal}");
    mirror.start = Frontier::default();
    assert_eq!(catalog.check_numbers(&own, &mirror), Ok(()));
}
