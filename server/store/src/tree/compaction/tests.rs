//! Trees on real files, on a volume whose size the tests make up. lsm-tree's own tree stands for release 0.1.0.

mod pages;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use lsm_tree::{AnyTree, Config, SequenceNumberCounter};
use tempfile::TempDir;

use super::tiers::RUNS_MAX;
use crate::disk::Space;
use crate::tree::run_writer::SPARE_BYTES;
use crate::tree::{Engine, Tree, TreeError};

/// New values by the number of their key. `None` deletes it.
type Changes = BTreeMap<u32, Option<Vec<u8>>>;
/// Values by the number of their key.
type Contents = BTreeMap<u32, Vec<u8>>;

const VALUE_BYTES: usize = 400;

/// A tree, and what it must contain.
struct Subject {
    tree: Tree,
    model: Contents,
    random: fastrand::Rng,
    volume_bytes: u64,
    directory: TempDir,
}

fn hash_of(number: u32) -> u64 {
    u64::from(number) << 32
}

fn open(directory: &Path) -> Tree {
    Tree::create(&Engine::new(1 << 20, 64), directory).unwrap()
}

fn open_as_released(directory: &Path) -> lsm_tree::Result<AnyTree> {
    let sequence = SequenceNumberCounter::default();
    Config::new(directory, sequence, SequenceNumberCounter::default()).open()
}

fn table_files(directory: &Path) -> Vec<fs::DirEntry> {
    let entries = fs::read_dir(directory.join("tables")).unwrap();
    entries.map(Result::unwrap).collect()
}

impl Subject {
    fn new(volume_bytes: u64) -> Self {
        let directory = TempDir::new().unwrap();
        Self {
            tree: open(directory.path()),
            model: Contents::new(),
            random: fastrand::Rng::with_seed(7),
            volume_bytes,
            directory,
        }
    }

    /// Draws a value for each key, or deletes it with a chance of `deleted` in 100, and notes that in the model.
    fn draw(&mut self, keys: impl IntoIterator<Item = u32>, deleted: u8) -> Changes {
        let mut changes = Changes::new();
        for number in keys {
            if self.random.u8(..100) < deleted {
                self.model.remove(&number);
                changes.insert(number, None);
            } else {
                let mut value = vec![0; VALUE_BYTES];
                self.random.fill(&mut value);
                self.model.insert(number, value.clone());
                changes.insert(number, Some(value));
            }
        }
        changes
    }

    fn some_keys(&mut self, count: usize, below: u32) -> Vec<u32> {
        (0..count).map(|_| self.random.u32(..below)).collect()
    }

    fn write(&mut self, keys: impl IntoIterator<Item = u32>, deleted: u8) {
        let changes = self.draw(keys, deleted);
        self.ingest(&changes);
    }

    fn ingest(&self, changes: &Changes) {
        let written = self.tree.ingest(|_, sink| {
            let mut rows = changes.iter();
            rows.try_for_each(|(number, value)| sink.put(hash_of(*number), b"k", value.as_deref()))
        });
        written.unwrap();
    }

    /// Writes each set of keys as a run, in the way of release 0.1.0. The tree must be empty.
    fn write_as_released(&mut self, runs: impl Iterator<Item = Vec<u32>>) {
        fs::remove_dir_all(self.directory.path()).unwrap();
        let released = open_as_released(self.directory.path()).unwrap();
        for keys in runs {
            let mut run = released.ingestion().unwrap();
            for (number, value) in self.draw(keys, 10) {
                let key = [&hash_of(number).to_be_bytes()[..], b"k"].concat();
                match value {
                    Some(value) => run.write(key, value).unwrap(),
                    None => run.write_tombstone(key).unwrap(),
                }
            }
            run.finish().unwrap();
        }
    }

    fn restart(&mut self) {
        self.tree = open(self.directory.path());
    }

    fn runs(&self) -> usize {
        self.tree.compaction_report().runs as usize
    }

    fn used_bytes(&self) -> u64 {
        let files = table_files(self.directory.path());
        files.iter().map(|it| it.metadata().unwrap().len()).sum()
    }

    fn live_bytes(&self) -> u64 {
        self.model.values().map(|value| value.len() as u64).sum()
    }

    /// Compacts with a restart after each step, and returns the bytes written.
    fn compact_with_restarts(&mut self) -> u64 {
        let mut written_bytes = 0;
        self.restart();
        while self.step().unwrap() {
            let step_bytes = self.tree.compaction_report().written_bytes;
            assert!(step_bytes < 200 << 10, "a step wrote {step_bytes} bytes");
            written_bytes += step_bytes;
            assert!(
                written_bytes < 10 * self.live_bytes(),
                "the work never ends"
            );
            self.restart();
        }
        written_bytes
    }

    fn step(&self) -> Result<bool, TreeError> {
        let stepped = self.tree.compact_step(|| Space {
            free_bytes: self.volume_bytes - self.used_bytes(),
            total_bytes: self.volume_bytes,
        });
        assert!(self.used_bytes() < self.volume_bytes, "the volume is full");
        stepped
    }

    fn compact(&self) {
        while self.step().unwrap() {}
    }

    fn assert_whole(&self) {
        let rows = self.tree.scan(0, u64::MAX - 1).map(Result::unwrap);
        let found: Contents = rows
            .map(|row| ((row.hash >> 32) as u32, row.state().to_vec()))
            .collect();
        assert!(found == self.model, "a scan differs from the model");
        let last = self.model.keys().last().copied().unwrap_or(0);
        for number in (0..=last).step_by(7) {
            let value = self.tree.get(hash_of(number), b"k").unwrap();
            let expected = self.model.get(&number).map(Vec::as_slice);
            assert!(value.as_deref() == expected, "key {number} differs");
        }
    }
}

#[test]
fn small_runs_merge_without_room_for_a_copy_of_the_large_ones() {
    let mut subject = Subject::new(4 << 20);
    subject.write(0..3_000, 0);
    subject.write(3_000..6_000, 0);
    for round in 0..300 {
        subject.write([10_000 + round, 20_000 + round], 0);
        subject.compact();
        assert!(subject.runs() <= RUNS_MAX, "round {round}");
    }
    assert_eq!(subject.tree.compaction_stall(), None);
    subject.restart();
    subject.assert_whole();
}

#[test]
fn garbage_is_removed_on_a_volume_without_room_for_a_second_copy() {
    let mut subject = Subject::new(0);
    for first in (0..6_000).step_by(30) {
        subject.write(first..first + 30, 0);
    }
    let loaded_bytes = subject.used_bytes();
    subject.volume_bytes = loaded_bytes * 3 / 2 + SPARE_BYTES;
    for _ in 0..40 {
        let keys = subject.some_keys(150, 6_000);
        subject.write(keys, 10);
        subject.compact();
    }
    assert_eq!(subject.tree.compaction_stall(), None);
    assert!(subject.used_bytes() < loaded_bytes * 5 / 4);
    subject.assert_whole();
}

#[test]
fn each_step_leaves_a_whole_tree() {
    let mut subject = Subject::new(8 << 20);
    let mut steps = 0;
    for round in 0..40 {
        // Tables of different lengths, so that tombstones and the values that they hide go at different steps.
        let count = [10, 150, 1_200][round % 3];
        let below = subject.random.u32(800..2_400);
        let keys = subject.some_keys(count, below);
        subject.write(keys, 40);
        for _ in 0..subject.random.u8(..6) {
            steps += u32::from(subject.step().unwrap());
            subject.assert_whole();
        }
        if round % 3 == 2 {
            subject.restart();
        }
    }
    assert!(steps > 40, "only {steps} steps have run");
}

#[test]
fn a_tree_that_an_earlier_release_cannot_read_back_opens_whole() {
    for count in [256, 530] {
        let mut subject = Subject::new(64 << 20);
        subject.write_as_released((0..count).map(|run| vec![run % 50, 100 + run, 9_999]));
        let directory = subject.directory.path().to_owned();
        let is_refused = std::panic::catch_unwind(|| open_as_released(&directory).is_err());
        assert!(is_refused.unwrap_or(true), "lsm-tree reads {count} runs");

        subject.restart();
        assert_eq!(subject.runs(), count as usize);
        subject.assert_whole();
        subject.write([1, 9_999], 0);
        subject.restart();
        subject.assert_whole();

        subject.compact();
        assert!(subject.runs() <= RUNS_MAX);
        subject.assert_whole();
    }
}

#[test]
fn large_tables_of_an_earlier_release_are_merged_on_a_tight_volume() {
    let mut subject = Subject::new(0);
    subject.write_as_released((0..8).map(|run| (run..4_000).step_by(4).collect()));
    subject.restart();
    let before = subject.used_bytes();
    subject.volume_bytes = before + before / 4 + SPARE_BYTES;
    subject.compact();
    assert_eq!(subject.tree.compaction_stall(), None);
    assert!(subject.used_bytes() < before * 2 / 3);
    subject.assert_whole();
}

#[test]
fn a_stall_is_reported_until_there_is_room_and_the_tree_still_opens() {
    let mut subject = Subject::new(0);
    for round in 0..260 {
        subject.write([0, round], 0);
    }
    // Not even the smallest table can be rewritten.
    subject.volume_bytes = subject.used_bytes() + 1;
    subject.compact();
    let stall = subject.tree.compaction_stall();
    assert_eq!(stall.unwrap(), "the volume has too little free space");
    subject.restart();
    subject.assert_whole();

    subject.compact();
    subject.volume_bytes *= 4;
    subject.compact();
    assert_eq!(subject.tree.compaction_stall(), None);
    assert!(subject.runs() <= RUNS_MAX);
}

#[test]
fn a_damaged_table_is_kept_and_the_others_are_compacted_without_it() {
    let mut subject = Subject::new(64 << 20);
    subject.write(0..1_000, 0);
    let damaged = subject.directory.path().join("tables/1");
    let whole = fs::read(&damaged).unwrap();
    let mut bytes = whole.clone();
    bytes[whole.len() / 2] ^= 1;
    fs::write(&damaged, bytes).unwrap();
    let mut failures = 0;
    for _ in 0..60 {
        let keys = subject.some_keys(50, 1_000);
        subject.write(keys, 20);
        while subject
            .step()
            .inspect_err(|_| failures += 1)
            .unwrap_or(true)
        {}
    }
    assert_eq!(failures, 1);
    assert!(subject.runs() <= RUNS_MAX + 1);
    assert!(subject.used_bytes() < subject.live_bytes() * 2);
    subject.tree.request_compaction().unwrap();
    subject.compact();
    assert!(!subject.tree.compaction_report().is_requested);

    // Only the tombstones above the damaged table have to stay.
    subject.write(0..50_000, 100);
    subject.compact();
    assert!(subject.used_bytes() < 2 * whole.len() as u64);
    let stall = subject.tree.compaction_stall();
    assert_eq!(stall.unwrap(), "a data file is damaged");

    fs::write(&damaged, whole).unwrap();
    subject.assert_whole();
}

#[test]
fn a_failed_step_leaves_no_table_and_is_repeated() {
    let mut subject = Subject::new(8 << 20);
    for _ in 0..5 {
        subject.write(0..300, 10);
    }
    assert!(subject.step().unwrap());
    let before = subject.used_bytes();
    // The next list cannot become current.
    let obstacle = subject.directory.path().join("current.new");
    fs::create_dir(&obstacle).unwrap();
    assert!(subject.step().is_err());
    assert_eq!(subject.used_bytes(), before);
    assert!(subject.tree.compaction_stall().is_some());
    assert_eq!(subject.tree.damage(), None);

    fs::remove_dir(&obstacle).unwrap();
    subject.compact();
    assert_eq!(subject.tree.compaction_stall(), None);
    assert!(subject.used_bytes() < subject.live_bytes() * 3 / 2);
    subject.restart();
    subject.assert_whole();
}

#[test]
fn a_merge_continues_after_each_restart() {
    let mut subject = Subject::new(64 << 20);
    for run in 0..20 {
        subject.write((run..4_000).step_by(20), 0);
    }
    let written_bytes = subject.compact_with_restarts();
    assert_eq!(subject.runs(), 1);
    assert!(written_bytes < subject.live_bytes() * 6 / 5);
    subject.assert_whole();
}

#[test]
fn a_requested_pass_continues_after_each_restart_and_leaves_no_garbage() {
    let mut subject = Subject::new(64 << 20);
    subject.write(0..3_000, 0);
    subject.write((0..3_000).step_by(11), 50);
    assert!(!subject.step().unwrap(), "there is too little garbage");
    subject.tree.request_compaction().unwrap();
    let written_bytes = subject.compact_with_restarts();
    let report = subject.tree.compaction_report();
    assert_eq!(
        (report.runs, report.garbage_bytes, report.is_requested),
        (1, 0, false)
    );
    assert!(written_bytes < subject.live_bytes() * 6 / 5);
    subject.assert_whole();
}

#[test]
fn garbage_is_measured_in_bytes_when_few_large_rows_are_deleted_or_shrink() {
    for (large_bytes, deleted) in [(9_000, 100), (150_000, 100), (150_000, 0)] {
        let mut subject = Subject::new(64 << 20);
        let large = (0..2_000).step_by(large_bytes / 1_500);
        let mut changes = subject.draw(0..2_000, 0);
        for number in large.clone() {
            let mut value = vec![0; large_bytes];
            subject.random.fill(&mut value);
            changes.insert(number, Some(value));
        }
        subject.ingest(&changes);
        subject.write(large, deleted);
        subject.restart();
        assert!(subject.step().unwrap());
        let measured = subject.tree.compaction_report().garbage_bytes;
        assert!(measured.abs_diff(3_000_000) < 200_000, "{measured} bytes");
        subject.compact();
        assert!(subject.used_bytes() < subject.live_bytes() * 3 / 2);
        subject.assert_whole();
    }
}

#[test]
fn garbage_in_one_range_is_removed_without_rewriting_the_others() {
    let mut subject = Subject::new(64 << 20);
    subject.write(0..10_000, 0);
    for _ in 0..8 {
        subject.write(6_000..7_000, 0);
    }
    subject.compact();
    assert!(subject.used_bytes() < subject.live_bytes() * 3 / 2);
    assert!(subject.tree.compaction_report().written_bytes < subject.live_bytes() / 4);
    subject.assert_whole();
}

#[test]
#[ignore = "long"]
fn random_overwrites_cost_bounded_space_and_writes() {
    let mut subject = Subject::new(64 << 20);
    subject.write(0..16_000, 0);
    for round in 0..100 {
        let keys = subject.some_keys(320, 16_000);
        subject.write(keys, 0);
        subject.compact();
        assert!(
            subject.used_bytes() < subject.live_bytes() * 3 / 2,
            "round {round}"
        );
    }
    let rewritten = subject.tree.compaction_report().written_bytes / (2 * subject.live_bytes());
    assert!(rewritten < 5, "each new byte caused {rewritten} more");
    subject.assert_whole();
}

#[test]
fn a_small_row_is_read_without_the_large_one_after_it() {
    let mut subject = Subject::new(64 << 20);
    let mut changes = subject.draw(0..3, 0);
    changes.insert(3, Some(vec![1; 50_000]));
    subject.ingest(&changes);
    let path = subject.directory.path().join("tables/0");
    let mut bytes = fs::read(&path).unwrap();
    bytes[25_000] ^= 1;
    fs::write(&path, bytes).unwrap();
    assert!(subject.tree.get(hash_of(2), b"k").unwrap().is_some());
    assert!(subject.tree.get(hash_of(3), b"k").is_err());
}

#[test]
fn the_merges_of_several_trees_do_not_fill_their_volume_together() {
    let engine = Engine::new(1 << 20, 64);
    let mut subjects = [(); 4].map(|()| Subject::new(0));
    for subject in &mut subjects {
        subject.tree = Tree::create(&engine, subject.directory.path()).unwrap();
        for run in 0..17 {
            subject.write((run..1_700).step_by(17), 0);
        }
    }
    let used_bytes = || subjects.iter().map(Subject::used_bytes).sum::<u64>();
    // One merge has room to trim all its tables.
    let total_bytes = used_bytes() * 13 / 10 + SPARE_BYTES;
    let space = || Space {
        free_bytes: total_bytes - used_bytes(),
        total_bytes,
    };
    let mut has_stepped = true;
    while std::mem::take(&mut has_stepped) {
        for subject in &subjects {
            has_stepped |= subject.tree.compact_step(space).unwrap();
        }
    }
    for subject in &subjects {
        assert_eq!(subject.tree.compaction_stall(), None);
        assert!(subject.runs() <= RUNS_MAX);
        subject.assert_whole();
    }
}
