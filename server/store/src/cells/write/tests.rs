//! Large collections in checkpoints that are overtaken by a flush, fail or crash.

use crate::counts::Counts;
use crate::database::Database;
use crate::error::StoreError;
use crate::lsn::AtomicLsn;
use crate::resync::tests::world::{
    LATE_MS, Site, assert_no_page_is_lost_or_leaked, checkpoint, copy_of, digest, listed_pages,
    name, open, unload_all,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Kind, Number, Side};
use tandem_proto::ServerId;

const FIELDS: u64 = 2_000;

fn put(site: &mut Site, fields: std::ops::Range<u64>, value: &str) {
    let key = name(1);
    site.command(|draft| {
        for field in fields {
            let field = format!("field-{field}");
            draft.put(
                key.as_bytes(),
                Kind::Hash,
                field.as_bytes(),
                value.as_bytes(),
            );
        }
    });
}

fn site() -> Site {
    let mut site = Site::new(1, 1).write_as_master();
    put(&mut site, 0..FIELDS, "old");
    site
}

fn field(database: &Database, field: u64) -> Option<String> {
    let (key, field) = (name(1), format!("field-{field}"));
    let locked = database.lock_one(key.as_bytes(), 0).expect("locks");
    let value = locked.draft(|draft| {
        let value = draft.element(key.as_bytes(), Kind::Hash, field.as_bytes())?;
        Some(String::from_utf8_lossy(&value).into_owned())
    });
    value.expect("reads").0
}

/// Writes all dirty objects, and runs `meanwhile` before the run becomes visible.
fn write(
    database: &Arc<Database>,
    meanwhile: impl FnOnce() -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let tree = database.cells.tree();
    let written = database.cells.ingest_dirty(
        &tree,
        &mut Counts::default(),
        &AtomicLsn::default(),
        meanwhile,
    );
    database.cells.flushed();
    written
}

#[test]
fn leaves_that_are_copied_during_a_checkpoint_count_as_memory_once() {
    let mut site = site();
    let database = Arc::clone(&site.database);
    let copied = || database.memory().1.copied;
    let superseded = || database.cells.snapshots.superseded_bytes(copied());
    let written = write(&database, || {
        put(&mut site, 7..8, "new");
        let one_leaf = copied();
        assert!((1..5_000).contains(&one_leaf), "{one_leaf} bytes");
        put(&mut site, 7..8, "two");
        assert_eq!(copied(), one_leaf);
        put(&mut site, 0..FIELDS, "new");
        assert!(copied() > 20 * one_leaf && superseded() > 0);
        Ok(())
    });
    written.expect("writes");
    assert_eq!((superseded(), copied()), (0, 0));
}

#[test]
fn a_leaf_that_changes_while_it_is_written_is_not_unloaded() {
    let mut site = site();
    let database = Arc::clone(&site.database);
    let written = write(&database, || {
        put(&mut site, 7..8, "new");
        Ok(())
    });
    written.expect("writes");
    unload_all(&database);
    assert_eq!(field(&database, 7).as_deref(), Some("new"));
    assert_eq!(field(&database, 8).as_deref(), Some("old"));
    checkpoint(&database);
    assert_no_page_is_lost_or_leaked(&database);
    let (_directory, again) = site.after_crash();
    assert_eq!(field(&again, 7).as_deref(), Some("new"));
}

#[test]
fn only_changed_leaves_are_written_again_and_replaced_ones_are_removed() {
    let mut site = site();
    checkpoint(&site.database);
    let before = listed_pages(&site.database);
    assert!(before.len() > 20, "{} leaves", before.len());
    put(&mut site, 7..9, "new");
    checkpoint(&site.database);
    let after = listed_pages(&site.database);
    let kept = after.iter().filter(|page| before.contains(page)).count();
    assert!(kept >= before.len() - 2, "{kept} of {}", before.len());
    assert_no_page_is_lost_or_leaked(&site.database);
    let key = name(1);
    site.command(|draft| draft.set(key.as_bytes(), b"v", tandem_merge::NEVER));
    checkpoint(&site.database);
    assert_eq!(site.database.cells.tree().page_numbers(), [0u64; 0]);
}

#[test]
fn a_failed_run_keeps_the_old_pages() {
    let mut site = site();
    checkpoint(&site.database);
    let before = listed_pages(&site.database);
    put(&mut site, 0..FIELDS / 2, "new");
    let full = || Err(crate::log::LogError::Full.into());
    write(&site.database, full).expect_err("fails");
    assert_eq!(listed_pages(&site.database), before);
    unload_all(&site.database);
    assert_eq!(field(&site.database, 7).as_deref(), Some("new"));
    assert_eq!(field(&site.database, FIELDS - 1).as_deref(), Some("old"));
    checkpoint(&site.database);
    assert_no_page_is_lost_or_leaked(&site.database);
}

#[test]
fn a_crash_between_the_run_and_the_manifest_neither_loses_nor_leaks_pages() {
    let mut site = site();
    checkpoint(&site.database);
    put(&mut site, 0..FIELDS / 2, "new");
    write(&site.database, || Ok(())).expect("writes");
    let (_directory, again) = site.after_crash();
    assert_eq!(digest(&again), site.digest());
    checkpoint(&again);
    assert_no_page_is_lost_or_leaked(&again);
    unload_all(&again);
    assert_eq!(digest(&again), site.digest());
}

#[test]
fn pages_are_removed_in_the_same_run_as_their_key() {
    let mut site = site();
    checkpoint(&site.database);
    let key = name(1);
    let before = site.digest();
    let copy = copy_of(site.directory.path());
    site.command(|draft| assert!(draft.delete(key.as_bytes())));
    assert!(
        !listed_pages(&site.database).is_empty(),
        "until the next checkpoint"
    );
    // If the removal was not durable, recovery restores the whole key.
    let again = open(copy.path());
    assert_eq!(digest(&again), before);
    let (_directory, again) = site.after_crash();
    assert_eq!(field(&again, 7), None);
    checkpoint(&site.database);
    assert_eq!(site.database.cells.tree().page_numbers(), [0u64; 0]);
}

#[test]
fn writes_after_a_flush_that_overtakes_a_run_stay_in_memory() {
    let mut site = site();
    let database = Arc::clone(&site.database);
    let tree = database.cells.tree();
    let mut grown = Counts::default();
    let written = database
        .cells
        .ingest_dirty(&tree, &mut grown, &AtomicLsn::default(), || {
            site.flush();
            put(&mut site, 0..FIELDS, "new");
            Ok(())
        });
    written.expect("writes");
    database.cells.redirty_flushed();
    unload_all(&database);
    assert_eq!(field(&database, 7).as_deref(), Some("new"));
    checkpoint(&database);
    unload_all(&database);
    assert_eq!(field(&database, 7).as_deref(), Some("new"));
    assert_no_page_is_lost_or_leaked(&database);
}

#[test]
fn a_crash_between_the_run_and_the_manifest_keeps_the_counts() {
    let mut site = site();
    checkpoint(&site.database);
    site.command(|draft| draft.set(name(2).as_bytes(), b"v", stamp_of_ms(LATE_MS)));
    site.images.armed.store(true, Ordering::Relaxed);
    checkpoint(&site.database);
    let (before, after) = site.images.taken.lock().take().expect("a manifest");
    for image in [before, after] {
        let counts = open(image.path()).cells.counts();
        assert_eq!((counts.keys, counts.expires), (2, 1));
    }
}

#[test]
fn replaced_and_removed_leaves_give_their_space_back() {
    let mut site = site();
    let tree = site.database.cells.tree().name();
    let tables = site.directory.path().join(tree).join("tables");
    let bytes = || -> u64 {
        let files = std::fs::read_dir(&tables).expect("lists");
        files
            .map(|file| file.and_then(|file| file.metadata()).expect("a file").len())
            .sum()
    };
    checkpoint(&site.database);
    let live = bytes();
    for round in 0..12 {
        put(&mut site, 0..FIELDS, &format!("{round:03}"));
        checkpoint(&site.database);
        assert!(bytes() < 3 * live, "{} bytes for {live}", bytes());
    }
    site.command(|draft| assert!(draft.delete(name(1).as_bytes())));
    checkpoint(&site.database);
    assert!(bytes() < live / 10, "{} bytes are left", bytes());
}

#[test]
fn a_small_stream_is_read_back_from_the_tree() {
    let mut site = Site::new(1, 1).write_as_master();
    site.command(|draft| {
        for entry in 0..10 {
            draft.put(name(1).as_bytes(), Kind::Stream, &[entry], b"v");
        }
    });
    let before = site.digest();
    checkpoint(&site.database);
    unload_all(&site.database);
    assert_eq!(site.digest(), before);
}

/// Lets a site write on under a new origin, as after a restart.
fn begin_origin(site: &mut Site, incarnation: u64) {
    site.origin.incarnation = incarnation;
    site.database.begin_origin(site.origin);
}

#[test]
fn a_list_keeps_its_order_in_a_replay_although_the_manifest_lacks_its_origins() {
    let key = name(1);
    for seed in 0..20 {
        let (mut site, mut random) = (Site::new(1, seed), fastrand::Rng::with_seed(seed));
        for _ in 0..4 {
            begin_origin(&mut site, random.u64(..));
            for _ in 0..6 {
                site.command(|draft| {
                    let length = draft.element_count(key.as_bytes(), Kind::List);
                    if random.u8(..3) == 0 {
                        draft.cut(key.as_bytes(), random.usize(..=length).max(1)..length);
                    } else {
                        draft.push(key.as_bytes(), Side::Right, &[random.u8(..)]);
                    }
                });
            }
        }
        site.images.armed.store(true, Ordering::Relaxed);
        checkpoint(&site.database);
        let (before, _) = site.images.taken.lock().take().expect("a manifest");
        assert_eq!(digest(&open(before.path())), site.digest(), "seed {seed}");
    }
}

#[test]
fn scans_and_the_cleanup_of_a_counter_leave_the_leaves_on_disk() {
    let (mut site, key) = (site(), name(1));
    let key = key.as_bytes();
    site.command(|draft| assert!(draft.add(key, Kind::Hash, b"n", Number::Int(1)).is_ok()));
    begin_origin(&mut site, 7);
    site.command(|draft| assert!(draft.put(key, Kind::Hash, b"n", b"v")));
    checkpoint(&site.database);
    let (_directory, again) = site.after_crash();
    assert!(
        again
            .drop_dead(key, &[1, 2].map(ServerId))
            .expect("reads")
            .is_left
    );
    again.digest(0).expect("digests");
    let locked = again.lock_one(key, 0).expect("locks");
    let sizes = locked.draft(|draft| (draft.shown_bytes(key), draft.memory_bytes(key)));
    let ((bytes, memory), _) = sizes.expect("reads");
    assert!((bytes..4 * bytes).contains(&memory.expect("exists")));
    let held = again.cells.tree().pages().held_bytes();
    assert!(held < bytes / 4, "{held} of {bytes} bytes");
}
