//! Segment boundaries do not affect the records that are read.

use super::remembering::{RememberingLog, read_back, segment};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_sim::disk::{Crash, SimDisk};
use tandem_store::Lsn;
use tandem_support::stop::Stop;

#[test]
fn records_are_read_back_for_all_sizes_of_segments_and_records() {
    // Smaller than a record, than a head, than a block; and larger than all.
    for segment_bytes in [1, 64, 1_000, 33_000, 100_000, 1 << 30] {
        let disk = SimDisk::default();
        let mut written = Vec::new();
        for _ in 0..3 {
            let mut subject = RememberingLog::open(&disk, segment_bytes);
            assert_eq!(subject.appended, written, "segments of {segment_bytes}");
            for length in [5, 32_768, 100, 70_000, 32_000, 0, 761, 200_000, 3] {
                subject.append(length as u32 % 4, length);
                if length % 2 == 1 {
                    subject.flush().unwrap();
                }
            }
            subject.sync();
            written = subject.appended;
        }
        let (found, recovered) = read_back(&disk, Lsn::ZERO).unwrap();
        assert_eq!(found, written, "segments of {segment_bytes}");
        assert_eq!((recovered.corruptions.len(), recovered.torn_bytes), (0, 0));
    }
}

#[test]
fn replay_can_begin_at_every_record() {
    let mut subject = RememberingLog::open(&SimDisk::default(), 2_000);
    for round in 0..30 {
        subject.append(round % 3, 37 * round as usize);
        if round % 4 == 0 {
            subject.sync();
        }
    }
    subject.sync();
    for at in 0..subject.appended.len() {
        let (found, _) = read_back(&subject.disk, subject.appended[at].end).unwrap();
        assert_eq!(found, subject.appended[at + 1..]);
    }
}

#[test]
fn a_head_has_the_version_vector_at_the_start_of_its_segment() {
    let mut subject = RememberingLog::open(&SimDisk::default(), 400);
    for _ in 0..20 {
        subject.append(0, 100);
    }
    subject.sync();
    let (_, recovered) = read_back(&subject.disk, Lsn::ZERO).unwrap();
    assert!(recovered.segments.len() > 3);
    assert_eq!(
        recovered.segments.into_values().collect::<Vec<_>>(),
        subject.log.segments()
    );
    for info in subject.log.segments() {
        let held = info.vv.high(tandem_merge::OriginIndex(0));
        assert_eq!(held, subject.count_upto(info.base) as u64);
    }
}

#[test]
fn segments_that_were_not_synced_are_one_torn_tail() {
    let mut subject = RememberingLog::open(&SimDisk::default(), 300);
    subject.append(0, 200);
    let durable = subject.sync();
    let syncs = subject.disk.syncs();
    for _ in 0..6 {
        subject.append(0, 200);
    }
    subject.flush().unwrap();
    assert_eq!(subject.disk.syncs(), syncs, "no writer waits for the disk");
    assert_eq!(subject.log.durable(), durable);
    let newest = subject.log.newest();
    assert!(newest > 2);
    subject.disk.crash(Crash::Power, &mut |_| 0);
    let (found, recovered) = read_back(&subject.disk, Lsn::ZERO).unwrap();
    assert_eq!(recovered.corruptions, []);
    assert_eq!(found, subject.appended[..1]);
    for number in 2..=newest {
        let gone = subject.disk.bytes(&segment(number)).is_none();
        assert!(gone, "segment {number} has no head and is removed");
    }
}

#[test]
fn a_sync_saves_closed_segments_and_creates_the_next_file() {
    let mut subject = RememberingLog::open(&SimDisk::default(), 300);
    for _ in 0..6 {
        subject.append(0, 200);
    }
    subject.sync();
    assert!(!subject.log.has_ended());
    let newest = subject.log.newest();
    assert_eq!(subject.log.segments().len() as u64, newest);
    let ahead = subject.disk.bytes(&segment(newest + 1));
    assert_eq!(ahead, Some(Vec::new()), "empty, and not of the log yet");
    subject.disk.crash(Crash::Power, &mut |_| 0);
    let mut again = RememberingLog::open(&subject.disk, 300);
    assert_eq!(again.appended, subject.appended);
    again.append(0, 200);
    again.sync();
    let creates = again.disk.creates();
    let newest = again.log.newest();
    while again.log.newest() == newest {
        again.append(0, 200);
        again.flush().unwrap();
    }
    assert_eq!(again.disk.creates(), creates, "no writer creates it");
    again.sync();
    assert_eq!(read_back(&again.disk, Lsn::ZERO).unwrap().0, again.appended);
}

#[test]
fn segments_roll_while_other_threads_sync() {
    let mut subject = RememberingLog::open(&SimDisk::default(), 300);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..3 {
            let log = Arc::clone(&subject.log);
            scope.spawn(|| {
                let log = log;
                let mut durable = Lsn::ZERO;
                while !is_done.load(Ordering::Acquire) {
                    let upto = log.sync().expect("syncs");
                    assert!(upto >= durable, "the durable LSN never decreases");
                    durable = upto;
                }
            });
        }
        let _stop = Stop(&is_done);
        for _ in 0..20_000 {
            subject.append(0, 100);
            subject.flush().unwrap();
        }
    });
    assert!(subject.log.newest() > 5_000);
    assert_eq!(subject.sync(), subject.head());
    subject.disk.crash(Crash::Power, &mut |_| 0);
    let (found, recovered) = read_back(&subject.disk, Lsn::ZERO).unwrap();
    assert_eq!(found.len(), subject.appended.len());
    assert_eq!(found, subject.appended);
    assert_eq!((recovered.corruptions.len(), recovered.torn_bytes), (0, 0));
}
