//! The sweeper's search on disk: what it finds, when, and how much it reads.

use super::Garbage;
use crate::database::{Access, Database, Found};
use crate::hash::{KEY_BYTES_MAX, SliceId, hash_key};
use crate::lsn::Lsn;
use crate::resync::tests::index::assert_index_is_exact;
use crate::resync::tests::world::{LATE_MS, Link, Site, open, unload_all};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tandem_merge::stamp::{deadline_of_ms, stamp_of_ms};
use tandem_merge::{Kind, NEVER, Number};

const MINUTE_MS: u64 = 60_000;

fn key(number: u64) -> Vec<u8> {
    format!("expiring-{number}").into_bytes()
}

fn cool(database: &Database) {
    assert!(database.checkpoint().unwrap());
    unload_all(database);
}

/// Returns a master with keys on disk that expire one millisecond apart, from [`LATE_MS`] on.
fn with_cold_keys(count: u64, value: &[u8]) -> Site {
    let mut site = Site::new(1, 1).write_as_master();
    site.command(|draft| {
        for number in 0..count {
            draft.set(&key(number), value, deadline_of_ms(LATE_MS + number));
        }
    });
    cool(&site.database);
    site
}

/// Returns all that is found at this time after [`LATE_MS`].
fn search(database: &Database, after_ms: u64, garbage: Garbage) -> Found {
    let mut all = Found::default();
    while let Some(found) = database.look_on_disk(stamp_of_ms(LATE_MS + after_ms), garbage) {
        all.append(found);
    }
    all
}

fn ended(database: &Database, after_ms: u64) -> Vec<Vec<u8>> {
    let found = search(database, after_ms, Garbage::All);
    found.ended.into_iter().map(|one| one.key).collect()
}

/// Returns the bytes that `work` reads on this thread, and about a hundred for the measurement.
fn bytes_read(work: impl FnOnce()) -> u64 {
    let total = || -> u64 {
        let text = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        text.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    let before = total();
    work();
    total() - before
}

#[test]
fn every_kind_of_garbage_is_found_and_a_replica_leaves_expiries_for_its_promotion() {
    let [mut site, mut other] = [1, 2].map(|id| Site::new(id, 1).write_as_master());
    other.command(|draft| {
        assert!(
            draft
                .add(b"counter", Kind::String, &[], Number::Int(1))
                .is_ok()
        );
    });
    site.command(|draft| draft.set(b"hollow", b"v", NEVER));
    Link::new(&site.database, Lsn::ZERO).apply(&other.database, u64::MAX);
    other.command(|draft| assert!(draft.delete(b"hollow")));
    site.command(|draft| assert!(draft.expire(b"hollow", deadline_of_ms(2 * LATE_MS))));
    let mut link = Link::new(&other.database, Lsn::ZERO);
    link.pump(&site.database, u64::MAX, |record, map| {
        site.database.apply(record, map, &mut |_| {}).unwrap();
    });
    let long_key = vec![b'k'; KEY_BYTES_MAX];
    site.command(|draft| {
        draft.delete(b"counter");
        draft.set(&long_key, b"v", deadline_of_ms(LATE_MS));
        draft.put(b"hash", Kind::Hash, b"field", b"v");
        draft.expire_field(b"hash", b"field", deadline_of_ms(LATE_MS));
    });
    cool(&site.database);
    let (_directory, database) = site.after_crash();
    let leftovers = Found {
        hollow: vec![b"hollow".to_vec()],
        dead: vec![b"counter".to_vec()],
        ..Found::default()
    };
    assert_eq!(search(&database, 1, Garbage::Leftovers), leftovers);
    let found = search(&database, 2, Garbage::All);
    assert_eq!(found.fields, [b"hash".to_vec()].into());
    assert!(found.ended.iter().map(|one| &one.key).eq([&long_key]));
}

#[test]
fn removed_keys_and_future_expiries_cost_no_reads_after_a_start() {
    let mut site = with_cold_keys(2_000, b"v");
    site.command(|draft| (0..1_999).for_each(|number| assert!(draft.delete(&key(number)))));
    cool(&site.database);
    let (_directory, database) = site.after_crash();
    let read = bytes_read(|| {
        assert!(!database.index_step().unwrap());
        assert!(ended(&database, 1_999).is_empty());
    });
    assert!(read < 200, "{read} bytes");
    assert_eq!(ended(&database, 2_000), [key(1_999)]);
}

#[test]
fn a_key_that_stays_is_found_again_ever_less_often_and_delays_no_other() {
    let site = with_cold_keys(2, b"v");
    let database = &site.database;
    assert_eq!(ended(database, 1), [key(0)]);
    database.unload_expired(&key(0));
    assert_eq!(ended(database, 2), [key(1)]);
    let mut seconds = Vec::new();
    for second in 1..200 {
        if ended(database, second * 1_000 + 1) == [key(0)] {
            seconds.push(second);
            database.unload_expired(&key(0));
        }
    }
    assert_eq!(seconds, [2, 6, 14, 30, 62, 122, 182]);
}

#[test]
fn keys_that_reach_the_disk_behind_the_front_are_found() {
    let mut site = with_cold_keys(1, b"v");
    assert_eq!(ended(&site.database, MINUTE_MS), [key(0)]);
    site.command(|draft| draft.set(&key(0), b"v", deadline_of_ms(LATE_MS - 5)));
    cool(&site.database);
    assert_eq!(ended(&site.database, 2 * MINUTE_MS), [key(0)]);

    site.command(|draft| draft.set(&key(0), b"v", deadline_of_ms(LATE_MS + 5)));
    cool(&site.database);
    assert_eq!(
        ended(&site.database, 6),
        [key(0)],
        "the clock has jumped back"
    );

    site.flush();
    site.command(|draft| draft.set(&key(1), b"v", deadline_of_ms(LATE_MS)));
    cool(&site.database);
    assert_eq!(ended(&site.database, 7), [key(1)], "the tree is new");
}

#[test]
fn a_backlog_is_found_in_steps_and_shows_as_lag() {
    let site = with_cold_keys(200, b"v");
    let now = stamp_of_ms(LATE_MS + 1_000);
    let first = site.database.look_on_disk(now, Garbage::All).unwrap();
    assert_eq!(first.ended.len(), 64);
    assert_eq!(site.database.expiry_lag(now), Duration::from_millis(936));
    assert_eq!(
        ended(&site.database, 1_000),
        (64..200).map(key).collect::<Vec<_>>()
    );
    assert_eq!(site.database.expiry_lag(now), Duration::ZERO);
}

#[test]
fn long_strings_expire_unread_on_a_primary_and_its_replica() {
    let site = with_cold_keys(10, &vec![b'v'; 20_000]);
    let replica = Site::new(1, 2);
    let mut link = Link::new(&site.database, Lsn::ZERO);
    link.apply(&replica.database, u64::MAX);
    cool(&replica.database);
    assert_eq!(
        ended(&site.database, 10).len(),
        10,
        "these cannot be removed yet"
    );
    let now = stamp_of_ms(LATE_MS + MINUTE_MS);
    let read = bytes_read(|| {
        for ended in search(&site.database, MINUTE_MS, Garbage::All).ended {
            let locked =
                site.database
                    .lock_key(hash_key(&ended.key), &ended.key, Access::Replace, now);
            let mut locked = locked.unwrap();
            assert!(!locked.expire_unread(ended.end - 1).unwrap());
            assert!(locked.expire_unread(ended.end).unwrap());
        }
        link.apply(&replica.database, u64::MAX);
    });
    assert!(read < 10 * 8_000, "{read} bytes");
    let (_directory, recovered) = site.after_crash();
    for database in [&site.database, &replica.database, &recovered] {
        cool(database);
        assert_eq!(database.cells.keys(), 0);
        assert_eq!(database.cells.tree().scan(0, u64::MAX).count(), 0);
        assert_index_is_exact(database);
    }
}

#[test]
fn a_received_expiry_keeps_a_stored_string_that_was_written_since() {
    let mut site = with_cold_keys(1, &[b'v'; 600]);
    let mut other = Site::new(2, 1).write_as_master();
    let mut link = Link::new(&site.database, Lsn::ZERO);
    link.apply(&other.database, u64::MAX);
    other.command(|draft| draft.set(&key(0), &[b'w'; 600], deadline_of_ms(LATE_MS)));
    cool(&other.database);
    site.clock = LATE_MS;
    site.command(|draft| draft.sweep(&key(0)));
    link.apply(&other.database, u64::MAX);
    assert_eq!(other.database.cells.keys(), 1);
}

/// Removes all rows of the index, which gives the tree of an earlier release.
fn remove_index(database: &Database) {
    let tree = database.cells.tree();
    let [first, end] = [2, 5].map(|kind| [&[u8::MAX; 8][..], &[0; 8], &[kind]].concat());
    let mut rows = tree.rows_between(&first, &end);
    let removed = tree
        .ingest(|_, sink| rows.try_for_each(|row| sink.put(u64::MAX, &row?.0[8..], None::<&[u8]>)));
    removed.unwrap();
}

#[test]
fn an_earlier_tree_is_indexed_in_steps_that_survive_restarts_and_writes() {
    let mut site = with_cold_keys(500, b"v");
    remove_index(&site.database);
    let (directory, _) = site.after_crash();
    let mut steps = 0;
    loop {
        site.database = open(directory.path());
        site.origin.incarnation += 1;
        site.database.begin_origin(site.origin);
        if !site.database.index_step().unwrap() {
            break;
        }
        steps += 1;
        assert!(steps < 10, "each start continues");
        site.command(|draft| assert!(draft.expire(&key(steps), deadline_of_ms(LATE_MS))));
        cool(&site.database);
    }
    assert!(steps > 3);
    assert_index_is_exact(&site.database);
    assert_eq!(ended(&site.database, 500).len(), 500);
}

/// Flips a bit wherever a table has this text. Returns the former contents of the tables.
fn damage_blocks_with(tree: &Path, text: &[u8]) -> Vec<(PathBuf, Vec<u8>)> {
    let mut originals = Vec::new();
    for entry in std::fs::read_dir(tree.join("tables")).unwrap() {
        let path = entry.unwrap().path();
        let original = std::fs::read(&path).unwrap();
        let mut bytes = original.clone();
        for (at, window) in original.windows(text.len()).enumerate() {
            bytes[at] ^= u8::from(window == text);
        }
        std::fs::write(&path, bytes).unwrap();
        originals.push((path, original));
    }
    originals
}

#[test]
fn unreadable_blocks_neither_hold_up_other_keys_nor_make_theirs_forgotten() {
    for is_indexed in [true, false] {
        let mut site = Site::new(1, 1).write_as_master();
        site.command(|draft| {
            for number in 0..1_500 {
                draft.set(&key(number), b"v", deadline_of_ms(LATE_MS + 1_000 * number));
            }
        });
        cool(&site.database);
        if !is_indexed {
            remove_index(&site.database);
        }
        let (directory, _) = site.after_crash();
        let tree = directory.path().join(site.database.cells.tree().name());
        let originals = damage_blocks_with(&tree, &key(700));
        let mut database = open(directory.path());
        while database.index_step().unwrap() {}
        let mut found = ended(&database, 30 * MINUTE_MS);
        assert!((700..1_500).contains(&found.len()), "{} keys", found.len());

        for (path, bytes) in originals {
            std::fs::write(path, bytes).unwrap();
        }
        if !is_indexed {
            database = open(directory.path());
            while database.index_step().unwrap() {}
            found.clear();
        }
        found.extend(ended(&database, 31 * MINUTE_MS));
        assert_eq!(found.len(), 1_500);
    }
}

#[test]
fn a_checkpoint_writes_the_few_changed_keys_of_a_full_slice() {
    let mut site = Site::new(1, 1).write_as_master();
    let is_in_slice = |key: &[u8; 4]| SliceId::of(hash_key(key)) == SliceId::nth(0);
    let keys: Vec<_> = (0..u32::MAX)
        .map(u32::to_le_bytes)
        .filter(is_in_slice)
        .take(41)
        .collect();
    site.command(|draft| {
        keys[1..]
            .iter()
            .for_each(|key| draft.set(key, b"old", deadline_of_ms(LATE_MS)));
    });
    site.database.checkpoint().unwrap();
    site.command(|draft| {
        draft.set(&keys[0], b"created", NEVER);
        draft.set(&keys[1], b"changed", deadline_of_ms(LATE_MS + 1));
        draft.delete(&keys[2]);
    });
    assert!(!site.database.cells.lock_stripe(0).has_many_changes(0));
    let digest = site.digest();
    cool(&site.database);
    assert_eq!(site.database.cells.lock_stripe(0).bytes, 0);
    assert_eq!(site.digest(), digest);
    assert_index_is_exact(&site.database);
}
