//! A disk that is full, and a disk that fails.

use super::remembering::{RememberingLog, read_back};
use tandem_sim::disk::{Crash, SimDisk};
use tandem_store::Lsn;
use tandem_store::log::LogError;

#[test]
fn a_full_disk_refuses_and_nothing_is_lost_when_space_returns() {
    // Tries every amount of free space up to two batches, including segment rolls.
    for room in 0..2_200 {
        let disk = SimDisk::default();
        let mut subject = RememberingLog::open(&disk, 700);
        subject.append(0, 100);
        subject.sync();
        disk.set_capacity(Some(disk.used_bytes() + room));
        for round in 0..2 {
            for length in [300, 500, 200] {
                subject.append(round, length);
            }
            match subject.flush() {
                Ok(()) => assert!(subject.log.check().is_ok()),
                Err(error) => {
                    assert!(matches!(error, LogError::Full), "room {room}: {error}");
                    assert!(
                        matches!(subject.log.check(), Err(LogError::Full)),
                        "room {room}"
                    );
                    assert!(subject.log.written() < subject.head());
                    assert!(matches!(subject.flush(), Err(LogError::Full)), "still full");
                }
            }
        }
        disk.set_capacity(None);
        assert_eq!(subject.sync(), subject.log.written(), "room {room}");
        assert!(subject.log.check().is_ok(), "room {room}");
        assert_eq!(subject.log.written(), subject.head(), "room {room}");
        subject.append(0, 50);
        subject.sync();
        subject.assert_intact(&format!("room {room}"));
    }
}

#[test]
fn without_a_file_descriptor_writes_wait_for_one() {
    let disk = SimDisk::default();
    let mut subject = RememberingLog::open(&disk, 700);
    disk.set_descriptors(false);
    for length in [300, 500, 200] {
        subject.append(0, length);
    }
    assert!(matches!(subject.flush(), Err(LogError::NoDescriptor)));
    assert!(matches!(subject.log.check(), Err(LogError::NoDescriptor)));
    disk.set_descriptors(true);
    assert_eq!(subject.sync(), subject.head());
    assert!(subject.log.check().is_ok());
    subject.assert_intact("with descriptors again");
}

#[test]
fn written_records_survive_a_crash_on_a_full_disk() {
    for room in 0..1_500 {
        let disk = SimDisk::default();
        let mut subject = RememberingLog::open(&disk, 700);
        subject.append(0, 100);
        subject.sync();
        disk.set_capacity(Some(disk.used_bytes() + room));
        for length in [300, 500, 200] {
            subject.append(0, length);
        }
        let written = subject
            .flush()
            .map_or(subject.log.written(), |()| subject.head());
        let (found, recovered) = read_back(&disk, Lsn::ZERO).unwrap();
        assert_eq!(found, subject.appended[..found.len()], "room {room}");
        assert!(found.len() >= subject.count_upto(written), "room {room}");
        assert_eq!(recovered.corruptions, [], "room {room}");
    }
}

#[test]
fn a_failed_sync_poisons_the_log() {
    let mut subject = RememberingLog::open(&SimDisk::default(), u64::MAX);
    subject.append(0, 10);
    let durable = subject.sync();
    subject.append(0, 20);
    subject.flush().unwrap();
    subject.disk.fail_syncs(1);
    assert!(matches!(subject.log.sync(), Err(LogError::Poisoned)));
    assert!(
        matches!(subject.log.sync(), Err(LogError::Poisoned)),
        "a retry could hide the loss"
    );
    assert!(matches!(subject.log.check(), Err(LogError::Poisoned)));
    assert_eq!(subject.log.durable(), durable);
    subject.append(0, 30);
    assert!(matches!(subject.flush(), Err(LogError::Poisoned)));
    let again = RememberingLog::open(&subject.disk, u64::MAX);
    assert!(again.log.check().is_ok(), "a restart clears the poison");
    assert_eq!(again.appended, subject.appended[..2]);
}

#[test]
fn a_failed_sync_of_a_closed_segment_poisons_the_log() {
    for full in [false, true] {
        let mut subject = RememberingLog::open(&SimDisk::default(), 300);
        subject.append(0, 400);
        subject.append(0, 400);
        subject.append(0, 400);
        let durable = subject.log.durable();
        subject.flush().expect("writers do not wait for the disk");
        assert!(subject.log.has_ended());
        if full {
            subject.disk.fill_at_sync(1);
        } else {
            subject.disk.fail_syncs(1);
        }
        let error = subject
            .log
            .sync()
            .expect_err("the first of the syncs failed");
        assert_eq!(subject.log.durable(), durable, "full {full}");
        assert_eq!(matches!(error, LogError::Starved), full, "{error}");
        assert!(error.is_final() && error.to_string().contains("restart"));
        assert_eq!(error.to_string().contains("free space"), full, "{error}");
        assert!(subject.log.is_poisoned(), "full {full}");
        subject.log.sync().expect_err("a retry could hide the loss");
        subject.append(0, 10);
        subject.flush().expect_err("refused until a restart");
        // The page cache still has the bytes that the sync dropped, and recovery writes them again.
        let written = subject.count_upto(subject.log.written());
        let again = RememberingLog::open(&subject.disk, 300);
        assert_eq!(again.appended, subject.appended[..written], "full {full}");
        subject.disk.crash(Crash::Power, &mut |_| 0);
        let again = RememberingLog::open(&subject.disk, 300);
        assert_eq!(again.appended, subject.appended[..written], "full {full}");
    }
}

#[test]
fn writers_sync_when_too_many_closed_segments_are_waiting() {
    let mut subject = RememberingLog::open(&SimDisk::default(), 1);
    for _ in 0..40 {
        subject.append(0, 10);
        subject.flush().unwrap();
    }
    let syncs = subject.disk.syncs();
    assert!((20..40).contains(&syncs), "{syncs}");
    subject.disk.fail_syncs(1);
    subject.append(0, 10);
    subject.flush().expect_err("the writer syncs itself now");
    assert!(subject.log.is_poisoned());
}
