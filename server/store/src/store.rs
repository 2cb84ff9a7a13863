//! All databases of one instance. Existing ones are opened at startup, others on first use.

mod syncing;

use crate::conflicts::ConflictJournal;
use crate::crew::Crew;
use crate::database::{Database, OpenReport, Options, Receipt, is_blank};
use crate::disk::{Disk, Space};
use crate::error::StoreError;
use crate::listener::Listener;
use crate::log::{Leftovers, Ring};
use crate::lsn::Lsn;
use crate::mark::Mark;
use crate::numbering::Numberings;
use crate::observer::Observer;
use crate::place::Place;
use crate::tree::Engine;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tandem_lock::{Mutex, order};
use tandem_merge::{Origin, Stamp};
use tandem_proto::StoredDatabase;

/// Number of the system database, which holds replicated server state such as functions and users. Clients cannot
/// select it.
pub const SYSTEM: StoredDatabase = StoredDatabase(256);
const _: () = assert!(
    SYSTEM.0 <= 1 << u8::BITS,
    "a numbering stores each selectable number in one byte"
);

/// The databases of an instance.
pub struct Store {
    root: PathBuf,
    disk: Arc<dyn Disk>,
    /// The resources that their trees share.
    pub engine: Engine,
    /// The copy of the logs' ends that makes them durable.
    pub ring: Arc<Ring>,
    /// Syncs several logs at the same time, because a device serves many as fast as one.
    crew: Crew,
    options: Options,
    databases: Vec<OnceLock<Arc<Database>>>,
    system: OnceLock<Arc<Database>>,
    opening: Mutex<Option<Origin>, order::Opening>,
    /// Numbers of the databases that refuse local writes.
    closed: Mutex<BTreeSet<StoredDatabase>, order::Closed>,
    /// The states of the partitions, by number. They change under `opening`.
    places: Mutex<BTreeMap<StoredDatabase, Place>>,
    listener: Mutex<Option<Arc<dyn Listener>>>,
    /// Set under `opening`.
    observer: OnceLock<Arc<dyn Observer>>,
    /// Whether the databases have a commit point. Changes under `opening`.
    tracks_commits: AtomicBool,
    numberings: Arc<Numberings>,
    /// Whether recovery has skipped damage in a log. It leaves no hole if no later record could be read.
    pub has_skipped_damage: bool,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store")
            .field("root", &self.root)
            .finish_non_exhaustive()
    }
}

impl Store {
    /// Opens every database that has a directory under `root`, and calls `report` with the result of each recovery.
    /// `count` is the number of selectable databases.
    pub fn open(
        root: &Path,
        count: u32,
        disk: Arc<dyn Disk>,
        engine: Engine,
        options: Options,
        mut report: impl FnMut(StoredDatabase, OpenReport),
    ) -> Result<Self, StoreError> {
        let databases = (0..count).map(|_| OnceLock::new()).collect();
        let opening = Mutex::new(None);
        let mut store = Self {
            root: root.to_path_buf(),
            ring: Arc::new(Ring::new(&disk, root, options.sync_threads)),
            crew: Crew::new("tandem-sync", options.sync_threads),
            disk,
            engine,
            options,
            databases,
            system: OnceLock::new(),
            opening,
            closed: Mutex::default(),
            places: Mutex::default(),
            listener: Mutex::new(None),
            observer: OnceLock::new(),
            tracks_commits: AtomicBool::new(false),
            numberings: Arc::default(),
            has_skipped_damage: false,
        };
        let leftovers =
            Leftovers::read(&*store.disk, root).map_err(StoreError::io("read the ring"))?;
        let restored = store.restore(&leftovers);
        let restored = restored.map_err(StoreError::Ring)?;
        for number in StoredDatabase::all(count).chain([SYSTEM]) {
            let directory = store.directory(number);
            let there = store
                .disk
                .list(&directory)
                .map_err(StoreError::io("list databases"))?;
            if there.is_empty() {
                continue;
            }
            let is_unused = || is_blank(&*store.disk, &directory).is_ok_and(|is| is);
            let end = restored.get(&number).copied().unwrap_or_default();
            let (database, what) = match store.open_one(number, end) {
                // Its first use completes it, as it would create a missing one.
                Err(error) if error.is_out_of_space() && is_unused() => continue,
                opened => opened?,
            };
            store.has_skipped_damage |= !what.corruptions.is_empty();
            report(number, what);
            // No entry has been set yet.
            if let Some(entry) = store.entry(number) {
                drop(entry.set(database));
            }
        }
        let removed = leftovers.remove(&*store.disk);
        removed.map_err(StoreError::io("remove the ring"))?;
        match store.numberings.current().moved().max() {
            Some(number) if !number.is_among(count) => Err(StoreError::SwappedAway(number)),
            _ => Ok(store),
        }
    }

    fn directory(&self, number: StoredDatabase) -> PathBuf {
        self.root.join(format!("db{number}"))
    }

    /// Copies the ring into the logs. Returns the LSN up to which each was restored.
    fn restore(&self, leftovers: &Leftovers) -> std::io::Result<BTreeMap<StoredDatabase, Lsn>> {
        let pieces = leftovers.pieces()?;
        let logs: Vec<_> = pieces.chunk_by(|a, b| a.database == b.database).collect();
        let ends = self.crew.map(&logs, |pieces| {
            let number = pieces[0].database;
            Database::restore(&*self.disk, &self.directory(number), pieces).map(|end| (number, end))
        });
        ends.into_iter().collect()
    }

    fn open_one(
        &self,
        number: StoredDatabase,
        restored: Lsn,
    ) -> Result<(Arc<Database>, OpenReport), StoreError> {
        let place = (number, &*self.directory(number), restored);
        let (database, report) =
            Database::open_restored(place, &self.disk, &self.engine, self.options.clone())?;
        self.ring.enrol(number, &database.log);
        database.ring.get_or_init(|| Arc::clone(&self.ring));
        database.join(&self.numberings);
        Ok((database, report))
    }

    /// Returns the numbers under which clients select the databases. All other methods take stored numbers, except
    /// for [`swap`](Self::swap).
    #[inline]
    pub fn numberings(&self) -> &Numberings {
        &self.numberings
    }

    /// Exchanges the databases that clients select under these numbers, and writes both logs. Returns the stored number
    /// and the record of each. The first record alone makes the swap, so it may be in effect after an error of the log.
    /// Calls must not overlap.
    pub fn swap(
        &self,
        numbers: (u32, u32),
        now: Stamp,
    ) -> Result<[(StoredDatabase, Receipt); 2], StoreError> {
        let writer = (*self.opening.lock()).ok_or(StoreError::NotWriter)?;
        let before = self.numberings.current();
        let open = |number| match before.stored(number) {
            SYSTEM => Err(StoreError::NoDatabase(SYSTEM)),
            stored => self.open_stored(stored),
        };
        let one = open(numbers.0)?;
        let other = open(numbers.1)?;
        other.log.check()?;
        let after = before.swapped(numbers.0, numbers.1, now, writer);
        let marks: Vec<Mark> = after.marks().collect();
        let write = |database: &Database, marks: &[Mark]| -> Result<_, StoreError> {
            let receipt = database.append_marks(now, marks)?;
            database.flush(receipt.lsn)?;
            Ok((database.number, receipt))
        };
        // The second record carries the numbering as any other would.
        let written = write(one, &marks).and_then(|first| Ok([first, write(other, &[])?]));
        self.numberings.announce();
        written
    }

    /// Like [`database`](Self::database), but fails if the number is out of range.
    pub fn open_stored(&self, number: StoredDatabase) -> Result<&Arc<Database>, StoreError> {
        self.database(number)?.ok_or(StoreError::NoDatabase(number))
    }

    /// Returns the size and free space of the file system under the databases.
    pub fn space(&self) -> std::io::Result<Space> {
        self.disk.space(&self.root)
    }

    /// Returns the journal of conflicts of all databases.
    pub fn conflicts(&self) -> &ConflictJournal {
        &self.options.conflicts
    }

    /// Returns the number of selectable databases.
    pub fn count(&self) -> u32 {
        self.databases.len() as u32
    }

    #[inline]
    fn entry(&self, number: StoredDatabase) -> Option<&OnceLock<Arc<Database>>> {
        let system = || (number == SYSTEM).then_some(&self.system);
        self.databases.get(number.index()).or_else(system)
    }

    /// Returns a database if it is open.
    #[inline]
    pub fn get(&self, number: StoredDatabase) -> Option<&Arc<Database>> {
        self.entry(number)?.get()
    }

    /// Returns a database, opening it if necessary. Returns `None` if the number is out of range.
    pub fn database(&self, number: StoredDatabase) -> Result<Option<&Arc<Database>>, StoreError> {
        let Some(entry) = self.entry(number) else {
            return Ok(None);
        };
        if let Some(database) = entry.get() {
            return Ok(Some(database));
        }
        let writer = self.opening.lock();
        if entry.get().is_none() {
            let (database, _) = self.open_one(number, Lsn::ZERO)?;
            database.set_place(self.place(number));
            if let Some(origin) = *writer {
                database.write_for(origin);
            }
            database.track_commits(self.tracks_commits.load(Ordering::Relaxed));
            if let Some(observer) = self.observer.get() {
                drop(database.cells.observer.set((number, Arc::clone(observer))));
            }
            let closed = self.closed.lock();
            database.set_closed(closed.contains(&number));
            // Locked until the database is visible to `listen`.
            let listener = self.listener.lock();
            if let Some(listener) = listener.as_ref().filter(|_| number != SYSTEM) {
                drop(database.cells.listener.set(Arc::clone(listener)));
            }
            drop(entry.set(database));
        }
        Ok(entry.get())
    }

    /// Reports the changes of all selectable databases from now on. Only the first listener is used.
    pub fn listen(&self, listener: Arc<dyn Listener>) {
        let mut current = self.listener.lock();
        let listener = current.get_or_insert(listener);
        for database in self.databases.iter().filter_map(OnceLock::get) {
            drop(database.cells.listener.set(Arc::clone(listener)));
        }
    }

    /// Reports the records of all databases from now on. Only the first observer is used.
    pub fn observe(&self, observer: Arc<dyn Observer>) {
        let _opening = self.opening.lock();
        let observer = self.observer.get_or_init(|| observer);
        for database in self.all() {
            let numbered = (database.number, Arc::clone(observer));
            drop(database.cells.observer.set(numbered));
        }
    }

    /// Iterates over the open databases, including absent ones.
    fn all(&self) -> impl Iterator<Item = &Arc<Database>> {
        self.databases
            .iter()
            .chain([&self.system])
            .filter_map(OnceLock::get)
    }

    /// Iterates over the open databases in order, with the system database last. Absent ones are left out.
    pub fn opened(&self) -> impl Iterator<Item = &Arc<Database>> {
        self.selectable().chain(self.system.get())
    }

    /// Calls [`Database::review_remnant`] on all databases, including absent ones.
    pub fn review_remnants(&self) {
        let now = std::time::Instant::now();
        self.all().for_each(|database| database.review_remnant(now));
    }

    /// Returns the size of the tables of all databases.
    pub fn table_bytes(&self) -> u64 {
        self.opened().map(|it| it.cells.tree().disk_bytes()).sum()
    }

    /// Iterates over the open databases that clients can select, in order.
    pub fn selectable(&self) -> impl Iterator<Item = &Arc<Database>> {
        let open = self.databases.iter().filter_map(OnceLock::get);
        open.filter(|it| !it.place().is_absent())
    }

    /// Iterates over the absent databases that were not [discarded](Database::discard) yet.
    pub fn leftovers(&self) -> impl Iterator<Item = &Arc<Database>> {
        self.all().filter(|it| it.is_leftover())
    }

    /// Returns the state of a partition, whether or not it is open.
    pub fn place(&self, number: StoredDatabase) -> Place {
        let places = self.places.lock();
        places.get(&number).copied().unwrap_or_default()
    }

    /// Whether the databases are the partitions of a shard.
    pub fn is_partitioned(&self) -> bool {
        !self.places.lock().is_empty()
    }

    /// Sets the state of a partition, also if it is opened later.
    pub fn set_place(&self, number: StoredDatabase, place: Place) {
        if self.place(number) == place {
            return;
        }
        let writer = self.opening.lock();
        self.places.lock().insert(number, place);
        if let Some(database) = self.get(number) {
            database.set_place(place);
            if let Some(origin) = *writer {
                database.write_for(origin);
            }
        }
    }

    /// Makes all databases accept local writes under `origin`, including those that are opened later.
    pub fn begin_origin(&self, origin: Origin) {
        let mut writer = self.opening.lock();
        *writer = Some(origin);
        for database in self.opened() {
            database.write_for(origin);
        }
    }

    /// Makes exactly these databases refuse local writes, also if they are opened later.
    pub fn set_closed(&self, numbers: BTreeSet<StoredDatabase>) {
        let mut closed = self.closed.lock();
        for database in self.all() {
            database.set_closed(numbers.contains(&database.number));
        }
        *closed = numbers;
    }

    /// Sets whether records need a majority to be [committed](Database::committed), also in databases that are opened
    /// later.
    pub fn track_commits(&self, is_tracked: bool) {
        let _opening = self.opening.lock();
        self.tracks_commits.store(is_tracked, Ordering::Relaxed);
        for database in self.all() {
            database.track_commits(is_tracked);
        }
    }

    /// Makes all databases refuse local writes.
    pub fn end_origin(&self) {
        let mut writer = self.opening.lock();
        *writer = None;
        for database in self.opened() {
            database.end_origin();
        }
    }
}
