//! The bytes that a full resync sends and writes if the receiver has most of the objects.

use crate::lsn::Lsn;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use fastrand::Rng;
use tandem_merge::{Kind, NEVER, Side};

use super::world::{
    Link, Resync, Site, assert_no_page_is_lost_or_leaked, checkpoint, copy_of, open, unload_all,
};
use crate::resync::Mode;

const KEYS: usize = 10_000;
const VALUE_BYTES: usize = 200;
const DATA_BYTES: usize = KEYS * VALUE_BYTES;
const CHUNK_BYTES: usize = 1 << 16;

pub(super) fn noise(random: &mut Rng) -> [u8; VALUE_BYTES] {
    let mut value = [0; VALUE_BYTES];
    random.fill(&mut value);
    value
}

fn master_with_strings() -> Site {
    let mut site = Site::new(1, 0).write_as_master();
    let mut random = Rng::with_seed(1);
    for batch in 0..KEYS / 100 {
        site.command(|draft| {
            for key in 0..100 {
                draft.set(
                    format!("{batch}:{key}").as_bytes(),
                    &noise(&mut random),
                    NEVER,
                );
            }
        });
    }
    site
}

fn master_with_large_collections() -> Site {
    let mut site = Site::new(1, 0).write_as_master();
    let mut random = Rng::with_seed(1);
    for field in 0..KEYS / 2 {
        site.command(|draft| {
            draft.put(
                b"hash",
                Kind::Hash,
                &field.to_be_bytes(),
                &noise(&mut random),
            );
            draft.push(b"list", Side::Right, &noise(&mut random));
        });
    }
    site
}

/// Returns a copy on disk that numbers the origins differently.
pub(super) fn copy(source: &Site) -> Site {
    let mut site = Site::new(2, 0).write_as_master();
    site.command(|draft| draft.set(b"key-1", b"gone", NEVER));
    site.command(|draft| {
        draft.delete(b"key-1");
    });
    site.database.end_origin();
    Link::new(&source.database, Lsn::ZERO).apply(&site.database, u64::MAX);
    checkpoint(&site.database);
    unload_all(&site.database);
    site
}

/// Returns the size of a tree's tables that no other tree has.
fn unshared_bytes(tree: &Path) -> usize {
    let tables = std::fs::read_dir(tree.join("tables")).unwrap();
    let files = tables.map(|it| it.unwrap().metadata().unwrap());
    files
        .filter(|it| it.nlink() == 1)
        .map(|it| it.len() as usize)
        .sum()
}

pub(super) struct Cost {
    pub(super) sent_bytes: usize,
    pub(super) written_bytes: usize,
}

pub(super) fn finish(source: &Site, receiver: &Site, mode: Mode) -> Cost {
    let mut resync = Resync::scanned(source, receiver, mode);
    let cost = Cost {
        sent_bytes: resync.sent_bytes,
        written_bytes: unshared_bytes(resync.receiver.tree().directory().unwrap()),
    };
    resync.receiver.switch().unwrap();
    assert_eq!(receiver.digest(), source.digest());
    assert_eq!(receiver.database.cells.keys(), source.database.cells.keys());
    assert_eq!(receiver.database.remnant_bytes(), 0);
    assert_no_page_is_lost_or_leaked(&receiver.database);
    cost
}

/// Begins a resync, and transfers at least this many bytes.
fn transfer(source: &Site, receiver: &Site, bytes: usize) -> Resync {
    let mut resync = Resync::begin(source, receiver, Mode::Replace);
    while resync.sent_bytes < bytes && resync.scan(receiver, CHUNK_BYTES) {}
    resync.receiver.settle();
    resync
}

pub(super) fn crash(site: &mut Site) {
    let directory = copy_of(site.directory.path());
    site.database = open(directory.path());
    site.directory = directory;
}

#[test]
#[ignore = "long"]
fn one_difference_in_a_thousand_keys_costs_under_two_percent() {
    for mode in [Mode::Merge, Mode::Replace] {
        let mut source = master_with_strings();
        let mut receiver = copy(&source);
        source.command(|draft| {
            for key in 0..KEYS / 2_000 {
                draft.set(format!("1:{key}").as_bytes(), b"changed", NEVER);
                draft.delete(format!("2:{key}").as_bytes());
            }
        });
        let cost = finish(&source, &receiver, mode);
        assert!(
            cost.sent_bytes < DATA_BYTES / 50,
            "{mode:?}: {}",
            cost.sent_bytes
        );
        assert!(
            cost.written_bytes < DATA_BYTES / 100,
            "{mode:?}: {}",
            cost.written_bytes
        );
        crash(&mut receiver);
        assert_eq!(receiver.digest(), source.digest());
    }
}

#[test]
#[ignore = "long"]
fn only_the_changed_part_of_a_large_collection_is_sent() {
    let mut source = master_with_large_collections();
    let receiver = copy(&source);
    source.command(|draft| {
        draft.put(b"hash", Kind::Hash, b"new", b"field");
    });
    let sent_bytes = finish(&source, &receiver, Mode::Merge).sent_bytes;
    assert!(sent_bytes < 2 * CHUNK_BYTES, "{sent_bytes}");
}

#[test]
fn shared_rows_without_their_pages_do_not_count_as_damage() {
    let mut source = master_with_strings();
    source.command(|draft| {
        for field in 0..2_000u32 {
            draft.put(b"hash", Kind::Hash, &field.to_be_bytes(), b"value");
        }
    });
    let receiver = copy(&source);
    drop(transfer(&source, &receiver, 0));
    let remnant = receiver.database.remnant().unwrap();
    remnant.drop_pages().unwrap();
    finish(&source, &receiver, Mode::Replace);
    assert_eq!(remnant.damage(), None);
}

#[test]
#[ignore = "long"]
fn ten_interruptions_add_little_to_a_first_copy() {
    for source in [master_with_strings(), master_with_large_collections()] {
        let whole_bytes = finish(&source, &Site::new(2, 0), Mode::Replace).sent_bytes;
        let receiver = Site::new(2, 0);
        let mut sent_bytes = 0;
        for _ in 0..5 {
            sent_bytes += transfer(&source, &receiver, whole_bytes / 6).sent_bytes;
            // This one ends before it has reached the end of the last.
            sent_bytes += transfer(&source, &receiver, 1).sent_bytes;
            assert_eq!(receiver.database.cells.keys(), 0);
        }
        sent_bytes += finish(&source, &receiver, Mode::Replace).sent_bytes;
        assert!(
            sent_bytes < whole_bytes * 11 / 10,
            "{sent_bytes} for {whole_bytes}"
        );
    }
}

#[test]
fn a_remnant_survives_a_crash_and_brings_no_deleted_key_back() {
    let mut source = master_with_strings();
    let mut receiver = Site::new(2, 0);
    let unfinished = transfer(&source, &receiver, DATA_BYTES);
    crash(&mut receiver);
    drop(unfinished);
    source.command(|draft| {
        for key in 0..20 {
            draft.delete(format!("1:{key}").as_bytes());
        }
    });
    let sent_bytes = finish(&source, &receiver, Mode::Replace).sent_bytes;
    assert!(sent_bytes < DATA_BYTES / 4, "{sent_bytes}");
}

#[test]
fn damage_that_nobody_has_noticed_is_fetched_and_not_shared() {
    let source = master_with_strings();
    let receiver = copy(&source);
    super::refill::flip(receiver.database.cells.tree().directory().unwrap());
    let cost = finish(&source, &receiver, Mode::Replace);
    assert!(cost.sent_bytes < DATA_BYTES / 20, "{}", cost.sent_bytes);
    assert!(
        cost.written_bytes < DATA_BYTES / 10,
        "{}",
        cost.written_bytes
    );
    assert_eq!(receiver.database.damage(), None);
}

#[test]
fn a_remnant_goes_after_hours_or_with_its_database() {
    let source = master_with_strings();
    let receiver = Site::new(2, 0);
    let database = &receiver.database;
    drop(transfer(&source, &receiver, CHUNK_BYTES));
    database.review_remnant(Instant::now() + Duration::from_hours(1));
    assert!(database.remnant_bytes() > 0);
    database.review_remnant(Instant::now() + Duration::from_hours(7));
    assert_eq!(database.remnant_bytes(), 0);

    drop(transfer(&source, &receiver, CHUNK_BYTES));
    let directory = receiver
        .directory
        .path()
        .join(database.remnant().unwrap().name());
    database.discard().unwrap();
    assert!(!directory.exists());
}

#[test]
fn a_state_that_cannot_fit_is_refused_at_the_start() {
    let receiver = Site::new(2, 0);
    let refused = crate::resync::room::new_tree(&receiver.database, 1 << 60);
    let text = refused.unwrap_err().to_string();
    assert!(text.contains(&(1u64 << 60).to_string()), "{text}");
}

#[test]
fn an_attempt_that_runs_out_of_room_leaves_no_files() {
    let source = master_with_strings();
    let receiver = Site::new(2, 0);
    drop(transfer(&source, &receiver, CHUNK_BYTES));
    let mut resync = transfer(&source, &receiver, CHUNK_BYTES);
    let tree = resync.receiver.tree();
    let directory = tree.directory().unwrap().to_owned();
    crate::resync::room::check_growth(&receiver.database, &tree, 1 << 60).unwrap_err();
    drop((resync, tree));
    assert_eq!(receiver.database.remnant_bytes(), 0);
    assert!(!directory.exists());
}
