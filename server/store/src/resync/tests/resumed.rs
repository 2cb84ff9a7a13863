//! Full resyncs that take records during the scan, and continue on other connections.

use crate::lsn::Lsn;
use fastrand::Rng;
use tandem_merge::{Kind, NEVER};

use super::world::{Link, Resync, Site};
use super::{diverged, oracle};
use crate::resync::{Mode, Source};

/// Connects a resync to a source. Returns whether that can continue it.
fn resume(resync: &mut Resync, from: &Site, to: &Site) -> bool {
    let mut source = Source::begin(&from.database).expect("begins");
    let mut link = Link::new(&from.database, source.lsn());
    link.announce(&to.database);
    let bookmark = resync.receiver.bookmark(&link.map).unwrap_or_default();
    if source.skip_to(&bookmark).is_none() {
        return false;
    }
    resync.receiver.resume(&link.map);
    resync.link = Link::new(&from.database, source.lsn());
    resync.source = source;
    true
}

fn finish(mut resync: Resync, to: &Site) {
    resync.records(to, u64::MAX);
    resync.receiver.apply_backlog(usize::MAX).expect("applies");
    assert!(resync.is_ready());
    resync.receiver.switch().expect("switches");
}

#[test]
fn a_merge_that_is_cut_often_equals_merging_the_logs() {
    for seed in 1..=tandem_support::tier::size(1, 4) {
        let (mut a, mut b) = diverged(seed);
        let mut random = Rng::with_seed(seed);
        let mut resync = Resync::begin(&a, &b, Mode::Merge);
        while resync.scan(&b, random.usize(1..2_000)) {
            if random.u8(..8) == 0 {
                a.act_often(6);
                b.act_often(6);
                resync.records(&b, random.u64(..1_000));
                assert!(resume(&mut resync, &a, &b), "seed {seed}");
            }
        }
        finish(resync, &b);
        assert_eq!(b.digest(), oracle([&a, &b]).digest(), "seed {seed}");
    }
}

#[test]
fn a_merge_continues_after_the_switch_of_the_opposite_one() {
    for seed in 1..=tandem_support::tier::size(2, 6) {
        let (mut a, mut b) = diverged(seed);
        let mut resync = Resync::begin(&a, &b, Mode::Merge);
        for _ in 0..10 {
            assert!(resync.scan(&b, 1_000));
            a.act_often(3);
            b.act_often(3);
        }
        resync.records(&b, 5);
        let is_scanned = seed % 2 == 0;
        while is_scanned && resync.scan(&b, 1 << 16) {}
        b.command(|draft| draft.set(b"key-1", b"deleted on a", NEVER));
        finish(Resync::scanned(&b, &a, Mode::Merge), &a);
        a.act_often(20);
        a.command(|draft| {
            draft.delete(b"key-1");
        });

        assert!(resume(&mut resync, &a, &b), "seed {seed}");
        while !is_scanned && resync.scan(&b, 1 << 16) {}
        finish(resync, &b);
        assert_eq!(b.string("key-1"), None, "seed {seed}");
        assert_eq!(b.digest(), a.digest(), "seed {seed}");
    }
}

#[test]
fn two_sources_take_turns_within_a_large_collection() {
    let mut primary = Site::new(1, 1).write_as_master();
    // Its own origin gives the primary's another index.
    let other = Site::new(2, 1).write_as_master();
    let mut to_other = Link::new(&primary.database, Lsn::ZERO);
    let mut put = |site: &mut Site, field: usize, value: u8| {
        let name = format!("f{field}");
        site.command(|draft| {
            draft.put(b"key-1", Kind::Hash, name.as_bytes(), &[value; 1_000]);
        });
        to_other.apply(&other.database, u64::MAX);
    };
    for field in 0..200 {
        put(&mut primary, field, b'x');
    }
    let replica = Site::new(3, 1);
    let mut resync = Resync::begin(&primary, &replica, Mode::Replace);
    let mut chunks = 0;
    while resync.scan(&replica, 20_000) {
        chunks += 1;
        put(&mut primary, chunks % 200, b'y');
        let source = [&primary, &other][chunks % 2];
        assert!(resume(&mut resync, source, &replica));
    }
    assert!(resync.receiver.chunk_bytes() < 240_000);
    finish(resync, &replica);
    assert_eq!(replica.digest(), primary.digest());
}

#[test]
fn a_source_that_lacks_a_scanned_write_or_the_log_cannot_continue() {
    let mut primary = Site::new(1, 1).write_as_master();
    primary.act_often(20);
    let behind = Site::new(2, 1);
    Link::new(&primary.database, Lsn::ZERO).apply(&behind.database, u64::MAX);
    let replica = Site::new(3, 1);
    let mut resync = Resync::begin(&primary, &replica, Mode::Replace);
    primary.act_often(20);
    assert!(resync.scan(&replica, 1_000));
    assert!(!resume(&mut resync, &behind, &replica));
    assert!(resume(&mut resync, &primary, &replica));
    assert!(primary.database.commit().history.purge_all());
    assert!(!resume(&mut resync, &primary, &replica));
}

#[test]
fn a_resync_does_not_switch_while_records_wait() {
    let mut primary = Site::new(1, 1).write_as_master();
    let replica = Site::new(2, 1);
    let mut resync = Resync::begin(&primary, &replica, Mode::Replace);
    primary.act_often(60);
    resync.records(&replica, u64::MAX);
    while resync.scan(&replica, 1 << 16) {}
    resync.receiver.apply_backlog(1).expect("applies");
    assert!(resync.receiver.has_backlog(), "one step is bounded");
    assert!(!resync.is_ready());
    primary.act_often(10);
    finish(resync, &replica);
    assert_eq!(replica.digest(), primary.digest());
}

#[test]
fn a_master_replays_its_own_writes_in_steps_that_end_under_load() {
    let (a, mut b) = diverged(1);
    let mut resync = Resync::begin(&a, &b, Mode::Merge);
    for _ in 0..20 {
        b.act_often(6);
    }
    b.database.flush_all().expect("writes the log");
    while resync.scan(&b, 1 << 16) {}
    let last_step = (0..200).find(|_| {
        b.act_often(3);
        resync.receiver.apply_backlog(1).expect("applies");
        !resync.receiver.has_backlog()
    });
    assert!(last_step > Some(2), "{last_step:?}");
    finish(resync, &b);
    assert_eq!(b.digest(), oracle([&a, &b]).digest());
}
