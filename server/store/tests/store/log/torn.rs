//! A log that is truncated anywhere keeps its complete records, drops the rest, and accepts appends.

use super::journal::{Journal, read_back, segment};
use tandem_sim::disk::{Crash, SimDisk};
use tandem_store::Lsn;

/// Truncates the newest segment, and checks the recovered records. Tries every byte near the end of a record or a
/// block, and one in `stride` of the others.
fn cut_everywhere(journal: &Journal, newest: u64, base: Lsn, stride: usize) {
    const NEAR: usize = 40;
    let bytes = journal.disk.bytes(&segment(newest)).unwrap();
    let records_upto = |length: usize| journal.count_upto(base + length as u64);
    let is_chosen = |&length: &usize| {
        let is_near_record =
            records_upto(length.saturating_sub(NEAR)) != records_upto(length + NEAR);
        let is_near_block = (length + NEAR) % (32 << 10) < 2 * NEAR;
        is_near_record || is_near_block || length.is_multiple_of(stride)
    };
    for length in (0..=bytes.len()).filter(is_chosen) {
        let disk = journal.disk.copy();
        disk.put(&segment(newest), bytes[..length].to_vec());
        let whole = records_upto(length);
        let mut again = Journal::open(&disk, u64::MAX);
        assert_eq!(again.appended, journal.appended[..whole], "cut at {length}");
        assert_eq!(again.recovered.corruptions, [], "cut at {length}");
        again.append(0, 40);
        again.sync();
        again.assert_intact(&format!("cut at {length}, then one more"));
    }
}

#[test]
fn a_log_truncated_at_any_byte_keeps_the_earlier_records_and_accepts_appends() {
    let mut journal = Journal::open(&SimDisk::default(), u64::MAX);
    for length in [20, 300, 4_000, 1, 9_000] {
        journal.append(0, length);
        journal.flush().unwrap();
    }
    // One record crosses the end of the first block, and one ends in its padding.
    for length in [12_000, 8_000, 0, 700] {
        journal.append(1, length);
    }
    journal.flush().unwrap();
    cut_everywhere(&journal, 1, Lsn::ZERO, tandem_support::tier::size(61, 1));
}

#[test]
fn truncating_the_last_segment_leaves_the_previous_one_intact() {
    let mut journal = Journal::open(&SimDisk::default(), 600);
    for round in 0..8 {
        journal.append(round % 3, 150);
        journal.flush().unwrap();
    }
    let newest = journal.log.segments().pop().unwrap();
    assert!(newest.number > 1);
    cut_everywhere(&journal, newest.number, newest.base, 1);
}

#[test]
fn a_record_that_ends_in_or_near_the_padding_is_followed_by_the_next() {
    for short in 0..24 {
        let mut journal = Journal::open(&SimDisk::default(), u64::MAX);
        let room = (32 << 10) - journal.head().0 as usize;
        // The first record announces its origin, too; the second ends `short` before the block does.
        journal.append(0, 100);
        let used = journal.head().0 as usize - ((32 << 10) - room);
        let mut header = Vec::new();
        let index = tandem_merge::OriginIndex(0);
        tandem_merge::record::encode_plain(index, 2, 1 << 17, &mut header);
        journal.append(0, room - used - 7 - header.len() - short);
        assert_eq!(journal.head().0 as usize, (32 << 10) - short);
        journal.append(0, 0);
        journal.append(0, 33_000);
        journal.sync();
        let (found, _) = read_back(&journal.disk, Lsn::ZERO).unwrap();
        assert_eq!(
            found, journal.appended,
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
            let mut journal = Journal::open(&disk, segment_bytes);
            assert!(
                before.starts_with(&journal.appended),
                "round {round}: not a prefix of the written records"
            );
            assert!(
                journal.appended.len() >= safe,
                "round {round}: a durable record is gone"
            );
            assert_eq!(journal.recovered.corruptions, [], "round {round}");
            let seldom = [4, 4, 25][below(3)];
            for _ in 0..below(30) {
                let length = [10, 200, 3_000, 40_000][below(4)];
                journal.append(below(3) as u32, length);
                match below(seldom) {
                    0 => {
                        journal.sync();
                    }
                    1..=4 => journal.flush().unwrap(),
                    _ => {}
                }
            }
            safe = journal.count_upto(journal.log.durable());
            let how = [Crash::Power, Crash::Power, Crash::Process][below(3)];
            if how == Crash::Process {
                safe = journal.count_upto(journal.log.written());
            }
            before = journal.appended;
            disk.crash(how, &mut below);
        }
    }
}
