//! Repairs between databases with damaged tables.

mod interrupted;
mod left_out;

use crate::lsn::Lsn;
use std::fs;
use std::ops::{ControlFlow, Range};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Kind, NEVER};
use tandem_proto::StoredDatabase;
use tempfile::TempDir;

use super::{RepairError, RepairStep};
use crate::database::{Database, Options, Repair, Retention};
use crate::disk::{Disk, RealDisk};
use crate::due::Lane;
use crate::resync::Mode;
use crate::resync::tests::world::{LATE_MS, Link, Resync, Site, copy_of, digest, open, unload_all};
use crate::tree::{Engine, IndexKey};

const KEYS: usize = 200;

fn name(key: usize) -> String {
    format!("cold-{key}")
}

/// Writes strings that have stubs and expiries.
fn set(site: &mut Site, keys: Range<usize>) {
    let mut random = site.random.fork();
    site.command(|draft| {
        for key in keys {
            let mut value = [0; 100];
            random.fill(&mut value);
            draft.set(name(key).as_bytes(), &value, stamp_of_ms(2 * LATE_MS));
        }
    });
}

fn send(from: &Site, to: &Site) {
    let oldest = from.database.log.oldest_lsn();
    Link::new(&from.database, oldest).apply(&to.database, u64::MAX);
}

fn save(site: &Site) {
    assert!(site.database.checkpoint().unwrap());
    unload_all(&site.database);
}

/// Returns two masters with the same keys, in one table each.
fn pair() -> (Site, Site) {
    let mut one = Site::new(1, 0).write_as_master();
    let two = Site::new(2, 0).write_as_master();
    set(&mut one, 0..KEYS);
    send(&one, &two);
    save(&one);
    save(&two);
    (one, two)
}

/// Like [`save`], so that the log so far can be purged.
fn save_in_new_segment(site: &Site) {
    site.database.begin_segment();
    site.database.sync().unwrap();
    save(site);
}

fn purge(database: &Database) {
    assert!(database.purge(Lsn::MAX, Retention::default()).unwrap().0 > 0);
}

/// Returns masters with the same keys, which are no longer in their logs.
fn purged_sites<const COUNT: usize>() -> [Site; COUNT] {
    let mut sites: [Site; COUNT] =
        std::array::from_fn(|at| Site::new(at as u32 + 1, 0).write_as_master());
    set(&mut sites[0], 0..KEYS);
    for site in &sites[1..] {
        send(&sites[0], site);
    }
    for site in &sites {
        save_in_new_segment(site);
        purge(&site.database);
    }
    sites
}

/// Like [`Site::after_crash`], for an instance that others can repair.
fn recovered(site: &Site) -> (TempDir, Arc<Database>) {
    site.database.flush_all().unwrap();
    let directory = copy_of(site.directory.path());
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let options = Options {
        repair: Repair::Fill,
        ..site.database.options.clone()
    };
    let engine = Engine::new(4 << 20, 64);
    let (database, _) =
        Database::open(StoredDatabase(0), directory.path(), &disk, &engine, options).unwrap();
    (directory, database)
}

/// Restarts with a bad byte that the replay needs.
fn restart_with_damage(site: &mut Site, at: usize) {
    damage(&site.database, |bytes| bytes[at] ^= 1);
    let (directory, database) = recovered(site);
    assert!(database.check_complete().is_err());
    site.database = database;
    site.directory = directory;
}

fn newest_table(database: &Database) -> PathBuf {
    let tables = database.cells.tree().directory().unwrap().join("tables");
    let names = fs::read_dir(&tables)
        .unwrap()
        .map(|it| it.unwrap().file_name());
    let ids = names.map(|name| name.to_str().unwrap().parse::<u64>().unwrap());
    tables.join(ids.max().unwrap().to_string())
}

fn is_intact(database: &Database) -> bool {
    let tree = database.cells.tree();
    tree.scrub(&mut |_| ControlFlow::Continue(())).is_ok()
}

/// Changes the newest table, and lets the scrub find that.
fn damage(database: &Database, change: impl FnOnce(&mut [u8])) {
    let table = newest_table(database);
    let mut bytes = fs::read(&table).unwrap();
    change(&mut bytes);
    fs::write(table, bytes).unwrap();
    assert!(!is_intact(database));
}

/// Runs a step, and returns the bytes that it has fetched; `None` at the end.
fn step(database: &Database, source: &Site) -> Result<Option<usize>, RepairError> {
    match database.repair_step()? {
        RepairStep::Done => Ok(None),
        RepairStep::Advanced => Ok(Some(0)),
        RepairStep::Needs(lost) => {
            let copy = source.database.copy_range(lost.request())?;
            database.restore_range(&lost, &copy)?;
            Ok(Some(copy.len()))
        }
    }
}

fn repair(database: &Database, source: &Site) -> Result<usize, RepairError> {
    let mut total = 0;
    while let Some(bytes) = step(database, source)? {
        total += bytes;
    }
    assert!(is_intact(database));
    Ok(total)
}

fn assert_survives_a_crash(site: &Site, expected: (u128, u64), keys: usize) {
    let (_directory, restarted) = site.after_crash();
    for database in [&site.database, &restarted] {
        assert_eq!(digest(database), expected);
        assert_eq!(database.cells.keys(), keys as i64);
    }
}

#[test]
fn a_bad_byte_anywhere_in_a_table_costs_at_most_one_block() {
    let (source, site) = pair();
    let expected = site.digest();
    let length = newest_table(&site.database).metadata().unwrap().len() as usize;
    for at in (0..length).rev().step_by(3_000) {
        let (directory, database) = site.after_crash();
        damage(&database, |bytes| bytes[at] ^= 1);
        assert!(repair(&database, &source).unwrap() < 6_000, "byte {at}");
        drop(database);
        let database = open(directory.path());
        assert_eq!(digest(&database), expected, "byte {at}");
        assert_eq!(database.cells.keys(), KEYS as i64);
        while database.index_step().unwrap() {}
        let tree = database.cells.tree();
        let rows = tree.index_rows(Lane::Expiry, &IndexKey::first_at(0));
        let live = rows.filter_map(|row| row.unwrap().state_bytes);
        assert_eq!(live.count(), KEYS, "byte {at}");
    }
}

#[test]
fn a_repair_continues_after_a_crash_at_each_step() {
    let (source, mut site) = pair();
    damage(&site.database, |bytes| bytes[10_000] ^= 1);
    while step(&site.database, &source).unwrap().is_some() {
        let (directory, database) = site.after_crash();
        site.database = database;
        site.directory = directory;
    }
    assert_survives_a_crash(&site, source.digest(), KEYS);
}

#[test]
fn a_lost_table_keeps_the_writes_and_deletions_that_the_source_lacks() {
    let (source, mut site) = pair();
    set(&mut site, 0..50);
    site.command(|draft| {
        for key in 50..100 {
            draft.delete(name(key).as_bytes());
        }
        draft.put(b"hash", Kind::Hash, b"field", b"value");
    });
    save(&site);
    // These changes of lost keys are only in memory.
    set(&mut site, 40..60);
    let expected = site.digest();
    damage(&site.database, |bytes| bytes.fill(0));
    repair(&site.database, &source).unwrap();
    assert_survives_a_crash(&site, expected, KEYS - 50 + 10 + 1);
}

#[test]
fn damaged_masters_repair_each_other_while_each_waits_to_apply_a_write_to_a_lost_key() {
    let (mut one, mut two) = pair();
    damage(&one.database, |bytes| bytes[1_000] ^= 1);
    damage(&two.database, |bytes| bytes[15_000] ^= 1);
    let lost_key = |site: &Site| {
        let is_lost = |key: &String| site.database.lock_one(key.as_bytes(), 0).is_err();
        (0..KEYS).map(name).find(is_lost).unwrap()
    };
    let first = lost_key(&one);
    let second = lost_key(&two);
    let former = two.string(&first);
    two.command(|draft| draft.set(first.as_bytes(), b"new", NEVER));
    one.command(|draft| {
        draft.delete(second.as_bytes());
    });

    repair(&one.database, &two).unwrap();
    repair(&two.database, &one).unwrap();
    assert_eq!(one.string(&first), former);
    assert!(two.string(&second).is_some());
    send(&one, &two);
    send(&two, &one);
    assert_survives_a_crash(&one, two.digest(), KEYS - 1);
}

#[test]
fn a_source_whose_recovery_has_left_out_a_record_copies_its_keys_from_the_log() {
    let (mut source, site) = pair();
    set(&mut source, 0..KEYS);
    send(&source, &site);
    save(&site);
    let expected = site.digest();
    let keys = (0..KEYS).map(|key| name(key).into_bytes());
    source.database.cells.tree().refuse_keys(keys.collect());
    source.database.lacks_record.store(true, Ordering::Release);
    damage(&site.database, |bytes| bytes[1_000] ^= 1);
    assert!(repair(&site.database, &source).unwrap() > 0);
    assert_survives_a_crash(&site, expected, KEYS);
}

#[test]
fn a_source_that_has_only_later_states_of_the_lost_keys_is_not_used() {
    let (mut source, site) = pair();
    damage(&site.database, |bytes| bytes[1_000] ^= 1);
    set(&mut source, 0..KEYS);
    save(&source);
    let refused = repair(&site.database, &source);
    assert!(
        matches!(refused, Err(RepairError::UnknownKey)),
        "{refused:?}"
    );
    source.flush();
    save(&source);
    let refused = repair(&site.database, &source);
    assert!(matches!(refused, Err(RepairError::Replaced)), "{refused:?}");
    assert!(site.database.damage().is_some());
}

#[test]
fn a_source_that_has_given_up_its_data_deletes_no_keys() {
    let (source, site) = pair();
    let tree = source.database.cells.tree();
    let emptied = tree.ingest(|_, sink| {
        tree.scan(0, u64::MAX).try_for_each(|stored| {
            let stored = stored?;
            sink.put(stored.hash, stored.key(), None::<Vec<u8>>)
        })
    });
    emptied.unwrap();
    damage(&site.database, |bytes| bytes[1_000] ^= 1);
    let refused = repair(&site.database, &source);
    assert!(
        matches!(refused, Err(RepairError::EmptyCopy)),
        "{refused:?}"
    );
}

#[test]
fn a_tree_that_the_start_has_given_up_goes_when_its_replacement_is_complete() {
    for mode in [Mode::Merge, Mode::Replace] {
        let [source, mut site] = purged_sites::<2>();
        fs::remove_file(site.directory.path().join("tree-1/current")).unwrap();
        let (directory, database) = recovered(&site);
        site.database = database;
        site.directory = directory;
        let abandoned = site.directory.path().join("tree-1");
        save(&site);
        let resync = Resync::scanned(&source, &site, mode);
        assert!(abandoned.exists());
        resync.receiver.switch().unwrap();
        assert!(!abandoned.exists());
        assert_eq!(site.digest(), source.digest());
    }
}

#[test]
fn a_start_does_not_return_to_a_tree_that_a_merge_has_replaced() {
    let [mut source, mut site] = purged_sites::<2>();
    let intact = copy_of(&site.directory.path().join("tree-1"));
    fs::remove_file(site.directory.path().join("tree-1/current")).unwrap();
    let (directory, database) = recovered(&site);
    site.database = database;
    site.directory = directory;
    set(&mut source, 0..KEYS);
    let resync = Resync::scanned(&source, &site, Mode::Merge);
    resync.receiver.switch().unwrap();
    // A crash or an error has prevented its removal, and it can be opened again.
    fs::rename(intact.path(), site.directory.path().join("tree-1")).unwrap();
    assert_survives_a_crash(&site, source.digest(), KEYS);
}
