//! Renamed and copied collections in checkpoints, crashes, replicas and merges, compared with a twin whose records list
//! all elements.

use crate::database::Database;
use crate::error::StoreError;
use crate::hash::{STRIPES, SliceId, hash_key, stripe_of};
use crate::lsn::Lsn;
use crate::resync::Mode;
use crate::resync::tests::index::assert_index_is_exact;
use crate::resync::tests::world::{
    LATE_MS, Link, Resync, Site, assert_no_page_is_lost_or_leaked, copy_of, digest, name, open,
    unload_all,
};
use fastrand::Rng;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Draft, Kind, Number, Side};

const KEYS: u64 = 4;

/// A random transaction. Returns how many references it has made.
fn change(mut random: Rng, draft: &mut Draft<'_>, may_refer: bool) -> usize {
    let mut references = 0;
    for _ in 0..random.usize(1..4) {
        let (key, other) = (name(random.u64(..KEYS)), name(random.u64(..KEYS)));
        let (key, other) = (key.as_bytes(), other.as_bytes());
        match random.u8(..12) {
            act @ 0..4 if may_refer && draft.refer(key, other, act > 0) => references += 1,
            0 => drop(draft.copy(key, other)),
            1..4 => drop(draft.rename(key, other)),
            4 if random.bool() => drop(draft.delete(key)),
            4 => drop(draft.expire(key, stamp_of_ms(2 * LATE_MS))),
            _ => change_elements(&mut random, draft, key),
        }
    }
    references
}

fn change_elements(random: &mut Rng, draft: &mut Draft<'_>, key: &[u8]) {
    let kinds = [Kind::Hash, Kind::Hash, Kind::Zset, Kind::List, Kind::Stream];
    let (kind, count) = draft
        .kind(key)
        .map_or((kinds[random.usize(..kinds.len())], 300), |kind| (kind, 5));
    for _ in 0..count {
        let (name, value) = (
            random.u32(..400).to_string(),
            random.u32(10_000_000..20_000_000).to_string(),
        );
        let (name, value, at) = (name.as_bytes(), value.as_bytes(), random.usize(..200));
        match (kind, random.u8(..5)) {
            (Kind::List, 0) => draft.cut(key, at..at + 2),
            (Kind::List, _) => draft.push(key, Side::Left, value),
            (_, 0) => draft.remove(key, kind, name),
            (Kind::Hash, 1) => draft.add(key, kind, name, Number::Int(1)).is_ok(),
            _ => draft.put(key, kind, name, value),
        };
    }
}

fn checkpoint(database: &Database) {
    assert!(database.checkpoint().expect("checkpoints"));
    assert_no_page_is_lost_or_leaked(database);
    assert_index_is_exact(database);
}

/// Asserts that recovery from a copy of this directory gives the data of `site`.
fn assert_recovers(directory: &Path, site: &Site) {
    site.database.flush_all().expect("flushes");
    let copy = copy_of(directory);
    let again = open(copy.path());
    checkpoint(&again);
    let digest = digest(&again);
    assert_eq!(digest, site.digest());
    assert_eq!(again.cells.keys(), digest.1 as i64);
}

fn merge(from: &Site, to: &Site) {
    let mut resync = Resync::begin(from, to, Mode::Merge);
    while resync.scan(to, 2_000) {}
    assert!(resync.is_ready());
    resync.receiver.switch().expect("switches");
}

fn fill(site: &mut Site, key: &str, value: &[u8]) {
    site.command(|draft| {
        for field in 0..500_u32 {
            draft.put(key.as_bytes(), Kind::Hash, &field.to_be_bytes(), value);
        }
    });
}

/// Runs a command that locks its keys only.
fn on_keys(site: &Site, keys: [&str; 2], command: impl FnOnce(&mut Draft<'_>) -> bool) {
    let keys = keys.into_iter().map(str::as_bytes);
    let mut locked = site
        .database
        .lock_keys(keys, stamp_of_ms(site.clock))
        .expect("locks");
    let (is_done, effects) = locked.draft(command).expect("reads");
    assert!(is_done);
    assert!(effects.bytes().len() < 100);
    locked.commit(&effects).expect("commits");
}

fn rename(site: &Site, from: &str, to: &str) {
    on_keys(site, [from, to], |draft| {
        draft.refer(from.as_bytes(), to.as_bytes(), true)
    });
}

#[test]
#[ignore = "long"]
fn references_have_the_same_result_as_listed_elements() {
    let mut references = 0;
    let seeds = tandem_support::tier::size(1, 8);
    for seed in 0..seeds {
        let mut random = Rng::with_seed(seed);
        let [mut site, mut twin] = [1, 1].map(|id| Site::new(id, seed).write_as_master());
        let (replica, merged) = (Site::new(1, seed), Site::new(2, seed));
        let mut link = Link::new(&site.database, Lsn::ZERO);
        site.images.armed.store(true, Ordering::Relaxed);
        for step in 0..80 {
            let commands = random.fork();
            site.command(|draft| references += change(commands.clone(), draft, true));
            twin.command(|draft| references += change(commands, draft, false));
            link.apply(&replica.database, u64::MAX);
            match random.u8(..24) {
                0..3 => {
                    checkpoint(&site.database);
                    let images = site.images.taken.lock().take();
                    if let Some((before_manifest, _)) = images {
                        assert_recovers(before_manifest.path(), &twin);
                    }
                }
                3 => assert_recovers(site.directory.path(), &twin),
                4 | 5 => unload_all(&site.database),
                6 => {
                    checkpoint(&replica.database);
                    unload_all(&replica.database);
                }
                7 => {
                    merge(&site, &merged);
                    assert_eq!(merged.digest(), twin.digest(), "seed {seed}, step {step}");
                }
                8 => {
                    // Counters of an earlier origin need watermarks.
                    site.origin.incarnation += 100;
                    site.database.begin_origin(site.origin);
                }
                _ => {}
            }
        }
        assert_eq!(
            [site.digest(), replica.digest()],
            [twin.digest(); 2],
            "seed {seed}"
        );
    }
    assert!(
        references as u64 > 100 * seeds / 8,
        "{references} references"
    );
}

#[test]
fn a_run_has_both_keys_of_a_rename_or_neither() {
    const MIDDLE: usize = STRIPES / 2;
    let stripe = |key: &String| stripe_of(hash_key(key.as_bytes()));
    let low = (0..60).map(name).min_by_key(stripe).expect("a key");
    let high = (0..60).map(name).max_by_key(stripe).expect("a key");
    for (from, to) in [(&low, &high), (&high, &low)] {
        let mut site = Site::new(1, 1).write_as_master();
        let database = Arc::clone(&site.database);
        let deadline = Instant::now() + Duration::from_mins(1);
        let mut was_between = false;
        while !was_between {
            assert!(Instant::now() < deadline, "no run was stopped half way");
            fill(&mut site, from, b"new");
            fill(&mut site, to, b"old");
            for (key, end_ms) in [(from, 2 * LATE_MS), (to, 3 * LATE_MS)] {
                site.command(|draft| assert!(draft.expire(key.as_bytes(), stamp_of_ms(end_ms))));
            }
            checkpoint(&database);
            on_keys(&site, [from, to], |draft| {
                draft.put(from.as_bytes(), Kind::Hash, b"f", b"v")
            });
            let passed = || {
                database
                    .cells
                    .copies
                    .lock()
                    .run
                    .as_ref()
                    .and_then(|run| run.passed)
            };
            std::thread::scope(|scope| {
                let run = scope.spawn(|| checkpoint(&database));
                while passed()
                    < Some(SliceId {
                        stripe: stripe(&low) + 1,
                        slice: 0,
                    })
                    && !run.is_finished()
                {
                    std::hint::spin_loop();
                }
                let _stop = database.cells.lock_stripe(MIDDLE);
                was_between = passed().is_some_and(|id| id.stripe < MIDDLE);
                rename(&site, from, to);
            });
        }
        unload_all(&database);
        assert_recovers(site.directory.path(), &site);
        checkpoint(&database);
        assert_recovers(site.directory.path(), &site);
    }
}

#[test]
fn a_receiver_with_concurrent_writes_needs_a_full_resync() {
    let [mut a, mut b] = [1, 2].map(|id| Site::new(id, 1).write_as_master());
    let mut link = Link::new(&a.database, Lsn::ZERO);
    fill(&mut a, "key-1", b"v");
    link.apply(&b.database, u64::MAX);
    rename(&a, "key-1", "key-2");
    b.command(|draft| {
        draft.remove(b"key-1", Kind::Hash, &7_u32.to_be_bytes());
        draft.put(b"key-1", Kind::Hash, b"f", b"v");
        draft.put(b"key-2", Kind::Hash, b"g", b"v");
    });
    let before = b.vector();
    link.pump(&b.database, u64::MAX, |record, map| {
        let applied = b.database.apply(record, map, &mut |_| {});
        assert!(matches!(applied, Err(StoreError::NeedsState)));
    });
    assert_eq!(b.vector(), before);
    Link::new(&b.database, Lsn::ZERO).apply(&a.database, u64::MAX);
    merge(&a, &b);
    assert_eq!(a.digest(), b.digest());
    b.command(|draft| {
        let counts = [b"key-1", b"key-2"].map(|key| draft.element_count(key, Kind::Hash));
        assert_eq!(counts, [1, 501]);
    });
}

#[test]
fn a_full_resync_accepts_a_reference_only_after_its_scan() {
    for is_during_scan in [false, true] {
        let mut primary = Site::new(1, 1).write_as_master();
        let (source, receiver) = (Site::new(1, 2), Site::new(1, 3));
        let mut link = Link::new(&primary.database, Lsn::ZERO);
        fill(&mut primary, "key-1", b"v");
        link.apply(&source.database, u64::MAX);
        let mut resync = Resync::begin(&source, &receiver, Mode::Replace);
        while resync.scan(&receiver, 2_000) && !is_during_scan {}
        rename(&primary, "key-1", "key-2");
        link.apply(&source.database, u64::MAX);
        while is_during_scan && resync.scan(&receiver, 2_000) {}
        let mut taken = Vec::new();
        resync.link.pump(&receiver.database, u64::MAX, |record, _| {
            taken.push(resync.receiver.record(record).is_ok());
        });
        assert_eq!(taken, [!is_during_scan]);
        if !is_during_scan {
            resync.receiver.switch().expect("switches");
            assert_recovers(receiver.directory.path(), &primary);
        }
    }
}

#[test]
fn a_writer_makes_no_reference_while_it_is_scanned() {
    let mut site = Site::new(1, 1).write_as_master();
    fill(&mut site, "key-1", b"v");
    let scan = crate::resync::Source::begin(&site.database).expect("begins");
    site.command(|draft| assert!(!draft.refer(b"key-1", b"key-2", true)));
    drop(scan);
    rename(&site, "key-1", "key-2");
}

#[test]
fn a_renamed_collection_keeps_its_new_dots_when_it_becomes_small() {
    let (mut a, b) = (Site::new(1, 1).write_as_master(), Site::new(2, 1));
    fill(&mut a, "key-1", b"v");
    merge(&a, &b);
    rename(&a, "key-1", "key-2");
    a.command(|draft| {
        for field in 3..500_u32 {
            draft.remove(b"key-2", Kind::Hash, &field.to_be_bytes());
        }
    });
    merge(&a, &b);
    assert_eq!(a.digest(), b.digest());
}

#[test]
fn a_list_is_changed_in_the_transaction_that_renames_it() {
    let changes: [fn(&mut Draft<'_>) -> bool; 2] = [
        |draft| draft.push(b"key-2", Side::Right, b"x"),
        |draft| draft.set_at(b"key-2", 5, b"x"),
    ];
    for change in changes {
        let [referred, listed] = [true, false].map(|refers| {
            let mut site = Site::new(1, 1).write_as_master();
            site.command(|draft| {
                for value in 0..500_u64 {
                    draft.push(b"key-1", Side::Left, &value.to_be_bytes());
                }
            });
            site.command(|draft| {
                if refers {
                    assert!(draft.refer(b"key-1", b"key-2", true));
                } else {
                    assert!(draft.rename(b"key-1", b"key-2"));
                }
                assert!(change(draft));
            });
            site.digest()
        });
        assert_eq!(referred, listed);
    }
}
