//! Repairs that meet a failed write, a crash or a purge of the log.

use std::fs;
use std::sync::Arc;

use super::{
    KEYS, assert_survives_a_crash, damage, pair, purge, purged_sites, recovered, repair,
    restart_with_damage, save_in_new_segment, send, set, step,
};
use crate::repair::{RepairError, RepairStep};
use crate::resync::tests::world::{Site, digest};

/// Lets each step fail just before it commits, and completes the repair both after a crash there and without one.
fn repair_with_faults(site: &Site, source: &Site, expected: (u128, u64)) {
    let tree = site.database.cells.tree();
    // A directory is in the way of the file that makes a list of tables current.
    let obstacle = tree.directory().unwrap().join("current.new");
    let mut faults = 0;
    while site.database.damage().is_some() {
        fs::create_dir(&obstacle).unwrap();
        let has_failed = step(&site.database, source).is_err();
        fs::remove_dir(&obstacle).unwrap();

        let (_directory, restarted) = recovered(site);
        repair(&restarted, source).unwrap();
        assert_eq!(digest(&restarted), expected);
        assert_eq!(restarted.cells.keys(), KEYS as i64);
        if has_failed {
            faults += 1;
            step(&site.database, source).unwrap();
        }
    }
    assert!(faults >= 3, "two copies and a filling have failed");
    assert_survives_a_crash(site, expected, KEYS);
}

#[test]
fn a_repair_survives_a_failed_write_and_a_crash_in_each_step() {
    let (source, site) = pair();
    damage(&site.database, |bytes| bytes[10_000] ^= 1);
    repair_with_faults(&site, &source, source.digest());
}

#[test]
fn a_repair_that_the_replay_needs_survives_a_failed_write_and_a_crash_in_each_step() {
    let [source, mut site] = purged_sites::<2>();
    set(&mut site, 0..KEYS);
    let expected = site.digest();
    restart_with_damage(&mut site, 10_000);
    repair_with_faults(&site, &source, expected);
}

#[test]
fn a_source_whose_log_is_purged_during_a_copy_refuses_it() {
    let (mut source, site) = pair();
    set(&mut source, 0..KEYS);
    save_in_new_segment(&source);
    damage(&site.database, |bytes| bytes[1_000] ^= 1);
    let database = Arc::clone(&source.database);
    *source.images.after_open.lock() = Some(Box::new(move || purge(&database)));
    let refused = repair(&site.database, &source);
    assert!(
        matches!(refused, Err(RepairError::LogPurged)),
        "{refused:?}"
    );
}

#[test]
fn a_receiver_whose_log_is_purged_during_a_copy_waits_for_a_newer_one() {
    let (source, mut site) = pair();
    set(&mut site, 0..KEYS);
    save_in_new_segment(&site);
    let expected = site.digest();
    damage(&site.database, |bytes| bytes[1_000] ^= 1);
    let RepairStep::Needs(lost) = site.database.repair_step().unwrap() else {
        panic!("the first block is lost");
    };
    let outdated = source.database.copy_range(lost.request()).unwrap();
    send(&site, &source);
    purge(&site.database);
    let refused = site.database.restore_range(&lost, &outdated);
    assert!(
        matches!(refused, Err(RepairError::LogPurged)),
        "{refused:?}"
    );
    drop(lost);
    repair(&site.database, &source).unwrap();
    assert_survives_a_crash(&site, expected, KEYS);
}
