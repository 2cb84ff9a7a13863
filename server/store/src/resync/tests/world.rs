//! Databases that write at random, and links between them without a network.

use crate::database::{Applied, Database, Options, OriginMap};
use crate::disk::{Disk, DiskFile, RealDisk, Space};
use crate::error::StoreError;
use crate::hash::SliceId;
use crate::log::{Class, LogReader};
use crate::lsn::Lsn;
use crate::resync::{FullResync, Mode, Offer, Source};
use crate::tree::{Engine, ReadScope};
use fastrand::Rng;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Barrier};
use tandem_lock::{Mutex, order};
use tandem_merge::patch::LONG_BYTES;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{
    Draft, History, Kind, NEVER, Number, Objects, Origin, Patch, Side, VersionVector,
};
use tandem_proto::{Epoch, ServerId, StoredDatabase};
use tempfile::TempDir;

/// Each collection with several leaves is large.
const LARGE_BYTES: usize = 1_000;

type Action = Box<dyn FnOnce() + Send>;

/// A real disk that keeps a copy of the directory from right before and right after each manifest.
#[derive(Default)]
pub(crate) struct Images {
    real: RealDisk,
    pub(crate) taken: Mutex<Option<(TempDir, TempDir)>>,
    pub(crate) armed: std::sync::atomic::AtomicBool,
    /// The next manifest waits at this barrier twice, so that a test can act in between.
    pub(crate) pause: Mutex<Option<Arc<Barrier>>>,
    /// Replaces the space of the real volume.
    pub(crate) space: Mutex<Option<Space>, order::Innermost>,
    /// Runs when the next file has been opened.
    pub(crate) after_open: Mutex<Option<Action>, order::Innermost>,
}

/// Returns a temporary copy of a directory.
pub(crate) fn copy_of(directory: &Path) -> TempDir {
    let copy = tempfile::tempdir().expect("a directory");
    copy_directory(directory, copy.path());
    copy
}

fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("lists") {
        let path = entry.expect("an entry").path();
        let target = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            copy_directory(&path, &target);
        } else {
            std::fs::copy(&path, &target).expect("copies");
        }
    }
}

impl Disk for Images {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.real.create(path)
    }
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.real.open(path)?;
        let action = self.after_open.lock().take();
        if let Some(action) = action {
            action();
        }
        Ok(file)
    }
    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        self.real.list(directory)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.real.remove(path)
    }
    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        self.real.sync_directory(directory)
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.real.create_dir(path)
    }
    fn space(&self, path: &Path) -> io::Result<Space> {
        let space = *self.space.lock();
        space.map_or_else(|| self.real.space(path), Ok)
    }
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.real.read(path)
    }
    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let pause = self.pause.lock().take();
        if let Some(barrier) = pause {
            barrier.wait();
            barrier.wait();
        }
        let directory = path.parent().expect("a directory");
        if !self.armed.load(std::sync::atomic::Ordering::Relaxed) {
            return self.real.replace(path, bytes);
        }
        let before = copy_of(directory);
        self.real.replace(path, bytes)?;
        *self.taken.lock() = Some((before, copy_of(directory)));
        Ok(())
    }
}

/// Opens a database on the real disk.
pub(crate) fn open(directory: &Path) -> Arc<Database> {
    try_open(directory).expect("opens")
}

pub(crate) fn try_open(directory: &Path) -> Result<Arc<Database>, StoreError> {
    open_on(
        directory,
        &(Arc::new(RealDisk) as Arc<dyn Disk>),
        LARGE_BYTES,
    )
}

fn open_on(
    directory: &Path,
    disk: &Arc<dyn Disk>,
    large_bytes: usize,
) -> Result<Arc<Database>, StoreError> {
    let options = Options {
        segment_bytes: 64 << 10,
        side_bytes: 4 << 10,
        large_bytes,
        ..Options::default()
    };
    let engine = Engine::new(4 << 20, 64);
    Ok(Database::open(StoredDatabase(0), directory, disk, &engine, options)?.0)
}

/// A database with its directory, clock and random generator.
pub(crate) struct Site {
    pub(crate) directory: TempDir,
    pub(crate) database: Arc<Database>,
    pub(crate) images: Arc<Images>,
    pub(crate) random: Rng,
    pub(crate) clock: u64,
    pub(crate) origin: Origin,
    /// Number of keys that random commands use. Tests reduce it so that the other keys keep the result of a resync.
    pub(crate) keys: u64,
}

/// Initial time of all clocks, in milliseconds.
const BEGIN_MS: u64 = 1_000_000;
/// A time after all expiries of a test.
pub(crate) const LATE_MS: u64 = BEGIN_MS * 2;

impl Site {
    pub(crate) fn new(server_id: u32, seed: u64) -> Self {
        Self::with_large_bytes(server_id, seed, LARGE_BYTES)
    }

    pub(crate) fn with_large_bytes(server_id: u32, seed: u64, large_bytes: usize) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let images = Arc::new(Images::default());
        let disk: Arc<dyn Disk> = Arc::<Images>::clone(&images);
        let database = open_on(directory.path(), &disk, large_bytes).expect("opens");
        let origin = Origin {
            server_id: ServerId(server_id),
            epoch: Epoch::FIRST,
            incarnation: u64::from(server_id) << 32 | seed,
        };
        Self {
            directory,
            database,
            images,
            random: Rng::with_seed(seed << 8 | u64::from(server_id)),
            clock: BEGIN_MS + u64::from(server_id),
            origin,
            keys: KEYS,
        }
    }

    pub(crate) fn write_as_master(self) -> Self {
        self.database.begin_origin(self.origin);
        self
    }

    /// Commits the changes of `change` as one record.
    pub(crate) fn command(&mut self, change: impl FnOnce(&mut Draft<'_>)) {
        self.clock += 3;
        let wall = stamp_of_ms(self.clock);
        let mut locked = self.database.lock_all(wall);
        for key in 0..KEYS + COLLECTIONS {
            locked.load(name(key).as_bytes()).expect("loads");
        }
        locked.load_contributors().expect("loads");
        let ((), effects) = locked.draft(change).expect("reads");
        locked.commit(&effects).expect("commits");
    }

    pub(crate) fn flush(&mut self) {
        self.clock += 3;
        let wall = stamp_of_ms(self.clock);
        let mut locked = self.database.lock_all(wall);
        locked.load_contributors().expect("loads");
        locked.flush().expect("commits");
    }

    /// Runs a random command or maintenance step.
    pub(crate) fn act(&mut self) {
        let mut random = self.random.clone();
        let key = name(random.u64(..self.keys));
        let (key, field) = (key.as_bytes(), format!("f{}", random.u64(..5)));
        let (draw, number) = (random.u64(..), random.u64(..1_000));
        let value = format!("{}-{}", self.origin.server_id, draw);
        let now = stamp_of_ms(self.clock);
        match random.u64(..100) {
            0..6 => self.command(|draft| {
                let key = name(draw % 3);
                let (offset, bytes) = (LONG_BYTES + number as usize, value.as_bytes());
                let patches = [Patch::Write { offset, bytes }, Patch::Append(bytes)];
                draft
                    .patch(key.as_bytes(), patches[offset % 2])
                    .expect("fits");
            }),
            6..25 => self.command(|draft| draft.set(key, value.as_bytes(), NEVER)),
            25..35 => self.command(|draft| {
                draft.set(key, value.as_bytes(), now + stamp_of_ms(number));
            }),
            35..50 => self.command(|draft| {
                let _ = draft.add(key, Kind::String, &[], Number::Int(number as i64));
            }),
            50..60 => self.command(|draft| {
                draft.put(key, Kind::Hash, field.as_bytes(), value.as_bytes());
            }),
            60..67 => self.command(|draft| {
                let _ = draft.add(
                    key,
                    Kind::Hash,
                    field.as_bytes(),
                    Number::Int(number as i64),
                );
            }),
            67..72 => self.command(|draft| {
                draft.remove(key, Kind::Hash, field.as_bytes());
            }),
            72..84 => self.command(|draft| {
                draft.delete(key);
            }),
            84..87 => self.command(|draft| {
                draft.expire(key, now + stamp_of_ms(number * 10));
            }),
            87..89 => self.command(|draft| {
                draft.persist(key);
            }),
            89..92 => {
                let other = name(draw % self.keys);
                self.command(|draft| {
                    draft.rename(key, other.as_bytes());
                });
            }
            92 if draw % 8 == 0 => self.flush(),
            93 => drop(self.database.checkpoint().expect("checkpoints")),
            94 => {
                for id in SliceId::all() {
                    self.database
                        .cells
                        .unload_slice(id.stripe, id.slice, usize::MAX);
                }
            }
            95..100 => self.command(|draft| change_collection(&mut random, draft)),
            _ => {}
        }
        self.random = random;
    }

    pub(crate) fn act_often(&mut self, most: u64) {
        for _ in 0..self.random.u64(..=most) {
            self.act();
        }
    }

    pub(crate) fn digest(&self) -> (u128, u64) {
        digest(&self.database)
    }

    /// Returns the state that recovery would find after a crash at this moment.
    pub(crate) fn after_crash(&self) -> (TempDir, Arc<Database>) {
        self.database.flush_all().expect("flushes");
        let copy = copy_of(self.directory.path());
        let database = open(copy.path());
        (copy, database)
    }

    pub(crate) fn vector(&self) -> Vec<(Origin, u64)> {
        vector(&self.database)
    }

    pub(crate) fn string(&self, key: &str) -> Option<String> {
        let locked = self.database.lock_one(key.as_bytes(), 0).expect("locks");
        let value = locked.read(|view| {
            let value = view
                .object(key.as_bytes())?
                .string(view.now(), view.origins())?;
            Some(String::from_utf8_lossy(&value).into_owned())
        });
        value.expect("reads")
    }
}

const KEYS: u64 = 60;
/// Number of additional keys that hold lists, sorted sets and sets, some of them large.
const COLLECTIONS: u64 = 6;

/// Changes a list, a sorted set or a set.
fn change_collection(random: &mut Rng, draft: &mut Draft<'_>) {
    let number = random.u64(..COLLECTIONS);
    let key = name(KEYS + number);
    let (key, count) = (key.as_bytes(), [1, 4, 90][random.u64(..3) as usize]);
    let kind = [Kind::List, Kind::Zset, Kind::Set][number as usize % 3];
    let act = random.u64(..8);
    for _ in 0..count {
        let text = random.u64(..400).to_string();
        let text = text.as_bytes();
        let length = draft.element_count(key, Kind::List);
        let at = random.u64(..=length as u64) as usize;
        match (kind, act) {
            (Kind::List, 0..3) => {
                draft.push(key, Side::Right, text);
            }
            (Kind::List, 3) => {
                draft.push(key, Side::Left, text);
            }
            (Kind::List, 4) => {
                let _ = draft.insert(key, at, text);
            }
            (Kind::List, 5) => {
                draft.set_at(key, at, text);
            }
            (Kind::List, _) => {
                draft.cut(key, at..at + count);
                return;
            }
            (Kind::Zset, 0..4) => {
                let score = random.u64(..9) as f64;
                draft.put(key, kind, text, &score.to_le_bytes());
            }
            (Kind::Zset, 4) => {
                let _ = draft.add(key, kind, text, Number::Int(1));
            }
            (Kind::Set, 0..5) => {
                draft.put(key, kind, text, &[]);
            }
            _ => {
                draft.remove(key, kind, text);
            }
        }
    }
}

/// Returns the digest of the data at [`LATE_MS`].
pub(crate) fn digest(database: &Database) -> (u128, u64) {
    database.digest(stamp_of_ms(LATE_MS)).expect("digests")
}

/// Writes a checkpoint, and repeats it if a flush has overtaken it.
pub(crate) fn checkpoint(database: &Database) {
    while !database.checkpoint().expect("checkpoints") {}
    while database.compact_step().expect("compacts") {}
}

/// Returns the pages that the states in the tree list, in ascending order.
pub(crate) fn listed_pages(database: &Database) -> Vec<u64> {
    let (tree, mut listed) = (database.cells.tree(), Vec::new());
    for stored in tree.scan(0, u64::MAX) {
        let stored = stored.expect("reads");
        let object = ReadScope::run(|scope| tree.load(scope, stored.key(), stored.state()));
        let object = object.expect("reads").expect("loads");
        let pages = ReadScope::run(|_| object.pages()).expect("reads");
        listed.extend(pages.into_iter().map(u64::from));
    }
    listed.sort_unstable();
    listed
}

/// Asserts that the tree has exactly the pages that its states list, and that each page has one key.
pub(crate) fn assert_no_page_is_lost_or_leaked(database: &Database) {
    assert_eq!(database.cells.tree().page_numbers(), listed_pages(database));
}

/// Unloads all clean objects and leaves. A recently used one takes more than one pass.
pub(crate) fn unload_all(database: &Database) {
    for id in (0..3).flat_map(|_| SliceId::all()) {
        database.cells.unload_slice(id.stripe, id.slice, usize::MAX);
    }
}

pub(crate) fn name(key: u64) -> String {
    format!("key-{key}")
}

/// Returns the version vector by origin.
pub(crate) fn vector(database: &Database) -> Vec<(Origin, u64)> {
    let commit = database.commit();
    let history = &commit.history;
    let mut rows: Vec<_> = history
        .vv
        .rows()
        .filter(|(_, row)| row.high > 0)
        .filter_map(|(index, row)| Some((history.origins.origin(index)?, row.high)))
        .collect();
    rows.sort();
    rows
}

/// One direction of a link: reads a log, applies it elsewhere.
pub(crate) struct Link {
    from: Arc<Database>,
    reader: LogReader,
    pub(crate) map: OriginMap,
}

impl Link {
    pub(crate) fn new(from: &Arc<Database>, lsn: Lsn) -> Self {
        Self {
            from: Arc::clone(from),
            reader: LogReader::open(Arc::clone(&from.log), lsn).expect("opens the log"),
            map: OriginMap::default(),
        }
    }

    /// Announces all origins to the receiver.
    pub(crate) fn announce(&mut self, to: &Database) {
        let origins = self.from.commit().history.origins.clone();
        for (_, origin) in origins.iter().skip(self.map.len()) {
            to.announce(&mut self.map, origin);
        }
    }

    /// Reads up to `most` entries and passes the records to `take`. Returns false at the end of the log.
    pub(crate) fn pump(
        &mut self,
        to: &Database,
        most: u64,
        mut take: impl FnMut(&[u8], &OriginMap),
    ) -> bool {
        self.from.flush_all().expect("flushes");
        let limit = self.from.log.written();
        self.announce(to);
        for _ in 0..most {
            let Some(entry) = self.reader.next(limit).expect("reads the log") else {
                return false;
            };
            if entry.class == Class::Record {
                take(entry.payload, &self.map);
            }
        }
        true
    }

    /// Applies up to this many records.
    pub(crate) fn apply(&mut self, to: &Arc<Database>, most: u64) -> bool {
        self.pump(to, most, |record, map| {
            let applied = to.apply(record, map, &mut |_| {}).expect("applies");
            if let Applied::Applied(_, lsn) = applied {
                to.flush(lsn).expect("flushes");
            }
        })
    }
}

/// A full resync in progress: the source's scan, its log, and the receiver.
pub(crate) struct Resync {
    pub(crate) source: Source,
    pub(crate) link: Link,
    pub(crate) receiver: FullResync,
    /// Size of the outlines, requests and answers.
    pub(crate) sent_bytes: usize,
    goal: Option<VersionVector>,
}

impl Resync {
    pub(crate) fn begin(from: &Site, to: &Site, mode: Mode) -> Self {
        let source = Source::begin(&from.database).expect("begins");
        let mut link = Link::new(&from.database, source.lsn());
        link.announce(&to.database);
        let mut encoded = Vec::new();
        source.history().encode(&mut encoded);
        let mut reader = tandem_merge::codec::Reader::new(&encoded);
        let history = History::decode(&mut reader).expect("decodes");
        let full_resync =
            FullResync::begin(&to.database, mode, &history, &link.map, source.bytes());
        Self {
            source,
            link,
            receiver: full_resync.expect("begins"),
            sent_bytes: 0,
            goal: None,
        }
    }

    /// Begins a full resync, and transfers all chunks.
    pub(crate) fn scanned(from: &Site, to: &Site, mode: Mode) -> Self {
        let mut resync = Self::begin(from, to, mode);
        while resync.scan(to, 1 << 16) {}
        resync
    }

    /// Transfers one chunk. Returns false at the end of the scan.
    pub(crate) fn scan(&mut self, to: &Site, bytes: usize) -> bool {
        self.try_scan(to, bytes).expect("the receiver takes it")
    }

    /// Like [`scan`](Self::scan), but returns the receiver's failure.
    pub(crate) fn try_scan(&mut self, to: &Site, bytes: usize) -> Result<bool, StoreError> {
        let mut packed = Vec::new();
        let chunk = self.source.next_chunk(bytes, &mut packed).expect("scans");
        self.link.announce(&to.database);
        self.receiver.learn(&self.link.map);
        if let Some(chunk) = chunk {
            let offer = Offer::new(chunk, packed);
            let outline = offer.outline();
            let request = self.receiver.compare(&outline).expect("compares");
            let (chunk, answer) = offer.answer(&request);
            self.sent_bytes += outline.len() + request.len() + answer.len();
            self.receiver.chunk(chunk, answer)?;
            return Ok(true);
        }
        self.receiver.end_scan()?;
        let vv = self.link.from.commit().history.vv.clone();
        self.link.announce(&to.database);
        self.receiver.learn(&self.link.map);
        self.goal = Some(self.link.map.vector(vv.rows()).expect("known origins"));
        Ok(false)
    }

    pub(crate) fn records(&mut self, to: &Site, most: u64) {
        let full_resync = &mut self.receiver;
        self.link.pump(&to.database, most, |record, map| {
            full_resync.learn(map);
            full_resync.record(record).expect("takes a record");
        });
    }

    /// Whether the receiver may switch.
    pub(crate) fn is_ready(&mut self) -> bool {
        let Some(goal) = &self.goal else { return false };
        self.receiver.holds(goal).expect("replays the local log")
    }
}
