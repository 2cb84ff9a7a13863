//! `SET` of keys that are not in memory.

use crate::counts::Counts;
use crate::database::{Access, Database};
use crate::hash::hash_key;
use crate::lsn::Lsn;
use crate::resync::tests::world::{
    LATE_MS, Link, Site, checkpoint, copy_of, digest, name, open, unload_all,
};
use crate::tree::Summary;
use std::path::Path;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Author, Draft, EffectWriter, Kind, NEVER, Number, Stamp, direct};

const KEY: &[u8] = b"key-1";
const VALUE: &[u8] = b"long enough for a stub";

/// Runs `SET`. Returns whether the old value stayed unread.
fn replace(site: &mut Site, key: &[u8], value: &[u8], deadline: Stamp) -> bool {
    site.clock += 3;
    let (now, mut effects) = (stamp_of_ms(site.clock), EffectWriter::default());
    let locked = (site.database).lock_key(hash_key(key), key, Access::Replace, now);
    let mut locked = locked.unwrap();
    let is_unread = locked.is_unread();
    let set = locked.read(|view| {
        let author = Author::alone(view.present(), now, view.origins());
        direct::set_string(author, key, value, deadline, &mut effects);
    });
    set.unwrap();
    locked.commit(&effects).unwrap();
    is_unread
}

fn cool(database: &Database) {
    checkpoint(database);
    unload_all(database);
}

/// Returns a master that has this string under [`KEY`], and only in its tree.
fn with_cold_string(value: &[u8], deadline: Stamp) -> Site {
    let mut site = Site::new(1, 1).write_as_master();
    replace(&mut site, KEY, value, deadline);
    cool(&site.database);
    site
}

/// Recovers from a directory, and writes on under a new origin.
fn restart(site: &mut Site, directory: &Path) {
    site.database = open(directory);
    site.origin.incarnation += 1;
    site.database.begin_origin(site.origin);
}

/// Writes a run with a changed summary, and no manifest.
fn rewrite_summary(database: &Database, change: impl FnOnce(&mut Summary)) {
    let tree = database.cells.tree();
    let mut summary = tree.summary().unwrap().unwrap();
    change(&mut summary);
    let ingested = tree.ingest(|_, sink| {
        sink.put(0, b"gone", None::<&[u8]>)?;
        sink.put_summary(&summary)
    });
    ingested.unwrap();
}

fn assert_exact_counts(database: &Database, what: &str) {
    let mut found = Counts::default();
    let visited = database.cells.visit_all(|_, object| {
        found += Counts::of(object);
        true
    });
    visited.unwrap();
    assert_eq!(database.cells.counts(), found, "{what}");
}

#[test]
fn a_string_is_replaced_unread_and_counted_once() {
    let mut site = Site::new(1, 1).write_as_master();
    assert!(!replace(&mut site, KEY, VALUE, NEVER));
    let late = stamp_of_ms(LATE_MS);
    for (number, deadline) in [late, late, NEVER, NEVER].into_iter().enumerate() {
        cool(&site.database);
        let value = format!("value number {number}");
        assert!(replace(&mut site, KEY, value.as_bytes(), deadline));
        let expires = i64::from(deadline != NEVER);
        assert_eq!(site.database.cells.counts(), Counts { keys: 1, expires });
        assert_eq!(site.string("key-1"), Some(value));
    }
}

#[test]
fn a_lock_without_a_write_leaves_the_string() {
    let site = with_cold_string(VALUE, NEVER);
    let locked = (site.database).lock_key(hash_key(KEY), KEY, Access::Replace, 0);
    assert!(locked.unwrap().is_unread());
    assert_eq!(site.string("key-1").unwrap().as_bytes(), VALUE);
}

#[test]
fn a_key_that_is_no_plain_string_any_more_is_read_even_after_a_restart() {
    let changes: [fn(&mut Draft<'_>); 3] = [
        |draft| assert!(draft.delete(KEY)),
        |draft| assert!(draft.add(KEY, Kind::String, &[], Number::Int(1)).is_ok()),
        |draft| {
            draft.delete(KEY);
            draft.put(KEY, Kind::Hash, b"field", VALUE);
        },
    ];
    for change in changes {
        let mut site = with_cold_string(b"1000000000", NEVER);
        let copy = copy_of(site.directory.path());
        restart(&mut site, copy.path());
        assert!(site.database.cells.tree().stub(KEY).unwrap().is_some());
        site.command(change);
        cool(&site.database);
        assert!(!replace(&mut site, KEY, VALUE, NEVER));
        assert_exact_counts(&site.database, "");
    }
}

#[test]
fn stubs_are_not_trusted_after_an_earlier_build_has_written_a_checkpoint() {
    let mut site = with_cold_string(VALUE, NEVER);
    // That build has crashed between its run and its manifest.
    rewrite_summary(&site.database, |summary| summary.keeps_stubs = false);
    let copy = copy_of(site.directory.path());
    for _ in 0..2 {
        restart(&mut site, copy.path());
        assert!(!replace(&mut site, KEY, VALUE, NEVER));
        cool(&site.database);
    }
}

#[test]
fn a_received_set_keeps_a_stored_write_that_it_has_not_seen() {
    let [mut a, mut b] = [1, 2].map(|id| Site::new(id, 1).write_as_master());
    replace(&mut a, KEY, b"the earlier write", NEVER);
    replace(&mut b, KEY, b"the later write", NEVER);
    cool(&b.database);
    Link::new(&a.database, Lsn::ZERO).apply(&b.database, u64::MAX);
    assert_eq!(b.string("key-1").unwrap(), "the later write");
}

#[test]
#[ignore = "long"]
fn masters_that_replace_cold_keys_converge_with_exact_counts() {
    let mut unread = 0;
    for seed in 0..4 {
        let mut sites = [1, 2].map(|id| Site::new(id, seed).write_as_master());
        let mut links = [0, 1].map(|at| Link::new(&sites[at].database, Lsn::ZERO));
        for at in [0, 1].repeat(12) {
            let site = &mut sites[at];
            site.keys = 12;
            site.act_often(10);
            cool(&site.database);
            for _ in 0..4 {
                let key = name(site.random.u64(..site.keys));
                let deadline = [NEVER, stamp_of_ms(site.clock + 50)][site.random.usize(..2)];
                unread += usize::from(replace(site, key.as_bytes(), VALUE, deadline));
            }
            links[1 - at].apply(&site.database, site.random.u64(..40));
        }
        for at in [0, 1] {
            links[1 - at].apply(&sites[at].database, u64::MAX);
        }
        assert_eq!(sites[0].digest(), sites[1].digest(), "seed {seed}");
        for site in &sites {
            let (_directory, again) = site.after_crash();
            assert_eq!(digest(&again), site.digest(), "seed {seed}");
            assert_exact_counts(&site.database, &format!("seed {seed}"));
            assert_exact_counts(&again, &format!("seed {seed}, after a crash"));
        }
    }
    assert!(unread > 50, "only {unread} keys stayed unread");
}

#[test]
fn expiries_are_counted_again_after_an_earlier_build_has_written_a_checkpoint() {
    let site = with_cold_string(VALUE, stamp_of_ms(LATE_MS));
    rewrite_summary(&site.database, |summary| {
        summary.counts = Counts {
            keys: 1,
            expires: -5,
        };
        summary.knows_rosters = false;
    });
    let copy = copy_of(site.directory.path());
    assert_eq!(
        open(copy.path()).cells.counts(),
        Counts {
            keys: 1,
            expires: 1
        }
    );
}
