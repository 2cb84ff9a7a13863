//! A reader that follows a growing log, and one whose segment is purged.

use super::remembering::RememberingLog;
use std::sync::Arc;
use tandem_sim::disk::SimDisk;
use tandem_store::Lsn;
use tandem_store::log::{Class, LogReader, ReadError, RecentBudget};

fn open(subject: &RememberingLog, lsn: Lsn) -> LogReader {
    LogReader::open(Arc::clone(&subject.log), lsn).unwrap()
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
        let mut subject = RememberingLog::open(&SimDisk::default(), segment_bytes);
        let mut reader = open(&subject, Lsn::ZERO);
        let mut seen = Vec::new();
        for round in 0..120usize {
            subject.append(
                round as u32 % 3,
                [3, 40_000, 90, 700, 32_750][round % 5] + round,
            );
            assert_eq!(
                records(&mut reader, subject.log.written()),
                Vec::<Vec<u8>>::new()
            );
            if round % 3 == 2 {
                subject.flush().unwrap();
                seen.extend(records(&mut reader, subject.log.written()));
                assert_eq!(seen.len(), subject.appended.len());
            }
            if round % 10 == 9 {
                subject.log.sync().unwrap();
            }
        }
        let written = subject.records();
        assert_eq!(seen, written, "segments of {segment_bytes}");
        for info in subject.log.segments() {
            let mut late = open(&subject, info.base);
            let skipped = subject.count_upto(info.base);
            assert_eq!(
                records(&mut late, subject.log.written()),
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
        let mut subject = RememberingLog::open(&SimDisk::default(), segment_bytes);
        let mut reader = open(&subject, Lsn::ZERO);
        reader.keep_recent(&RecentBudget::new(budget));
        let mut seen = Vec::new();
        for round in 0..120usize {
            let earlier = subject.log.written();
            subject.append(0, [3, 40_000, 90, 300_000, 32_750][round % 5] + round);
            subject.flush().unwrap();
            if round % 3 == 2 {
                seen.extend(records(&mut reader, earlier));
                reader.rest();
            }
        }
        seen.extend(records(&mut reader, subject.log.written()));
        assert!(seen == subject.records(), "{segment_bytes}, {budget}");
    }
}

#[test]
fn recent_entries_are_not_read_from_the_file() {
    let mut subject = RememberingLog::open(&SimDisk::default(), u64::MAX);
    let mut reader = open(&subject, subject.log.written());
    reader.keep_recent(&RecentBudget::new(1_000));
    subject.append(0, 500);
    subject.sync();
    let limit = subject.log.written();
    subject
        .disk
        .flip(&super::remembering::segment(1), limit.0 as usize - 100, 1);
    assert_eq!(records(&mut reader, limit), subject.records());
}

#[test]
fn readers_share_a_budget_and_return_what_they_have_read() {
    let mut subject = RememberingLog::open(&SimDisk::default(), u64::MAX);
    let budget = RecentBudget::new(1_000);
    let [mut first, mut second] = [(); 2].map(|()| open(&subject, subject.log.written()));
    first.keep_recent(&budget);
    second.keep_recent(&budget);
    let mut write = || {
        subject.append(0, 600);
        subject.flush().unwrap();
        subject.log.written()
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
        let mut subject = RememberingLog::open(&disk, 900);
        subject.append(0, 100);
        subject.flush().unwrap();
        let mut reader = open(&subject, Lsn::ZERO);
        let mut seen = records(&mut reader, subject.log.written());
        disk.set_capacity(Some(disk.used_bytes() + room));
        for length in [300, 500, 700] {
            subject.append(0, length);
        }
        let _full = subject.flush();
        seen.extend(records(&mut reader, subject.log.written()));
        disk.set_capacity(None);
        subject.sync();
        seen.extend(records(&mut reader, subject.log.written()));
        assert_eq!(seen, subject.records(), "room {room}");
    }
}

#[test]
fn a_reader_whose_segment_was_purged_gets_an_error() {
    let mut subject = RememberingLog::open(&SimDisk::default(), 200);
    for _ in 0..10 {
        subject.append(0, 150);
    }
    subject.sync();
    let limit = subject.log.written();
    let segments = subject.log.segments();
    assert!(segments.len() > 4);
    let mut at_the_end = open(&subject, segments[0].base);
    let first = records(&mut at_the_end, segments[1].base);
    assert_eq!(first.len(), subject.count_upto(segments[1].base));
    let mut knows_the_next = open(&subject, segments[0].base);
    assert!(knows_the_next.next(limit).unwrap().is_some());
    for info in &segments[..3] {
        subject.log.remove_oldest(info.number).unwrap();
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
    let gone = LogReader::open(Arc::clone(&subject.log), segments[1].base);
    assert!(matches!(gone, Err(ReadError::Purged { .. })));
    let mut kept = open(&subject, segments[3].base);
    let skipped = subject.count_upto(segments[3].base);
    assert_eq!(
        records(&mut kept, limit).len(),
        subject.appended.len() - skipped
    );
}

#[test]
fn a_reader_reports_the_position_of_damage_and_stays_there() {
    let mut subject = RememberingLog::open(&SimDisk::default(), u64::MAX);
    for length in [100, 70_000, 100] {
        subject.append(0, length);
    }
    subject.sync();
    let path = super::remembering::segment(1);
    subject.disk.flip(&path, 40_000, 1);
    let mut reader = open(&subject, Lsn::ZERO);
    let limit = subject.log.written();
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
