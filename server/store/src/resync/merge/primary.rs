//! A merge on the instance that receives the source's scan.

use std::sync::Arc;

use tandem_lock::Mutex;
use tandem_merge::{Dot, History, RecordHeader, Stamp, VersionVector};

use super::differences::Finder;
use super::entry::{encode_begin, encode_end, encode_origins, encode_record};
use super::fork::{Fork, SharedInbox};
use super::inbox::Inbox;
use super::relay::Relay;
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::resync::compare::Completed;
use crate::resync::room;
use crate::resync::source::Chunk;

/// Passes each entry to the local inbox, and to the replicas.
struct Outbox {
    database: Arc<Database>,
    inbox: SharedInbox,
    /// `None` if no replica repeats the merge.
    relay: Option<Relay>,
    /// Number of origins that the entries have announced.
    announced: usize,
}

impl Outbox {
    /// Takes an entry, after the origins to which it may refer.
    fn put(&mut self, entry: &[u8]) -> Result<(), StoreError> {
        let additions = {
            let origins = &self.database.commit().history.origins;
            let announced = std::mem::replace(&mut self.announced, origins.len());
            let new = origins.iter().skip(announced).map(|(_, origin)| origin);
            (announced < origins.len()).then(|| encode_origins(new))
        };
        for entry in additions.as_deref().into_iter().chain([entry]) {
            self.inbox.lock().accept(&self.database, entry)?;
            if let Some(relay) = &mut self.relay {
                relay.push(entry);
            }
        }
        match &mut self.relay {
            Some(relay) if relay.has_full_piece() => relay.flush(),
            _ => Ok(()),
        }
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        self.relay.as_mut().map_or(Ok(()), Relay::flush)
    }
}

pub(in crate::resync) struct Merge {
    finder: Finder,
    outbox: Outbox,
    fork: Fork,
    /// The first entry. It waits until it is known whether replicas take part.
    begin: Option<Vec<u8>>,
    /// The records that the source had at the beginning.
    seen: VersionVector,
    /// The record that completes the scan on the replicas.
    end_of_scan: Option<Dot>,
    /// Whether replicas are left out only because this instance had no origin for the steps, as during a promotion.
    lacks_origin: bool,
    /// The last step that [`log_steps`](Self::log_steps) has reported.
    reported: Option<Dot>,
}

impl Merge {
    /// Begins with the source's history, in local origin indexes, and the estimated size of its state.
    pub(in crate::resync) fn begin(
        database: &Arc<Database>,
        theirs: &History,
        bytes: u64,
    ) -> Result<Self, StoreError> {
        room::check_start(database, bytes, database.state_bytes())?;
        let held = database.commit().history.vv.clone();
        let inbox = Arc::new(Mutex::new(Inbox::new(database)));
        Ok(Self {
            finder: Finder::new(),
            fork: Fork::new(database, &inbox),
            outbox: Outbox {
                database: Arc::clone(database),
                inbox,
                relay: None,
                announced: 0,
            },
            begin: Some(encode_begin(&held, theirs)),
            seen: theirs.vv.clone(),
            end_of_scan: None,
            lacks_origin: false,
            reported: None,
        })
    }

    pub(in crate::resync) fn include_replicas(&mut self, now: Stamp) {
        assert!(self.begin.is_some(), "replicas need all entries");
        let database = &self.outbox.database;
        // The differences from a state with holes are not those from the state of a replica.
        let can_log = !database.has_holes() && database.place().is_written();
        let origin = database.own().filter(|_| can_log);
        self.lacks_origin = can_log && origin.is_none();
        self.outbox.relay = origin.map(|origin| Relay::new(database, origin, now));
    }

    /// Fails if the replicas could repeat the merge after a new start.
    fn check_origin(&self) -> Result<(), ResyncError> {
        if self.lacks_origin && self.outbox.database.own().is_some() {
            return Err(ResyncError::Promoted);
        }
        Ok(())
    }

    fn put_begin(&mut self) -> Result<(), StoreError> {
        self.begin
            .take()
            .map_or(Ok(()), |entry| self.outbox.put(&entry))
    }

    pub(in crate::resync) fn log_steps(&mut self, now: Option<Stamp>) -> Result<bool, StoreError> {
        self.check_origin()?;
        let Some(relay) = &mut self.outbox.relay else {
            return Ok(false);
        };
        relay.now = now.unwrap_or(relay.now);
        relay.flush()?;
        Ok(std::mem::replace(&mut self.reported, relay.last) != relay.last)
    }

    pub(in crate::resync) fn end_of_logged_scan(&self) -> Option<Dot> {
        self.end_of_scan
    }

    pub(in crate::resync) fn chunk(
        &mut self,
        chunk: &Chunk,
        completed: &Completed,
        map: &OriginMap,
    ) -> Result<(), StoreError> {
        self.check_origin()?;
        self.put_begin()?;
        let database = Arc::clone(&self.outbox.database);
        let sink = &mut |entry: Vec<u8>| self.outbox.put(&entry);
        self.finder.chunk(&database, (chunk, completed), map, sink)
    }

    pub(in crate::resync) fn end_scan(
        &mut self,
        scanned: &VersionVector,
    ) -> Result<(), StoreError> {
        self.finder.check_complete()?;
        self.outbox.put(&encode_end(scanned))?;
        self.outbox.flush()?;
        self.end_of_scan = self.outbox.relay.as_ref().and_then(|it| it.last);
        Ok(())
    }

    pub(in crate::resync) fn is_scanned(&self) -> bool {
        self.outbox.inbox.lock().scanned.is_some()
    }

    pub(in crate::resync) fn record(
        &mut self,
        header: &RecordHeader,
        effects: &[u8],
    ) -> Result<(), StoreError> {
        self.put_begin()?;
        let (origin, sequence) = (header.origin, header.sequence);
        // The fork gets such a record from the local log.
        if self
            .outbox
            .database
            .commit()
            .history
            .vv
            .covers(Dot { origin, sequence })
        {
            return Ok(());
        }
        (self.outbox.database).keep_renewed_from_record(effects, &self.seen)?;
        self.outbox.put(&encode_record(header, effects))
    }

    pub(in crate::resync) fn has_room_for_records(&self) -> bool {
        let spooled = self.outbox.inbox.lock().records.disk_bytes();
        spooled == 0 || self.is_scanned() || room::check(&self.outbox.database, spooled).is_ok()
    }

    pub(in crate::resync) fn has_backlog(&self) -> bool {
        self.fork.has_backlog()
    }

    pub(in crate::resync) fn apply_backlog(&mut self, bytes: usize) -> Result<(), StoreError> {
        self.fork.step(bytes)
    }

    pub(in crate::resync) fn is_near_end(&mut self) -> bool {
        self.fork.is_near_end()
    }

    pub(in crate::resync) fn holds(&mut self, vv: &VersionVector) -> Result<bool, StoreError> {
        Ok(self.is_scanned() && vv.within(&self.fork.complete()?.history.vv))
    }

    #[cfg(test)]
    pub(in crate::resync) fn side(&mut self) -> Result<&mut crate::resync::side::Side, StoreError> {
        self.fork.complete()
    }

    pub(in crate::resync) fn switch(&mut self) -> Result<(), StoreError> {
        self.outbox.flush()?;
        let relay = &mut self.outbox.relay;
        // The manifest has the new state already. If the step cannot be written, the replicas need a full resync.
        let announce = &mut |gained: &VersionVector| relay.as_mut()?.switch(gained).ok();
        self.fork.switch(announce)
    }
}
