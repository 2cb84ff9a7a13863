//! Repairs of databases whose recovery has left out records.

use std::fs;

use super::{
    KEYS, assert_survives_a_crash, is_intact, name, purged_sites, repair, restart_with_damage,
    save, send, set, step,
};
use crate::manifest::Manifest;
use crate::repair::RepairError;
use crate::resync::Mode;
use crate::resync::tests::world::{Resync, Site};

#[test]
#[ignore = "long"]
fn instances_whose_replays_all_need_a_bad_block_repair_each_other() {
    let mut sites = purged_sites::<3>();
    set(&mut sites[0], 0..KEYS + 30);
    sites[0].command(|draft| {
        for key in 0..100 {
            draft.delete(name(key).as_bytes());
        }
    });
    send(&sites[0], &sites[1]);
    send(&sites[0], &sites[2]);
    let expected = sites[0].digest();
    for (site, at) in sites.iter_mut().zip([1_000, 15_000, 15_000]) {
        restart_with_damage(site, at);
    }
    for (site, source) in sites.iter().zip([1, 0, 0]) {
        repair(&site.database, &sites[source]).unwrap();
    }
    for site in &sites {
        assert_survives_a_crash(site, expected, KEYS + 30 - 100);
        save(site);
        assert_survives_a_crash(site, expected, KEYS + 30 - 100);
    }
}

#[test]
fn restored_rows_are_not_shown_before_the_replay() {
    let [source, mut site] = purged_sites::<2>();
    set(&mut site, 0..KEYS);
    let expected = site.digest();
    restart_with_damage(&mut site, 10_000);
    let database = &site.database;
    while !is_intact(database) {
        step(database, &source).unwrap();
    }
    assert!(database.damage().is_some());
    assert!(database.digest(0).is_err());
    assert!(database.checkpoint().is_err());
    assert!((0..KEYS).all(|key| database.lock_one(name(key).as_bytes(), 0).is_err()));
    repair(database, &source).unwrap();
    assert_survives_a_crash(&site, expected, KEYS);
}

#[test]
fn the_master_with_the_later_checkpoint_heals_first_and_refills_the_other() {
    let [mut earlier, mut later] = purged_sites::<2>();
    set(&mut later, 0..KEYS);
    save(&later);
    set(&mut later, 0..KEYS);
    send(&later, &earlier);
    let expected = later.digest();
    restart_with_damage(&mut earlier, 1_000);
    restart_with_damage(&mut later, 15_000);

    let refused = repair(&earlier.database, &later);
    assert!(
        matches!(refused, Err(RepairError::UnknownKey)),
        "{refused:?}"
    );
    repair(&later.database, &earlier).unwrap();
    let refill = Resync::scanned(&later, &earlier, Mode::Merge);
    refill.receiver.switch().unwrap();
    for site in [&earlier, &later] {
        assert_eq!(site.digest(), expected);
        assert_eq!(site.database.cells.keys(), KEYS as i64);
    }
}

/// Leaves a tree that is ahead of its manifest, as after writes during a checkpoint.
fn save_without_manifest(site: &Site) {
    let path = Manifest::path(site.directory.path());
    let former = fs::read(&path).unwrap();
    save(site);
    fs::write(path, former).unwrap();
}

#[test]
fn keys_that_were_overwritten_during_the_checkpoint_are_restored() {
    let [source, mut site] = purged_sites::<2>();
    set(&mut site, 0..KEYS);
    let expected = site.digest();
    save_without_manifest(&site);
    restart_with_damage(&mut site, 1_000);
    repair(&site.database, &source).unwrap();
    save(&site);
    assert_survives_a_crash(&site, expected, KEYS);
}

#[test]
fn keys_that_were_created_during_the_checkpoint_are_not_counted_twice() {
    let [source, mut site] = purged_sites::<2>();
    set(&mut site, KEYS..2 * KEYS);
    save_without_manifest(&site);
    restart_with_damage(&mut site, 1_000);
    let refused = repair(&site.database, &source);
    assert!(
        matches!(refused, Err(RepairError::UnknownKey)),
        "{refused:?}"
    );
}
