//! Bit flips on disk. Damage in durable data is reported with its position, and later damage is truncated.

use super::remembering::{Appended, RememberingLog, read_back, read_through, segment};
use std::io;
use std::sync::Arc;
use tandem_sim::disk::SimDisk;
use tandem_store::Lsn;
use tandem_store::disk::Disk;
use tandem_store::log::{Corruption, Damage, Known, Recovered};

const BLOCK: u64 = 32 << 10;

/// Returns a log of one segment and two blocks, and the LSN up to which its sync points declare it durable.
fn with_sync_point() -> (RememberingLog, Lsn) {
    let mut subject = RememberingLog::open(&SimDisk::default(), u64::MAX);
    let mut durable = Lsn::ZERO;
    for length in [20, 700, 3_000, 9_000, 500, 15_000, 6_000, 2_000, 90] {
        subject.append(u32::from(length > 2_500), length);
        durable = subject.log.durable();
        subject.sync();
    }
    subject.append(0, 300);
    subject.flush().unwrap();
    assert!(durable > Lsn(BLOCK) && durable < subject.head());
    // The last batch carries the sync point.
    let durable = subject.log.durable();
    (subject, durable)
}

fn flip(subject: &RememberingLog, number: u64, at: u64) -> SimDisk {
    let disk = subject.disk.copy();
    let mut bytes = disk.bytes(&segment(number)).unwrap();
    bytes[at as usize] ^= 1 << (at % 8);
    disk.put(&segment(number), bytes);
    disk
}

/// Whether a byte is in the padding at the end of a block, which is never read.
fn is_padding(subject: &RememberingLog, base: Lsn, at: u64) -> bool {
    let next_block = (at / BLOCK + 1) * BLOCK;
    next_block - at <= 7
        && !subject.appended.iter().any(|one| {
            let start = one.end - one.bytes.len() as u64;
            start <= base + at && base + at < one.end
        })
}

/// Checks that one damaged range is reported, plus the records whose origins it announced, and that no other record is
/// missing.
fn check_reported(
    found: &[Appended],
    recovered: &Recovered,
    subject: &RememberingLog,
    number: u64,
    at: u64,
) {
    let (unannounced, ranges): (Vec<_>, Vec<_>) = recovered
        .corruptions
        .iter()
        .partition(|one| one.damage == Damage::Unannounced);
    let [range] = ranges.as_slice() else {
        panic!("byte {at}: {:?}", recovered.corruptions);
    };
    let first = range.position.offset;
    assert_eq!(range.position.segment, number, "byte {at}");
    assert!(
        first <= at && at < first + range.bytes,
        "byte {at}: {range:?}"
    );
    let base = recovered.segments[&number].base;
    let is_in = |one: &&Appended, corruption: &Corruption| {
        let begin = base + corruption.position.offset;
        begin < one.end && one.end <= begin + corruption.bytes
    };
    let is_lost = |one: &&Appended| {
        recovered
            .corruptions
            .iter()
            .any(|corruption| is_in(one, corruption))
    };
    let known = |one: &&Appended| {
        let before = subject.appended.iter().filter(|other| {
            base <= other.end && other.end <= base + first && other.origin() == one.origin()
        });
        before.count() > 0
    };
    for lost in &unannounced {
        assert!(first + range.bytes <= lost.position.offset, "byte {at}");
        let mut records = subject.appended.iter().filter(|one| is_in(one, lost));
        assert!(
            !records.any(|one| known(&one)),
            "byte {at}: its origin was known"
        );
    }
    let kept: Vec<&Appended> = subject
        .appended
        .iter()
        .filter(|one| !is_lost(one))
        .collect();
    assert_eq!(found.iter().collect::<Vec<_>>(), kept, "byte {at}");
}

#[test]
fn a_flipped_byte_is_reported_if_it_was_durable_and_truncated_otherwise() {
    let (subject, durable) = with_sync_point();
    let length = subject.disk.bytes(&segment(1)).unwrap().len() as u64;
    let (mut reported, mut cut, stride) = (0, 0, tandem_support::tier::size(23, 1));
    for at in (0..length).step_by(stride) {
        let disk = flip(&subject, 1, at);
        match read_back(&disk, Lsn::ZERO) {
            Err(error) => {
                assert_eq!(error.kind(), io::ErrorKind::InvalidData);
                assert!(at < 40, "byte {at} is not of the head: {error}");
                let text = error.to_string();
                assert!(
                    text.contains("log.0000000001") && text.contains("offset 0"),
                    "{text}"
                );
            }
            Ok((found, _)) if is_padding(&subject, Lsn::ZERO, at) => {
                assert_eq!(found, subject.appended);
            }
            Ok((found, recovered)) if Lsn(at) < durable => {
                check_reported(&found, &recovered, &subject, 1, at);
                assert_eq!(recovered.torn_bytes, 0, "byte {at}");
                reported += 1;
            }
            Ok((found, recovered)) => {
                assert_eq!(recovered.corruptions, [], "byte {at}");
                assert!(recovered.torn_bytes > 0, "byte {at}");
                assert_eq!(found, subject.appended[..found.len()], "byte {at}");
                assert!(found.len() >= subject.count_upto(durable), "byte {at}");
                let mut again = RememberingLog::open(&disk, u64::MAX);
                assert_eq!(again.recovered.torn_bytes, 0, "byte {at} was cut already");
                again.append(0, 10);
                again.sync();
                assert_eq!(
                    read_back(&disk, Lsn::ZERO).unwrap().0,
                    again.appended,
                    "byte {at}"
                );
                cut += 1;
            }
        }
    }
    assert!(
        reported > 30_000 / stride && cut > 300 / stride,
        "{reported} reported, {cut} cut"
    );
}

/// Maximum size of the first head of an empty log.
const FIRST_HEAD_BYTES: u64 = 20;

/// Returns a subject with several segments that are written but not synced.
fn rolled() -> RememberingLog {
    let mut subject = RememberingLog::open(&SimDisk::default(), 3_000);
    for length in [400, 10, 900, 2_000, 300, 800, 1_500, 60, 700, 5] {
        subject.append(length % 3, length as usize);
        subject.flush().unwrap();
    }
    subject
}

#[test]
fn a_flipped_byte_in_an_unsynced_closed_segment_truncates_the_log_there() {
    let subject = rolled();
    let segments = subject.log.segments();
    let mut cut = 0;
    for info in &segments[..segments.len() - 1] {
        let length = subject.disk.bytes(&segment(info.number)).unwrap().len() as u64;
        for at in 0..length {
            let disk = flip(&subject, info.number, at);
            let case = format!("segment {} byte {at}", info.number);
            if info.number == 1 && at < FIRST_HEAD_BYTES {
                // The first head of a log is always durable, and a sync point says so.
                read_back(&disk, Lsn::ZERO).expect_err("damage");
                continue;
            }
            let (found, recovered) = read_back(&disk, Lsn::ZERO).unwrap();
            assert_eq!(recovered.corruptions, [], "{case}");
            assert_eq!(found, subject.appended[..found.len()], "{case}");
            let before = subject
                .appended
                .iter()
                .take_while(|one| one.end <= info.base + at);
            assert!(found.len() >= before.count(), "{case}");
            if is_padding(&subject, info.base, at) {
                assert_eq!(found, subject.appended, "{case}");
                continue;
            }
            assert!(found.len() < subject.appended.len(), "{case}");
            let newest = recovered.position.segment;
            let left = disk.files_in(std::path::Path::new("log"));
            assert_eq!(left.last(), Some(&segment(newest)), "{case}");
            assert!(newest <= info.number.max(1), "{case}");
            let mut again = RememberingLog::open(&disk, 3_000);
            assert_eq!(again.recovered.torn_bytes, 0, "{case}: cut already");
            again.append(0, 2_990);
            again.append(1, 20);
            again.sync();
            assert_eq!(
                read_back(&disk, Lsn::ZERO).unwrap().0,
                again.appended,
                "{case}"
            );
            cut += 1;
        }
    }
    assert!(cut > 5_000, "{cut}");
}

#[test]
fn every_flipped_byte_of_a_closed_segment_is_reported() {
    let mut subject = rolled();
    subject.sync();
    // Its batch carries the sync point.
    subject.append(0, 10);
    subject.flush().unwrap();
    let segments = subject.log.segments();
    assert!(segments.len() >= 3);
    for info in &segments[..segments.len() - 1] {
        let length = subject.disk.bytes(&segment(info.number)).unwrap().len() as u64;
        for at in 0..length {
            match read_back(&flip(&subject, info.number, at), Lsn::ZERO) {
                Ok((found, recovered)) => {
                    check_reported(&found, &recovered, &subject, info.number, at);
                }
                Err(error) => {
                    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
                    assert!(error.to_string().contains("offset 0"), "{error}");
                }
            }
        }
    }
}

#[test]
fn a_durable_last_segment_with_a_damaged_head_is_not_removed() {
    let mut subject = RememberingLog::open(&SimDisk::default(), 500);
    subject.append(0, 600);
    subject.append(0, 10);
    subject.sync();
    subject.append(0, 20);
    subject.sync();
    let newest = subject.log.newest();
    assert_eq!(newest, 2);
    let error =
        read_back(&flip(&subject, newest, 9), Lsn::ZERO).expect_err("its records were durable");
    assert!(error.to_string().contains("log.0000000002"), "{error}");
}

#[test]
fn a_closed_segment_that_ends_early_is_reported() {
    let mut subject = RememberingLog::open(&SimDisk::default(), 300);
    for _ in 0..8 {
        subject.append(0, 120);
    }
    subject.sync();
    subject.append(0, 20);
    subject.flush().unwrap();
    let bytes = subject.disk.bytes(&segment(1)).unwrap();
    let second = subject.log.segments()[1].base;
    // Truncates at the end of a record, so that all remaining entries are complete.
    let cut = subject
        .appended
        .iter()
        .rev()
        .find(|one| one.end < second)
        .unwrap()
        .end;
    let disk = subject.disk.copy();
    disk.put(&segment(1), bytes[..cut.0 as usize].to_vec());
    let (found, recovered) = read_back(&disk, Lsn::ZERO).unwrap();
    assert_eq!(recovered.corruptions.len(), 1);
    assert_eq!(recovered.corruptions[0].position.offset, cut.0);
    assert_eq!(recovered.corruptions[0].bytes, second - cut);
    assert_eq!(recovered.corruptions[0].damage, Damage::Missing);
    assert_eq!(found.len(), subject.appended.len() - 1);
}

#[test]
fn a_closed_segment_that_was_never_durable_may_end_anywhere() {
    let subject = rolled();
    let segments = subject.log.segments();
    for info in &segments[..segments.len() - 1] {
        let bytes = subject.disk.bytes(&segment(info.number)).unwrap();
        for length in 0..bytes.len() {
            let disk = subject.disk.copy();
            disk.put(&segment(info.number), bytes[..length].to_vec());
            let whole = subject.count_upto(info.base + length as u64);
            let mut again = RememberingLog::open(&disk, 3_000);
            let case = format!("segment {} cut at {length}", info.number);
            assert_eq!(again.recovered.corruptions, [], "{case}");
            assert_eq!(again.appended, subject.appended[..whole], "{case}");
            again.append(2, 3_100);
            again.append(0, 5);
            again.sync();
            let (found, recovered) = read_back(&disk, Lsn::ZERO).unwrap();
            assert_eq!(found, again.appended, "{case}, then more");
            assert_eq!(recovered.torn_bytes, 0, "{case}");
        }
    }
}

#[test]
fn the_head_of_another_segment_is_not_mistaken_for_a_torn_one() {
    let subject = rolled();
    let disk = subject.disk.copy();
    disk.put(&segment(2), disk.bytes(&segment(3)).unwrap());
    let error = read_back(&disk, Lsn::ZERO).expect_err("a whole head of another segment");
    assert!(error.to_string().contains("log.0000000002"), "{error}");
    assert!(disk.bytes(&segment(3)).is_some(), "nothing was removed");
}

#[test]
fn segments_of_two_logs_that_overlap_are_refused() {
    let (subject, mut other) = (
        rolled(),
        RememberingLog::open(&SimDisk::default(), u64::MAX),
    );
    other.append(0, 9_000);
    other.flush().unwrap();
    let disk = subject.disk.copy();
    disk.put(&segment(1), other.disk.bytes(&segment(1)).unwrap());
    let known = Known {
        drops_unreadable: true,
        ..Known::default()
    };
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let error =
        read_through(&shared, known).expect_err("the first segment reaches into the second");
    assert!(
        error.to_string().contains("before the end of segment 1"),
        "{error}"
    );
    assert!(disk.bytes(&segment(2)).is_some(), "nothing was removed");
}

#[test]
fn a_segment_that_is_missing_is_reported() {
    let mut subject = RememberingLog::open(&SimDisk::default(), 300);
    for _ in 0..12 {
        subject.append(0, 120);
    }
    subject.sync();
    let segments = subject.log.segments();
    assert!(segments.len() >= 4);
    let disk = subject.disk.copy();
    tandem_store::disk::Disk::remove(&disk, &segment(2)).unwrap();
    let (found, recovered) = read_back(&disk, Lsn::ZERO).unwrap();
    let lost = segments[1].base..segments[2].base;
    assert_eq!(recovered.corruptions.len(), 1);
    let corruption = &recovered.corruptions[0];
    assert_eq!(
        (corruption.bytes, corruption.damage),
        (lost.end - lost.start, Damage::Missing)
    );
    assert_eq!(
        found.len(),
        subject.count_upto(lost.start) + subject.appended.len() - subject.count_upto(lost.end)
    );
    // Segments before a gap that replay does not need are leftovers of a purge, and are removed.
    let (_, recovered) = read_back(&disk, segments[2].base).unwrap();
    assert_eq!(recovered.corruptions, []);
    assert_eq!(recovered.segments.keys().next(), Some(&3));
    assert_eq!(disk.bytes(&segment(1)), None);
}

#[test]
fn damage_before_the_checkpoint_is_not_a_torn_tail_and_later_appends_are_recovered() {
    let mut subject = RememberingLog::open(&SimDisk::default(), u64::MAX);
    for length in [100, 200, 300] {
        subject.append(0, length);
    }
    // Synced and checkpointed, but no later batch carries a sync point of it.
    let checkpoint = subject.sync();
    let last = subject.appended[1].end.0;
    for spoil in [true, false] {
        let disk = subject.disk.copy();
        let mut bytes = disk.bytes(&segment(1)).unwrap();
        if spoil {
            bytes[last as usize + 30] ^= 4;
        } else {
            bytes.truncate(last as usize);
        }
        disk.put(&segment(1), bytes);
        let (found, recovered) = read_back(&disk, checkpoint).unwrap();
        assert_eq!((found.len(), recovered.torn_bytes), (0, 0));
        assert_eq!(recovered.corruptions.len(), 1);
        assert_eq!(recovered.corruptions[0].position.offset, last);
        assert!(recovered.base + recovered.position.offset >= checkpoint);
        let mut again = RememberingLog::open_from(&disk, u64::MAX, checkpoint);
        assert!(
            again.head() >= checkpoint,
            "otherwise the next replay would skip new records"
        );
        again.append(0, 50);
        again.sync();
        let (found, _) = read_back(&disk, checkpoint).unwrap();
        assert_eq!((found.len(), &found), (1, &again.appended));
        let (found, recovered) = read_back(&disk, Lsn::ZERO).unwrap();
        assert_eq!(found, [&subject.appended[..2], &again.appended].concat());
        assert_eq!(recovered.corruptions.len(), 1, "it stays reported");
    }
}

#[test]
fn origins_whose_announcement_is_damaged_are_not_mistaken_for_others() {
    let mut subject = RememberingLog::open(&SimDisk::default(), u64::MAX);
    subject.append(0, 20);
    subject.sync();
    // Origin 1 is announced at the offset that will be damaged.
    let offset = subject.head().0;
    subject.append(1, 31_000);
    subject.append(0, 3_000);
    for number in [2, 1, 0, 2] {
        subject.append(number, 50);
    }
    subject.sync();
    subject.append(0, 60);
    subject.sync();
    let (found, recovered) = read_back(&flip(&subject, 1, offset + 9), Lsn::ZERO).unwrap();
    assert!(
        recovered.corruptions.len() > 1,
        "a damaged range, and records of unknown origins"
    );
    let unknown: Vec<Damage> = recovered.corruptions[1..]
        .iter()
        .map(|one| one.damage)
        .collect();
    assert!(
        unknown.iter().all(|one| *one == Damage::Unannounced),
        "{unknown:?}"
    );
    // `read_back` checks the origin of each record. Only those of origin 0 can still be identified.
    assert_eq!(found.len(), 4, "{found:?}");
}
