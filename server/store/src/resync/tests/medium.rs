//! Collections that are stored as pages, but travel whole.

use fastrand::Rng;
use tandem_merge::Kind;

use super::differences::{finish, noise};
use super::world::{
    Link, Resync, Site, assert_no_page_is_lost_or_leaked, checkpoint, listed_pages, unload_all,
};
use super::{oracle, seeds};
use crate::hash::hash_key;
use crate::lsn::Lsn;
use crate::resync::Mode;
use crate::resync::image::{Buffers, Image};

const LARGE_BYTES: usize = 64 << 10;
const HASHES: usize = 40;
const FIELDS: u8 = 100;

fn site(server_id: u32, seed: u64) -> Site {
    Site::with_large_bytes(server_id, seed, LARGE_BYTES)
}

fn put(site: &mut Site, key: &[u8], field: u8) {
    let value = noise(&mut site.random);
    site.command(|draft| assert!(draft.put(key, Kind::Hash, &[field], &value)));
}

fn master_with_hashes(count: usize) -> Site {
    let mut master = site(1, 0).write_as_master();
    for number in 0..count {
        for field in 0..FIELDS {
            put(
                &mut master,
                super::world::name(number as u64).as_bytes(),
                field,
            );
        }
    }
    checkpoint(&master.database);
    assert!(listed_pages(&master.database).len() > 10 * count);
    master
}

#[test]
fn only_the_collections_that_differ_are_sent_wherever_they_are() {
    let mut master = master_with_hashes(HASHES);
    let data_bytes = master.database.cells.tree().disk_bytes() as usize;
    let copy = site(2, 0);
    Link::new(&master.database, Lsn::ZERO).apply(&copy.database, u64::MAX);
    checkpoint(&copy.database);
    for (cold, mode) in [
        (&copy.database, Mode::Merge),
        (&master.database.clone(), Mode::Replace),
    ] {
        unload_all(cold);
        put(&mut master, b"key-1", 0);
        let cost = finish(&master, &copy, mode);
        assert!(
            cost.sent_bytes < data_bytes / 2,
            "{} of {data_bytes}",
            cost.sent_bytes
        );
        assert!(
            cost.written_bytes < data_bytes / 4,
            "{} of {data_bytes}",
            cost.written_bytes
        );
    }
}

#[test]
fn a_collection_that_loses_a_page_during_the_scan_is_left_for_later() {
    let mut master = master_with_hashes(1);
    let hash = hash_key(b"key-0");
    let is_whole = |image: Image| {
        let mut states = Vec::new();
        let visited = image.visit(|_, _, state| {
            states.push(state.is_some());
            Ok(true)
        });
        visited.unwrap();
        states == [true]
    };
    unload_all(&master.database);
    let take = || Image::take(&master.database, hash, hash, 1 << 20, Buffers::default()).unwrap();
    let [early, late] = [take(), take()];
    assert!(is_whole(early));
    put(&mut master, b"key-0", 0);
    checkpoint(&master.database);
    assert!(!is_whole(late));
    assert_eq!(master.database.damage(), None);
}

#[test]
fn a_merge_during_changes_and_checkpoints_equals_merging_the_logs() {
    for seed in seeds() {
        let mut random = Rng::with_seed(seed);
        let mut a = site(1, seed).write_as_master();
        // Here some of the same collections are large.
        let mut b = Site::with_large_bytes(2, seed, 8 << 10).write_as_master();
        for one in [&mut a, &mut b] {
            (0..600).for_each(|_| one.act());
            checkpoint(&one.database);
        }
        unload_all(&a.database);
        let mut resync = Resync::begin(&a, &b, Mode::Merge);
        while resync.scan(&b, 1 + random.usize(..20_000)) {
            if random.u8(..20) == 0 {
                a.act_often(20);
                b.act_often(20);
            }
        }
        while !resync.is_ready() {
            resync.records(&b, 100);
        }
        let Resync {
            receiver, mut link, ..
        } = resync;
        receiver.switch().unwrap();
        link.apply(&b.database, u64::MAX);
        assert_eq!(b.digest(), oracle([&a, &b]).digest(), "seed {seed}");
        checkpoint(&b.database);
        assert_no_page_is_lost_or_leaked(&b.database);
    }
}

/// Returns a master and a copy of it with pages, which lacks a change to every other hash and the removal of one.
fn diverged() -> (Site, Site) {
    let mut master = master_with_hashes(HASHES);
    let copy = site(2, 0);
    Link::new(&master.database, Lsn::ZERO).apply(&copy.database, u64::MAX);
    checkpoint(&copy.database);
    unload_all(&copy.database);
    for number in (0..HASHES).step_by(2) {
        put(&mut master, super::world::name(number as u64).as_bytes(), 0);
    }
    master.command(|draft| assert!(draft.delete(b"key-1")));
    (master, copy)
}

#[test]
fn an_interrupted_replacement_neither_loses_nor_leaks_a_page() {
    let (master, copy) = diverged();
    for chunks in [10, 25, 40] {
        let mut resync = Resync::begin(&master, &copy, Mode::Replace);
        (0..chunks).for_each(|_| assert!(resync.scan(&copy, 1 << 20)));
    }
    finish(&master, &copy, Mode::Replace);
    unload_all(&copy.database);
    assert_eq!(copy.digest(), master.digest());
}

#[test]
fn a_replacement_that_finds_a_damaged_page_late_begins_again() {
    let (master, copy) = diverged();
    let tables = copy
        .database
        .cells
        .tree()
        .directory()
        .unwrap()
        .join("tables");
    let files = std::fs::read_dir(tables)
        .unwrap()
        .map(|it| it.unwrap().path());
    let number = |path: &std::path::PathBuf| path.file_name()?.to_str()?.parse::<u64>().ok();
    let last = files.max_by_key(number).unwrap();
    let mut bytes = std::fs::read(&last).unwrap();
    bytes[100] ^= 1;
    std::fs::write(last, bytes).unwrap();

    let mut resync = Resync::begin(&master, &copy, Mode::Replace);
    let mut steps = std::iter::repeat_with(|| resync.try_scan(&copy, 1 << 20));
    let end = steps.find(|step| !matches!(step, Ok(true)));
    let failure = end.unwrap().unwrap_err().to_string();
    assert!(failure.contains("cannot be reused"), "{failure}");
    drop(resync);
    finish(&master, &copy, Mode::Replace);
    assert_eq!(copy.database.damage(), None);
}
