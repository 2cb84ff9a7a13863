//! The second state of a merge: a fork of the database, which takes the entries and catches up with the local log.
//!
//! ```text
//! Unforked ─ checkpoint ─▶ Aligning ─▶ Joining ─▶ CatchingUp ─▶ switch
//!                          local log   differences   the source's records, and the local log
//! ```
//!
//! A checkpoint may have objects that are newer than its history. Rule 6 needs a state that matches its version vector,
//! so the fork first replays the log that was written during the checkpoint.

use std::sync::Arc;

use tandem_lock::{Mutex, order};
use tandem_merge::codec::Reader;
use tandem_merge::history::Refused;
use tandem_merge::{Dot, RecordHeader, VersionVector};

use super::entry::Differences;
use super::inbox::{Inbox, Start};
use super::join::join;
use crate::background::free;
use crate::database::Database;
use crate::error::{ResyncError, StoreError};
use crate::resync::local_log::LocalLog;
use crate::resync::side::Side;
use crate::resync::switch::{Kept, switch_merged};

/// Bytes of the local log that are replayed at a time while a record waits for them.
const SEARCH_BYTES: usize = 16 << 10;

pub(super) type SharedInbox = Arc<Mutex<Inbox, order::MergeInbox>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Aligning,
    Joining,
    CatchingUp,
}

struct Forked {
    side: Side,
    log: LocalLog,
    stage: Stage,
}

/// Its owner must hold the [`ResyncGuard`](crate::resync::guard::ResyncGuard) from the first step on.
pub(super) struct Fork {
    database: Arc<Database>,
    inbox: SharedInbox,
    /// `None` before the first step, and after the switch.
    forked: Option<Forked>,
}

impl Drop for Fork {
    fn drop(&mut self) {
        if let Some(fork) = self.forked.as_ref().filter(|it| !it.side.is_named) {
            fork.side.delete_when_unused();
        }
    }
}

impl Fork {
    pub(super) fn new(database: &Arc<Database>, inbox: &SharedInbox) -> Self {
        Self {
            database: Arc::clone(database),
            inbox: Arc::clone(inbox),
            forked: None,
        }
    }

    /// Whether [`step`](Self::step) has work.
    pub(super) fn has_backlog(&self) -> bool {
        let inbox = self.inbox.lock();
        let is_done = |fork: &Forked| {
            fork.stage == Stage::CatchingUp && !fork.log.has_backlog() && inbox.records.is_empty()
        };
        inbox.scanned.is_some() && !self.forked.as_ref().is_some_and(is_done)
    }

    /// Returns the size of the records that wait, or `u64::MAX` before the differences are merged.
    pub(super) fn backlog_bytes(&self) -> u64 {
        match &self.forked {
            Some(fork) if fork.stage == Stage::CatchingUp => {
                fork.log.lag_bytes() + self.inbox.lock().records.disk_bytes()
            }
            _ => u64::MAX,
        }
    }

    /// See [`LocalLog::is_near_end`].
    pub(super) fn is_near_end(&mut self) -> bool {
        let fork = self.forked.as_mut();
        fork.is_some_and(|it| it.stage == Stage::CatchingUp && it.log.is_near_end())
    }

    /// Does about this many bytes of the work that is due.
    pub(super) fn step(&mut self, bytes: usize) -> Result<(), StoreError> {
        if !self.has_backlog() {
            return Ok(());
        }
        let (database, inbox) = (&*self.database, &self.inbox);
        let Some(fork) = &mut self.forked else {
            self.forked = Forked::begin(&self.database)?;
            return Ok(());
        };
        match fork.stage {
            Stage::Aligning => fork.align(inbox, bytes),
            Stage::Joining => fork.join(database, inbox, bytes),
            Stage::CatchingUp => fork.catch_up(database, inbox, bytes),
        }
    }

    /// Applies all entries and the local log so far, and returns the result.
    pub(super) fn complete(&mut self) -> Result<&mut Side, StoreError> {
        while self.has_backlog() {
            self.step(usize::MAX)?;
        }
        let fork = self.forked.as_mut().ok_or(ResyncError::EndedEarly)?;
        fork.log.replay_all(&mut fork.side)?;
        Ok(&mut fork.side)
    }

    /// Returns the side, if it only has to keep up with the log.
    pub(super) fn prepared(&mut self) -> Option<&mut Side> {
        let fork = self.forked.as_mut();
        fork.filter(|it| it.stage == Stage::CatchingUp)
            .map(|it| &mut it.side)
    }

    /// Completes the work, and switches. See [`Kept::Merged`] for `announce`.
    pub(super) fn switch(
        &mut self,
        announce: &mut dyn FnMut(&VersionVector) -> Option<Dot>,
    ) -> Result<(), StoreError> {
        self.complete()?;
        let Forked {
            side,
            log,
            stage: _,
        } = self.forked.as_mut().expect("the work is complete");
        switch_merged(&self.database, side, log, Kept::Merged(announce))?;
        // The side now has the old objects.
        free(self.forked.take().map(|it| it.side));
        drop(self.database.release_remnant());
        Ok(())
    }
}

impl Forked {
    /// Returns `None` if it has to be tried again.
    fn begin(database: &Arc<Database>) -> Result<Option<Self>, StoreError> {
        let Some((manifest, tree)) = database.fork()? else {
            return Ok(None);
        };
        let (held, origins) = {
            let history = &database.commit().history;
            (history.vv.clone(), history.origins.clone())
        };
        let opened = LocalLog::open(database, manifest.replay_from);
        let mut log = opened.inspect_err(|_| tree.delete_when_unused())?;
        log.extend_round();
        let mut side = Side::new(tree, manifest.contents(), database.options.large_bytes);
        side.begin(manifest.history, held);
        side.learn(&origins);
        Ok(Some(Self {
            side,
            log,
            stage: Stage::Aligning,
        }))
    }

    fn align(&mut self, inbox: &SharedInbox, bytes: usize) -> Result<(), StoreError> {
        self.log.step(&mut self.side, bytes)?;
        if self.log.has_backlog() {
            return Ok(());
        }
        let inbox = inbox.lock();
        let start = inbox.start.as_ref().ok_or(ResyncError::EndedEarly)?;
        if is_overtaken(start, &self.side.history.vv) {
            return Err(ResyncError::Overtaken.into());
        }
        self.stage = Stage::Joining;
        Ok(())
    }

    fn join(
        &mut self,
        database: &Database,
        inbox: &SharedInbox,
        mut bytes: usize,
    ) -> Result<(), StoreError> {
        let map = inbox.lock().map.clone();
        self.side.learn(&database.commit().history.origins);
        while bytes > 0 {
            let block = inbox.lock().differences.pop_block()?;
            if block.is_empty() {
                self.end_joining(&inbox.lock());
                return Ok(());
            }
            let mut entries = Reader::new(&block);
            while !entries.is_empty() {
                let mut differences = Differences::decode(entries.prefixed("entry")?, &map)?;
                while let Some(difference) = differences.next_difference()? {
                    join(database, &mut self.side, &difference, &differences.vv)?;
                }
            }
            bytes = bytes.saturating_sub(block.len());
        }
        Ok(())
    }

    fn end_joining(&mut self, inbox: &Inbox) {
        let start = inbox.start.as_ref().expect("the merge has begun");
        let scanned = inbox.scanned.as_ref().expect("the scan is complete");
        self.side.join_history(&start.theirs, scanned);
        self.log.restart_window();
        self.log.extend_round();
        self.stage = Stage::CatchingUp;
    }

    /// Applies this many bytes of the source's records, and as many of the local log, so that neither starves.
    fn catch_up(
        &mut self,
        database: &Database,
        inbox: &SharedInbox,
        bytes: usize,
    ) -> Result<(), StoreError> {
        let mut left = bytes;
        while left > 0 {
            let block = inbox.lock().records.pop_block()?;
            if block.is_empty() {
                break;
            }
            let mut records = Reader::new(&block);
            while !records.is_empty() {
                let (header, effects) = RecordHeader::decode(records.prefixed("spooled record")?)?;
                self.apply(database, &header, effects)?;
            }
            left = left.saturating_sub(block.len());
            self.log.extend_round();
        }
        self.log.step(&mut self.side, bytes)
    }

    /// Applies a record of the source, after the local records on which it depends.
    fn apply(
        &mut self,
        database: &Database,
        header: &RecordHeader,
        effects: &[u8],
    ) -> Result<(), StoreError> {
        loop {
            let refused = match self.side.record(database, header, effects) {
                Err(StoreError::Refused(
                    refused @ (Refused::Gap { .. } | Refused::ContextNotHeld { .. }),
                )) => refused,
                applied => {
                    return applied.and_then(|()| self.side.bound_memory(database, effects.len()));
                }
            };
            database.flush_all()?;
            self.log.extend_round();
            let before = self.log.lsn();
            self.log.step(&mut self.side, SEARCH_BYTES)?;
            if self.log.lsn() == before {
                return Err(refused.into());
            }
        }
    }
}

/// Whether records that only the source held at the start have arrived in another way.
///
/// The source may have removed their writes. Its objects then looked equal to the local ones, so no difference says so.
/// It does no harm once all records of the source are here.
fn is_overtaken(start: &Start, now: &VersionVector) -> bool {
    let mut rows = start.offered.rows();
    let has_changed = rows.any(|(origin, row)| {
        let held = start.held.high(origin);
        row.high > held && now.high(origin) != held
    });
    has_changed && !start.offered.within(now)
}
