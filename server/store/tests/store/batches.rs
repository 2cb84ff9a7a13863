//! A batch that is applied on several threads has the result of its records one after the other.

#![expect(clippy::unwrap_used, reason = "helpers of a test fail the test")]

mod sites;

use sites::{Site, Writer, key_name};
use std::collections::HashSet;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tandem_merge::history::Refused;
use tandem_merge::{Kind, NEVER};
use tandem_store::{Crew, StoreError};

/// Returns a writer whose log has its own random records, and concurrent ones of another master.
fn random_history(seed: u64, rounds: usize) -> Writer {
    let mut masters = [1, 2].map(|server_id| Writer::new(server_id, seed));
    for _ in 0..rounds {
        for master in &mut masters {
            master.act_often();
        }
        masters[0].site.take_all(&masters[1].site);
        masters[1].site.take_all(&masters[0].site);
    }
    let [first, _] = masters;
    first
}

/// Returns a writer that has set this many keys, one in each record.
fn strings(count: u64) -> Writer {
    let mut writer = Writer::new(1, 0);
    for number in 0..count {
        let key = key_name(number);
        writer.write(&[&key], |draft| draft.set(&key, b"value", NEVER));
    }
    writer
}

#[test]
fn random_records_give_the_same_log_data_and_conflicts_on_any_number_of_threads() {
    for (seed, threads) in [(1, 2), (2, 3), (3, 8), (4, 16)] {
        let source = random_history(seed, 8).site;
        let records = source.records();
        let crew = Crew::new("test", threads);
        let sites = [Site::new(), Site::new()];
        let [serial, parallel] = &sites;
        let mut random = fastrand::Rng::with_seed(seed);
        let mut in_runs = 0;
        let mut next: usize = 0;
        while next < records.len() {
            // A new link repeats some records.
            let first = next.saturating_sub(random.usize(..10));
            next = records.len().min(next + random.usize(50..400));
            let batch = &records[first..next];
            let expected = serial.receive(&source, batch, None);
            let found = parallel.receive(&source, batch, Some(&crew));
            assert!(found.error.is_none(), "seed {seed}: {:?}", found.error);
            assert_eq!(found.applied, expected.applied, "seed {seed}");
            assert_eq!(parallel.state(), serial.state(), "seed {seed}");
            in_runs += found.in_runs;
            if random.u8(..3) == 0 {
                sites.iter().for_each(Site::unload);
            }
        }
        assert!(in_runs > records.len() / 2, "{in_runs} records in runs");
        assert!(serial.conflicts().len() > 1_000, "too few conflicts");
        assert!(parallel.conflicts() == serial.conflicts(), "seed {seed}");
        assert!(parallel.records() == serial.records(), "seed {seed}");
        assert_eq!(parallel.digests(), source.digests(), "seed {seed}");
    }
}

#[test]
fn checkpoints_during_batches_lose_no_record() {
    let source = random_history(5, 8).site;
    let replica = Site::new();
    let crew = Crew::new("test", 4);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Acquire) {
                replica.unload();
            }
        });
        let records = source.records();
        let receive = |batch| replica.receive(&source, batch, Some(&crew)).error;
        let error = records.chunks(100).find_map(receive);
        is_done.store(true, Ordering::Release);
        assert!(error.is_none(), "{error:?}");
    });
    assert_eq!(replica.digests(), source.digests());
    assert_eq!(replica.reopen().digests(), source.digests());
}

#[test]
fn a_reader_sees_a_prefix_of_the_log() {
    const COUNT: u64 = 2_000;
    let source = strings(COUNT).site;
    let replica = Site::new();
    let crew = Crew::new("test", 4);
    let keys: Vec<_> = (0..COUNT).step_by(50).map(key_name).collect();
    let begun = Barrier::new(2);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            begun.wait();
            while !is_done.load(Ordering::Acquire) {
                // One key at a time, the newest first: once a key exists, all older ones must.
                let exist: Vec<_> = keys.iter().rev().map(|key| replica.has(key)).collect();
                assert!(exist.is_sorted(), "{exist:?}");
            }
        });
        let records = source.records();
        begun.wait();
        for batch in records.chunks(200) {
            replica.receive(&source, batch, Some(&crew));
        }
        is_done.store(true, Ordering::Release);
    });
    assert_eq!(replica.digests(), source.digests());
}

#[test]
fn a_batch_ends_at_a_gap_or_an_invalid_record() {
    let source = strings(200).site;
    let mut with_gap = source.records();
    with_gap.remove(120);
    let mut truncated = source.records();
    truncated[120].pop();
    for (records, has_gap) in [(with_gap, true), (truncated, false)] {
        let replica = Site::new();
        let found = replica.receive(&source, &records, Some(&Crew::new("test", 4)));
        let error = found.error.unwrap();
        let is_gap = matches!(error, StoreError::Refused(Refused::Gap { .. }));
        assert_eq!(is_gap, has_gap, "{error}");
        assert_eq!(found.in_runs, 120);
        assert_eq!(replica.database.cells.keys(), 120);
        assert_eq!(replica.records(), records[..120]);
    }
}

/// Lets a replica with all data on disk receive the records of `act`. Returns how many of them were in runs.
fn in_runs_when_cold(writer: &mut Writer, act: impl FnOnce(&mut Writer)) -> usize {
    let replica = Site::new();
    replica.take_all(&writer.site);
    replica.unload();
    let before = writer.site.records().len();
    act(writer);
    let records = writer.site.records();
    let found = replica.receive(
        &writer.site,
        &records[before..],
        Some(&Crew::new("test", 4)),
    );
    assert!(found.error.is_none(), "{:?}", found.error);
    assert_eq!(replica.digests(), writer.site.digests());
    found.in_runs
}

#[test]
fn large_values_on_disk_are_deleted_one_by_one() {
    let keys: Vec<_> = (0..100).map(key_name).collect();
    for (bytes, expected) in [(100, keys.len()), (60_000, 0)] {
        let value = vec![b'x'; bytes];
        let mut writer = Writer::new(1, 0);
        for key in &keys {
            writer.write(&[key], |draft| draft.set(key, &value, NEVER));
        }
        let in_runs = in_runs_when_cold(&mut writer, |writer| {
            for key in &keys {
                writer.write(&[key], |draft| {
                    draft.delete(key);
                });
            }
        });
        assert_eq!(in_runs, expected, "values of {bytes} bytes");
    }
}

#[test]
fn no_run_reads_hundreds_of_leaves_under_its_locks() {
    let key = key_name(0);
    let fields: Vec<_> = (0..2_000).map(key_name).collect();
    for (count, expected) in [(100, 100), (1_000, 0)] {
        let mut writer = Writer::new(1, 0);
        writer.write(&[&key], |draft| {
            for field in &fields {
                draft.put(&key, Kind::Hash, field, &[b'x'; 100]);
            }
        });
        let in_runs = in_runs_when_cold(&mut writer, |writer| {
            for field in &fields[..count] {
                writer.write(&[&key], |draft| {
                    draft.put(&key, Kind::Hash, field, b"new");
                });
            }
        });
        assert_eq!(in_runs, expected, "{count} fields");
    }
}

#[test]
fn blocked_clients_are_served_in_the_order_of_the_writes() {
    let mut writer = Writer::new(1, 0);
    let keys: Vec<_> = (0..500).map(key_name).collect();
    for key in &keys {
        writer.write(&[key], |draft| {
            draft.push(key, tandem_merge::Side::Right, b"job");
        });
    }
    let awaited: Vec<_> = keys.iter().step_by(20).cloned().collect();
    let replica = Site::new();
    replica.database.lock_all(0).wait(&awaited, 1, false);
    let records = writer.site.records();
    let found = replica.receive(&writer.site, &records, Some(&Crew::new("test", 4)));
    assert_eq!(found.in_runs, keys.len());
    assert_eq!(replica.database.take_ready(), awaited);
}

#[test]
fn a_crew_uses_all_its_threads_and_passes_on_a_panic() {
    let crew = Crew::new("test", 4);
    let together = Barrier::new(4);
    let mut threads = [None; 4];
    crew.for_each(100, threads.iter_mut(), |thread| {
        together.wait();
        *thread = Some(std::thread::current().id());
    });
    assert_eq!(HashSet::from(threads).len(), 4);

    let done = AtomicUsize::new(0);
    let work = |item: usize| {
        together.wait();
        assert_ne!(item, 2, "this item fails");
        done.fetch_add(1, Ordering::Relaxed);
    };
    let failing = std::panic::AssertUnwindSafe(|| crew.for_each(4, 0..4, work));
    assert!(std::panic::catch_unwind(failing).is_err());
    assert_eq!(done.load(Ordering::Relaxed), 3);
}
