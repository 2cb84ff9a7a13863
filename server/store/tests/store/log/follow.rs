//! A reader that follows a growing log, and one whose segment is purged.

use super::journal::Journal;
use std::sync::Arc;
use tandem_sim::disk::SimDisk;
use tandem_store::Lsn;
use tandem_store::log::{Class, LogReader, ReadError, RecentBudget};

fn open(journal: &Journal, lsn: Lsn) -> LogReader {
    LogReader::open(Arc::clone(&journal.log), lsn).unwrap()
}

/// Reads all records up to the limit.
fn records(reader: &mut LogReader, limit: Lsn) -> Vec<Vec<u8>> {
    let mut found = Vec::new();
    let mut before = reader.lsn();
    while let Some(entry) = reader.next(limit).unwrap() {
        assert!(entry.start >= before && entry.end > entry.start && entry.end <= limit);
        before = entry.end;
        if entry.class == Class::Record {
            found.push(entry.payload.to_vec());
        }
    }
    found
}

#[test]
fn a_reader_follows_a_growing_log_across_segments() {
    for segment_bytes in [1, 500, 40_000, u64::MAX] {
        let mut journal = Journal::open(&SimDisk::default(), segment_bytes);
        let mut reader = open(&journal, Lsn::ZERO);
        let mut seen = Vec::new();
        for round in 0..120usize {
            journal.append(
                round as u32 % 3,
                [3, 40_000, 90, 700, 32_750][round % 5] + round,
            );
            assert_eq!(
                records(&mut reader, journal.log.written()),
                Vec::<Vec<u8>>::new()
            );
            if round % 3 == 2 {
                journal.flush().unwrap();
                seen.extend(records(&mut reader, journal.log.written()));
                assert_eq!(seen.len(), journal.appended.len());
            }
            if round % 10 == 9 {
                journal.log.sync().unwrap();
            }
        }
        let written = journal.records();
        assert_eq!(seen, written, "segments of {segment_bytes}");
        for info in journal.log.segments() {
            let mut late = open(&journal, info.base);
            let skipped = journal.count_upto(info.base);
            assert_eq!(
                records(&mut late, journal.log.written()),
                written[skipped..]
            );
        }
    }
}

#[test]
fn recent_entries_equal_those_in_the_file_for_any_budget() {
    for (segment_bytes, budget) in [
        (500, 1 << 20),
        (100_000, 50_000),
        (u64::MAX, 1 << 20),
        (u64::MAX, 0),
    ] {
        let mut journal = Journal::open(&SimDisk::default(), segment_bytes);
        let mut reader = open(&journal, Lsn::ZERO);
        reader.keep_recent(&RecentBudget::new(budget));
        let mut seen = Vec::new();
        for round in 0..120usize {
            let earlier = journal.log.written();
            journal.append(0, [3, 40_000, 90, 300_000, 32_750][round % 5] + round);
            journal.flush().unwrap();
            if round % 3 == 2 {
                seen.extend(records(&mut reader, earlier));
                reader.rest();
            }
        }
        seen.extend(records(&mut reader, journal.log.written()));
        assert!(seen == journal.records(), "{segment_bytes}, {budget}");
    }
}

#[test]
fn recent_entries_are_not_read_from_the_file() {
    let mut journal = Journal::open(&SimDisk::default(), u64::MAX);
    let mut reader = open(&journal, journal.log.written());
    reader.keep_recent(&RecentBudget::new(1_000));
    journal.append(0, 500);
    journal.sync();
    let limit = journal.log.written();
    journal
        .disk
        .flip(&super::journal::segment(1), limit.0 as usize - 100, 1);
    assert_eq!(records(&mut reader, limit), journal.records());
}

#[test]
fn readers_share_a_budget_and_return_what_they_have_read() {
    let mut journal = Journal::open(&SimDisk::default(), u64::MAX);
    let budget = RecentBudget::new(1_000);
    let [mut first, mut second] = [(); 2].map(|()| open(&journal, journal.log.written()));
    first.keep_recent(&budget);
    second.keep_recent(&budget);
    let mut write = || {
        journal.append(0, 600);
        journal.flush().unwrap();
        journal.log.written()
    };
    for _ in 0..2 {
        let limit = write();
        assert!(first.is_in_memory(limit));
        assert!(!second.is_in_memory(limit), "the budget is used up");
        assert_eq!(records(&mut first, limit), records(&mut second, limit));
        first.rest();
        second.rest();
    }
    write();
    let limit = write();
    assert!(!first.is_in_memory(limit), "it has fallen behind");
    assert_eq!(records(&mut second, limit).len(), 2);
    second.rest();
    drop(first);
    let limit = write();
    assert!(second.is_in_memory(limit));
}

#[test]
fn a_reader_on_a_full_disk_sees_only_complete_entries() {
    for room in (0..2_000).step_by(13) {
        let disk = SimDisk::default();
        let mut journal = Journal::open(&disk, 900);
        journal.append(0, 100);
        journal.flush().unwrap();
        let mut reader = open(&journal, Lsn::ZERO);
        let mut seen = records(&mut reader, journal.log.written());
        disk.set_capacity(Some(disk.used_bytes() + room));
        for length in [300, 500, 700] {
            journal.append(0, length);
        }
        let _full = journal.flush();
        seen.extend(records(&mut reader, journal.log.written()));
        disk.set_capacity(None);
        journal.sync();
        seen.extend(records(&mut reader, journal.log.written()));
        assert_eq!(seen, journal.records(), "room {room}");
    }
}

#[test]
fn a_reader_whose_segment_was_purged_gets_an_error() {
    let mut journal = Journal::open(&SimDisk::default(), 200);
    for _ in 0..10 {
        journal.append(0, 150);
    }
    journal.sync();
    let limit = journal.log.written();
    let segments = journal.log.segments();
    assert!(segments.len() > 4);
    let mut at_the_end = open(&journal, segments[0].base);
    let first = records(&mut at_the_end, segments[1].base);
    assert_eq!(first.len(), journal.count_upto(segments[1].base));
    let mut knows_the_next = open(&journal, segments[0].base);
    assert!(knows_the_next.next(limit).unwrap().is_some());
    for info in &segments[..3] {
        journal.log.remove_oldest(info.number).unwrap();
    }
    assert!(matches!(
        at_the_end.next(limit),
        Err(ReadError::Purged { .. })
    ));
    assert!(
        matches!(at_the_end.next(limit), Err(ReadError::Purged { .. })),
        "and again"
    );
    // The open segment can still be read; then it finds the gap.
    let result = loop {
        match knows_the_next.next(limit) {
            Ok(Some(entry)) => assert!(entry.end <= segments[1].base),
            other => break other.map(|_| ()),
        }
    };
    assert!(
        matches!(result, Err(ReadError::Purged { .. })),
        "{result:?}"
    );
    let gone = LogReader::open(Arc::clone(&journal.log), segments[1].base);
    assert!(matches!(gone, Err(ReadError::Purged { .. })));
    let mut kept = open(&journal, segments[3].base);
    let skipped = journal.count_upto(segments[3].base);
    assert_eq!(
        records(&mut kept, limit).len(),
        journal.appended.len() - skipped
    );
}

#[test]
fn a_reader_reports_the_position_of_damage_and_stays_there() {
    let mut journal = Journal::open(&SimDisk::default(), u64::MAX);
    for length in [100, 70_000, 100] {
        journal.append(0, length);
    }
    journal.sync();
    let path = super::journal::segment(1);
    journal.disk.flip(&path, 40_000, 1);
    let mut reader = open(&journal, Lsn::ZERO);
    let limit = journal.log.written();
    for _ in 0..3 {
        assert!(
            reader.next(limit).unwrap().is_some(),
            "head, origin and first record are whole"
        );
    }
    let before = reader.position();
    for _ in 0..2 {
        match reader.next(limit) {
            Err(ReadError::Damaged { position, .. }) => {
                assert_eq!(position.segment, 1);
                assert!(
                    (before.offset..=40_000).contains(&position.offset),
                    "{position:?}"
                );
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(reader.position(), before);
    }
}
