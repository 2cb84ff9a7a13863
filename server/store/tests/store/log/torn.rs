//! A log that is truncated anywhere keeps its complete records, drops the rest, and accepts appends.

use super::remembering::{RememberingLog, read_back, segment};
use tandem_sim::disk::{Crash, SimDisk};
use tandem_store::Lsn;

/// Truncates the newest segment, and checks the recovered records. Tries every byte near the end of a record or a
/// block, and one in `stride` of the others.
fn cut_everywhere(subject: &RememberingLog, newest: u64, base: Lsn, stride: usize) {
    const NEAR: usize = 40;
    let bytes = subject.disk.bytes(&segment(newest)).unwrap();
    let records_upto = |length: usize| subject.count_upto(base + length as u64);
    let is_chosen = |&length: &usize| {
        let is_near_record =
            records_upto(length.saturating_sub(NEAR)) != records_upto(length + NEAR);
        let is_near_block = (length + NEAR) % (32 << 10) < 2 * NEAR;
        is_near_record || is_near_block || length.is_multiple_of(stride)
    };
    for length in (0..=bytes.len()).filter(is_chosen) {
        let disk = subject.disk.copy();
        disk.put(&segment(newest), bytes[..length].to_vec());
        let whole = records_upto(length);
        let mut again = RememberingLog::open(&disk, u64::MAX);
        assert_eq!(again.appended, subject.appended[..whole], "cut at {length}");
        assert_eq!(again.recovered.corruptions, [], "cut at {length}");
        again.append(0, 40);
        again.sync();
        again.assert_intact(&format!("cut at {length}, then one more"));
    }
}

#[test]
fn a_log_truncated_at_any_byte_keeps_the_earlier_records_and_accepts_appends() {
    let mut subject = RememberingLog::open(&SimDisk::default(), u64::MAX);
    for length in [20, 300, 4_000, 1, 9_000] {
        subject.append(0, length);
        subject.flush().unwrap();
    }
    // One record crosses the end of the first block, and one ends in its padding.
    for length in [12_000, 8_000, 0, 700] {
        subject.append(1, length);
    }
    subject.flush().unwrap();
    cut_everywhere(&subject, 1, Lsn::ZERO, tandem_support::tier::size(61, 1));
}

#[test]
fn truncating_the_last_segment_leaves_the_previous_one_intact() {
    let mut subject = RememberingLog::open(&SimDisk::default(), 600);
    for round in 0..8 {
        subject.append(round % 3, 150);
        subject.flush().unwrap();
    }
    let newest = subject.log.segments().pop().unwrap();
    assert!(newest.number > 1);
    cut_everywhere(&subject, newest.number, newest.base, 1);
}

#[test]
fn a_record_that_ends_in_or_near_the_padding_is_followed_by_the_next() {
    for short in 0..24 {
        let mut subject = RememberingLog::open(&SimDisk::default(), u64::MAX);
        let room = (32 << 10) - subject.head().0 as usize;
        // The first record announces its origin, too; the second ends `short` before the block does.
        subject.append(0, 100);
        let used = subject.head().0 as usize - ((32 << 10) - room);
        let mut header = Vec::new();
        let index = tandem_merge::OriginIndex(0);
        tandem_merge::record::encode_plain(index, 2, 1 << 17, &mut header);
        subject.append(0, room - used - 7 - header.len() - short);
        assert_eq!(subject.head().0 as usize, (32 << 10) - short);
        subject.append(0, 0);
        subject.append(0, 33_000);
        subject.sync();
        let (found, _) = read_back(&subject.disk, Lsn::ZERO).unwrap();
        assert_eq!(
            found, subject.appended,
            "{short} bytes before the end of the block"
        );
    }
}

#[test]
fn synced_records_survive_any_power_loss() {
    let mut random = fastrand::Rng::with_seed(7);
    let mut below = move |count: usize| random.usize(..count);
    for round in 0..tandem_support::tier::size(90, 1_500) {
        let disk = SimDisk::default();
        let segment_bytes = [600, 5_000, 1 << 20][round % 3];
        let mut safe = 0;
        let mut before = Vec::new();
        for _ in 0..4 {
            let mut subject = RememberingLog::open(&disk, segment_bytes);
            assert!(
                before.starts_with(&subject.appended),
                "round {round}: not a prefix of the written records"
            );
            assert!(
                subject.appended.len() >= safe,
                "round {round}: a durable record is gone"
            );
            assert_eq!(subject.recovered.corruptions, [], "round {round}");
            let seldom = [4, 4, 25][below(3)];
            for _ in 0..below(30) {
                let length = [10, 200, 3_000, 40_000][below(4)];
                subject.append(below(3) as u32, length);
                match below(seldom) {
                    0 => {
                        subject.sync();
                    }
                    1..=4 => subject.flush().unwrap(),
                    _ => {}
                }
            }
            safe = subject.count_upto(subject.log.durable());
            let how = [Crash::Power, Crash::Power, Crash::Process][below(3)];
            if how == Crash::Process {
                safe = subject.count_upto(subject.log.written());
            }
            before = subject.appended;
            disk.crash(how, &mut below);
        }
    }
}
