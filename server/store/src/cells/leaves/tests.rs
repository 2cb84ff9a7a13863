//! Collections with inner pages: the cost of a change, damage, and a comparison with a twin that stays in memory.

use crate::counts::Counts;
use crate::database::Database;
use crate::hash::hash_key;
use crate::log::LogError;
use crate::lsn::AtomicLsn;
use crate::readers::Way;
use crate::resync::Mode;
use crate::resync::tests::world::{
    Resync, Site, assert_no_page_is_lost_or_leaked, checkpoint, digest, name, unload_all,
};
use crate::tree::{RowKey, Tree};
use fastrand::Rng;
use lsm_tree::Slice;
use std::sync::Arc;
use std::time::Duration;
use tandem_merge::{Draft, Kind, PageId, Side, is_leaf};

const KEY: &[u8] = b"key-1";
const KINDS: [Kind; 7] = [
    Kind::List,
    Kind::Hash,
    Kind::Set,
    Kind::Zset,
    Kind::Stream,
    Kind::Json,
    Kind::Bloom,
];
/// Number of elements that takes several inner pages.
const ELEMENTS: u32 = 500;

/// Writes an element of which a leaf has room for three. The names have a long prefix in common, and a long suffix.
fn put(draft: &mut Draft<'_>, key: &[u8], kind: Kind, number: u32) {
    let element = format!("{number:0600}{:600}", "").into_bytes();
    match kind {
        Kind::List => draft.push(key, Side::Right, &element),
        Kind::Set => draft.put(key, kind, &element, &[]),
        _ => draft.put(key, kind, &element, &0_f64.to_le_bytes()),
    };
}

/// Returns a master whose only collection is on disk.
fn site_with(kind: Kind, count: u32) -> Site {
    let mut site = Site::new(1, 1).write_as_master();
    site.command(|draft| (0..count).for_each(|number| put(draft, KEY, kind, number)));
    checkpoint(&site.database);
    unload_all(&site.database);
    site
}

/// Returns the pages with a number above `after`.
fn pages_after(tree: &Tree, after: u64) -> Vec<(PageId, Slice)> {
    let numbers = tree.page_numbers().into_iter().filter(|page| *page > after);
    let read = |page| (page, tree.row(&RowKey::of_page(page)).unwrap().unwrap());
    numbers.filter_map(PageId::new).map(read).collect()
}

fn inner_pages(tree: &Tree) -> Vec<PageId> {
    let inner = pages_after(tree, 0)
        .into_iter()
        .filter(|(_, bytes)| !is_leaf(bytes));
    inner.map(|(page, _)| page).collect()
}

fn damage_first_inner_page(database: &Database, bytes: Option<&[u8]>) {
    let tree = database.cells.tree();
    let page = inner_pages(&tree)[0];
    tree.ingest(|_, sink| sink.put_page(page, bytes)).unwrap();
}

#[test]
fn a_change_of_any_type_writes_one_path() {
    for kind in KINDS {
        let mut site = site_with(kind, 2_000);
        let tree = site.database.cells.tree();
        let last = tree.page_numbers().pop().unwrap();
        site.command(|draft| put(draft, KEY, kind, 2_000));
        checkpoint(&site.database);
        let state = tree.get(hash_key(KEY), KEY).unwrap().unwrap();
        assert!(state.len() < 2_000, "{kind:?}: {} bytes", state.len());
        let written = pages_after(&tree, last);
        let bytes: usize = written.iter().map(|(_, bytes)| bytes.len()).sum();
        assert!((1..20_000).contains(&bytes), "{kind:?}: {bytes} bytes");
        assert_no_page_is_lost_or_leaked(&site.database);
    }
}

#[test]
fn a_change_and_a_rename_read_no_page_of_another_path() {
    let mut site = site_with(Kind::List, ELEMENTS);
    damage_first_inner_page(&site.database, None);
    site.command(|draft| put(draft, KEY, Kind::List, 0));
    checkpoint(&site.database);
    site.command(|draft| assert!(draft.refer(KEY, b"key-2", true)));
    checkpoint(&site.database);
    assert_eq!(site.database.damage(), None);
}

#[test]
fn on_a_slow_disk_a_checkpoint_reads_the_replaced_pages_in_parallel() {
    const KEYS: u64 = 20;
    let keys = || (0..KEYS).map(|number| name(number).into_bytes());
    let mut site = Site::new(1, 1).write_as_master();
    for key in keys() {
        site.command(|draft| (0..ELEMENTS).for_each(|number| put(draft, &key, Kind::List, number)));
    }
    checkpoint(&site.database);
    unload_all(&site.database);
    for key in keys() {
        site.command(|draft| put(draft, &key, Kind::List, ELEMENTS));
    }
    let readers = Arc::clone(site.database.cells.tree().readers());
    readers.note(Duration::from_secs(1));
    let before = readers.count_of(Way::Threaded);
    checkpoint(&site.database);
    // The root of each key, and one inner page.
    assert_eq!(readers.count_of(Way::Threaded) - before, 2 * KEYS);
    assert_no_page_is_lost_or_leaked(&site.database);
}

#[test]
fn a_collection_with_an_unreadable_inner_page_is_an_error_but_can_be_deleted() {
    for bytes in [None, Some(&b"not a node"[..])] {
        let mut site = site_with(Kind::Hash, ELEMENTS);
        damage_first_inner_page(&site.database, bytes);
        let locked = site.database.lock_one(KEY, 0).unwrap();
        let count = locked.read(|view| view.draft().elements(KEY, Kind::Hash).count());
        count.expect_err("reports the page");
        drop(locked);
        site.database.digest(0).expect_err("reports the page");
        site.command(|draft| assert!(draft.delete(KEY)));
        assert!(site.database.checkpoint().unwrap());
        assert!(site.database.damage().is_some());
        assert!(site.database.cells.tree().page_numbers().len() <= 64);
    }
}

fn change(mut random: Rng, draft: &mut Draft<'_>) {
    let key = name(random.u64(..3)).into_bytes();
    let other = name(random.u64(..3)).into_bytes();
    let Some(kind) = draft.kind(&key) else {
        let kind = KINDS[random.usize(..5)];
        (0..ELEMENTS).for_each(|number| put(draft, &key, kind, number));
        return;
    };
    let first = random.usize(..draft.element_count(&key, kind));
    let count = random.choice([1, 10, 200]).unwrap();
    match random.u8(..12) {
        0 => drop(draft.delete(&key)),
        act @ 1..4 if draft.refer(&key, &other, act > 1) => {}
        1 => drop(draft.copy(&key, &other)),
        2 | 3 => drop(draft.rename(&key, &other)),
        4..7 if kind == Kind::List => drop(draft.cut(&key, first..first + count)),
        4..7 => {
            let elements = draft.elements(&key, kind).skip(first).take(count);
            let names: Vec<_> = elements.map(|(name, _)| name.to_vec()).collect();
            for name in names {
                draft.remove(&key, kind, &name);
            }
        }
        _ => (0..count).for_each(|_| put(draft, &key, kind, random.u32(..2 * ELEMENTS))),
    }
}

fn change_both(random: &mut Rng, sites: [&mut Site; 2]) {
    let random = random.fork();
    for site in sites {
        site.command(|draft| change(random.clone(), draft));
    }
}

#[test]
#[ignore = "long"]
fn no_page_is_lost_or_leaked_under_random_changes() {
    let mut inner_max = 0;
    for seed in 0..3 {
        let mut random = Rng::with_seed(seed);
        let mut site = Site::new(1, seed).write_as_master();
        let mut twin = Site::new(1, seed).write_as_master();
        let database = Arc::clone(&site.database);
        let cells = &database.cells;
        for _ in 0..40 {
            change_both(&mut random, [&mut site, &mut twin]);
            match random.u8(..10) {
                0..3 => checkpoint(&database),
                act @ 3..6 => {
                    let succeeds = act > 3;
                    let meanwhile = || {
                        change_both(&mut random, [&mut site, &mut twin]);
                        succeeds.then_some(()).ok_or(LogError::Full.into())
                    };
                    let written = cells.ingest_dirty(
                        &cells.tree(),
                        &mut Counts::default(),
                        &AtomicLsn::default(),
                        meanwhile,
                    );
                    assert_eq!(written.is_ok(), succeeds);
                    cells.flushed();
                }
                6..8 => unload_all(&database),
                _ => continue,
            }
            assert_no_page_is_lost_or_leaked(&database);
        }
        inner_max = inner_max.max(inner_pages(&cells.tree()).len());
        let (_directory, recovered) = site.after_crash();
        let replica = Site::new(2, seed);
        let mut resync = Resync::begin(&site, &replica, Mode::Merge);
        while resync.scan(&replica, 200_000) {}
        assert!(resync.is_ready());
        resync.receiver.switch().unwrap();
        for database in [&database, &recovered, &replica.database] {
            checkpoint(database);
            unload_all(database);
            assert_no_page_is_lost_or_leaked(database);
            assert_eq!(digest(database), twin.digest(), "seed {seed}");
        }
    }
    assert!(inner_max > 3, "{inner_max} inner pages");
}
