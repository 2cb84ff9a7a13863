//! The ring: one sync makes the new bytes of all logs durable.
//!
//! ```text
//! log of db0 ──┐ one entry, in a file      ring-0  ██████████████  free once the logs are synced
//! log of db1 ──┼─ that has been written ─▶ ring-1  █████▒░░░░░░░░
//! log of db9 ──┘ before                                 ▲ this round
//! ```
//!
//! The sync of a file that has grown also commits the file system's journal, which takes three writes of the device.
//! An overwrite takes one. The logs are synced later, and a start [copies the ring back](Leftovers) into them.
//!
//! A [joint write](Joint) takes the opposite way: its logs are held until the ring has all its parts. So no crash leaves
//! one part without the others.

mod lap;
mod leftovers;

pub(crate) use leftovers::Leftovers;

use super::joint::Joint;
use super::timing::Timing;
use super::writer::{Due, Log};
use crate::crew::Crew;
use crate::disk::Disk;
use crossbeam_utils::atomic::AtomicCell;
use lap::{HEAD_BYTES, Lap, Room};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tandem_lock::{Mutex, MutexGuard, RwLock, order};
use tandem_merge::Stamp;
use tandem_proto::StoredDatabase;

/// New bytes of one log above which its own sync is cheaper than writing them twice.
const COPIED_BYTES_MAX: u64 = 256 << 10;
/// Size above which a round is divided into several entries, which bounds its memory.
const ENTRY_BYTES_MAX: u64 = 480 << 10;
/// Capacity of the buffer, which holds any entry without joint writes. The allocator would keep each size of one that grows.
const BUFFER_BYTES: usize = 1 << 20;

/// A log in a round.
struct Member {
    database: StoredDatabase,
    log: Arc<Log>,
    due: Due,
}

impl Member {
    fn is_held(&self) -> bool {
        self.due.joints.is_some()
    }

    /// Returns the number of bytes that have to be copied from its files.
    fn bytes(&self) -> u64 {
        self.due.in_files.bytes_since(self.log.durable())
    }

    fn is_large(&self) -> bool {
        self.bytes() > COPIED_BYTES_MAX
    }
}

struct Laps {
    current: Lap,
    previous: Lap,
}

/// The ring of a data directory.
pub struct Ring {
    logs: RwLock<Vec<(StoredDatabase, Arc<Log>)>, order::Laps>,
    round: Mutex<(), order::Ring>,
    /// The entry of the current round, or its buffer.
    entry: AtomicCell<Vec<u8>>,
    laps: Mutex<Laps, order::Laps>,
    /// The number of the last joint write.
    joining: Mutex<u64, order::Joint>,
    crew: Crew,
    has_held: AtomicBool,
    wants_syncs: AtomicBool,
    has_failed: AtomicBool,
    writing_since: AtomicCell<Option<Instant>>,
    timing: Timing,
}

impl std::fmt::Debug for Ring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ring").finish_non_exhaustive()
    }
}

/// Keeps rounds and other joint writes from beginning.
pub(crate) struct Joining<'r>(&'r Ring, MutexGuard<'r, u64>);

impl Joining<'_> {
    /// Holds the logs of a joint write. The caller appends its parts, and [stages](Log::stage) each log.
    pub(crate) fn begin<'l>(
        &mut self,
        logs: impl Iterator<Item = (StoredDatabase, &'l Log)>,
        now: Stamp,
    ) -> Joint {
        let Self(ring, number) = self;
        **number = now.max(**number + 1);
        ring.has_held.store(true, Ordering::Release);
        let held = logs.inspect(|(_, log)| log.hold());
        Joint {
            number: **number,
            databases: held.map(|(database, _)| database).collect(),
        }
    }
}

impl Ring {
    /// Returns a ring without files. It syncs up to `threads` logs at a time.
    pub(crate) fn new(disk: &Arc<dyn Disk>, directory: &Path, threads: usize) -> Self {
        let [current, previous] = lap::paths_in(directory).map(|path| Lap::new(disk, path));
        Self {
            logs: RwLock::default(),
            round: Mutex::default(),
            entry: AtomicCell::default(),
            laps: Mutex::new(Laps { current, previous }),
            joining: Mutex::default(),
            crew: Crew::new("tandem-sync", threads),
            has_held: AtomicBool::new(false),
            wants_syncs: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            writing_since: AtomicCell::new(None),
            timing: Timing::default(),
        }
    }

    pub(crate) fn enrol(&self, database: StoredDatabase, log: &Arc<Log>) {
        self.logs.write().push((database, Arc::clone(log)));
    }

    pub(crate) fn join(&self) -> Joining<'_> {
        Joining(self, self.joining.lock())
    }

    /// Whether a joint write has begun since the last round did.
    #[inline]
    pub fn has_held(&self) -> bool {
        self.has_held.load(Ordering::Acquire)
    }

    /// Whether all logs should be synced, to free a file of the ring.
    pub fn wants_syncs(&self) -> bool {
        self.wants_syncs.load(Ordering::Acquire)
    }

    /// Returns the same once, before those syncs begin.
    pub fn take_wanted_syncs(&self) -> bool {
        self.wants_syncs.swap(false, Ordering::AcqRel)
    }

    /// Returns when the write in progress began.
    pub fn writing_since(&self) -> Option<Instant> {
        self.writing_since.load()
    }

    /// Returns the histogram of the durations of its writes.
    pub fn timing(&self) -> &Timing {
        &self.timing
    }

    /// Runs a round, which makes all written and held bytes durable. A log for which that fails refuses writes.
    pub fn commit(&self) {
        let _round = self.round.lock();
        let members = self.collect();
        let is_copied = |it: &Member| it.is_held() || !it.is_large();
        let (mut copied, large): (Vec<_>, Vec<_>) = members.into_iter().partition(is_copied);
        copied.sort_by_key(|it| !it.is_held());
        // A joint write needs the log before it.
        self.sync_each(copied.iter().filter(|it| it.is_large()));

        let jobs = (!copied.is_empty()).then_some(None).into_iter();
        let jobs: Vec<Option<&Member>> = jobs.chain(large.iter().map(Some)).collect();
        self.crew.map(&jobs, |job| match job {
            Some(member) => drop(member.log.sync()),
            None => self.copy_all(&copied),
        });
    }

    /// Returns the logs that are not durable, and begins an entry with their held bytes.
    fn collect(&self) -> Vec<Member> {
        let mut entry = self.entry.take();
        entry.clear();
        entry.reserve_exact(BUFFER_BYTES);
        entry.resize(HEAD_BYTES, 0);
        let _whole_joints = self.joining.lock();
        self.has_held.store(false, Ordering::Release);
        let member = |(database, log): &(StoredDatabase, Arc<Log>)| {
            Some(Member {
                due: log.due(*database, &mut entry)?,
                database: *database,
                log: Arc::clone(log),
            })
        };
        let members = self.logs.read().iter().filter_map(member).collect();
        self.entry.store(entry);
        members
    }

    fn sync_each<'m>(&self, members: impl Iterator<Item = &'m Member>) {
        let members: Vec<_> = members.collect();
        self.crew.map(&members, |it| drop(it.log.sync()));
    }

    /// Copies logs into as many entries as they need. The held ones come first, and share the first entry.
    fn copy_all(&self, mut members: &[Member]) {
        while !members.is_empty() {
            let mut bytes = 0;
            let fits = |it: &&Member| {
                let has_room = bytes < ENTRY_BYTES_MAX;
                bytes += it.bytes();
                has_room || it.is_held()
            };
            let (entry, rest) = members.split_at(members.iter().take_while(fits).count());
            self.copy(entry);
            members = rest;
        }
    }

    /// Makes logs durable by one entry. If the ring cannot take it, they are synced instead.
    fn copy(&self, members: &[Member]) {
        let mut entry = self.entry.take();
        entry.resize(entry.len().max(HEAD_BYTES), 0);
        self.writing_since.store(Some(Instant::now()));
        let written = self.write(members, &mut entry);
        self.writing_since.store(None);
        if entry.capacity() <= BUFFER_BYTES {
            entry.clear();
            self.entry.store(entry);
        }
        if let Ok(true) = written {
            self.has_failed.store(false, Ordering::Relaxed);
            return members.iter().for_each(|it| it.log.release(it.due));
        }
        if let Err(error) = written {
            for member in members.iter().filter(|it| it.is_held()) {
                member.log.stay_held(&error);
            }
            if !self.has_failed.swap(true, Ordering::Relaxed) {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, "failed to write the ring, syncing each log instead");
            }
        }
        self.sync_each(members.iter());
    }

    /// Completes the entry, and writes it. Returns false if there is no room for it.
    fn write(&self, members: &[Member], entry: &mut Vec<u8>) -> io::Result<bool> {
        for member in members {
            if member.is_held() {
                member.log.check_intact().map_err(io::Error::other)?;
            }
            (member.log).copy_files(member.database, member.due.in_files, entry)?;
        }
        let mut laps = self.laps.lock();
        let Laps { current, previous } = &mut *laps;
        if current.is_free() {
            current.restart()?;
        }
        let mut room = current.room_for(entry.len());
        if room.is_none() && !current.is_free() && previous.is_free() {
            previous.restart()?;
            std::mem::swap(current, previous);
            self.wants_syncs.store(true, Ordering::Release);
            room = current.room_for(entry.len());
        }
        // A joint write has no other way to the disk.
        let needed = members.iter().any(Member::is_held).then_some(Room::Exact);
        let Some(room) = room.or(needed) else {
            self.wants_syncs.store(true, Ordering::Release);
            return Ok(false);
        };
        current.write(entry, room, &self.timing)?;
        for member in members {
            current.keep_for(member.database, &member.log, member.due.end);
        }
        Ok(true)
    }

    /// Removes the files that no log needs any more. This is the last step of a clean shutdown.
    pub(crate) fn close(&self) -> io::Result<()> {
        let _round = self.round.lock();
        let mut laps = self.laps.lock();
        laps.current.remove_if_free()?;
        laps.previous.remove_if_free()
    }
}
