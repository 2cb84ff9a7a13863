//! A database on a simulated disk that can be crashed and reopened.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Draft, NEVER, Objects, Origin, Row};
use tandem_proto::{Epoch, ServerId, StoredDatabase};
use tandem_sim::disk::{Crash, SimDisk};
use tandem_store::database::OpenReport;
use tandem_store::disk::Disk;
use tandem_store::tree::Engine;
use tandem_store::{Database, Lsn, Options, StoreError};

pub(crate) const DIRECTORY: &str = "db0";

pub(crate) struct Site {
    pub(crate) disk: SimDisk,
    pub(crate) engine: Engine,
    pub(crate) database: Arc<Database>,
    pub(crate) report: OpenReport,
    segment_bytes: u64,
    clock_ms: u64,
}

/// Returns the origin of a writer's n-th term.
pub(crate) fn life(number: u64) -> Origin {
    Origin {
        server_id: ServerId(1),
        epoch: Epoch(number),
        incarnation: number * 1_000 + 7,
    }
}

/// The path of a segment.
pub(crate) fn segment(number: u64) -> PathBuf {
    Path::new(DIRECTORY).join(format!("log/log.{number:010}"))
}

/// Runs a command on one key at this time, and commits its effects.
pub(crate) fn write_at(
    database: &Database,
    key: &[u8],
    now_ms: u64,
    command: impl FnOnce(&mut Draft<'_>),
) -> Result<(), StoreError> {
    let mut locked = database.lock_one(key, stamp_of_ms(now_ms)).unwrap();
    let ((), effects) = locked.draft(command).unwrap();
    locked.commit(&effects).map(drop)
}

impl Site {
    pub(crate) fn new(segment_bytes: u64) -> Self {
        Self::on(SimDisk::default(), segment_bytes)
    }

    /// Opens a database from a disk, with empty trees.
    pub(crate) fn on(disk: SimDisk, segment_bytes: u64) -> Self {
        Self::open(disk, Engine::memory(), segment_bytes, 1_000)
    }

    fn open(disk: SimDisk, engine: Engine, segment_bytes: u64, clock_ms: u64) -> Self {
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let options = Options {
            segment_bytes,
            ..Options::default()
        };
        let (database, report) = Database::open(
            StoredDatabase(0),
            Path::new(DIRECTORY),
            &shared,
            &engine,
            options,
        )
        .unwrap();
        Self {
            disk,
            engine,
            database,
            report,
            segment_bytes,
            clock_ms,
        }
    }

    pub(crate) fn write_as(self, number: u64) -> Self {
        self.database.begin_origin(life(number));
        self
    }

    /// Crashes the instance and recovers from the same disk and trees.
    pub(crate) fn crash(self, how: Crash) -> Self {
        drop(self.database);
        self.disk.crash(how, &mut |count| count / 2);
        Self::open(self.disk, self.engine, self.segment_bytes, self.clock_ms)
    }

    /// Runs `SET`. Returns false if the write was refused.
    pub(crate) fn set(&mut self, key: &str, value: &str) -> bool {
        self.write(key, |draft| {
            draft.set(key.as_bytes(), value.as_bytes(), NEVER);
        })
    }

    /// Runs a command on one key. Returns false if the write was refused.
    pub(crate) fn write(&mut self, key: &str, command: impl FnOnce(&mut Draft<'_>)) -> bool {
        self.clock_ms += 3;
        write_at(&self.database, key.as_bytes(), self.clock_ms, command).is_ok()
    }

    /// The present time.
    pub(crate) fn now_ms(&self) -> u64 {
        self.clock_ms
    }

    /// Runs `FLUSHDB`.
    pub(crate) fn flush_database(&mut self) {
        self.clock_ms += 3;
        let mut locked = self.database.lock_all(stamp_of_ms(self.clock_ms));
        locked.flush().unwrap();
    }

    pub(crate) fn get(&self, key: &str) -> Option<String> {
        let locked = self.database.lock_one(key.as_bytes(), 0).unwrap();
        let value = locked.read(|view| {
            let object = view.object(key.as_bytes())?;
            let kind = object.kind(NEVER - 1, view.origins())?;
            let (_, value) = object.elements(kind, NEVER - 1, view.origins()).next()?;
            Some(String::from_utf8_lossy(&value).into_owned())
        });
        value.unwrap()
    }

    pub(crate) fn sync(&self) {
        self.database.flush_all().unwrap();
        self.database.log.sync().unwrap();
    }

    /// Returns the LSN of the end of the log.
    pub(crate) fn head(&self) -> Lsn {
        self.database.commit().head()
    }

    pub(crate) fn digest(&self) -> (u128, u64) {
        self.database.digest(NEVER - 1).unwrap()
    }

    /// Returns the version vector row of the n-th origin.
    pub(crate) fn row(&self, number: u64) -> Row {
        let commit = self.database.commit();
        let index = commit.history.origins.get(&life(number));
        index.map_or_else(Row::default, |index| commit.history.vv.row(index).clone())
    }

    /// Durably flips a bit in the first occurrence of `text` in a segment.
    pub(crate) fn spoil(&self, number: u64, text: &str) {
        let mut bytes = self.disk.bytes(&segment(number)).unwrap();
        let mut windows = bytes.windows(text.len());
        let at = windows
            .position(|window| window == text.as_bytes())
            .unwrap();
        bytes[at] ^= 1;
        self.disk.put(&segment(number), bytes);
    }
}
