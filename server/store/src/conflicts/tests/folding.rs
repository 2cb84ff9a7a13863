//! Tests that hot keys leave room for other conflicts, and that release 0.2.0 and this one read each other's entries.

use super::{THREE, conflict, conflicts, kept_and_dropped, open, read};
use crate::conflicts::entry::Entry;
use crate::conflicts::file::NAME;
use crate::conflicts::journal::ConflictJournal;
use crate::conflicts::ring::{Settings, TRACES_MAX};
use std::ops::Range;
use tandem_merge::codec::Reader;
use tandem_proto::ServerId;
use tandem_proto::conflict::{Conflict, Rule};

fn hot(sequence: u64) -> Conflict {
    Conflict {
        key: b"hot".to_vec(),
        ..conflict(sequence)
    }
}

fn repeats(sequences: Range<u64>) -> Vec<Conflict> {
    sequences.map(hot).collect()
}

fn folded(sequence: u64, count: u64) -> Conflict {
    Conflict {
        count,
        ..hot(sequence)
    }
}

fn hot_field(sequence: u64, field: u64) -> Conflict {
    Conflict {
        field: Some(field.to_string().into_bytes()),
        ..hot(sequence)
    }
}

fn entries(journal: &ConflictJournal) -> Vec<Conflict> {
    read(journal, "").conflicts
}

fn counts(journal: &ConflictJournal) -> Vec<u64> {
    entries(journal).iter().map(|it| it.count).collect()
}

fn copy(source: &ConflictJournal, receiver: &ConflictJournal) {
    receiver.import(&source.export(&mut 0)).unwrap();
}

#[test]
fn alternating_repeats_take_one_entry_each_with_the_latest_loser() {
    let journal = ConflictJournal::default();
    journal.configure(THREE);
    journal.note(conflicts(0..1));
    journal.note((1..=100).map(|it| hot_field(it, it % 2)).collect());
    let last = |sequence| Conflict {
        count: 50,
        ..hot_field(sequence, sequence % 2)
    };
    assert_eq!(entries(&journal), [conflict(0), last(99), last(100)]);
    assert_eq!(kept_and_dropped(&journal), (3, 0));
    assert_eq!(journal.status().folded(), 98);
}

#[test]
fn a_repeat_counts_once_in_any_order() {
    let journal = ConflictJournal::default();
    journal.note([3, 1, 3, 4, 2, 1].map(hot).to_vec());
    assert_eq!(entries(&journal), [folded(4, 4)]);
}

#[test]
fn another_master_rule_or_database_is_no_repeat() {
    let mut all = repeats(0..4);
    all[1].loser.server_id = ServerId(3);
    all[2].rule = Rule::LongerExpiry;
    all[3].database = 1;
    let journal = ConflictJournal::default();
    journal.note(all.clone());
    assert_eq!(entries(&journal), all);
}

#[test]
fn a_key_with_many_fields_drops_its_own_entries() {
    let journal = ConflictJournal::default();
    journal.configure(THREE);
    journal.note(conflicts(0..1));
    journal.note((1..100).map(|it| hot_field(it, it)).collect());
    let wanted = [conflict(0), hot_field(98, 98), hot_field(99, 99)];
    assert_eq!(entries(&journal), wanted);
    assert_eq!(kept_and_dropped(&journal), (3, 97));
}

#[test]
fn a_dropped_entry_counts_with_its_repeats_and_does_not_return() {
    let source = ConflictJournal::default();
    source.note(repeats(0..5));
    let journal = ConflictJournal::default();
    journal.configure(THREE);
    copy(&source, &journal);
    journal.note(conflicts(5..8));
    copy(&source, &journal);
    assert_eq!(entries(&journal), conflicts(5..8));
    assert_eq!(kept_and_dropped(&journal), (3, 5));
}

#[test]
fn a_cursor_reaches_an_entry_again_after_a_repeat() {
    let journal = ConflictJournal::default();
    journal.note(vec![hot(0), conflict(1)]);
    let cursor = read(&journal, "COUNT 1").cursor;
    journal.note(repeats(2..3));
    let rest = read(&journal, &cursor.to_string());
    assert_eq!(rest.conflicts, [conflict(1), folded(2, 2)]);
}

#[test]
fn instances_agree_on_the_count_and_then_send_nothing() {
    let [one, two] = [ConflictJournal::default(), ConflictJournal::default()];
    one.note(repeats(0..10));
    two.note(repeats(9..10));
    copy(&one, &two);
    // The records can arrive after the entry that counts them.
    two.note(repeats(0..12));
    copy(&two, &one);
    let mut cursor = 0;
    two.export(&mut cursor);
    copy(&one, &two);
    assert_eq!(two.export(&mut cursor), b"");
    assert_eq!(entries(&one), [folded(11, 12)]);
    assert_eq!(entries(&two), [folded(11, 12)]);
}

#[test]
fn omitted_fields_are_folded_apart_on_every_instance() {
    let source = ConflictJournal::default();
    source.configure(Settings {
        keeps_values: false,
        ..THREE
    });
    source.note(vec![hot_field(0, 0), hot_field(0, 1), hot_field(1, 1)]);
    let journal = ConflictJournal::default();
    copy(&source, &journal);
    assert_eq!(counts(&journal), [1, 2]);
    journal.note(vec![hot_field(2, 0)]);
    assert_eq!(counts(&journal), [2, 2]);
}

#[test]
fn a_flood_neither_blocks_an_older_import_nor_counts_twice_in_a_recovery() {
    let directory = tempfile::tempdir().unwrap();
    let count = TRACES_MAX as u64 + 10;
    let before = open(directory.path());
    before.note(repeats(1..count + 1));
    before.save();

    let after = open(directory.path());
    after.note(repeats(1..count + 2));
    after.end_recovery();
    let source = ConflictJournal::default();
    source.note(conflicts(0..1));
    copy(&source, &after);
    assert_eq!(entries(&after), [folded(count + 1, count + 1), conflict(0)]);
}

#[test]
fn a_file_of_release_0_2_0_is_read_and_folded() {
    let directory = tempfile::tempdir().unwrap();
    // Format 1, 7 removed entries, 7 dropped conflicts, no horizon and no traces.
    let mut bytes = vec![1, 7, 7, 0, 0];
    for one in [hot(0), conflict(1), hot(2), hot(3)] {
        Entry::new(one).encode(&mut bytes);
    }
    let sum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&sum.to_le_bytes());
    std::fs::write(directory.path().join(NAME), bytes).unwrap();
    let journal = open(directory.path());
    assert_eq!(entries(&journal), [conflict(1), folded(3, 3)]);
    assert_eq!(read(&journal, "COUNT 1").cursor, 11);
    assert_eq!(journal.status().total, 11);
}

#[test]
fn release_0_2_0_reads_a_folded_entry_as_its_latest_loser_and_a_duplicate() {
    let journal = ConflictJournal::default();
    journal.note(repeats(0..5));
    let packed = journal.export(&mut 0);
    let mut reader = Reader::new(&packed);
    let first = Entry::decode(&mut reader).unwrap();
    let second = Entry::decode(&mut reader).unwrap();
    assert!(reader.is_empty());
    assert_eq!(*first.conflict, hot(4));
    assert_eq!(second.fingerprint, first.fingerprint);
    assert_eq!(second.conflict.loser.time_ms, first.conflict.loser.time_ms);
}
