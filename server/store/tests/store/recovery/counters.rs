//! Removal of many counters. Counters to which only the local origin can add need no watermarks and leave no
//! tombstones.

use super::hole::ship;
use super::scattered::succeed;
use super::site::Site;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Concurrency, Kind, Number, Objects, Origin};
use tandem_proto::ServerId;
use tandem_sim::disk::Crash;
use tandem_store::hash::{SLICES, STRIPES};

const COUNTERS: u32 = 20_000;
/// Most bytes that a removal of any size may write to the log.
const REMOVAL_BYTES: u64 = 100;

fn count(site: &mut Site, key: &str, kind: Kind, element: &[u8]) {
    let counted = site.write(key, |draft| {
        draft
            .add(key.as_bytes(), kind, element, Number::Int(1))
            .unwrap();
    });
    assert!(counted);
}

fn count_keys(site: &mut Site) {
    for n in 0..COUNTERS {
        count(site, &format!("c{n}"), Kind::String, b"");
    }
}

/// Counts the keys with any state, visible or not.
fn held(site: &Site) -> u32 {
    let mut count = 0;
    let visited = site.database.cells.visit_all(|_, _| {
        count += 1;
        true
    });
    visited.unwrap();
    count
}

#[test]
fn a_flush_of_local_counters_is_one_small_record_and_survives_replay() {
    let mut site = Site::new(u64::MAX).write_as(1);
    count_keys(&mut site);
    let before = site.head();
    site.flush_database();
    assert!(site.head() - before < REMOVAL_BYTES);
    assert_eq!((site.digest().1, site.database.cells.keys()), (0, 0));
    assert_eq!(held(&site), 0, "nothing is remembered");
    count(&mut site, "c7", Kind::String, b"");
    site.sync();
    let site = site.crash(Crash::Power);
    assert_eq!(site.digest().1, 1);
    assert_eq!(site.get("c7").as_deref(), Some("1"));
}

#[test]
fn a_hash_of_local_counters_is_removed_by_one_small_record() {
    let mut site = Site::new(u64::MAX).write_as(1);
    for _ in 0..2 {
        for n in 0..COUNTERS {
            count(&mut site, "h", Kind::Hash, &n.to_le_bytes());
        }
        let before = site.head();
        assert!(site.write("h", |draft| assert!(draft.delete(b"h"))));
        assert!(site.head() - before < REMOVAL_BYTES);
        assert_eq!(held(&site), 0, "nothing is remembered");
    }
}

#[test]
fn counters_of_an_earlier_origin_are_remembered_until_it_is_complete() {
    let mut site = Site::new(u64::MAX).write_as(1);
    count_keys(&mut site);
    let mut site = site.write_as(2);
    let before = site.head();
    site.flush_database();
    let marked = site.head() - before;
    assert!(marked > u64::from(COUNTERS) * 10, "{marked} bytes");
    assert_eq!((site.digest().1, site.database.cells.keys()), (0, 0));
    let remembered = held(&site);
    assert_eq!(remembered, COUNTERS, "that origin may have added more");
    // A settled record closes the earlier origin, and there is no other member to wait for.
    let wall = stamp_of_ms(site.now_ms());
    let earlier = [super::site::life(1)];
    site.database
        .append_heartbeat(wall, true, &earlier)
        .unwrap();
    site.database.review_origins(&[]);
    for n in 0..COUNTERS {
        let key = format!("c{n}");
        let dropped = site.database.drop_dead(key.as_bytes(), &[]).unwrap();
        assert!(!dropped.is_left);
    }
    assert_eq!(held(&site), 0);
    count_keys(&mut site);
    let before = site.head();
    site.flush_database();
    assert!(site.head() - before < REMOVAL_BYTES);
}

/// Returns two masters with strings and with counters of the second one, of which the first has removed `c0`. Some keys
/// are only on disk.
fn two_masters(counters: u32) -> (Site, Site) {
    let mut one = Site::new(u64::MAX).write_as(1);
    let mut two = Site::new(u64::MAX).write_as(2);
    for n in 0..counters {
        count(&mut two, &format!("c{n}"), Kind::String, b"");
    }
    for n in 0..100 {
        assert!(two.set(&format!("s{n}"), "old"));
    }
    ship(&two.database, &one.database);
    assert!(one.write("c0", |draft| assert!(draft.delete(b"c0"))));
    for site in [&one, &two] {
        site.database.checkpoint().unwrap();
        for index in (0..STRIPES * SLICES).step_by(2) {
            let cells = &site.database.cells;
            cells.unload_slice(index / SLICES, index % SLICES, usize::MAX);
        }
    }
    (one, two)
}

/// Writes to the second master concurrently with a flush of the first, and checks that exactly those writes survive on
/// both.
fn only_concurrent_writes_survive(one: &Site, mut two: Site) {
    for key in ["c0", "c1"] {
        count(&mut two, key, Kind::String, b"");
    }
    assert!(two.set("s1", "new"));
    ship(&one.database, &two.database);
    ship(&two.database, &one.database);
    for site in [one, &two] {
        let values = ["c0", "c1", "s1"].map(|key| site.get(key).unwrap_or_default());
        assert_eq!(values, ["1", "1", "new"]);
        assert_eq!((site.digest().1, site.database.cells.keys()), (3, 3));
    }
}

#[test]
fn a_flush_names_the_counters_that_arrive_while_it_searches_for_them() {
    let (one, mut two) = two_masters(100);
    count(&mut two, "late", Kind::String, b"");
    let now = || {
        ship(&two.database, &one.database);
        stamp_of_ms(one.now_ms())
    };
    let mut locked = one.database.lock_for_flush(now).unwrap().unwrap();
    assert_eq!(
        locked.read(|view| view.contributors().count()).unwrap(),
        101
    );
    locked.flush().unwrap();
    drop(locked);
    assert_eq!(held(&one), 101);
    only_concurrent_writes_survive(&one, two);
}

#[test]
fn too_many_counters_for_one_record_are_removed_in_steps() {
    let (mut one, two) = two_masters(100);
    // A collection counts with all its elements.
    let fields = (0..70_000u32).map(u32::to_le_bytes);
    one.write("h", |draft| {
        for field in fields {
            draft.put(b"h", Kind::Hash, &field, b"");
        }
    });
    count(&mut one, "h", Kind::Hash, b"n");
    let one = one.write_as(3);
    let now = stamp_of_ms(one.now_ms());
    assert!(one.database.is_slow_to_flush());
    assert!(one.database.lock_for_flush(|| now).unwrap().is_none());
    for slice in 0..STRIPES * SLICES {
        one.database.remove_slice(slice, now).unwrap();
    }
    only_concurrent_writes_survive(&one, two);
}

/// Returns the size of the state of a key.
fn state_bytes(site: &Site, key: &str) -> usize {
    let locked = site.database.lock_one(key.as_bytes(), 0).unwrap();
    let mut state = Vec::new();
    let encoded = locked.read(|view| view.object(key.as_bytes()).unwrap().encode(&mut state));
    encoded.unwrap();
    state.len()
}

/// Adds 1 to a string and to a field in each of 20 terms. Returns the site, and the sizes of both after each term.
fn count_in_terms(concurrency: Concurrency) -> (Site, Vec<usize>) {
    let mut site = Site::new(u64::MAX).write_as(1);
    site.write("h", |draft| {
        assert!(draft.put(b"h", Kind::Hash, b"", b"100"));
    });
    let mut sizes = Vec::new();
    for term in 2..22 {
        site = succeed(site, term);
        for (key, kind) in [("c", Kind::String), ("h", Kind::Hash)] {
            site.write(key, |draft| {
                draft.set_concurrency(concurrency);
                draft
                    .add(key.as_bytes(), kind, b"", Number::Int(1))
                    .unwrap();
            });
        }
        sizes.push(state_bytes(&site, "c") + state_bytes(&site, "h"));
        site.sync();
        site = site.crash(Crash::Power);
    }
    assert_eq!(["c", "h"].map(|key| site.get(key).unwrap()), ["20", "120"]);
    (site, sizes)
}

#[test]
fn a_counter_does_not_grow_with_the_terms_of_its_only_writer() {
    let (_, sizes) = count_in_terms(Concurrency::Excluded);
    assert!(sizes[19] <= sizes[0] + 8, "{sizes:?}");
}

#[test]
fn sums_are_not_folded_while_a_removal_can_be_concurrent() {
    let (_, sizes) = count_in_terms(Concurrency::AfterFailover);
    assert!(sizes.is_sorted_by(|one, next| one < next), "{sizes:?}");
}

#[test]
fn a_copy_with_another_server_id_leaves_the_sums_to_their_group() {
    let mut original = Site::new(u64::MAX).write_as(1);
    count(&mut original, "c", Kind::String, b"");
    let mut original = succeed(original, 2);
    let mut copy = Site::new(u64::MAX);
    ship(&original.database, &copy.database);
    copy.database.begin_origin(Origin {
        server_id: ServerId(2),
        ..super::site::life(9)
    });
    copy.database.review_origins(&[]);
    for site in [&mut original, &mut copy] {
        count(site, "c", Kind::String, b"");
    }
    ship(&original.database, &copy.database);
    ship(&copy.database, &original.database);
    assert_eq!([original, copy].map(|it| it.get("c").unwrap()), ["3", "3"]);
}

#[test]
fn a_former_master_leaves_the_sums_that_another_may_remove() {
    let mut one = Site::new(u64::MAX).write_as(1);
    let mut other = Site::new(u64::MAX);
    other.database.begin_origin(Origin {
        server_id: ServerId(2),
        ..super::site::life(9)
    });
    assert!(other.set("other", ""));
    count(&mut one, "c", Kind::String, b"");
    let mut one = succeed(one, 2);
    ship(&one.database, &other.database);
    ship(&other.database, &one.database);

    count(&mut one, "c", Kind::String, b"");
    assert!(other.write("c", |draft| assert!(draft.delete(b"c"))));
    ship(&other.database, &one.database);
    assert_eq!(one.get("c").as_deref(), Some("1"));
}
