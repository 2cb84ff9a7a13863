//! Full resyncs between databases that keep writing, compared with a database that applied every record.

mod differences;
pub(crate) mod index;
mod large;
mod medium;
mod overruled;
mod refill;
mod repeated;
mod resumed;
mod shared_pages;
mod spool;
pub(crate) mod world;

use super::{Mode, Source};
use crate::error::{ResyncError, StoreError};
use crate::log::LogReader;
use crate::lsn::Lsn;
use fastrand::Rng;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Barrier};
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Kind, NEVER, Number};
use world::{Link, Resync, Site, checkpoint, digest, open, vector};

/// Returns the seeds of a test. Even and odd ones take different paths.
fn seeds() -> std::ops::RangeInclusive<u64> {
    1..=tandem_support::tier::size(2, 12)
}

/// Applies both logs to a third database.
fn oracle(sites: [&Site; 2]) -> Site {
    let all = Site::new(9, 0);
    for site in sites {
        Link::new(&site.database, Lsn::ZERO).apply(&all.database, u64::MAX);
    }
    all
}

/// Returns two masters that wrote concurrently and received only some of each other's records.
fn diverged(seed: u64) -> (Site, Site) {
    let mut a = Site::new(1, seed).write_as_master();
    let mut b = Site::new(2, seed).write_as_master();
    let mut to_b = Link::new(&a.database, Lsn::ZERO);
    let mut to_a = Link::new(&b.database, Lsn::ZERO);
    for _ in 0..20 {
        a.act_often(10);
        b.act_often(10);
        let (some, more) = (a.random.u64(..8), b.random.u64(..8));
        to_b.apply(&b.database, some);
        to_a.apply(&a.database, more);
    }
    a.act_often(60);
    b.act_often(60);
    (a.keys, b.keys) = (15, 15);
    (a, b)
}

#[test]
fn merging_a_state_while_both_write_equals_merging_the_logs() {
    assert_equals_merging_the_logs(Mode::Merge);
}

#[test]
#[ignore = "long"]
fn a_refill_while_both_write_equals_merging_the_logs() {
    assert_equals_merging_the_logs(Mode::Refill);
}

fn assert_equals_merging_the_logs(mode: Mode) {
    for seed in seeds() {
        let (mut a, mut b) = diverged(seed);
        let mut random = Rng::with_seed(seed);
        // The link in the other direction keeps streaming.
        let mut to_a = Link::new(&b.database, Lsn::ZERO);
        if seed % 2 == 0 {
            // This leaves a remnant, which both sides then outdate.
            drop(Resync::scanned(&a, &b, mode));
            a.act_often(30);
            b.act_often(30);
        }
        let mut resync = Resync::begin(&a, &b, mode);
        while resync.scan(&b, 1 + random.u64(..2_000) as usize) {
            if random.u64(..100) == 0 {
                a.act_often(6);
                b.act_often(6);
                to_a.apply(&a.database, random.u64(..6));
            }
        }
        while !resync.is_ready() || random.u64(..4) > 0 {
            a.act_often(3);
            b.act_often(3);
            resync.records(&b, random.u64(..30));
            to_a.apply(&a.database, random.u64(..6));
        }
        let Resync {
            receiver, mut link, ..
        } = resync;
        receiver.switch().expect("switches");
        assert!(!b.database.is_resyncing());
        for _ in 0..5 {
            a.act_often(10);
            b.act_often(10);
            link.apply(&b.database, 10);
            to_a.apply(&a.database, 10);
        }
        link.apply(&b.database, u64::MAX);
        to_a.apply(&a.database, u64::MAX);
        link.apply(&b.database, u64::MAX);
        assert_eq!(a.vector(), b.vector(), "seed {seed}");
        assert_eq!(a.digest(), b.digest(), "seed {seed}");
        assert_eq!(a.digest(), oracle([&a, &b]).digest(), "seed {seed}");
        assert_keys_counted(&b, seed);
        assert_survives_restart(b, seed);
    }
}

/// Asserts that `DBSIZE` equals the number of objects with content.
fn assert_keys_counted(site: &Site, seed: u64) {
    let mut counted = 0;
    let visited = site.database.cells.visit_all(|_, object| {
        counted += i64::from(object.has_content());
        true
    });
    visited.expect("visits");
    assert_eq!(site.database.cells.keys(), counted, "seed {seed}");
}

fn assert_survives_restart(site: Site, seed: u64) {
    let (before, vv) = (site.digest(), site.vector());
    let checkpointed = seed.is_multiple_of(2);
    if checkpointed {
        checkpoint(&site.database);
    }
    site.database.flush_all().expect("flushes");
    let Site {
        directory,
        database,
        ..
    } = site;
    drop(database);
    let again = open(directory.path());
    assert_eq!(digest(&again), before, "seed {seed}");
    assert_eq!(vector(&again), vv, "seed {seed}");
    // A flush in the replayed log has made a tree of its own, which the next manifest names.
    checkpoint(&again);
    let trees = std::fs::read_dir(directory.path()).expect("lists");
    let trees = trees.filter(|entry| {
        let name = entry.as_ref().expect("an entry").file_name();
        name.to_string_lossy().starts_with("tree-")
    });
    assert_eq!(trees.count(), 1, "one tree is left, seed {seed}");
}

#[test]
#[ignore = "long"]
fn replacing_discards_the_old_state_for_that_of_the_source() {
    for seed in seeds() {
        let (mut a, mut b) = diverged(seed);
        let mut random = Rng::with_seed(seed);
        b.database.end_origin();
        let mut resync = Resync::begin(&a, &b, Mode::Replace);
        while resync.scan(&b, 1 + random.u64(..2_000) as usize) {
            if random.u64(..100) == 0 {
                a.act_often(6);
            }
        }
        while !resync.is_ready() {
            a.act_often(3);
            resync.records(&b, random.u64(..30));
        }
        let Resync {
            receiver, mut link, ..
        } = resync;
        receiver.switch().expect("switches");
        a.act_often(20);
        link.apply(&b.database, u64::MAX);
        assert_eq!(a.vector(), b.vector(), "seed {seed}");
        assert_eq!(a.digest(), b.digest(), "seed {seed}");
        let served = b.database.serve_from();
        assert!(served > Lsn::ZERO, "the discarded log is not served");
        assert_keys_counted(&b, seed);
        // The receiver can become a writer again, and the source receives its writes.
        b.database.begin_origin(tandem_merge::Origin {
            incarnation: 77,
            ..b.origin
        });
        b.act_often(30);
        Link::new(&b.database, served).apply(&a.database, u64::MAX);
        link.apply(&b.database, u64::MAX);
        assert_eq!(a.digest(), b.digest(), "seed {seed}");
        assert_survives_restart(b, seed);
    }
}

#[test]
fn a_resync_that_is_dropped_before_the_switch_changes_nothing() {
    for seed in seeds() {
        let (mut a, mut b) = diverged(seed);
        let mut random = Rng::with_seed(seed);
        let mut to_c = Link::new(&b.database, Lsn::ZERO);
        let mode = if seed % 2 == 0 {
            Mode::Merge
        } else {
            Mode::Replace
        };
        let mut resync = Resync::begin(&a, &b, mode);
        let mut steps = random.u64(..5_000);
        while steps > 0 && resync.scan(&b, 200) {
            steps -= 1;
            if random.u64(..100) == 0 {
                a.act_often(3);
                b.act_often(3);
            }
        }
        if resync.receiver.is_scanned() {
            resync.records(&b, random.u64(..50));
        }
        drop(resync);
        assert!(!b.database.is_resyncing());
        assert_eq!(b.database.pin.load(Ordering::Relaxed), Lsn::MAX);
        b.act_often(10);
        let c = Site::new(3, seed);
        to_c.apply(&c.database, u64::MAX);
        assert_eq!(b.digest(), c.digest(), "seed {seed}");
        assert_eq!(digest(&b.after_crash().1), c.digest(), "seed {seed}");
        drop(b.database.release_remnant());
        assert_survives_restart(b, seed);
    }
}

#[test]
fn a_crash_at_the_manifest_leaves_the_old_state_or_the_new_one() {
    for seed in seeds() {
        let (mut a, mut b) = diverged(seed);
        let mode = if seed % 2 == 0 {
            Mode::Merge
        } else {
            b.database.end_origin();
            Mode::Replace
        };
        let mut resync = Resync::begin(&a, &b, mode);
        while resync.scan(&b, 4_096) {}
        while !resync.is_ready() {
            a.act_often(3);
            if mode == Mode::Merge {
                b.act_often(3);
            }
            resync.records(&b, 20);
        }
        b.database.flush_all().expect("flushes");
        let (old, old_vv) = (b.digest(), b.vector());
        b.images.armed.store(true, Ordering::Relaxed);
        resync.receiver.switch().expect("switches");
        let taken = b.images.taken.lock().take().expect("a manifest was stored");
        let before = open(taken.0.path());
        assert_eq!(digest(&before), old, "seed {seed}");
        assert_eq!(vector(&before), old_vv, "seed {seed}");
        let after = open(taken.1.path());
        assert_eq!(digest(&after), b.digest(), "seed {seed}");
        assert_eq!(vector(&after), b.vector(), "seed {seed}");
        let base = after.commit().history.base.clone();
        assert_eq!(base, b.database.commit().history.base);
        assert_eq!(after.serve_from(), b.database.serve_from());
    }
}

/// Adds to the counter `n`.
fn add(site: &mut Site, amount: i64) {
    site.command(|draft| {
        let _ = draft.add(b"n", Kind::String, &[], Number::Int(amount));
    });
}

fn delete(site: &mut Site, key: &[u8]) {
    site.command(|draft| {
        draft.delete(key);
    });
}

#[test]
fn keys_that_the_receiver_deleted_stay_deleted() {
    let mut a = Site::new(1, 1).write_as_master();
    let mut b = Site::new(2, 1).write_as_master();
    for key in ["stays", "goes", "again"] {
        a.command(|draft| draft.set(key.as_bytes(), b"of a", NEVER));
    }
    Link::new(&a.database, Lsn::ZERO).apply(&b.database, u64::MAX);
    delete(&mut b, b"goes");
    let mut resync = Resync::scanned(&a, &b, Mode::Merge);
    delete(&mut b, b"again");
    assert!(resync.is_ready());
    resync.receiver.switch().expect("switches");
    assert_eq!(b.string("stays").as_deref(), Some("of a"));
    assert_eq!(b.string("goes"), None);
    assert_eq!(b.string("again"), None);
}

#[test]
fn counters_add_up_and_the_later_expiry_wins() {
    let mut a = Site::new(1, 1).write_as_master();
    let mut b = Site::new(2, 1).write_as_master();
    add(&mut a, 5);
    Link::new(&a.database, Lsn::ZERO).apply(&b.database, u64::MAX);
    add(&mut a, 10);
    add(&mut b, 100);
    a.command(|draft| draft.set(b"ttl", b"v", stamp_of_ms(1_500_000)));
    Link::new(&a.database, Lsn::ZERO).apply(&b.database, u64::MAX);
    a.command(|draft| {
        draft.expire(b"ttl", stamp_of_ms(1_700_000));
    });
    b.command(|draft| {
        draft.expire(b"ttl", stamp_of_ms(1_600_000));
    });
    let resync = Resync::scanned(&a, &b, Mode::Merge);
    resync.receiver.switch().expect("switches");
    assert_eq!(b.string("n").as_deref(), Some("115"));
    let locked = b.database.lock_one(b"ttl", 0).expect("locks");
    let deadline = locked.read(|view| view.draft().deadline(b"ttl"));
    assert_eq!(deadline.expect("reads"), Some(stamp_of_ms(1_700_000)));
}

#[test]
fn a_counter_that_the_source_deleted_stays_deleted_while_the_receiver_adds_to_it() {
    for mode in [Mode::Merge, Mode::Replace] {
        let mut a = Site::new(1, 1).write_as_master();
        let mut b = Site::new(2, 1).write_as_master();
        let mut to_a = Link::new(&b.database, Lsn::ZERO);
        add(&mut b, 100);
        to_a.apply(&a.database, u64::MAX);
        let mut resync = Resync::scanned(&a, &b, mode);
        delete(&mut a, b"n");
        resync.records(&b, u64::MAX);
        // Only the new state has the deletion, so this record carries a total of 101.
        add(&mut b, 1);
        to_a.apply(&a.database, u64::MAX);
        if mode == Mode::Replace {
            resync.records(&b, u64::MAX);
            b.database.end_origin();
        }
        resync.receiver.switch().expect("switches");
        assert_eq!(a.string("n").as_deref(), Some("1"), "{mode:?}");
        assert_eq!(b.string("n").as_deref(), Some("1"), "{mode:?}");
    }
}

#[test]
fn a_scan_fails_when_its_source_discards_records_meanwhile() {
    let empty = Site::new(1, 1);
    let mut b = Site::new(2, 1).write_as_master();
    b.command(|draft| draft.set(b"k", b"v", NEVER));
    b.database.end_origin();
    let mut scan = Source::begin(&b.database).expect("begins");
    let overwrite = Resync::scanned(&empty, &b, Mode::Replace);
    overwrite.receiver.switch().expect("switches");
    // The scan's history has the record, and none of its chunks would have the key.
    let chunk = scan.next_chunk(1 << 16, &mut Vec::new());
    assert!(
        matches!(chunk, Err(StoreError::Resync(ResyncError::SourceDiscarded))),
        "{chunk:?}"
    );
}

#[test]
fn keys_that_are_written_after_a_flush_during_the_switch_are_counted_after_a_restart() {
    let a = Site::new(1, 1);
    let mut b = Site::new(2, 1).write_as_master();
    b.command(|draft| draft.set(b"old", b"v", NEVER));
    let resync = Resync::scanned(&a, &b, Mode::Merge);
    let barrier = Arc::new(Barrier::new(2));
    *b.images.pause.lock() = Some(Arc::clone(&barrier));
    let receiver = resync.receiver;
    let switching = std::thread::spawn(move || receiver.switch());
    barrier.wait();
    b.flush();
    // Write enough keys to make the resync store some of them in its tree before the switch.
    for number in 0..100 {
        b.command(|draft| draft.set(format!("new-{number}").as_bytes(), &[0; 1_000], NEVER));
    }
    barrier.wait();
    switching.join().expect("ends").expect("switches");
    checkpoint(&b.database);
    drop((resync.source, resync.link, b.database));
    assert_eq!(open(b.directory.path()).cells.keys(), 100);
}

#[test]
fn the_log_that_a_resync_needs_is_purged_only_afterwards() {
    let keep = crate::database::Retention {
        segments_min: 1,
        bytes_max: 1,
        old_before: None,
    };
    let mut a = Site::new(1, 1).write_as_master();
    let mut b = Site::new(2, 1).write_as_master();
    a.act_often(50);
    let value = vec![b'x'; 1_000];
    let fill = |b: &mut Site| {
        for n in 0..200 {
            b.command(|draft| draft.set(format!("fill-{n}").as_bytes(), &value, NEVER));
        }
    };
    fill(&mut b);
    let mut resync = Resync::scanned(&a, &b, Mode::Merge);
    assert!(resync.is_ready());
    let pinned = b.database.pin.load(Ordering::Relaxed);
    fill(&mut b);
    checkpoint(&b.database);
    let (removed, _) = b.database.purge(Lsn::MAX, keep).expect("purges");
    assert!(removed > 0, "the log before the pin is purged");
    assert!(LogReader::open(Arc::clone(&b.database.log), pinned).is_ok());
    fill(&mut b);
    resync.receiver.switch().expect("switches");
    fill(&mut b);
    checkpoint(&b.database);
    b.database.purge(Lsn::MAX, keep).expect("purges");
    assert!(LogReader::open(Arc::clone(&b.database.log), pinned).is_err());
    assert!(b.database.replay_from() > pinned);
    assert_survives_restart(b, 1);
}

#[test]
fn an_instance_with_holes_can_receive_a_full_resync_but_not_send_one() {
    let mut a = Site::new(1, 1).write_as_master();
    let b = Site::new(2, 1);
    a.act_often(50);
    a.command(|draft| draft.set(b"last", b"v", NEVER));
    {
        let mut link = Link::new(&a.database, Lsn::ZERO);
        link.announce(&b.database);
        let theirs = a.database.commit().history.clone();
        b.database.commit().history.start_from_now(&theirs);
        b.database.holes.store(true, Ordering::Relaxed);
    }
    let refused = Source::begin(&b.database).expect_err("refused");
    assert!(
        matches!(&refused, StoreError::Resync(ResyncError::SourceHasHoles)),
        "{refused}"
    );
    let mut resync = Resync::scanned(&a, &b, Mode::Merge);
    assert!(resync.is_ready());
    resync.receiver.switch().expect("switches");
    assert!(!b.database.has_holes());
    assert_eq!(a.digest(), b.digest());
}

#[test]
fn a_second_resync_at_the_same_time_is_refused() {
    let a = Site::new(1, 1).write_as_master();
    let b = Site::new(2, 1).write_as_master();
    let first = Resync::begin(&a, &b, Mode::Merge);
    let history = first.source.history().clone();
    let refused = super::FullResync::begin(&b.database, Mode::Merge, &history, &first.link.map, 0);
    assert!(refused.is_err());
    drop(first);
    drop(Resync::begin(&a, &b, Mode::Merge));
}

#[test]
fn the_state_of_a_writer_is_not_replaced() {
    let a = Site::new(1, 1).write_as_master();
    let mut b = Site::new(2, 1).write_as_master();
    b.command(|draft| draft.set(b"k", b"v", NEVER));
    let resync = Resync::scanned(&a, &b, Mode::Replace);
    assert!(resync.receiver.switch().is_err());
    assert_eq!(b.string("k").as_deref(), Some("v"));
    b.command(|draft| draft.set(b"k", b"w", NEVER));
    assert_survives_restart(b, 2);
}

#[test]
fn chunks_out_of_order_are_refused() {
    let mut a = Site::new(1, 1).write_as_master();
    let b = Site::new(2, 1).write_as_master();
    a.act_often(40);
    let mut resync = Resync::begin(&a, &b, Mode::Merge);
    let mut packed = Vec::new();
    let first = resync.source.next_chunk(1 << 16, &mut packed);
    let first = first.expect("scans").expect("a chunk");
    resync
        .receiver
        .chunk(first.clone(), Vec::new())
        .expect("takes");
    drop(resync.receiver.chunk(first, Vec::new()));
    assert!(resync.receiver.end_scan().is_err());
}
