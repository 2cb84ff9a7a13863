//! Full resyncs whose connection has ended, until the next one continues them.
//!
//! To its database, a paused resync is one on a stalled link. It keeps the local log and some memory, so it is given up
//! as soon as it is unlikely to continue. Its tree then remains as a remnant.

use std::collections::BTreeMap;

use tandem_lock::Mutex;
use tandem_merge::OriginIndex;
use tandem_proto::StoredDatabase;
use tandem_store::resync::FullResync;
use tandem_store::{Database, Place};

use crate::clock::Now;

/// Time after its last progress for which a resync waits.
const WAIT_MS: u64 = 5 * 60 * 1_000;

/// The facts about the receiver that must stay the same throughout a full resync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Premise {
    run: u64,
    own: Option<OriginIndex>,
    place: Place,
}

impl Premise {
    pub(super) fn of(database: &Database, run: u64) -> Self {
        let own = database.own();
        let place = database.place();
        Self { run, own, place }
    }
}

/// A full resync without a connection. Dropping it blocks.
#[derive(Debug)]
pub struct Paused {
    pub(super) full: FullResync,
    pub(super) premise: Premise,
    /// Uptime at the last progress of any resync of its connection.
    pub(super) moved_ms: u64,
    /// Size of the objects that were sent so far.
    pub(super) bytes: u64,
}

impl Paused {
    pub(super) fn is_outdated(&self, run: u64, now: Now) -> bool {
        let database = self.full.database();
        now.since(self.moved_ms) > WAIT_MS
            || self.premise != Premise::of(database, run)
            || database.place().is_absent()
    }
}

/// The paused resyncs of a process.
#[derive(Debug)]
pub struct PausedResyncs {
    /// By database; `None` once the process stops.
    all: Mutex<Option<BTreeMap<StoredDatabase, Paused>>>,
}

impl Default for PausedResyncs {
    fn default() -> Self {
        let all = Mutex::new(Some(BTreeMap::new()));
        Self { all }
    }
}

impl PausedResyncs {
    pub(super) fn keep(&self, paused: Paused) {
        let number = paused.full.database().number;
        let mut all = self.all.lock();
        if let Some(all) = &mut *all {
            let other = all.insert(number, paused);
            assert!(other.is_none(), "a database has one full resync at a time");
        }
    }

    /// Returns the uptime at the last progress of the resync of a database, if that is paused.
    pub fn moved_ms(&self, number: StoredDatabase) -> Option<u64> {
        let all = self.all.lock();
        Some(all.as_ref()?.get(&number)?.moved_ms)
    }

    /// Takes the resync of a database if `is_wanted` says so. That must not take a lock.
    pub(super) fn take_if(
        &self,
        number: StoredDatabase,
        is_wanted: impl FnOnce(&Paused) -> bool,
    ) -> Option<Paused> {
        let mut all = self.all.lock();
        let all = all.as_mut()?;
        if !is_wanted(all.get(&number)?) {
            return None;
        }
        all.remove(&number)
    }

    /// Takes those that will not continue, or whose volume needs the space. To be called regularly.
    pub fn take_outdated(&self, run: u64, now: Now) -> Vec<Paused> {
        let databases: Vec<_> = {
            let all = self.all.lock();
            let paused = all.iter().flat_map(BTreeMap::values);
            paused.map(|it| it.full.database().clone()).collect()
        };
        let outdated = databases.iter().filter_map(|database| {
            let is_in_the_way = database.needs_space_of_resync();
            let is_intact = database.damage().is_none();
            let held = database.commit().history.vv.clone();
            self.take_if(database.number, |it| {
                // Another connection may have brought the records before this one had ended.
                let is_overtaken = is_intact && it.full.is_covered_by(&held);
                is_in_the_way || is_overtaken || it.is_outdated(run, now)
            })
        });
        outdated.collect()
    }

    /// Takes all resyncs, because a candidate is about to collect records from other sources.
    pub fn take_all(&self) -> Vec<Paused> {
        let mut all = self.all.lock();
        let taken = all.as_mut().map_or_default(std::mem::take);
        taken.into_values().collect()
    }

    /// Gives up all resyncs, and those that pause later, because the process stops.
    pub fn close(&self) {
        let all = self.all.lock().take();
        drop(all);
    }
}
