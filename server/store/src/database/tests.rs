//! Missing and damaged pages. Every way in which data leaves a database reports them, and no other operation fails.

use super::{Database, Garbage};
use crate::error::StoreError;
use crate::hash::{STRIPES, hash_key};
use crate::log::LogError;
use crate::lsn::Lsn;
use crate::resync::tests::world::{LATE_MS, Link, Resync, Site, try_open, unload_all};
use crate::resync::{Mode, Source};
use crate::tree::ReadScope;
use crate::{Locked, LockedView};
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Draft, Kind, NEVER, Objects, PageId};

const KEY: &[u8] = b"key-1";
const FIELDS: u32 = 1_000;
/// The contents of a page that is missing, and of one that is damaged.
const DAMAGES: [Option<&[u8]>; 2] = [None, Some(b"not a leaf")];

fn put_fields(site: &mut Site, value: &[u8]) {
    site.command(|draft| {
        for field in 0..FIELDS {
            draft.put(KEY, Kind::Hash, &field.to_be_bytes(), value);
        }
    });
}

/// Returns a master with a large hash, and a string under `other`.
fn master() -> Site {
    let mut site = Site::new(1, 1).write_as_master();
    put_fields(&mut site, b"old");
    site.command(|draft| draft.set(b"other", b"v", NEVER));
    site
}

/// Moves all objects to the tree, and overwrites the pages of the hash that `choose` leaves in the list.
fn damage_pages(database: &Database, leaf: Option<&[u8]>, choose: impl FnOnce(&mut Vec<u64>)) {
    assert!(database.checkpoint().expect("checkpoints"));
    unload_all(database);
    let tree = database.cells.tree();
    let mut pages = tree.page_numbers();
    assert!(pages.len() > 10, "{} pages", pages.len());
    choose(&mut pages);
    let mut pages = pages.into_iter().filter_map(PageId::new);
    let written = tree.ingest(|_, sink| pages.try_for_each(|page| sink.put_page(page, leaf)));
    written.expect("overwrites pages");
}

fn damage_first_page(database: &Database, leaf: Option<&[u8]>) {
    damage_pages(database, leaf, |pages| pages.truncate(1));
}

#[track_caller]
fn assert_page_error<T>(result: Result<T, StoreError>) {
    let error = result.err().expect("the page is reported");

    let text = format!("{error:?}");
    assert!(
        matches!(error, StoreError::Tree(_)) && text.contains("page "),
        "{text}"
    );
}

fn count_fields(draft: &Draft<'_>) -> usize {
    draft.elements(KEY, Kind::Hash).count()
}

/// Asserts that no error is left over for the next command on this thread.
fn assert_other_keys_work(site: &mut Site) {
    site.command(|draft| draft.set(b"other", b"new", NEVER));
    assert_eq!(site.string("other").as_deref(), Some("new"));
}

#[test]
fn a_command_gets_an_error_instead_of_its_reply_and_effects() {
    for leaf in DAMAGES {
        let mut site = master();
        damage_first_page(&site.database, leaf);
        let (database, now) = (&site.database, stamp_of_ms(site.clock));
        let head = database.commit().head();
        let key = database
            .lock_key(hash_key(KEY), KEY, crate::Access::Any, now)
            .expect("locks");
        assert_page_error(key.read(|view| count_fields(&view.draft())));
        let locked = key.widen();
        assert_page_error(locked.read(|view| count_fields(&view.draft())));
        drop(locked);
        let locked = database.lock_all(now);
        assert_page_error(locked.draft(|draft| draft.copy(KEY, b"copy")));
        assert_page_error(Locked::read_all([&locked].into_iter(), |views| {
            count_fields(&views[0].draft())
        }));
        drop(locked);
        assert_eq!(database.commit().head(), head);
        assert_other_keys_work(&mut site);
    }
}

#[test]
fn only_the_fields_of_the_unreadable_page_fail() {
    let site = master();
    damage_first_page(&site.database, None);
    let locked = site.database.lock_one(KEY, 0).expect("locks");
    let mut failed = 0;
    for field in (0..FIELDS).map(u32::to_be_bytes) {
        match locked.read(|view| view.draft().element(KEY, Kind::Hash, &field).is_some()) {
            Ok(exists) => assert!(exists, "{field:?}"),
            Err(_) => failed += 1,
        }
    }
    assert!((1..100).contains(&failed), "{failed} fields failed");
}

#[test]
fn an_object_that_does_not_decode_fails_every_read_under_a_whole_lock() {
    let site = master();
    damage_first_page(&site.database, None);
    let tree = site.database.cells.tree();
    let written = tree.ingest(|_, sink| sink.put(hash_key(KEY), KEY, Some(&b"\xff"[..])));
    written.expect("overwrites the key");
    let locked = site.database.lock_all(0);
    let exists = |view: &LockedView<'_, '_>| view.object(KEY).is_some();
    assert!(matches!(locked.read(exists), Err(StoreError::Decode(_))));
    let again = Locked::read_all([&locked].into_iter(), |views| exists(&views[0]));
    assert!(matches!(again, Err(StoreError::Decode(_))));
}

#[test]
fn a_digest_fails() {
    for leaf in DAMAGES {
        let mut site = master();
        damage_first_page(&site.database, leaf);
        assert_page_error(site.database.digest(0));
        assert_other_keys_work(&mut site);
    }
}

#[test]
fn the_source_of_a_full_resync_sends_no_incomplete_object() {
    for leaf in DAMAGES {
        let site = master();
        damage_first_page(&site.database, leaf);
        let mut source = Source::begin(&site.database).expect("begins");
        let mut chunks =
            std::iter::from_fn(|| source.next_chunk(1 << 16, &mut Vec::new()).transpose());
        assert_page_error(chunks.try_for_each(|chunk| chunk.map(drop)));
    }
}

#[test]
fn the_receiver_of_a_full_resync_merges_no_incomplete_object() {
    let (empty, site) = (Site::new(2, 1), master());
    damage_first_page(&site.database, None);
    let mut resync = Resync::begin(&empty, &site, Mode::Merge);
    let (source, receiver) = (&mut resync.source, &mut resync.receiver);
    let next = || source.next_chunk(1 << 16, &mut Vec::new()).expect("scans");
    let mut chunks = std::iter::from_fn(next);
    assert_page_error(chunks.try_for_each(|chunk| receiver.chunk(chunk, Vec::new())));
}

#[test]
fn a_run_that_read_an_incomplete_object_does_not_become_visible() {
    let site = master();
    damage_first_page(&site.database, None);
    let (cells, hash) = (&site.database.cells, hash_key(b"copy"));
    let tree = cells.tree();
    assert_page_error(tree.ingest(|scope: &ReadScope, sink| {
        let (object, mut state) = (cells.read(scope, hash_key(KEY), KEY)?, Vec::new());
        object.expect("exists").encode(&mut state);
        Ok(sink.put(hash, b"copy", Some(state))?)
    }));
    assert_eq!(tree.get(hash, b"copy").expect("reads"), None);
}

#[test]
fn a_logged_record_that_cannot_be_applied_stops_writes_checkpoints_and_scans() {
    let (mut primary, replica) = (master(), Site::new(1, 2));
    let mut link = Link::new(&primary.database, Lsn::ZERO);
    link.apply(&replica.database, u64::MAX);
    let database = replica.database;
    damage_first_page(&database, None);
    let mut running = Source::begin(&database).expect("begins");
    put_fields(&mut primary, b"new");
    link.pump(&database, u64::MAX, |record, map| {
        assert_page_error(database.apply(record, map, &mut |_| {}));
    });
    assert!(database.check_complete().is_err() && database.damage().is_some());
    assert!(database.is_ready_for_checkpoint());
    assert!(database.checkpoint().is_err());
    assert!(!database.is_ready_for_checkpoint(), "retries are paused");
    let scans = [
        Source::begin(&database).map(drop),
        running.next_chunk(1 << 16, &mut Vec::new()).map(drop),
    ];
    for scan in scans {
        assert!(
            matches!(scan, Err(StoreError::Log(LogError::Poisoned))),
            "{scan:?}"
        );
    }
}

#[test]
fn recovery_uses_the_log_alone_if_it_changes_an_unreadable_page() {
    let mut site = master();
    assert!(site.database.checkpoint().expect("checkpoints"));
    let tree = site.database.cells.tree();
    let page = PageId::new(tree.page_numbers()[0]).expect("a page");
    put_fields(&mut site, b"new");
    site.database.flush_all().expect("flushes");
    tree.ingest(|_, sink| sink.put_page(page, None))
        .expect("removes a page");
    drop((tree, site.database));
    let database = try_open(site.directory.path()).expect("the log is complete");
    assert!(!database.has_holes() && database.cells.tree().name() == "tree-2");
}

#[test]
fn a_flush_does_not_drop_concurrent_writes_that_it_cannot_read() {
    let (site, mut other) = (master(), Site::new(2, 1).write_as_master());
    damage_first_page(&site.database, None);
    other.flush();
    Link::new(&other.database, Lsn::ZERO).pump(&site.database, u64::MAX, |record, map| {
        assert_page_error(site.database.apply(record, map, &mut |_| {}));
    });
    assert!(site.database.log.is_poisoned());
    assert_eq!(site.string("other").as_deref(), Some("v"));
}

#[test]
fn the_sweeper_and_the_unloader_skip_a_key_whose_expiries_are_unreadable() {
    let (mut site, late) = (master(), stamp_of_ms(LATE_MS));
    site.command(|draft| {
        for field in 0..FIELDS {
            draft.expire_field(KEY, &field.to_be_bytes(), late - 1);
        }
        draft.set(b"expired", b"v", late - 1);
    });
    damage_pages(&site.database, None, |_| {});
    let expired = |found: Vec<super::Found>| {
        assert!(found.iter().all(|one| one.fields.is_empty()));
        let ended = found.into_iter().flat_map(|one| one.ended);
        ended.map(|one| one.key).collect::<Vec<_>>()
    };
    let database = std::sync::Arc::clone(&site.database);
    let on_disk = |now| std::iter::from_fn(|| database.look_on_disk(now, Garbage::All)).collect();
    assert_eq!(expired(on_disk(late)), [b"expired"]);
    assert_other_keys_work(&mut site);

    drop(
        database
            .lock_keys([KEY, b"expired"].into_iter(), 0)
            .expect("locks"),
    );
    let looks = (0..STRIPES).map(|stripe| database.look(stripe, late));
    assert_eq!(expired(looks.collect()), [b"expired"]);
    unload_all(&database);
    assert_eq!(expired(on_disk(late + stamp_of_ms(60_000))), [b"expired"]);
    assert_other_keys_work(&mut site);
}

#[test]
fn a_copy_that_a_checkpoint_has_outdated_is_no_sign_of_damage() {
    let mut site = master();
    assert!(site.database.checkpoint().unwrap());
    let copy = ReadScope::run(|scope| site.database.cells.read(scope, hash_key(KEY), KEY));
    let copy = copy.unwrap().unwrap().unwrap();
    put_fields(&mut site, b"new");
    assert!(site.database.checkpoint().unwrap());
    assert!(crate::read_copies(|| copy.encode(&mut Vec::new())).is_err());
    assert_eq!(site.database.damage(), None);
}
