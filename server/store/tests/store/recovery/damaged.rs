//! Missing, empty and truncated files. Recovery refuses and names the file, rebuilds from the log, or reports a hole.
//! It never starts silently with less data.

use super::site::write_at;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_merge::{NEVER, Objects, Origin};
use tandem_proto::{Epoch, ServerId, StoredDatabase};
use tandem_store::database::{OpenReport, Repair, Retention};
use tandem_store::disk::{Disk, RealDisk};
use tandem_store::tree::Engine;
use tandem_store::{Database, Lsn, Options, StoreError};
use tempfile::TempDir;

type Opened = Result<(Arc<Database>, OpenReport), StoreError>;

fn open(directory: &Path, repair: Repair) -> Opened {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let options = Options {
        segment_bytes: 2_000,
        repair,
        ..Options::default()
    };
    Database::open(
        StoredDatabase(0),
        directory,
        &disk,
        &Engine::new(1 << 20, 64),
        options,
    )
}

fn begin_origin(database: &Database, incarnation: u64) {
    database.begin_origin(Origin {
        server_id: ServerId(1),
        epoch: Epoch::FIRST,
        incarnation,
    });
}

fn set(database: &Database, number: u64) {
    let key = format!("key-{number}").into_bytes();
    let written = write_at(database, &key, 1_000 + number, |draft| {
        draft.set(&key, &key, NEVER);
    });
    written.unwrap();
}

fn holds(database: &Database, number: u64) -> bool {
    let key = format!("key-{number}");
    let locked = database.lock_one(key.as_bytes(), 0).unwrap();
    locked
        .read(|view| view.object(key.as_bytes()).is_some())
        .unwrap()
}

fn digest(database: &Database) -> (u128, u64) {
    database.digest(NEVER - 1).unwrap()
}

/// Creates a database with 100 keys in its tree and ten more in its log, and returns its digest.
fn filled(is_purged: bool) -> (TempDir, (u128, u64)) {
    let directory = tempfile::tempdir().unwrap();
    let (database, _) = open(directory.path(), Repair::Refuse).unwrap();
    begin_origin(&database, 1);
    for number in 0..100 {
        set(&database, number);
    }
    assert!(database.checkpoint().unwrap());
    if is_purged {
        let keep = Retention {
            segments_min: 1,
            ..Retention::default()
        };
        let (purged, _) = database.purge(Lsn::MAX, keep).unwrap();
        assert!(purged > 0);
    }
    for number in 100..110 {
        set(&database, number);
    }
    database.seal().unwrap();
    let digest = digest(&database);
    assert_eq!(digest.1, 110);
    (directory, digest)
}

/// Returns the files that are needed to know the contents of the tree.
fn files(directory: &Path) -> Vec<PathBuf> {
    let inside = |path: &Path| {
        let entries = fs::read_dir(path).unwrap();
        entries
            .map(|entry| entry.unwrap().path())
            .collect::<Vec<_>>()
    };
    let tree = directory.join("tree-1");
    let mut files = vec![directory.join("MANIFEST")];
    // Only the newest version file matters.
    files.extend(["current", "v1"].map(|name| tree.join(name)));
    files.extend(inside(&tree.join("tables")));
    assert_eq!(files.len(), 4, "{files:?}");
    files
}

/// Removes and truncates a file in several ways, calling `then` after each, and finally restores it.
fn each_damage(path: &Path, mut then: impl FnMut(&str)) {
    let bytes = fs::read(path).unwrap();
    fs::remove_file(path).unwrap();
    then("removed");
    for length in [0, bytes.len() / 2, bytes.len().saturating_sub(40)] {
        fs::write(path, &bytes[..length]).unwrap();
        then(&format!("cut to {length}"));
    }
    fs::write(path, &bytes).unwrap();
}

#[test]
fn tables_that_are_left_alone_are_not_taken_for_a_new_database() {
    let (directory, _) = filled(true);
    let path = directory.path();
    let tables = files(path).pop().unwrap();
    fs::remove_file(path.join("MANIFEST")).unwrap();
    fs::remove_file(path.join("SYNCED")).unwrap();
    fs::remove_dir_all(path.join("log")).unwrap();
    for repair in [Repair::Refuse, Repair::Fill] {
        let refused = open(path, repair).map(drop).unwrap_err().to_string();
        assert!(refused.contains("only its tables"), "{refused}");
        assert!(tables.exists());
    }
    let (database, report) = open(path, Repair::GiveUp).unwrap();
    assert!(report.damage.is_some());
    assert_eq!(digest(&database).1, 0);
}

#[test]
fn a_refused_start_names_the_damaged_file_and_loses_nothing() {
    let (directory, digest_before) = filled(true);
    for path in files(directory.path()) {
        each_damage(&path, |how| {
            let case = format!("{} {how}", path.display());
            let refused = open(directory.path(), Repair::Refuse).map(|_| ());
            let text = refused.expect_err(&case).to_string();
            // For a damaged table, the error names the tree.
            let known = path.file_name().unwrap().to_str().unwrap();
            assert!(
                text.contains(known) || text.contains("tree-1"),
                "{case}: {text}"
            );
            assert!(text.contains("--accept-damaged-data yes"), "{text}");
        });
        let (database, _) = open(directory.path(), Repair::Refuse).unwrap();
        assert_eq!(digest(&database), digest_before, "{}", path.display());
    }
}

#[test]
fn lost_records_stay_a_hole_across_restarts_and_checkpoints() {
    for at in 0..4 {
        let (directory, _) = filled(true);
        fs::remove_file(&files(directory.path())[at]).unwrap();
        for _ in 0..2 {
            let (database, _) = open(directory.path(), Repair::Fill).unwrap();
            assert!(database.has_holes() && database.lacks_most_data());
            assert!(!holds(&database, 0) && holds(&database, 109));
            assert!(database.checkpoint().unwrap());
        }
    }
}

#[test]
fn a_lost_tree_is_used_again_when_its_file_is_back() {
    for at in 1..4 {
        let (directory, digest_before) = filled(true);
        each_damage(&files(directory.path())[at], |_| {
            let (database, _) = open(directory.path(), Repair::Fill).unwrap();
            assert!(database.lacks_most_data() && database.checkpoint().unwrap());
        });
        let (database, _) = open(directory.path(), Repair::Fill).unwrap();
        assert_eq!(
            (database.has_holes(), digest(&database)),
            (false, digest_before)
        );
    }
}

/// Creates a database with 5,000 keys and a damaged block. Its log overwrites every third key.
fn with_damage_that_the_replay_needs() -> TempDir {
    let (directory, _) = filled(true);
    let (database, _) = open(directory.path(), Repair::Refuse).unwrap();
    begin_origin(&database, 2);
    (110..5_000).for_each(|number| set(&database, number));
    assert!(database.checkpoint().unwrap());
    (110..5_000)
        .step_by(3)
        .for_each(|number| set(&database, number));
    let keep = Retention {
        segments_min: 1,
        ..Retention::default()
    };
    database.purge(Lsn::MAX, keep).unwrap();
    database.seal().unwrap();
    drop(database);
    let tables = fs::read_dir(directory.path().join("tree-1/tables")).unwrap();
    let table = tables
        .map(|it| it.unwrap().path())
        .max_by_key(|it| it.metadata().unwrap().len())
        .unwrap();
    let mut bytes = fs::read(&table).unwrap();
    let at = bytes.len() / 2;
    bytes[at] ^= 1;
    fs::write(table, bytes).unwrap();
    directory
}

#[test]
fn a_damaged_block_that_the_replay_needs_costs_only_its_own_keys() {
    let directory = with_damage_that_the_replay_needs();
    for _ in 0..2 {
        let (database, report) = open(directory.path(), Repair::Fill).unwrap();
        assert!(report.unknown_keys > 0 && !database.lacks_most_data());
        let is_readable = |number: &u64| {
            let key = format!("key-{number}");
            database.lock_one(key.as_bytes(), 0).is_ok()
        };
        let readable: Vec<u64> = (0..5_000).filter(is_readable).collect();
        assert!((4_800..5_000).contains(&readable.len()));
        assert!(readable.iter().all(|number| holds(&database, *number)));
        // A checkpoint would release the records that were left out.
        assert!(database.checkpoint().is_err());
    }
}

#[test]
fn accepting_a_damaged_block_that_the_replay_needs_keeps_the_other_keys() {
    let directory = with_damage_that_the_replay_needs();
    drop(open(directory.path(), Repair::Fill).unwrap());
    let (database, report) = open(directory.path(), Repair::GiveUp).unwrap();
    assert!((1..200).contains(&report.given_up), "{report:?}");
    assert!(database.cells.keys() > 4_800);
}

#[test]
fn a_complete_log_replaces_any_other_file() {
    for at in 0..4 {
        let (directory, digest_before) = filled(false);
        fs::remove_file(&files(directory.path())[at]).unwrap();
        let (database, report) = open(directory.path(), Repair::Refuse).unwrap();
        assert!(report.damage.is_some() && !database.has_holes());
        assert_eq!(digest(&database), digest_before);
        assert!(database.checkpoint().unwrap());
        drop(database);
        let (database, report) = open(directory.path(), Repair::Refuse).unwrap();
        assert_eq!(report.damage, None);
        assert_eq!(digest(&database), digest_before);
    }
}

#[test]
fn accepting_damaged_data_abandons_lost_records_and_allows_writes() {
    let (directory, _) = filled(true);
    fs::remove_file(directory.path().join("tree-1/current")).unwrap();
    let (database, report) = open(directory.path(), Repair::GiveUp).unwrap();
    assert!(report.given_up > 0 && !database.has_holes());
    assert!(!holds(&database, 0) && holds(&database, 109));
    begin_origin(&database, 2);
    set(&database, 200);
    assert!(database.checkpoint().unwrap());
    database.seal().unwrap();
    drop(database);
    let (database, _) = open(directory.path(), Repair::Refuse).unwrap();
    assert!(holds(&database, 200) && holds(&database, 109) && !database.has_holes());
}

/// Returns the non-empty segments of a database's log, oldest first.
fn segments(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory.join("log")).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let mut paths: Vec<PathBuf> = paths
        .filter(|path| fs::metadata(path).unwrap().len() > 0)
        .collect();
    paths.sort();
    paths
}

#[test]
fn synced_records_missing_from_the_last_segment_are_a_hole() {
    let (directory, digest_before) = filled(true);
    let path = segments(directory.path()).pop().unwrap();
    each_damage(&path, |how| {
        let (database, report) = open(directory.path(), Repair::Refuse).unwrap();
        assert!(!report.corruptions.is_empty(), "{how}");
        assert!(database.has_holes(), "{how}");
        drop(database);
        let (database, _) = open(directory.path(), Repair::Refuse).unwrap();
        assert!(database.has_holes(), "{how}, started again");
    });
    let (database, _) = open(directory.path(), Repair::Refuse).unwrap();
    assert_eq!(digest(&database), digest_before);
}

#[test]
fn a_segment_with_a_damaged_head_is_kept_until_the_data_is_complete() {
    let (directory, _) = filled(true);
    let path = segments(directory.path()).pop().unwrap();
    let mut bytes = fs::read(&path).unwrap();
    bytes[10] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let is_kept = || {
        let mut entries = fs::read_dir(directory.path()).unwrap();
        entries.any(|it| fs::read(it.unwrap().path()).is_ok_and(|found| found == bytes))
    };
    for _ in 0..2 {
        let (database, _) = open(directory.path(), Repair::Fill).unwrap();
        assert!(database.has_holes() && is_kept());
    }
    drop(open(directory.path(), Repair::GiveUp).unwrap());
    assert!(!is_kept());
}

#[test]
fn missing_unsynced_records_are_a_torn_tail_and_not_a_hole() {
    let (directory, _) = filled(true);
    let (database, _) = open(directory.path(), Repair::Refuse).unwrap();
    begin_origin(&database, 2);
    set(&database, 300);
    database.sync().unwrap();
    set(&database, 301);
    database.flush_all().unwrap();
    drop(database);
    let path = segments(directory.path()).pop().unwrap();
    let bytes = fs::read(&path).unwrap();
    // A sync point follows the record.
    fs::write(&path, &bytes[..bytes.len() - 20]).unwrap();
    let (database, report) = open(directory.path(), Repair::Refuse).unwrap();
    assert!(report.torn_bytes > 0 && report.corruptions.is_empty());
    assert!(!database.has_holes());
    assert!(holds(&database, 300) && !holds(&database, 301));
}

/// A symlink loop makes a file inaccessible without damaging it.
#[test]
fn an_inaccessible_file_is_not_mistaken_for_a_damaged_one() {
    let (directory, whole) = filled(true);
    for path in files(directory.path()) {
        let aside = path.with_extension("aside");
        fs::rename(&path, &aside).unwrap();
        std::os::unix::fs::symlink(&path, &path).unwrap();
        let opened = open(directory.path(), Repair::Fill);
        assert!(opened.is_err(), "{} was taken for damaged", path.display());
        fs::remove_file(&path).unwrap();
        fs::rename(&aside, &path).unwrap();
    }
    let (database, report) = open(directory.path(), Repair::Refuse).unwrap();
    assert_eq!((digest(&database), report.damage), (whole, None));
}
