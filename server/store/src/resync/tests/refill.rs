//! Full resyncs from and into trees with a damaged block.

use super::world::{Link, Resync, Site, checkpoint, copy_of, open, unload_all};
use crate::database::{Database, Retention};
use crate::error::{ResyncError, StoreError};
use crate::lsn::Lsn;
use crate::resync::{FullResync, Mode, Source};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use tandem_merge::NEVER;

const KEYS: usize = 1_000;

/// Returns two masters with the same keys, which are only in their trees.
fn filled() -> (Site, Site) {
    let mut source = Site::new(1, 0).write_as_master();
    let receiver = Site::new(2, 0).write_as_master();
    source.command(|draft| {
        for key in 0..KEYS {
            draft.set(format!("cold-{key}").as_bytes(), &[b'x'; 200], NEVER);
        }
    });
    Link::new(&source.database, Lsn::ZERO).apply(&receiver.database, u64::MAX);
    for site in [&source, &receiver] {
        checkpoint(&site.database);
        unload_all(&site.database);
    }
    (source, receiver)
}

/// Flips a bit in the middle of the largest table of a tree.
pub(super) fn flip(tree: &Path) -> PathBuf {
    let tables = std::fs::read_dir(tree.join("tables")).expect("lists");
    let tables = tables.map(|it| it.expect("an entry").path());
    let table = tables.max_by_key(|it| it.metadata().expect("a file").len());
    let table = table.expect("a table");
    flip_middle(&table);
    table
}

fn flip_middle(table: &Path) {
    let mut bytes = std::fs::read(table).expect("reads");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(table, bytes).expect("writes");
}

fn tree_of(site: &Site) -> PathBuf {
    site.directory
        .path()
        .join(site.database.cells.tree().name())
}

fn readable(database: &Database) -> usize {
    let is_readable = |key: &usize| {
        let key = format!("cold-{key}");
        let locked = database.lock_one(key.as_bytes(), 0);
        locked.is_ok_and(|it| {
            it.read(|view| view.is_shown(key.as_bytes()))
                .expect("reads")
        })
    };
    (0..KEYS).filter(is_readable).count()
}

/// Damages a block, and returns the number of keys that can still be read.
fn damage(site: &Site) -> usize {
    unload_all(&site.database);
    flip(&tree_of(site));
    let count = readable(&site.database);
    assert!((KEYS / 2..KEYS).contains(&count), "{count}");
    count
}

#[test]
fn a_refill_keeps_local_writes_and_deletions_and_survives_a_crash_at_its_switch() {
    let (mut source, mut receiver) = filled();
    // Earlier records would load their keys into the receiver's memory.
    let mut link = Link::new(&source.database, source.database.log.written());
    source.command(|draft| draft.set(b"key-1", b"deleted later", NEVER));
    link.apply(&receiver.database, u64::MAX);
    receiver.command(|draft| {
        draft.delete(b"key-1");
        draft.set(b"key-2", b"only here", NEVER);
    });
    let left = damage(&receiver);

    let resync = Resync::scanned(&source, &receiver, Mode::Merge);
    assert_eq!(readable(&receiver.database), left);
    receiver.images.armed.store(true, Ordering::Relaxed);
    resync.receiver.switch().expect("switches");

    assert_eq!(receiver.database.damage(), None);
    assert_eq!(readable(&receiver.database), KEYS);
    assert_eq!(receiver.string("key-1"), None);
    assert_eq!(receiver.string("key-2").as_deref(), Some("only here"));
    let (before, after) = receiver.images.taken.lock().take().expect("a manifest");
    assert_eq!(readable(&open(before.path())), left);
    assert_eq!(super::digest(&open(after.path())), receiver.digest());
}

#[test]
fn a_new_tree_that_does_not_read_back_replaces_nothing() {
    let (source, receiver) = filled();
    let left = damage(&receiver);
    let mut resync = Resync::scanned(&source, &receiver, Mode::Merge);
    // The other tables are shared with the old tree.
    let tables = resync
        .receiver
        .tree()
        .directory()
        .expect("files")
        .join("tables");
    for table in std::fs::read_dir(tables).expect("lists") {
        let table = table.expect("an entry");
        if table.metadata().expect("a file").nlink() == 1 {
            flip_middle(&table.path());
        }
    }

    let failed = resync.receiver.switch();
    assert!(matches!(failed, Err(StoreError::Tree(_))), "{failed:?}");
    assert_eq!(readable(&receiver.database), left);
    let restarted = copy_of(receiver.directory.path());
    assert_eq!(readable(&open(restarted.path())), left);
}

#[test]
fn a_refill_is_refused_if_it_would_lose_writes_that_are_no_longer_in_the_log() {
    let (source, mut receiver) = filled();
    receiver.command(|draft| draft.set(b"key-1", b"only here", NEVER));
    receiver.database.begin_segment();
    receiver.database.sync().expect("syncs");
    checkpoint(&receiver.database);
    let purged = receiver.database.purge(Lsn::MAX, Retention::default());
    assert!(purged.expect("purges").0 > 0);
    damage(&receiver);
    let attempt = || {
        let mut scan = Source::begin(&source.database)?;
        let mut link = Link::new(&source.database, scan.lsn());
        link.announce(&receiver.database);
        let history = scan.history();
        let mut resync = FullResync::begin(&receiver.database, Mode::Merge, history, &link.map, 0)?;
        let mut packed = Vec::new();
        while let Some(chunk) = scan.next_chunk(1 << 16, &mut packed)? {
            resync.chunk(chunk, std::mem::take(&mut packed))?;
        }
        resync.end_scan()
    };

    assert!(matches!(attempt(), Err(StoreError::Tree(_))));
    assert!(matches!(
        attempt(),
        Err(StoreError::Resync(ResyncError::SourceLacksRecords))
    ));
    assert_eq!(receiver.string("key-1").as_deref(), Some("only here"));
}

#[test]
fn a_scan_that_has_met_damage_fails_at_once_until_the_file_is_back() {
    let (source, _) = filled();
    let chunks = || {
        let mut scan = Source::begin(&source.database).expect("begins");
        let mut next = || scan.next_chunk(1 << 16, &mut Vec::new()).ok().flatten();
        std::iter::from_fn(&mut next).count()
    };
    flip(&tree_of(&source));
    let until_damage = chunks();
    assert!(until_damage > 0);
    assert_eq!(chunks(), 0);
    flip(&tree_of(&source));
    assert!(chunks() > until_damage);
}
