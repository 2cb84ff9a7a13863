//! Lookups in real tables, whose pages are removed from the page cache.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};

use rustix::fs::{Advice, fadvise};
use tempfile::TempDir;

use super::*;
use crate::disk::Space;
use crate::tree::{Bypass, Engine, ReadReport, RowKey};

const KEYS: u64 = 600;
const DEADLINE: Duration = Duration::from_mins(1);

struct World {
    reader: DirectReader<Sender<()>>,
    tree: Arc<Tree>,
    engine: Engine,
    directory: TempDir,
    /// Whether the descriptor of the ring can be registered.
    has_aio: bool,
}

fn hash_of(number: u64) -> u64 {
    number << 50
}

fn value_of(number: u64, round: u8) -> Vec<u8> {
    let mut random = fastrand::Rng::with_seed(number + KEYS * u64::from(round));
    (0..1000).map(|_| random.u8(..)).collect()
}

impl World {
    /// The temporary directory may be in memory, so the tables are beside the program.
    fn new() -> Self {
        Self::within(std::env::current_exe().unwrap().parent().unwrap())
    }

    fn within(parent: &Path) -> Self {
        let directory = tempfile::tempdir_in(parent).unwrap();
        let engine = Engine::new(16 << 20, 512);
        engine.set_bypass(Bypass::Always);
        let world = Self {
            reader: DirectReader::default(),
            tree: Arc::new(Tree::create(&engine, directory.path()).unwrap()),
            engine,
            directory,
            has_aio: true,
        };
        world.write(0);
        // This loads the filters and indexes, and leaves no block of rows in the block cache.
        world.assert_values(0..KEYS, 0);
        (0..world.tables().len() as u64).for_each(|table| world.tree.open_direct(table));
        world
    }

    fn write(&self, round: u8) {
        let ingested = self.tree.ingest(|_, sink| {
            (0..KEYS).try_for_each(|it| sink.put(hash_of(it), b"k", Some(value_of(it, round))))
        });
        ingested.unwrap();
    }

    fn tables(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.directory.path().join("tables")).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    fn empty_page_cache(&self) {
        for path in self.tables() {
            let file = File::open(path).unwrap();
            file.sync_all().unwrap();
            fadvise(&file, 0, None, Advice::DontNeed).unwrap();
        }
    }

    /// Begins lookups, each for a caller of its own. The result is disconnected when all have ended.
    fn begin(&mut self, numbers: impl Iterator<Item = u64>) -> Receiver<()> {
        let (sender, ended) = channel();
        for number in numbers {
            let row = RowKey::of_key(hash_of(number), b"k");
            let lookups = vec![Lookup { row, stub: None }];
            (self.reader).add(&self.tree, lookups, &Arc::new(sender.clone()));
        }
        self.advance();
        ended
    }

    fn advance(&mut self) {
        let has_aio = self.has_aio;
        let refusal = || io::Error::from_raw_os_error(libc::EAGAIN);
        self.reader
            .advance(|_| has_aio.then_some(()).ok_or_else(refusal));
    }

    fn finish(&mut self, ended: &Receiver<()>) -> ReadReport {
        let begun = Instant::now();
        while ended.try_recv() != Err(TryRecvError::Disconnected) {
            assert!(begun.elapsed() < DEADLINE, "the lookups end");
            std::thread::yield_now();
            self.reader.collect();
            self.advance();
        }
        assert!(self.reader.is_idle());
        self.engine.read_report()
    }

    fn read(&mut self, numbers: impl Iterator<Item = u64>) -> ReadReport {
        let ended = self.begin(numbers);
        self.finish(&ended)
    }

    fn assert_values(&self, numbers: Range<u64>, round: u8) {
        for number in numbers {
            let value = self.tree.get(hash_of(number), b"k").unwrap();
            assert_eq!(value.as_deref(), Some(&value_of(number, round)[..]));
        }
    }

    fn overwrite_tables(&self, offset: u64, bytes: &[u8]) {
        for path in self.tables() {
            let file = File::options().write(true).open(path).unwrap();
            file.write_all_at(bytes, offset).unwrap();
        }
    }
}

#[test]
fn cold_rows_are_read_directly_and_not_again_by_their_commands() {
    let mut world = World::new();
    world.empty_page_cache();
    let ended = world.begin(0..KEYS);
    assert_eq!(world.reader.flight_count(), READS_MAX);
    let report = world.finish(&ended);
    assert!(report.is_direct);
    assert!(report.direct >= KEYS / 8, "{report:?}");
    assert_eq!(report.direct + report.cached + report.threaded, KEYS);
    world.assert_values(4..KEYS, 0);
    // The first rows are now only in memory.
    world.overwrite_tables(0, &[0; 100]);
    world.assert_values(0..4, 0);
}

#[test]
fn one_of_several_threads_takes_only_its_share_of_the_queue_of_the_device() {
    let mut world = World::new();
    world.reader.share_among(4);
    world.empty_page_cache();
    let ended = world.begin(0..KEYS);
    assert_eq!(world.reader.flight_count(), READS_MAX / 4);
    let report = world.finish(&ended);
    assert_eq!(report.direct + report.cached + report.threaded, KEYS);
    world.assert_values(0..KEYS, 0);
}

#[test]
fn rows_in_the_page_cache_need_neither_the_disk_nor_a_thread() {
    let mut world = World::new();
    let report = world.read(0..10);
    assert_eq!((report.cached, report.direct, report.threaded), (10, 0, 0));
    assert!(world.reader.ring.is_none());
    world.assert_values(0..10, 0);
}

#[test]
fn threads_read_if_the_page_cache_is_large_enough() {
    let mut world = World::new();
    world.engine.set_bypass(Bypass::Beyond(1 << 20));
    world.empty_page_cache();
    let report = world.read(0..10);
    assert_eq!((report.is_direct, report.threaded), (false, 10));
}

#[test]
fn threads_read_until_aio_is_available() {
    let mut world = World::new();
    world.has_aio = false;
    world.empty_page_cache();
    let report = world.read(0..KEYS);
    assert_eq!((report.is_direct, report.direct), (false, 0));
    world.assert_values(0..KEYS, 0);

    world.has_aio = true;
    world.reader.refused_at = Instant::now().checked_sub(RETRY_INTERVAL);
    world.empty_page_cache();
    let report = world.read(0..1);
    assert_eq!((report.is_direct, report.direct), (true, 1));
}

#[test]
fn tables_in_a_memory_file_system_are_not_read_directly() {
    let mut world = World::within(Path::new("/dev/shm"));
    world.empty_page_cache();
    assert_eq!(world.read(0..KEYS).direct, 0);
    world.assert_values(0..KEYS, 0);
}

#[test]
fn a_damaged_block_is_not_used_and_its_command_reports_it() {
    let mut world = World::new();
    world.overwrite_tables(200, b"damage");
    world.empty_page_cache();
    let report = world.read(0..1);
    assert!(world.reader.ring.is_some());
    assert_eq!((report.direct, report.threaded), (0, 1));
    assert!(world.tree.get(hash_of(0), b"k").unwrap_err().is_damage());
    assert!(world.tree.damage().is_some());
}

#[test]
fn reads_in_flight_neither_keep_old_tables_nor_return_their_rows() {
    let mut world = World::new();
    let old_tables = world.tables();
    world.empty_page_cache();
    let ended = world.begin((0..KEYS).step_by(20));
    assert!(world.reader.flight_count() > 0);
    world.write(1);
    world.tree.request_compaction().unwrap();
    while world.tree.compact_step(|| Space::UNBOUNDED).unwrap() {}
    let begun = Instant::now();
    // A thread may still have one of the lookups.
    while old_tables.iter().any(|path| path.exists()) {
        assert!(begun.elapsed() < DEADLINE, "the old tables are removed");
        std::thread::yield_now();
    }
    world.finish(&ended);
    world.assert_values(0..KEYS, 1);
}

#[test]
fn dropping_the_reader_releases_the_waiters_of_its_reads() {
    let mut world = World::new();
    world.empty_page_cache();
    let ended = world.begin(0..1);
    assert_eq!(world.reader.flight_count(), 1);
    drop(world);
    assert_eq!(ended.try_recv(), Err(TryRecvError::Disconnected));
}
