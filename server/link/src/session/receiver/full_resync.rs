//! The receiver's side of a full resync: objects, then records, then the switch.
//!
//! ```text
//! FullBegin ─▶ FullSlice ... ─▶ FullEnd ─▶ Records ... until the vector of FullEnd is reached
//!           ─▶ switch ─▶ FullDone
//! ```
//!
//! If the hello has asked for it, a `FullOutline` precedes each slice, and is answered with a `FullRequest`.
//! Records that arrive between the slices are a backlog after `FullEnd`, which is applied in steps.
//!
//! The old state remains in use until the switch. If the receiver discards its own state, all databases switch
//! together, and a primary continues under a new origin (rule 8).

use super::error::ReceiveError;
use super::incoming::Resync;
use super::reason::{Delay, Reason};
use super::session::ReceiverSession;
use crate::clock::Now;
use crate::message::{FullMode, Message, PackedRecords};
use crate::session::host::Host;
use crate::session::replicas::Decision;
use std::collections::BTreeSet;
use std::sync::Arc;
use tandem_merge::codec::Reader;
use tandem_merge::record::peek;
use tandem_merge::{History, SparseVector};
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkState;
use tandem_proto::status::quorum::Term;
use tandem_store::resync::{Chunk, FullResync, Mode};
use tandem_store::{Database, Lsn, ResyncError, StoreError};

/// Largest slice that is assembled from parts, in bytes.
pub(crate) const CHUNK_BYTES_MAX: usize = 1 << 30;

/// Bytes of the backlog that one step applies, besides as many as have just arrived.
const BACKLOG_STEP_BYTES: usize = 256 << 10;

const NOT_AGREED: ReceiveError = ReceiveError::Unexpected("a full resync that was not agreed on");

fn begun(resync: &mut Resync) -> Result<&mut FullResync, ReceiveError> {
    resync.full.as_mut().ok_or(ReceiveError::Unexpected(
        "part of a full resync before its beginning",
    ))
}

/// Whether clients could notice a full resync of this database on the replicas.
fn is_in_use(host: &dyn Host, database: &Database) -> bool {
    let mut databases = host.store().selectable();
    database.place().is_written() && databases.any(|it| it.cells.reported_counts().keys > 0)
}

impl ReceiverSession {
    /// Marks an empty instance as unfinished until its first full resync is complete, so that it is not
    /// promoted. An instance with older data can be promoted until the switch.
    pub(super) fn mark_unfinished_if_empty(&self, host: &dyn Host) -> Result<(), ReceiveError> {
        let databases = self.databases.values();
        let mut resyncs = databases.filter_map(|it| it.full_resync.as_deref());
        let replaces = resyncs.any(|it| it.mode == FullMode::Rescue);
        // A voter that has caught up before is only behind. A promotion may need its ballot.
        if !replaces || self.endpoint.quorum.synced() != Term::default() {
            return Ok(());
        }
        let holds_nothing = |database: &Arc<Database>| database.commit().history.vv.is_empty();
        if host.has_unfinished_resync() || !host.store().opened().all(holds_nothing) {
            return Ok(());
        }
        host.set_unfinished_resync(true)
            .map_err(|error| ReceiveError::role(&error))
    }

    pub(super) fn full_resync(
        &mut self,
        number: StoredDatabase,
    ) -> Result<&mut Resync, ReceiveError> {
        let incoming = self.incoming(number)?;
        incoming.full_resync.as_deref_mut().ok_or(NOT_AGREED)
    }

    pub(super) fn full_begin(
        &mut self,
        host: &dyn Host,
        number: StoredDatabase,
        mode: FullMode,
        (bytes, history): (u64, &[u8]),
    ) -> Result<(), ReceiveError> {
        let resync = self.full_resync(number)?;
        if resync.mode != mode || resync.full.is_some() {
            return Err(ReceiveError::Unexpected(
                "a full resync that differs from the agreed one",
            ));
        }
        // A paused resync becomes the remnant with which this one begins.
        resync.offered = None;
        drop(self.endpoint.paused.take_if(number, |_| true));
        self.endpoint.merges.cancel(number);
        let history = History::decode(&mut Reader::new(history)).map_err(StoreError::from)?;
        self.mark_unfinished_if_empty(host)?;
        let has_replicas =
            self.endpoint.reservations.has_replicas() || self.endpoint.quorum.leading().is_some();
        let incoming = self.incoming(number)?;
        let (database, map) = (&incoming.database, &incoming.map);
        let kept = match mode {
            FullMode::Merge if has_replicas && is_in_use(host, database) => Mode::Merge,
            FullMode::Merge => Mode::cheapest_merge(database, &history, bytes),
            FullMode::Rescue | FullMode::Overwrite => Mode::Replace,
        };
        let mut full = FullResync::begin(database, kept, &history, map, bytes)?;
        if has_replicas {
            full.include_replicas(host.time_as_writer());
        }
        if let Some(resync) = incoming.full_resync.as_deref_mut() {
            resync.full = Some(full);
        }
        tracing::info!(database = number.0, ?mode, bytes, "full resync begins");
        let vv = map.vector(history.vv.rows()).map_err(StoreError::from)?;
        incoming.source_holds(&vv);
        self.estimate.begin_scan(number, bytes, 0);
        self.progress.has_begun_resync = true;
        self.update_status();
        Ok(())
    }

    pub(super) fn full_outline(
        &mut self,
        database: StoredDatabase,
        outline: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        let request = &begun(self.full_resync(database)?)?.compare(outline)?;
        Message::FullRequest { database, request }.encode(out);
        Ok(())
    }

    pub(super) fn full_part(
        &mut self,
        number: StoredDatabase,
        packed: &[u8],
    ) -> Result<(), ReceiveError> {
        let resync = self.full_resync(number)?;
        begun(resync)?;
        if resync.part.len() + packed.len() > CHUNK_BYTES_MAX {
            return Err(ReceiveError::Unexpected("a chunk of more than 1 GiB"));
        }
        resync.part.extend_from_slice(packed);
        Ok(())
    }

    pub(super) fn full_slice(
        &mut self,
        number: StoredDatabase,
        chunk: Chunk,
        packed: &[u8],
        now: Now,
    ) -> Result<(), ReceiveError> {
        let resync = self.full_resync(number)?;
        resync.moved_ms = now.uptime_ms;
        let mut whole = std::mem::take(&mut resync.part);
        whole.extend_from_slice(packed);
        let received = whole.len() as u64;
        resync.bytes += received;
        let full = begun(resync)?;
        let before = full.chunk_bytes();
        let hashes = chunk.first..=chunk.last;
        full.chunk(chunk, whole)?;
        let bytes = full.chunk_bytes() - before;
        self.estimate.add_chunk(number, hashes, bytes, received);
        Ok(())
    }

    pub(super) fn full_end(
        &mut self,
        host: &dyn Host,
        number: StoredDatabase,
        vv: &SparseVector,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        let incoming = self.incoming(number)?;
        let goal = incoming.map.vector(vv.rows()).map_err(StoreError::from)?;
        incoming.source_holds(&goal);
        let resync = self.full_resync(number)?;
        let full = begun(resync)?;
        // An earlier connection may have come this far.
        if !full.is_scanned() {
            full.end_scan()?;
        }
        resync.goal = Some(goal);
        self.estimate.end_scan(number);
        self.update_status();
        self.catch_up(host, number, 0, now, out)
    }

    /// Takes records for the new state, which is not in use yet.
    pub(super) fn full_records(
        &mut self,
        host: &dyn Host,
        number: StoredDatabase,
        (lsn, packed): (Lsn, &[u8]),
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        let incoming = self.incoming(number)?;
        let Some(resync) = incoming.full_resync.as_deref_mut() else {
            return Ok(());
        };
        let full = begun(resync)?;
        let mut records = PackedRecords::new(packed);
        while let Some(record) = records.next_record().map_err(StoreError::from)? {
            full.record(record)?;
            let (origin, sequence) = peek(record).map_err(StoreError::from)?;
            if let Some(index) = incoming.map.get(origin) {
                incoming.view.lock().raise_index(index, sequence);
            }
        }
        resync.lsn = lsn;
        self.catch_up(host, number, packed.len(), now, out)
    }

    fn resyncs(&self) -> impl Iterator<Item = (StoredDatabase, &Resync)> {
        let databases = self.databases.iter();
        databases.filter_map(|(number, it)| Some((*number, it.full_resync.as_deref()?)))
    }

    fn database_with_backlog(&self) -> Option<StoredDatabase> {
        let has_backlog = |it: &Resync| it.full.as_ref().is_some_and(FullResync::has_backlog);
        self.resyncs()
            .find(|(_, it)| has_backlog(it))
            .map(|(number, _)| number)
    }

    fn waiting_merges(&self) -> impl Iterator<Item = (StoredDatabase, &Resync)> {
        self.resyncs().filter(|(_, it)| it.waits_since_ms.is_some())
    }

    /// Whether [`work_off_backlog`](Self::work_off_backlog) has to be called while no message arrives.
    pub fn has_backlog(&self) -> bool {
        self.database_with_backlog().is_some()
    }

    /// Whether a merge waits for replicas, so that [`work_off_backlog`](Self::work_off_backlog) has to be called every
    /// few milliseconds.
    pub fn awaits_replicas(&self) -> bool {
        self.waiting_merges().next().is_some()
    }

    /// Whether such a merge switches as soon as they are ready. A postponed one can wait for minutes.
    pub fn may_switch_soon(&self) -> bool {
        self.waiting_merges().any(|(_, it)| !it.is_postponed)
    }

    /// Applies some of the data that has arrived during a scan, and switches if that is due. Otherwise like
    /// [`message`](Self::message).
    pub fn work_off_backlog(
        &mut self,
        host: &dyn Host,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        let mut numbers: BTreeSet<_> = self.waiting_merges().map(|(number, _)| number).collect();
        numbers.extend(self.database_with_backlog());
        self.step(host, now, out, |session, out| {
            (numbers.into_iter()).try_for_each(|number| session.catch_up(host, number, 0, now, out))
        })
    }

    /// Shortens the backlog, to which this many bytes were just added, and switches after its end.
    pub(super) fn catch_up(
        &mut self,
        host: &dyn Host,
        number: StoredDatabase,
        added_bytes: usize,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        let resync = self.full_resync(number)?;
        let lsn = resync.lsn;
        let full = begun(resync)?;
        let has_logged_steps = full.log_steps(host.time_as_writer())?;
        full.apply_backlog(added_bytes + BACKLOG_STEP_BYTES)?;
        let has_room = full.has_room_for_records();
        if full.is_scanned() {
            resync.moved_ms = now.uptime_ms;
        }
        self.progress.has_logged_steps |= has_logged_steps;
        // Without an ack, the source's window closes, and the records wait in its log.
        if has_room {
            self.acks.taken(number, lsn, out);
        }
        self.switch_when_ready(host, number, now, out)
    }

    fn switch_when_ready(
        &mut self,
        host: &dyn Host,
        number: StoredDatabase,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        let resync = self.full_resync(number)?;
        if !resync.is_ready()? {
            return Ok(());
        }
        if resync.mode != FullMode::Overwrite {
            if self.must_await_replicas(number, now)? {
                return Ok(());
            }
            return self.switch(host, number, now, out);
        }
        let mut numbers = Vec::new();
        for (number, incoming) in &mut self.databases {
            match incoming.full_resync.as_deref_mut() {
                Some(other) if other.mode == FullMode::Overwrite => {
                    if !other.is_ready()? {
                        return Ok(());
                    }
                    numbers.push(*number);
                }
                _ => {}
            }
        }
        self.overwrite(host, &numbers, now, out)
    }

    /// Whether a merge that is complete here has to wait until the replicas have prepared it. Fails if it has to begin again.
    fn must_await_replicas(
        &mut self,
        number: StoredDatabase,
        now: Now,
    ) -> Result<bool, ReceiveError> {
        let endpoint = Arc::clone(&self.endpoint);
        let resync = self.full_resync(number)?;
        let Some(end) = begun(resync)?.end_of_logged_scan() else {
            return Ok(false);
        };
        let waited_ms = now.since(*resync.waits_since_ms.get_or_insert(now.uptime_ms));
        let replicas = &endpoint.replicas;
        let readiness = replicas.readiness((number, end), |id, run| endpoint.view(id, run, number));
        let decision = replicas.decide(&endpoint.quorum, number, &readiness, waited_ms);
        resync.is_postponed = decision == Decision::Postpone;
        match decision {
            Decision::Wait | Decision::Postpone => Ok(true),
            Decision::Switch => Ok(false),
            Decision::Restart => Err(StoreError::from(ResyncError::Missed).into()),
        }
    }

    /// Discards the local state and switches all databases. Meanwhile a flag on disk marks the instance as unfinished.
    /// All links of this instance have to be restarted afterwards, because their handshakes described the old state.
    fn overwrite(
        &mut self,
        host: &dyn Host,
        numbers: &[StoredDatabase],
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        let failed = |error: std::io::Error| ReceiveError::role(&error);
        host.set_unfinished_resync(true).map_err(failed)?;
        host.stop_writing().map_err(failed)?;
        for number in numbers {
            self.switch(host, *number, now, out)?;
        }
        self.endpoint.begin_run();
        if self.endpoint.quorum.is_member() {
            self.endpoint.quorum.begin_generation();
        }
        host.set_unfinished_resync(false).map_err(failed)?;
        host.adopt_source().map_err(ReceiveError::Role)
    }

    /// Switches a database to its new state and reports that to the source.
    fn switch(
        &mut self,
        host: &dyn Host,
        number: StoredDatabase,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        let incoming = self.incoming(number)?;
        let Some(resync) = incoming.full_resync.take() else {
            return Ok(());
        };
        let (lsn, mode) = (resync.lsn, resync.mode);
        let switched = resync.switch(number, now)?;
        incoming.state = LinkState::Streaming;
        self.progress.switched.push(switched);
        self.note_received(number, lsn);
        self.acks.switched(number, lsn, out);
        if mode == FullMode::Rescue && !self.is_resyncing() && host.has_unfinished_resync() {
            host.set_unfinished_resync(false)
                .map_err(|error| ReceiveError::role(&error))?;
        }
        self.update_status();
        Ok(())
    }

    /// Describes the full resyncs for the status of the link.
    pub(super) fn full_resync_reason(&self) -> Reason {
        let all = || self.resyncs().map(|(_, resync)| resync);
        let count = all().count();
        let slows_writers = |it: &FullResync| it.database().catch_up_rate().is_some();
        if count == 0 {
            Reason::Text(String::new())
        } else if all().all(|one| one.full.is_none()) {
            Reason::Queued(count)
        } else if all().any(|one| one.is_postponed) {
            Reason::Resyncing(count, Some(Delay::Voters))
        } else if all().filter_map(|it| it.full.as_ref()).any(slows_writers) {
            Reason::Resyncing(count, Some(Delay::Writers))
        } else {
            Reason::Resyncing(count, self.awaits_replicas().then_some(Delay::Replicas))
        }
    }
}
