//! Repeats the merges of a primary, from the steps in its log.
//!
//! The thread that applies the log only collects the entries. Another one prepares the new state, so that the replica
//! keeps acknowledging writes. It switches when it reaches the primary's last step, so every position of the log still
//! stands for one state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_utils::atomic::AtomicCell;
use tandem_lock::{Mutex, order};
use tandem_merge::codec::Reader;
use tandem_merge::{Dot, History, Origin, OriginIndex, RecordHeader};
use tandem_proto::StoredDatabase;

use super::fork::{Fork, SharedInbox};
use super::inbox::Inbox;
use super::step::Step;
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::resync::guard::ResyncGuard;
use crate::resync::room;

/// Bytes of work in one step of the preparation.
const STEP_BYTES: usize = 256 << 10;
/// Size of the changed objects that the switch may have to write, while the replica acknowledges nothing.
const UNSAVED_BYTES_MAX: usize = 4 << 20;
/// Size of the waiting records up to which a replica stays ready.
const READY_BYTES_MAX: u64 = 1 << 20;
/// Time for which a replica that has become ready puts off its checkpoints. The switch would have to wait for one.
const SWITCH_TIME: Duration = Duration::from_secs(3);

/// How long a replica would take to switch to its primary's merge.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Preparation {
    /// It takes part in none, so waiting does not help.
    #[default]
    Absent,
    /// It has work left.
    Busy,
    /// It could switch in a moment.
    Ready,
    /// It has given up, for example for lack of room. A full resync would probably fail too.
    Failed,
}

/// The pieces that have arrived.
#[derive(Default)]
struct Pieces {
    count: u64,
    /// The beginning of the next entry.
    rest: Vec<u8>,
}

/// The work on the new state.
struct Work {
    fork: Fork,
    /// Taken at the end of the scan. Must be dropped after the fork.
    guard: Option<ResyncGuard>,
}

/// One merge of the primary.
struct Repeated {
    database: Arc<Database>,
    /// The origin that writes its steps.
    origin: OriginIndex,
    /// The result of [`records_of_others`] at the first step.
    others: u64,
    pieces: Mutex<Pieces, order::MergePieces>,
    inbox: SharedInbox,
    /// `None` once it has ended.
    work: Mutex<Option<Work>, order::MergeBranch>,
    preparation: AtomicCell<Preparation>,
}

impl Repeated {
    fn new(database: &Arc<Database>, origin: OriginIndex) -> Self {
        let others = records_of_others(&database.commit().history, origin);
        let inbox = Arc::new(Mutex::new(Inbox::new(database)));
        let work = Work {
            fork: Fork::new(database, &inbox),
            guard: None,
        };
        Self {
            database: Arc::clone(database),
            origin,
            others,
            pieces: Mutex::default(),
            inbox,
            work: Mutex::new(Some(work)),
            preparation: Preparation::Busy.into(),
        }
    }

    fn take_piece(&self, number: u64, bytes: &[u8]) -> Result<(), StoreError> {
        let mut pieces = self.pieces.lock();
        // The record arrives again if it could not be appended.
        if number < pieces.count || self.preparation.load() == Preparation::Failed {
            return Ok(());
        }
        if number > pieces.count {
            return Err(ResyncError::Protocol("a step is missing").into());
        }
        room::check_more(&self.database, bytes.len())?;
        pieces.count += 1;
        pieces.rest.extend_from_slice(bytes);
        let mut entries = Reader::new(&pieces.rest);
        let mut left = pieces.rest.len();
        while let Ok(entry) = entries.prefixed("entry") {
            self.inbox.lock().accept(&self.database, entry)?;
            left = entries.rest().len();
        }
        let taken = pieces.rest.len() - left;
        pieces.rest.drain(..taken);
        Ok(())
    }

    /// Whether the primary can no longer complete it.
    fn is_outdated(&self) -> bool {
        let commit = self.database.commit();
        let is_replaced = records_of_others(&commit.history, self.origin) > self.others;
        commit.own().is_some() || is_replaced || self.database.place().is_absent()
    }

    fn guard(&self, work: &mut Work) -> Result<(), StoreError> {
        if self.database.has_holes() {
            return Err(ResyncError::HolesNotFilled.into());
        }
        if work.guard.is_none() {
            work.guard = Some(ResyncGuard::take(&self.database)?);
        }
        Ok(())
    }

    /// Does one step of the preparation. Returns whether more work is due.
    fn prepare(&self) -> Result<bool, StoreError> {
        let mut work = self.work.lock();
        let Some(work) = work
            .as_mut()
            .filter(|_| self.inbox.lock().scanned.is_some())
        else {
            return Ok(false);
        };
        self.guard(work)?;
        let (database, fork) = (&self.database, &mut work.fork);
        fork.step(STEP_BYTES)?;
        let is_near = !fork.has_backlog() && fork.is_near_end();
        if let Some(side) = fork.prepared().filter(|_| is_near)
            && side.cells.memory().1.dirty > UNSAVED_BYTES_MAX
        {
            side.save(database)?;
            return Ok(true);
        }
        if database.is_checkpointing() {
            *database.switch_due.lock() = None;
            self.preparation.store(Preparation::Busy);
        } else if is_near {
            let due = || Instant::now() + SWITCH_TIME;
            database.switch_due.lock().get_or_insert_with(due);
            self.preparation.store(Preparation::Ready);
        } else if fork.backlog_bytes() > READY_BYTES_MAX {
            self.preparation.store(Preparation::Busy);
        }
        Ok(!is_near)
    }

    /// Completes the preparation and switches, at the record `dot`.
    fn switch(&self, dot: Dot, pieces: u64, gained: &[(Origin, u64)]) -> Result<(), StoreError> {
        if self.pieces.lock().count != pieces {
            return Err(ResyncError::Protocol("a step is missing").into());
        }
        // The lock is held to the end, so that no other merge or full resync begins before the guard is released.
        let mut slot = self.work.lock();
        let mut work = slot.take().ok_or(ResyncError::EndedEarly)?;
        self.guard(&mut work)?;
        if !holds(&work.fork.complete()?.history, gained) {
            return Err(ResyncError::Protocol("its steps lack records").into());
        }
        work.fork.switch(&mut |_| Some(dot))?;
        self.database.announce_numbering();
        Ok(())
    }

    /// Ends it, but keeps reporting the failure until the primary's last step.
    fn give_up(&self, error: &StoreError) {
        tracing::warn!(
            error = error as &dyn std::error::Error,
            database = self.database.number.0,
            "cannot repeat the primary's merge; if the primary completes it, a full resync follows"
        );
        self.end();
        self.preparation.store(Preparation::Failed);
    }

    /// Removes its files, after the step of the preparation that may be running.
    fn end(&self) {
        *self.work.lock() = None;
        *self.inbox.lock() = Inbox::new(&self.database);
    }
}

/// Returns the number of records by the other origins of the same group. It grows once another primary writes.
fn records_of_others(history: &History, own: OriginIndex) -> u64 {
    let group = history.named(own).server_id;
    let rows = history.vv.rows();
    let others =
        rows.filter(|(index, _)| *index != own && history.named(*index).server_id == group);
    others.map(|(_, row)| row.high).sum()
}

fn holds(history: &History, rows: &[(Origin, u64)]) -> bool {
    let high = |origin| {
        history
            .origins
            .get(origin)
            .map_or(0, |it| history.vv.high(it))
    };
    rows.iter()
        .all(|(origin, sequence)| high(origin) >= *sequence)
}

/// The merges that an instance repeats, at most one for each database.
#[derive(Default)]
pub struct RepeatedMerges(Mutex<BTreeMap<StoredDatabase, Arc<Repeated>>>);

impl std::fmt::Debug for RepeatedMerges {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RepeatedMerges").finish_non_exhaustive()
    }
}

impl RepeatedMerges {
    /// Takes a record with a step of a merge, before it is [applied](Database::apply). Returns whether the database has
    /// switched to the merged state.
    ///
    /// # Errors
    ///
    /// [`ResyncError::NotRepeated`] if it had to switch and could not. The record must not be applied then. Other
    /// failures only end the merge, because the replica can follow the log until the switch.
    pub fn take_step(
        &self,
        database: &Arc<Database>,
        record: &[u8],
        map: &OriginMap,
    ) -> Result<bool, StoreError> {
        let header = map.header(RecordHeader::decode(record)?.0)?;
        let (origin, sequence) = (header.origin, header.sequence);
        if database.commit().history.vv.high(origin) + 1 != sequence {
            return Ok(false);
        }
        match Step::decode(&header.merge_step)? {
            Step::Piece { number, bytes } => {
                if number == 0 && database.own().is_none() {
                    self.cancel(database.number);
                    let merge = Arc::new(Repeated::new(database, origin));
                    self.0.lock().insert(database.number, merge);
                }
                if let Some(merge) = self.of(database, origin)
                    && let Err(error) = merge.take_piece(number, bytes)
                {
                    merge.give_up(&error);
                }
                Ok(false)
            }
            Step::Switch { pieces, gained } => {
                self.switch(database, Dot { origin, sequence }, pieces, &gained)
            }
            Step::Cancel => {
                if let Some(merge) = self.of(database, origin) {
                    self.remove(&merge);
                }
                Ok(false)
            }
        }
    }

    fn switch(
        &self,
        database: &Arc<Database>,
        dot: Dot,
        pieces: u64,
        gained: &[(Origin, u64)],
    ) -> Result<bool, StoreError> {
        let begun = Instant::now();
        let merge = self.of(database, dot.origin);
        let is_needed = !holds(&database.commit().history, gained);
        let switched = match &merge {
            _ if !is_needed => Ok(()),
            Some(merge) => merge
                .switch(dot, pieces, gained)
                .map_err(|it| it.to_string()),
            None => Err("this instance has not kept all of its steps".to_owned()),
        };
        if let Some(merge) = merge {
            self.remove(&merge);
        }
        switched.map_err(ResyncError::NotRepeated)?;
        if is_needed {
            let switch_ms = begun.elapsed().as_millis() as u64;
            tracing::info!(
                database = database.number.0,
                switch_ms,
                "merge of the primary repeated"
            );
        }
        Ok(is_needed)
    }

    fn of(&self, database: &Arc<Database>, origin: OriginIndex) -> Option<Arc<Repeated>> {
        let merge = self.0.lock().get(&database.number).cloned();
        merge.filter(|it| it.origin == origin && Arc::ptr_eq(&it.database, database))
    }

    fn remove(&self, merge: &Arc<Repeated>) {
        // The entry goes last, so that `cancel` can wait for the end.
        merge.end();
        self.0.lock().retain(|_, other| !Arc::ptr_eq(other, merge));
    }

    fn all(&self) -> Vec<Arc<Repeated>> {
        self.0.lock().values().cloned().collect()
    }

    /// Does one step of each preparation, and ends those that are outdated. Returns whether more work is due. Blocks;
    /// for a background thread.
    pub fn prepare(&self) -> bool {
        let mut has_more = false;
        for merge in self.all() {
            if merge.is_outdated() {
                self.remove(&merge);
                continue;
            }
            match merge.prepare() {
                Ok(is_busy) => has_more |= is_busy,
                Err(error) => merge.give_up(&error),
            }
        }
        has_more
    }

    /// Whether no merge is being repeated.
    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Returns the state of the merge of a database.
    pub fn preparation(&self, number: StoredDatabase) -> Preparation {
        let all = self.0.lock();
        all.get(&number)
            .map_or(Preparation::Absent, |it| it.preparation.load())
    }

    /// Ends the merge of a database, whose state is about to change in another way. Blocks.
    pub fn cancel(&self, number: StoredDatabase) {
        let merge = self.0.lock().get(&number).cloned();
        if let Some(merge) = merge {
            self.remove(&merge);
        }
    }

    /// Ends all merges. Blocks.
    pub fn cancel_all(&self) {
        for merge in self.all() {
            self.remove(&merge);
        }
    }
}
