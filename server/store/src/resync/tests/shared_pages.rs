//! Large collections whose pages the new tree shares with the old one.

use fastrand::Rng;
use tandem_merge::{Kind, NEVER, Side};

use super::differences::{copy, crash, finish, noise};
use super::refill::flip;
use super::world::{Resync, Site, assert_no_page_is_lost_or_leaked, listed_pages};
use crate::resync::Mode;

const HASH: &[u8] = b"key-2";
const SET: &[u8] = b"key-3";
const SORTED_SET: &[u8] = b"key-4";
const LIST: &[u8] = b"key-5";
/// Enough for several parts.
const ELEMENTS: usize = 700;
const COLLECTION_BYTES: usize = ELEMENTS * 200;

fn master() -> Site {
    let mut site = Site::new(1, 0).write_as_master();
    let mut random = Rng::with_seed(1);
    for number in 0..ELEMENTS {
        let value = noise(&mut random);
        let score = random.f64().to_le_bytes();
        site.command(|draft| {
            draft.put(HASH, Kind::Hash, &number.to_be_bytes(), &value);
            draft.put(SET, Kind::Set, &value, &[]);
            draft.put(SORTED_SET, Kind::Zset, &value, &score);
            draft.push(LIST, Side::Right, &value);
        });
    }
    site
}

#[test]
fn unchanged_collections_are_neither_sent_nor_written() {
    let source = master();
    for mode in [Mode::Merge, Mode::Replace] {
        let mut receiver = copy(&source);
        let pages = listed_pages(&receiver.database);
        let cost = finish(&source, &receiver, mode);
        assert!(cost.sent_bytes < COLLECTION_BYTES / 2, "{mode:?}");
        assert!(cost.written_bytes < COLLECTION_BYTES / 2, "{mode:?}");
        assert_eq!(listed_pages(&receiver.database), pages, "{mode:?}");
        crash(&mut receiver);
        assert_eq!(receiver.digest(), source.digest());
    }
}

#[test]
fn changed_replaced_and_deleted_collections_leave_no_page_behind() {
    // The longer string is too large to wait in memory.
    for (mode, string_bytes) in [
        (Mode::Merge, 10),
        (Mode::Replace, 10),
        (Mode::Replace, 5_000),
    ] {
        let mut source = master();
        let mut receiver = copy(&source);
        source.command(|draft| {
            draft.set_at(LIST, ELEMENTS - 2, b"changed");
            draft.set(SET, &vec![b'x'; string_bytes], NEVER);
            draft.delete(SORTED_SET);
        });
        finish(&source, &receiver, mode);
        crash(&mut receiver);
        assert_eq!(receiver.digest(), source.digest());
    }
}

#[test]
fn a_kept_collection_that_is_deleted_before_the_switch_does_not_return() {
    let mut source = master();
    let mut receiver = copy(&source);
    let mut resync = Resync::scanned(&source, &receiver, Mode::Replace);
    source.command(|draft| {
        for key in [HASH, SET, SORTED_SET, LIST] {
            draft.delete(key);
        }
    });
    resync.records(&receiver, u64::MAX);
    resync.receiver.switch().unwrap();
    crash(&mut receiver);
    assert_eq!(receiver.digest(), source.digest());
    assert_no_page_is_lost_or_leaked(&receiver.database);
}

#[test]
fn an_interrupted_attempt_passes_its_pages_on() {
    let source = master();
    let mut receiver = copy(&source);
    let pages = listed_pages(&receiver.database);
    let mut resync = Resync::begin(&source, &receiver, Mode::Replace);
    while resync.receiver.chunk_bytes() < COLLECTION_BYTES as u64 * 3 / 2 {
        assert!(resync.scan(&receiver, 1 << 16));
    }
    drop(resync);
    crash(&mut receiver);
    finish(&source, &receiver, Mode::Replace);
    assert_eq!(listed_pages(&receiver.database), pages);
}

#[test]
fn a_damaged_page_is_not_shared() {
    let source = master();
    let receiver = copy(&source);
    flip(receiver.database.cells.tree().directory().unwrap());
    finish(&source, &receiver, Mode::Replace);
    assert_eq!(receiver.database.damage(), None);
}

#[test]
fn the_pages_of_deleted_collections_are_removed_in_several_runs() {
    let mut source = master();
    // The new tree shares no table with one that is far larger than the source.
    let mut random = Rng::with_seed(2);
    for number in 0..2 * ELEMENTS {
        source.command(|draft| draft.set(&number.to_be_bytes(), &noise(&mut random), NEVER));
    }
    let receiver = copy(&source);
    let keys = [HASH, SET, SORTED_SET, LIST];
    source.command(|draft| {
        for key in keys {
            draft.delete(key);
        }
    });
    let mut resync = Resync::scanned(&source, &receiver, Mode::Replace);
    let written_runs = resync.receiver.tree().version();
    assert!(written_runs >= keys.len() as u64, "{written_runs}");
    resync.receiver.switch().unwrap();
    assert_eq!(receiver.digest(), source.digest());
    assert_no_page_is_lost_or_leaked(&receiver.database);
}

#[test]
#[ignore = "long"]
fn collections_whose_names_take_too_much_memory_are_written_again() {
    let mut source = Site::new(1, 0).write_as_master();
    for key in 0..40u8 {
        source.command(|draft| {
            for field in 0..130u8 {
                draft.put(&[key], Kind::Hash, &[field], &[field; 16]);
            }
        });
    }
    let receiver = copy(&source);
    let mut resync = Resync::begin(&source, &receiver, Mode::Refill);
    assert!(resync.receiver.tree().has_pages());
    while resync.receiver.tree().has_pages() {
        assert!(resync.scan(&receiver, 1 << 16), "the pages were kept");
        resync.receiver.settle();
    }
    while resync.scan(&receiver, 1 << 16) {}
    resync.receiver.switch().unwrap();
    assert_eq!(receiver.digest(), source.digest());
    assert_no_page_is_lost_or_leaked(&receiver.database);
}
