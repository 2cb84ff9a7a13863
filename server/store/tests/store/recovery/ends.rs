//! Expired keys are found once when they are due, in memory and on disk, and are no longer counted.

use super::site::Site;
use tandem_merge::Kind;
use tandem_merge::draft::{DueField, Removal};
use tandem_merge::stamp::{deadline_of_ms, stamp_of_ms};
use tandem_sim::disk::Crash;
use tandem_store::database::{Garbage, Sending};
use tandem_store::hash::STRIPES;

/// Returns the keys that the sweeper finds expired at this time.
fn ended(site: &Site, now_ms: u64) -> Vec<String> {
    let looks = (0..STRIPES).map(|at| site.database.look(at, stamp_of_ms(now_ms)));
    let found = looks.flat_map(|found| found.ended);
    let mut keys: Vec<String> = found
        .map(|one| String::from_utf8(one.key).unwrap())
        .collect();
    keys.sort();
    keys
}

fn set_until(site: &mut Site, key: &str, end_ms: u64) {
    let set = site.write(key, |draft| {
        draft.set(key.as_bytes(), b"v", deadline_of_ms(end_ms));
    });
    assert!(set);
}

fn expire(site: &mut Site, key: &str, end_ms: u64) {
    let set = site.write(key, |draft| {
        assert!(draft.expire(key.as_bytes(), deadline_of_ms(end_ms)));
    });
    assert!(set);
}

#[test]
fn each_key_is_found_once_after_it_has_expired() {
    let mut site = Site::new(u64::MAX).write_as(1);
    for n in 0..3_000 {
        site.set(&format!("stays{n}"), "v");
    }
    set_until(&mut site, "early", 100_000);
    set_until(&mut site, "late", 300_000);
    set_until(&mut site, "longer", 100_000);
    expire(&mut site, "longer", 200_000);
    set_until(&mut site, "shorter", 9_000_000);
    expire(&mut site, "shorter", 200_000);
    set_until(&mut site, "kept", 100_000);
    assert!(site.write("kept", |draft| assert!(draft.persist(b"kept"))));
    assert!(site.write("h", |draft| {
        assert!(draft.put(b"h", Kind::Hash, b"f", b"v"));
    }));
    expire(&mut site, "h", 300_000);
    let keys = site.database.cells.keys();
    assert!(ended(&site, 99_000).is_empty());
    assert_eq!(ended(&site, 150_000), ["early"]);
    assert_eq!(ended(&site, 250_000), ["longer", "shorter"]);
    assert_eq!(ended(&site, 1_000_000), ["h", "late"]);
    assert!(ended(&site, 1_000_000).is_empty(), "each of them once");
    assert_eq!(site.database.cells.keys(), keys - 5, "they do not count");
    site.database.recall();
    assert_eq!(ended(&site, 1_000_000).len(), 5, "all are still there");
    // A write to such a key makes it count again.
    set_until(&mut site, "early", 2_000_000);
    assert_eq!(site.database.cells.keys(), keys - 4);
    assert_eq!(ended(&site, 3_000_000), ["early"]);
}

#[test]
fn keys_that_are_only_on_disk_are_found_through_the_index() {
    let mut site = Site::new(u64::MAX).write_as(1);
    for n in 0..500 {
        set_until(&mut site, &format!("k{n}"), 100_000);
        site.set(&format!("stays{n}"), "v");
    }
    site.sync();
    assert!(site.database.checkpoint().unwrap());
    let site = site.crash(Crash::Power);
    assert!(ended(&site, 200_000).is_empty(), "memory holds nothing");
    let now = stamp_of_ms(200_000);
    let look = || site.database.look_on_disk(now, Garbage::All);
    let count: usize = std::iter::from_fn(look)
        .map(|found| found.ended.len())
        .sum();
    assert_eq!(count, 500);
    assert_eq!(site.database.cells.keys(), 500);
    assert!(look().is_none(), "not again at once");
}

#[test]
fn keys_that_are_deleted_before_they_expire_leak_no_memory() {
    let mut site = Site::new(u64::MAX).write_as(1);
    site.set("stays", "v");
    let before = site.database.memory().0;
    for round in 0..40_000 {
        let key = format!("lock{}", round % 10);
        set_until(&mut site, &key, 90_000_000 + round);
        assert!(site.write(&key, |draft| assert!(draft.delete(key.as_bytes()))));
    }
    let grown = site.database.memory().0 - before;
    assert!(grown < 20_000, "{grown} bytes");
}

#[test]
fn only_fields_that_were_never_sent_need_no_confirmation() {
    let mut site = Site::new(u64::MAX).write_as(1);
    for field in [b"sent", b"kept"] {
        drop(Sending::begin(&site.database));
        assert!(site.write("h", |draft| {
            draft.put(b"h", Kind::Hash, field, b"v");
            let end_ms = if field == b"sent" { 100_000 } else { 200_000 };
            draft.expire_field(b"h", field, deadline_of_ms(end_ms));
        }));
    }
    let locked = site.database.lock_one(b"h", stamp_of_ms(300_000)).unwrap();
    let swept = locked.read(|view| {
        let decide = |due: &DueField| {
            if view.is_only_here(b"h", due) {
                Removal::Confirmed
            } else {
                Removal::Postponed
            }
        };
        view.draft().sweep_fields(b"h", &decide)
    });
    let swept = swept.unwrap();
    assert!(swept.has_removed);
    assert_eq!(swept.postponed.unwrap().end, deadline_of_ms(100_000));
}
