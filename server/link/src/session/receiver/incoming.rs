//! One database that is being received.

use crate::clock::Now;
use crate::message::FullMode;
use crate::session::paused::{Paused, Premise};
use crate::session::view::SharedView;
use std::sync::Arc;
use std::time::Duration;
use tandem_merge::record::has_closes;
use tandem_merge::{RecordHeader, VersionVector};
use tandem_proto::status::LinkState;
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::database::OriginMap;
use tandem_store::resync::FullResync;
use tandem_store::{Database, Lsn, StoreError};

/// One database that is being received.
pub(super) struct Incoming {
    pub(super) database: Arc<Database>,
    pub(super) map: OriginMap,
    /// Records that the source is known to hold, so that they are not sent back.
    pub(super) view: SharedView,
    /// Version vector of the source, by local origin indexes.
    pub(super) source: VersionVector,
    /// Version vector of the source at the handshake. A handover ends when this instance has reached it.
    pub(super) goal: VersionVector,
    pub(super) state: LinkState,
    /// A full resync that was agreed on, until the switch.
    pub(super) full_resync: Option<Box<Resync>>,
}

impl Incoming {
    /// Notes data that the source holds.
    pub(super) fn source_holds(&mut self, vv: &VersionVector) {
        let mut view = self.view.lock();
        for (index, row) in vv.rows() {
            self.source.raise(index, row.high);
            view.raise_index(index, row.high);
        }
    }

    /// Whether a record shows that this replica has writes that its `group` had stopped waiting for.
    ///
    /// The group has dropped the watermarks of the closed origin (rule 10), so a late increment and a reset no longer
    /// commute. The replica would apply them in another order than its primary, and has to take the primary's state
    /// instead. It never applies the record, so the need shows again after a restart.
    pub(super) fn reveals_late_writes(&self, record: &[u8], group: ServerId) -> bool {
        if !has_closes(record) {
            return false;
        }
        let decoded = RecordHeader::decode(record).and_then(|(header, _)| self.map.header(header));
        // An invalid record fails when it is applied.
        let Ok(header) = decoded else {
            return false;
        };
        let commit = self.database.commit();
        commit.history.is_closed_early_by(&header, group)
    }

    /// Whether everything that the source held at the handshake has been received.
    pub(super) fn is_complete(&self) -> bool {
        self.full_resync.is_none() && self.lacks(&self.goal) == 0
    }

    /// Returns how many records of `vv` are missing here.
    pub(super) fn lacks(&self, vv: &VersionVector) -> u64 {
        let commit = self.database.commit();
        let held = &commit.history.vv;
        vv.rows()
            .map(|(index, row)| row.high.saturating_sub(held.high(index)))
            .sum()
    }
}

/// Progress of the full resync of one database.
pub(super) struct Resync {
    pub(super) mode: FullMode,
    pub(super) full: Option<FullResync>,
    /// The resync whose bookmark the source is considering.
    pub(super) offered: Option<Paused>,
    /// Set if the source could continue this resync on another connection.
    pub(super) premise: Option<Premise>,
    /// Uptime at the last progress.
    pub(super) moved_ms: u64,
    /// First parts of an incomplete slice.
    pub(super) part: Vec<u8>,
    /// Version vector that has to be reached before the switch, by local origin indexes.
    pub(super) goal: Option<VersionVector>,
    pub(super) bytes: u64,
    /// LSN in the source's log after the last received record.
    pub(super) lsn: Lsn,
    /// Uptime at which it first waited for replicas to prepare the switch.
    pub(super) waits_since_ms: Option<u64>,
    /// Whether it waits to begin again, because no majority could repeat it.
    pub(super) is_postponed: bool,
    begun: Now,
}

impl Resync {
    /// Creates the state of a full resync that was agreed on and has not begun.
    pub(super) fn new(mode: FullMode, now: Now) -> Self {
        Self {
            mode,
            full: None,
            offered: None,
            premise: None,
            moved_ms: now.uptime_ms,
            part: Vec::new(),
            goal: None,
            bytes: 0,
            lsn: Lsn::ZERO,
            waits_since_ms: None,
            is_postponed: false,
            begun: now,
        }
    }

    /// Returns what another connection can continue.
    pub(super) fn pause(self) -> Option<Paused> {
        let Some(full) = self.full else {
            return self.offered;
        };
        Some(Paused {
            full,
            premise: self.premise?,
            moved_ms: self.moved_ms,
            bytes: self.bytes,
        })
    }

    pub(super) fn resume(&mut self, paused: Paused) {
        self.bytes = paused.bytes;
        self.moved_ms = paused.moved_ms;
        self.full = Some(paused.full);
    }

    /// Returns the size of the objects that the receiver had already.
    fn reused_bytes(&self) -> u64 {
        let all = self.full.as_ref().map_or(0, FullResync::chunk_bytes);
        all.saturating_sub(self.bytes)
    }

    /// Whether the new state contains everything that the source had at the end of its scan.
    pub(super) fn is_ready(&mut self) -> Result<bool, StoreError> {
        match (&mut self.full, &self.goal) {
            (Some(full), Some(goal)) if !full.has_backlog() => {
                Ok(full.is_near_end() && full.holds(goal)?)
            }
            _ => Ok(false),
        }
    }

    /// Switches to the new state.
    pub(super) fn switch(self, database: StoredDatabase, now: Now) -> Result<Switched, StoreError> {
        let reused_bytes = self.reused_bytes();
        let pause = self.full.map_or(Ok(Duration::ZERO), FullResync::switch)?;
        Ok(Switched {
            database,
            mode: self.mode,
            bytes: self.bytes,
            reused_bytes,
            elapsed_ms: now.since(self.begun.uptime_ms),
            switch_ms: pause.as_millis() as u64,
        })
    }
}

/// A completed full resync.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Switched {
    /// Number of the database.
    pub database: StoredDatabase,
    /// Treatment of the previous local state.
    pub mode: FullMode,
    /// Size of the received objects in bytes.
    pub bytes: u64,
    /// Size of the objects that did not have to be sent.
    pub reused_bytes: u64,
    /// Time since the full resync was agreed on.
    pub elapsed_ms: u64,
    /// Duration of the switch.
    pub switch_ms: u64,
}
