//! Databases that write at random, and that receive records with or without a crew.

use fastrand::Rng;
use std::path::Path;
use std::sync::Arc;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Draft, History, Kind, NEVER, Number, Objects, Origin, Side};
use tandem_proto::{Epoch, ServerId, StoredDatabase};
use tandem_sim::disk::SimDisk;
use tandem_store::conflicts::ConflictJournal;
use tandem_store::database::{Applied, Batch, OriginMap};
use tandem_store::disk::Disk;
use tandem_store::hash::{STRIPES, hash_key, slice_of, stripe_of};
use tandem_store::log::{Class, LogReader};
use tandem_store::mark::Mark;
use tandem_store::tree::Engine;
use tandem_store::{Crew, Database, Lsn, Options, StoreError};

/// Number of keys that random commands use.
const KEYS: u64 = 3 * STRIPES as u64;
const BEGIN_MS: u64 = 1_000_000;

type Digest = (u128, u64);

pub(super) fn key_name(number: u64) -> Vec<u8> {
    format!("key-{number}").into_bytes()
}

pub(super) struct Site {
    pub(super) database: Arc<Database>,
    disk: Arc<dyn Disk>,
    engine: Engine,
    journal: Arc<ConflictJournal>,
}

/// The result of a batch.
#[derive(Debug, Default)]
pub(super) struct Received {
    pub(super) applied: Vec<Applied>,
    /// Number of records that the crew has applied.
    pub(super) in_runs: usize,
    pub(super) error: Option<StoreError>,
}

impl Site {
    pub(super) fn new() -> Self {
        Self::open(Arc::new(SimDisk::default()), Engine::memory())
    }

    fn open(disk: Arc<dyn Disk>, engine: Engine) -> Self {
        let journal = Arc::<ConflictJournal>::default();
        let options = Options {
            segment_bytes: 32 << 10,
            // Collections get pages, and all but the shortest strings get stubs.
            large_bytes: 1_000,
            conflicts: Arc::clone(&journal),
            ..Options::default()
        };
        let opened = Database::open(StoredDatabase(0), Path::new("db0"), &disk, &engine, options);
        Self {
            database: opened.unwrap().0,
            disk,
            engine,
            journal,
        }
    }

    /// Recovers from the last checkpoint and the log.
    pub(super) fn reopen(self) -> Self {
        self.database.sync().unwrap();
        drop(self.database);
        Self::open(self.disk, self.engine)
    }

    pub(super) fn records(&self) -> Vec<Vec<u8>> {
        let log = &self.database.log;
        self.database.flush_all().unwrap();
        let mut reader = LogReader::open(Arc::clone(log), Lsn::ZERO).unwrap();
        let mut records = Vec::new();
        while let Some(entry) = reader.next(log.written()).unwrap() {
            if entry.class == Class::Record {
                records.push(entry.payload.to_vec());
            }
        }
        records
    }

    pub(super) fn take_all(&self, source: &Self) {
        let error = self.receive(source, &source.records(), None).error;
        assert!(error.is_none(), "{error:?}");
    }

    pub(super) fn receive(
        &self,
        source: &Self,
        records: &[Vec<u8>],
        crew: Option<&Crew>,
    ) -> Received {
        let database = &*self.database;
        let origins = source.database.commit().history.origins.clone();
        let mut map = OriginMap::default();
        for (_, origin) in origins.iter() {
            database.announce(&mut map, origin);
        }
        let records: Vec<_> = records.iter().map(Vec::as_slice).collect();
        let mut batch = crew.and_then(|crew| Batch::plan(database, crew, &records, &map));
        let mut received = Received::default();
        while let Some(record) = records.get(received.applied.len()) {
            let run = batch.as_mut().map(|batch| batch.advance(&mut |_| {}));
            let mut outcomes = run.unwrap_or_default();
            received.in_runs += outcomes.len();
            if outcomes.is_empty() {
                outcomes.push(database.apply(record, &map, &mut |_| {}));
            }
            match outcomes.into_iter().collect::<Result<Vec<_>, _>>() {
                Ok(applied) => received.applied.extend(applied),
                Err(error) => {
                    received.error = Some(error);
                    break;
                }
            }
        }
        database.flush_all().unwrap();
        received
    }

    /// Writes a checkpoint, and removes the random keys from memory.
    pub(super) fn unload(&self) {
        self.database.checkpoint().unwrap();
        for hash in (0..KEYS).map(|number| hash_key(&key_name(number))) {
            // A key that was used survives the first pass.
            for _ in 0..2 {
                let cells = &self.database.cells;
                cells.unload_slice(stripe_of(hash), slice_of(hash), usize::MAX);
            }
        }
    }

    pub(super) fn has(&self, key: &[u8]) -> bool {
        let locked = self.database.lock_one(key, 0).unwrap();
        locked.read(|view| view.object(key).is_some()).unwrap()
    }

    /// Returns the digests of the data before and after all expiries.
    pub(super) fn digests(&self) -> [Digest; 2] {
        [stamp_of_ms(BEGIN_MS), NEVER - 1].map(|now| self.database.digest(now).unwrap())
    }

    /// Returns what received records change, besides the log and the journal.
    pub(super) fn state(&self) -> (History, [Digest; 2], i64, u64, bool) {
        let database = &self.database;
        let history = database.commit().history.clone();
        (
            history,
            self.digests(),
            database.cells.keys(),
            database.concurrent(),
            database.take_owed_heartbeat(),
        )
    }

    /// Returns the encoded entries of the journal, oldest first.
    pub(super) fn conflicts(&self) -> Vec<u8> {
        let mut cursor = 0;
        let pieces = std::iter::repeat_with(|| self.journal.export(&mut cursor));
        pieces.take_while(|it| !it.is_empty()).flatten().collect()
    }
}

/// A master.
pub(super) struct Writer {
    pub(super) site: Site,
    random: Rng,
    clock_ms: u64,
}

impl Writer {
    pub(super) fn new(server_id: u32, seed: u64) -> Self {
        let site = Site::new();
        site.database.begin_origin(Origin {
            server_id: ServerId(server_id),
            epoch: Epoch::FIRST,
            incarnation: u64::from(server_id),
        });
        Self {
            site,
            random: Rng::with_seed(seed << 8 | u64::from(server_id)),
            clock_ms: BEGIN_MS + u64::from(server_id),
        }
    }

    /// Commits the changes to these keys as one record.
    pub(super) fn write(&mut self, keys: &[&[u8]], change: impl FnOnce(&mut Draft<'_>)) {
        self.clock_ms += 3;
        let now = stamp_of_ms(self.clock_ms);
        let locked = self.site.database.lock_keys(keys.iter().copied(), now);
        let mut locked = locked.unwrap();
        let ((), effects) = locked.draft(change).unwrap();
        locked.commit(&effects).unwrap();
    }

    /// Writes a few hundred random records.
    pub(super) fn act_often(&mut self) {
        let mut random = self.random.fork();
        for _ in 0..random.usize(50..400) {
            let database = &self.site.database;
            let now = stamp_of_ms(self.clock_ms);
            let count = match random.u32(..1_000) {
                0 => {
                    let mut locked = database.lock_all(now);
                    locked.load_contributors().unwrap();
                    locked.flush().unwrap();
                    continue;
                }
                1..4 => {
                    database.append_mark(now, Mark::Level(4)).unwrap();
                    continue;
                }
                4..10 => {
                    database.append_heartbeat(now, false, &[]).unwrap();
                    continue;
                }
                10..250 => random.usize(2..6),
                _ => 1,
            };
            let names: Vec<_> = (0..count).map(|_| key_name(random.u64(..KEYS))).collect();
            let keys: Vec<_> = names.iter().map(Vec::as_slice).collect();
            self.write(&keys, |draft| {
                for key in &keys {
                    change(&mut random, draft, key, now);
                }
                if let [from, to] = keys[..] {
                    draft.rename(from, to);
                }
            });
        }
    }
}

/// Changes a key. Most changes suit its type, so that collections grow.
fn change(random: &mut Rng, draft: &mut Draft<'_>, key: &[u8], now: u64) {
    let value = random.u64(..).to_string();
    let value = value.as_bytes();
    let deadline = now + stamp_of_ms(random.u64(..2_000));
    let kinds = [Kind::String, Kind::Hash, Kind::List];
    let kind = draft.kind(key).unwrap_or(kinds[random.usize(..3)]);
    let field = random.u8(..40).to_string();
    let field = field.as_bytes();
    match (kind, random.u8(..20)) {
        (_, 0) => {
            draft.delete(key);
        }
        (_, 1) => {
            draft.expire(key, deadline);
        }
        (_, 2) => draft.set(key, value, deadline),
        (Kind::Hash, 3..6) => {
            draft.remove(key, kind, field);
        }
        (Kind::Hash, 6..10) => {
            let _ = draft.add(key, kind, b"count", Number::Int(1));
        }
        (Kind::Hash, _) => {
            draft.put(key, kind, field, value);
        }
        (Kind::List, 3..8) => {
            draft.cut(key, 0..1);
        }
        (Kind::List, count) => {
            for _ in 0..count {
                draft.push(key, Side::Right, value);
            }
        }
        (_, 3..12) => {
            let _ = draft.add(key, Kind::String, &[], Number::Int(1));
        }
        (_, 12..15) => draft.set(key, b"7", NEVER),
        _ => draft.set(key, value, NEVER),
    }
}
