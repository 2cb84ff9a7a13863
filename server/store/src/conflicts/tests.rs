//! Tests of the journal's limits, cursors, file and exchange.

mod folding;

use super::entry::FIELD_BYTES_MAX;
use super::file::NAME;
use super::journal::ConflictJournal;
use super::ring::{BYTES_MAX, KEY_BYTES_MAX, Settings, TRACES_MAX};
use crate::disk::RealDisk;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use tandem_proto::conflict::{Conflict, Excerpt, Page, Query, Rule, Write};
use tandem_proto::{Epoch, ServerId};

const THREE: Settings = Settings {
    entries_max: 3,
    keeps_values: true,
};

/// Returns a conflict with a key of its own.
fn conflict(sequence: u64) -> Conflict {
    let write = |server_id| Write {
        server_id: ServerId(server_id),
        epoch: Epoch::FIRST,
        incarnation: u64::MAX,
        sequence,
        time_ms: sequence,
        value: Some(Excerpt::of(b"secret")),
    };
    Conflict {
        database: 0,
        key: format!("key{sequence}").into_bytes(),
        field: Some(b"secret".to_vec()),
        rule: Rule::LaterValue,
        loser: write(1),
        winner: write(2),
        count: 1,
    }
}

fn conflicts(sequences: Range<u64>) -> Vec<Conflict> {
    sequences.map(conflict).collect()
}

fn open(directory: &Path) -> ConflictJournal {
    ConflictJournal::open(Arc::new(RealDisk), directory, THREE)
}

fn read(journal: &ConflictJournal, line: &str) -> Page {
    let words: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
    journal.read(&Query::parse(&words).unwrap(), |it| Some(it.clone()))
}

fn kept_and_dropped(journal: &ConflictJournal) -> (u64, u64) {
    let status = journal.status();
    (status.kept, status.dropped)
}

#[test]
fn cursors_continue_in_both_directions_past_dropped_entries() {
    let journal = ConflictJournal::default();
    journal.configure(THREE);
    journal.note(conflicts(1..6));
    for (line, cursor, sequences) in [
        ("COUNT 2", 5, vec![3, 4]),
        ("5", 0, vec![5]),
        ("1", 0, vec![3, 4, 5]),
        ("18446744073709551615", 0, vec![]),
        ("REV COUNT 2", 3, vec![5, 4]),
        ("3 REV", 0, vec![3]),
        ("2 REV", 0, vec![]),
    ] {
        let conflicts = sequences.into_iter().map(conflict).collect();
        assert_eq!(read(&journal, line), Page { cursor, conflicts }, "{line}");
    }
}

#[test]
fn a_call_that_finds_nothing_is_bounded_too() {
    let journal = ConflictJournal::default();
    journal.note(conflicts(1..1_500));
    assert_eq!(
        journal.read(&Query::parse(&[]).unwrap(), |_| None).cursor,
        1_001
    );
}

#[test]
fn long_keys_and_fields_stay_within_the_limits() {
    let journal = ConflictJournal::default();
    let long = |sequence: u64, key_bytes: usize| Conflict {
        key: format!("{sequence:0key_bytes$}").into_bytes(),
        field: Some(vec![0; 2 * FIELD_BYTES_MAX]),
        ..conflict(sequence)
    };
    journal.note(vec![long(0, KEY_BYTES_MAX + 1)]);
    assert_eq!(kept_and_dropped(&journal), (0, 1));
    journal.note((1..600).map(|it| long(it, KEY_BYTES_MAX)).collect());
    assert_eq!(journal.status().total, 600);
    assert!(journal.status().kept as usize * KEY_BYTES_MAX < BYTES_MAX);
    assert_eq!(
        read(&journal, "").conflicts[0].field,
        Some(vec![0; FIELD_BYTES_MAX])
    );
}

#[test]
fn recovery_counts_nothing_twice() {
    let directory = tempfile::tempdir().unwrap();
    let before = open(directory.path());
    before.save();
    assert!(!directory.path().join(NAME).exists());
    before.note(conflicts(0..5));
    before.note_unrecorded(10);
    before.save();

    let after = open(directory.path());
    after.note(conflicts(0..6));
    after.note_unrecorded(10);
    assert_eq!(kept_and_dropped(&after), (3, 13));
    assert_eq!(read(&after, "").conflicts, conflicts(3..6));
    after.end_recovery();
    after.note_unrecorded(1);
    assert_eq!(kept_and_dropped(&after), (3, 14));
}

#[test]
fn a_failed_save_is_repeated_and_a_damaged_file_is_ignored() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("missing");
    let journal = open(&directory);
    journal.note(conflicts(0..1));
    journal.save();
    assert!(journal.has_save_failed());
    std::fs::create_dir(&directory).unwrap();
    journal.save();
    assert!(!journal.has_save_failed());
    assert_eq!(open(&directory).status().total, 1);

    let mut bytes = std::fs::read(directory.join(NAME)).unwrap();
    bytes[2] ^= 1;
    std::fs::write(directory.join(NAME), bytes).unwrap();
    assert_eq!(open(&directory).status().total, 0);
}

#[test]
fn omitted_values_and_members_leave_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let journal = open(directory.path());
    let saves_secret = || {
        journal.save();
        let bytes = std::fs::read(directory.path().join(NAME)).unwrap();
        String::from_utf8_lossy(&bytes).contains("secret")
    };
    journal.note(conflicts(0..1));
    assert!(saves_secret());
    journal.configure(Settings {
        keeps_values: false,
        ..THREE
    });
    assert!(!saves_secret());
    journal.note(conflicts(0..2));
    assert!(!saves_secret());
    assert_eq!(kept_and_dropped(&journal), (2, 0));
}

#[test]
fn a_dropped_entry_never_returns_from_another_instance() {
    let source = ConflictJournal::default();
    source.note(conflicts(0..5));
    let mut cursor = 0;
    let packed = source.export(&mut cursor);
    assert_eq!(source.export(&mut cursor), b"");

    let journal = ConflictJournal::default();
    journal.configure(THREE);
    for _ in 0..2 {
        journal.import(&packed).unwrap();
        assert_eq!(kept_and_dropped(&journal), (3, 2));
    }
    assert_eq!(read(&journal, "").conflicts, conflicts(2..5));
}

#[test]
fn an_import_from_before_the_oldest_trace_is_counted_apart_from_the_total() {
    let source = ConflictJournal::default();
    source.note(conflicts(0..5));
    let journal = ConflictJournal::default();
    journal.configure(THREE);
    let total = TRACES_MAX as u64 + 10;
    journal.note(conflicts(0..total));
    source.note(conflicts(total - 1..total));
    journal.import(&source.export(&mut 0)).unwrap();
    assert_eq!(journal.ignored(), 5);
    assert_eq!(journal.status().total, total);
    assert_eq!(read(&journal, "").conflicts, conflicts(total - 3..total));
}

#[test]
fn a_cleared_journal_is_gone_without_a_save() {
    let directory = tempfile::tempdir().unwrap();
    let journal = open(directory.path());
    journal.note(conflicts(0..5));
    journal.save();
    journal.clear();
    assert_eq!(open(directory.path()).status().total, 0);
}
