//! The progress of one receiver in one database.

use crate::clock::Now;
use crate::message::Ack;
use crate::reservations::Frontier;
use crate::session::view::{SharedView, View};
use crate::session::window::Window;
use std::collections::VecDeque;
use std::sync::Arc;
use tandem_merge::{ORIGINS_MAX, Origin, SparseVector};
use tandem_proto::status::LinkState;
use tandem_store::{Database, Lsn};

/// A message that violates the protocol. The link ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the receiver sent {0}")]
pub struct ProtocolViolation(pub &'static str);

pub(super) const NEVER_ANNOUNCED: ProtocolViolation =
    ProtocolViolation("an ack for a database or origin that was never announced");

/// Progress of a receiver in one database.
///
/// # Invariants
///
/// `applied_lsn` and `durable_lsn` never decrease. A correct receiver also keeps `durable_lsn ≤ applied_lsn ≤ sent
/// LSN`. That is not asserted here, because both values come from the network.
pub(super) struct DatabaseProgress {
    pub(super) database: Arc<Database>,
    pub(super) view: SharedView,
    pub(super) window: Window,
    pub(super) state: LinkState,
    /// Whether the receiver has switched to the state of a full resync. From then on it gets only
    /// the records that it lacks.
    pub(super) has_switched: bool,
    /// Whether that switch discards its records. The view keeps them, because it describes the run that ends there.
    pub(super) is_overwritten: bool,
    /// LSN from which its full resync gets the log; `None` until the scan begins.
    pub(super) scan_lsn: Option<Lsn>,
    /// Its answer to `FullQuery`, until the scan begins.
    pub(super) bookmark: Option<Vec<u8>>,
    /// Its answers to outlines, until their slices are sent.
    pub(super) requests: VecDeque<Vec<u8>>,
    /// Number of outlines that it has not answered.
    pub(super) open_outlines: usize,
    /// Origins by the receiver's indexes.
    numbering: Vec<Origin>,
    pub(super) applied_lsn: Lsn,
    pub(super) durable_lsn: Lsn,
    /// Samples of the log's end LSN and their times. An ack that reaches one advances `durable_ms` to its time.
    pub(super) head_samples: VecDeque<(Lsn, u64)>,
    pub(super) durable_ms: u64,
    /// The last report of what the receiver's group holds durably.
    pub(super) held_by_group: Frontier,
    /// The records in its acks and reports. The view also has those that a failover of its group could discard.
    pub(super) confirmed: View,
}

impl DatabaseProgress {
    /// Whether the receiver has synced all records that it has acknowledged.
    pub(super) fn is_synced(&self) -> bool {
        self.durable_lsn >= self.applied_lsn
    }

    /// Creates the progress of a receiver that needs the log from `start_lsn`. `numbering` is its
    /// table of origins.
    pub(super) fn new(
        database: &Arc<Database>,
        view: SharedView,
        window: Window,
        numbering: Vec<Origin>,
        start_lsn: Lsn,
        now: Now,
    ) -> Self {
        Self {
            database: Arc::clone(database),
            view,
            window,
            state: LinkState::Streaming,
            has_switched: false,
            is_overwritten: false,
            scan_lsn: None,
            bookmark: None,
            requests: VecDeque::new(),
            open_outlines: 0,
            numbering,
            applied_lsn: start_lsn,
            durable_lsn: start_lsn,
            head_samples: VecDeque::new(),
            durable_ms: now.uptime_ms,
            held_by_group: Frontier::default(),
            confirmed: View::default(),
        }
    }

    /// Whether the receiver's acks describe the state of a full resync, which it does not use yet.
    pub(super) fn is_filling(&self) -> bool {
        self.state != LinkState::Streaming && !self.has_switched
    }

    pub(super) fn acked(&mut self, ack: &Ack) -> Result<bool, ProtocolViolation> {
        if !ack.applied.is_empty() {
            let commit = self.database.commit();
            let mut view = self.view.lock();
            for (index, high) in &ack.applied {
                let origin = self.numbering.get(index.at()).ok_or(NEVER_ANNOUNCED)?;
                view.raise(*origin, *high, &commit.history.origins);
                self.confirmed
                    .raise(*origin, *high, &commit.history.origins);
            }
        }
        self.applied_lsn = self.applied_lsn.max(ack.applied_lsn);
        self.durable_lsn = self.durable_lsn.max(ack.durable_lsn);
        let durable_lsn = self.durable_lsn;
        while let Some((_, at)) = self
            .head_samples
            .pop_front_if(|(lsn, _)| *lsn <= durable_lsn)
        {
            self.durable_ms = self.durable_ms.max(at);
        }
        Ok(self.window.acknowledged(ack.applied_lsn))
    }

    /// Notes that the receiver holds at least this data, perhaps from another source.
    pub(super) fn holds_frontier(&mut self, held: &Frontier) {
        self.held_by_group.clone_from(held);
        let commit = self.database.commit();
        let mut view = self.view.lock();
        for (origin, high) in held.rows() {
            view.raise(origin, high, &commit.history.origins);
            self.confirmed.raise(origin, high, &commit.history.origins);
        }
    }

    pub(super) fn announced(
        &mut self,
        first: u32,
        origins: &[Origin],
    ) -> Result<(), ProtocolViolation> {
        let count = self.numbering.len();
        if count != first as usize || count + origins.len() > ORIGINS_MAX {
            return Err(NEVER_ANNOUNCED);
        }
        self.numbering.extend_from_slice(origins);
        Ok(())
    }

    pub(super) fn requested(&mut self, request: &[u8]) -> Result<(), ProtocolViolation> {
        let left = self.open_outlines.checked_sub(1);
        self.open_outlines = left.ok_or(ProtocolViolation("a request without an outline"))?;
        self.requests.push_back(request.to_vec());
        Ok(())
    }

    /// Notes that the receiver has switched to another state, with this version vector.
    pub(super) fn switched(&mut self, vv: &SparseVector) -> Result<(), ProtocolViolation> {
        let commit = self.database.commit();
        let mut view = self.view.lock();
        for (index, row) in vv.rows() {
            let origin = self.numbering.get(index.at()).ok_or(NEVER_ANNOUNCED)?;
            view.raise(*origin, row.high, &commit.history.origins);
        }
        self.has_switched = true;
        Ok(())
    }
}
